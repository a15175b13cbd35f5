use super::plan::Request;
use super::runner::Runner;
use super::snapshot::{self, Snapshot};
use super::*;
use crate::control::backup as control;
use crate::controller::testing::Harness;
use crate::controller::{CallError, CallErrorKind, Driver, Effect, Input};
use crate::model::*;
use crate::store::{Change, Object, Txn};
use crate::{ClusterId, NodeId, ServiceId, TaskId, WallTime};
use std::time::Duration;

const HOUR: u64 = 3600;

/// Service `db` runs on node 1, with a policy for each of these volumes.
struct Scene {
    harness: Harness<Runner>,
    /// What fails, by the start of its description.
    failing: &'static str,
}

impl Scene {
    fn new(volumes: &[&str], edit: impl Fn(&mut BackupPolicy)) -> Self {
        let mut spec = ServiceSpec::new("db", ServiceMode::Replicated { replicas: 1 }, ContainerSpec::default());
        let mut objects: Vec<Object> = vec![
            BackupTarget { schedule: "@yearly".into(), ..BackupTarget::new("s3", TargetAccess::default()) }.into(),
        ];
        for name in volumes {
            spec.task.container.mounts.push(Mount {
                target: format!("/{name}"),
                source: MountSource::volume(name),
                read_only: false,
            });
            spec.backups.push(BackupPolicy { schedule: "@hourly".into(), ..BackupPolicy::new(name, "s3") });
            let current = Some(CurrentCopy::of(&CopyStamp::new(7, CopyOrigin::Local)));
            objects.push(Volume { current, owner: "db".into(), ..Volume::new(name, NodeId(1)) }.into());
        }
        spec.backups.iter_mut().for_each(edit);
        let mut task = Task::new(TaskId(1), ServiceId(1), 1, spec.task.clone().into());
        (task.node, task.status.state) = (Some(NodeId(1)), TaskState::Running);
        objects.extend([Object::Service(Service::new(ServiceId(1), spec).into()), Object::Task(task.into())]);
        Self { harness: Harness::new(Runner::default(), objects), failing: "nothing" }
    }

    /// `None` for a request that is not about the volumes' data.
    fn describe(request: &Request) -> Option<String> {
        Some(match request {
            Request::Run(Some(NodeId(1)), Operation::Save(save)) => {
                let mut names: Vec<&str> = save.volumes.iter().map(|(name, _)| name.as_str()).collect();
                names.sort_unstable();
                format!("save {}", names.join("+"))
            }
            Request::Expire { node: Some(_), .. } => "forget".to_owned(),
            Request::Run(Some(_), Operation::Verify(verify)) => format!("verify {}", verify.snapshot),
            _ => return None,
        })
    }

    /// The requests about volumes within this time, each with its minute.
    fn run(&mut self, seconds: u64) -> Vec<String> {
        let mut requests = Vec::new();
        for _ in 0..seconds / 60 {
            self.harness.now.leader = self.harness.now.leader + Duration::from_secs(60);
            let (minute, failing) = (self.harness.now.leader.0 / 60_000, self.failing);
            self.harness.driver.store_changed();
            self.harness.run(60, |request| {
                let Some(what) = Self::describe(&request) else { return Ok(Saved::default()) };
                let count = what.split('+').count();
                requests.push(format!("{minute} {what}"));
                match what.starts_with(failing) {
                    true => Err(CallError { node: NodeId(1), kind: CallErrorKind::Failed, message: "full".into() }),
                    false => Ok(Saved { snapshots: vec![format!("s{minute}"); count], ..Saved::default() }),
                }
            });
        }
        requests
    }

    fn saves(&mut self, seconds: u64) -> Vec<String> {
        self.run(seconds).into_iter().filter(|request| request.contains("save")).collect()
    }

    fn problems(&self) -> Vec<String> {
        let problems = status::problems(&self.harness.store.view(), self.harness.now.leader);
        problems.into_iter().map(|(name, message)| format!("{name}: {message}")).collect()
    }

    fn change(&mut self, change: Change) {
        self.harness.commit(&Txn { changes: vec![change], ..Txn::default() });
    }
}

#[test]
fn a_backup_runs_soon_and_then_on_its_schedule_whoever_leads() {
    let mut scene = Scene::new(&["data"], |policy| policy.verify = vec!["true".into()]);
    assert_eq!(scene.run(HOUR / 2), ["2 save data", "2 forget", "2 verify s2"]);
    scene.harness.driver = Driver::new(Runner::default(), Some(1));
    assert_eq!(scene.run(HOUR), ["60 save data", "60 forget"]);
    assert_eq!(scene.problems(), [""; 0]);
}

#[test]
fn a_backup_that_is_always_due_starves_no_other_duty() {
    let mut scene = Scene::new(&["data"], |it| (it.schedule, it.verify) = ("* * * * *".into(), vec!["true".into()]));
    scene.run(60);
    let mut requests = Vec::new();
    // Each request takes two minutes.
    let mut inputs = vec![Input::Wake];
    while let Some(input) = inputs.pop().filter(|_| requests.len() < 8) {
        let harness = &mut scene.harness;
        harness.now.leader = harness.now.leader + Duration::from_secs(120);
        for effect in harness.driver.input(harness.now, &harness.store.view(), input) {
            match effect {
                Effect::Write(op, txn) => inputs.push(Input::Written(op, harness.commit(&txn))),
                Effect::Call(op, request) => {
                    requests.extend(Scene::describe(&request));
                    inputs.push(Input::Response(op, Ok(Saved { snapshots: vec!["s".into()], ..Saved::default() })));
                }
                _ => {}
            }
        }
    }
    assert!(["save data", "forget", "verify s"].iter().all(|it| requests.contains(&it.to_string())), "{requests:?}");
}

#[test]
fn keep_all_never_deletes() {
    assert_eq!(Scene::new(&["data"], |policy| policy.keep = Retention::ALL).run(HOUR / 2), ["2 save data"]);
}

#[test]
fn a_failed_backup_is_reported_and_retried_ever_more_rarely() {
    let mut scene = Scene::new(&["data"], |_| ());
    scene.run(HOUR / 2);
    scene.failing = "save";
    assert_eq!(scene.saves(HOUR), ["60 save data", "61 save data", "63 save data", "67 save data", "75 save data"]);
    assert_eq!(scene.problems(), ["data: the backup on s3 failed, and the last good one started 88 min ago: full"]);
    scene.failing = "nothing";
    scene.run(HOUR);
    assert_eq!(scene.problems(), [""; 0]);
}

#[test]
fn the_volumes_of_one_task_are_frozen_together() {
    assert_eq!(Scene::new(&["data", "wal"], |_| ()).saves(HOUR / 2), ["2 save data+wal"]);
    assert_eq!(Scene::new(&["data", "wal"], |policy| policy.mode = BackupMode::Live).saves(HOUR / 2).len(), 2);
}

#[test]
fn a_volume_that_is_only_frozen_with_another_keeps_its_own_policy() {
    let mut scene = Scene::new(&["data", "wal"], |policy| {
        if policy.volume == "data" {
            (policy.schedule, policy.max_freeze, policy.before) =
                ("@weekly".into(), Duration::from_secs(1), vec!["sync".into()]);
        }
    });
    scene.run(HOUR / 2);
    scene.harness.now.leader = WallTime(0) + Duration::from_secs(HOUR);
    let mut saves = Vec::new();
    scene.harness.run(60, |request| {
        saves.extend(if let Request::Run(_, Operation::Save(save)) = request { Some(save) } else { None });
        Ok(Saved::default())
    });
    let [save] = &saves[..] else { panic!("{saves:?}") };
    let incidental =
        save.volumes.iter().zip(&save.tags).filter(|(_, tags)| tags.contains(&snapshot::INCIDENTAL.into()));
    assert_eq!(incidental.map(|((name, _), _)| name.as_str()).collect::<Vec<_>>(), ["data"]);
    assert_eq!(
        (save.policy.max_freeze, &save.companions[0].0.before[..]),
        (Duration::from_secs(1), &["sync".to_owned()][..])
    );
}

#[test]
fn one_manifest_follows_a_stacks_backups_and_without_it_they_have_failed() {
    let mut scene = Scene::new(&["a", "b", "c"], |policy| policy.mode = BackupMode::Live);
    scene.run(60);
    scene.harness.now.leader = WallTime(0) + Duration::from_secs(600);
    let mut manifests = Vec::new();
    scene.harness.run(60, |request| {
        let Request::SaveManifest(_, draft) = request else { return Ok(Saved::default()) };
        manifests.push(draft.volumes.values().flatten().count());
        Err(CallError { node: NodeId(1), kind: CallErrorKind::Failed, message: "full".into() })
    });
    assert_eq!(manifests, [3]);
    assert_eq!(scene.problems().iter().filter(|it| it.ends_with("its manifest was not saved: full")).count(), 3);
}

#[test]
fn a_copy_that_no_task_may_start_on_is_not_backed_up() {
    let mut scene = Scene::new(&["data"], |_| ());
    scene.change(Change::NodeVolumes { node: NodeId(1), changed: Copies::new(), gone: Vec::new() });
    assert_eq!(scene.run(HOUR), [""; 0]);
    assert!(scene.problems()[0].contains("none has succeeded yet: volume data on"), "{:?}", scene.problems());
}

#[test]
fn a_paused_target_gets_nothing_and_a_request_runs_once() {
    let mut scene = Scene::new(&["data"], |_| ());
    scene.run(HOUR / 2);
    let view = scene.harness.store.view();
    let request = |view: &View| {
        control::request(view, &subjects(view).into_values().collect::<Vec<_>>(), Duty::Backup, WallTime(0))
    };
    scene.harness.commit(&request(&view).unwrap());
    assert_eq!(scene.saves(600), ["31 save data"]);
    control::pause_targets(&view).for_each(|change| scene.change(change));
    assert_eq!(scene.run(2 * HOUR), [""; 0]);
    assert!(scene.problems()[0].starts_with("s3: paused") && request(&scene.harness.store.view()).is_err());
}

#[test]
fn a_shrink_and_a_new_repository_are_reported_for_a_day_and_each_backup_is_checked() {
    let mut scene = Scene::new(&["data"], |_| ());
    scene.run(60);
    let mut back_up = |hour: u64, size_bytes, repository: &str| {
        let (time, mut checks) = (WallTime(0) + Duration::from_secs(hour * HOUR), 0);
        scene.harness.now.leader = time;
        scene.harness.run(120, |request| {
            checks += usize::from(matches!(request, Request::Run(Some(_), Operation::Check(_))));
            let details = vec![Snapshot { id: format!("s{hour}"), time, size_bytes, tags: Vec::new() }];
            Ok(Saved { details, repositories: vec![repository.into()], ..Saved::default() })
        });
        assert_eq!(checks, 1);
        let alarms = status::alarms(&scene.harness.store.view(), time).into_iter().map(|it| it.remedy);
        alarms.chain(scene.problems()).collect::<String>()
    };
    assert_eq!([back_up(1, 1000, "one"), back_up(2, 400, "one")], ["", ""]);
    for hour in [3, 4] {
        assert!(back_up(hour, 0, "one").contains("restore --snapshot s2 data"));
    }
    assert_eq!(back_up(5, 400, "one"), "");
    assert!(back_up(6, 400, "two").contains("the earlier snapshots are gone"));
    assert_eq!(back_up(31, 400, "two"), "");
}

#[test]
fn a_drill_writes_nothing_until_it_is_ended() {
    let mut scene = Scene::new(&["data"], |_| ());
    scene
        .harness
        .commit(&control::set_drill(&scene.harness.store.view(), Some(Outbound::Blocked), WallTime(0)).unwrap());
    assert_eq!(scene.run(HOUR / 2), [""; 0]);
    assert!(scene.problems()[0].contains("is a restore drill") && !scene.problems()[0].contains("--resume"));
    let view = scene.harness.store.view();
    let resumed = BackupTarget { paused: false, ..(**find_target(&view, "s3").unwrap()).clone() };
    assert!(control::update_target(&view, resumed, WallTime(0)).unwrap_err().to_string().contains("end-drill"));
    scene.harness.commit(&control::set_drill(&view, None, WallTime(0)).unwrap());
    assert_eq!(scene.saves(60), ["31 save data"]);
}

#[test]
fn a_backup_that_never_ends_is_overdue() {
    let mut scene = Scene::new(&["data"], |_| ());
    scene.run(HOUR / 2);
    scene.harness.now.leader = WallTime(0) + Duration::from_secs(3 * HOUR);
    assert_eq!(scene.problems(), ["data: the backup on s3 is overdue; the last good one started 2 h ago"]);
}

#[test]
fn an_image_stays_while_a_snapshot_of_a_state_needs_it() {
    let one = |id: &str, time, tags| Snapshot { id: id.into(), time: WallTime(time), size_bytes: 0, tags };
    let state = |id, time, image| one(id, time, snapshot::state_tags(ClusterId(1), "s3", [image].into_iter()));
    let image = |id: &str| one(id, 9000, vec![snapshot::image_tag(id)]);
    let all = [state("old", 1500, "a"), state("new", 3000, "b"), image("a"), image("b"), image("c")];
    assert_eq!(snapshot::unneeded_images(&all), ["c"]);
    let latest = |at: Option<i64>| snapshot::latest(&all, at.map(WallTime)).map(|found| found.id.as_str());
    assert_eq!([latest(None), latest(Some(1000)), latest(Some(999))], [Some("new"), Some("old"), None]);
}

#[test]
fn a_volume_that_no_task_has_used_is_not_a_failure() {
    let mut scene = Scene::new(&["data"], |_| ());
    scene.change(Change::Delete(crate::store::ObjectRef::Volume(crate::VolumeId::of("data"))));
    scene.run(HOUR / 2);
    assert!(scene.problems()[0].contains("no single copy"));
    scene.change(Change::Delete(crate::store::ObjectRef::Task(TaskId(1))));
    assert_eq!((scene.run(2 * HOUR), scene.problems()), (vec![], vec![]));
}
