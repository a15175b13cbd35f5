//! The verdict on a stack.

use super::super::progress::{self, State};
use super::super::replicas;
use super::{Judge, Status, Tone};
use crate::WallTime;
use crate::model::{Outcome, Service, stack_of};
use crate::store::View;
use std::collections::BTreeMap;

/// What a stack's verdict needs to know of one of its services.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    pub name: String,
    pub status: Status,
    /// It is meant to keep running, unlike a job or a completed migration.
    pub is_lasting: bool,
    pub is_stopped: bool,
    pub up: u64,
    pub wanted: u64,
}

impl Member {
    pub fn new(view: &View, service: &Service, state: State, status: Status) -> Self {
        let (up, wanted) = replicas(view, service);
        let is_lasting = !service.spec.mode.is_job() && state != State::Completed;
        Self { name: service.spec.name.clone(), status, is_lasting, is_stopped: service.stopped.is_some(), up, wanted }
    }
}

/// The name of the stack whose verdict the service counts for. A one-off command is no part of its stack.
pub fn member_of(service: &Service) -> Option<&str> {
    stack_of(&service.spec.labels).filter(|_| !service.removing && service.spec.task.one_off.is_none())
}

impl Judge {
    pub fn stack(&self, view: &View, name: &str, members: &[&Member]) -> Status {
        let newest = view.stack_by_name(name).and_then(|stack| stack.revisions.first());
        let is_releasing = newest.is_some_and(|revision| revision.outcome() == Some(Outcome::InProgress));
        self.settle(of_members(members, is_releasing), self.stacks.get(name))
    }

    /// The verdicts on all stacks that have services, by name.
    pub fn stacks<'a>(&self, view: &'a View, now: WallTime) -> BTreeMap<&'a str, Status> {
        let mut by_stack = BTreeMap::<&str, Vec<Member>>::new();
        for service in view.services() {
            let Some(stack) = member_of(service).filter(|stack| !view.is_trial(stack)) else { continue };
            let progress = progress::of_service(view, service, None, now);
            let status = self.service(view, service, &progress, now);
            by_stack.entry(stack).or_default().push(Member::new(view, service, progress.state, status));
        }
        by_stack.iter().map(|(name, members)| (*name, self.stack(view, name, &Vec::from_iter(members)))).collect()
    }
}

fn of_members(members: &[&Member], is_releasing: bool) -> Status {
    let lasting: Vec<&Member> = members.iter().copied().filter(|member| member.is_lasting).collect();
    // A job that is at work is no change to the application.
    let counts = |member: &&&Member| member.is_lasting || lasting.is_empty() || member.status.tone <= Tone::Warn;
    let Some(worst) = members.iter().filter(counts).min_by_key(|member| (member.status.tone, &member.name)) else {
        return Tone::Neutral.labelled("empty");
    };
    let reason = match worst.status.reason.as_str() {
        "" => format!("service {}: {}", worst.name, worst.status.label),
        reason => format!("service {}: {reason}", worst.name),
    };
    let stopped: Vec<&str> = lasting.iter().filter(|it| it.is_stopped).map(|it| it.name.as_str()).collect();
    match worst.status.tone {
        Tone::Bad if lasting.iter().all(|member| member.up == 0) => Tone::Bad.labelled("down").because(reason),
        Tone::Bad => Tone::Bad.labelled("failing").because(reason),
        Tone::Warn => Tone::Warn.labelled("warning").because(reason),
        Tone::Info if is_releasing => Tone::Info.labelled("releasing").because(reason),
        Tone::Info => worst.status.clone().because(reason),
        _ if !stopped.is_empty() && stopped.len() == lasting.len() => Tone::Neutral.labelled("stopped"),
        _ if is_releasing => Tone::Info.labelled("releasing"),
        _ if !stopped.is_empty() => {
            Tone::Neutral.labelled("partly stopped").because(format!("stopped: {}", stopped.join(", ")))
        }
        Tone::Ok | Tone::Neutral => worst.status.clone().because(""),
    }
}
