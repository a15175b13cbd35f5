//! Decides which jobs are due and which records to collect. A pass is O(host names).

use super::record::put;
use super::source::{ACME, Source, wanted};
use crate::model::{AcmeAccount, AcmeOrder, Issuers, RouteCa, RouteCertificate, Secret};
use crate::store::{Change, ObjectRef, Precondition, Txn, View};
use crate::{CertificateId, WallTime};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Jobs at a time that talk to the CA. As many again may run that do not, so a slow CA delays no other source.
pub(super) const JOBS_MAX: usize = 8;
/// An ACME certificate outlives its last route by the period of Let's Encrypt's limit on duplicates.
pub(super) const KEEP_UNUSED: Duration = Duration::from_secs(7 * 24 * 3600);
/// Unused records that are kept; the oldest go first.
const UNUSED_MAX: usize = 5000;
/// Records changed in one transaction.
const CHANGES_MAX: usize = 32;

/// One step towards a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Job {
    pub host: String,
    pub source: Source,
    pub work: Work,
}

/// What a [`Job`] does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Work {
    /// Read and validate the source's secrets.
    Load,
    CreateCa,
    Sign(RouteCa),
    CreateAccountKey,
    /// Register the account, or if it is registered, update its contact.
    Register(AcmeAccount),
    /// Place an order. `replaces` is the chain that is renewed.
    Order {
        account: AcmeAccount,
        replaces: Option<String>,
    },
    /// Take an order from whatever state it has at the CA to its certificate.
    Complete {
        account: AcmeAccount,
        order: AcmeOrder,
    },
    /// Have lego obtain a wildcard certificate by DNS-01. `variables` is the provider's secret, if it exists.
    Delegate {
        account: AcmeAccount,
        variables: Option<Arc<Secret>>,
    },
    /// Ask when to renew the chain.
    Advice {
        account: AcmeAccount,
        chain: String,
    },
}

impl Job {
    /// The object that its outcome is written to. One job runs for each at a time.
    pub fn subject(&self) -> ObjectRef {
        match self.work {
            Work::CreateCa | Work::CreateAccountKey | Work::Register(_) => ObjectRef::Issuers,
            Work::Load
            | Work::Sign(_)
            | Work::Order { .. }
            | Work::Complete { .. }
            | Work::Delegate { .. }
            | Work::Advice { .. } => ObjectRef::Certificate(CertificateId::of(&self.host)),
        }
    }

    fn is_acme(&self) -> bool {
        matches!(self.source, Source::Acme(_))
    }

    /// Lowest first: open orders are finished before more are placed, and first certificates precede renewals.
    fn rank(&self) -> u8 {
        match self.work {
            Work::Order { replaces: None, .. } => 1,
            Work::Order { .. } => 2,
            Work::Advice { .. } => 3,
            _ => 0,
        }
    }
}

/// The result of [`plan`].
#[derive(Debug, Default)]
pub struct Plan {
    /// Marks records as used or unused, and deletes old ones. It must be committed before the jobs start.
    pub txn: Txn,
    pub jobs: Vec<Job>,
    /// When something becomes due without a change of the store.
    pub wake_at: Option<WallTime>,
}

impl Plan {
    fn is_due(&mut self, at: WallTime, now: WallTime) -> bool {
        if at > now {
            self.wake_at = Some(self.wake_at.map_or(at, |other| other.min(at)));
        }
        at <= now
    }
}

/// What to do besides the jobs that are `running`, by subject.
pub fn plan(view: &View, running: &BTreeMap<ObjectRef, Job>, now: WallTime) -> Plan {
    let mut plan = Plan::default();
    let wanted = wanted(view);
    collect(view, &wanted, now, &mut plan);

    let issuers = view.issuers().map(|issuers| (**issuers).clone()).unwrap_or_default();
    let mut due = Vec::new();
    for (host, source) in wanted {
        let record = view.certificate(CertificateId::of(host)).map(|record| &**record);
        let steps = [next(record, &source, &issuers, now), next_contact(&source, &issuers, now)];
        for (at, work) in steps.into_iter().flatten() {
            if plan.is_due(at, now) {
                let work = match (work, &source) {
                    (Work::Order { account, .. }, Source::Acme(settings)) if host.starts_with("*.") => {
                        Work::Delegate { account, variables: view.secret_by_name(&settings.dns.secret).cloned() }
                    }
                    (work, _) => work,
                };
                due.push(Job { host: host.to_owned(), source: source.clone(), work });
            }
        }
    }
    due.sort_by_key(Job::rank);
    for job in due {
        let alike = running.values().chain(&plan.jobs).filter(|other| other.is_acme() == job.is_acme()).count();
        if alike < JOBS_MAX {
            let subject = job.subject();
            if !running.contains_key(&subject) && plan.jobs.iter().all(|other| other.subject() != subject) {
                plan.jobs.push(job);
            }
        }
    }
    plan
}

const AT_ONCE: WallTime = WallTime(0);

/// The account, if it is of the source's directory.
fn account<'a>(source: &Source, issuers: &'a Issuers) -> Option<&'a AcmeAccount> {
    let Source::Acme(settings) = source else { return None };
    issuers.account.as_ref().filter(|account| account.directory == settings.directory())
}

/// A changed contact is sent by itself, so that a CA that rejects it still renews.
fn next_contact(source: &Source, issuers: &Issuers, now: WallTime) -> Option<(WallTime, Work)> {
    let (Source::Acme(settings), account) = (source, account(source, issuers)?) else { return None };
    (!account.url.is_empty() && account.email != settings.email).then(|| {
        let at = source.failed(&issuers.failure, now).map_or(AT_ONCE, |failure| failure.retry_at);
        (at, Work::Register(account.clone()))
    })
}

/// A host's next step and its time.
fn next(
    record: Option<&RouteCertificate>,
    source: &Source,
    issuers: &Issuers,
    now: WallTime,
) -> Option<(WallTime, Work)> {
    let origin = source.origin();
    let current = record.and_then(|record| record.issued.as_ref()).filter(|issued| issued.origin == origin);
    // Clients reject what a leader signed while its clock was ahead. An ACME CA has a clock of its own.
    let current = current.filter(|issued| *source != Source::Internal || issued.certified.not_before <= now);
    let account = account(source, issuers);
    let order = record.and_then(|record| record.order.as_ref());
    let order = order.filter(|order| account.is_some_and(|account| account.url == order.account));
    let needed_at = match current {
        Some(issued) if order.is_none() && record.is_some_and(|record| !record.forced) => issued.renew_at?,
        Some(_) | None => AT_ONCE,
    };
    let after = |failure| source.failed(failure, now).map_or(needed_at, |failure| failure.retry_at.max(needed_at));
    let (at, issuers_at) = (record.map_or(needed_at, |record| after(&record.failure)), after(&issuers.failure));
    Some(match (source, &issuers.ca, account) {
        (Source::Secrets { .. }, ..) => (at, Work::Load),
        (Source::Internal, None, _) => (issuers_at, Work::CreateCa),
        (Source::Internal, Some(ca), _) => (at, Work::Sign(ca.clone())),
        (Source::Acme(_), _, None) => (issuers_at.max(at), Work::CreateAccountKey),
        (Source::Acme(_), _, Some(account)) if account.url.is_empty() => (issuers_at, Work::Register(account.clone())),
        (Source::Acme(_), _, Some(account)) => {
            let (account, chain) = (account.clone(), current.map(|issued| issued.certified.chain.clone()));
            let advice_at = current.and_then(|issued| issued.advice_at).filter(|advice_at| *advice_at < needed_at);
            match (order, advice_at, chain) {
                (Some(order), ..) => (at, Work::Complete { account, order: order.clone() }),
                (None, Some(advice_at), Some(chain)) => (advice_at, Work::Advice { account, chain }),
                (None, _, replaces) => (at, Work::Order { account, replaces }),
            }
        }
    })
}

/// Only what came from an ACME CA is kept without a route. The rest costs nothing to make again, and a stack's secret
/// must not serve whoever takes the name next.
fn collect(view: &View, wanted: &BTreeMap<&str, Source>, now: WallTime, plan: &mut Plan) {
    let mut unused = Vec::new();
    let mut changed = Vec::new();
    for record in view.certificates() {
        match (wanted.contains_key(record.host.as_str()), record.unused_since) {
            (true, None) => {}
            (true, Some(_)) => {
                changed.push((record, Some(RouteCertificate { unused_since: None, ..(**record).clone() })))
            }
            (false, Some(since)) => unused.push((since, record)),
            (false, None) => {
                let mut kept = RouteCertificate { unused_since: Some(now), ..(**record).clone() };
                kept.issued.take_if(|issued| !issued.origin.starts_with(ACME));
                kept.failure.take_if(|failure| !failure.attempt.starts_with(ACME));
                let is_empty = kept.issued.is_none() && kept.order.is_none() && kept.failure.is_none();
                changed.push((record, (!is_empty).then_some(kept)));
            }
        }
    }
    unused.sort_by_key(|(since, _)| std::cmp::Reverse(*since));
    for (newer, (since, record)) in unused.into_iter().enumerate() {
        if newer >= UNUSED_MAX || plan.is_due(since + KEEP_UNUSED, now) {
            changed.push((record, None));
        }
    }
    for (old, new) in changed.into_iter().take(CHANGES_MAX) {
        match new {
            Some(new) => put(view, new.into(), &mut plan.txn),
            None => {
                let reference = ObjectRef::Certificate(old.id);
                plan.txn.preconditions.push(Precondition::Version(reference, old.meta.version));
                plan.txn.changes.push(Change::Delete(reference));
            }
        }
    }
}
