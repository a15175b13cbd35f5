//! A minimal HTTP/1.1 client for Unix sockets. Its connection stays open between requests.

use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use serde_json::Value;

const BUFFER_BYTES: usize = 64 << 10;

pub struct Client(BufReader<UnixStream>);

#[derive(Default)]
pub struct Response {
    pub status: u16,
    pub location: String,
    pub body: Vec<u8>,
}

impl Response {
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_else(|error| panic!("not JSON ({error}): {}", self.text()))
    }
}

fn invalid(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("invalid {what} in the response"))
}

impl Client {
    pub fn connect(socket: &Path, timeout: Duration) -> io::Result<Self> {
        let stream = UnixStream::connect(socket)?;
        stream.set_read_timeout(Some(timeout))?;
        Ok(Self(BufReader::with_capacity(BUFFER_BYTES, stream)))
    }

    /// Sends JSON, or no body for `null`, and reads the whole response.
    pub fn json(&mut self, method: &str, path: &str, body: &Value) -> io::Result<Response> {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        self.send(method, path, "application/json", body.as_bytes())
    }

    pub fn send(&mut self, method: &str, path: &str, content_type: &str, body: &[u8]) -> io::Result<Response> {
        let head = format!(
            "{method} {path} HTTP/1.1\r\nHost: bench\r\nContent-Type: {content_type}\r\nContent-Length: {}\r\n\r\n",
            body.len()
        );
        self.0.get_mut().write_all(&[head.as_bytes(), body].concat())?;
        let mut line = String::new();
        let status = self.line(&mut line)?.split(' ').nth(1).and_then(|status| status.parse().ok());
        let mut response = Response { status: status.ok_or_else(|| invalid("status"))?, ..Response::default() };
        let (mut length, mut chunked) = ((response.status == 204).then_some(0), false);
        while let Some((name, value)) = self.line(&mut line)?.split_once(':') {
            match name.to_ascii_lowercase().as_str() {
                "content-length" => length = Some(value.trim().parse().map_err(|_| invalid("length"))?),
                "transfer-encoding" => chunked = value.trim() == "chunked",
                "location" => value.trim().clone_into(&mut response.location),
                _ => {}
            }
        }
        match (chunked, length) {
            (true, _) => loop {
                let size = u64::from_str_radix(self.line(&mut line)?, 16).map_err(|_| invalid("chunk size"))?;
                self.take(size, &mut response.body)?;
                self.line(&mut line)?;
                if size == 0 {
                    break;
                }
            },
            (false, Some(length)) => self.take(length, &mut response.body)?,
            // A hijacked connection, such as that of an exec.
            (false, None) => _ = self.0.read_to_end(&mut response.body)?,
        }
        Ok(response)
    }

    fn line<'a>(&mut self, line: &'a mut String) -> io::Result<&'a str> {
        line.clear();
        match self.0.read_line(line)? {
            0 => Err(io::ErrorKind::UnexpectedEof.into()),
            _ => Ok(line.trim_end()),
        }
    }

    fn take(&mut self, length: u64, body: &mut Vec<u8>) -> io::Result<()> {
        let read = io::copy(&mut (&mut self.0).take(length), body)?;
        if read == length { Ok(()) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
    }
}
