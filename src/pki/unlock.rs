//! The key that opens locked managers, `SWMKEY-1-<32 bytes in base 64>`: Docker's form, so that what people keep in
//! their password stores goes on to work.

use std::str::FromStr;

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use swarm_model::Sensitive;

use super::{SealingKey, TrustError, random_bytes};

const PREFIX: &str = "SWMKEY-1-";

/// Seals the keys of all managers while autolock is on. People keep it; on disk it is only in sealed form.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnlockKey(Sensitive<[u8; 32]>);

/// The text is no such key. It is not repeated: it may be one with a letter missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("not an unlock key: expected {PREFIX} followed by the key, 52 characters in all")]
pub struct NotAnUnlockKey;

impl UnlockKey {
    /// A new one.
    pub fn generate() -> Result<Self, TrustError> {
        random_bytes().map(Sensitive::new).map(Self)
    }

    /// From its 32 bytes.
    #[must_use]
    pub fn from_bytes(bytes: Sensitive<[u8; 32]>) -> Self {
        Self(bytes)
    }

    /// Its 32 bytes.
    #[must_use]
    pub fn bytes(&self) -> &Sensitive<[u8; 32]> {
        &self.0
    }

    /// The text for people.
    #[must_use]
    pub fn reveal(&self) -> Sensitive<String> {
        Sensitive::new(format!("{PREFIX}{}", STANDARD_NO_PAD.encode(self.0.expose())))
    }

    /// For sealing with it.
    #[must_use]
    pub fn sealing(&self) -> SealingKey {
        SealingKey::new(&self.0)
    }
}

impl FromStr for UnlockKey {
    type Err = NotAnUnlockKey;

    fn from_str(text: &str) -> Result<Self, NotAnUnlockKey> {
        let digits = text.trim().strip_prefix(PREFIX).ok_or(NotAnUnlockKey)?;
        let bytes = STANDARD_NO_PAD.decode(digits).map_err(|_| NotAnUnlockKey)?;
        bytes.try_into().map(Sensitive::new).map(Self).map_err(|_| NotAnUnlockKey)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_survives_its_text_and_is_shown_nowhere_else() {
        let key = UnlockKey::generate().unwrap();
        let text = key.reveal().into_inner();
        assert_eq!(text.len(), 52, "as the error says");
        assert_eq!(format!(" {text}\n").parse(), Ok(key.clone()));
        assert!(!format!("{key:?}").contains(&text[PREFIX.len()..]));
        // One that docker made.
        assert!("SWMKEY-1-7c37Cc8654o6p38HnroywCi19pllOnGtbdZEgtKxZu8".parse::<UnlockKey>().is_ok());
    }

    #[test]
    fn other_texts_are_no_keys() {
        let text = UnlockKey::generate().unwrap().reveal().into_inner();
        for other in ["", "SWMKEY-1-", &text[1..], &text[..51], &format!("{text}AA"), "SWMTKN-1-a-b"] {
            assert_eq!(other.parse::<UnlockKey>(), Err(NotAnUnlockKey), "{other}");
        }
    }
}
