//! Extension: `GET /audit` lists and follows the audit log.

use crate::json::{Written as _, parse_moment_ns, rfc3339_ms};
use crate::server::error::ApiError;
use crate::server::request::{Call, Outcome, ok};
use crate::server::role::require_manager;
use api_types::audit::{AuditPage, AuditRecord, AuditUser};
use axum::body::Body;
use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse as _;
use futures_util::stream;
use serde_json::json;
use std::convert::Infallible;
use std::time::Duration;
use swarm_core::WallTime;
use swarm_core::access::Scope;
use swarm_core::audit_log::{self, Log, Record, UserKind};

const LIMIT_DEFAULT: u64 = 100;
const LIMIT_MAX: u64 = 10_000;
/// Records in one chunk of a followed log.
const CHUNK_RECORDS: usize = 256;
/// How soon a follower notices that `until` has passed, or that this node is no longer a manager.
const FOLLOW_POLL_INTERVAL: Duration = Duration::from_secs(1);
const RESULTS: [&str; 4] = ["success", "failure", "denied", "unknown"];

pub(crate) fn outcome_name(outcome: audit_log::Outcome) -> &'static str {
    match outcome {
        audit_log::Outcome::Success => "success",
        audit_log::Outcome::Failure => "failure",
        audit_log::Outcome::Denied => "denied",
        audit_log::Outcome::Unknown => "unknown",
    }
}

pub(crate) fn user_kind_name(kind: UserKind) -> &'static str {
    match kind {
        UserKind::Anonymous => "anonymous",
        UserKind::Unix => "unix",
        UserKind::Token => "token",
        UserKind::Certificate => "certificate",
        UserKind::Node => "node",
    }
}

fn write(record: &Record) -> AuditRecord {
    let Record { user, address, node, action, object, stack, fields, detail, .. } = record.clone();
    AuditRecord {
        id: record.id,
        time: rfc3339_ms(record.time),
        user: AuditUser { kind: user_kind_name(user.kind), name: user.name, login: user.login },
        address,
        dashboard: record.dashboard,
        node,
        action,
        object,
        stack,
        fields,
        detail,
        result: outcome_name(record.outcome),
        status: record.status,
        count: record.count,
    }
}

struct Filter {
    scope: Scope,
    since: Option<WallTime>,
    until: Option<WallTime>,
    users: Vec<String>,
    actions: Vec<String>,
    objects: Vec<String>,
    stacks: Vec<String>,
    nodes: Vec<String>,
    results: Vec<String>,
}

impl Filter {
    fn read(call: &Call) -> Result<Self, ApiError> {
        let time = |name| {
            let ns = parse_moment_ns(name, call.query.text(name), call.ports.cluster.now());
            ns.map(|ns| ns.map(|ns| WallTime(ns / 1_000_000)))
        };
        let all = |name| call.query.all(name).into_iter().filter(|value| !value.is_empty()).collect::<Vec<_>>();
        let results = all("result");
        if let Some(wrong) = results.iter().find(|result| !RESULTS.contains(&result.as_str())) {
            return Err(ApiError::bad(format!("invalid result \"{wrong}\": use one of {}", RESULTS.join(", "))));
        }
        Ok(Self {
            scope: call.scope.clone(),
            since: time("since")?,
            until: time("until")?,
            users: all("user"),
            actions: all("action"),
            objects: all("object"),
            stacks: all("stack"),
            nodes: all("node"),
            results,
        })
    }

    fn matches(&self, record: &Record) -> bool {
        let any = |wanted: &[String], names: &[&str]| {
            wanted.is_empty() || wanted.iter().any(|one| names.contains(&one.as_str()))
        };
        let (kind, verb) = record.action.split_once('.').unwrap_or_default();
        // A task's container is named SERVICE.SLOT.ID.
        let service = record.object.rsplitn(3, '.').nth(2).filter(|_| matches!(kind, "container" | "exec"));
        let anonymous = if record.user.kind == UserKind::Anonymous { "anonymous" } else { "" };
        self.scope.has(Some(&record.stack))
            && self.since.is_none_or(|since| since <= record.time)
            && self.until.is_none_or(|until| record.time <= until)
            && any(&self.users, &[&record.user.name, &record.user.login, anonymous])
            && any(&self.actions, &[&record.action, kind, verb])
            && any(&self.objects, &[&record.object, service.unwrap_or_default()])
            && any(&self.stacks, &[&record.stack])
            && any(&self.nodes, &[&record.node])
            && any(&self.results, &[outcome_name(record.outcome)])
    }

    /// The oldest `limit` matches after an ID, or else the newest ones, in the log's order; and whether there are more.
    fn page<'a>(&self, log: &'a Log, after: Option<u64>, before: u64, limit: usize) -> (Vec<&'a Record>, bool) {
        let mut matches = log.between(after.unwrap_or(0), before).filter(|record| self.matches(record));
        let mut page: Vec<_> = match after {
            Some(_) => matches.by_ref().take(limit).collect(),
            None => matches.by_ref().rev().take(limit).collect(),
        };
        page.sort_by_key(|record| record.id);
        (page, matches.next().is_some())
    }
}

fn number(call: &Call, name: &str) -> Result<Option<u64>, ApiError> {
    let text = call.query.text(name);
    let number = (!text.is_empty()).then(|| text.parse()).transpose();
    number.map_err(|_| ApiError::bad(format!("invalid {name} \"{text}\": must be a non-negative integer")))
}

pub async fn list(call: Call) -> Outcome {
    let filter = Filter::read(&call)?;
    let (after, before, follows) =
        (number(&call, "after")?, number(&call, "before")?, call.query.strict_flag("follow")?);
    let limit = number(&call, "limit")?.unwrap_or(LIMIT_DEFAULT);
    if limit > LIMIT_MAX {
        return Err(ApiError::bad(format!("limit is at most {LIMIT_MAX}: page with before or after")));
    }
    if follows && before.is_some() {
        return Err(ApiError::bad("before cannot be combined with follow"));
    }
    // A scoped view has no audit log, so the filter applies the scope.
    let cluster = call.unscoped.cluster.clone();
    require_manager(&cluster.status())?;
    call.audit.flushed().await;
    let (view, is_stale) = match cluster.read().await {
        Ok(view) => (view, false),
        Err(error) => (cluster.known().ok_or(error)?, true),
    };
    let (page, has_more) = filter.page(view.audit(), after, before.unwrap_or(u64::MAX), limit as usize);
    if !follows {
        return ok(json!(AuditPage {
            records: page.into_iter().map(write).collect(),
            more: has_more,
            stale: is_stale
        }));
    }
    let start = after.or(page.first().map(|first| first.id - 1)).unwrap_or(view.audit().last_id());
    // Reads from the log at the client's pace, so a slow client needs no buffer.
    let chunks = stream::unfold((start, filter, cluster), |(mut seen, filter, cluster)| async move {
        loop {
            let view = cluster.known()?;
            let (page, _) = filter.page(view.audit(), Some(seen), u64::MAX, CHUNK_RECORDS);
            if let Some(last) = page.last() {
                let mut lines = Vec::new();
                for record in &page {
                    json!(write(record)).write(&mut lines);
                    lines.push(b'\n');
                }
                return Some((Ok::<_, Infallible>(lines), (last.id, filter, cluster)));
            }
            if filter.until.is_some_and(|until| until < cluster.now()) {
                return None;
            }
            seen = seen.max(view.audit().last_id());
            let _ = tokio::time::timeout(FOLLOW_POLL_INTERVAL, cluster.audit_changed(view.audit().last_id())).await;
        }
    });
    let body = Body::from_stream(chunks);
    Ok(([(CONTENT_TYPE, "application/x-ndjson")], body).into_response())
}
