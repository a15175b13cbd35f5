//! The proxy's chunked decoder agrees with a line-based reference decoder, wherever reads end.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| {
    proxy::fuzzing::chunked::check(input);
});
