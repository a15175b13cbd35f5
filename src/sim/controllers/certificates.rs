//! An ACME CA for the certificates of routes, and users who add routes and force renewals.

use super::{Executor, Leader, Progress, rewritten, send};
use crate::check::Checks;
use crate::mutate::Mutation;
use crate::world::World;
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::IteratorRandom;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use swarm_core::certificate::issuer::{Issuer, Request, Response};
use swarm_core::certificate::{self, Fault, FaultKind, Outcome, Work};
use swarm_core::control::{self, Refusal};
use swarm_core::controller::CallError;
use swarm_core::model::{AcmeAccount, AcmeOrder, CertifiedKey, LETS_ENCRYPT, Route, RouteTls};
use swarm_core::store::{Event, Object, Txn, View};
use swarm_core::{CertificateId, Sensitive, WallTime};

pub const ORDER_CONTINUED: &str = "a stored certificate order is continued until it yields its certificate";

/// A kind of message that scripts hold.
pub const FINALIZATION: &str = "an order to finalize";

const LIFETIME: Duration = Duration::from_secs(90 * 24 * 3600);

#[derive(Default)]
pub struct Jobs {
    /// The URLs of the orders that were open when the term began.
    inherited: Option<BTreeSet<String>>,
}

impl Executor for Jobs {
    type Controller = Issuer;

    fn execute(&mut self, world: &mut World, leader: Leader, request: Request) -> Progress<Response> {
        match request {
            Request::Publish(view) => Progress::Done(Response::Published { sequence: view.index() }),
            // The CA has no host, so the messages to it are addressed to the leader's own.
            Request::Run { job, now, .. } => {
                let kind = if matches!(job.work, Work::Complete { .. }) { FINALIZATION } else { "a request to the CA" };
                let node = world.hosts[leader.host].node;
                send(kind, node, move |world, _| Response::Finished(respond(job.work, world.number().to_string(), now)))
            }
        }
    }

    fn lost(error: CallError) -> Response {
        Response::Finished(Outcome::Failed(Fault::new(FaultKind::Outage, error.message)))
    }

    fn distort(&mut self, mutation: Mutation, view: View) -> View {
        if mutation != Mutation::ForgetOrder {
            return view;
        }
        let open = view.certificates().filter_map(|record| Some(record.order.as_ref()?.url.clone()));
        let inherited = self.inherited.get_or_insert_with(|| open.collect());
        rewritten(&view, |mut object| {
            if let Object::Certificate(record) = &mut object {
                Arc::make_mut(record).order.take_if(|order| inherited.contains(&order.url));
            }
            Some(object)
        })
    }
}

/// The CA never ends an order. A certificate's chain is the URL of its order.
fn respond(work: Work, unique: String, now: WallTime) -> Outcome {
    match work {
        Work::CreateAccountKey => {
            let (directory, key) = (LETS_ENCRYPT.to_owned(), Sensitive::new(unique.into_bytes()));
            Outcome::Account(AcmeAccount { directory, key, url: String::new(), email: String::new() })
        }
        Work::Register(account) => Outcome::Account(AcmeAccount { url: "account".to_owned(), ..account }),
        Work::Order { account, .. } => Outcome::Ordered(AcmeOrder {
            account: account.url,
            url: unique,
            key: Sensitive::default(),
            challenge: None,
        }),
        Work::Complete { order: AcmeOrder { url, key, .. }, .. } => {
            let issuer = "simulated".to_owned();
            Outcome::Issued(CertifiedKey { chain: url, key, issuer, not_before: now, not_after: now + LIFETIME })
        }
        Work::Advice { .. } => Outcome::Advice { window: None, again: None },
        Work::Load | Work::CreateCa | Work::Sign(_) | Work::Delegate { .. } => {
            unreachable!("all simulated routes use HTTP-01")
        }
    }
}

pub fn route(service: &str) -> Route {
    Route { tls: RouteTls::Acme, ..Route::new(&format!("{service}.example.com"), 8080) }
}

/// Gives a service a route, takes it away, releases with a canary analysis, or forces the renewal of its certificate.
pub fn change_route(rng: &mut StdRng, view: &View, now: WallTime) -> Option<Result<Txn, Refusal>> {
    let service = view.services().filter(|service| !service.removing).choose(rng)?;
    let mut spec = (*service.spec).clone();
    match spec.endpoint.routes.pop() {
        None => spec.endpoint.routes.push(route(&spec.name)),
        Some(route) if rng.random_bool(0.4) => {
            spec.endpoint.routes.push(route);
            super::canaries::Release::ALL.into_iter().choose(rng)?.apply(&mut spec);
        }
        Some(route) if rng.random_bool(0.7) => return Some(certificate::renew(view, &route.host, true, now)),
        Some(_) => spec.update.iter_mut().for_each(|update| update.canary_analysis = None),
    }
    Some(control::update_service(view, service.id, service.meta.version, spec, now))
}

impl Checks {
    pub fn certificates_written(&mut self, events: &[Event]) {
        for event in events {
            if let Event::Updated { old: Object::Certificate(old), new: Object::Certificate(new) } = event
                && let Some(order) = old.order.as_ref().filter(|_| new.order != old.order)
                && new.issued.as_ref().is_none_or(|issued| issued.certified.chain != order.url)
            {
                self.fail(ORDER_CONTINUED, format!("order {} for {} was dropped", order.url, old.host));
            }
        }
    }
}

/// The routes that wait for a certificate although no backoff lasts beyond `now`, by the clock of the leader's host.
pub fn unsettled(view: &View, now: WallTime) -> impl Iterator<Item = String> {
    let waiting = view.routes().filter(move |(_, route)| {
        let record = view.certificate(CertificateId::of(&route.host));
        let failures = record.map(|it| &it.failure).into_iter().chain(view.issuers().map(|it| &it.failure));
        record.is_none_or(|it| it.issued.is_none() || it.forced) && failures.flatten().all(|it| it.retry_at <= now)
    });
    waiting.map(|(_, route)| format!("{} waits for its certificate", route.host))
}
