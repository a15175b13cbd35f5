//! Passes 1xx responses, such as 103 Early Hints, to an HTTP/1.1 client. hyper's server cannot send them.

use std::sync::{Arc, Mutex, PoisonError};
use std::task::Waker;

use futures_util::task::AtomicWaker;
use hyper::Request;

use crate::headers::prepare_response;
use crate::limits::HEAD_BYTES;

/// Responses that the client's connection has yet to write.
#[derive(Default)]
pub(crate) struct Interim {
    bytes: Mutex<Vec<u8>>,
    connection: AtomicWaker,
}

impl Interim {
    /// Collects the 1xx responses to `request`. They are advice, so any beyond the size of one head are dropped.
    pub fn collect<B>(self: Arc<Self>, request: &mut Request<B>) {
        hyper::ext::on_informational(request, move |response| {
            let (status, mut headers) = (response.status(), response.headers().clone());
            prepare_response(&mut headers);
            headers.remove(hyper::header::CONTENT_LENGTH);
            let reason = status.canonical_reason().unwrap_or_default();
            let mut head = format!("HTTP/1.1 {} {reason}\r\n", status.as_str()).into_bytes();
            for (name, value) in &headers {
                let starts_word = |at: usize| at == 0 || name.as_str().as_bytes()[at - 1] == b'-';
                let letters = name.as_str().bytes().enumerate();
                head.extend(letters.map(|(at, byte)| if starts_word(at) { byte.to_ascii_uppercase() } else { byte }));
                head.extend([b": ", value.as_bytes(), b"\r\n"].concat());
            }
            let mut bytes = self.bytes.lock().unwrap_or_else(PoisonError::into_inner);
            if bytes.len() + head.len() < HEAD_BYTES {
                bytes.extend(head.iter().chain(b"\r\n"));
                self.connection.wake();
            }
        });
    }

    /// `waker` is woken when there are more.
    pub fn take(&self, waker: &Waker) -> Vec<u8> {
        self.connection.register(waker);
        std::mem::take(&mut self.bytes.lock().unwrap_or_else(PoisonError::into_inner))
    }
}
