use super::*;
use Format::{Deb, Rpm, Tarball};

const NAMES: [&str; 9] = [
    "install.sh",
    "swarm-1.0.0-linux-aarch64.tar.gz",
    "swarm-1.0.0-linux-client-x86_64.tar.gz",
    "swarm-1.0.0-linux-x86_64.tar.gz",
    "swarm-1.0.0-macos-aarch64.tar.gz",
    "swarm-engine-1.0.0-1.aarch64.rpm",
    "swarm-engine_1.0.0-1_amd64.deb",
    "swarm-engine_1.0.0-1_arm64.deb",
    "swarm-1.0.0-windows-x86_64.zip",
];

fn sums(names: &[&str]) -> String {
    names.iter().map(|name| format!("{}  {name}\n", hex::encode(Sha256::digest(name)))).collect()
}

/// A release in which each file holds its own name.
fn release_of(names: &[&str]) -> (tempfile::TempDir, String) {
    let dir = tempfile::tempdir().unwrap();
    names.iter().for_each(|name| std::fs::write(dir.path().join(name), name).unwrap());
    std::fs::write(dir.path().join("SHA256SUMS"), sums(names)).unwrap();
    let location = dir.path().display().to_string();
    (dir, location)
}

fn wanted(architecture: &str, formats: &[Format]) -> Wanted {
    Wanted { platform: format!("Linux {architecture}"), formats: formats.to_vec() }
}

/// The content of the file that the host gets, or the error.
fn chosen(sources: &[&str], host: &Wanted) -> String {
    let sources: Vec<String> = sources.iter().map(|source| (*source).to_owned()).collect();
    let release = Release::load(&sources, true, std::slice::from_ref(host));
    let content = release.and_then(|release| Ok(release.package(host)?.content.clone()));
    content.map_or_else(|error| error.to_string(), |content| String::from_utf8(content).unwrap())
}

#[test]
fn a_host_gets_its_own_format_and_architecture() {
    let (_dir, from) = release_of(&NAMES);
    for (architecture, formats, expected) in [
        ("x86_64", &[Deb, Tarball][..], "swarm-engine_1.0.0-1_amd64.deb"),
        ("aarch64", &[Deb, Tarball], "swarm-engine_1.0.0-1_arm64.deb"),
        ("aarch64", &[Rpm, Tarball], "swarm-engine-1.0.0-1.aarch64.rpm"),
        ("x86_64", &[Rpm, Tarball], "swarm-1.0.0-linux-x86_64.tar.gz"),
        ("x86_64", &[Rpm], "the host needs swarm in the format rpm, which is missing for Linux x86_64"),
        (
            "riscv64",
            &[Tarball],
            "the host is Linux riscv64, but there is a binary only for Linux aarch64, Linux x86_64",
        ),
    ] {
        assert_eq!(chosen(&[&from], &wanted(architecture, formats)), expected);
    }
    let debian = wanted("x86_64", &[Deb, Tarball]);
    assert_eq!(chosen(&[&format!("{from}/")], &debian), NAMES[6]);
    assert_eq!(chosen(&[&format!("{from}/{}", NAMES[3])], &debian), NAMES[3]);
}

#[test]
fn only_the_files_that_a_host_needs_are_read() {
    let (dir, from) = release_of(&NAMES);
    std::fs::write(dir.path().join(NAMES[7]), "damaged").unwrap();
    assert_eq!(chosen(&[&from], &wanted("x86_64", &[Deb])), NAMES[6]);
    // Not the tarball instead: whatever damaged one file is unknown.
    assert!(chosen(&[&from], &wanted("aarch64", &[Deb, Tarball])).contains("does not match its checksum"));
    assert!(Release::load(&["/no/such/release".to_owned()], true, &[]).is_ok());
}

#[test]
fn the_checksums_must_list_the_file_however_they_were_saved() {
    let name = NAMES[1];
    let (dir, from) = release_of(&[name]);
    let file = format!("{from}/{name}");
    let host = wanted("aarch64", &[Tarball]);
    let with_sums = |text: String| {
        std::fs::write(dir.path().join("SHA256SUMS"), text).unwrap();
        chosen(&[&file], &host)
    };
    let sum = hex::encode(Sha256::digest(name));
    assert!(with_sums(format!("{sum}  other-{name}\n")).contains("does not list"));
    assert!(with_sums(format!("{}  {name}\n", "0".repeat(64))).contains("does not match"));
    for text in [format!("00  a\n{sum}  {name}"), format!("\u{feff}{} *{name}\r\n\r\n", sum.to_uppercase())] {
        assert_eq!(with_sums(text), name);
    }
    assert!(chosen(&[&file, &file], &host).contains("two tarball files for Linux aarch64"));
    std::fs::remove_file(dir.path().join("SHA256SUMS")).unwrap();
    assert!(chosen(&[&file], &host).contains("cannot read"));
}

#[test]
fn the_hosts_get_one_version_and_by_default_the_clients() {
    let own = format!("swarm-{}-linux-x86_64.tar.gz", crate::VERSION);
    let (_dir, mixed) = release_of(&[NAMES[6], &own]);
    assert!(chosen(&[&mixed], &wanted("x86_64", &[Deb])).contains("two versions"));
    let entries = default_entries(Some(&mixed), true).unwrap();
    assert_eq!(entries.iter().map(|entry| entry.format).collect::<Vec<_>>(), [Tarball]);
    let (_dir, other) = release_of(&NAMES);
    assert!(
        default_entries(Some(&other), true).is_err_and(|error| error.to_string().contains("does not have version"))
    );
}

#[test]
fn without_a_published_release_only_a_binary_with_the_daemon_installs_itself() {
    assert!(matches!(default_entries(None, true).unwrap()[..], [Entry { origin: Origin::OwnBinary, .. }]));
    assert!(default_entries(None, false).unwrap().is_empty());
    let missing = Release::default().missing(&wanted("x86_64", &[Tarball]));
    assert!(missing.to_string().contains("only the client"));
}

#[test]
fn a_download_must_match_the_checksum_next_to_it() {
    use std::io::{BufRead as _, BufReader, Write as _};
    if prereq::program("curl").is_none() {
        return;
    }
    let name = NAMES[6];
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let lines = BufReader::new(&stream).lines().map(|line| line.unwrap());
            let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
            let (status, body) = match head[0].split(['/', ' ']).collect::<Vec<_>>()[2..4] {
                ["unlisted", "SHA256SUMS"] => (404, String::new()),
                [_, "SHA256SUMS"] => (200, sums(&NAMES)),
                ["intact", file] => (200, file.to_owned()),
                _ => (200, name[..10].to_owned()),
            };
            write!(stream, "HTTP/1.0 {status} -\r\n\r\n{body}").unwrap();
        }
    });
    let load = |path: &str| chosen(&[&format!("http://{address}/{path}")], &wanted("x86_64", &[Deb]));
    assert_eq!(load("intact"), name);
    assert_eq!(load(&format!("intact/{name}")), name);
    assert!(load("cut-off").contains("does not match its checksum"));
    assert!(load("unlisted").starts_with(&format!("cannot download http://{address}/unlisted/SHA256SUMS")));
}
