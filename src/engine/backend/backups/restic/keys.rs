//! A repository's keys. Each holds its master key, encrypted with one passphrase.

use super::{NO_REPOSITORY, Restic, SECRETS_DIR, WRONG_PASSPHRASE};
use api::backend::Failure;

/// The file that has the target's passphrase, whichever one opens the repository.
pub(super) const PRESENT_PASSPHRASE: &str = "present-passphrase";

impl Restic<'_> {
    /// Makes the present passphrase open the repository. Returns whether that exists.
    pub async fn add_key(&self) -> Result<bool, Failure> {
        let mut location = self.location.clone();
        location.access.earlier_passphrases.clear();
        let strict = Self { backups: self.backups, location, image: self.image.clone() };
        let report = strict.query(&["cat", "config", "--no-lock"]).await?;
        match report.code {
            NO_REPOSITORY => return self.check_target().await.map(|()| false),
            WRONG_PASSPHRASE => {}
            _ => return self.checked(report).map(|_| true),
        }
        let file = format!("{SECRETS_DIR}/{PRESENT_PASSPHRASE}");
        let args = ["key", "add", "--user", "swarm", "--host", "swarm", "--new-password-file", &file];
        self.checked(self.transfer(&args, None, None).await?).map(|_| true)
    }

    /// Leaves only the key of the present passphrase. Whoever knew an earlier one may have added keys too.
    pub async fn replace_keys(&self) -> Result<(), Failure> {
        if !self.add_key().await? {
            return Ok(());
        }
        let listed = self.checked(self.query(&["key", "list", "--no-lock"]).await?)?.json();
        let unreadable = || Failure::Internal("cannot read restic's list of keys".to_owned());
        for key in listed.as_array().ok_or_else(unreadable)? {
            if !key["current"].as_bool().ok_or_else(unreadable)? {
                let id = key["id"].as_str().ok_or_else(unreadable)?;
                tracing::info!(repository = self.location.path(), key = id, "removing the key of another passphrase");
                self.checked(self.transfer(&["key", "remove", "--", id], None, None).await?)?;
            }
        }
        Ok(())
    }
}
