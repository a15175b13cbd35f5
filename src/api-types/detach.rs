//! Keys that detach a client from a terminal: read by the daemon, and by the command line, which looks for them too.

use crate::error::ApiError;
use bytes::BytesMut;

/// Keys of a sequence that detaches: more than anybody could type.
const DETACH_KEYS_MAX: usize = 16;

/// Keys that take a client off a terminal without a word to the program (API `detachKeys`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DetachKeys(Vec<u8>);

impl Default for DetachKeys {
    /// `ctrl-p,ctrl-q`.
    fn default() -> Self {
        Self(vec![0x10, 0x11])
    }
}

impl DetachKeys {
    /// `ctrl-<letter or one of @[\]^_>` or single characters, separated by commas; empty is the default.
    ///
    /// # Errors
    /// 400 for a key that there is not.
    pub fn parse(text: &str) -> Result<Self, ApiError> {
        if text.is_empty() {
            return Ok(Self::default());
        }
        let wrong =
            |key: &str| ApiError::bad(format!("Invalid escape keys (\"{text}\") provided: unknown key {key:?}"));
        let keys: Result<Vec<u8>, ApiError> =
            text.split(',').map(|key| key_byte(key).ok_or_else(|| wrong(key))).collect();
        let keys = keys?;
        if keys.len() > DETACH_KEYS_MAX {
            return Err(ApiError::bad(format!("detachKeys: more than {DETACH_KEYS_MAX} keys")));
        }
        Ok(Self(keys))
    }
}

fn key_byte(key: &str) -> Option<u8> {
    match key.strip_prefix("ctrl-").map(str::as_bytes) {
        Some([letter @ b'a'..=b'z']) => Some(letter - b'a' + 1),
        Some(b"@") => Some(0),
        Some([symbol @ b'['..=b'_']) => Some(symbol - b'[' + 27),
        Some(_) => None,
        None => match key.as_bytes() {
            [one] if one.is_ascii() => Some(*one),
            _ => None,
        },
    }
}

/// Looks for the keys in what is typed. The beginning of a sequence is held back until it is known not to be one.
#[derive(Debug)]
pub struct Watch {
    keys: DetachKeys,
    seen: usize,
}

impl Watch {
    pub fn new(keys: DetachKeys) -> Self {
        Self { keys, seen: 0 }
    }

    /// What of `typed` goes to the program, and whether the keys were there.
    pub fn pass(&mut self, typed: &[u8]) -> (BytesMut, bool) {
        let keys = &self.keys.0;
        let mut out = BytesMut::with_capacity(typed.len() + self.seen);
        for byte in typed {
            if *byte == keys[self.seen] {
                self.seen += 1;
                if self.seen == keys.len() {
                    return (out, true);
                }
                continue;
            }
            out.extend_from_slice(&keys[..self.seen]);
            self.seen = usize::from(*byte == keys[0]);
            if self.seen == 0 {
                out.extend_from_slice(&[*byte]);
            }
        }
        (out, false)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_to_detach_are_read_as_docker_writes_them() {
        assert_eq!(DetachKeys::parse(""), Ok(DetachKeys(vec![16, 17])));
        assert_eq!(DetachKeys::parse("ctrl-a,d,ctrl-@,ctrl-["), Ok(DetachKeys(vec![1, b'd', 0, 27])));
        for wrong in ["ctrl-", "ctrl-A", "escape", "a,", "ü"] {
            assert!(DetachKeys::parse(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn the_beginning_of_the_keys_goes_on_when_it_was_none() {
        let mut watch = Watch::new(DetachKeys::default());
        assert_eq!(watch.pass(b"a\x10"), (BytesMut::from(&b"a"[..]), false));
        assert_eq!(watch.pass(b"b\x10\x10c"), (BytesMut::from(&b"\x10b\x10\x10c"[..]), false));
        assert_eq!(watch.pass(b"x\x10\x11y"), (BytesMut::from(&b"x"[..]), true));
        let mut one = Watch::new(DetachKeys(vec![1]));
        assert_eq!(one.pass(b"a\x01b"), (BytesMut::from(&b"a"[..]), true));
    }
}
