//! Requests that are more than a question and an answer: connections that are taken over, archives in either direction.

use super::{ByteStream, Client, Query, Upload, empty, full, is_framed};
use crate::error::Result;
use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::stream::BoxStream;
use http_body_util::StreamBody;
use http_body_util::combinators::UnsyncBoxBody;
use hyper::body::Frame;
use hyper::{HeaderMap, Method, StatusCode};
use hyper_util::rt::TokioIo;
use serde_json::Value;
use tokio::io::AsyncWrite;
use tokio_util::io::ReaderStream;

/// Bytes that are read of a connection at a time.
const CHUNK_BYTES: usize = 32 << 10;

/// The streams of a process, over a connection that is theirs alone.
pub struct Streams {
    pub output: ByteStream,
    /// Shutting it down closes the process' input and leaves its output open.
    pub input: Box<dyn AsyncWrite + Send + Unpin>,
}

/// An answer whose body is still to be read.
pub struct Taken {
    pub headers: HeaderMap,
    pub body: BoxStream<'static, Result<Bytes>>,
}

impl Client {
    /// Asks for the streams of a process (API "Hijacking").
    ///
    /// # Errors
    /// The daemon's, and when it answers without giving the connection away.
    pub async fn streams(&self, path: &str, query: Query<'_>, body: Option<&Value>) -> Result<Streams> {
        let headers = [("connection", "Upgrade"), ("upgrade", "tcp"), ("content-type", "application/json")];
        let headers = headers.map(|(name, value)| (name, value.to_owned()));
        let body = body.map_or_else(empty, |body| full(Bytes::from(body.to_string())));
        let response = self.send(Method::POST, path, query, &headers, body).await?;
        if response.status() != StatusCode::SWITCHING_PROTOCOLS {
            return Err(self.broken(format!("the daemon did not upgrade the connection for {path}")));
        }
        let framed = is_framed(&response);
        let upgraded = hyper::upgrade::on(response).await.map_err(|error| self.broken(super::chain(&error)))?;
        let (reader, writer) = tokio::io::split(TokioIo::new(upgraded));
        let client = self.clone();
        let output = ReaderStream::with_capacity(reader, CHUNK_BYTES);
        let output = output.map(move |chunk| chunk.map_err(|error| client.broken(error.to_string())));
        Ok(Streams { output: ByteStream { stream: output.boxed(), framed }, input: Box::new(writer) })
    }

    /// What the headers say, without a body.
    pub async fn head(&self, path: &str, query: Query<'_>) -> Result<HeaderMap> {
        Ok(self.send(Method::HEAD, path, query, &[], empty()).await?.headers().clone())
    }

    /// An archive, and what the headers say of it.
    pub async fn take(&self, path: &str, query: Query<'_>) -> Result<Taken> {
        let response = self.send(Method::GET, path, query, &[], empty()).await?;
        Ok(Taken { headers: response.headers().clone(), body: self.chunks(response) })
    }

    /// Posts a binary body and returns the whole response.
    pub async fn post_bytes(&self, path: &str, query: Query<'_>, body: Vec<u8>) -> Result<Bytes> {
        let headers = [("content-type", "application/octet-stream".to_owned())];
        let response = self.send(Method::POST, path, query, &headers, full(body.into())).await?;
        self.collect(response.into_body()).await
    }

    /// Posts JSON, and returns the response's headers and body.
    pub async fn post_for_bytes(
        &self,
        path: &str,
        query: Query<'_>,
        body: &serde_json::Value,
    ) -> Result<(hyper::HeaderMap, Bytes)> {
        let headers = [("content-type", "application/json".to_owned())];
        let (head, body) =
            self.send(Method::POST, path, query, &headers, full(body.to_string().into())).await?.into_parts();
        Ok((head.headers, self.collect(body).await?))
    }

    /// Sends an archive.
    pub async fn put(&self, path: &str, query: Query<'_>, upload: Upload) -> Result<()> {
        let body = UnsyncBoxBody::new(StreamBody::new(upload.map(|chunk| chunk.map(Frame::data))));
        let headers = [("content-type", "application/x-tar".to_owned())];
        let response = self.send(Method::PUT, path, query, &headers, body).await?;
        self.collect(response.into_body()).await.map(drop)
    }
}
