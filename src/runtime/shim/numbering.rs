//! Entries of a log that is shipped. They are numbered from 1 across files and runs, so a gap shows how many were lost.
//! Long lines are cut where Docker cuts them, because collectors see the parts.

use std::borrow::Cow;
use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::log::{LINE_BYTES_MAX, Output, rfc3339_nanos, whole_characters};
use super::protocol::LOG_FILE;

/// Bytes of a log that contain at least one whole entry, even if every byte of its text is escaped.
pub(crate) const PIECE_BYTES: usize = 256 << 10;

/// Docker's json-file entry, with two more fields.
#[derive(Serialize, Deserialize)]
pub(crate) struct Stored<'a> {
    pub log: Cow<'a, str>,
    #[serde(borrow)]
    pub stream: Cow<'a, str>,
    #[serde(borrow)]
    pub time: Cow<'a, str>,
    pub n: u64,
    /// Of a line in parts: the number of its first entry, and this part's ordinal from 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub part: Option<(u64, u64)>,
}

pub(crate) struct Numbering {
    last: u64,
    /// For each stream, the last part of a line that has not ended.
    unfinished: [Option<(u64, u64)>; 2],
}

impl Numbering {
    pub(super) fn resume(dir: &Path) -> Self {
        Self { last: last_number(dir), unfinished: [None; 2] }
    }

    /// Moves what is complete of `pending`, which is one line or the start of one, to `out`.
    pub(super) fn take(&mut self, out: &mut Vec<u8>, pending: &mut Vec<u8>, output: Output, time_ns: u64) {
        const CUT_MAX: usize = LINE_BYTES_MAX + 3;
        let ended = pending.last() == Some(&b'\n');
        loop {
            let text = pending.len() - usize::from(ended);
            let between_characters = |at: &usize| *at == CUT_MAX || whole_characters(&pending[..*at]) == *at;
            let Some(cut) = (LINE_BYTES_MAX..=text.min(CUT_MAX)).find(between_characters) else { break };
            self.entry(out, &pending[..cut], output, time_ns);
            pending.drain(..cut);
        }
        if ended {
            self.entry(out, pending, output, time_ns);
            pending.clear();
        }
    }

    /// The entry for the last line of a run, if that has no newline.
    pub(super) fn finish(&mut self, pending: &[u8], output: Output, time_ns: u64) -> Vec<u8> {
        let mut out = Vec::new();
        if !pending.is_empty() || self.unfinished[usize::from(output.number() - 1)].is_some() {
            self.entry(&mut out, pending, output, time_ns);
        }
        out
    }

    fn entry(&mut self, out: &mut Vec<u8>, text: &[u8], output: Output, time_ns: u64) {
        self.last += 1;
        let ended = text.ends_with(b"\n");
        let unfinished = &mut self.unfinished[usize::from(output.number() - 1)];
        let part = unfinished.map(|(first, ordinal)| (first, ordinal + 1)).or((!ended).then_some((self.last, 1)));
        *unfinished = part.filter(|_| !ended);
        let (log, time) = (String::from_utf8_lossy(text), rfc3339_nanos(time_ns).into());
        // Writing into a vector cannot fail.
        let _ =
            serde_json::to_writer(&mut *out, &Stored { log, stream: output.name().into(), time, n: self.last, part });
        out.push(b'\n');
    }
}

/// The number of the newest entry in `dir`; 0 if there is none.
pub(crate) fn last_number(dir: &Path) -> u64 {
    let last_in = |name: String| {
        let (mut file, mut tail) = (File::open(dir.join(name)).ok()?, Vec::new());
        let start = file.metadata().ok()?.len().saturating_sub(PIECE_BYTES as u64);
        file.seek(SeekFrom::Start(start)).and_then(|_| file.read_to_end(&mut tail)).ok()?;
        tail.rsplit(|byte| *byte == b'\n').find_map(|line| Some(serde_json::from_slice::<Stored<'_>>(line).ok()?.n))
    };
    last_in(LOG_FILE.to_owned()).or_else(|| last_in(format!("{LOG_FILE}.1"))).unwrap_or(0)
}
