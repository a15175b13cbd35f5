//! Chooses the file that is installed on each host, fetches it and verifies it.
//!
//! A release is a directory, local or on a web server, whose `SHA256SUMS` lists its packages and tarballs. A binary that
//! was built for a published release knows that directory's URL. Any other installs itself.

use super::own_binary;
use crate::error::{CliError, Result};
use sha2::{Digest as _, Sha256};
use std::collections::BTreeMap;
use std::io::Read as _;
use std::path::Path;

/// The URL of this version's release. The variable of that name points the client at a mirror.
const PUBLISHED_URL: Option<&str> = option_env!("SWARM_RELEASE_URL");
/// Largest file that is read; a package is held in memory.
const FILE_BYTES_MAX: u64 = 1 << 30;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    Deb,
    Rpm,
    Tarball,
}

impl Format {
    /// As `host.sh` calls it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Deb => "deb",
            Self::Rpm => "rpm",
            Self::Tarball => "tarball",
        }
    }
}

/// What a host can install.
#[derive(Clone, Debug)]
pub struct Wanted {
    /// As `uname -sm` prints it.
    pub platform: String,
    /// The best one first.
    pub formats: Vec<Format>,
}

/// A verified file.
pub struct Package {
    pub format: Format,
    pub content: Vec<u8>,
    pub sha256: String,
}

impl Package {
    fn new(format: Format, content: Vec<u8>) -> Self {
        Self { format, sha256: hex::encode(Sha256::digest(&content)), content }
    }
}

/// A file that can be installed on a host.
struct Entry {
    format: Format,
    platform: String,
    version: String,
    origin: Origin,
}

enum Origin {
    OwnBinary,
    Listed { location: String, sha256: String },
}

impl Entry {
    /// `None` for the other files of a release, such as the clients.
    fn listed(directory: &str, name: &str, sha256: &str) -> Option<Self> {
        let (format, version, architecture) = parse_name(name)?;
        let origin = Origin::Listed { location: format!("{directory}{name}"), sha256: sha256.to_ascii_lowercase() };
        Some(Self { format, platform: format!("Linux {architecture}"), version: version.to_owned(), origin })
    }

    fn own_binary() -> Self {
        let platform = format!("Linux {}", std::env::consts::ARCH);
        Self { format: Format::Tarball, platform, version: crate::VERSION.to_owned(), origin: Origin::OwnBinary }
    }

    fn fetch(&self) -> Result<Package> {
        let Origin::Listed { location, sha256 } = &self.origin else {
            let path = "/proc/self/exe";
            let archive = own_binary::pack(&read(path)?);
            let archive = archive.map_err(|error| CliError::file("pack", path.as_ref(), &error))?;
            return Ok(Package::new(self.format, archive));
        };
        let package = Package::new(self.format, read(location)?);
        if package.sha256 == *sha256 {
            return Ok(package);
        }
        Err(CliError::hinted(
            format!("{location} does not match its checksum in SHA256SUMS; no host was changed"),
            "the file is damaged: get it again, and repeat this command",
        ))
    }
}

/// The files for the hosts of one command.
#[derive(Default)]
pub struct Release {
    entries: Vec<Entry>,
    /// By their index in `entries`.
    packages: BTreeMap<usize, Package>,
}

impl Release {
    /// Fetches what these hosts need, each file once, so that a damaged file is found before a host is changed.
    ///
    /// `sources` are the values of `--from`. Without any, it is the published release, or this binary if it `has_daemon`.
    pub fn load(sources: &[String], has_daemon: bool, hosts: &[Wanted]) -> Result<Self> {
        if hosts.is_empty() {
            return Ok(Self::default());
        }
        let entries = match sources {
            [] => default_entries(published_url().as_deref(), has_daemon)?,
            _ => sources.iter().map(|source| list(source)).collect::<Result<Vec<_>>>()?.into_iter().flatten().collect(),
        };
        check_unambiguous(&entries)?;
        let mut release = Self { entries, packages: BTreeMap::new() };
        for wanted in hosts {
            if let Some(index) = release.choose(wanted).filter(|index| !release.packages.contains_key(index)) {
                release.packages.insert(index, release.entries[index].fetch()?);
            }
        }
        Ok(release)
    }

    /// The file for one of the hosts that were given to [`Self::load`].
    pub fn package(&self, wanted: &Wanted) -> Result<&Package> {
        let package = self.choose(wanted).and_then(|index| self.packages.get(&index));
        package.ok_or_else(|| self.missing(wanted))
    }

    fn choose(&self, wanted: &Wanted) -> Option<usize> {
        let suits = |entry: &Entry, format: Format| entry.format == format && entry.platform == wanted.platform;
        wanted.formats.iter().find_map(|format| self.entries.iter().position(|entry| suits(entry, *format)))
    }

    fn missing(&self, wanted: &Wanted) -> CliError {
        let platform = &wanted.platform;
        let mut platforms: Vec<&str> = self.entries.iter().map(|entry| entry.platform.as_str()).collect();
        platforms.sort_unstable();
        platforms.dedup();
        let message = if platforms.is_empty() {
            "this binary is only the client, and belongs to no published release".to_owned()
        } else if platforms.contains(&platform.as_str()) {
            let formats: Vec<&str> = wanted.formats.iter().map(|format| format.name()).collect();
            format!("the host needs swarm in the format {}, which is missing for {platform}", formats.join(" or "))
        } else {
            format!("the host is {platform}, but there is a binary only for {}", platforms.join(", "))
        };
        let architecture = platform.rsplit(' ').next().unwrap_or_default();
        let build = format!("make dist ARCH={architecture} CLIENTS=");
        CliError::hinted(
            message,
            format!("pass --from with a release's URL, or run \"{build}\" and pass --from target/dist"),
        )
    }
}

fn published_url() -> Option<String> {
    let mirror = std::env::var("SWARM_RELEASE_URL").ok();
    [mirror, PUBLISHED_URL.map(str::to_owned)].into_iter().flatten().find(|url| !url.is_empty())
}

fn default_entries(published_url: Option<&str>, has_daemon: bool) -> Result<Vec<Entry>> {
    let Some(url) = published_url else { return Ok(Vec::from_iter(has_daemon.then(Entry::own_binary))) };
    let mut entries = list(url)?;
    // This client may not work with the daemon of another version.
    entries.retain(|entry| entry.version == crate::VERSION);
    if entries.is_empty() {
        let message = format!("{url} does not have version {} of swarm, which this client has", crate::VERSION);
        return Err(CliError::hinted(message, "install the client of that release, or pass the URL as --from"));
    }
    Ok(entries)
}

/// The files at `source`, which is the directory of a release or one file in it.
fn list(source: &str) -> Result<Vec<Entry>> {
    let last_part = source.rsplit(std::path::is_separator).next().unwrap_or_default();
    let only_file = parse_name(last_part).map(|_| last_part);
    let directory = match only_file {
        Some(name) => source[..source.len() - name.len()].to_owned(),
        None => format!("{}/", source.trim_end_matches('/')),
    };
    let sums_location = format!("{directory}SHA256SUMS");
    let hint = "a release is a directory or URL with packages and their SHA256SUMS; keep the files' names as they are";
    let sums = read(&sums_location).map_err(|error| CliError::hinted(error.to_string(), hint))?;
    let sums = swarm_model::text::decode_lossy(&sums);
    let entries: Vec<Entry> = checksums(&sums)
        .filter(|(name, _)| only_file.is_none_or(|only| only == *name))
        .filter_map(|(name, sha256)| Entry::listed(&directory, name, sha256))
        .collect();
    if entries.is_empty() {
        let message = format!("{sums_location} does not list {}", only_file.unwrap_or("a package for Linux hosts"));
        return Err(CliError::hinted(message, hint));
    }
    Ok(entries)
}

/// The format, version and architecture in the names that `scripts/dist.sh` gives its files.
fn parse_name(name: &str) -> Option<(Format, &str, &str)> {
    let between = |prefix: &str, suffix: &str| name.strip_prefix(prefix)?.strip_suffix(suffix);
    if let Some(stem) = between("swarm-engine_", ".deb") {
        let (version_and_revision, architecture) = stem.rsplit_once('_')?;
        let architecture = match architecture {
            "amd64" => "x86_64",
            "arm64" => "aarch64",
            other => other,
        };
        return Some((Format::Deb, version_and_revision.rsplit_once('-')?.0, architecture));
    }
    if let Some(stem) = between("swarm-engine-", ".rpm") {
        let (version_and_revision, architecture) = stem.rsplit_once('.')?;
        return Some((Format::Rpm, version_and_revision.rsplit_once('-')?.0, architecture));
    }
    let (version, architecture) = between("swarm-", ".tar.gz")?.rsplit_once("-linux-")?;
    (!architecture.starts_with("client-")).then_some((Format::Tarball, version, architecture))
}

/// Hosts of one command must not end up with different versions, nor get one of two files by chance.
fn check_unambiguous(entries: &[Entry]) -> Result<()> {
    for (index, entry) in entries.iter().enumerate() {
        for earlier in &entries[..index] {
            let conflict = if earlier.version != entry.version {
                format!("two versions, {} and {}", earlier.version, entry.version)
            } else if earlier.format == entry.format && earlier.platform == entry.platform {
                format!("two {} files for {}", entry.format.name(), entry.platform)
            } else {
                continue;
            };
            return Err(CliError::flag(format!("--from has {conflict}: name the one file that you mean")));
        }
    }
    Ok(())
}

/// The names and checksums in the output of `sha256sum`.
fn checksums(sums: &str) -> impl Iterator<Item = (&str, &str)> {
    sums.split(['\r', '\n']).filter_map(|line| {
        let (checksum, name) = line.trim().split_once(char::is_whitespace)?;
        Some((name.trim_start().trim_start_matches('*'), checksum))
    })
}

/// The content of a file or a URL.
fn read(location: &str) -> Result<Vec<u8>> {
    if location.starts_with("https://") || location.starts_with("http://") {
        return download(location);
    }
    let path = Path::new(location);
    let mut bytes = Vec::new();
    let read = std::fs::File::open(path).and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes));
    match read.map_err(|error| CliError::file("read", path, &error))? as u64 {
        0..=FILE_BYTES_MAX => Ok(bytes),
        _ => Err(CliError::usage(format!("{location} is larger than 1 GiB"))),
    }
}

/// With curl, which macOS and Windows include, and which uses the system's CAs and the proxy variables.
fn download(url: &str) -> Result<Vec<u8>> {
    let failed = |why: &str| format!("cannot download {url}: {why}");
    let mut curl = std::process::Command::new("curl");
    curl.args(["--fail", "--silent", "--show-error", "--globoff", "--location", "--proto-redir", "=https"]);
    curl.args(["--connect-timeout", "30", "--speed-time", "60", "--max-filesize", &FILE_BYTES_MAX.to_string()]);
    let output = curl.arg(url).output().map_err(|error| {
        CliError::hinted(failed(&format!("cannot run curl: {error}")), "install curl, or pass a downloaded file")
    })?;
    match output.status.success() {
        true => Ok(output.stdout),
        false => Err(CliError::usage(failed(String::from_utf8_lossy(&output.stderr).trim()))),
    }
}

#[cfg(test)]
mod tests;
