//! Turns the outcome of a job, or a user's request, into a write: renewal times and back-off.

use super::{Job, Source, Work};
use crate::model::*;
use crate::spec::Refusal;
use crate::store::{Change, Object, ObjectRef, Precondition, Txn, View};
use crate::{CertificateId, WallTime};
use std::time::Duration;

const MINUTE: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_secs(3600);
const DAY: Duration = Duration::from_secs(24 * 3600);

/// Back-off while the CA cannot be reached: it doubles from the first value to the second.
const OUTAGE_BACKOFF: (Duration, Duration) = (Duration::from_secs(5), MINUTE.saturating_mul(10));
/// Minutes of back-off after each rejection. Let's Encrypt allows five failed validations of a name in an hour.
const REJECTION_BACKOFF: [u32; 6] = [2, 10, 30, 60, 180, 360];
/// The longest `Retry-After` that is believed.
pub(super) const RETRY_AFTER_MAX: Duration = DAY.saturating_mul(7);
/// No certificate is renewed sooner, whatever its dates.
const RENEW_AFTER_MIN: Duration = Duration::from_secs(10);
/// Between requests for renewal information, if the CA names no interval.
const ADVICE_INTERVAL: Duration = HOUR.saturating_mul(6);
/// Characters of an error. Much of it is the CA's text.
const MESSAGE_MAX: usize = 2000;

/// The result of a [`Job`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    Ca(RouteCa),
    Account(AcmeAccount),
    Ordered(AcmeOrder),
    Issued(CertifiedKey),
    /// The CA's renewal window and when to ask again, if it gave them.
    Advice {
        window: Option<(WallTime, WallTime)>,
        again: Option<Duration>,
    },
    Failed(Fault),
}

/// Why a job failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    pub kind: FaultKind,
    /// The cause and the remedy.
    pub message: String,
    pub retry_after: Option<Duration>,
    /// See [`IssueFailure::is_unvalidated`].
    pub is_unvalidated: bool,
}

impl Fault {
    /// One without `Retry-After`.
    pub fn new(kind: FaultKind, message: impl Into<String>) -> Self {
        Self { kind, message: message.into(), retry_after: None, is_unvalidated: false }
    }
}

/// What a [`Fault`] means for the next attempt. An open order is kept unless said otherwise.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultKind {
    /// It may pass by itself, and trying again costs nothing.
    Outage,
    Rejected,
    /// The order can never be completed, and is dropped.
    OrderEnded,
    /// The CA does not know the account, which is dropped with the order.
    AccountGone,
}

/// Creates or replaces the object, provided that it is still as in `view`.
pub(super) fn put(view: &View, object: Object, txn: &mut Txn) {
    let reference = object.object_ref();
    match view.meta(reference) {
        Some(meta) => {
            txn.preconditions.push(Precondition::Version(reference, meta.version));
            txn.changes.push(Change::Replace(object));
        }
        None => txn.changes.push(Change::Create(object)),
    }
}

/// The write for a job's outcome. A failure never touches the certificate that is served.
pub fn record(view: &View, job: &Job, outcome: Outcome, now: WallTime) -> Txn {
    let old_issuers = view.issuers().map(|issuers| (**issuers).clone()).unwrap_or_default();
    let old = view.certificate(CertificateId::of(&job.host));
    let old = old.map_or_else(|| RouteCertificate::new(&job.host), |old| (**old).clone());
    let (mut issuers, mut new) = (old_issuers.clone(), old.clone());
    match outcome {
        Outcome::Ca(ca) => {
            issuers.ca.get_or_insert(ca);
            issuers.failure.take_if(|failure| failure.attempt == job.source.attempt());
        }
        Outcome::Account(account) => (issuers.account, issuers.failure) = (Some(account), None),
        Outcome::Ordered(order) => new.order = Some(order),
        Outcome::Issued(certified) => {
            new.issued = Some(issued(certified, &job.source, now));
            (new.order, new.failure, new.forced) = (None, None, false);
        }
        Outcome::Advice { window, again } => {
            if let Some(issued) = &mut new.issued {
                issued.advice_at = Some(now + again.map_or(ADVICE_INTERVAL, |again| again.clamp(MINUTE, DAY)));
                issued.renew_at = window.map(|window| advised(issued, window, old.id)).or(issued.renew_at);
            }
        }
        Outcome::Failed(fault) if job.subject() == ObjectRef::Issuers => {
            issuers.failure = Some(back_off(view, &old_issuers.failure, &job.source, &fault, now));
            issuers.account.take_if(|_| fault.kind == FaultKind::AccountGone);
        }
        Outcome::Failed(fault) => {
            new.failure = Some(back_off(view, &old.failure, &job.source, &fault, now));
            new.order.take_if(|_| matches!(fault.kind, FaultKind::OrderEnded | FaultKind::AccountGone));
            if let Work::Order { account: used, .. }
            | Work::Complete { account: used, .. }
            | Work::Delegate { account: used, .. } = &job.work
            {
                issuers.account.take_if(|account| fault.kind == FaultKind::AccountGone && account.key == used.key);
            }
        }
    }
    let mut txn = Txn { wall: now, ..Txn::default() };
    if issuers != old_issuers {
        put(view, issuers.into(), &mut txn);
    }
    if new != old {
        put(view, new.into(), &mut txn);
    }
    txn
}

fn issued(certified: CertifiedKey, source: &Source, now: WallTime) -> IssuedCertificate {
    let two_thirds = certified.not_before + certified.not_after.since(certified.not_before) / 3 * 2;
    // A backdated certificate, or a clock that is ahead, must not cause one order after another.
    let earliest = now + (certified.not_after.since(now) / 2).max(RENEW_AFTER_MIN);
    IssuedCertificate {
        origin: source.origin(),
        obtained: now,
        renew_at: (!matches!(source, Source::Secrets { .. })).then_some(two_thirds.max(earliest)),
        advice_at: matches!(source, Source::Acme(_)).then_some(now),
        certified,
    }
}

/// A time in the CA's window that depends on the host name, so that renewals are spread and all leaders agree.
fn advised(issued: &IssuedCertificate, (start, end): (WallTime, WallTime), id: CertificateId) -> WallTime {
    let life = issued.certified.not_after.since(issued.obtained);
    let chosen = start + end.since(start) / 256 * u32::from(id.to_bytes()[0]);
    let earliest = issued.obtained + (life / 3).clamp(RENEW_AFTER_MIN, HOUR);
    chosen.min(issued.obtained + life / 10 * 9).max(earliest)
}

fn back_off(view: &View, last: &Option<IssueFailure>, source: &Source, fault: &Fault, now: WallTime) -> IssueFailure {
    let (mut outages, mut rejections) = source.failed(last, now).map_or((0, 0), |last| (last.outages, last.rejections));
    let delay = match fault.kind {
        FaultKind::Outage | FaultKind::AccountGone => {
            outages = outages.saturating_add(1);
            OUTAGE_BACKOFF.0.saturating_mul(2u32.saturating_pow(outages - 1)).min(OUTAGE_BACKOFF.1)
        }
        FaultKind::Rejected | FaultKind::OrderEnded => {
            rejections = rejections.saturating_add(1);
            MINUTE * REJECTION_BACKOFF[(rejections as usize).min(REJECTION_BACKOFF.len()) - 1]
        }
    };
    let not_before = fault.retry_after.map(|wait| now + wait.min(RETRY_AFTER_MAX));
    let message = fault.message.chars().take(MESSAGE_MAX).map(|c| if c.is_control() { ' ' } else { c }).collect();
    let retry_at = (now + delay).max(not_before.unwrap_or_default());
    let is_unvalidated = fault.is_unvalidated && crate::feature::level(view) >= 5;
    IssueFailure { attempt: source.attempt(), message, outages, rejections, retry_at, not_before, is_unvalidated }
}

/// Ends a host name's back-off. With `force`, a certificate that is not due is replaced too.
pub fn renew(view: &View, host: &str, force: bool, now: WallTime) -> Result<Txn, Refusal> {
    let (_, route) = view
        .routes_of_host(host)
        .next()
        .ok_or_else(|| Refusal::NotFound(format!("no route has the host name {host:?}: see \"swarm route ls\"")))?;
    let source = Source::of(view, host, &route.tls)
        .ok_or_else(|| Refusal::Invalid(format!("{host} has no certificate: its routes have tls: off")))?;
    let mut issuers = view.issuers().map(|issuers| (**issuers).clone()).unwrap_or_default();
    let old = view.certificate(CertificateId::of(host));
    let mut new = old.map_or_else(|| RouteCertificate::new(host), |old| (**old).clone());
    let end_backoff = |failure: &mut Option<IssueFailure>| {
        let is_in_force = source.failed(failure, now).is_some();
        let Some(failure) = failure.as_mut().filter(|_| is_in_force) else { return Ok(false) };
        if let Some(not_before) = failure.not_before.filter(|not_before| *not_before > now) {
            let minutes = not_before.since(now).as_secs().div_ceil(60);
            return Err(Refusal::NotNow(format!(
                "cannot request a certificate for {host} now: the CA asked to wait {minutes} min more; the request is \
                 repeated automatically"
            )));
        }
        failure.retry_at = WallTime(0);
        Ok(true)
    };
    let mut txn = Txn { wall: now, ..Txn::default() };
    if end_backoff(&mut issuers.failure)? {
        put(view, issuers.into(), &mut txn);
    }
    let failed = end_backoff(&mut new.failure)?;
    // Some CAs never end an order that they cannot validate. One that is about to be issued is kept.
    let is_stuck = new.failure.as_ref().is_some_and(|failure| failed && failure.is_unvalidated);
    new.order.take_if(|_| is_stuck);
    let current = new.issued.as_ref().filter(|issued| issued.origin == source.origin());
    match current.map(|issued| issued.renew_at) {
        Some(None) => {
            return Err(Refusal::Invalid(format!(
                "the certificate of {host} comes from a secret: update the secret to replace it"
            )));
        }
        Some(Some(at)) if at > now && !force && !failed && txn.changes.is_empty() => {
            return Err(Refusal::Invalid(format!(
                "the certificate of {host} is valid and not due for renewal: use --force to replace it anyway"
            )));
        }
        Some(_) => new.forced |= force,
        None => {}
    }
    put(view, new.into(), &mut txn);
    Ok(txn)
}
