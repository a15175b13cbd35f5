//! Learns from fanotify which entries of a volume may have changed, so that an update need not visit the others.
//!
//! Each directory has a mark, which is set before the directory is listed. A write through a mapping or with asynchronous
//! I/O raises no event, but opening the file does. So a file that was opened counts as changed until it is found
//! [closed](is_open_for_writing). The events wait in the kernel's queue, and if that overflows, the watcher is useless.
//!
//! An event names only one of a file's names, and that one may be gone by now. So each file with an event must also be
//! [found](Watcher::found) under some name, unless it no longer exists.

use super::inode::Inode;
use super::walk::{Selection, join};
use nix::errno::Errno;
use nix::sys::fanotify::{EventFFlags, Fanotify, InitFlags, MarkFlags, MaskFlags};
use std::collections::{BTreeSet, HashMap, HashSet};
use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use std::sync::Arc;
use std::sync::LazyLock;

/// A user has 128 groups by default, and other programs of root need some.
const WATCHERS_MAX: usize = 64;
pub(super) const STEPS_PER_DRAIN: u32 = 1024;
/// `MAX_HANDLE_SZ`.
const HANDLE_BYTES_MAX: usize = 128;
/// The sizes of `fanotify_event_metadata`, and of `fanotify_event_info_fid` without its `file_handle`.
const METADATA_BYTES: usize = size_of::<libc::fanotify_event_metadata>();
const INFO_BYTES: usize = size_of::<libc::fanotify_event_info_fid>();
const INFO_LENGTH_OFFSET: usize = std::mem::offset_of!(libc::fanotify_event_info_header, len);
/// The size and the type, which precede the bytes of a `file_handle`.
const HANDLE_HEADER_BYTES: usize = 8;

/// Makes `F_SETLEASE` announce a conflict with this signal. The `libc` crate lacks it on some targets.
const F_SETSIG: libc::c_int = 10;

const CHANGES_ENTRY: u64 = libc::FAN_CREATE | libc::FAN_DELETE | libc::FAN_MOVED_FROM | libc::FAN_MOVED_TO;
const CHANGES_CONTENT: u64 = libc::FAN_MODIFY | libc::FAN_CLOSE_WRITE;

/// Each watcher holds a reference.
static WATCHERS: LazyLock<Arc<()>> = LazyLock::new(Arc::default);

pub(super) struct Watcher {
    group: Fanotify,
    /// The paths of the marked directories by their `file_handle`.
    directories: HashMap<Vec<u8>, Vec<u8>>,
    events: Events,
    /// The handles of the files whose events were taken, and that no walk has come to since.
    unfound: HashSet<Vec<u8>>,
    /// An event was lost, or a directory has no mark.
    is_incomplete: bool,
    _counted: Arc<()>,
}

/// What has happened in a volume.
#[derive(Default)]
pub(super) struct Events {
    pub touched: Selection,
    /// The files among them that were written, or closed after being open for writing.
    pub written: BTreeSet<Vec<u8>>,
    /// The handles of all the files.
    files: HashSet<Vec<u8>>,
}

impl Watcher {
    /// Needs Linux 5.9.
    pub fn new() -> io::Result<Self> {
        let counted = Arc::clone(&WATCHERS);
        if Arc::strong_count(&counted) > WATCHERS_MAX + 1 {
            return Err(Errno::EMFILE.into());
        }
        let flags = InitFlags::FAN_CLOEXEC
            | InitFlags::FAN_NONBLOCK
            | InitFlags::FAN_UNLIMITED_MARKS
            | InitFlags::FAN_REPORT_TID;
        let group = Fanotify::init(
            flags | InitFlags::from_bits_retain(libc::FAN_REPORT_DFID_NAME | libc::FAN_REPORT_FID),
            EventFFlags::O_RDONLY,
        )?;
        Ok(Self {
            group,
            directories: HashMap::new(),
            events: Events::default(),
            unfound: HashSet::new(),
            is_incomplete: false,
            _counted: counted,
        })
    }

    /// Watches the entries of a directory from now on.
    pub fn mark(&mut self, path: &[u8], directory: &Inode) {
        let mask = CHANGES_ENTRY
            | CHANGES_CONTENT
            | libc::FAN_OPEN
            | libc::FAN_ATTRIB
            | libc::FAN_ONDIR
            | libc::FAN_EVENT_ON_CHILD;
        let marked =
            self.group.mark(MarkFlags::FAN_MARK_ADD, MaskFlags::from_bits_retain(mask), &directory.fd, Some("."));
        match marked.and_then(|()| handle(directory)) {
            Ok(handle) => drop(self.directories.insert(handle, path.to_vec())),
            Err(_) => self.is_incomplete = true,
        }
    }

    /// Empties the kernel's queue. A walk calls this now and then, because its own reads fill that queue too.
    pub fn drain(&mut self) {
        let mut buffer = vec![0; 64 << 10];
        while !self.is_incomplete {
            match nix::unistd::read(&self.group, &mut buffer) {
                Ok(length) => self.is_incomplete = self.note_all(&buffer[..length]).is_none(),
                Err(Errno::EAGAIN) => return,
                Err(Errno::EINTR) => {}
                Err(_) => self.is_incomplete = true,
            }
        }
    }

    /// What has happened below `root` since the last call. `None` if that is not known.
    pub fn take(&mut self, root: &Inode) -> Option<Events> {
        self.drain();
        // A restore puts another directory in the volume's place.
        let is_same_root = handle(root).is_ok_and(|handle| self.directories.get(&handle).is_some_and(Vec::is_empty));
        self.unfound.extend(self.events.files.drain());
        (is_same_root && !self.is_incomplete).then(|| std::mem::take(&mut self.events))
    }

    /// A walk has come to this file.
    pub fn found(&mut self, file: &Inode) {
        if !self.unfound.is_empty()
            && let Ok(handle) = handle(file)
        {
            self.unfound.remove(&handle);
        }
    }

    /// Whether a file with an event still exists, under a name that no event has. `root` is on its file system.
    pub fn has_missed_files(&mut self, root: &OwnedFd) -> bool {
        self.unfound.retain(|handle| may_exist(root, handle));
        !self.unfound.is_empty()
    }

    /// The whole tree was walked, so the files that were not found have left it.
    pub fn forget_missed_files(&mut self) {
        self.unfound.clear();
    }

    /// `None` if an event names no known directory, as that of an overflow does.
    fn note_all(&mut self, mut events: &[u8]) -> Option<()> {
        let own_thread = nix::unistd::gettid().as_raw();
        while !events.is_empty() {
            let header = events.get(..METADATA_BYTES)?;
            // SAFETY: the slice has the size of the structure, for which any bytes are valid.
            let metadata = unsafe { header.as_ptr().cast::<libc::fanotify_event_metadata>().read_unaligned() };
            let (event, rest) = events.split_at_checked(metadata.event_len as usize)?;
            let (directory, name, further) = split_info(event.get(METADATA_BYTES..)?)?;
            let is_own_read = metadata.pid == own_thread && metadata.mask & !libc::FAN_ONDIR == libc::FAN_OPEN;
            if !is_own_read {
                self.note(metadata.mask, directory, std::ffi::CStr::from_bytes_until_nul(name).ok()?.to_bytes())?;
                self.events.files.extend(split_info(further).map(|(file, ..)| file.to_vec()));
            }
            events = rest;
        }
        Some(())
    }

    fn note(&mut self, mask: u64, handle: &[u8], name: &[u8]) -> Option<()> {
        let directory = self.directories.get(handle)?;
        let path = if name == b"." { directory.clone() } else { join(directory, name) };
        let part = if mask & CHANGES_ENTRY == 0 { Selection::default() } else { Selection::All };
        self.events.touched.add(&path, &part);
        if mask & CHANGES_CONTENT != 0 {
            self.events.written.insert(path);
        }
        Some(())
    }
}

/// The `file_handle` of an event's first record, the rest of that record, and the further records.
fn split_info(records: &[u8]) -> Option<(&[u8], &[u8], &[u8])> {
    let length = u16::from_ne_bytes(*records.get(INFO_LENGTH_OFFSET..)?.first_chunk()?);
    let (record, further) = records.split_at_checked(length.into())?;
    let content = record.get(INFO_BYTES..)?;
    let handle_bytes = u32::from_ne_bytes(*content.first_chunk()?) as usize;
    let (handle, rest) = content.split_at_checked(HANDLE_HEADER_BYTES + handle_bytes)?;
    Some((handle, rest, further))
}

/// False if the file is known to have no name any more.
fn may_exist(root: &OwnedFd, handle: &[u8]) -> bool {
    // SAFETY: the kernel only reads the handle, which has the size that its first field says.
    let opened = Errno::result(unsafe {
        libc::syscall(libc::SYS_open_by_handle_at, root.as_raw_fd(), handle.as_ptr(), libc::O_PATH | libc::O_CLOEXEC)
    });
    // SAFETY: the descriptor is new, and nothing else owns it.
    let file = opened.map(|descriptor| unsafe { OwnedFd::from_raw_fd(descriptor as libc::c_int) });
    match file.and_then(nix::sys::stat::fstat) {
        Ok(stat) => stat.st_nlink > 0,
        Err(error) => error != Errno::ESTALE,
    }
}

/// The inode's `file_handle`, as events have it.
fn handle(inode: &Inode) -> nix::Result<Vec<u8>> {
    let mut handle = [0_u32; (HANDLE_HEADER_BYTES + HANDLE_BYTES_MAX) / 4];
    handle[0] = HANDLE_BYTES_MAX as u32;
    let mut mount_id: libc::c_int = 0;
    // SAFETY: the buffer is aligned for a `file_handle`, and has the room that its first field says.
    Errno::result(unsafe {
        libc::syscall(
            libc::SYS_name_to_handle_at,
            inode.fd.as_raw_fd(),
            c"".as_ptr(),
            handle.as_mut_ptr(),
            &raw mut mount_id,
            libc::AT_EMPTY_PATH,
        )
    })?;
    Ok(handle.iter().flat_map(|word| word.to_ne_bytes()).take(HANDLE_HEADER_BYTES + handle[0] as usize).collect())
}

/// Whether any process has the file open or mapped for writing, or that cannot be told. The kernel refuses a read lease then.
///
/// The lease is given back at once. Whoever opens the file for writing in that instant waits for this.
pub(super) fn is_open_for_writing(file: &File) -> bool {
    let descriptor = file.as_raw_fd();
    // SAFETY: the descriptor is open, and the calls take plain numbers. SIGURG is ignored, unlike the default SIGIO.
    unsafe {
        let is_leased = libc::fcntl(descriptor, F_SETSIG, libc::SIGURG) == 0
            && libc::fcntl(descriptor, libc::F_SETLEASE, libc::F_RDLCK) == 0;
        if is_leased {
            libc::fcntl(descriptor, libc::F_SETLEASE, libc::F_UNLCK);
        }
        !is_leased
    }
}
