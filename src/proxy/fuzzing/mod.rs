//! Differential checks of the proxy's HTTP/1 parsers, for the targets in `fuzz/`.
//!
//! The first byte of an input selects the size of each read, and the rest is what the peer sends. Each `check` panics
//! on a disagreement, and otherwise returns whether the input was accepted.

pub mod chunked;
pub mod framing;
mod peer;

/// Below every size limit of ours and of hyper's, since those differ.
const INPUT_BYTES: usize = 8 * 1024;

/// Returns the read size and the peer's bytes.
fn split(input: &[u8]) -> (usize, &[u8]) {
    let (size, bytes) = input.split_first().unwrap_or((&0, &[]));
    (usize::from(*size) + 1, &bytes[..bytes.len().min(INPUT_BYTES)])
}

#[cfg(test)]
mod tests {
    use std::fs;

    fn check_seeds(target: &str, check: fn(&[u8]) -> bool) {
        for seed in fs::read_dir(format!("{}/../../fuzz/seeds/{target}", env!("CARGO_MANIFEST_DIR"))).unwrap() {
            let seed = seed.unwrap();
            let is_valid = seed.file_name().to_string_lossy().starts_with("valid-");
            let mut input = fs::read(seed.path()).unwrap();
            for size in [input[0], 0, 1, u8::MAX] {
                input[0] = size;
                assert_eq!(check(&input), is_valid, "{seed:?} with first byte {size}");
            }
        }
    }

    #[test]
    fn only_the_valid_framing_seeds_are_accepted() {
        check_seeds("framing", super::framing::check);
    }

    #[test]
    fn only_the_valid_chunked_seeds_are_accepted() {
        check_seeds("chunked", super::chunked::check);
    }
}
