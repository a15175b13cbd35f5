//! API `Service`: a spec with its status.

use super::{Fields, port_fields, rfc3339_ms, spec_fields, with_prefix, write_endpoint_spec, write_version};
use api_types::watch;
use serde_json::json;
use swarm_core::model::*;
use swarm_core::plan::service_reason;
use swarm_core::schedule::next_run;
use swarm_core::store::View;
use swarm_core::{WallTime, certificate, plan};

/// API `Service`. Specs have their defaults filled in.
pub fn write_service(service: &Service, view: &View, now: WallTime, fields: Fields) -> Fields {
    let is_repeated = service.repeated_revision == Some(service.revision);
    let previous = if is_repeated { Some(&*service.spec) } else { service.previous_spec.as_deref() };
    let mut fields = fields
        .set("ID", service.id.to_string())
        .set("Version", write_version(service.meta))
        .set("CreatedAt", rfc3339_ms(service.meta.created.wall))
        .set("UpdatedAt", rfc3339_ms(service.meta.updated.wall))
        .set("Spec", spec_fields(&service.spec))
        .opt("PreviousSpec", previous.map(spec_fields))
        .set("Endpoint", write_endpoint(service, view));
    fields = fields.filled("Contents", write_contents(service, view)).opt("PausedAt", service.paused.map(rfc3339_ms));
    fields = fields.opt("StoppedAt", service.stopped.map(rfc3339_ms));
    if let Some(status) = &service.update_status {
        fields = fields.set("UpdateStatus", json!(update_status(service, status, now)));
    }
    if let Some(job) = &service.job {
        let iteration = Fields::new().set("Index", job.iteration);
        let status = Fields::new().set("JobIteration", iteration).set("LastExecution", rfc3339_ms(job.last_execution));
        fields = fields.set("JobStatus", status);
    }
    if service.spec.schedule.is_some() {
        fields = fields.set("ScheduleStatus", json!(schedule_status(service, now)));
    }
    if service.spec.autoscale.is_some() {
        fields = fields.set("Scaled", write_scaled(service));
    } else if let Some(main) = view.main_of(service).filter(|_| !service.spec.mode.is_global()) {
        let reason = format!("one for each task of {}", main.spec.name);
        fields =
            fields.set("Scaled", Fields::new().set("Replicas", view.wanted_replicas(service)).set("Reason", reason));
    }
    // Ours: why it has fewer tasks than it should, or stands still.
    fields
        .filled("Waiting", service_reason(view, service).unwrap_or_default())
        .opt("Failure", swarm_core::health::progress::permanent_failure(view, service).map(|it| it.text))
}

/// Beyond the API: which contents of its secrets and configs the service has. `Newest` where there is a newer one,
/// `Held` where it was rolled back from that one.
fn write_contents(service: &Service, view: &View) -> Vec<Fields> {
    let written = contents_of(&service.spec).map(|(fields, content, version)| {
        let newest = view.newest_content(content).filter(|newest| *newest > version);
        let held = service.held.iter().find(|held| held.content == content).map(|held| held.version);
        fields.opt("Newest", newest).opt("Held", held)
    });
    written.collect()
}

/// The contents of a specification alone: names and versions.
pub fn write_spec_contents(spec: &ServiceSpec) -> Vec<Fields> {
    contents_of(spec).map(|(fields, ..)| fields).collect()
}

fn contents_of(spec: &ServiceSpec) -> impl Iterator<Item = (Fields, ContentId, u64)> {
    let container = &spec.task.container;
    let secrets = container.secrets.iter().map(|secret| ("Secret", &secret.name));
    let configs = container.configs.iter().map(|config| ("Config", &config.name));
    let named = secrets.chain(configs).zip(container.contents());
    named.map(|((kind, name), (content, version))| {
        (Fields::new().set(kind, name.as_str()).set("Version", version), content, version)
    })
}

fn write_endpoint(service: &Service, view: &View) -> Fields {
    let endpoint = &service.endpoint;
    let vips = endpoint.vips.iter().flat_map(|vip| vip.addrs().map(|addr| (vip.network, addr)));
    let vips =
        vips.map(|(id, addr)| Fields::new().set("NetworkID", id.to_string()).set("Addr", with_prefix(view, id, addr)));
    Fields::new()
        .set("Spec", write_endpoint_spec(&endpoint.spec))
        .filled("Ports", endpoint.ports.iter().map(port_fields).collect::<Vec<_>>())
        .filled("VirtualIPs", vips.collect::<Vec<_>>())
        .filled("PendingReason", endpoint.pending_reason.as_str())
}

/// Beyond the API: how many replicas an autoscaled service has, and why.
fn write_scaled(service: &Service) -> Fields {
    let scaled = service.scaled.as_ref();
    Fields::new().set("Replicas", service.wanted_replicas()).opt("At", scaled.map(|scaled| rfc3339_ms(scaled.at))).set(
        "Reason",
        scaled.map_or("no decision yet: collecting metrics for a full window", |scaled| scaled.reason.as_str()),
    )
}

/// The word of the API.
pub fn update_state(state: UpdateState) -> &'static str {
    match state {
        UpdateState::Updating => "updating",
        UpdateState::Paused => "paused",
        UpdateState::Completed => "completed",
        UpdateState::RollbackStarted => "rollback_started",
        UpdateState::RollbackPaused => "rollback_paused",
        UpdateState::RollbackCompleted => "rollback_completed",
    }
}

pub fn update_status(service: &Service, status: &UpdateStatus, now: WallTime) -> watch::UpdateStatus {
    watch::UpdateStatus {
        state: update_state(status.state),
        started_at: rfc3339_ms(status.started),
        completed_at: status.completed.map(rfc3339_ms),
        message: plan::update_message(service, now).unwrap_or_default(),
        canary: service
            .canaries()
            .map(|tasks| watch::CanaryStatus { tasks, since: status.canary_since.map(rfc3339_ms) }),
    }
}

pub fn schedule_status(service: &Service, now: WallTime) -> watch::ScheduleStatus {
    let runs = &service.runs;
    let skipped = |run: &SkippedRun| watch::SkippedRun { due_at: rfc3339_ms(run.due), reason: run.reason.to_string() };
    watch::ScheduleStatus {
        next_run: next_run(service, now).map(rfc3339_ms),
        active: runs.active.iter().map(write_run).collect(),
        ended: runs.ended.iter().map(write_run).collect(),
        skipped: runs.skipped,
        last_skipped: runs.last_skipped.as_ref().map(skipped),
    }
}

fn write_run(run: &Run) -> watch::Run {
    watch::Run {
        iteration: run.iteration,
        state: run.state.as_str(),
        due_at: run.due.map(rfc3339_ms),
        started_at: rfc3339_ms(run.started),
        ended_at: run.ended.map(rfc3339_ms),
        error: run.error.clone(),
    }
}

pub fn certificate_status(status: certificate::Status) -> watch::CertificateStatus {
    watch::CertificateStatus {
        source: status.source,
        state: status.state.as_str(),
        issuer: status.issuer,
        expires_at: status.expires.map(rfc3339_ms),
        error: status.error,
        next_attempt_at: status.next_attempt.map(rfc3339_ms),
    }
}
