//! Names of stacks.

use super::{Refusal, invalid};

/// Longest name of a stack: names of services are built from it, and those are host names (RFC 1123).
const STACK_NAME_LEN_MAX: usize = 63;

/// What a stack may be called.
pub fn stack_name(name: &str) -> Result<(), Refusal> {
    let fine = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '-' | '.');
    let starts = name.starts_with(|c: char| c.is_ascii_alphanumeric());
    if starts && name.chars().all(fine) && name.len() <= STACK_NAME_LEN_MAX {
        return Ok(());
    }
    invalid(format!(
        "a stack name must be 1 to {STACK_NAME_LEN_MAX} letters, digits, dots, dashes and underscores, and start \
         with a letter or digit"
    ))
}
