//! Other WireGuards, from `target/tools` or the path. They run from host to host, and are spared the way through containers.

use crate::lab::{Lab, inside, run_in, wait};
use crate::traffic::{Process, Way};
use base64::prelude::{BASE64_STANDARD, Engine};
use overlay::keys;
use std::path::Path;
use std::process::{Command, Stdio};

/// Each stays in the foreground and takes the name of its device last.
const PROGRAMS: [(&str, &[&str]); 2] =
    [("wireguard-go", &["-f"]), ("boringtun-cli", &["-f", "--disable-drop-privileges"])];

pub struct Peer {
    /// With its version.
    pub name: String,
    pub way: Way,
    _ends: [Process; 2],
}

/// Those that are at hand, connected.
pub fn start(lab: &Lab) -> Vec<Peer> {
    PROGRAMS.into_iter().zip(1..).filter_map(|((name, args), number)| connect(lab, name, args, number)).collect()
}

fn connect(lab: &Lab, name: &str, args: &[&str], number: u8) -> Option<Peer> {
    let tool = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../target/tools").join(name);
    let program = if tool.exists() { tool } else { name.into() };
    let Ok(version) = Command::new(&program).arg("--version").output() else {
        eprintln!("{name} not found in target/tools or PATH: skipping the comparison with it");
        return None;
    };
    let key_file = |host: u8| lab.dir.path().join(format!("{name}-{host}.key"));
    let public = [1, 2].map(|host| keys::public_key(&keys::load_or_create(&key_file(host)).expect("a key")));
    let ends = [(1, 2), (2, 1)].map(|(host, other): (u8, u8)| {
        let (netns, device) = (&lab.host(host).netns, format!("wg{}-{number}{host}", std::process::id()));
        let mut command = Command::new(&program);
        command.args(args).arg(&device).stdout(Stdio::null()).stderr(Stdio::null());
        let process = inside(netns, || Process(command.spawn().expect("started")));
        // Not asked by `wg`, which removes a socket that is bound and does not listen yet.
        let listens = |line: &str| line.contains("LISTEN") && line.contains(&device);
        wait("it takes settings", || run_in(netns, "ss -xl").lines().any(listens).then_some(()));
        let own = format!("listen-port 5182{number} private-key {}", key_file(host).display());
        let key = BASE64_STANDARD.encode(public[usize::from(other) - 1]);
        let peer = format!("peer {key} allowed-ips 0.0.0.0/0 endpoint {}:5182{number}", lab.host(other).addr());
        run_in(netns, &format!("wg set {device} {own} {peer}"));
        run_in(netns, &format!("ip address add 10.88.{number}.{host}/24 dev {device}"));
        run_in(netns, &format!("ip link set {device} up mtu 1420"));
        process
    });
    let [from, to] = [1, 2].map(|host| lab.host(host).netns.clone());
    let way = Way { from, to, addr: [10, 88, number, 2].into(), pids: ends.iter().map(|end| end.0.id()).collect() };
    let name = String::from_utf8_lossy(&version.stdout).lines().next().unwrap_or(name).to_owned();
    Some(Peer { name, way, _ends: ends })
}
