//! The audit record of one request, from its arrival to its response.

use super::actions;
use super::changes::{self, Changed};
use super::recorder::{Recorder, log};
use crate::backend::{Cluster, ContainerRecord, SubmitError};
use crate::browser;
use crate::json::says_nothing;
use crate::server::lookup;
use crate::server::request::{Query, add_warnings};
use crate::server::routes::Route;
use axum::body::{Body, HttpBody as _, to_bytes};
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use serde_json::Value;
use std::sync::{Mutex, MutexGuard, PoisonError};
use swarm_core::access::Scope;
use swarm_core::audit_log::{BATCH_MAX, Class, Outcome, Record};
use swarm_core::audit_log::{User, UserKind};
use swarm_core::hazard::Hazard;
use swarm_core::model::{LABEL_NAMESPACE, Labels, stack_of};
use swarm_core::store::{Change, Txn, View};
use swarm_core::trust::{Credential, admit_client};
use swarm_core::warning::{Warning, WarningCode};
use swarm_core::{feature, guard};

/// The dashboard sends the first, and `swarm ui` the second.
const DASHBOARD_HEADERS: [&str; 2] = [browser::KEY_HEADER, "x-swarm-dashboard"];

/// The query parameters that are recorded: action, the parameter that names the object, and the one for the detail.
const PARAMETERS: &[(&str, &str, &str)] = &[
    ("container.create", "name", ""),
    ("container.rename", "", "name"),
    ("container.kill", "", "signal"),
    ("container.forward", "", "port"),
    ("container.copy-from", "", "path"),
    ("container.copy-to", "", "path"),
    ("container.commit", "container", "repo"),
    ("image.pull", "fromImage", "tag"),
    ("image.import", "repo", "tag"),
    ("image.tag", "", "repo"),
    ("image.push", "", "tag"),
    ("image.save", "names", ""),
    ("image-policy.remove", "pattern", ""),
    ("volume.move", "", "node"),
    ("swarm.upgrade", "", "sha256"),
    ("cluster-image.upload", "name", ""),
    ("cluster-image.import", "name", ""),
    ("cluster-image.push", "name", ""),
    ("cluster-image.publish", "name", "digest"),
];

/// The requests of `run`, `exec` and `port-forward`, whose responses do not wait for the commit of their records.
const NOT_AWAITED: [&str; 6] =
    ["container.forward", "container.create", "container.attach", "container.start", "container.exec", "exec.start"];

/// The action of a record about a weakened guard.
const WEAKEN: &str = "service.weaken";
/// The action of a record about a hazard that a request has accepted.
const ACCEPT: &str = "hazard.accept";

/// The record of a request that is being served. Dropping it before [`Entry::finish`] records an unknown outcome.
pub(crate) struct Entry {
    recorder: Recorder,
    draft: Mutex<Draft>,
}

#[derive(Default)]
struct Draft {
    record: Record,
    shown: Vec<Credential>,
    /// Recorded whatever its outcome, and not only if it is denied.
    is_recorded: bool,
    /// It has passed authentication and the route's access rule.
    is_admitted: bool,
    is_scoped: bool,
    /// A transaction of it was committed with the record.
    is_committed: bool,
    /// A 503 does not prove that nothing happened.
    is_uncertain: bool,
    is_finished: bool,
    /// A warning message for each guard that the request's committed transactions have weakened.
    weakened: Vec<Warning>,
    /// Recorded with its first transaction.
    accepted: Vec<Hazard>,
}

impl Entry {
    /// An entry that records nothing unless [`Self::begin`] is called.
    pub fn new(recorder: &Recorder) -> Self {
        Self { recorder: recorder.clone(), draft: Mutex::new(Draft { is_finished: true, ..Draft::default() }) }
    }

    fn draft(&self) -> MutexGuard<'_, Draft> {
        self.draft.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A client's request has arrived. `found` is its route, and what the first wildcard matched.
    pub fn begin(&self, method: &str, found: Option<(&Route, &[&str])>, query: &Query, headers: &HeaderMap) {
        let (mut action, class) =
            found.map_or(("api.request".to_owned(), Class::Rejected), |(route, _)| actions::of(route));
        match action.as_str() {
            "service.update" if query.text("rollback") == "previous" => "service.rollback".clone_into(&mut action),
            "image.pull" if query.text("fromImage").is_empty() => "image.import".clone_into(&mut action),
            _ => {}
        }
        let mut record = self.recorder.blank(&action, class);
        record.dashboard = DASHBOARD_HEADERS.iter().any(|name| headers.contains_key(*name))
            || browser::subprotocols(headers).any(|offered| offered == browser::SUBPROTOCOL)
            || kind_of(&record) == "dashboard";
        record.object = found.map(|(_, name)| without_password(&name.join("/"))).unwrap_or_default();
        if let Some((_, object, detail)) = PARAMETERS.iter().find(|row| row.0 == action) {
            let values = |name: &str| query.all(name).iter().map(|text| without_password(text)).collect::<Vec<_>>();
            if !object.is_empty() && record.object.is_empty() {
                record.object = values(object).join(" ");
            }
            if !detail.is_empty() {
                record.detail = values(detail).join(" ");
            }
        }
        let is_recorded = found.is_some_and(|(route, _)| actions::is_recorded(route, method, query));
        *self.draft() = Draft { record, is_recorded, ..Draft::default() };
    }

    /// The request carries these credentials, which are not verified yet.
    pub fn shows(&self, credentials: &[Credential]) {
        self.draft().shown = credentials.to_vec();
    }

    /// The request was admitted with `scope`, or not at all.
    pub fn authenticated(&self, scope: Option<&Scope>) {
        let cluster = &self.recorder.ports().cluster;
        let mut draft = self.draft();
        (draft.is_admitted, draft.is_scoped) = (scope.is_some(), scope.is_some_and(|scope| !scope.is_everything()));
        let shown = std::mem::take(&mut draft.shown);
        if shown.is_empty() && !draft.is_recorded {
            return;
        }
        let view = cluster.known().unwrap_or_default();
        for credential in &shown {
            match view.cluster().and_then(|known| admit_client(known, credential, cluster.now()).ok()) {
                Some(token) => draft.record.user = self.recorder.token_user(&token.name),
                // It was removed a moment ago.
                None if draft.is_admitted => draft.record.user = self.recorder.token_user(&credential.id().to_string()),
                None => {
                    let mut tokens = view.cluster().into_iter().flat_map(|known| &known.access_tokens);
                    let name = tokens.find(|token| token.id == credential.id()).map(|token| token.name.clone());
                    draft.record.detail =
                        format!("invalid token {}", name.unwrap_or_else(|| credential.id().to_string()));
                    return;
                }
            }
        }
        if draft.is_recorded {
            self.resolve(&view, &mut draft.record);
        }
    }

    /// Who was authenticated, such as `token ci`.
    pub fn caller(&self) -> String {
        let User { kind, name, login } = &self.draft().record.user;
        match kind {
            UserKind::Token => format!("token {name}"),
            UserKind::Certificate => format!("certificate {name}"),
            UserKind::Unix if !login.is_empty() => login.clone(),
            UserKind::Unix | UserKind::Node | UserKind::Anonymous => name.clone(),
        }
    }

    /// Replaces an ID with the name, while the object still exists, and adds its stack.
    fn resolve(&self, view: &View, record: &mut Record) {
        let text = record.object.as_str();
        let named = |name: &str, labels: &Labels| (name.to_owned(), stack_of(labels).unwrap_or_default().to_owned());
        let found = match kind_of(record) {
            _ if text.is_empty() => None,
            "service" => lookup::service(view, text).ok().map(|o| named(&o.spec.name, &o.spec.labels)),
            "network" => lookup::network(view, text).ok().map(|o| named(&o.spec.name, &o.spec.labels)),
            "secret" => lookup::secret(view, text).ok().map(|o| named(&o.spec.name, &o.spec.labels)),
            "config" => lookup::config(view, text).ok().map(|o| named(&o.spec.name, &o.spec.labels)),
            "node" => lookup::node(view, text).ok().map(|o| (o.display_name(), String::new())),
            "container" => crate::peer::exactly(view, text).map(|task| named(&task.name(), &task.service_labels)),
            "stack" => Some((text.to_owned(), text.to_owned())),
            "token" => {
                let mut tokens = view.cluster().into_iter().flat_map(|cluster| &cluster.access_tokens);
                tokens.find(|token| text.parse() == Ok(token.id)).map(|token| (token.name.clone(), String::new()))
            }
            "exec" => self.recorder.exec(text).map(|created| {
                record.detail = created.detail;
                (created.object, created.stack)
            }),
            _ => None,
        };
        if let Some(found) = found {
            (record.object, record.stack) = found;
        }
    }

    /// The request is proxied to `path` on another node. Returns whether [`Self::body`] needs its body.
    pub fn proxied(&self, path: &str) -> bool {
        let mut draft = self.draft();
        draft.is_uncertain = true;
        if let Some(rest) = path.strip_prefix("/containers/").filter(|_| draft.is_recorded) {
            rest.split('/').next().unwrap_or_default().clone_into(&mut draft.record.object);
            self.resolve(&self.recorder.ports().cluster.known().unwrap_or_default(), &mut draft.record);
        }
        matches!(draft.record.action.as_str(), "container.exec" | "container.update")
    }

    /// The handler has found the container of this host that `text` names.
    pub fn container(&self, text: &str, container: &ContainerRecord) {
        let record = &mut self.draft().record;
        if record.object == text && kind_of(record) == "container" {
            record.object.clone_from(&container.name);
            // Only a task's label is proof of its stack.
            if let Some(stack) = stack_of(&container.labels).filter(|_| container.task.is_some()) {
                stack.clone_into(&mut record.stack);
            }
        }
    }

    /// The handler has read this JSON body.
    pub fn body(&self, body: &Value) {
        let record = &mut self.draft().record;
        let text = |name: &str| body[name].as_str().unwrap_or_default();
        let privileged = |flag: &Value| if *flag == true { ", privileged" } else { "" };
        match record.action.as_str() {
            "container.exec" => record.detail = command(&body["Cmd"]) + privileged(&body["Privileged"]),
            "service.one-off" => {
                let image =
                    body["Debug"]["Image"].as_str().map(|image| format!("debug with {}: ", without_password(image)));
                let program = if body["Entrypoint"].is_array() { &body["Entrypoint"] } else { &body["Cmd"] };
                record.detail = image.unwrap_or_default() + &command(program);
            }
            "container.create" => {
                record.detail = without_password(text("Image")) + privileged(&body["HostConfig"]["Privileged"]);
            }
            "container.update" => {
                let set = body.as_object().into_iter().flatten().filter(|(_, value)| !says_nothing(value));
                record.fields = set.map(|(name, _)| name.clone()).collect();
            }
            "network.connect" | "network.disconnect" => text("Container").clone_into(&mut record.detail),
            "image-policy.set" => {
                (record.object, record.detail) = (without_password(text("Pattern")), text("Mode").to_owned());
            }
            "problem.mute" | "problem.unmute" => text("Target").clone_into(&mut record.object),
            "join-token.create" => text("Role").clone_into(&mut record.detail),
            "registry.login" => record.object = without_password(text("serveraddress")),
            action if action.ends_with(".create") => {
                text("Name").clone_into(&mut record.object);
                body["Labels"][LABEL_NAMESPACE].as_str().unwrap_or_default().clone_into(&mut record.stack);
            }
            _ => {}
        }
    }

    /// The request's change has these hazards, and the request accepts them.
    pub fn accepted(&self, hazards: Vec<Hazard>) {
        self.draft().accepted = hazards;
    }

    /// Commits `txn` together with its records.
    pub async fn submit(&self, cluster: &dyn Cluster, mut txn: Txn) -> Result<(), SubmitError> {
        let view = self.recorder.ports().cluster.known().unwrap_or_default();
        if txn.changes.is_empty() {
            return cluster.submit(txn).await;
        }
        let records = self.records_of(&view, &txn);
        let is_carried = feature::active(&view);
        if is_carried && !records.is_empty() {
            txn.changes.push(Change::Audit(records.clone()));
        }
        let result = cluster.submit(txn).await;
        let mut draft = self.draft();
        draft.is_uncertain = matches!(result, Err(SubmitError::Unavailable(_)));
        if !draft.is_uncertain {
            draft.record.key = 0;
        }
        draft.is_committed |= result.is_ok();
        let weakened = records.iter().filter(|record| result.is_ok() && record.action == WEAKEN);
        draft
            .weakened
            .extend(weakened.map(|record| {
                WarningCode::GuardWeakened.with(format!("service {}: {}", record.object, record.detail))
            }));
        drop(draft);
        for record in records.into_iter().filter(|_| result.is_ok()) {
            if is_carried {
                log(&record);
            } else {
                self.recorder.record(record);
            }
        }
        result
    }

    /// The request's own record, unless it is committed already, one for each hazard that it accepts and each guard that
    /// `txn` weakens, and one for each other object that it changes.
    fn records_of(&self, view: &View, txn: &Txn) -> Vec<Record> {
        let mut changed: Vec<Changed> = txn.changes.iter().filter_map(|one| changes::describe(view, one)).collect();
        let mut draft = self.draft();
        let mut own = self.recorder.stamped(Record { class: Class::Cluster, ..draft.record.clone() });
        let is_own = |one: &Changed| one.kind == kind_of(&own) && !own.action.ends_with(".prune");
        if let Some(at) = changed.iter().position(is_own) {
            let Changed { name, stack, fields, detail, .. } = changed.remove(at);
            (own.object, own.stack, own.fields) = (name, stack, fields);
            own.detail += &detail;
        }
        // Tokens and gossip keys are stored in the cluster object.
        changed.retain(|one| one.kind != "swarm");
        let part = |one: Changed| Record {
            action: format!("{}.{}", one.kind, one.verb),
            object: one.name,
            stack: one.stack,
            fields: one.fields,
            detail: format!("part of {}", own.action),
            ..own.clone()
        };
        let weakened = guard::weakened(view, std::slice::from_ref(txn)).into_iter().map(|found| Record {
            action: WEAKEN.to_owned(),
            object: found.service,
            stack: found.stack,
            fields: Vec::new(),
            detail: found.loss.to_string(),
            ..own.clone()
        });
        let accepted = draft.accepted.iter().filter(|_| !draft.is_committed).map(|hazard| Record {
            action: ACCEPT.to_owned(),
            object: hazard.object().to_owned(),
            stack: hazard.stack.clone(),
            fields: Vec::new(),
            detail: format!("{}: {}", hazard.code().name(), hazard.harm),
            ..own.clone()
        });
        let mut records: Vec<Record> = accepted.chain(weakened).chain(changed.into_iter().map(part)).collect();
        let omitted = records.len().saturating_sub(BATCH_MAX);
        records.truncate(BATCH_MAX);
        if omitted > 0 {
            records.push(Record { detail: format!("and {omitted} more objects"), ..own.clone() });
        }
        if !draft.is_committed {
            records.insert(0, own);
        }
        let keyed = |record| Record { key: self.recorder.new_key(), ..record }.sanitized();
        let records: Vec<Record> = records.into_iter().map(keyed).collect();
        // If the outcome stays unknown, the report of that is dropped where this record exists.
        draft.record.key = records.first().map_or(0, |first| first.key);
        records
    }

    /// Records the request with the outcome of its response.
    pub async fn finish(&self, response: &mut Response) {
        let status = response.status();
        if status == StatusCode::CREATED {
            self.created(response).await;
        }
        // A successful response with a body has its warnings there. A failed request may have committed a part.
        if response.body().is_end_stream() || !status.is_success() {
            add_warnings(response.headers_mut(), std::mem::take(&mut self.draft().weakened));
        }
        let Some(record) = self.conclude(Some(status)) else { return };
        let waits = record.outcome == Outcome::Success && !NOT_AWAITED.contains(&&*record.action);
        let key = self.recorder.record(record);
        self.recorder.saved().await;
        if waits {
            self.recorder.committed(key).await;
        }
    }

    /// Waits briefly for the commit of this node's earlier records, so that a client reads those of its own requests.
    pub async fn flushed(&self) {
        self.recorder.flushed().await;
    }

    /// Learns the ID of a new exec, or the name that a new container was given.
    async fn created(&self, response: &mut Response) {
        let record = self.draft().record.clone();
        let is_exec = record.action == "container.exec";
        if !(is_exec || (record.action == "container.create" && record.object.is_empty())) {
            return;
        }
        let bytes = to_bytes(std::mem::take(response.body_mut()), usize::MAX).await.unwrap_or_default();
        let body: Value = serde_json::from_slice(&bytes).unwrap_or_default();
        *response.body_mut() = Body::from(bytes);
        let id = body["Id"].as_str().unwrap_or_default().to_owned();
        if is_exec {
            return self.recorder.exec_created(id, record);
        }
        let containers = self
            .recorder
            .ports()
            .local
            .select_containers(crate::backend::Selection::Named(&id))
            .await
            .unwrap_or_default();
        let name = containers.into_iter().find(|container| container.id == id).map(|container| container.name);
        self.draft().record.object = name.unwrap_or(id);
    }

    /// The record that is still to be written, given the response's status if there is a response.
    fn conclude(&self, status: Option<StatusCode>) -> Option<Record> {
        let mut draft = self.draft();
        if std::mem::replace(&mut draft.is_finished, true) {
            return None;
        }
        let mut record = draft.record.clone();
        let code = status.map_or(0, |status| status.as_u16());
        record.outcome = match code {
            401 | 403 if !draft.is_admitted => Outcome::Denied,
            403 if draft.is_scoped => Outcome::Denied,
            401 if record.action == "swarm.unlock" => Outcome::Denied,
            _ if !draft.is_recorded => return None,
            0 if !draft.is_admitted => return None,
            0 => Outcome::Unknown,
            503 if draft.is_uncertain => Outcome::Unknown,
            400.. => Outcome::Failure,
            _ if draft.is_committed => return None,
            _ => Outcome::Success,
        };
        if record.outcome != Outcome::Success {
            record.status = code;
        }
        if matches!(record.outcome, Outcome::Denied | Outcome::Failure) {
            (record.class, record.key) = (Class::Rejected, 0);
        }
        if code == 403 && !draft.is_recorded {
            self.resolve(&self.recorder.ports().cluster.known().unwrap_or_default(), &mut record);
        }
        Some(record)
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        if let Some(record) = self.conclude(None) {
            self.recorder.record(record);
        }
    }
}

fn kind_of(record: &Record) -> &str {
    record.action.split('.').next().unwrap_or_default()
}

/// The program of a command line and the number of its arguments, which often contain passwords.
fn command(words: &Value) -> String {
    let words = words.as_array().map_or(std::slice::from_ref(words), Vec::as_slice);
    // A whole line may have been passed as the first word, or an assignment.
    let first = words.first().and_then(Value::as_str).unwrap_or_default();
    let program = first.split(|c: char| c.is_whitespace() || c == '=').next().unwrap_or_default();
    match words.len() {
        0 | 1 => program.to_owned(),
        2 => format!("{program} (1 argument)"),
        all => format!("{program} ({} arguments)", all - 1),
    }
}

/// An image or a registry without a `USER:PASSWORD@` in it.
fn without_password(text: &str) -> String {
    let name = text.split("@sha256:").next().unwrap_or_default();
    match name.rfind('@').filter(|at| name[..*at].contains(':')) {
        Some(at) => format!("[redacted]{}", &text[at..]),
        None => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn arguments_and_passwords_are_left_out() {
        assert_eq!(command(&json!(["mysql", "-u", "root", "-psecret"])), "mysql (3 arguments)");
        assert_eq!(command(&json!(["mysql -psecret"])), "mysql");
        assert_eq!(command(&json!("PASSWORD=secret sh")), "PASSWORD");
        assert_eq!(command(&Value::Null), "");
        assert_eq!(without_password("https://me:se@cret@host/app@sha256:0a"), "[redacted]@host/app@sha256:0a");
        assert_eq!(without_password("host:5000/app:1@sha256:0a"), "host:5000/app:1@sha256:0a");
    }
}
