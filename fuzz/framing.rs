//! The proxy's framing check agrees with hyper on where requests end, and lets no ambiguous request through.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| {
    proxy::fuzzing::framing::check(input);
});
