//! Descriptor passing on the shim's sockets.

use std::io;
use std::os::fd::{OwnedFd, RawFd};

pub(crate) use helper::descriptors::send;

/// The most descriptors in one message.
const DESCRIPTORS_MAX: usize = 4;

/// See [`helper::descriptors::receive`].
pub(crate) fn receive(socket: RawFd, buffer: &mut [u8]) -> io::Result<(usize, Vec<OwnedFd>)> {
    helper::descriptors::receive(socket, buffer, DESCRIPTORS_MAX)
}
