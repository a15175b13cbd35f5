//! Where the passphrase of a backup comes from: a file, the environment or the terminal, and never an argument, which
//! other users could read.

use super::passphrase_format::{as_shown, without_line_ends};
use crate::error::{CliError, Result};
use crate::output::prompt;
use crate::output::warnings::warn;
use clap::Args;
use std::io::{IsTerminal as _, Read as _};
use std::path::{Path, PathBuf};
use swarm_model::Sensitive;
use swarm_model::warning::WarningCode;

pub const PASSPHRASE_VARIABLE: &str = "SWARM_BACKUP_PASSPHRASE";
const BYTES_MIN: usize = 12;
const BYTES_MAX: usize = 4096;

type Passphrase = Sensitive<Vec<u8>>;

#[derive(Debug, Args)]
pub struct PassphraseArgs {
    /// Read the backup's passphrase or key from this file [default: $SWARM_BACKUP_PASSPHRASE, else a prompt]
    #[arg(long, value_name = "FILE")]
    pub passphrase_file: Option<PathBuf>,
}

impl PassphraseArgs {
    /// The passphrase of an existing backup.
    pub fn existing(&self) -> Result<Sensitive<Vec<u8>>> {
        Ok(Sensitive::new(as_shown(&self.given()?)))
    }

    /// As [`Self::existing`], and the raw bytes if they differ. Releases up to 0.3.0 sealed backups with those.
    pub(super) fn with_fallback(&self) -> Result<(Passphrase, Option<Passphrase>)> {
        let given = self.given()?;
        let shown = as_shown(&given);
        let raw = if self.passphrase_file.is_some() { without_line_ends(&given) } else { given };
        let fallback = (raw != shown).then(|| Sensitive::new(raw));
        Ok((Sensitive::new(shown), fallback))
    }

    fn given(&self) -> Result<Vec<u8>> {
        self.supplied()?.map_or_else(|| ask("Backup passphrase: "), Ok)
    }

    /// The passphrase for a new backup; a terminal asks twice.
    pub fn chosen(&self) -> Result<Sensitive<Vec<u8>>> {
        let supplied = self.supplied()?;
        let is_typed = supplied.is_none();
        let passphrase = as_shown(&supplied.map_or_else(|| ask("Passphrase for the backup: "), Ok)?);
        if !(BYTES_MIN..=BYTES_MAX).contains(&passphrase.len()) {
            return Err(CliError::hinted(
                format!("the passphrase must have {BYTES_MIN} to {BYTES_MAX} bytes"),
                "it protects every secret of the cluster; create a key with: head -c 32 /dev/urandom | base64",
            ));
        }
        if is_typed && as_shown(&ask("Repeat the passphrase: ")?) != passphrase {
            return Err(CliError::usage("the passphrases differ"));
        }
        if std::str::from_utf8(&passphrase).is_err() {
            warn(
                WarningCode::LikelyMistake,
                "the passphrase is not Unicode text, so it cannot be typed; keep its file",
            );
        }
        Ok(Sensitive::new(passphrase))
    }

    fn supplied(&self) -> Result<Option<Vec<u8>>> {
        match &self.passphrase_file {
            Some(path) => read(path).map(Some),
            None => Ok(std::env::var_os(PASSPHRASE_VARIABLE).map(|value| value.into_encoded_bytes())),
        }
    }
}

fn read(path: &Path) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let read = std::fs::File::open(path).and_then(|file| file.take(BYTES_MAX as u64 + 1).read_to_end(&mut bytes));
    if read.map_err(|error| CliError::file("read", path, &error))? > BYTES_MAX {
        return Err(CliError::usage(format!("passphrase file {} has more than {BYTES_MAX} bytes", path.display())));
    }
    Ok(bytes)
}

fn ask(question: &str) -> Result<Vec<u8>> {
    if !std::io::stdin().is_terminal() {
        let hint = format!("pass --passphrase-file FILE, or set {PASSPHRASE_VARIABLE}");
        return Err(CliError::hinted("a backup needs a passphrase, and there is no terminal to prompt for it", hint));
    }
    prompt::secret(question).map(String::into_bytes)
}
