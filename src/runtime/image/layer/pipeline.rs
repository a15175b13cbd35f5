//! Reads a stream on one thread while another consumes it, so that decompression overlaps with creating files.

use std::io::{self, Read};
use std::sync::mpsc::{Receiver, Sender, channel};

/// The most that one read of the source yields.
const BUFFER_BYTES: usize = 128 << 10;
/// Buffers in circulation. Layers alternate between large files, which keep the reader busy, and many small ones.
const BUFFERS: usize = 16;

/// The consumer's end. It yields the source's bytes, then its end or its error.
pub(super) struct Pipe {
    /// With the number of valid bytes, which is zero at the end of the source.
    filled: Receiver<io::Result<(Vec<u8>, usize)>>,
    empty: Sender<Vec<u8>>,
    current: io::Take<io::Cursor<Vec<u8>>>,
    ended: bool,
}

/// Reads `source` on this thread and runs `consume` on a new one. Reading stops when `consume` returns.
/// Fails only if the thread cannot be started.
pub(super) fn run<T: Send>(source: impl Read, consume: impl FnOnce(Pipe) -> T + Send) -> io::Result<T> {
    let ((to_consumer, filled), (empty, from_consumer)) = (channel(), channel());
    let pipe = Pipe { filled, empty, current: io::Cursor::new(Vec::new()).take(0), ended: false };
    std::thread::scope(|scope| {
        let consumer = std::thread::Builder::new().name("unpack".into()).spawn_scoped(scope, || consume(pipe))?;
        produce(source, to_consumer, &from_consumer);
        Ok(consumer.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    })
}

/// Owns `filled`, so that the consumer is not left waiting if the source panics.
fn produce(mut source: impl Read, filled: Sender<io::Result<(Vec<u8>, usize)>>, empty: &Receiver<Vec<u8>>) {
    // The consumer starts by returning its own buffer.
    for mut buffer in std::iter::repeat_n(Vec::new(), BUFFERS - 1).chain(empty) {
        buffer.resize(BUFFER_BYTES, 0);
        // One read, not a full buffer: a slow source must not hold back what the consumer would reject.
        let read = loop {
            match source.read(&mut buffer) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                read => break read,
            }
        };
        let is_last = !matches!(read, Ok(1..));
        if filled.send(read.map(|length| (buffer, length))).is_err() || is_last {
            return;
        }
    }
}

impl Read for Pipe {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        if self.current.limit() == 0 && !self.ended {
            let (buffer, length) = self.filled.recv().map_err(|_| io::Error::other("reading the layer failed"))??;
            let used = std::mem::replace(&mut self.current, io::Cursor::new(buffer).take(length as u64));
            // The producer may have finished.
            let _ = self.empty.send(used.into_inner().into_inner());
            self.ended = length == 0;
        }
        self.current.read(out)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Failing;

    impl Read for Failing {
        fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
            Err(io::Error::new(io::ErrorKind::InvalidData, "corrupt"))
        }
    }

    #[test]
    fn every_byte_arrives_in_order_through_reused_buffers() {
        let long = (0..251).collect::<Vec<u8>>().repeat(3 * BUFFERS * BUFFER_BYTES / 251);
        for bytes in [&long[..0], &long[..1], &long[..BUFFER_BYTES], &long] {
            // The chain makes one read short.
            let (head, tail) = bytes.split_at(bytes.len() / 3);
            let mut received = Vec::new();
            run(head.chain(tail), |mut pipe| pipe.read_to_end(&mut received)).expect("a thread").expect("read");
            assert!(received == bytes, "{} of {} bytes", received.len(), bytes.len());
        }
    }

    #[test]
    fn an_error_follows_the_bytes_before_it_and_is_never_an_end() {
        let consume = |mut pipe: Pipe| {
            let mut received = Vec::new();
            let error = pipe.read_to_end(&mut received).expect_err("the source fails");
            (received, error.kind(), pipe.read(&mut [0]).is_err())
        };
        let result = run(b"abc".chain(Failing), consume).expect("a thread");
        assert_eq!(result, (b"abc".to_vec(), io::ErrorKind::InvalidData, true));
    }

    #[test]
    fn reading_stops_within_the_bound_when_the_consumer_returns() {
        let mut source = io::repeat(0).take(u64::MAX);
        run(&mut source, |mut pipe| pipe.read_exact(&mut [0])).expect("a thread").expect("read");
        assert!(u64::MAX - source.limit() <= (BUFFERS * BUFFER_BYTES) as u64);
    }
}
