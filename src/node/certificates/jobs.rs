//! Runs one job of `swarm_core::certificate`.

use super::acme::Client;
use super::lego::{self, RunTask};
use pki::route;
use swarm_core::WallTime;
use swarm_core::certificate::{Fault, FaultKind, Job, Outcome, Source, Work};
use swarm_core::model::Secret;

/// `confirmation` resolves once the nodes serve the job's challenge, with a remark on those that do not.
pub async fn run_job(
    job: &Job,
    now: WallTime,
    tasks: Option<&RunTask>,
    confirmation: impl Future<Output = Result<String, Fault>>,
) -> Outcome {
    let local = |error: pki::TrustError| Fault::new(FaultKind::Outage, crate::error::chain(&error));
    let result = match (&job.source, &job.work) {
        (Source::Secrets { certificate, key }, _) => load(certificate, key, &job.host, now),
        (Source::Internal, Work::Sign(ca)) => route::sign(ca, &job.host, now).map(Outcome::Issued).map_err(local),
        (Source::Internal, _) => route::create_ca(now).map(Outcome::Ca).map_err(local),
        (Source::Acme(settings), Work::Delegate { account, variables }) => {
            lego::obtain(tasks, (settings, account, variables.as_deref()), &job.host, now).await
        }
        (Source::Acme(settings), work) => match (Client::new(settings, &job.host).await, work) {
            (Ok(client), Work::Register(account)) => client.register(account).await,
            (Ok(client), Work::Order { account, replaces }) => client.order(account, replaces.as_deref()).await,
            (Ok(client), Work::Complete { account, order }) => client.complete(account, order, confirmation, now).await,
            (Ok(client), Work::Advice { account, chain }) => Ok(client.advice(account, chain).await),
            (Ok(client), _) => client.create_key(),
            (Err(_), Work::Advice { .. }) => Ok(Outcome::Advice { window: None, again: None }),
            (Err(fault), _) => Err(fault),
        },
    };
    result.unwrap_or_else(Outcome::Failed)
}

fn load(certificate: &Secret, key: &Secret, host: &str, now: WallTime) -> Result<Outcome, Fault> {
    let (chain_name, key_name) = (&certificate.spec.name, &key.spec.name);
    let names = match certificate.id == key.id {
        true => format!("secret {chain_name}"),
        false => format!("secrets {chain_name} and {key_name}"),
    };
    let fault = |kind, reason: &dyn std::fmt::Display| Fault::new(kind, format!("cannot use the {names}: {reason}"));
    let certified = route::certify(certificate.spec.data.expose(), key.spec.data.expose(), host, now)
        .map_err(|error| fault(FaultKind::Rejected, &error))?;
    if certified.not_before > now {
        return Err(fault(FaultKind::Outage, &"the certificate is not valid yet; it will be used once it is"));
    }
    Ok(Outcome::Issued(certified))
}
