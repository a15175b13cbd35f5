//! Frames with file descriptors on a Unix stream socket: a 32-bit big-endian length, then the payload.

use helper::descriptors;
use std::io::{self, Read};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd, RawFd};
use std::os::unix::net::UnixStream;
use std::time::Duration;

/// An end that makes no progress for this long is taken to hang.
pub(super) const TIMEOUT: Duration = Duration::from_secs(10);
/// The largest frame holds all DNS names of the node's networks, about 300 bytes for each task.
pub(super) const FRAME_BYTES_MAX: usize = 256 << 20;
/// The queues of one TUN device.
const DESCRIPTORS_MAX: usize = 2 * crate::SHARDS_MAX as usize;

/// Blocks. After an error it must be dropped, because a frame may have been cut.
pub(super) struct Channel(UnixStream);

impl Channel {
    pub fn new(stream: UnixStream) -> io::Result<Self> {
        stream.set_read_timeout(Some(TIMEOUT))?;
        stream.set_write_timeout(Some(TIMEOUT))?;
        Ok(Self(stream))
    }

    pub fn send(&self, payload: &[u8], descriptors: &[OwnedFd]) -> io::Result<()> {
        let frame = [&check_length(payload.len())?.to_be_bytes(), payload].concat();
        let descriptors: Vec<RawFd> = descriptors.iter().map(AsRawFd::as_raw_fd).collect();
        let mut sent = 0;
        while sent < frame.len() {
            let attached = if sent == 0 { &descriptors[..] } else { &[] };
            sent += retry(|| descriptors::send(self.0.as_raw_fd(), &frame[sent..], attached))?;
        }
        Ok(())
    }

    /// `UnexpectedEof` if the other end has closed.
    pub fn receive(&self) -> io::Result<(Vec<u8>, Vec<OwnedFd>)> {
        let mut length = [0; 4];
        let (read, descriptors) = retry(|| descriptors::receive(self.0.as_raw_fd(), &mut length, DESCRIPTORS_MAX))?;
        (&self.0).read_exact(&mut length[read..])?;
        let mut payload = vec![0; check_length(u32::from_be_bytes(length) as usize)? as usize];
        (&self.0).read_exact(&mut payload)?;
        Ok((payload, descriptors))
    }
}

impl AsFd for Channel {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

fn check_length(bytes: usize) -> io::Result<u32> {
    if bytes > FRAME_BYTES_MAX {
        return Err(io::Error::new(io::ErrorKind::InvalidData, format!("a message of {bytes} bytes is too large")));
    }
    Ok(bytes as u32)
}

/// A socket with a timeout fails with `EINTR` after the process was stopped and continued.
fn retry<T>(mut call: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    loop {
        match call() {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Err(io::ErrorKind::TimedOut.into()),
            result => return result,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;

    #[test]
    fn descriptors_arrive_with_their_own_frame_whatever_its_size() {
        let (ours, theirs) = UnixStream::pair().expect("a pair");
        let (ours, theirs) = (Channel::new(ours).expect("set up"), Channel::new(theirs).expect("set up"));
        let frames = [(0, 0), (1, DESCRIPTORS_MAX), (0, 1), (3 << 20, 2), (5, 0)];
        let sender = std::thread::spawn(move || {
            for (bytes, count) in frames {
                let open = |_| std::fs::File::open("/dev/null").expect("opened").into();
                ours.send(&vec![7; bytes], &Vec::from_iter((0..count).map(open))).expect("sent");
            }
        });
        for (bytes, count) in frames {
            let (payload, descriptors) = theirs.receive().expect("received");
            assert!(payload == vec![7; bytes] && descriptors.len() == count, "{bytes} bytes, {count} descriptors");
        }
        sender.join().expect("no panic");
        assert_eq!(theirs.receive().expect_err("closed").kind(), io::ErrorKind::UnexpectedEof);
    }

    #[test]
    fn an_oversized_frame_is_rejected_before_it_is_read() {
        let (mut ours, theirs) = UnixStream::pair().expect("a pair");
        ours.write_all(&u32::MAX.to_be_bytes()).expect("written");
        let received = Channel::new(theirs).expect("set up").receive();
        assert_eq!(received.expect_err("too large").kind(), io::ErrorKind::InvalidData);
    }
}
