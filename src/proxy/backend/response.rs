//! The parser of HTTP/1 responses from backends. It does no I/O.

use std::mem::MaybeUninit;

use bytes::{Buf, Bytes};
use hyper::body::Frame;
use hyper::header::{self, HeaderMap, HeaderName, HeaderValue};
use hyper::{Response, StatusCode};

use crate::chunked::Decoder;
use crate::headers::{content_length, has_element};
use crate::limits::{HEAD_BYTES, HEADER_FIELDS};
use crate::rejection::Rejection;

/// Informational (1xx) responses before the final one. They are not forwarded.
const INFORMATIONAL: u8 = 16;

enum Framing {
    Length(u64),
    Chunked(Decoder),
    UntilClose,
}

/// Parses one response from input that arrives in pieces of any size.
pub(crate) struct Parser {
    is_head: bool,
    reusable: bool,
    input: Bytes,
    informational: u8,
    framing: Framing,
}

impl Parser {
    /// `is_head` says whether the request's method was HEAD.
    pub fn new(is_head: bool) -> Self {
        Self { is_head, reusable: true, input: Bytes::new(), informational: 0, framing: Framing::UntilClose }
    }

    pub fn push(&mut self, bytes: &[u8]) {
        self.input = [&self.input, bytes].concat().into();
    }

    pub fn unread(&self) -> &Bytes {
        &self.input
    }

    /// How much of the body is still to come, if that is known.
    pub fn remaining(&self) -> Option<u64> {
        if let Framing::Length(length) = self.framing { Some(length) } else { None }
    }

    pub fn ends_at_close(&self) -> bool {
        matches!(self.framing, Framing::UntilClose)
    }

    /// After the body: whether the backend keeps the connection open and has sent nothing more.
    pub fn allows_reuse(&self) -> bool {
        self.reusable && self.input.is_empty()
    }

    /// Returns the head of the final response, or `None` if that needs more input.
    pub fn parse_head(&mut self) -> Result<Option<Response<()>>, Rejection> {
        while !self.input.is_empty() {
            let mut fields = [MaybeUninit::uninit(); HEADER_FIELDS];
            let mut parsed = httparse::Response::new(&mut []);
            let input = &self.input[..self.input.len().min(HEAD_BYTES)];
            let length = match httparse::ParserConfig::default().parse_response_with_uninit_headers(
                &mut parsed,
                input,
                &mut fields,
            ) {
                Ok(httparse::Status::Complete(length)) => length,
                Ok(httparse::Status::Partial) if input.len() < HEAD_BYTES => break,
                _ => return Err(Rejection::InvalidResponse),
            };
            let status = parsed.code.and_then(|code| StatusCode::from_u16(code).ok());
            let (status, mut headers) =
                status.zip(header_map(parsed.headers, &self.input)).ok_or(Rejection::InvalidResponse)?;
            self.reusable &= parsed.version == Some(1) && !has_element(&headers, header::CONNECTION, b"close");
            self.input.advance(length);
            if status == StatusCode::SWITCHING_PROTOCOLS {
                self.reusable = false;
            } else if status.is_informational() {
                self.informational += 1;
                if self.informational > INFORMATIONAL {
                    return Err(Rejection::InvalidResponse);
                }
                continue;
            } else {
                self.framing = framing(status, &mut headers, self.is_head).ok_or(Rejection::InvalidResponse)?;
            }
            let mut response = Response::new(());
            (*response.status_mut(), *response.headers_mut()) = (status, headers);
            return Ok(Some(response));
        }
        Ok(None)
    }

    /// Consumes some of the input, which is not empty.
    pub fn decode(&mut self) -> Result<Option<Frame<Bytes>>, Rejection> {
        let data = match &mut self.framing {
            Framing::UntilClose => std::mem::take(&mut self.input),
            Framing::Length(left) => {
                let length = (*left).min(self.input.len() as u64);
                *left -= length;
                self.input.split_to(length as usize)
            }
            Framing::Chunked(decoder) => {
                let data = decoder.advance(&self.input).map_err(|_| Rejection::InvalidResponse)?;
                let data = self.input.split_to(data.end).slice(data);
                if decoder.is_done() {
                    let trailers = parse_trailers(decoder.trailers()).ok_or(Rejection::InvalidResponse)?;
                    self.framing = Framing::Length(0);
                    return Ok((!trailers.is_empty()).then(|| Frame::trailers(trailers)));
                }
                data
            }
        };
        Ok((!data.is_empty()).then(|| Frame::data(data)))
    }
}

/// The values share the memory of `source`, from which the fields were parsed.
fn header_map(fields: &[httparse::Header<'_>], source: &Bytes) -> Option<HeaderMap> {
    let mut headers = HeaderMap::with_capacity(fields.len());
    for field in fields {
        let value = HeaderValue::from_maybe_shared(source.slice_ref(field.value)).ok()?;
        headers.append(HeaderName::from_bytes(field.name.as_bytes()).ok()?, value);
    }
    Some(headers)
}

fn parse_trailers(text: &[u8]) -> Option<HeaderMap> {
    if text == b"\r\n" {
        return Some(HeaderMap::new());
    }
    let text = Bytes::copy_from_slice(text);
    let mut fields = [httparse::EMPTY_HEADER; HEADER_FIELDS];
    let httparse::Status::Complete((_, fields)) = httparse::parse_headers(&text, &mut fields).ok()? else {
        return None;
    };
    let mut trailers = header_map(fields, &text)?;
    crate::headers::prepare_response(&mut trailers);
    Some(trailers)
}

/// Where the body of a response ends (RFC 9112, section 6.3), or `None` if that is ambiguous.
fn framing(status: StatusCode, headers: &mut HeaderMap, is_head: bool) -> Option<Framing> {
    if matches!(status, StatusCode::NO_CONTENT | StatusCode::NOT_MODIFIED) {
        headers.remove(header::CONTENT_LENGTH);
        return Some(Framing::Length(0));
    }
    let mut lengths = headers.get_all(header::CONTENT_LENGTH).iter();
    let mut codings = headers.get_all(header::TRANSFER_ENCODING).iter();
    let framing = match (lengths.next(), codings.next()) {
        (None, None) => Framing::UntilClose,
        (None, Some(coding)) if coding.as_bytes().eq_ignore_ascii_case(b"chunked") && codings.next().is_none() => {
            Framing::Chunked(Decoder::default())
        }
        (Some(length), None) if headers.get_all(header::CONTENT_LENGTH).iter().all(|other| other == length) => {
            let framing = Framing::Length(content_length(length.as_bytes())?);
            if lengths.next().is_some() {
                headers.insert(header::CONTENT_LENGTH, length.clone());
            }
            framing
        }
        _ => return None,
    };
    Some(if is_head { Framing::Length(0) } else { framing })
}
