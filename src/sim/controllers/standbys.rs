//! The nodes' side of standby volumes (`runtime::volumes::transfer::standby`), and what must hold for promotions.

use super::{Executor, Leader, Progress, ResponseOf, rewritten, send};
use crate::check::Checks;
use crate::mutate::Mutation;
use crate::net::HostId;
use crate::settings::SECOND;
use crate::world::World;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use swarm_core::controller::{CallError, CallErrorKind};
use swarm_core::model::{LABEL_NAMESPACE, Labels, Promotion, ReplaceAfter, ServiceSpec, StandbyPolicy, Task};
use swarm_core::standby::{
    self, Captured, Generations, Manifest, Operation, Published, Replicator, Reply, Request, Transfer,
};
use swarm_core::store::{Event, Object, View};
use swarm_core::volume_move::plan::candidates;
use swarm_core::{NodeId, TaskId};

pub const ALONE: &str = "no standby is promoted unattended while the old task may run";
pub const WHOLE: &str = "a promotion takes complete copies of one freeze";
pub const NEVER_OLDER: &str = "a standby is never replaced by older data, or by data that was given up";

pub const FAILOVER_AFTER: Duration = Duration::from_secs(17);

/// Of the writes to a standby's disk, the percentage at which it becomes full or hangs, and for how long.
const DISK_FAULT_PERCENT: u32 = 1;
const DISK_FAULT_US: (u64, u64) = (2 * SECOND, 20 * SECOND);

#[derive(Debug, Default)]
pub struct Standbys {
    hosts: BTreeMap<HostId, Host>,
    /// The tasks that had a volume when its standby was promoted unattended.
    fenced: BTreeSet<TaskId>,
    /// What each move has taken first, by its tag and its ID. Moves that start in the same millisecond have the same tag.
    taken: BTreeMap<(String, u64), Content>,
}

#[derive(Debug, Default)]
struct Host {
    manifest: Manifest,
    rounds: Generations,
    /// By volume and generation. `None` while it is half written.
    generations: BTreeMap<(String, usize), Option<Content>>,
    /// With the round of each.
    shadows: BTreeMap<String, (u64, Content)>,
    /// By volume, the switch-over whose sealed copy stands for the published generation.
    reversed: BTreeMap<String, String>,
    /// With the time at which it ends.
    disk_fault: Option<(DiskFault, u64)>,
}

#[derive(Clone, Copy, Debug)]
enum DiskFault {
    Full,
    Hung,
}

#[derive(Clone, Copy, Debug)]
struct Content {
    /// Later freezes have higher numbers.
    freeze: u64,
    /// How many volumes that freeze had.
    volumes: usize,
    write: u64,
    /// See [`super::streams`].
    commits: u64,
}

impl Standbys {
    /// Those of the volume's published copy on the host.
    pub fn commits(&self, host: HostId, name: &str) -> u64 {
        self.hosts.get(&host).and_then(|host| host.published(name)).map_or(0, |content| content.commits)
    }
}

impl Host {
    fn published(&self, name: &str) -> Option<Content> {
        *self.generations.get(&(name.to_owned(), self.manifest.get(name)?.generation))?
    }
}

/// Short enough that a lost host often outlasts the lease. The services of a project fail over as one.
pub fn ask_for_standby(spec: &mut ServiceSpec, is_project: bool) {
    let policy = StandbyPolicy { every: Duration::from_secs(2), ..StandbyPolicy::default() };
    if is_project {
        spec.task.standby = Some(StandbyPolicy { failover_after: Some(FAILOVER_AFTER), ..policy });
        spec.labels.insert(LABEL_NAMESPACE.to_owned(), "shop".to_owned());
        spec.compose = Some(Default::default());
    } else {
        spec.task.standby = Some(StandbyPolicy { auto_promote_within: Some(Duration::from_secs(90)), ..policy });
        spec.task.placement.replace_after = Some(ReplaceAfter::Delay(Duration::from_secs(1)));
    }
    spec.task.container.stop_grace_period = Some(Duration::from_secs(1));
}

/// The view of the replicator and the mover under [`Mutation::PromoteEarly`].
pub fn distort(mutation: Mutation, view: View) -> View {
    if mutation != Mutation::PromoteEarly {
        return view;
    }
    rewritten(&view, |object| match object {
        Object::Task(task)
            if swarm_core::volume::is_live(&task) && task.node.is_some_and(|node| view.is_node_lost(node)) =>
        {
            Some(Object::Task(Task { node: None, status: Default::default(), ..(*task).clone() }.into()))
        }
        other => Some(other),
    })
}

#[derive(Default)]
pub struct Rounds;

impl Executor for Rounds {
    type Controller = Replicator;

    fn execute(&mut self, _: &mut World, _: Leader, request: Request) -> Progress<ResponseOf<Self>> {
        match request {
            Request::Node(node, operation @ (Operation::Open { .. } | Operation::Publish { .. })) => {
                write("a standby operation", node, move |world, host| {
                    world.standby_operation(host, operation).ok_or(superseded(node))
                })
            }
            Request::Node(node, operation) => send("a standby operation", node, move |world, host| {
                world.standby_operation(host, operation).ok_or(superseded(node))
            }),
            Request::Send { from, to, transfer, .. } => {
                Progress::Send("a standby's index", from, Box::new(move |world, host| read(world, host, to, transfer)))
            }
            Request::FetchImages(..) => Progress::Done(Ok(Reply::Done)),
        }
    }

    fn lost(error: CallError) -> ResponseOf<Self> {
        Err(error)
    }

    fn distort(&mut self, mutation: Mutation, view: View) -> View {
        distort(mutation, view)
    }
}

fn superseded(node: NodeId) -> CallError {
    CallError { node, kind: CallErrorKind::Unavailable, message: "superseded".to_owned() }
}

/// As [`send`], for a request that writes to the standby's disk.
fn write(
    kind: &'static str,
    node: NodeId,
    handle: impl FnOnce(&mut World, HostId) -> ResponseOf<Rounds> + 'static,
) -> Progress<ResponseOf<Rounds>> {
    let arrive = move |world: &mut World, host| match world.disk_fault(host) {
        None => Progress::Done(handle(world, host)),
        Some((DiskFault::Full, _)) => {
            Progress::Done(Err(CallError { node, kind: CallErrorKind::Failed, message: "no space left".to_owned() }))
        }
        Some((DiskFault::Hung, until)) => {
            Progress::Hang(until - world.now, Box::new(|world, host| Progress::Done(handle(world, host))))
        }
    };
    Progress::Send(kind, node, Box::new(arrive))
}

/// The data arrives in two messages, so that anything may happen to a half-written generation.
fn read(
    world: &mut World,
    source: HostId,
    to: NodeId,
    Transfer { name, round, .. }: Transfer,
) -> Progress<ResponseOf<Rounds>> {
    let Some(&(_, content)) = world.standbys(source).shadows.get(&name).filter(|(own, _)| *own == round) else {
        return Progress::Done(Err(superseded(to)));
    };
    let begin = move |world: &mut World, target| {
        let host = world.standbys(target);
        let Some(spare) = host.rounds.begin_write(&host.manifest, &name, round) else {
            return Progress::Done(Err(superseded(to)));
        };
        host.generations.insert((name.clone(), spare), None);
        if let Some(move_id) = host.reversed.remove(&name) {
            world.take_old_copy(target, &name, &move_id);
        }
        write("the rest of a standby's data", to, move |world, target| {
            let host = world.standbys(target);
            host.rounds.end_write(&name, round, Labels::new()).ok_or(superseded(to))?;
            host.generations.insert((name, spare), Some(content));
            Ok(Reply::Sent { bytes: 1 })
        })
    };
    Progress::Send("a standby's data", to, Box::new(begin))
}

impl World {
    fn standbys(&mut self, host: HostId) -> &mut Host {
        self.check.standbys.hosts.entry(host).or_default()
    }

    /// The fault of the host's disk, which may begin with this call.
    fn disk_fault(&mut self, host: HostId) -> Option<(DiskFault, u64)> {
        let now = self.now;
        self.standbys(host).disk_fault.take_if(|(_, until)| *until <= now);
        if self.standbys(host).disk_fault.is_none() && self.injects(DISK_FAULT_PERCENT) {
            let fault = if self.chance(50) { DiskFault::Full } else { DiskFault::Hung };
            let until = now + self.draw(DISK_FAULT_US.0, DISK_FAULT_US.1);
            self.note(&format!("the standby disk of h{host} is {fault:?}"));
            self.standbys(host).disk_fault = Some((fault, until));
        }
        self.standbys(host).disk_fault
    }

    fn standby_operation(&mut self, at: HostId, operation: Operation) -> Option<Reply> {
        let (number, view) = (self.number(), self.check.newest().clone());
        let host = self.standbys(at);
        match operation {
            Operation::List => {
                let names = host.generations.keys().map(|(name, _)| name);
                return Some(Reply::Listed(
                    names.map(|name| (name.clone(), host.manifest.get(name).cloned())).collect(),
                ));
            }
            Operation::Open { names, .. } => {
                names.iter().for_each(|name| host.rounds.open(name, number));
                return Some(Reply::Opened { round: number });
            }
            Operation::Capture { round, volumes, .. } => {
                let copies = (!self.check.disks.is_unreadable(at)).then(|| self.check.disks.copies(at))?;
                for (name, current) in &volumes {
                    current.check(copies.get(name).map(|copy| &copy.stamp)).ok()?;
                    let commits = self.commit(name, current.lineage);
                    let content = Content {
                        freeze: number,
                        volumes: volumes.len(),
                        commits,
                        write: self.check.read_volume(name, at),
                    };
                    self.standbys(at).shadows.insert(name.clone(), (round, content));
                    self.check.trash.capture_standby(at, name, number);
                }
                return Some(Reply::Captured(Captured::default()));
            }
            Operation::Publish { round, lineages, time } => {
                let rank = |host: &Host, name: &String| {
                    let given_up = view.volume_by_name(name).and_then(|it| Some(it.current.as_ref()?.parent));
                    let current = view.volume_by_name(name).and_then(|it| Some(it.current.as_ref()?.lineage));
                    let lineage = host.manifest.get(name).map(|it| it.lineage);
                    (
                        host.published(name).map(|it| it.freeze),
                        lineage.is_some() && lineage == current,
                        lineage == given_up,
                    )
                };
                let before: Vec<_> = lineages.keys().map(|name| rank(host, name)).collect();
                host.manifest = host.rounds.publish(host.manifest.clone(), round, &lineages, time)?;
                let mut after = lineages.keys().map(|name| rank(host, name)).zip(before);
                if after.any(|((new, _, is_given_up), (old, was_current, _))| new <= old || was_current && is_given_up)
                {
                    self.check.fail(NEVER_OLDER, format!("{lineages:?} on h{at}"));
                }
            }
            Operation::Discard { name, listed, .. } if host.manifest.get(&name) == listed.as_ref() => {
                host.rounds.close(&name);
                host.manifest.remove(&name);
                host.generations.retain(|(other, _), _| *other != name);
            }
            Operation::Reverse { name, move_id, lineage, time } => {
                let handover = self.check.disks.copies(at).remove(&name)?.stamp.handover?;
                (handover.move_id == move_id && !self.check.disks.is_unreadable(at)).then_some(())?;
                let content =
                    Content { freeze: number, volumes: 1, commits: 0, write: self.check.read_volume(&name, at) };
                self.check.trash.capture_standby(at, &name, number);
                let host = self.standbys(at);
                host.rounds.close(&name);
                host.generations.remove(&(name.clone(), 1));
                host.generations.insert((name.clone(), 0), Some(content));
                host.reversed.insert(name.clone(), move_id);
                host.manifest
                    .insert(name, Published { round: number, generation: 0, lineage, time, labels: Labels::new() });
            }
            Operation::Shutdown { .. } => {}
            Operation::Discard { .. } | Operation::Stage { .. } | Operation::Fetch { .. } => return None,
        }
        Some(Reply::Done)
    }

    /// The write that the promotion `move_id` gets.
    pub fn stage_standby(&mut self, at: HostId, name: &str, move_id: &str, promotion: &Promotion) -> Option<u64> {
        promotion.stream.into_iter().for_each(|epoch| self.close_stream(name, epoch));
        let host = self.standbys(at);
        host.rounds.close(name);
        host.manifest.get(name).filter(|it| it.suits(promotion))?;
        let Some(content) = host.published(name) else {
            self.check.fail(WHOLE, format!("{name} on h{at} is half written"));
            return None;
        };
        let record = self.check.newest().volume_by_name(name).filter(|it| it.promotion() == Some(promotion));
        if let Some(id) = record.and_then(|record| Some(record.moving.as_ref()?.id)).filter(|_| content.volumes > 1) {
            let first = *self.check.standbys.taken.entry((move_id.to_owned(), id)).or_insert(content);
            if first.freeze != content.freeze {
                self.check
                    .fail(WHOLE, format!("{name} on h{at} is of freeze {}, not {}", content.freeze, first.freeze));
            }
        }
        self.check.trash.stage_standby(at, name, content.freeze);
        Some(content.write)
    }

    /// The groups that could have a standby and have none.
    pub fn standbys_unsettled<'a>(&'a self, view: &'a View) -> impl Iterator<Item = String> {
        let lacks = move |group: &standby::Group| {
            let host = group.copy(view).and_then(|copy| self.check.standbys.hosts.get(self.nodes.get(&copy.node)?));
            group.is_healthy(view)
                && candidates(view, &group.unit.names).iter().any(|node| *node != group.unit.node)
                && host.is_none_or(|host| group.unit.names.iter().any(|name| host.published(name).is_none()))
        };
        standby::groups(view).into_iter().filter(lacks).map(|group| format!("{:?} have no standby", group.unit.names))
    }
}

impl Checks {
    /// Follows a committed entry, before the model of the volumes does.
    pub fn standbys_promoted(&mut self, events: &[Event]) {
        for event in events {
            let Event::Updated { old: Object::Volume(old), new: Object::Volume(new) } = event else { continue };
            let Some(promotion) = old.promotion().filter(|_| old.node != new.node) else { continue };
            self.trash.promoted(&old.name);
            self.exemptions.excuse([
                ("an unattended promotion gave up writes", promotion.is_automatic),
                ("a user's promotion gave up writes", true),
            ]);
            for task in
                self.volumes.tasks_on(&old.name, self.hosts[&old.node]).into_iter().filter(|_| promotion.is_automatic)
            {
                self.standbys.fenced.insert(task);
                if self.runs(task) {
                    self.fail_for(&[task], ALONE, format!("task {task} still uses {}", old.name));
                }
            }
        }
    }

    pub fn starts_unfenced(&mut self, task: TaskId) {
        if self.standbys.fenced.contains(&task) {
            self.fail_for(&[task], ALONE, format!("task {task} starts after its volume was promoted"));
        }
    }
}
