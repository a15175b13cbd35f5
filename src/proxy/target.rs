//! Carries bytes in a request target that other proxies forward and hyper rejects, such as the quotes in `?q={"a":1}`.
//!
//! Each is replaced by [`STAND_IN`] before hyper parses the request, and put back when it is sent. No route's path has
//! that character or one of those bytes, so the route is the same either way.

use std::collections::VecDeque;

use percent_encoding::percent_encode_byte;

const STAND_IN: u8 = b'*';

/// What each [`STAND_IN`] of one target stands for, which may be itself. Empty if nothing was replaced.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Originals(Vec<u8>);

impl Originals {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Restores bytes that start with the target, or with a part of it that has all its stand-ins.
    pub fn restore(&self, bytes: &mut [u8]) {
        bytes.iter_mut().filter(|byte| **byte == STAND_IN).zip(&self.0).for_each(|(byte, original)| *byte = *original);
    }

    /// As [`Self::restore`], with percent-encoding, for where the bytes are not allowed.
    pub fn encode(&self, target: &str) -> String {
        let mut pieces = target.splitn(self.0.len() + 1, char::from(STAND_IN));
        let mut encoded = pieces.next().unwrap_or_default().to_owned();
        for (piece, original) in pieces.zip(&self.0) {
            encoded.extend([if *original == STAND_IN { "*" } else { percent_encode_byte(*original) }, piece]);
        }
        encoded
    }
}

/// Replaces the bytes in the request lines of one connection.
#[derive(Default)]
pub(crate) struct Replacer {
    spaces: usize,
    is_in_query: bool,
    current: Vec<u8>,
    /// Request lines that have ended, and requests that were taken.
    ended: u64,
    taken: u64,
    /// By the number of the request. Pipelined requests are read ahead.
    pending: VecDeque<(u64, Originals)>,
}

impl Replacer {
    /// For each piece of a request line.
    pub fn replace(&mut self, piece: &mut [u8]) {
        for byte in piece {
            match *byte {
                b' ' => self.spaces += 1,
                _ if self.spaces != 1 => {}
                b'?' => self.is_in_query = true,
                // In a path, servers may take it for the end, which could be another route's path.
                b'#' if !self.is_in_query => {}
                STAND_IN | b'"' | b'#' | b'<' | b'>' | b'`' | 0x80.. => {
                    self.current.push(std::mem::replace(byte, STAND_IN))
                }
                _ => {}
            }
        }
    }

    pub fn end_line(&mut self) {
        let current = std::mem::take(&mut self.current);
        if current.iter().any(|byte| *byte != STAND_IN) {
            self.pending.push_back((self.ended, Originals(current)));
        }
        (self.spaces, self.is_in_query, self.ended) = (0, false, self.ended + 1);
    }

    /// Once for each request, in their order.
    pub fn take(&mut self) -> Originals {
        self.taken += 1;
        self.pending.pop_front_if(|(number, _)| *number + 1 == self.taken).map(|(_, it)| it).unwrap_or_default()
    }
}
