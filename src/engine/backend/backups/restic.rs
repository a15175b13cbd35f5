//! Runs restic's commands on one repository, and turns their output into results and errors.

mod files;
mod keys;

use super::helper::{self, Helper, bind};
use super::{BoundBackups, Turn, within_limit};
use crate::backend::host_access::HostAccess;
use crate::backend::{internal, usage};
use api::backend::Failure;
use runtime::image::Image;
use runtime::shim::Output;
use runtime::spec::{ContainerSpec, Mount, Network, ProcessSpec};
use serde_json::Value;
use std::path::Path;
use std::time::Duration;
use swarm_core::WallTime;
use swarm_core::backup::lock::{self, Lock};
use swarm_core::backup::snapshot::{Snapshot, allocated_tag, unneeded_images};
use swarm_core::backup::writer::Ancestry;
use swarm_core::backup::{Location, retention};
use swarm_core::model::{Retention, TargetAccess};
use swarm_core::volume_files::FileInfo;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// Enough for a disk to spin up, or for an automount.
const DIRECTORY_TIMEOUT: Duration = Duration::from_secs(30);
/// The first that has `--retry-lock`, `restore --sparse` and the exit codes below.
const VERSION_MIN: (u32, u32) = (0, 17);
const NO_REPOSITORY: i32 = 10;
const LOCKED: i32 = 11;
const WRONG_PASSPHRASE: i32 = 12;

/// For a command that reads only a few small files.
const QUERY_TIMEOUT: Duration = Duration::from_secs(120);
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(7 * 24 * 3600);
/// restic would retry a request for 15 minutes, even for a bucket that does not exist. These are the failed requests,
/// without progress between them, after which a query and a transfer are stopped.
const QUERY_RETRIES: usize = 2;
const TRANSFER_RETRIES: usize = 12;
/// Keeps a command line well below the kernel's limit.
const IDS_PER_COMMAND: usize = 1000;
/// Of [`Report::output`].
const OUTPUT_BYTES_MAX: usize = 16 << 10;

/// Snapshots have one directory, `_data`, so that its owner and mode are in them.
const WORK_DIR: &str = "/backup";
const SECRETS_DIR: &str = "/run/secrets";
const TARGET_DIR: &str = "/target";
const DOWNLOADING: &str = "downloading";

pub(super) struct Restic<'a> {
    backups: &'a BoundBackups,
    location: Location,
    image: Image,
}

/// What a command said, and how it ended.
#[derive(Debug, Default)]
struct Report {
    code: i32,
    /// The last line of stdout, apart from progress.
    result: String,
    /// The first lines of stdout, for `cat` and `list`, whose result has several.
    output: String,
    /// The first error about a file, and the last one of any kind.
    file_error: String,
    error: String,
    /// Of `ls`, each with its path in the snapshot.
    files: Vec<(String, FileInfo)>,
    retries: usize,
    done_bytes: u64,
    total_bytes: u64,
}

impl Report {
    fn read(&mut self, stream: Output, line: &str) {
        let message: Value =
            if line.starts_with('{') { serde_json::from_str(line).unwrap_or_default() } else { Value::Null };
        match (message["message_type"].as_str(), stream) {
            (Some("status"), _) => {
                let done = message["bytes_done"].as_u64().or(message["bytes_restored"].as_u64()).unwrap_or(0);
                self.retries = if done > self.done_bytes { 0 } else { self.retries };
                (self.done_bytes, self.total_bytes) = (done, message["total_bytes"].as_u64().unwrap_or(0));
            }
            (Some("node"), _) => files::collect(&mut self.files, &message),
            (Some("error"), _) if self.file_error.is_empty() => {
                self.file_error =
                    message["error"]["message"].as_str().or(message["message"].as_str()).unwrap_or_default().to_owned();
            }
            (Some("exit_error"), _) => {
                self.error = message["message"].as_str().and_then(|it| it.lines().next()).unwrap_or_default().to_owned()
            }
            (Some("error"), _) => {}
            _ if line.is_empty() => {}
            (_, Output::Stdout) => {
                line.clone_into(&mut self.result);
                if self.output.len() < OUTPUT_BYTES_MAX {
                    self.output.extend([line, "\n"]);
                }
            }
            (_, Output::Stderr) => match line.split_once("returned error, retrying after ") {
                Some((_, rest)) => {
                    self.retries += 1;
                    rest.split_once(": ").map_or(rest, |(_, cause)| cause).clone_into(&mut self.error);
                }
                None if self.error.starts_with("Fatal: ") => {}
                None => line.clone_into(&mut self.error),
            },
        }
    }

    fn json(&self) -> Value {
        serde_json::from_str(&self.result).or_else(|_| serde_json::from_str(&self.output)).unwrap_or_default()
    }
}

/// An INI file. Without the quotes, `#` and `;` would start a comment.
fn credentials_file(access: &TargetAccess) -> String {
    let values = [
        ("aws_access_key_id", &access.access_key),
        ("aws_secret_access_key", access.secret_key.expose()),
        ("aws_session_token", access.session_token.expose()),
    ];
    let lines = values.iter().filter(|(_, value)| !value.is_empty());
    lines.fold("[default]\n".to_owned(), |file, (key, value)| format!("{file}{key} = \"\"\"{value}\"\"\"\n"))
}

pub(super) fn wall_time(time: OffsetDateTime) -> WallTime {
    WallTime(time.unix_timestamp() * 1000 + i64::from(time.millisecond()))
}

fn read_time(time: &Value) -> Option<WallTime> {
    OffsetDateTime::parse(time.as_str()?, &Rfc3339).ok().map(wall_time)
}

/// Oldest first.
fn read_snapshots(listed: &Value) -> Result<Vec<Snapshot>, Failure> {
    let snapshot = |one: &Value| {
        Some(Snapshot {
            id: one["id"].as_str()?.to_owned(),
            time: read_time(&one["time"])?,
            size_bytes: one["summary"]["total_bytes_processed"].as_u64().unwrap_or(0),
            tags: serde_json::from_value(one["tags"].clone()).unwrap_or_default(),
        })
    };
    let all = listed.as_array().and_then(|all| all.iter().map(snapshot).collect::<Option<Vec<_>>>());
    let mut all = all.ok_or_else(|| Failure::Internal("cannot read restic's list of snapshots".to_owned()))?;
    all.sort_by_key(|one| one.time);
    Ok(all)
}

/// Fails if the directory's file system hangs, since restic could then not even be started.
async fn has_directory(backups: &BoundBackups, directory: &str) -> Result<bool, Failure> {
    let (volumes, path) = (&backups.engine.volumes, Path::new(directory));
    let found = async {
        volumes.await_host_path(path).await?;
        volumes.at_host_path(path, Path::is_dir).await
    };
    let hangs = |_| {
        Failure::Internal(format!("the file system of {directory} does not respond on this node; check its server"))
    };
    tokio::time::timeout(DIRECTORY_TIMEOUT, found)
        .await
        .map_err(hangs)?
        .map_err(|error| crate::backend::internal(&error))
}

impl<'a> Restic<'a> {
    pub async fn new(backups: &'a BoundBackups, location: Location) -> Result<Self, Failure> {
        let access = &location.access;
        if access.is_directory() && !has_directory(backups, &access.address).await? {
            let message = format!("directory {} does not exist on this node; mount it on every node", access.address);
            return Err(Failure::Invalid(message));
        }
        Ok(Self { backups, image: helper::system_image(&backups.engine, access.image(), true).await?, location })
    }

    /// Checks restic's version, and opens or creates the repository.
    pub async fn connect(&self) -> Result<(), Failure> {
        let report = self.checked(self.query(&["version"]).await?)?;
        let version = report.json()["version"].as_str().map(str::to_owned).unwrap_or(report.result);
        let mut numbers = version.split('.').map(|number| number.parse::<u32>().ok());
        if numbers.next().flatten().zip(numbers.next().flatten()) < Some(VERSION_MIN) {
            let image = self.location.access.image();
            return Err(Failure::Invalid(format!("image {image} must have restic 0.17 or later, and has {version}")));
        }
        match self.query(&["cat", "config", "--no-lock"]).await? {
            report if report.code == NO_REPOSITORY => self.checked(self.query(&["init"]).await?).map(drop),
            report => self.checked(report).map(drop),
        }
    }

    /// Fails early if a backup could not be stored. Creates a volume's repository, and returns its ID.
    pub async fn prepare(&self) -> Result<String, Failure> {
        let mut report = self.query(&["cat", "config", "--no-lock"]).await?;
        if report.code == NO_REPOSITORY {
            self.check_target().await?;
            tracing::info!(repository = self.location.path(), "creating a backup repository");
            report = self.query(&["init"]).await?;
        }
        Ok(self.checked(report)?.json()["id"].as_str().unwrap_or_default().to_owned())
    }

    /// The cluster's repository shows that this is the target, and not the empty mount point of one.
    async fn check_target(&self) -> Result<(), Failure> {
        let location = Location::of_volume(&self.location.access, "");
        let cluster = Self { backups: self.backups, location, image: self.image.clone() };
        cluster.checked(cluster.query(&["cat", "config", "--no-lock"]).await?).map(drop)
    }

    /// Oldest first.
    pub async fn snapshots(&self) -> Result<Vec<Snapshot>, Failure> {
        let report = self.query(&["snapshots", "--no-lock"]).await?;
        if report.code == NO_REPOSITORY {
            return self.check_target().await.map(|()| Vec::new());
        }
        read_snapshots(&self.checked(report)?.json())
    }

    /// Stores `data` as it was at `time`, and returns the snapshot.
    pub async fn backup(
        &self,
        data: &Path,
        tags: &[String],
        time: OffsetDateTime,
        turn: &Turn,
    ) -> Result<Snapshot, Failure> {
        let taken = wall_time(time);
        let time = format!(
            "{} {:02}:{:02}:{:02}.{:03}",
            time.date(),
            time.hour(),
            time.minute(),
            time.second(),
            time.millisecond()
        );
        let directory = data.to_owned();
        let allocated =
            self.backups.on_disk(move |_| Ok(allocated_tag(usage::bytes(&directory).unsigned_abs()))).await?;
        let mut args = vec!["backup", "--host", "swarm", "--time", &time, "--tag", &allocated];
        args.extend(tags.iter().flat_map(|tag| ["--tag", tag]).chain(["_data"]));
        let mount = bind(data, Path::new(WORK_DIR).join("_data"), true);
        let report = self.transfer(&args, Some(mount), Some((turn, "uploading"))).await?;
        let snapshot = report.json()["snapshot_id"].as_str().map(str::to_owned);
        // restic saves a snapshot even though it could not read some files.
        if let Some(incomplete) = snapshot.as_ref().filter(|_| report.code != 0) {
            self.checked(self.transfer(&["forget", incomplete], None, None).await?)?;
        }
        let size_bytes = self.checked(report)?.json()["total_bytes_processed"].as_u64().unwrap_or(0);
        let id = snapshot.ok_or_else(|| Failure::Internal("restic did not report a snapshot".to_owned()))?;
        Ok(Snapshot { id, time: taken, size_bytes, tags: tags.to_vec() })
    }

    /// Creates `_data` in `directory`. It takes no lock, so neither a full target nor a lost node's lock is in its way.
    pub async fn restore(&self, snapshot: &str, directory: &Path, turn: &Turn) -> Result<(), Failure> {
        let restore = async |options: &[&str]| {
            let args =
                [&["restore", "--no-lock", "--sparse", "--target", WORK_DIR], options, &["--", snapshot]].concat();
            self.transfer(&args, Some(bind(directory, WORK_DIR, false)), Some((turn, DOWNLOADING))).await
        };
        // As in a move: the label belongs to the host's policy. restic 0.17 does not have the option.
        let report = match restore(&["--exclude-xattr", "security.selinux"]).await? {
            report if report.error.contains("unknown flag") => restore(&[]).await?,
            report => report,
        };
        self.checked(report).map(drop)
    }

    pub async fn forget(&self, own: &Ancestry, keep: Retention, named: &[String]) -> Result<(), Failure> {
        let mut all = self.snapshots().await?;
        let own: Vec<&Snapshot> = all.iter().filter(|one| own.owns(one)).collect();
        let (repository, now) = (self.location.path(), wall_time(OffsetDateTime::now_utc()));
        let expired = retention::removable(&own, keep, named, now);
        let spared = retention::spared(&own, keep, &expired, now).into_iter().map(|(id, why)| {
            format!("{id:.8} ({})", why.map_or_else(|| "Manifest".to_owned(), |why| format!("{why:?}")))
        });
        if let Some(snapshots) = spared.reduce(|all, one| format!("{all}, {one}")) {
            tracing::info!(repository, snapshots, "keeping expired snapshots");
        }
        self.remove(&expired).await?;
        all.retain(|one| !expired.contains(&one.id));
        self.remove(&unneeded_images(&all)).await
    }

    pub async fn remove(&self, ids: &[String]) -> Result<(), Failure> {
        for ids in ids.chunks(IDS_PER_COMMAND) {
            tracing::info!(repository = self.location.path(), snapshots = ?ids, "removing expired snapshots");
            let args: Vec<&str> = ["forget", "--prune"].into_iter().chain(ids.iter().map(String::as_str)).collect();
            self.checked(self.transfer(&args, None, None).await?)?;
        }
        Ok(())
    }

    pub async fn check(&self) -> Result<(), Failure> {
        // Its exclusive lock would outlive a host that dies meanwhile, and stop the backups.
        let report = self.transfer(&["check", "--no-lock", "--with-cache"], None, None).await?;
        let is_damaged = report.error.contains("repository contains errors");
        self.checked(report).map(drop).map_err(|failure| match is_damaged {
            true => Failure::Internal(format!(
                "{failure}; the snapshots in {} may not restore, so move it aside and back up again",
                self.location.path()
            )),
            false => failure,
        })
    }

    async fn query(&self, args: &[&str]) -> Result<Report, Failure> {
        let step = format!("restic {}", args.first().unwrap_or(&""));
        within_limit(&step, QUERY_TIMEOUT, Box::pin(self.run(args, None, None, QUERY_RETRIES))).await
    }

    /// `unlock` removes only locks that nobody has renewed for 30 minutes.
    async fn transfer(
        &self,
        args: &[&str],
        mount: Option<Mount>,
        progress: Option<(&Turn, &str)>,
    ) -> Result<Report, Failure> {
        let run = async |options: &[&str]| {
            let args = [options, args].concat();
            // The future is large, and each caller would hold copies of it on the stack.
            within_limit(
                "restic",
                TRANSFER_TIMEOUT,
                Box::pin(self.run(&args, mount.clone(), progress, TRANSFER_RETRIES)),
            )
            .await
        };
        let report = run(&[]).await?;
        if report.code != LOCKED {
            return Ok(report);
        }
        // Only the tags of a manifest are read, and no prune can harm those.
        let unlock = if self.location.stack.is_empty() { &["unlock"][..] } else { &["unlock", "--remove-all"] };
        self.checked(self.query(unlock).await?)?;
        let report = run(&[&format!("--retry-lock={}s", lock::WAIT.as_secs())]).await?;
        let Some(owner) = self.location.owner.filter(|_| report.code == LOCKED) else { return Ok(report) };
        let locks = self.locks().await?;
        if !owner.may_remove(&locks) {
            return Ok(report);
        }
        tracing::info!(repository = self.location.path(), ?locks, "removing the locks of an interrupted restic");
        self.checked(self.query(&["unlock", "--remove-all"]).await?)?;
        run(&[]).await
    }

    async fn locks(&self) -> Result<Vec<Lock>, Failure> {
        let mut locks = Vec::new();
        for id in self.checked(self.query(&["list", "locks", "--no-lock"]).await?)?.output.lines() {
            let found = self.checked(self.query(&["cat", "lock", "--no-lock", "--", id]).await?)?.json();
            let lock = found["hostname"].as_str().zip(read_time(&found["time"]));
            let (hostname, renewed) =
                lock.ok_or_else(|| Failure::Internal(format!("cannot read restic's lock {id}")))?;
            locks.push(Lock { hostname: hostname.to_owned(), renewed });
        }
        Ok(locks)
    }

    fn checked(&self, report: Report) -> Result<Report, Failure> {
        let address = &self.location.access.address;
        let cause = [&report.file_error, &report.error].into_iter().find(|text| !text.is_empty());
        let cause =
            cause.map_or_else(|| format!("restic exited with {}", report.code), |text| text.replace("Fatal: ", ""));
        Err(match report.code {
            0 => return Ok(report),
            NO_REPOSITORY => {
                Failure::Invalid(format!("{address} has no backups; check the address, and that it is mounted"))
            }
            WRONG_PASSPHRASE => Failure::Invalid(format!("wrong passphrase for the backups in {address}")),
            LOCKED => Failure::Conflict(format!(
                "{address}/{} is locked by another restic; if that was killed, its lock expires after 30 minutes",
                self.location.path()
            )),
            _ => Failure::Internal(format!("{address}: {cause}")),
        })
    }

    /// A repository that a change of the passphrase has not reached opens with an earlier one.
    async fn run(
        &self,
        args: &[&str],
        mount: Option<Mount>,
        progress: Option<(&Turn, &str)>,
        retries: usize,
    ) -> Result<Report, Failure> {
        let access = &self.location.access;
        let mut report = Report::default();
        for passphrase in [&access.passphrase].into_iter().chain(&access.earlier_passphrases) {
            report = self.run_with(passphrase.expose(), args, mount.clone(), progress, retries).await?;
            if report.code != WRONG_PASSPHRASE {
                break;
            }
        }
        Ok(report)
    }

    async fn run_with(
        &self,
        passphrase: &str,
        args: &[&str],
        mount: Option<Mount>,
        progress: Option<(&Turn, &str)>,
        retries: usize,
    ) -> Result<Report, Failure> {
        let mut helper = Helper::new(&self.backups.engine, "backup");
        helper.host_prefix = self.location.owner.map(lock::Owner::host_prefix);
        let mut spec = self.container(&helper, passphrase, args)?;
        // Reading `trusted.*` attributes and setting `security.*` ones takes this. Only a volume's files have any.
        spec.cap_add.extend((mount.is_some() && !self.location.volume.is_empty()).then(|| "CAP_SYS_ADMIN".to_owned()));
        spec.mounts.extend(mount);
        helper.start(spec, &self.image, self.location.access.image()).await?;
        let lease = helper.keep_leased(lock::LEASE);
        tokio::select! {
            report = self.follow(helper, progress, retries) => report,
            never = lease, if self.location.owner.is_some() => match never {},
        }
    }

    async fn follow(
        &self,
        mut helper: Helper,
        progress: Option<(&Turn, &str)>,
        retries: usize,
    ) -> Result<Report, Failure> {
        let mut report = Report::default();
        while let Some((stream, line)) = helper.line().await? {
            report.read(stream, &line);
            if let Some((turn, phase)) = progress {
                turn.report(phase, report.done_bytes, report.total_bytes);
                if phase == DOWNLOADING {
                    self.backups.check_space(0, "the rest of the restored copy")?;
                }
            }
            if report.retries >= retries {
                return Ok(Report { code: 1, ..report });
            }
        }
        Ok(Report { code: helper.finish().await?, ..report })
    }

    /// It is on the host's network. Its secrets are files in memory, because `inspect` shows the environment.
    fn container(&self, helper: &Helper, passphrase: &str, args: &[&str]) -> Result<ContainerSpec, Failure> {
        let access = &self.location.access;
        let keys = credentials_file(access);
        let files = [
            ("passphrase", passphrase),
            (keys::PRESENT_PASSPHRASE, access.passphrase.expose()),
            ("keys", &keys),
            ("ca.pem", &access.ca),
        ];
        let cache = self.backups.transfers.cache_dir().map_err(|error| internal(&error))?;
        let mut mounts = vec![
            bind(helper.secrets(&files).map_err(|error| internal(&error))?, SECRETS_DIR, true),
            bind(cache, "/cache", false),
        ];
        mounts.extend(access.is_directory().then(|| bind(&access.address, TARGET_DIR, false)));
        let host = HostAccess::of_daemon();
        mounts.extend(host.mounts);
        let base = if access.is_directory() { TARGET_DIR } else { access.address.trim_end_matches('/') };
        let mut env = vec![
            format!("RESTIC_REPOSITORY={base}/{}", self.location.path()),
            format!("RESTIC_PASSWORD_FILE={SECRETS_DIR}/passphrase"),
            format!("AWS_SHARED_CREDENTIALS_FILE={SECRETS_DIR}/keys"),
            format!("AWS_DEFAULT_REGION={}", access.region),
        ];
        env.extend(["RESTIC_CACHE_DIR=/cache", "TMPDIR=/cache", "RESTIC_PROGRESS_FPS=2", "TZ=UTC"].map(str::to_owned));
        env.extend(host.env);
        env.extend((!access.ca.is_empty()).then(|| format!("RESTIC_CACERT={SECRETS_DIR}/ca.pem")));
        let process = ProcessSpec {
            args: ["restic", "--json", "--cleanup-cache"].iter().chain(args).map(|arg| (*arg).to_owned()).collect(),
            env: crate::tasks::spec::environment(&self.image.config.env, &env, "swarm"),
            cwd: WORK_DIR.to_owned(),
            ..ProcessSpec::default()
        };
        Ok(ContainerSpec {
            process,
            mounts,
            network: Network::Host,
            no_new_privileges: true,
            ..ContainerSpec::default()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retries_count_until_there_is_progress_and_keep_their_cause() {
        let mut report = Report::default();
        let retry = "Stat(<config/>) returned error, retrying after 1.45s: Stat: The specified bucket does not exist";
        let status = |done: u64| format!(r#"{{"message_type":"status","total_bytes":9,"bytes_done":{done}}}"#);
        report.read(Output::Stdout, &status(4));
        report.read(Output::Stderr, retry);
        report.read(Output::Stdout, &status(4));
        assert_eq!((report.retries, report.error.as_str()), (1, "Stat: The specified bucket does not exist"));
        report.read(Output::Stdout, &status(5));
        assert_eq!((report.retries, report.done_bytes, report.total_bytes), (0, 5, 9));
    }

    #[test]
    fn a_fatal_error_is_read_from_json_and_from_text() {
        let (mut json, mut text) = (Report::default(), Report::default());
        json.read(Output::Stderr, r#"{"message_type":"exit_error","code":1,"message":"Fatal: no space\nIs there"}"#);
        ["a warning", "Fatal: no space", "Is there"].into_iter().for_each(|line| text.read(Output::Stderr, line));
        assert_eq!([json.error, text.error], ["Fatal: no space"; 2]);
    }
}
