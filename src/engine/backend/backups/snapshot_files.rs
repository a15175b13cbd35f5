//! Finds out which snapshots a repository has without opening it.
//!
//! restic keeps each snapshot in a file that is named by its ID. Opening a repository derives its key, which takes half a
//! second of CPU time, and a stack has one repository for each volume.

use super::BoundBackups;
use reqwest::redirect::Policy;
use reqwest::{Client, Url};
use rusty_s3::actions::ListObjectsV2;
use rusty_s3::{Bucket, Credentials, S3Action as _, UrlStyle};
use std::collections::BTreeSet;
use std::io::{self, Write as _};
use std::path::Path;
use std::time::Duration;
use swarm_core::backup::Location;
use swarm_core::model::TargetAccess;

const TIMEOUT: Duration = Duration::from_secs(10);
const SIGNATURE_LIFETIME: Duration = Duration::from_secs(900);
/// What S3 clients sign with when no region is set.
const DEFAULT_REGION: &str = "us-east-1";

impl BoundBackups {
    /// `None` unless some were found. restic then has to say why, or reach the target in a way that only it knows.
    pub(super) async fn snapshot_files(&self, location: &Location) -> Option<BTreeSet<String>> {
        let directory = format!("{}/snapshots", location.path());
        let listing = async {
            match location.access.is_directory() {
                true => self.in_directory(&location.access, directory).await,
                false => in_bucket(&location.access, &directory).await,
            }
        };
        let listed = tokio::time::timeout(TIMEOUT, listing).await.ok()?;
        listed
            .inspect_err(|error| tracing::debug!(%error, "failed to list snapshots without restic"))
            .ok()
            .filter(|ids| !ids.is_empty())
    }

    async fn in_directory(&self, access: &TargetAccess, directory: String) -> io::Result<BTreeSet<String>> {
        let list = move |target: &Path| {
            let entries = std::fs::read_dir(target.join(&directory))?;
            entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
        };
        self.engine.volumes.at_host_path(Path::new(&access.address), list).await?
    }
}

/// The bucket of an address `s3:[SCHEME://]HOST/BUCKET[/PATH]`, and the prefix of the keys in `directory` there.
fn locate(access: &TargetAccess, directory: &str) -> Option<(Bucket, String)> {
    let address = access.address.strip_prefix("s3:")?;
    let (scheme, rest) = address.split_once("://").unwrap_or(("https", address));
    let mut parts = rest.split('/').filter(|part| !part.is_empty());
    let endpoint = Url::parse(&format!("{scheme}://{}", parts.next()?)).ok()?;
    let region = if access.region.is_empty() { DEFAULT_REGION } else { &access.region };
    let bucket = Bucket::new(endpoint, UrlStyle::Path, parts.next()?.to_owned(), region.to_owned()).ok()?;
    Some((bucket, parts.chain([directory]).flat_map(|part| [part, "/"]).collect()))
}

/// Blocks.
fn client(ca: &str) -> io::Result<Client> {
    let mut file = tempfile::NamedTempFile::new()?;
    file.write_all(ca.as_bytes())?;
    let tls = runtime::image::client_tls(file.path().to_str().filter(|_| !ca.is_empty()), None, false)?;
    Client::builder().tls_backend_preconfigured(tls).redirect(Policy::none()).build().map_err(io::Error::other)
}

async fn in_bucket(access: &TargetAccess, directory: &str) -> io::Result<BTreeSet<String>> {
    let located = locate(access, directory).filter(|_| !access.access_key.is_empty());
    let (bucket, prefix) = located.ok_or(io::ErrorKind::Unsupported)?;
    let credentials = match access.session_token.expose().as_str() {
        "" => Credentials::new(&access.access_key, access.secret_key.expose()),
        token => Credentials::new_with_token(&access.access_key, access.secret_key.expose(), token),
    };
    let ca = access.ca.clone();
    let client = tokio::task::spawn_blocking(move || client(&ca)).await??;
    // The URL has the signature.
    let failed = |error: reqwest::Error| io::Error::other(error.without_url());
    let mut request = bucket.list_objects_v2(Some(&credentials));
    request.with_prefix(&prefix);
    let mut ids = BTreeSet::new();
    loop {
        let response = client.get(request.sign(SIGNATURE_LIFETIME)).send().await.map_err(failed)?;
        let text = response.error_for_status().map_err(failed)?.text().await.map_err(failed)?;
        let page = ListObjectsV2::parse_response(&text).map_err(io::Error::other)?;
        // The server may have escaped the slashes of a key.
        let keys = page.contents.iter().map(|object| object.key.replace("%2F", "/"));
        ids.extend(keys.filter_map(|key| Some(key.rsplit_once('/')?.1.to_owned())));
        match page.next_continuation_token {
            Some(token) => request.with_continuation_token(token),
            None => return Ok(ids),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_has_a_bucket_and_may_have_a_scheme_and_a_path() {
        for (address, url, prefix) in [
            ("s3:s3.example.com/shop", "https://s3.example.com/shop/", "data/snapshots/"),
            ("s3:http://10.0.0.1:9000/shop/a/b/", "http://10.0.0.1:9000/shop/", "a/b/data/snapshots/"),
        ] {
            let access = TargetAccess { address: address.to_owned(), ..TargetAccess::default() };
            let (bucket, found) = locate(&access, "data/snapshots").unwrap();
            assert_eq!((bucket.base_url().as_str(), found.as_str()), (url, prefix));
        }
    }
}
