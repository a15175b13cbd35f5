//! HTTPS for instant-acme, with limits. It keeps the status and `Retry-After` that the library does not pass on.

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::header::{HeaderValue, RETRY_AFTER};
use hyper::{Request, Response, StatusCode};
use instant_acme::{BodyWrapper, BytesResponse, Error, HttpClient};
use rustls::pki_types::CertificateDer;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc2822;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
const RESPONSE_BYTES_MAX: usize = 1024 * 1024;

type Failure = Box<dyn std::error::Error + Send + Sync>;

/// Of the last response. Empty after a request that got none.
#[derive(Clone, Copy, Default)]
pub struct Last {
    pub status: Option<StatusCode>,
    pub retry_after: Option<Duration>,
}

/// The client of one job; clones share [`Last`].
#[derive(Clone)]
pub struct Http {
    client: reqwest::Client,
    last: Arc<Mutex<Last>>,
}

impl Http {
    /// Trusts the host's roots and `extra_roots`. It reads files.
    pub fn new(extra_roots: Vec<Vec<u8>>) -> Result<Self, Failure> {
        let mut roots = rustls::RootCertStore::empty();
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        for root in extra_roots {
            roots.add(CertificateDer::from(root))?;
        }
        let tls = rustls::ClientConfig::builder_with_provider(pki::tls::provider())
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_no_client_auth();
        let client = reqwest::Client::builder()
            .tls_backend_preconfigured(tls)
            .https_only(true)
            .redirect(reqwest::redirect::Policy::none())
            .connect_timeout(CONNECT_TIMEOUT)
            .timeout(REQUEST_TIMEOUT)
            .build()?;
        Ok(Self { client, last: Arc::default() })
    }

    pub fn last(&self) -> Last {
        *self.last.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn set_last(&self, last: Last) {
        *self.last.lock().unwrap_or_else(PoisonError::into_inner) = last;
    }

    async fn send(self, request: Request<BodyWrapper<Bytes>>) -> Result<BytesResponse, Failure> {
        self.set_last(Last::default());
        let (parts, body) = request.into_parts();
        let body = body.collect().await?.to_bytes();
        let request = self.client.request(parts.method, parts.uri.to_string()).headers(parts.headers).body(body);
        let mut response = request.send().await.map_err(reqwest::Error::without_url)?;
        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await? {
            body.extend_from_slice(&chunk);
            if body.len() > RESPONSE_BYTES_MAX {
                return Err(format!("its response exceeds {RESPONSE_BYTES_MAX} bytes").into());
            }
        }
        let (mut parts, ()) = Response::new(()).into_parts();
        (parts.status, parts.headers) = (response.status(), std::mem::take(response.headers_mut()));
        // The library's own reading is not used. It requires the header for renewal information, and a huge value
        // would overflow its clock.
        let header = parts.headers.insert(RETRY_AFTER, HeaderValue::from_static("0"));
        let retry_after = header.and_then(|value| retry_after(value.to_str().ok()?, OffsetDateTime::now_utc()));
        self.set_last(Last { status: Some(parts.status), retry_after });
        Ok(BytesResponse { parts, body: Box::new(Bytes::from(body)) })
    }
}

impl HttpClient for Http {
    fn request(
        &self,
        request: Request<BodyWrapper<Bytes>>,
    ) -> Pin<Box<dyn Future<Output = Result<BytesResponse, Error>> + Send>> {
        let http = self.clone();
        Box::pin(async move { http.send(request).await.map_err(Error::Other) })
    }
}

/// Seconds or a date (RFC 9110, section 10.2.3).
fn retry_after(value: &str, now: OffsetDateTime) -> Option<Duration> {
    match value.trim().parse() {
        Ok(seconds) => Some(Duration::from_secs(seconds)),
        Err(_) => (OffsetDateTime::parse(value.trim(), &Rfc2822).ok()? - now).try_into().ok(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_is_seconds_or_a_date() {
        let now = time::macros::datetime!(2030-01-01 00:00 UTC);
        let seconds = |value| retry_after(value, now).map(|wait| wait.as_secs());
        assert_eq!((seconds("120"), seconds("Tue, 01 Jan 2030 01:00:00 GMT")), (Some(120), Some(3600)));
        assert_eq!((seconds("soon"), seconds("Mon, 31 Dec 2029 01:00:00 GMT")), (None, None));
    }
}
