//! The client of the Docker Engine API: requests to the daemon, answers as JSON or as streams.
//!
//! Answers stay JSON on purpose (see [`crate::json`]): generated models drop fields they do not know,
//! such as the host address of a published port, and an update made with them would lose those.

pub(crate) mod autostart;
pub mod config_file;
pub mod contexts;
pub(crate) mod credentials;
pub mod endpoint;
pub mod fallback;
pub(crate) mod filter;
pub(crate) mod hazards;
pub(crate) mod multiplex;
mod pool;
pub(crate) mod registry_auth;
pub(crate) mod signals;
pub(crate) mod ssh;
pub(crate) mod stdio;
mod streams;

use crate::client::endpoint::{Endpoint, Host};
use crate::error::{CliError, Result};
use crate::output::warnings::warn;
use bytes::{Bytes, BytesMut};
use futures_util::{Stream, StreamExt, stream::BoxStream};
use http_body_util::{BodyExt, BodyStream, Full, StreamBody, combinators::UnsyncBoxBody};
use hyper::body::{Frame, Incoming};
use hyper::{Method, Request, Response, StatusCode};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode, utf8_percent_encode};
use serde_json::Value;
use std::convert::Infallible;
use swarm_model::error::chain;
use swarm_model::warning::WarningCode;

pub use streams::Streams;

/// Newest version of the Engine API this client was written for, as (major, minor).
const API_VERSION: (u32, u32) = (1, 55);
/// Longest answer that is read as one, in bytes: far above a list of 100 000 tasks, far below memory.
const ANSWER_BYTES_MAX: usize = 1 << 30;
/// Longest line of a stream of JSON, in bytes.
const LINE_BYTES_MAX: usize = 16 << 20;
/// Unreserved characters of RFC 3986, section 2.3, stay as they are.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

pub(crate) type Body = UnsyncBoxBody<Bytes, std::io::Error>;

/// Parameters of a request, without those that are none.
pub type Query<'a> = &'a [(&'a str, Option<&'a str>)];

/// A client of one daemon.
#[derive(Clone, Debug)]
pub struct Client {
    endpoint: Endpoint,
    /// Such as `/v1.55`.
    prefix: String,
    /// The highest that the daemon supports; 0 if it does not say.
    feature_level: u32,
    accepted: hazards::Accepted,
}

/// A segment of a path, escaped.
pub fn segment(name: &str) -> String {
    utf8_percent_encode(name, ESCAPED).to_string()
}

/// The name of an image in a path: its slashes stay.
pub fn image_segment(name: &str) -> String {
    name.split('/').map(segment).collect::<Vec<_>>().join("/")
}

/// A response, as the type that the server wrote it from.
pub(crate) fn decode<T: serde::de::DeserializeOwned>(response: Value) -> Result<T> {
    serde_json::from_value(response)
        .map_err(|error| CliError::usage(format!("the daemon's response is invalid: {error}")))
}

impl Client {
    /// Connects and agrees on a version.
    ///
    /// # Errors
    /// [`CliError::Connect`] when nobody listens.
    pub async fn connect(endpoint: Endpoint) -> Result<Self> {
        let mut client =
            Self { endpoint, prefix: String::new(), feature_level: 0, accepted: hazards::Accepted::default() };
        let headers = match client.endpoint.log_in().await? {
            Some(headers) => headers,
            None => {
                let (head, body) = client.send(Method::GET, "/_ping", &[], &[], empty()).await?.into_parts();
                // A connection is reused only after its response has been read.
                client.collect(body).await?;
                head.headers
            }
        };
        let software = headers.get("server").and_then(|value| value.to_str().ok()).unwrap_or_default();
        if client.endpoint.is_from_docker_host && ["Docker/", "Libpod/"].iter().any(|name| software.starts_with(name)) {
            static WARNED: std::sync::Once = std::sync::Once::new();
            WARNED.call_once(|| warn(WarningCode::ClientSetup, format!("DOCKER_HOST leads to {software}, not to a swarm cluster; set SWARM_HOST, pass --context, or unset DOCKER_HOST")));
        }
        let header = headers.get("api-version").and_then(|value| value.to_str().ok());
        let server = header.and_then(|text| {
            let (major, minor) = text.split_once('.')?;
            Some((major.parse().ok()?, minor.parse().ok()?))
        });
        let (major, minor) = server.unwrap_or(API_VERSION).min(API_VERSION);
        let level = headers.get(api_types::FEATURE_LEVEL_HEADER).and_then(|value| value.to_str().ok()?.parse().ok());
        client.feature_level = level.unwrap_or(0);
        client.prefix = format!("/v{major}.{minor}");
        Ok(client)
    }

    /// The highest that the daemon supports; 0 if it does not say.
    pub fn feature_level(&self) -> u32 {
        self.feature_level
    }

    /// Refuses a daemon that cannot report progress. Commands that would wait call it before they change anything.
    pub fn require_progress(&self) -> Result<()> {
        if self.feature_level >= 5 {
            return Ok(());
        }
        Err(CliError::hinted(
            format!("the daemon at {} is older than this client; nothing was changed", self.host()),
            "upgrade swarm on that host, or use the client of its release",
        ))
    }

    /// Its requests accept these hazards.
    pub(crate) fn accepting(self, accepted: hazards::Accepted) -> Self {
        Self { accepted, ..self }
    }

    /// Where the daemon is.
    pub fn host(&self) -> &Host {
        &self.endpoint.host
    }

    /// The address that the user selected, whichever manager responds. It names the cluster in the client's files.
    pub(crate) fn selected_host(&self) -> &Host {
        self.endpoint.stands_in_for.as_ref().unwrap_or(&self.endpoint.host)
    }

    /// The version of the API that is spoken, such as `1.50`.
    pub fn version(&self) -> &str {
        self.prefix.trim_start_matches("/v")
    }

    /// The newest version of the API this client knows.
    pub fn newest_version() -> String {
        let (major, minor) = API_VERSION;
        format!("{major}.{minor}")
    }

    pub async fn get(&self, path: &str) -> Result<Value> {
        self.get_with(path, &[]).await
    }

    pub async fn get_with(&self, path: &str, query: Query<'_>) -> Result<Value> {
        self.json(Method::GET, path, query, &[], None).await
    }

    pub async fn get_with_headers(&self, path: &str, headers: &[(&str, String)]) -> Result<Value> {
        self.json(Method::GET, path, &[], headers, None).await
    }

    /// The list under `path`.
    pub async fn list(&self, path: &str, query: Query<'_>) -> Result<Vec<Value>> {
        match self.get_with(path, query).await? {
            Value::Array(items) => Ok(items),
            Value::Null => Ok(Vec::new()),
            Value::Bool(_) | Value::Number(_) | Value::String(_) | Value::Object(_) => {
                Err(self.broken(format!("the response to GET {path} is not a list")))
            }
        }
    }

    pub async fn post(&self, path: &str, query: Query<'_>, body: Option<&Value>) -> Result<Value> {
        self.json(Method::POST, path, query, &[], body).await
    }

    pub async fn post_with_headers(
        &self,
        path: &str,
        query: Query<'_>,
        headers: &[(&str, String)],
        body: &Value,
    ) -> Result<Value> {
        self.json(Method::POST, path, query, headers, Some(body)).await
    }

    pub async fn delete(&self, path: &str, query: Query<'_>) -> Result<Value> {
        self.json(Method::DELETE, path, query, &[], None).await
    }

    pub(crate) async fn json(
        &self,
        method: Method,
        path: &str,
        query: Query<'_>,
        headers: &[(&str, String)],
        body: Option<&Value>,
    ) -> Result<Value> {
        let mut headers = headers.to_vec();
        headers.extend(body.map(|_| ("content-type", "application/json".to_owned())));
        let body = body.map(|body| Bytes::from(body.to_string())).unwrap_or_default();
        let response = loop {
            let codes = if method == Method::POST { self.accepted.codes() } else { Vec::new() };
            let accepted = codes.iter().map(|code| (api_types::hazards::ACCEPT, Some(code.as_str())));
            let query: Vec<_> = query.iter().copied().chain(accepted).collect();
            match self.send(method.clone(), path, &query, &headers, full(body.clone())).await {
                // Each round accepts another code, so this ends.
                Err(CliError::Hazards(hazards)) if !query.contains(&crate::commands::dry_run::DRY_RUN) => {
                    self.accepted.ask(hazards).await?;
                }
                result => break result?,
            }
        };
        let bytes = self.collect(response.into_body()).await?;
        if bytes.iter().all(u8::is_ascii_whitespace) {
            return Ok(Value::Null);
        }
        serde_json::from_slice(&bytes)
            .map_err(|error| self.broken(format!("the response to {path} is not valid JSON: {error}")))
    }

    /// A stream of bytes: logs.
    pub async fn bytes(&self, path: &str, query: Query<'_>) -> Result<ByteStream> {
        let response = self.send(Method::GET, path, query, &[], empty()).await?;
        let framed = is_framed(&response);
        Ok(ByteStream { stream: self.chunks(response), framed })
    }

    /// A stream of JSON objects: events, progress.
    pub async fn objects(
        &self,
        method: Method,
        path: &str,
        query: Query<'_>,
        headers: &[(&str, String)],
        upload: Option<Upload>,
    ) -> Result<BoxStream<'static, Result<Value>>> {
        let body = match upload {
            Some(upload) => UnsyncBoxBody::new(StreamBody::new(upload.map(|chunk| chunk.map(Frame::data)))),
            None => empty(),
        };
        let response = self.send(method, path, query, headers, body).await?;
        Ok(objects(self.chunks(response), self.clone()).boxed())
    }

    fn chunks(&self, response: Response<Incoming>) -> BoxStream<'static, Result<Bytes>> {
        let client = self.clone();
        let frames = BodyStream::new(response.into_body()).filter_map(move |frame| {
            let item = match frame {
                Ok(frame) => frame.into_data().ok().map(Ok),
                Err(error) => Some(Err(client.broken(chain(&error)))),
            };
            std::future::ready(item)
        });
        frames.boxed()
    }

    async fn collect(&self, body: Incoming) -> Result<Bytes> {
        let limited = http_body_util::Limited::new(body, ANSWER_BYTES_MAX);
        let collected = limited.collect().await.map_err(|error| self.broken(chain(error.as_ref())))?;
        Ok(collected.to_bytes())
    }

    async fn send(
        &self,
        method: Method,
        path: &str,
        query: Query<'_>,
        headers: &[(&str, String)],
        body: Body,
    ) -> Result<Response<Incoming>> {
        let uri = format!("{}{path}{}", self.prefix, encode(query));
        tracing::debug!("{method} {uri}");
        let mut request = Request::builder().method(method).uri(uri).header("host", "swarm");
        request = request.header("user-agent", concat!("swarm/", env!("CARGO_PKG_VERSION")));
        if let Some(token) = &self.endpoint.token {
            request = request.header("authorization", format!("Bearer {}", token.expose()));
        }
        for (name, value) in headers {
            request = request.header(*name, value);
        }
        let request = request.body(body).map_err(|error| CliError::usage(format!("request for {path}: {error}")))?;
        let response = self.endpoint.send(request).await?;
        for warning in response.headers().get_all(api_types::WARNING_HEADER) {
            warn(WarningCode::Other, percent_decode(warning.as_bytes()).decode_utf8_lossy());
        }
        let status = response.status();
        // With 304, a container is already started or stopped as requested.
        if status.is_success() || matches!(status, StatusCode::SWITCHING_PROTOCOLS | StatusCode::NOT_MODIFIED) {
            return Ok(response);
        }
        let code = api_types::ErrorCode::of(response.headers());
        let bytes = self.collect(response.into_body()).await?;
        let words = serde_json::from_slice::<Value>(&bytes).ok();
        if let Some(hazards) = words.as_ref().and_then(|value| value.get("Hazards")) {
            return Err(CliError::Hazards(decode(hazards.clone())?));
        }
        let message = words.as_ref().and_then(|value| value["message"].as_str()).map(str::to_owned);
        let message = message.unwrap_or_else(|| format!("{status} {}", String::from_utf8_lossy(&bytes).trim()));
        Err(CliError::Daemon { status: status.as_u16(), code, message: message.trim().to_owned() })
    }

    fn broken(&self, cause: String) -> CliError {
        CliError::Broken { host: self.endpoint.host.to_string(), cause }
    }
}

/// What is sent as a body piece by piece.
pub type Upload = BoxStream<'static, std::io::Result<Bytes>>;

/// Bytes of a log; framed when the API says or, before version 1.42, when the first frame looks like one.
pub struct ByteStream {
    pub stream: BoxStream<'static, Result<Bytes>>,
    /// None: the server does not say.
    pub framed: Option<bool>,
}

fn is_framed(response: &Response<Incoming>) -> Option<bool> {
    let media = response.headers().get("content-type")?.to_str().ok()?;
    match media {
        "application/vnd.docker.multiplexed-stream" => Some(true),
        // Servers before version 1.42 of the API say this for both.
        "application/vnd.docker.raw-stream" => None,
        _ => None,
    }
}

fn encode(query: Query<'_>) -> String {
    let pairs = query.iter().filter_map(|(key, value)| Some(format!("{key}={}", segment(value.as_ref()?))));
    let pairs: Vec<String> = pairs.collect();
    if pairs.is_empty() { String::new() } else { format!("?{}", pairs.join("&")) }
}

pub(crate) fn empty() -> Body {
    full(Bytes::new())
}

fn full(bytes: Bytes) -> Body {
    UnsyncBoxBody::new(Full::new(bytes).map_err(|error: Infallible| match error {}))
}

/// Splits a stream into the JSON objects in it, one a line.
fn objects(chunks: BoxStream<'static, Result<Bytes>>, client: Client) -> impl Stream<Item = Result<Value>> + Send {
    let state = (chunks, BytesMut::new(), false, client);
    futures_util::stream::unfold(state, |(mut chunks, mut buffer, mut ended, client)| async move {
        loop {
            let end = buffer.iter().position(|byte| *byte == b'\n');
            let line = match end {
                Some(end) => buffer.split_to(end + 1),
                None if ended && !buffer.is_empty() => buffer.split(),
                None if ended => return None,
                None if buffer.len() > LINE_BYTES_MAX => {
                    let error = client.broken("a line of the response is too long".to_owned());
                    return Some((Err(error), (futures_util::stream::empty().boxed(), BytesMut::new(), true, client)));
                }
                None => {
                    match chunks.next().await {
                        Some(Ok(chunk)) => buffer.extend_from_slice(&chunk),
                        Some(Err(error)) => return Some((Err(error), (chunks, BytesMut::new(), true, client))),
                        None => ended = true,
                    }
                    continue;
                }
            };
            if line.iter().all(u8::is_ascii_whitespace) {
                continue;
            }
            let object = serde_json::from_slice(&line)
                .map_err(|error| client.broken(format!("a line of the response is not valid JSON: {error}")));
            return Some((object, (chunks, buffer, ended, client)));
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_are_escaped_and_absent_ones_left_out() {
        assert_eq!(encode(&[("a", Some("x y&z")), ("b", None)]), "?a=x%20y%26z");
        assert_eq!(image_segment("library/redis:7"), "library/redis%3A7");
    }

    #[tokio::test]
    async fn objects_may_be_cut_anywhere() {
        let endpoint = Endpoint::new(Host::Tcp("x:1".into()), None);
        let client =
            Client { feature_level: 0, endpoint, prefix: String::new(), accepted: hazards::Accepted::default() };
        let chunks = ["{\"a\":", "1}\r\n{\"a\"", ":2}"].map(|chunk| Ok(Bytes::from_static(chunk.as_bytes())));
        let stream = objects(futures_util::stream::iter(chunks).boxed(), client);
        let values: Vec<Value> = stream.filter_map(|value| std::future::ready(value.ok())).collect().await;
        assert_eq!(values, [serde_json::json!({"a": 1}), serde_json::json!({"a": 2})]);
    }
}
