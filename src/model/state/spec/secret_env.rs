//! The rules for secrets that a container also gets as variables. No message quotes a value.

use super::{Refusal, invalid};
use crate::model::ContainerSpec;

/// The kernel's limit for `NAME=VALUE` and its terminator.
const ENTRY_BYTES_MAX: usize = 128 << 10;

pub(super) fn secret_env(container: &ContainerSpec) -> Result<(), Refusal> {
    for (name, file) in &container.secret_env {
        let problem =
            if name.is_empty() || !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte)) {
                return invalid("Swarm.SecretEnv: x-env must be a variable's name, such as DB_PASSWORD");
            } else if container.secrets.iter().all(|secret| secret.file.name != *file) {
                format!("needs a secret with the target {file:?}; keep that secret, or deploy without its x-env")
            } else if container.env.iter().any(|entry| entry.split_once('=').is_some_and(|(own, _)| own == name)) {
                "is also in the service's environment or env_file; remove it there".to_owned()
            } else {
                continue;
            };
        return invalid(format!("Swarm.SecretEnv: variable {name} {problem}"));
    }
    Ok(())
}

/// The value that the variable `name` gets from a secret's content. The byte order mark and the last line break, which
/// editors add, are no part of it.
pub fn secret_variable<'a>(name: &str, content: &'a [u8]) -> Result<&'a str, Refusal> {
    let Some(text) = std::str::from_utf8(content).ok().filter(|text| !text.contains('\0')) else {
        return invalid(format!(
            "Swarm.SecretEnv: the secret for {name} must be UTF-8 text without NUL; save it so, or read its file"
        ));
    };
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    let value = text.strip_suffix("\r\n").or(text.strip_suffix('\n')).unwrap_or(text);
    if name.len() + value.len() + 2 > ENTRY_BYTES_MAX {
        return invalid(format!(
            "Swarm.SecretEnv: the secret for {name} is over the 128 KiB that a variable can have; read its file"
        ));
    }
    Ok(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_the_same_however_its_file_was_saved() {
        for content in ["a b\nc ", "a b\nc \n", "\u{feff}a b\nc \r\n"] {
            assert_eq!(secret_variable("KEY", content.as_bytes()), Ok("a b\nc "));
        }
        assert!(secret_variable("KEY", &vec![b'x'; ENTRY_BYTES_MAX - 5]).is_ok());
        for content in [&b"a\0b"[..], b"\xff\xfea", &vec![b'x'; ENTRY_BYTES_MAX - 4]] {
            assert!(secret_variable("KEY", content).is_err());
        }
    }
}
