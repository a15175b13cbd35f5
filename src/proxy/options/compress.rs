//! gzip for responses. Whatever the task has sent is passed on when it pauses, so streams are not held back.

use std::io::Write as _;
use std::rc::Rc;
use std::task::{Context, Poll};

use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use hyper::body::Frame;
use hyper::header::{self, HeaderValue};
use hyper::http::request::Parts;
use hyper::{Method, Response, StatusCode};

use crate::body::{Error, Next};
use crate::headers::{content_length, elements, has_element};
use crate::worker::Worker;

/// Shorter bodies gain too little.
const BYTES_MIN: u64 = 1024;
/// An encoder has about 350 kB. Beyond this many on one worker, responses are not compressed.
const ENCODERS_MAX: usize = 16;
const LEVEL: u32 = 4;

pub(crate) struct Gzip {
    /// `None` once the body has ended.
    encoder: Option<GzEncoder<Vec<u8>>>,
    has_unflushed: bool,
    trailers: Option<Frame<Bytes>>,
    _slot: Rc<()>,
}

impl Gzip {
    /// Changes the headers of a response that is to be compressed.
    pub fn start<B>(worker: &Worker, request: &Parts, response: &mut Response<B>) -> Option<Box<Self>> {
        let status = response.status();
        let headers = response.headers_mut();
        let length = headers.get(header::CONTENT_LENGTH).and_then(|length| content_length(length.as_bytes()));
        if !headers.get(header::CONTENT_TYPE).is_some_and(is_compressible)
            || length.is_some_and(|length| length < BYTES_MIN)
            || headers.contains_key(header::CONTENT_ENCODING)
            || has_element(headers, header::CACHE_CONTROL, b"no-transform")
        {
            return None;
        }
        if !has_element(headers, header::VARY, b"accept-encoding") {
            headers.append(header::VARY, HeaderValue::from_static("Accept-Encoding"));
        }
        if matches!(status, StatusCode::NO_CONTENT | StatusCode::PARTIAL_CONTENT | StatusCode::NOT_MODIFIED)
            || request.method == Method::HEAD
            || !elements(&request.headers, header::ACCEPT_ENCODING).any(accepts_gzip)
            || Rc::strong_count(&worker.encoders) > ENCODERS_MAX
        {
            return None;
        }
        headers.remove(header::CONTENT_LENGTH);
        headers.remove(header::ACCEPT_RANGES);
        headers.insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
        if let Some(tag) = headers.get_mut(header::ETAG).filter(|tag| !tag.as_bytes().starts_with(b"W/"))
            && let Ok(weak) = HeaderValue::from_bytes(&[b"W/", tag.as_bytes()].concat())
        {
            *tag = weak;
        }
        let encoder = Some(GzEncoder::new(Vec::new(), Compression::new(LEVEL)));
        Some(Box::new(Self { encoder, has_unflushed: false, trailers: None, _slot: worker.encoders.clone() }))
    }

    /// The next frame of the compressed body. `source` yields those of the original.
    pub fn poll(
        &mut self,
        cx: &mut Context<'_>,
        mut source: impl FnMut(&mut Context<'_>) -> Next<Error>,
    ) -> Next<Error> {
        while let Some(encoder) = &mut self.encoder {
            match source(cx)? {
                Poll::Ready(Some(frame)) if frame.is_data() => {
                    encoder.write_all(frame.data_ref().map_or(&[], |data| data))?;
                    self.has_unflushed = true;
                }
                Poll::Ready(trailers) => {
                    self.trailers = trailers;
                    let rest = self.encoder.take().map(GzEncoder::finish).transpose()?;
                    return Poll::Ready(rest.map(|rest| Ok(Frame::data(rest.into()))));
                }
                Poll::Pending if std::mem::take(&mut self.has_unflushed) => encoder.flush()?,
                Poll::Pending => return Poll::Pending,
            }
            if !encoder.get_ref().is_empty() {
                return Poll::Ready(Some(Ok(Frame::data(std::mem::take(encoder.get_mut()).into()))));
            }
        }
        Poll::Ready(self.trailers.take().map(Ok))
    }
}

/// Not event streams, each of which would hold an encoder for hours.
fn is_compressible(content_type: &HeaderValue) -> bool {
    let name = content_type.to_str().unwrap_or_default().split(';').next().unwrap_or_default();
    let name = name.trim().to_ascii_lowercase();
    let is_structured = ["/json", "+json", "/xml", "+xml", "javascript", "/wasm"].iter().any(|end| name.ends_with(end));
    name.starts_with("text/") && name != "text/event-stream" || is_structured && !name.starts_with("application/grpc")
}

fn accepts_gzip(element: &[u8]) -> bool {
    let element = String::from_utf8_lossy(element).to_ascii_lowercase().replace(' ', "");
    let (coding, quality) = element.split_once(";q=").unwrap_or((&element, "1"));
    coding == "gzip" && quality.parse::<f32>().is_ok_and(|quality| quality > 0.0)
}
