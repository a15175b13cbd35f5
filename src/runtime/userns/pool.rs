//! The host IDs that a node gives to containers, and the choice of a free range among them.

use std::fmt;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io;
use std::ops::Range;
use std::path::Path;
use std::str::FromStr;

use super::{Error, IdRange, RANGE_SIZE, failed};

/// `FIRST:COUNT`, as in subuid(5).
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Pool {
    first: u32,
    count: u32,
}

/// Why a text is not a pool.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum PoolError {
    #[error("userns-pool must be FIRST:COUNT, such as {}", Pool::default())]
    Syntax,
    #[error("userns-pool must start at ID 65536 or higher, and end below 4294967295")]
    Bounds,
    #[error("userns-pool must have a COUNT of at least 65536, which is what one container takes")]
    TooSmall,
}

impl Default for Pool {
    /// Above the default ranges of useradd, systemd-nspawn and SSSD. Below those that systemd reserves under 2^31, from
    /// where some programs take an ID for a negative number.
    fn default() -> Self {
        Self { first: 0x7800_0000, count: 0x7ffe_0000 - 0x7800_0000 }
    }
}

impl fmt::Display for Pool {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}:{}", self.first, self.count)
    }
}

impl FromStr for Pool {
    type Err = PoolError;

    fn from_str(text: &str) -> Result<Self, PoolError> {
        let numbers = text.split_once(':').and_then(|(first, count)| first.parse().ok().zip(count.parse().ok()));
        let (first, count): (u32, u32) = numbers.ok_or(PoolError::Syntax)?;
        if first < RANGE_SIZE || first.checked_add(count).is_none() {
            return Err(PoolError::Bounds);
        }
        if count < RANGE_SIZE { Err(PoolError::TooSmall) } else { Ok(Self { first, count }) }
    }
}

impl TryFrom<String> for Pool {
    type Error = PoolError;

    fn try_from(text: String) -> Result<Self, PoolError> {
        text.parse()
    }
}

impl From<Pool> for String {
    fn from(pool: Pool) -> Self {
        pool.to_string()
    }
}

impl Pool {
    /// The most containers that it can serve.
    pub fn capacity(self) -> u32 {
        self.count / RANGE_SIZE
    }

    /// The ranges that overlap none of `taken`, starting with number `start` and wrapping around.
    pub fn free(self, taken: &[Range<u64>], start: u32) -> impl Iterator<Item = IdRange> {
        let numbers = (0..self.capacity()).map(move |step| (start % self.capacity() + step) % self.capacity());
        let ranges = numbers.map(move |number| IdRange { first: self.first + number * RANGE_SIZE });
        ranges.filter(|range| taken.iter().all(|ids| ids.end <= range.ids().start || range.ids().end <= ids.start))
    }

    /// The search starts at a hash of the container's ID, so that a range is rarely reused right after it was freed.
    pub(crate) fn choose(self, container_id: &str, taken: &[Range<u64>]) -> Result<IdRange, Error> {
        let mut hasher = DefaultHasher::new();
        container_id.hash(&mut hasher);
        self.free(taken, hasher.finish() as u32).next().ok_or(Error::Exhausted(self))
    }
}

impl IdRange {
    pub(crate) fn ids(self) -> Range<u64> {
        u64::from(self.first)..u64::from(self.first) + u64::from(RANGE_SIZE)
    }
}

/// The IDs of local users and groups, their subordinate IDs, and those that any running process has mapped. Blocks.
pub fn reserved_on_host() -> Result<Vec<Range<u64>>, Error> {
    let read = |path: &str| match std::fs::read(path) {
        Ok(bytes) => Ok(swarm_model::text::decode_lossy(&bytes).into_owned()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(String::new()),
        Err(error) => Err(failed(format!("read {path}"))(error)),
    };
    let mut taken = Vec::new();
    for path in ["/etc/passwd", "/etc/group"] {
        taken.extend(accounts(&read(path)?));
    }
    for path in ["/etc/subuid", "/etc/subgid"] {
        taken.extend(subordinate(&read(path)?));
    }
    taken.extend(mapped_by_processes().map_err(failed("list the processes"))?);
    Ok(taken)
}

/// passwd(5) has the IDs in its third and fourth field, group(5) in its third.
fn accounts(text: &str) -> impl Iterator<Item = Range<u64>> {
    let fields = text.lines().flat_map(|line| line.split(':').skip(2).take(2));
    fields.filter_map(|field| span(field, "1"))
}

/// subuid(5). An entry for `swarm` reserves the pool against other tools.
fn subordinate(text: &str) -> impl Iterator<Item = Range<u64>> {
    text.lines().filter(|line| !line.starts_with("swarm:")).filter_map(|line| {
        let mut fields = line.split(':').skip(1);
        span(fields.next()?, fields.next()?)
    })
}

/// A `uid_map` of another user namespace, whose second column has our IDs (user_namespaces(7)).
fn mapped(text: &str) -> impl Iterator<Item = Range<u64>> {
    let spans = text.lines().filter_map(|line| {
        let mut fields = line.split_whitespace().skip(1);
        span(fields.next()?, fields.next()?)
    });
    // A map that starts at the host's root, such as systemd's PrivateUsers=full, isolates nothing and reserves nothing.
    spans.filter(|ids| ids.start != 0)
}

fn span(first: &str, count: &str) -> Option<Range<u64>> {
    let (first, count): (u32, u32) = (first.trim().parse().ok()?, count.trim().parse().ok()?);
    Some(u64::from(first)..u64::from(first) + u64::from(count))
}

/// Covers other runtimes, other daemons on this kernel, and a container whose record is damaged.
fn mapped_by_processes() -> io::Result<Vec<Range<u64>>> {
    let namespace = |process: &Path| std::fs::read_link(process.join("ns/user")).ok();
    let mut seen = std::collections::BTreeSet::from_iter(namespace(Path::new("/proc/self")));
    let mut taken = Vec::new();
    for entry in std::fs::read_dir("/proc")? {
        let process = entry?.path();
        let Some(name) = namespace(&process).filter(|name| !seen.contains(name)) else { continue };
        // It may have ended meanwhile; then another process of the namespace is read.
        let maps = ["uid_map", "gid_map"].map(|file| std::fs::read_to_string(process.join(file)));
        if let [Ok(uids), Ok(gids)] = maps {
            taken.extend(mapped(&uids).chain(mapped(&gids)));
            seen.insert(name);
        }
    }
    Ok(taken)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pool_is_parsed_and_bounded() {
        assert_eq!(Pool::default().to_string().parse(), Ok(Pool::default()));
        assert_eq!(Pool::default().capacity(), 2046);
        assert_eq!("4294901759:65536".parse().map(Pool::capacity), Ok(1));
        for (text, error) in [
            ("", PoolError::Syntax),
            ("100000", PoolError::Syntax),
            ("100000:-1", PoolError::Syntax),
            ("0:131072", PoolError::Bounds),
            ("4294901760:65536", PoolError::Bounds),
            ("100000:65535", PoolError::TooSmall),
        ] {
            assert_eq!(text.parse::<Pool>(), Err(error), "{text}");
        }
    }

    #[test]
    fn ranges_avoid_accounts_subordinate_ids_other_namespaces_and_each_other() {
        let pool: Pool = "1000000:500000".parse().unwrap();
        let first = |number: u32| 1_000_000 + number * RANGE_SIZE;
        let passwd = format!("root:x:0:0::/root:/bin/sh\nbroken\nad:x:5:{}::/:/bin/sh\n", first(1) - 1);
        let subuid = format!("swarm:{pool}\r\nann:{}:65537\r\n\r\n# comment\n", first(2));
        let uid_map = format!("0 {} 10\n0 0 4294967295\n", first(5));
        let mut taken: Vec<_> = accounts(&passwd).chain(subordinate(&subuid)).chain(mapped(&uid_map)).collect();
        let mut chosen = Vec::new();
        while let Ok(range) = pool.choose(&format!("container-{}", chosen.len()), &taken) {
            chosen.push(range.first);
            taken.push(range.ids());
        }
        chosen.sort_unstable();
        assert_eq!(chosen, [first(1), first(4), first(6)]);
    }
}
