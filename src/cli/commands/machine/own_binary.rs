//! Packs this binary, with the units and the installer, in the layout of a release tarball.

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

pub fn pack(binary: &[u8]) -> std::io::Result<Vec<u8>> {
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
