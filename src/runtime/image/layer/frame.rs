//! How the tar of a layer was, without the contents of its files: with these, which the layer has on disk, it is given
//! back byte for byte.
//!
//! Zstandard over a version, then pieces in the order of the tar: bytes as they were (headers, padding, what follows the
//! end), or the path of a file whose content comes next. Of a system image that is about a hundredth of the layer,
//! where its compressed archive would be a third.

use super::in_root::{InRoot, is_regular};
use nix::fcntl::OFlag;
use std::fs::File;
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::path::Path;

/// Of the pieces below; another is refused.
const VERSION: u8 = 1;
/// Kinds of pieces: `length: u32, bytes` and `bytes of content: u64, length of the path: u16, path`.
const PLAIN: u8 = 0;
const CONTENT: u8 = 1;
/// Bytes held before they are written as a piece.
const PIECE_BYTES_MAX: usize = 64 << 10;
/// Headers are alike: more effort gains nothing.
const LEVEL: i32 = 3;

/// Passes a tar on to who unpacks it, and writes its frame.
pub(super) struct Recorder<R> {
    inner: R,
    out: zstd::stream::write::Encoder<'static, BufWriter<File>>,
    held: Vec<u8>,
    /// Bytes that come next and are a file's.
    content: u64,
    bytes: u64,
    /// The first of writing; what is read is not at fault.
    fault: Option<io::Error>,
}

impl<R: Read> Recorder<R> {
    pub(super) fn new(inner: R, file: File) -> io::Result<Self> {
        let mut out = zstd::stream::write::Encoder::new(BufWriter::new(file), LEVEL)?;
        out.write_all(&[VERSION])?;
        Ok(Self { inner, out, held: Vec::with_capacity(PIECE_BYTES_MAX), content: 0, bytes: 0, fault: None })
    }

    /// The next `bytes` are the content of the file at `path`, all of which are read.
    pub(super) fn content(&mut self, path: &[u8], bytes: u64) -> io::Result<()> {
        if bytes == 0 {
            return Ok(());
        }
        let length = u16::try_from(path.len()).map_err(|_| io::Error::other("a path is too long"))?;
        self.write_held();
        self.write(&[&[CONTENT][..], &bytes.to_le_bytes(), &length.to_le_bytes(), path].concat());
        self.content = bytes;
        Ok(())
    }

    /// Bytes of the tar.
    pub(super) fn finish(mut self) -> io::Result<u64> {
        self.write_held();
        match self.fault {
            Some(fault) => Err(fault),
            None => self.out.finish()?.flush().map(|()| self.bytes),
        }
    }

    fn write_held(&mut self) {
        if self.held.is_empty() {
            return;
        }
        let held = std::mem::take(&mut self.held);
        // At most PIECE_BYTES_MAX.
        self.write(&[&[PLAIN][..], &(held.len() as u32).to_le_bytes()].concat());
        self.write(&held);
        self.held = held;
        self.held.clear();
    }

    fn write(&mut self, bytes: &[u8]) {
        if self.fault.is_none() {
            self.fault = self.out.write_all(bytes).err();
        }
    }
}

impl<R: Read> Read for Recorder<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let most = buffer.len().min(PIECE_BYTES_MAX);
        let count = if self.content > 0 { self.inner.read(buffer)? } else { self.inner.read(&mut buffer[..most])? };
        self.bytes += count as u64;
        if self.content > 0 {
            self.content = self.content.saturating_sub(count as u64);
            return Ok(count);
        }
        if self.held.len() + count > PIECE_BYTES_MAX {
            self.write_held();
        }
        self.held.extend_from_slice(&buffer[..count]);
        Ok(count)
    }
}

/// The tar again, from its frame and the files of the layer. Whoever reads it compares its digest: it is wrong where
/// the disk is damaged.
pub(crate) struct Rebuilt {
    frame: zstd::stream::read::Decoder<'static, BufReader<File>>,
    files: InRoot,
    /// Of the piece that is being read.
    left: u64,
    /// Where its bytes are, when not in the frame.
    file: Option<File>,
}

impl Rebuilt {
    /// `files`: the directory of what the layer itself has.
    pub(super) fn open(frame: &Path, files: &Path) -> io::Result<Self> {
        let mut frame = zstd::stream::read::Decoder::new(File::open(frame)?)?;
        let mut version = [0];
        frame.read_exact(&mut version)?;
        if version[0] != VERSION {
            return Err(io::Error::other(format!("unsupported layer metadata version {}", version[0])));
        }
        let files = InRoot::new(super::in_root::open_host_dir(files)?)?;
        Ok(Self { frame, files, left: 0, file: None })
    }

    /// Goes to the next piece; false at the end.
    fn next_piece(&mut self) -> io::Result<bool> {
        let mut kind = [0];
        if self.frame.read(&mut kind)? == 0 {
            return Ok(false);
        }
        self.file = None;
        match kind[0] {
            PLAIN => self.left = u32::from_le_bytes(self.bytes()?).into(),
            CONTENT => {
                self.left = u64::from_le_bytes(self.bytes()?);
                let mut path = vec![0; u16::from_le_bytes(self.bytes()?).into()];
                self.frame.read_exact(&mut path)?;
                // What took the place of a file may be a pipe, which would be waited for.
                let flags = OFlag::O_RDONLY | OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK;
                let file = self.files.open(&path, flags)?;
                if !is_regular(&file)? {
                    return Err(io::Error::other("a file in the layer is no longer a regular file"));
                }
                self.file = Some(file.into());
            }
            _ => return Err(io::Error::other("the layer's tar metadata is damaged")),
        }
        Ok(true)
    }

    fn bytes<const N: usize>(&mut self) -> io::Result<[u8; N]> {
        let mut bytes = [0; N];
        self.frame.read_exact(&mut bytes)?;
        Ok(bytes)
    }
}

impl Read for Rebuilt {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.left == 0 {
            if buffer.is_empty() || !self.next_piece()? {
                return Ok(0);
            }
        }
        let most = buffer.len().min(usize::try_from(self.left).unwrap_or(usize::MAX));
        let buffer = &mut buffer[..most];
        let count = match &mut self.file {
            Some(file) => file.read(buffer)?,
            None => self.frame.read(buffer)?,
        };
        if count == 0 {
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "a file in the layer has been truncated"));
        }
        self.left -= count as u64;
        Ok(count)
    }
}
