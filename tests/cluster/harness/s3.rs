//! An S3 server, SeaweedFS, on a cluster's switch. It outlives the hosts.

use std::fs::File;
use std::net::{Ipv4Addr, TcpStream};
use std::path::PathBuf;
use std::process::{Child, Command, Output, Stdio};

use serde_json::json;

use super::images::script;
use super::{Cluster, SOON, assert_success, tool, wait_until};

const PORT: u16 = 8333;
pub const PASSPHRASE: &str = "a passphrase for tests";
/// For swarm and for restic.
const ENVIRONMENT: [(&str, &str); 4] = [
    ("AWS_ACCESS_KEY_ID", "test-key"),
    ("AWS_SECRET_ACCESS_KEY", "test-secret"),
    ("SWARM_BACKUP_PASSPHRASE", PASSPHRASE),
    ("RESTIC_PASSWORD", PASSPHRASE),
];

pub struct S3 {
    address: Ipv4Addr,
    namespace: String,
    server: Child,
    dir: PathBuf,
}

impl S3 {
    /// Has the bucket `backups`, and gives every host the image `restic:test`. The test must require `weed`, `restic`
    /// and `curl`.
    pub fn start(cluster: &Cluster) -> Self {
        let (address, dir) =
            (Ipv4Addr::from(u32::from(cluster.host(1).address) & !0xff | 252), cluster.dir.path().join("s3"));
        std::fs::create_dir(&dir).expect("the directory is writable");
        let credentials = json!([{ "accessKey": ENVIRONMENT[0].1, "secretKey": ENVIRONMENT[1].1 }]);
        let config = json!({ "identities": [{ "name": "test", "credentials": credentials, "actions": ["Admin", "Read", "Write", "List"] }] });
        std::fs::write(dir.join("s3.json"), config.to_string()).expect("the directory is writable");
        let namespace = cluster.switch();
        for args in [format!("address add {address}/24 dev br0"), "link set lo up".to_owned()] {
            assert_success(&args, &command(&namespace, "ip").args(args.split(' ')).output().expect("ip runs"));
        }
        // It makes sockets with fixed names in /tmp, through which two servers would find each other. The program is
        // opened first, because the checkout may be there too.
        let mut weed = command(&namespace, "unshare");
        weed.args([
            "--mount",
            "sh",
            "-c",
            r#"exec 3< "$0"; mount --no-canonicalize --bind . /tmp && exec /dev/fd/3 "$@""#,
        ])
        .arg(tool("weed"));
        weed.args([
            "server",
            "-dir=/tmp",
            "-s3",
            "-s3.config=/tmp/s3.json",
            "-master.telemetry=false",
            &format!("-ip={address}"),
        ]);
        weed.args(["-master.volumeSizeLimitMB=256", "-volume.max=100"]).current_dir(&dir).stdout(Stdio::null());
        let server =
            weed.stderr(File::create(dir.join("log")).expect("the directory is writable")).spawn().expect("it starts");
        let s3 = Self { address, namespace, server, dir };
        cluster.load_restic();
        wait_until("S3 listens", SOON, || TcpStream::connect((address, PORT)).is_ok());
        let (keys, bucket) =
            (format!("{}:{}", ENVIRONMENT[0].1, ENVIRONMENT[1].1), format!("http://{address}:{PORT}/backups"));
        let empty = "x-amz-content-sha256: e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";
        let create = [
            "--fail",
            "--noproxy",
            "*",
            "--aws-sigv4",
            "aws:amz:us-east-1:s3",
            "-u",
            &keys,
            "-H",
            empty,
            "-X",
            "PUT",
            &bucket,
        ];
        wait_until("the bucket is created", SOON, || {
            command(&s3.namespace, "curl").args(create).output().is_ok_and(|it| it.status.success())
        });
        s3
    }

    pub fn address(&self, bucket: &str) -> String {
        format!("s3:http://{}:{PORT}/{bucket}", self.address)
    }

    /// Defines the remote `s3`.
    pub fn rclone_config(&self) -> String {
        let (key, secret, address) = (ENVIRONMENT[0].1, ENVIRONMENT[1].1, self.address);
        format!(
            "[s3]\ntype = s3\nprovider = SeaweedFS\naccess_key_id = {key}\nsecret_access_key = {secret}\nendpoint = http://{address}:{PORT}\n"
        )
    }

    /// Runs plain restic on a repository of the bucket `backups`.
    pub fn restic(&self, repository: &str, args: &[&str]) -> String {
        let mut restic = command(&self.namespace, "restic");
        restic.args(["--no-cache", "--repo", &format!("{}/{repository}", self.address("backups"))]).args(args);
        let output = restic.env_clear().envs(ENVIRONMENT).output().expect("restic runs");
        assert_success("restic", &output);
        String::from_utf8_lossy(&output.stdout).into_owned()
    }
}

impl Cluster {
    pub fn load_restic(&self) {
        let archive = self.dir.path().join("restic.tar").display().to_string();
        script("demo-images.sh", &["restic", &archive]);
        for host in &self.hosts {
            self.swarm(host.index, &["image", "load", "-i", &archive]);
        }
    }

    /// `swarm ARGS --restic-image restic:test`, with the keys and the passphrase in its environment.
    pub fn with_keys(&self, index: u8, args: &[&str], overrides: &[(&str, &str)]) -> Output {
        let mut command = self.swarm_command(index);
        command.args(args).args(["--restic-image", "restic:test"]).envs(ENVIRONMENT).envs(overrides.iter().copied());
        command.output().expect("swarm runs")
    }
}

fn command(namespace: &str, program: &str) -> Command {
    let mut command = Command::new(tool("nsenter"));
    command.arg(format!("--net=/run/netns/{namespace}")).arg(tool(program));
    command
}

impl Drop for S3 {
    fn drop(&mut self) {
        let _ = self.server.kill();
        let _ = self.server.wait();
        if std::thread::panicking() {
            let log = std::fs::read_to_string(self.dir.join("log")).unwrap_or_default();
            log.lines().rev().take(10).for_each(|line| eprintln!("s3: {line}"));
        }
    }
}
