//! File descriptor passing on Unix sockets (`SCM_RIGHTS`, see unix(7)).
//!
//! Each function makes one system call, so the caller handles `Interrupted`, `WouldBlock` and short writes.

use nix::sys::socket::{ControlMessage, ControlMessageOwned, MsgFlags, recvmsg, sendmsg};
use std::io::{self, IoSlice, IoSliceMut};
use std::os::fd::{FromRawFd, OwnedFd, RawFd};

/// The kernel's limit for one message. With less room, the descriptors of a truncated message would stay open.
const SCM_MAX_FD: usize = 253;

/// Returns how many bytes were sent. The descriptors travel with the first byte.
pub fn send(socket: RawFd, bytes: &[u8], descriptors: &[RawFd]) -> io::Result<usize> {
    let rights = (!descriptors.is_empty()).then_some(ControlMessage::ScmRights(descriptors));
    Ok(sendmsg::<()>(socket, &[IoSlice::new(bytes)], rights.as_slice(), MsgFlags::MSG_NOSIGNAL, None)?)
}

/// Returns how many bytes were received, which is 0 at the end of the stream, and their descriptors, close-on-exec.
/// More than `limit` descriptors are an error, and are closed.
pub fn receive(socket: RawFd, buffer: &mut [u8], limit: usize) -> io::Result<(usize, Vec<OwnedFd>)> {
    let (mut data, mut space) = ([IoSliceMut::new(buffer)], nix::cmsg_space!([RawFd; SCM_MAX_FD]));
    let message = recvmsg::<()>(socket, &mut data, Some(&mut space), MsgFlags::MSG_CMSG_CLOEXEC)?;
    let mut descriptors = Vec::new();
    for control in message.cmsgs()? {
        if let ControlMessageOwned::ScmRights(new) = control {
            // SAFETY: the kernel has just created these descriptors, and nothing else knows their numbers.
            descriptors.extend(new.into_iter().map(|fd| unsafe { OwnedFd::from_raw_fd(fd) }));
        }
    }
    if descriptors.len() > limit {
        let reason = format!("received {} file descriptors, expected at most {limit}", descriptors.len());
        return Err(io::Error::new(io::ErrorKind::InvalidData, reason));
    }
    Ok((message.bytes, descriptors))
}

/// Sends descriptors without a payload. They travel with one zero byte.
pub fn send_bare(socket: RawFd, descriptors: &[RawFd]) -> io::Result<()> {
    send(socket, &[0], descriptors).map(drop)
}

/// The counterpart of [`send_bare`]. Fails with `UnexpectedEof` if no descriptor arrives.
pub fn receive_bare(socket: RawFd, limit: usize) -> io::Result<Vec<OwnedFd>> {
    let (_, descriptors) = receive(socket, &mut [0], limit)?;
    if descriptors.is_empty() { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(descriptors) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use nix::fcntl::{FcntlArg, fcntl};
    use std::io::{Read, Write};
    use std::os::fd::AsRawFd;
    use std::os::unix::net::UnixStream;
    use std::time::Duration;

    fn pair() -> (UnixStream, UnixStream) {
        let (near, far) = UnixStream::pair().unwrap();
        far.set_read_timeout(Some(Duration::from_secs(10))).unwrap();
        (near, far)
    }

    #[test]
    fn a_bare_descriptor_arrives_with_one_zero_byte_and_close_on_exec() {
        let ((sender, receiver), (passed, mut far)) = (pair(), pair());
        send_bare(sender.as_raw_fd(), &[passed.as_raw_fd()]).unwrap();
        let mut buffer = [7; 2];
        let (length, mut received) = receive(receiver.as_raw_fd(), &mut buffer, 1).unwrap();
        assert_eq!(buffer[..length], [0]);
        assert_eq!(fcntl(&received[0], FcntlArg::F_GETFD), Ok(libc::FD_CLOEXEC));
        UnixStream::from(received.remove(0)).write_all(b"hi").unwrap();
        far.read_exact(&mut buffer).unwrap();
        assert_eq!(&buffer, b"hi");

        drop(sender);
        assert_eq!(receive_bare(receiver.as_raw_fd(), 1).unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
    }

    #[test]
    fn too_many_descriptors_are_rejected_and_closed() {
        for count in [3, SCM_MAX_FD] {
            let ((sender, receiver), (passed, mut far)) = (pair(), pair());
            send_bare(sender.as_raw_fd(), &vec![passed.as_raw_fd(); count]).unwrap();
            drop(passed);
            assert_eq!(receive_bare(receiver.as_raw_fd(), 2).unwrap_err().kind(), io::ErrorKind::InvalidData);
            assert_eq!(far.read(&mut [0]).unwrap(), 0);
        }
    }
}
