//! The checks that apply to every project after every event.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use serde_json::Value;

use super::journal::{Check, lock};
use super::page;
use super::project::Project;
use super::site::{Caller, Output, Site, TARGET};
use crate::harness::Probe as _;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long after a waiting command's success the project may still not serve. It covers a run of the scheduled job.
const GRACE: Duration = Duration::from_secs(20);
/// How long a problem may take to clear by itself before its remedy is run.
const ADVICE_DELAY: Duration = Duration::from_secs(8);
/// How long the projects and the status have to recover after the event, or after the last remedy.
pub const RECOVERY_LIMIT: Duration = Duration::from_secs(60);

/// The same while a backup has failed, which is tried again after one minute and then after two.
const BACKUP_LIMIT: Duration = Duration::from_secs(200);

/// In `backup ls`, the volumes below this line have none.
const NO_BACKUP: &str = "Data without a backup";

/// Calls `act` for all projects at the same time.
pub fn each<T: Send>(projects: &mut [Project], act: impl Fn(&mut Project) -> T + Sync) -> Vec<T> {
    std::thread::scope(|scope| {
        let threads: Vec<_> = projects.iter_mut().map(|project| scope.spawn(|| act(project))).collect();
        threads
            .into_iter()
            .map(|thread| thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
            .collect()
    })
}

pub fn retry<T, E>(limit: Duration, mut attempt: impl FnMut() -> Result<T, E>) -> Result<T, E> {
    let started = Instant::now();
    loop {
        match attempt() {
            Err(_) if started.elapsed() < limit => std::thread::sleep(POLL_INTERVAL),
            result => return result,
        }
    }
}

/// Runs a command that must succeed, and returns its output if it does.
pub fn succeeds(site: &Site, caller: &Caller, line: &str) -> Option<String> {
    require_success(site, caller, line, site.run(caller, line))
}

/// As [`succeeds`], for a command that is refused during a run of the scheduled job, and says to try again after it.
pub fn succeeds_between_jobs(site: &Site, caller: &Caller, line: &str) -> Option<String> {
    let (Ok(output) | Err(output)) = retry(GRACE, || {
        let output = site.run(caller, line);
        let is_postponed = !output.is_ok && output.text.contains("_job is running; try again when it has ended");
        if is_postponed { Err(output) } else { Ok(output) }
    });
    require_success(site, caller, line, output)
}

fn require_success(site: &Site, caller: &Caller, line: &str, output: Output) -> Option<String> {
    if !output.is_ok {
        let last = output.text.trim().lines().last().unwrap_or_default();
        site.journal.fail(&caller.project, Check::Command, format!("swarm {line}: {last}"));
    }
    output.is_ok.then_some(output.text)
}

/// The waiting command `line` has ended in a way that says that the project serves.
pub fn serves_after(site: &Site, project: &mut Project, line: &str) {
    if let Err((check, text)) = retry(GRACE, || project.probe(site)) {
        let check = if check == Check::Serves { Check::Truth } else { check };
        site.journal.fail(&project.name, check, format!("after swarm {line}: {text}"));
    }
}

/// Runs a waiting command, which must succeed and leave the project serving.
pub fn waits(site: &Site, project: &mut Project, caller: &Caller, line: &str) {
    if succeeds(site, caller, line).is_some() {
        serves_after(site, project, line);
    }
}

/// What protects a project at one moment.
pub struct Protection {
    /// Its volumes in each of [`Self::LISTS`].
    volumes: [BTreeSet<String>; 2],
    /// What its services publish to other hosts.
    ports: BTreeSet<u64>,
}

impl Protection {
    const LISTS: [&str; 2] = ["backup ls", "volume standbys"];

    pub fn of(site: &Site, project: &Project) -> Self {
        let run = |line: &str| site.run_unrecorded(&Caller::default(), line).text;
        let listed = |line| {
            let text = run(line);
            let table = text.split(NO_BACKUP).next().unwrap_or_default();
            let is_listed = |volume: &String| table.split([' ', ',', '\n']).any(|word| word == volume);
            project.checkout.stores.iter().filter_map(|store| project.volume(store)).filter(is_listed).collect()
        };
        let services = run(&format!("stack services -q {}", project.name));
        let services: Vec<Value> =
            serde_json::from_str(&run(&format!("service inspect {services}"))).expect("a list of services");
        let ports = services.iter().filter_map(|service| service["Spec"]["EndpointSpec"]["Ports"].as_array()).flatten();
        let public =
            ports.filter(|port| port["HostIP"] != "127.0.0.1").filter_map(|port| port["PublishedPort"].as_u64());
        Self { volumes: Self::LISTS.map(listed), ports: public.collect() }
    }

    /// `line` has succeeded without `--accept`, so all of it must still be there, with the project's rows and guards.
    pub fn outlives(&self, site: &Site, project: &mut Project, line: &str) {
        serves_after(site, project, line);
        let now = Self::of(site, project);
        let fail =
            |text: String| site.journal.fail(&project.name, Check::Protection, format!("after swarm {line}: {text}"));
        for (list, (before, after)) in Self::LISTS.iter().zip(self.volumes.iter().zip(&now.volumes)) {
            before.difference(after).for_each(|volume| fail(format!("swarm {list} no longer has {volume}")));
        }
        now.ports.difference(&self.ports).for_each(|port| fail(format!("port {port} is published")));
    }
}

pub fn keeps_tasks(site: &Site, project: &Project, before: &BTreeSet<String>, cause: &str) {
    let gone: Vec<_> = before.difference(&project.tasks(site)).cloned().collect();
    if !gone.is_empty() {
        site.journal.fail(&project.name, Check::Unchanged, format!("{cause} replaced {}", gone.join(", ")));
    }
}

pub fn deploy_changes_nothing(site: &Site, project: &Project, caller: &Caller) {
    let before = project.tasks(site);
    let Some(text) = succeeds(site, caller, &project.deploy_line(caller)) else { return };
    keeps_tasks(site, project, &before, "an unchanged deploy");
    if !text.contains("No changes") {
        site.journal.fail(&project.name, Check::Unchanged, "an unchanged deploy has changes".into());
    }
}

fn names(problem: &Value, name: &str) -> bool {
    ["Name", "Message"].iter().any(|field| problem[field].as_str().is_some_and(|text| text.contains(name)))
}

/// While a host is away, the status must name it, and each project that does not serve.
pub fn outage_is_reported(site: &Site, projects: &mut [Project], host: u8) {
    let is_down = |problem: &Value| {
        problem["Kind"] == "node" && problem["Severity"] == "critical" && names(problem, &site.hostname(host))
    };
    if retry(RECOVERY_LIMIT, || site.problems().iter().any(is_down).then_some(()).ok_or(())).is_err() {
        site.journal.fail("", Check::Truth, format!("the status does not say that host {host} is down"));
    }
    each(projects, |project| {
        let is_named = |name: &str| site.problems().iter().any(|problem| names(problem, name));
        if let Err((_, text)) =
            retry(RECOVERY_LIMIT, || if is_named(&project.name) { Ok(()) } else { project.probe(site) })
        {
            site.journal.fail(&project.name, Check::Truth, format!("the status is silent, although {text}"));
        }
        page::verdict_is_true(site, project);
    });
}

/// The commands that a problem advises, as far as they can be typed and change something.
fn advice(problem: &Value) -> Vec<String> {
    ["Message", "Remedy"]
        .into_iter()
        .flat_map(|field| commands_in(problem[field].as_str().unwrap_or_default()))
        .collect()
}

fn commands_in(text: &str) -> Vec<String> {
    let commands = text.split('"').filter_map(|text| Some(text.strip_prefix("swarm ")?.replace("TARGET", TARGET)));
    let is_placeholder = |word: &str| word.chars().all(|c| c.is_ascii_uppercase());
    let only_reads =
        |word: &str| ["ps", "ls", "logs", "info", "inspect", "doctor", "status", "standbys"].contains(&word);
    commands.filter(|line| !line.split(' ').any(|word| is_placeholder(word) || only_reads(word))).collect()
}

/// The commands for the migrations that a restore or a release says it does not run.
pub fn migrations_in(output: &str) -> Vec<String> {
    output.lines().filter(|line| line.contains("does not run again")).flat_map(commands_in).collect()
}

/// An administrator who follows the status.
#[derive(Default)]
struct Operator {
    /// Since when each command has been advised.
    advised: BTreeMap<String, Instant>,
    done: BTreeSet<String>,
    /// The migrations that its commands warned of. They can run once the services are back.
    afterwards: BTreeSet<String>,
}

impl Operator {
    /// Runs the next command of each problem that lasts. Returns whether there was one.
    fn act(&mut self, site: &Site, problems: &[Value]) -> bool {
        problems.iter().for_each(|problem| site.journal.check_advice("", &problem.to_string()));
        let next =
            problems.iter().filter_map(|problem| advice(problem).into_iter().find(|line| !self.done.contains(line)));
        let since = |line: String| (line.clone(), self.advised.get(&line).copied().unwrap_or_else(Instant::now));
        self.advised = next.map(since).collect();
        let count = self.done.len();
        for (line, since) in &self.advised {
            // A node's remedy is for a host that is gone for good, which the administrator knows at once.
            let is_due = match line.starts_with("node ") {
                true => {
                    site.live.len() < site.cluster.hosts.len()
                        && site.live.iter().all(|host| !line.contains(&site.cluster.node_id(*host)))
                }
                false => since.elapsed() >= ADVICE_DELAY,
            };
            if is_due {
                let output = site.run(&Caller::default(), line);
                self.afterwards.extend(migrations_in(&output.text));
                self.done.insert(line.clone());
            }
        }
        if self.advised.is_empty() {
            for line in std::mem::take(&mut self.afterwards) {
                site.run(&Caller::default(), &line);
                self.done.insert(line);
            }
        }
        self.done.len() > count
    }
}

/// Waits until all projects serve and the status is green, and follows its advice meanwhile.
pub fn recovers(site: &Site, projects: &mut [Project]) {
    let (mut operator, mut since, mut noted) = (Operator::default(), Instant::now(), String::new());
    let (probes, problems) = loop {
        let (probes, mut problems) = (each(projects, |project| project.probe(site)), site.problems());
        // That is true until the other hosts are replaced.
        problems.retain(|problem| site.live.len() > 1 || !names(problem, "no standby yet: no other node"));
        let limit =
            if problems.iter().any(|problem| problem["Kind"] == "backup") { BACKUP_LIMIT } else { RECOVERY_LIMIT };
        if problems.is_empty() && probes.iter().all(Result::is_ok) || since.elapsed() > limit {
            break (probes, problems);
        }
        let status: String = problems.iter().map(|problem| format!("\n  {}", describe(problem))).collect();
        if status != std::mem::replace(&mut noted, status.clone()) {
            site.journal.note(&format!("status:{status}"));
        }
        if operator.act(site, &problems) {
            since = Instant::now();
        }
        std::thread::sleep(POLL_INTERVAL);
    };
    for (project, probe) in projects.iter_mut().zip(probes) {
        let problem = problems.iter().find(|problem| names(problem, &project.name)).map(describe);
        project.is_broken = probe.is_err() || problem.is_some();
        let fail = |check, text| site.journal.fail(&project.name, check, text);
        // Only data without a backup may have to be given up.
        let is_saved = project.checkout.stores.iter().all(|store| project.is_backed_up(store));
        let mut released = operator.done.iter().filter_map(|line| line.strip_prefix("volume release "));
        if let Some(volume) = released.find(|volume| volume.starts_with(&project.name) && is_saved) {
            fail(Check::Advice, format!("the status advises giving up {volume}, although no data is lost"));
        }
        match (&probe, problem) {
            (Ok(()), None) => {}
            (Ok(()), Some(problem)) => fail(Check::Truth, format!("it serves, but the status has {problem}")),
            (Err(_), Some(problem)) => fail(Check::Advice, format!("no remedy helps with {problem}")),
            (Err((_, text)), None) => fail(Check::Truth, format!("the status is silent, although {text}")),
        }
        probe.unwrap_or_else(|(check, text)| fail(check, text));
    }
    if let Some(other) = problems.iter().find(|problem| !projects.iter().any(|project| names(problem, &project.name))) {
        site.journal.fail("", Check::Advice, format!("no remedy helps with {}", describe(other)));
    }
}

fn describe(problem: &Value) -> String {
    let [kind, name, message, remedy] =
        ["Kind", "Name", "Message", "Remedy"].map(|field| problem[field].as_str().unwrap_or_default());
    format!("{kind} {name}: {message} ({remedy})")
}

/// All checks.
pub fn check(site: &Site, projects: &mut [Project]) {
    recovers(site, projects);
    each(projects, |project| {
        if !project.is_broken {
            // The worker and the scheduled job must report again.
            let access = project.access(site);
            if let Err(text) = access.ask(site.cluster.host(site.manager()).address, access.ports[0], "forget") {
                site.journal.fail(&project.name, Check::Serves, text);
            }
            deploy_changes_nothing(site, project, &project.developer);
            serves_after(site, project, "deploy");
            backups_go_on(site, project);
            page::verdict_is_true(site, project);
            page::history_is_kept(site, project);
        }
        if let Some(breach) = lock(&project.client).breach.take() {
            site.journal.fail(&project.name, Check::Guards, breach);
        }
    });
}

fn backups_go_on(site: &Site, project: &Project) {
    let lists = |line: &str, wanted: &[String]| {
        let listed = site.run_unrecorded(&Caller::default(), line).text;
        if let Some(missing) = wanted.iter().find(|name| !listed.contains(*name)) {
            site.journal.fail(&project.name, Check::Guards, format!("swarm {line} lacks {missing}"));
        }
    };
    let volumes = project.backed_up_volumes();
    let Some(first) = volumes.first() else { return };
    lists("backup ls", &volumes);
    lists(&format!("volume snapshots {first}"), &project.snapshots);
}
