//! A backend response that the proxy accepts has the same content and length for hyper's client.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| {
    proxy::fuzzing::response::check(input);
});
