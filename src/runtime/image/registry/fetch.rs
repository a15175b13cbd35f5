//! What an address has, for an image to be made of: a tar of a root file system on some server (`docker import URL`).

use super::Endpoint;
use super::client::{RegistryClient, deepest};
use super::pull::blocking;
use crate::image::error::{ImageError, Result};
use crate::image::store::ImageStore;
use bytes::Bytes;
use futures_util::stream::{self, BoxStream, StreamExt as _};
use reqwest::{Response, Url};
use std::io;
use std::time::Duration;
use tokio::time::Instant;

/// Bytes of an archive from elsewhere; a root file system has some hundred MiB, compressed less.
const FETCH_BYTES_MAX: u64 = 32 << 30;
/// For all of it to come.
const FETCH_TIME_MAX: Duration = Duration::from_secs(2 * 3600);

/// The content in pieces. After an error nothing more comes.
pub type Fetched = BoxStream<'static, io::Result<Bytes>>;

impl ImageStore {
    /// Begins to download from an http or https address. Certificates are checked against the host's trust store.
    ///
    /// Errors: [`ImageError::NotFetched`].
    pub async fn fetch(&self, address: &str) -> Result<Fetched> {
        self.fetch_within(address, FETCH_BYTES_MAX, FETCH_TIME_MAX).await
    }

    pub(super) async fn fetch_within(&self, address: &str, bytes_max: u64, time_max: Duration) -> Result<Fetched> {
        let failed = |shown: &str, reason: String| ImageError::NotFetched { address: shown.to_owned(), reason };
        let url = Url::parse(address).map_err(|error| failed("the address", error.to_string()))?;
        let shown = without_user(&url);
        let host = url.host_str().filter(|_| matches!(url.scheme(), "http" | "https"));
        let host = host.ok_or_else(|| failed(&shown, "only http and https are supported".to_owned()))?;
        let endpoint = Endpoint { host: host.to_owned(), ..Endpoint::default() };
        let (inner, deadline) = (self.inner.clone(), Instant::now() + time_max);
        let client = blocking("preparing the connection", move || {
            let mut certificates = super::Certificates::default();
            inner.registries.options.ca_files.iter().try_for_each(|path| certificates.add_authorities(path))?;
            Ok(RegistryClient::new(endpoint, None, certificates, inner.registries.policy().answer_max)?.tokens)
        });
        let response = client.await?.get(url).send().await.map_err(|error| failed(&shown, deepest(&error)))?;
        if !response.status().is_success() {
            return Err(failed(&shown, response.status().to_string()));
        }
        Ok(pieces(Begun { response, shown, left: bytes_max, deadline }))
    }
}

/// A download under way.
struct Begun {
    response: Response,
    shown: String,
    /// Bytes that may still come.
    left: u64,
    deadline: Instant,
}

fn pieces(begun: Begun) -> Fetched {
    let next = |begun: Option<Begun>| async move {
        let mut begun = begun?;
        match begun.next().await {
            Ok(piece) => piece.map(|piece| (Ok(piece), Some(begun))),
            Err(reason) => {
                let error = ImageError::NotFetched { address: begun.shown, reason };
                Some((Err(io::Error::other(error)), None))
            }
        }
    };
    stream::unfold(Some(begun), next).boxed()
}

impl Begun {
    async fn next(&mut self) -> std::result::Result<Option<Bytes>, String> {
        const LATE: &str = "the download timed out";
        if Instant::now() >= self.deadline {
            return Err(LATE.to_owned()); // Where something is always ready, the clock below never rings.
        }
        let piece = tokio::time::timeout_at(self.deadline, self.response.chunk()).await;
        let piece = piece.map_err(|_| LATE.to_owned())?.map_err(|error| deepest(&error))?;
        let length = piece.as_ref().map_or(0, Bytes::len) as u64;
        self.left = self.left.checked_sub(length).ok_or("it is too large")?;
        Ok(piece)
    }
}

/// For people: passwords are none of their business.
fn without_user(url: &Url) -> String {
    let mut url = url.clone();
    // Refused for addresses that can have none.
    let _ = url.set_username("");
    let _ = url.set_password(None);
    url.to_string()
}
