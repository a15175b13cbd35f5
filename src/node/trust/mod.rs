//! Keys and certificates, re-exported from [`pki`].

#[cfg(test)]
pub(crate) mod testing;

pub use pki::*;
