use super::archiver::Archiver;
use super::*;
use crate::backup::choice::{Catalog, Choice, Wanted};
use crate::backup::snapshot::{Snapshot, base_tags, log_tags};
use crate::backup::writer::Whose;
use crate::backup::{Archived, Operation, Reply};
use crate::controller::testing::Harness;
use crate::controller::{CallError, CallErrorKind};
use crate::database::log::Support;
use crate::model::*;
use crate::store::{Change, Object, Txn};
use crate::{NodeId, ServiceId, TaskId};

const HOUR: i64 = 3600;

fn time(seconds: i64) -> WallTime {
    WallTime(seconds * 1000)
}

fn base(seconds: i64, start: u64) -> Snapshot {
    Snapshot { id: format!("base{seconds}"), time: time(seconds), size_bytes: 1, tags: base_tags("h", start).into() }
}

fn part(seconds: i64, start: u64, end: u64) -> Snapshot {
    let tags = log_tags(&Archived { history: "h".into(), start, end });
    Snapshot { id: seconds.to_string(), time: time(seconds), size_bytes: 1, tags }
}

#[test]
fn a_chain_takes_the_last_snapshot_of_each_batch_and_ends_at_a_gap() {
    let logs = [part(10, 0, 5), part(20, 0, 9), part(30, 8, 12), part(40, 8, 20), part(45, 8, 20), part(50, 24, 30)];
    let follow = |base: &Snapshot, until: Option<i64>| {
        let chain = chain::follow(base, &logs, until.map(time))?;
        Some(chain.parts.iter().map(|part| part.id.as_str()).collect::<Vec<_>>().join(" "))
    };
    assert_eq!(follow(&base(12, 5), None).unwrap(), "20 45");
    assert_eq!(follow(&base(12, 5), Some(15)).unwrap(), "20");
    assert_eq!(follow(&base(42, 20), None).unwrap(), "45");
    assert_eq!(follow(&base(47, 20), None), None);
    assert_eq!(follow(&Snapshot { tags: base_tags("other", 5).into(), ..base(12, 5) }, None), None);
}

#[test]
fn expiry_shortens_no_chain_of_the_last_week() {
    // A backup a day, a batch every six hours, and a round every hour.
    let hours = 1..=24 * 20;
    let logs: Vec<Snapshot> =
        hours.clone().map(|hour| part(hour * HOUR, (hour as u64 - 1) / 6 * 6, hour as u64)).collect();
    let bases: Vec<Snapshot> = hours.step_by(24).map(|hour| base(hour * HOUR + 1, hour as u64)).collect();
    let now = time(24 * 20 * HOUR);
    let expired = chain::expired(&bases, &logs, now);
    let left: Vec<Snapshot> = logs.iter().filter(|part| !expired.contains(&part.id)).cloned().collect();
    let reaches: Vec<bool> =
        bases.iter().map(|base| chain::follow(base, &left, None).is_some_and(|it| it.reached == now)).collect();
    assert_eq!(reaches, [vec![false; 12], vec![true; 8]].concat());
    assert_eq!(left.len(), 8 * 4);
    assert_eq!(chain::expired(&[], &logs[..6], time(7 * HOUR)).len(), 5, "the first backup may be under way");
}

/// PostgreSQL runs on node 1, and is backed up.
struct Scene {
    harness: Harness<Archiver>,
    answer: Result<Support<Archived>, &'static str>,
    requests: Vec<&'static str>,
}

impl Scene {
    fn new() -> Self {
        let mount =
            Mount { target: "/var/lib/postgresql/data".into(), source: MountSource::volume("data"), read_only: false };
        let container = ContainerSpec { image: "postgres:17".into(), mounts: vec![mount], ..ContainerSpec::default() };
        let mut spec = ServiceSpec::new("db", ServiceMode::Replicated { replicas: 1 }, container);
        (spec.compose, spec.backups) = (Some(Default::default()), vec![BackupPolicy::new("data", "s3")]);
        let mut task = Task::new(TaskId(1), ServiceId(1), 1, spec.task.clone().into());
        (task.node, task.status.state, task.desired) = (Some(NodeId(1)), TaskState::Running, TaskState::Running);
        task.up_since = Some(WallTime(0));
        let current = Some(CurrentCopy::of(&CopyStamp::new(7, CopyOrigin::Local)));
        let objects = [
            BackupTarget::new("s3", TargetAccess::default()).into(),
            Repository::new("s3", "data").into(),
            Volume { current, owner: "db".into(), ..Volume::new("data", NodeId(1)) }.into(),
            Object::Service(Service::new(ServiceId(1), spec).into()),
            Object::Task(task.into()),
        ];
        let mut scene =
            Self { harness: Harness::new(Archiver::default(), objects), answer: Err(""), requests: Vec::new() };
        scene.archive(0, 5);
        scene
    }

    fn run(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.harness.now.leader = self.harness.now.leader + Duration::from_secs(1);
            self.harness.run(1, |(node, operation)| {
                if matches!(operation, Operation::ReleaseLog(_)) {
                    self.requests.push("release");
                    return Ok(Reply::Done);
                }
                self.requests.push("round");
                let failed = |message: &str| CallError { node, kind: CallErrorKind::Failed, message: message.into() };
                self.answer.clone().map(Reply::Archived).map_err(failed)
            });
        }
    }

    fn archive(&mut self, start: u64, end: u64) {
        self.answer = Ok(Support::Supported(Archived { history: "h".into(), start, end }));
        self.run(30);
    }

    fn record(&self) -> Repository {
        Repository::clone(self.harness.store.view().repositories().next().unwrap())
    }

    fn replace(&mut self, object: Object) {
        self.harness.commit(&Txn { changes: vec![Change::Replace(object)], ..Txn::default() });
    }

    fn back_up(&mut self) {
        let mut record = self.record();
        record.backup.last = Some(self.harness.now.leader);
        record.log.as_mut().unwrap().has_base = true;
        self.replace(record.into());
    }

    fn is_backup_due(&self) -> bool {
        let (view, now) = (self.harness.store.view(), self.harness.now.leader);
        archived(&view)[0].due(&view, Duty::Backup, now).unwrap() <= now
    }

    fn problem(&self) -> Option<String> {
        let view = self.harness.store.view();
        archived(&view)[0].log_problem(&view, self.harness.now.leader)
    }

    /// The time of the data that a restore gives, and its warnings.
    fn restore(&self, at: Option<WallTime>, logs: Result<Vec<Snapshot>, String>) -> Result<(WallTime, String), String> {
        let (view, access, mut catalog) = (self.harness.store.view(), TargetAccess::default(), Catalog::default());
        catalog.insert(&Location::of_log(&access, "data"), logs);
        catalog.insert(
            &Location::of_volume(&access, "uploads"),
            Ok(vec![Snapshot { time: time(17), ..Snapshot::default() }]),
        );
        let whose = Whose::of(view.cluster().unwrap(), "");
        let wanted = Wanted { access: &access, volumes: ["data".into()].into(), frozen: Vec::new(), whose: &whose, at };
        let mut choice = Choice { snapshots: [("data".into(), base(12, 5))].into(), ..Choice::default() };
        replay::extend(&view, &wanted, &catalog, &mut choice)?;
        let chosen = &choice.snapshots["data"];
        assert_eq!(chosen.replay_until(), Some(chosen.time).filter(|until| *until != time(12)));
        Ok((chosen.time, choice.warnings.concat()))
    }
}

#[test]
fn a_gap_in_the_archive_asks_for_a_new_backup() {
    let mut scene = Scene::new();
    scene.back_up();
    scene.archive(4, 9);
    assert!(!scene.is_backup_due());
    assert_eq!(scene.record().log.map(|log| (log.start, log.end)), Some((0, 9)));
    scene.archive(16, 20);
    assert!(scene.is_backup_due());
    assert_eq!(scene.requests, ["round"; 4], "one at the start, and one every half minute");
}

#[test]
fn a_time_in_the_future_is_refused_where_a_log_would_be_replayed() {
    let view = Scene::new().harness.store.view();
    let check = |at: i64, volume: &str| replay::check_time(&view, time(at), time(100), |it| it.volume == volume);
    assert_eq!((check(130, "data"), check(HOUR, "uploads")), (Ok(()), Ok(())));
    assert!(check(HOUR, "data").unwrap_err().contains("in the future"));
}

#[test]
fn an_archive_that_keeps_failing_is_a_problem_and_one_that_cannot_exist_is_not() {
    let mut scene = Scene::new();
    scene.answer = Err("no such bucket");
    scene.run(10);
    assert_eq!(scene.problem(), None);
    scene.run(60);
    assert!(scene.problem().unwrap().contains("no such bucket"));
    scene.archive(4, 9);
    assert_eq!(scene.problem(), None);

    scene.harness.now.leader = scene.harness.now.leader + LAG_REPORTED;
    assert!(scene.problem().unwrap().contains("has fallen behind"));
    scene.answer = Ok(Support::Unsupported("it is a replica".into()));
    scene.run(300);
    let view = scene.harness.store.view();
    assert_eq!((scene.problem(), archived(&view)[0].why_no_log(&view)), (None, Some("it is a replica".into())));
}

#[test]
fn a_server_that_is_no_longer_backed_up_keeps_no_log() {
    let mut scene = Scene::new();
    let target = BackupTarget::clone(scene.harness.store.view().backup_targets().next().unwrap());
    scene.replace(BackupTarget { paused: true, ..target }.into());
    scene.run(120);
    assert_eq!((scene.record().log, scene.requests), (None, vec!["round", "round", "release"]));
}

#[test]
fn the_log_is_replayed_up_to_a_chosen_time_or_for_lost_data() {
    let mut scene = Scene::new();
    let logs = || Ok(vec![part(20, 0, 9)]);
    assert_eq!(scene.restore(Some(time(15)), logs()), Ok((time(15), String::new())));
    assert_eq!(scene.restore(Some(time(12)), Err("timeout".into())), Ok((time(12), String::new())));
    assert_eq!(scene.restore(Some(time(17)), logs()).unwrap().0, time(12), "that is the time of a confirmed plan");
    assert!(scene.restore(Some(time(15)), Err("timeout".into())).unwrap_err().contains("--at 1970-01-01T00:00:12Z"));
    assert_eq!(scene.restore(None, logs()).unwrap().0, time(12));

    let mut node = Node::clone(scene.harness.store.view().node(NodeId(1)).unwrap());
    node.status.state = NodeState::Down;
    scene.replace(node.into());
    assert_eq!(scene.restore(None, logs()), Ok((time(20), String::new())));
    let (reached, warning) = scene.restore(Some(time(30)), logs()).unwrap();
    assert!(reached == time(20) && warning.contains("ends at 1970-01-01T00:00:20Z"), "{warning}");
}

#[test]
fn a_recent_time_that_the_log_misses_is_refused_and_an_old_one_gets_what_there_is() {
    let mut scene = Scene::new();
    let mut record = scene.record();
    record.log.as_mut().unwrap().until = Some(time(60));
    scene.replace(record.into());
    let logs = || Ok(vec![part(20, 0, 9)]);
    assert!(scene.restore(Some(time(30)), logs()).unwrap_err().contains("--at 1970-01-01T00:00:20Z"));
    assert_eq!(scene.restore(Some(time(20)), logs()), Ok((time(20), String::new())));
    assert!(scene.restore(Some(time(30)), Ok(Vec::new())).unwrap_err().contains("--at 1970-01-01T00:00:12Z"));

    let mut record = scene.record();
    record.log.as_mut().unwrap().until = Some(time(30) + chain::WINDOW);
    scene.replace(record.into());
    assert_eq!(scene.restore(Some(time(30)), Ok(Vec::new())).unwrap().0, time(12));
}
