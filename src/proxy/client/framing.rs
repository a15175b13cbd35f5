//! Finds ambiguous framing in the bytes of an HTTP/1 connection, before hyper parses them.
//!
//! hyper repairs some requests that another proxy in front of this one may read differently, and does not report it:
//! it drops `Content-Length` beside `Transfer-Encoding`, merges equal lengths and accepts bare line feeds. The
//! scanner follows the message boundaries to find those in every request. All other syntax is left to hyper.

use crate::chunked::{Decoder, InvalidAt};
use crate::target::Replacer;

/// How much of a line is examined. Valid framing headers are shorter.
pub(crate) const LINE_START: usize = 64;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Violation {
    /// The offset of the byte that reveals it. It lies before the end of the request's head or body.
    pub at: usize,
    pub in_body: bool,
    pub reason: &'static str,
}

#[derive(Default)]
enum Part {
    #[default]
    RequestLine,
    /// With the body that the headers so far announce.
    Headers(Option<Announced>),
    Sized(u64),
    Chunked(Decoder),
}

#[derive(Clone, Copy)]
enum Announced {
    Length(u64),
    Chunked,
}

pub(crate) struct Scanner {
    part: Part,
    line: [u8; LINE_START],
    line_length: usize,
    ends_in_cr: bool,
    pub targets: Replacer,
}

impl Default for Scanner {
    fn default() -> Self {
        Self {
            part: Part::default(),
            line: [0; LINE_START],
            line_length: 0,
            ends_in_cr: false,
            targets: Replacer::default(),
        }
    }
}

impl Scanner {
    /// Whether a request has begun and its headers are incomplete.
    pub fn is_in_head(&self) -> bool {
        matches!(self.part, Part::Headers(_)) || self.line_length > 0
    }

    /// Also has [`Self::targets`] replace bytes in request lines.
    pub fn scan(&mut self, input: &mut [u8]) -> Result<(), Violation> {
        let mut at = 0;
        while at < input.len() {
            let rest = &mut input[at..];
            match &mut self.part {
                Part::Sized(left) => {
                    let length = (*left).min(rest.len() as u64);
                    *left -= length;
                    at += length as usize;
                    if *left == 0 {
                        self.part = Part::RequestLine;
                    }
                }
                Part::Chunked(decoder) => {
                    let reason = "invalid chunked encoding";
                    let invalid = |InvalidAt(offset)| Violation { at: at + offset, in_body: true, reason };
                    at += decoder.advance(rest).map_err(invalid)?.end;
                    if decoder.is_done() {
                        self.part = Part::RequestLine;
                    }
                }
                Part::RequestLine | Part::Headers(_) => {
                    let length = rest.iter().position(|byte| *byte == b'\n').unwrap_or(rest.len());
                    if let Part::RequestLine = self.part {
                        self.targets.replace(&mut rest[..length]);
                    }
                    self.extend_line(&rest[..length]);
                    at += length;
                    if at < input.len() {
                        self.end_line().map_err(|reason| Violation { at, in_body: false, reason })?;
                        at += 1;
                    }
                }
            }
        }
        Ok(())
    }

    fn extend_line(&mut self, bytes: &[u8]) {
        let Some(last) = bytes.last() else { return };
        if let Some(free) = self.line.get_mut(self.line_length..) {
            let length = free.len().min(bytes.len());
            free[..length].copy_from_slice(&bytes[..length]);
        }
        self.line_length += bytes.len();
        self.ends_in_cr = *last == b'\r';
    }

    fn end_line(&mut self) -> Result<(), &'static str> {
        if !std::mem::take(&mut self.ends_in_cr) {
            return Err("a line ends without a carriage return");
        }
        let length = std::mem::take(&mut self.line_length) - 1;
        let line = &self.line[..length.min(LINE_START)];
        let value = |name: &[u8]| {
            let (start, value) = line.split_at_checked(name.len())?;
            start.eq_ignore_ascii_case(name).then(|| if length > LINE_START { &[] } else { value.trim_ascii() })
        };
        self.part = match self.part {
            Part::Headers(announced) if line.is_empty() => match announced {
                None | Some(Announced::Length(0)) => Part::RequestLine,
                Some(Announced::Length(length)) => Part::Sized(length),
                Some(Announced::Chunked) => Part::Chunked(Decoder::default()),
            },
            Part::Headers(earlier) => {
                let announced = if let Some(value) = value(b"content-length:") {
                    Announced::Length(crate::headers::content_length(value).ok_or("invalid Content-Length")?)
                } else if let Some(value) = value(b"transfer-encoding:") {
                    let is_chunked = value.eq_ignore_ascii_case(b"chunked");
                    is_chunked.then_some(Announced::Chunked).ok_or("Transfer-Encoding is not chunked")?
                } else {
                    return Ok(());
                };
                if earlier.is_some() {
                    return Err("more than one Content-Length or Transfer-Encoding");
                }
                Part::Headers(Some(announced))
            }
            _ if line.is_empty() => Part::RequestLine,
            _ => {
                self.targets.end_line();
                Part::Headers(None)
            }
        };
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Bodies look like bad requests, so a scanner that loses a boundary reports them.
    fn valid_request() -> impl Strategy<Value = String> {
        let piece = "(\n|\r\n|0\r\n\r\n|GET / HTTP/1.1\r\n|Content-Length: x\r\n|a{1,80}){1,4}";
        (prop::collection::vec(piece, 0..4), any::<bool>(), "(\r\n)?", "(X: a{0,99}\r\n){0,2}").prop_map(
            |(pieces, chunked, blank, fields)| {
                let start = format!("{blank}POST / HTTP/1.1\r\n{fields}");
                if chunked {
                    let chunks: String = pieces.iter().map(|p| format!("{:x};a=b\r\n{p}\r\n", p.len())).collect();
                    format!("{start}transfer-ENCODING: Chunked\r\n\r\n{chunks}0\r\n{fields}\r\n")
                } else {
                    format!("{start}Content-Length:\t{} \r\n\r\n{}", pieces.concat().len(), pieces.concat())
                }
            },
        )
    }

    /// `|` marks the byte that reveals the violation.
    const INVALID: [&str; 9] = [
        "Content-Length: 1\r\nTransfer-Encoding: chunked\r|\n\r\n",
        "Transfer-Encoding: chunked\r\nContent-Length: 1\r|\n\r\n",
        "Content-Length: 1\r\nContent-Length: 1\r|\n\r\n",
        "Content-Length: +1\r|\n\r\n",
        "Content-Length: 0000000000000000000000000000000000000000000000000000000001\r|\n\r\n",
        "Transfer-Encoding: gzip, chunked\r|\n\r\n",
        "X: y\r\n|\n",
        "Transfer-Encoding: chunked\r\n\r\n1;a|\nb\r\n",
        "Transfer-Encoding: chunked\r\n\r\n1000000000000000|0\r\n",
    ];

    proptest! {
        #[test]
        fn the_first_violation_is_found_wherever_reads_end(
            valid in prop::collection::vec(valid_request(), 0..4),
            invalid in prop::sample::select(&INVALID[..]),
            size in 1..300usize,
        ) {
            let marked = format!("{}POST / HTTP/1.1\r\n{invalid}", valid.concat());
            let mut scanner = Scanner::default();
            let mut input = marked.replace('|', "").into_bytes();
            let mut reads = input.chunks_mut(size).enumerate();
            let found = reads.find_map(|(index, read)| Some(index * size + scanner.scan(read).err()?.at));
            prop_assert_eq!(found, marked.find('|'));
        }
    }
}
