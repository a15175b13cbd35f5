//! The files of PostgreSQL's log: copies for the archive, and the stream that a standby's node receives.
//!
//! A container has written all of these directories, so no link leads out of them, and only regular files are opened.

use super::error::{Result, TransferError, at};
use super::inode::Inode;
use super::{Scratch, Transfers, entries, staging};
use crate::image::layer::in_root::{InRoot, create_file, open_host_dir};
use crate::image::tree::children;
use crate::volumes::{check, failed};
use nix::fcntl::OFlag;
use nix::sys::stat::{Mode, SFlag, fchmod, fstat};
use std::fs::{self, File, Permissions};
use std::io::{self, Read as _};
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{FileExt as _, PermissionsExt as _, fchown};
use std::path::{Path, PathBuf};
use swarm_model::database::log::{self, LogExtent, PAGE_BYTES};

/// In a stream's directory: the received files, and where in the volume the data directory is.
const SEGMENTS: &str = "segments";
const PLACE: &str = "place";

/// The directory `pg_wal` of a database.
pub struct LogDirectory(OwnedFd);

impl LogDirectory {
    /// `place` is the data directory, relative to `volume`.
    pub fn open(volume: &Path, place: &Path) -> Result<Self> {
        let root = open_host_dir(volume).and_then(InRoot::new).map_err(failed("open", volume))?;
        let path = place.join("pg_wal");
        let path = path.as_os_str().as_bytes();
        root.open_dir(path).map(Self).map_err(at(path))
    }

    /// The offset from which all segments up to the extent's end exist, and no earlier than the segment of `start`.
    pub fn first_offset(&self, extent: &LogExtent, start: u64) -> Result<u64> {
        let wanted = extent.segments_from(start);
        let mut first = *wanted.end();
        while first > *wanted.start() && find_file(&self.0, &extent.segment_name(first - 1))?.is_some() {
            first -= 1;
        }
        Ok(first * extent.segment_bytes)
    }

    /// Copies the segments from the offset `start` on. The last one gets zeros after the extent's end.
    pub fn copy_to(&self, extent: &LogExtent, start: u64, batch: &Scratch) -> Result<()> {
        for number in extent.segments_from(start) {
            let name = extent.segment_name(number);
            let find = || find_file(&self.0, &name)?.ok_or_else(|| TransferError::NoSuchFile { path: name.clone() });
            let source = find()?;
            let path = batch.data().join(&name);
            let copy = || {
                let mut file = File::create(&path)?;
                io::copy(&mut source.reader()?.take(extent.end - number * extent.segment_bytes), &mut file)?;
                file.set_len(extent.segment_bytes)?;
                // A recovery reads it as the server's user.
                file.set_permissions(Permissions::from_mode(0o644))
            };
            copy().map_err(failed("write", &path))?;
            // The server renames a segment before it writes another part of the log to it.
            find()?;
        }
        fs::set_permissions(batch.data(), Permissions::from_mode(0o755)).map_err(failed("write", &batch.data()))?;
        Ok(())
    }

    /// Adds a received segment by the rule of [`log::merge_page`]. It can be repeated.
    fn merge(&self, name: &str, received: &Inode) -> Result<()> {
        let merge = || {
            let (reader, writer) = match Inode::find(&self.0, name.as_bytes())? {
                Some(own) if own.kind() == SFlag::S_IFREG => (Some(own.reader()?), own.writer()?),
                Some(_) => return Err(io::ErrorKind::InvalidData.into()),
                None => (None, create_file(&self.0, name.as_bytes())?),
            };
            let directory = fstat(&self.0)?;
            fchown(&writer, Some(directory.st_uid), Some(directory.st_gid))?;
            writer.set_len(writer.metadata()?.len().max(received.size()))?;

            let source = received.reader()?;
            let mut received_page = [0; PAGE_BYTES];
            for page in 0..received.size() / PAGE_BYTES as u64 {
                let offset = page * PAGE_BYTES as u64;
                let mut own_page = [0; PAGE_BYTES];
                if let Some(reader) = &reader {
                    reader.read_exact_at(&mut own_page, offset)?;
                }
                source.read_exact_at(&mut received_page, offset)?;
                log::merge_page(&mut own_page, &received_page);
                writer.write_all_at(&own_page, offset)?;
            }
            writer.sync_all()
        };
        merge().map_err(at::<io::Error>(name.as_bytes()))
    }
}

fn find_file(directory: &OwnedFd, name: &str) -> Result<Option<Inode>> {
    let found = Inode::find(directory, name.as_bytes()).map_err(at(name.as_bytes()))?;
    Ok(found.filter(|inode| inode.kind() == SFlag::S_IFREG))
}

/// The name of each file and of its segment, oldest first.
fn received_files(segments: &OwnedFd) -> Result<Vec<(String, String)>> {
    let names = children(segments).map_err(at(SEGMENTS.as_bytes()))?;
    let with_segment = |name: Vec<u8>| {
        let name = String::from_utf8(name).ok()?;
        let segment = log::received_segment(&name)?.to_owned();
        Some((name, segment))
    };
    let mut files: Vec<(String, String)> = names.into_iter().filter_map(with_segment).collect();
    files.sort();
    Ok(files)
}

/// Connects to the socket that the process `pid` sees at `path`.
pub fn connect_within(pid: i32, path: &str) -> io::Result<std::os::unix::net::UnixStream> {
    let root = InRoot::new(File::open(format!("/proc/{pid}/root"))?.into())?;
    let socket = root.open(path.as_bytes(), OFlag::O_PATH)?;
    std::os::unix::net::UnixStream::connect(format!("/proc/self/fd/{}", socket.as_raw_fd()))
}

impl Transfers {
    /// It is deleted with the standby.
    fn stream_path(&self, name: &str, epoch: u64) -> PathBuf {
        self.standby_path(name).join("log").join(epoch.to_string())
    }

    /// Deletes what the volume's streams before `epoch` have received.
    pub fn discard_streams(&self, name: &str, epoch: u64) -> Result<()> {
        check(name)?;
        let is_earlier = |path: &PathBuf| {
            path.file_name().and_then(|name| name.to_str()?.parse::<u64>().ok()).is_some_and(|own| own < epoch)
        };
        let streams = entries(&self.standby_path(name).join("log"));
        streams.into_iter().filter(is_earlier).for_each(|path| self.volumes.discard(&path));
        Ok(())
    }

    /// The directory for the stream's receiver. Only a new stream gets a new one, because any other would have a gap.
    pub fn open_stream(&self, name: &str, epoch: u64, place: &Path, is_new: bool) -> Result<PathBuf> {
        check(name)?;
        let stream = self.stream_path(name, epoch);
        let segments = stream.join(SEGMENTS);
        if is_new {
            fs::create_dir_all(&segments)
                .and_then(|()| staging::write_synced(&stream.join(PLACE), place.as_os_str().as_bytes()))
                .and_then(|()| stream.ancestors().take(3).try_for_each(|dir| File::open(dir)?.sync_all()))
                .map_err(failed("create", &stream))?;
        }
        open_host_dir(&segments).map_err(failed("open", &segments))?;
        Ok(segments)
    }

    /// Deletes the received segments that end before `offset`. The last one stays, because the receiver goes on from there.
    pub fn trim_stream(&self, name: &str, epoch: u64, offset: u64) -> Result<()> {
        check(name)?;
        let path = self.stream_path(name, epoch).join(SEGMENTS);
        let segments = open_host_dir(&path).map_err(failed("open", &path))?;
        let mut files = received_files(&segments)?;
        files.pop();
        for (file, segment) in files {
            let end = find_file(&segments, &file)?.and_then(|found| log::segment_end(&segment, found.size()));
            if end.is_some_and(|end| end < offset) {
                fs::remove_file(path.join(&file)).map_err(failed("delete", &path))?;
            }
        }
        Ok(())
    }

    /// Puts what the stream has received into `data`, which is the published generation. Its receiver must have stopped.
    pub(super) fn merge_stream(&self, name: &str, epoch: u64, data: &Path) -> Result<()> {
        let stream = self.stream_path(name, epoch);
        let place = fs::read_to_string(stream.join(PLACE)).map_err(failed("read", &stream))?;
        let segments = open_host_dir(&stream.join(SEGMENTS)).map_err(failed("open", &stream))?;
        let directory = LogDirectory::open(data, Path::new(&place))?;
        // This changes its ctime. If the promotion is cancelled, no round then takes it for an exact copy.
        let root = open_host_dir(data).map_err(failed("open", data))?;
        fstat(&root).and_then(|found| fchmod(&root, Mode::from_bits_truncate(found.st_mode))).map_err(at(b""))?;

        for (file, segment) in received_files(&segments)? {
            // A power cut may leave the newest file without its size, before anything is written to it.
            if let Some(received) = find_file(&segments, &file)?.filter(|found| found.size() > 0) {
                directory.merge(&segment, &received)?;
            }
        }
        File::from(directory.0).sync_all().map_err(at(b"pg_wal"))
    }
}
