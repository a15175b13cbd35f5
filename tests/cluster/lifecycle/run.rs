//! Takes the projects of a plan through its events, and keeps the results.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Instant;

use rand::RngExt as _;
use rand::rngs::StdRng;

use super::checker::{self, each, keeps_tasks};
use super::events::{self, Act, EVENTS, UPGRADE};
use super::known::KNOWN;
use super::project::Project;
use super::site::{HOSTS, Site};
use crate::harness::{Probe as _, SWARM};

pub struct Plan {
    /// The traits of each.
    pub projects: Vec<Vec<&'static str>>,
    pub events: Vec<&'static str>,
    pub binary: PathBuf,
    /// The hosts start with the last release, as they also do before [`UPGRADE`].
    pub starts_with_release: bool,
    /// Without it, an event of a host strikes the data of all projects.
    pub random: Option<StdRng>,
    /// No event starts after it.
    pub deadline: Option<Instant>,
}

#[derive(Default)]
pub struct Results {
    /// By trait and event: whether a project with the trait passed all checks.
    pub pairs: BTreeMap<(&'static str, &'static str), bool>,
    /// The causes of known failures, with the events in which they occurred.
    pub known: BTreeSet<(&'static str, &'static str)>,
    pub unknown: Vec<String>,
}

impl Results {
    pub fn assert_only_known_failures(&self) {
        assert!(self.unknown.is_empty(), "{} failures:\n{}", self.unknown.len(), self.unknown.join("\n"));
    }

    /// Takes the failures of an event from the journal. `struck` are the projects that it happened to.
    fn record(&mut self, site: &Site, projects: &[Project], event: &'static str, struck: &[String]) {
        let pending = site.journal.take();
        for project in projects.iter().map(Some).chain([None]) {
            let (name, traits) = project.map_or(("", &[][..]), |project| (project.name.as_str(), &project.traits[..]));
            let failures: Vec<_> = pending.failures.iter().filter(|failure| failure.project == name).collect();
            let count = self.unknown.len();
            for failure in &failures {
                let line = format!("{event}: {name} {:?}: {}", failure.check, failure.text);
                let known: Vec<_> = KNOWN.iter().filter(|known| known.covers(traits, event, failure)).collect();
                println!("  {} {line}", if known.is_empty() { "FAILED" } else { "known" });
                self.unknown.extend(known.is_empty().then_some(line));
                self.known.extend(known.iter().map(|known| (known.cause, event)));
            }
            if self.unknown.len() > count {
                project.inspect(|project| {
                    println!("    TRAITS=\"{}\"\n    {}", traits.join(" "), project.checkout.compose)
                });
                let commands = pending.commands.iter().filter(|(of, _)| of == name || of.is_empty());
                commands.flat_map(|(_, text)| text.lines()).for_each(|line| println!("    {line}"));
            }
            for one in traits.iter().filter(|_| struck.iter().any(|other| other == name)) {
                *self.pairs.entry((one, event)).or_default() |= failures.is_empty();
            }
        }
    }
}

impl Plan {
    /// Traits and events are separated by spaces.
    pub fn fixed(projects: &[&'static str], events: &'static str) -> Self {
        let projects = projects.iter().map(|traits| traits.split_whitespace().collect()).collect();
        Self {
            projects,
            events: events.split_whitespace().collect(),
            binary: SWARM.into(),
            starts_with_release: false,
            random: None,
            deadline: None,
        }
    }

    pub fn run(mut self) -> Results {
        let find = |name: &&str| {
            *EVENTS.iter().find(|(known, _)| known == name).unwrap_or_else(|| panic!("no event is named {name}"))
        };
        let events: Vec<_> = self.events.iter().map(find).collect();
        assert!(!self.events.iter().skip(1).any(|name| *name == UPGRADE), "{UPGRADE} can only be the first event");
        let is_old = self.starts_with_release || self.events.contains(&UPGRADE);
        let first = if is_old { crate::release::latest_binary() } else { self.binary.clone() };
        let (started, mut site) = (Instant::now(), Site::start(&first, &self.binary));
        println!("all commands and their output: {}", site.journal.path.display());
        let (mut results, mut projects, mut numbers) = (Results::default(), Vec::new(), 1..);
        let mut wanted = std::mem::take(&mut self.projects);
        for (event, act) in events {
            if self.deadline.is_some_and(|deadline| Instant::now() > deadline) {
                break;
            }
            // New projects take their place, so that one failure does not hide the results of later events.
            wanted.extend(remove_broken(&site, &mut projects));
            replace_lost_hosts(&mut site, &mut projects);
            let mut new: Vec<_> = wanted
                .drain(..)
                .zip(&mut numbers)
                .map(|(traits, number)| Project::new(&site, number, &traits))
                .collect();
            new.iter().for_each(|project| println!("{}: {}", project.name, project.traits.join(" ")));
            each(&mut new, |project| events::deploy_as_administrator(&site, project));
            // One that never served would fail every event in the same way.
            each(&mut new, |project| project.is_broken = site.journal.has_failed(&project.name));
            let needs_backup = new.iter().any(|project| project.has("backups"));
            projects.append(&mut new);
            if needs_backup {
                events::back_up(&site, &mut projects);
            }
            results.record(&site, &projects, "set-up", &[]);
            remove_broken(&site, &mut projects);
            if projects.is_empty() {
                break;
            }

            println!("{:4} s: {event}", started.elapsed().as_secs());
            site.journal.note(&format!("== {event}"));
            let struck = self.strike(&mut site, &mut projects, act);
            checker::check(&site, &mut projects);
            results.record(&site, &projects, event, &struck);
        }
        results
    }

    /// Returns the names of the projects that the event happened to.
    fn strike(&mut self, site: &mut Site, projects: &mut [Project], act: Act) -> Vec<String> {
        let random = self.random.as_mut().map(|random| random.random::<u64>());
        let mut struck: Vec<_> = projects.iter().map(|project| project.name.clone()).collect();
        match act {
            Act::Project(act) => {
                let (mut acting, mut others) = projects.split_at_mut(projects.len() / 2);
                for _ in 0..2 {
                    let before = each(others, |project| project.tasks(site));
                    each(acting, |project| act(site, project, random.unwrap_or(0)));
                    others
                        .iter()
                        .zip(before)
                        .for_each(|(other, before)| keeps_tasks(site, other, &before, "another project"));
                    std::mem::swap(&mut acting, &mut others);
                }
            }
            Act::Host(act) => {
                let host = random.map_or_else(|| gather(site, projects), |random| HOSTS[random as usize % HOSTS.len()]);
                struck = projects.iter().filter(|it| it.data_host == host).map(|it| it.name.clone()).collect();
                site.journal.note(&format!("host {host} has the data of {struck:?}"));
                act(site, projects, host);
            }
            Act::Cluster(act) => act(site, projects),
        }
        struck
    }
}

/// Moves the data of all projects to one host, and returns that.
fn gather(site: &Site, projects: &mut [Project]) -> u8 {
    let host = projects.iter().find(|project| project.has("host-directory")).unwrap_or(&projects[0]).data_host;
    each(projects, |project| (project.data_host != host).then(|| events::move_data(site, project, host)));
    host
}

/// Returns their traits.
fn remove_broken(site: &Site, projects: &mut Vec<Project>) -> Vec<Vec<&'static str>> {
    let remove = |project: Project| {
        site.must(site.manager(), &format!("stack rm {}", project.name));
        project.traits
    };
    projects.extract_if(.., |project| project.is_broken).map(remove).collect()
}

fn replace_lost_hosts(site: &mut Site, projects: &mut [Project]) {
    let lost: Vec<_> = HOSTS.into_iter().filter(|host| !site.live.contains(host)).collect();
    for host in &lost {
        site.boot(*host);
        site.join(*host);
    }
    site.cluster.wait_all_vote(site.manager());
    if !lost.is_empty() {
        checker::recovers(site, projects);
    }
}
