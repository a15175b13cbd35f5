//! What is installed on a host: a release tarball from a file or a URL, or this binary with the units and the installer.

use crate::error::{CliError, Result};
use sha2::{Digest as _, Sha256};
use std::io::Read as _;
use std::path::{Path, PathBuf};

pub const INSTALLER: &str = include_str!("../../../../scripts/install.sh");
/// The files of a release tarball that a node needs besides the binary, with their modes.
const FILES: [(&str, u32, &str); 7] = [
    ("install.sh", 0o755, INSTALLER),
    ("lib/swarm/package-hook", 0o755, include_str!("../../../../packaging/hook.sh")),
    ("lib/systemd/system/swarm.service", 0o644, include_str!("../../../../packaging/systemd/swarm.service")),
    (
        "lib/systemd/system/swarm-containers.service",
        0o644,
        include_str!("../../../../packaging/systemd/swarm-containers.service"),
    ),
    ("lib/sysusers.d/swarm.conf", 0o644, include_str!("../../../../packaging/sysusers.conf")),
    ("etc/needrestart/conf.d/swarm.conf", 0o644, include_str!("../../../../packaging/needrestart.conf")),
    ("share/doc/swarm-engine/LICENSE", 0o644, include_str!("../../../../LICENSE")),
];
/// Largest file that is read; an archive is held in memory.
const FILE_BYTES_MAX: u64 = 1 << 30;

/// An archive in the layout of a release tarball.
pub struct Release {
    /// As `uname -sm` prints it.
    pub platform: String,
    pub archive: Vec<u8>,
    pub sha256: String,
}

impl Release {
    /// The given tarballs, verified. Without any, this binary if it `has_daemon`.
    pub fn load(tarballs: &[PathBuf], has_daemon: bool) -> Result<Vec<Self>> {
        if tarballs.is_empty() && has_daemon {
            let binary = Path::new("/proc/self/exe");
            let archive = pack(&read(binary)?).map_err(|error| CliError::file("pack", binary, &error))?;
            return Ok(vec![Self::new(std::env::consts::ARCH, archive)]);
        }
        let releases = tarballs.iter().map(|path| Self::open(path)).collect::<Result<Vec<_>>>()?;
        match (1..releases.len()).find(|at| releases[..*at].iter().any(|it| it.platform == releases[*at].platform)) {
            Some(at) => Err(CliError::flag(format!("--from names two tarballs for {}", releases[at].platform))),
            None => Ok(releases),
        }
    }

    fn new(architecture: &str, archive: Vec<u8>) -> Self {
        Self { platform: format!("Linux {architecture}"), sha256: hex::encode(Sha256::digest(&archive)), archive }
    }

    fn open(path: &Path) -> Result<Self> {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let Some((_, architecture)) = name.strip_suffix(".tar.gz").and_then(|stem| stem.rsplit_once("-linux-")) else {
            let expected = "a release tarball, swarm-VERSION-linux-ARCH.tar.gz";
            return Err(CliError::flag(format!("--from {}: expected {expected}", path.display())));
        };
        let (sums, read): (PathBuf, fn(&Path) -> _) = match path.to_str().filter(|text| is_url(text)) {
            Some(url) => (format!("{}SHA256SUMS", url.trim_end_matches(&*name)).into(), download),
            None => (path.with_file_name("SHA256SUMS"), read),
        };
        let release = Self::new(architecture, read(path)?);
        let hint = "the tarball and the SHA256SUMS of its release must be in one directory";
        let listed = read(&sums).map_err(|error| CliError::hinted(error.to_string(), hint))?;
        let problem = match checksum_of(&swarm_model::text::decode_lossy(&listed), &name) {
            Some(expected) if expected.eq_ignore_ascii_case(&release.sha256) => return Ok(release),
            Some(_) => format!("{} does not match its checksum in {}", path.display(), sums.display()),
            None => format!("{} does not list {name}", sums.display()),
        };
        Err(CliError::hinted(problem, hint))
    }
}

fn read(path: &Path) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let read = std::fs::File::open(path).and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes));
    match read.map_err(|error| CliError::file("read", path, &error))? as u64 {
        0..=FILE_BYTES_MAX => Ok(bytes),
        _ => Err(CliError::usage(format!("{} is larger than 1 GiB", path.display()))),
    }
}

fn is_url(text: &str) -> bool {
    text.starts_with("https://") || text.starts_with("http://")
}

/// With curl, which macOS and Windows include, and which uses the system's CAs and the proxy variables.
fn download(url: &Path) -> Result<Vec<u8>> {
    let failed = |why: &str| format!("cannot download {}: {why}", url.display());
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

/// Looks a file up in the output of `sha256sum`.
fn checksum_of<'a>(sums: &'a str, name: &str) -> Option<&'a str> {
    let mut lines = sums.split(['\r', '\n']);
    lines.find_map(|line| {
        let (checksum, file) = line.trim().split_once(char::is_whitespace)?;
        (file.trim_start().trim_start_matches('*') == name).then_some(checksum)
    })
}

fn pack(binary: &[u8]) -> std::io::Result<Vec<u8>> {
    let mut archive = tar::Builder::new(Vec::new());
    let files = FILES.iter().map(|(path, mode, text)| (*path, *mode, text.as_bytes()));
    for (path, mode, content) in files.chain([("bin/swarm", 0o755, binary)]) {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        header.set_mode(mode);
        header.set_uid(0);
        header.set_gid(0);
        // GNU tar warns about 0.
        header.set_mtime(1);
        archive.append_data(&mut header, format!("swarm/{path}"), content)?;
    }
    archive.into_inner()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tarball_must_match_the_checksum_next_to_it() {
        let dir = tempfile::tempdir().unwrap();
        let name = "swarm-1.0.0-linux-aarch64.tar.gz";
        let tarballs = [dir.path().join(name)];
        std::fs::write(&tarballs[0], "content").unwrap();
        let platform =
            || Release::load(&tarballs, true).map(|all| all[0].platform.clone()).map_err(|error| error.to_string());
        assert!(platform().unwrap_err().contains("cannot read"));
        let with_sums = |text: String| {
            std::fs::write(dir.path().join("SHA256SUMS"), text).unwrap();
            platform()
        };
        let sum = hex::encode(Sha256::digest("content"));
        assert!(with_sums(format!("{sum}  other-{name}\n")).unwrap_err().contains("does not list"));
        assert!(with_sums(format!("{}  {name}\n", "0".repeat(64))).unwrap_err().contains("does not match"));
        for text in [format!("00  a\n{sum}  {name}"), format!("{} *{name}\r\n\r\n", sum.to_uppercase())] {
            assert_eq!(with_sums(text).as_deref(), Ok("Linux aarch64"));
        }
        assert!(Release::load(&[tarballs[0].clone(), tarballs[0].clone()], true).is_err());
    }

    #[test]
    fn a_client_has_no_binary_of_its_own() {
        assert!(Release::load(&[], false).unwrap().is_empty());
    }

    #[test]
    fn a_download_must_match_the_checksum_next_to_it() {
        use std::io::{BufRead as _, BufReader, Write as _};
        if prereq::program("curl").is_none() {
            return;
        }
        let name = "swarm-1.0.0-linux-x86_64.tar.gz";
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let lines = BufReader::new(&stream).lines().map(|line| line.unwrap());
                let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
                let (status, body) = match head[0].split(['/', ' ']).collect::<Vec<_>>()[2..4] {
                    ["unlisted", "SHA256SUMS"] => (404, String::new()),
                    [_, "SHA256SUMS"] => (200, format!("{}  {name}\n", hex::encode(Sha256::digest("intact")))),
                    [directory, _] => (200, directory.to_owned()),
                    _ => unreachable!(),
                };
                write!(stream, "HTTP/1.0 {status} -\r\n\r\n{body}").unwrap();
            }
        });
        let load = |directory: &str| {
            let loaded = Release::load(&[format!("http://{address}/{directory}/{name}").into()], false);
            loaded.map(|mut all| all.remove(0).archive).map_err(|error| error.to_string())
        };
        assert_eq!(load("intact").unwrap(), b"intact");
        assert!(load("damaged").unwrap_err().contains("does not match its checksum"));
        assert!(
            load("unlisted").unwrap_err().starts_with(&format!("cannot download http://{address}/unlisted/SHA256SUMS"))
        );
    }
}
