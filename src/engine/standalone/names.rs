//! Names of containers.

use super::Refused;
use rand::RngExt as _;
use rand::seq::IndexedRandom as _;

const HOW: [&str; 32] = [
    "agile", "amber", "bold", "brave", "bright", "calm", "clever", "cosy", "eager", "early", "fair", "gentle", "glad",
    "golden", "happy", "keen", "kind", "lively", "lucky", "mild", "neat", "nimble", "patient", "polite", "proud",
    "quick", "quiet", "sharp", "silent", "sunny", "swift", "warm",
];
const WHAT: [&str; 32] = [
    "badger", "beaver", "bison", "crane", "dolphin", "eagle", "falcon", "ferret", "finch", "fox", "gecko", "hare",
    "hedgehog", "heron", "ibis", "jackdaw", "kestrel", "lark", "lynx", "marten", "mole", "newt", "otter", "owl",
    "puffin", "raven", "robin", "seal", "squirrel", "stork", "swan", "wren",
];

/// A name that nobody gave; `is_free` says whether it can be had.
pub(super) fn make_up(rng: &mut impl rand::Rng, is_free: impl Fn(&str) -> bool) -> String {
    let word = |rng: &mut _, words: &[&'static str; 32]| words.choose(rng).copied().unwrap_or("one");
    let plain = format!("{}_{}", word(rng, &HOW), word(rng, &WHAT));
    if is_free(&plain) {
        return plain;
    }
    loop {
        let numbered = format!("{plain}{}", rng.random_range(0..u32::MAX));
        if is_free(&numbered) {
            return numbered;
        }
    }
}

/// Docker's rule.
pub(super) fn check(name: &str) -> Result<(), Refused> {
    let rest = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'.' | b'-');
    let valid = name.len() >= 2 && name.starts_with(|c: char| c.is_ascii_alphanumeric()) && name.bytes().all(rest);
    let words = || format!("Invalid container name ({name}), only [a-zA-Z0-9][a-zA-Z0-9_.-] are allowed");
    if valid { Ok(()) } else { Err(Refused::Invalid(words())) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_that_is_made_up_is_free_and_valid() {
        let mut rng = rand::rng();
        let plain = make_up(&mut rng, |_| true);
        assert_eq!((plain.split('_').count(), check(&plain)), (2, Ok(())));
        let other = make_up(&mut rng, |name| name.ends_with(|c: char| c.is_ascii_digit()));
        assert!(other.ends_with(|c: char| c.is_ascii_digit()) && check(&other).is_ok(), "{other}");
        for wrong in ["", "a", "-ab", "a b", "a/b"] {
            assert!(matches!(check(wrong), Err(Refused::Invalid(_))), "{wrong}");
        }
    }
}
