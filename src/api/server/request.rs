//! One request, taken apart: version, path, query, body.

pub use api_types::encoding::decode_base64;

use crate::Ports;
use crate::audit;
use crate::backend::{ContainerRecord, Selection, SubmitError, VolumeRecord};
use crate::json::{Fields, Object, Written};
use crate::peer::Origin;
use crate::server::auth::login::Identity;
use crate::server::compat;
use crate::server::error::ApiError;
use crate::server::version::ApiVersion;
use axum::body::Body;
use axum::extract::Query as AxumQuery;
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, HeaderValue, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use percent_encoding::{CONTROLS, percent_decode_str, utf8_percent_encode};
use serde_json::Value;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};
use swarm_core::Sensitive;
use swarm_core::access::Scope;
use swarm_core::fabric::FabricStatus;
use swarm_core::store::{Txn, View};
use swarm_core::warning::Warning;
use tokio_util::sync::CancellationToken;

/// Bytes of a JSON body: the largest legitimate one is a config of 1000 KiB in base64, with room for a large spec.
const JSON_BODY_BYTES_MAX: usize = 8 * 1024 * 1024;

/// What handlers give back.
pub type Outcome = Result<Response, ApiError>;

/// Parameters after the `?`, in order; names may repeat.
#[derive(Clone, Debug, Default)]
pub struct Query(Vec<(String, String)>);

impl Query {
    pub fn parse(uri: &Uri) -> Result<Self, ApiError> {
        let pairs = AxumQuery::<Vec<(String, String)>>::try_from_uri(uri);
        pairs.map(|AxumQuery(pairs)| Self(pairs)).map_err(|error| ApiError::bad(error.body_text()))
    }

    /// The last value of a parameter; empty when absent.
    pub fn text(&self, name: &str) -> &str {
        self.0.iter().rev().find(|(key, _)| key == name).map_or("", |(_, value)| value)
    }

    /// All values of a parameter.
    pub fn all(&self, name: &str) -> Vec<String> {
        self.0.iter().filter(|(key, _)| key == name).map(|(_, value)| value.clone()).collect()
    }

    /// As Docker reads booleans: anything but empty, 0, no, false and none is true.
    pub fn flag(&self, name: &str) -> bool {
        !matches!(self.text(name).trim().to_ascii_lowercase().as_str(), "" | "0" | "no" | "false" | "none")
    }

    /// As [`Self::flag`], where Docker takes something else than false when the parameter is absent.
    pub fn flag_or(&self, name: &str, absent: bool) -> bool {
        match self.0.iter().any(|(key, _)| key == name) {
            true => self.flag(name),
            false => absent,
        }
    }

    /// A boolean where Docker takes nothing else (Go's `strconv.ParseBool`); false when absent.
    pub fn strict_flag(&self, name: &str) -> Result<bool, ApiError> {
        match self.text(name) {
            "" | "0" | "f" | "F" | "false" | "FALSE" | "False" => Ok(false),
            "1" | "t" | "T" | "true" | "TRUE" | "True" => Ok(true),
            other => Err(ApiError::bad(format!("invalid value for {name}: {other}"))),
        }
    }

    /// The object version a write is based on.
    pub fn version(&self) -> Result<u64, ApiError> {
        let text = self.text("version");
        text.parse().map_err(|_| ApiError::bad(format!("invalid version number: \"{text}\": query parameter version")))
    }
}

/// One request.
pub struct Call {
    /// As far as the caller's scope goes.
    pub ports: Ports,
    /// Not narrowed to the scope: for the daemon's own work on a request, never for what the caller reads or writes.
    pub unscoped: Ports,
    pub scope: Scope,
    pub identity: Identity,
    pub(crate) audit: Arc<audit::Entry>,
    pub version: ApiVersion,
    pub origin: Origin,
    /// As it came: path with version, query.
    pub uri: Uri,
    pub query: Query,
    pub headers: HeaderMap,
    /// Taken by whoever reads it. In a mutex only because a body can't be shared, which handlers' futures ask of a call.
    pub body: Mutex<Body>,
    /// There when the connection can be taken over (`Upgrade`).
    pub upgrade: Option<hyper::upgrade::OnUpgrade>,
    /// Cancelled when the daemon stops or the token is revoked. [`super::cutoff`] ends both bodies then, so a handler
    /// needs this only to close an upgraded connection in good order.
    pub shutdown: CancellationToken,
    /// The request has taken effect, and may finish even if its token is revoked.
    pub has_committed: AtomicBool,
}

impl Call {
    /// The body, once; empty after that.
    pub fn take_body(&mut self) -> Body {
        self.body.get_mut().map(std::mem::take).unwrap_or_default()
    }

    /// The body as JSON; null when empty.
    pub async fn value(&mut self) -> Result<Value, ApiError> {
        self.value_within(JSON_BODY_BYTES_MAX).await
    }

    /// As above, of so many bytes at most.
    pub async fn value_within(&mut self, bytes_max: usize) -> Result<Value, ApiError> {
        let body = crate::server::body::json(self.take_body(), bytes_max).await?;
        self.audit.body(&body);
        Ok(body)
    }

    /// The body as a JSON object, without what the request's version lacks.
    pub async fn fitting(&mut self, request: compat::Request) -> Result<Object, ApiError> {
        let mut body = self.value().await?;
        compat::read(self.version, request, &mut body)?;
        Object::root(body)
    }

    /// The answer as the request's version has it.
    pub fn write(&self, answer: compat::Answer, object: Fields) -> Fields {
        match compat::is_newest(self.version, answer) {
            true => object,
            false => compat::write(self.version, answer, object.into()).into(),
        }
    }

    /// The body as a JSON object; an empty one when there is none.
    pub async fn object(&mut self) -> Result<Object, ApiError> {
        Object::root(self.value().await?)
    }

    /// A linearizable snapshot, on managers only.
    pub async fn view(&self) -> Result<View, ApiError> {
        match self.ports.cluster.read().await {
            Ok(view) => Ok(view),
            Err(error) => {
                // Where this node is no manager, that is why, in Docker's words.
                crate::server::role::require_manager(&self.ports.cluster.status())?;
                Err(error.into())
            }
        }
    }

    /// The containers of this host, as far as the caller's scope goes: of a stack's token those of the stack's tasks.
    pub async fn containers(&self) -> Result<Vec<ContainerRecord>, ApiError> {
        self.select_containers(Selection::All).await
    }

    /// Those of [`Self::containers`].
    pub async fn container_states(&self) -> Result<Vec<crate::backend::ContainerState>, ApiError> {
        if self.sees_all_containers() {
            return Ok(self.ports.local.container_states().await?);
        }
        Ok(self.containers().await?.iter().map(|container| container.state).collect())
    }

    fn sees_all_containers(&self) -> bool {
        !self.scope.is_read_only() && self.scope.stacks().is_none()
    }

    /// Some of [`Self::containers`].
    pub async fn select_containers(&self, selection: Selection<'_>) -> Result<Vec<ContainerRecord>, ApiError> {
        let mut containers = self.ports.local.select_containers(selection).await?;
        containers.retain(|container| !(container.is_private && self.scope.is_read_only()));
        if self.scope.stacks().is_some() {
            let view = self.ports.cluster.known().unwrap_or_default();
            containers.retain(|container| container.task.is_some_and(|task| view.task(task).is_some()));
        }
        Ok(containers)
    }

    /// Whether [`Self::select_containers`] has one with this ID or name. A scope that hides nothing needs no record.
    pub async fn has_container(&self, text: &str) -> Result<bool, ApiError> {
        Ok(self.sees_all_containers() && self.ports.local.knows_container(text)
            || !self.select_containers(Selection::Named(text)).await?.is_empty())
    }

    /// The volumes of this host, likewise: those that the scope owns.
    pub async fn volumes(&self) -> Result<Vec<VolumeRecord>, ApiError> {
        Ok(self.own_volumes(self.ports.local.volumes().await?))
    }

    /// One of [`Self::volumes`].
    pub async fn volume(&self, name: &str) -> Result<Option<VolumeRecord>, ApiError> {
        Ok(self.own_volumes(Vec::from_iter(self.ports.local.volume(name).await?)).pop())
    }

    fn own_volumes(&self, mut volumes: Vec<VolumeRecord>) -> Vec<VolumeRecord> {
        if self.scope.stacks().is_some() {
            let view = self.unscoped.cluster.known().unwrap_or_default();
            volumes.retain(|volume| {
                // A name without a copy would pass for a new volume, so one that no node has reported yet needs an owner.
                let is_known = view.copies(&volume.name).next().is_some() || view.volume_owner(&volume.name).is_some();
                is_known && swarm_core::access::is_own_volume(&view, &self.scope, &volume.name)
            });
        }
        volumes
    }

    /// What the overlay counts. It counts all stacks together, so it is not for who may see only some.
    pub async fn data_path(&self) -> Result<Option<FabricStatus>, ApiError> {
        Ok(if self.scope.stacks().is_some() { None } else { self.ports.local.data_path().await? })
    }

    pub async fn submit(&self, txn: Txn) -> Result<(), ApiError> {
        Ok(self.try_submit(txn).await?)
    }

    /// Commits a transaction together with its audit records. Handlers write to the store in no other way.
    pub async fn try_submit(&self, txn: Txn) -> Result<(), SubmitError> {
        super::auth::commit::submit(self, &*self.ports.cluster, txn).await
    }

    /// As [`Self::try_submit`], for a transaction with the daemon's own work in it. The handler has checked the caller's part
    /// against the scope.
    pub async fn try_submit_unscoped(&self, txn: Txn) -> Result<(), SubmitError> {
        super::auth::commit::submit(self, &*self.unscoped.cluster, txn).await
    }

    /// `X-Registry-Auth`, as sent; see [`credentials`].
    pub fn registry_auth(&self) -> Option<Sensitive<String>> {
        // What is no text is no base64 either.
        credentials(self.headers.get("x-registry-auth")?.to_str().unwrap_or("?"))
    }
}

/// The text of an `X-Registry-Auth`; credentials that are empty or can't be read count as none (as Docker).
pub fn credentials(text: &str) -> Option<Sensitive<String>> {
    if text.is_empty() {
        return None;
    }
    let Some(fields) = decode_auth(text) else {
        tracing::warn!("ignoring malformed registry credentials from a client");
        return None;
    };
    let any = fields.as_object().is_some_and(|map| map.values().any(|v| v.as_str().is_some_and(|t| !t.is_empty())));
    any.then(|| Sensitive::new(text.to_owned()))
}

/// The JSON inside a base64 `AuthConfig`.
pub fn decode_auth(text: &str) -> Option<Value> {
    serde_json::from_slice(&decode_base64(text)?).ok()
}

/// The segments of a path, decoded.
pub fn segments(path: &str) -> Result<Vec<String>, ApiError> {
    let decoded = path.split('/').filter(|segment| !segment.is_empty()).map(|segment| {
        let text = percent_decode_str(segment).decode_utf8();
        text.map(|text| text.into_owned()).map_err(|_| ApiError::bad("path is not UTF-8"))
    });
    decoded.collect()
}

pub fn ok(value: impl Written) -> Outcome {
    Ok(json(StatusCode::OK, value))
}

pub fn created(fields: Fields) -> Outcome {
    Ok(json(StatusCode::CREATED, fields))
}

fn json(status: StatusCode, value: impl Written) -> Response {
    let mut text = Vec::new();
    value.write(&mut text);
    (status, [(CONTENT_TYPE, "application/json")], text).into_response()
}

pub fn empty(status: StatusCode) -> Outcome {
    Ok(status.into_response())
}

/// A 204 response with warnings.
pub fn no_content(warnings: impl IntoIterator<Item = Warning>) -> Outcome {
    let mut response = StatusCode::NO_CONTENT.into_response();
    add_warnings(response.headers_mut(), warnings);
    Ok(response)
}

/// Clients and proxies limit the headers of a response.
const WARNING_HEADERS_MAX: usize = 10;

/// For a response that has no body to carry them. Those beyond the limit go to the log, and a last header says so.
pub fn add_warnings(headers: &mut HeaderMap, warnings: impl IntoIterator<Item = Warning>) {
    let sent = headers.get_all(api_types::WARNING_HEADER).iter().count();
    for (index, mut warning) in (sent..).zip(warnings.into_iter().map(|warning| warning.to_string())) {
        if index >= WARNING_HEADERS_MAX {
            tracing::warn!(warning, "a response has no room for this warning");
            if index > WARNING_HEADERS_MAX {
                continue;
            }
            warning = "more warnings are in the log of the node that served the request".to_owned();
        }
        let encoded = utf8_percent_encode(&warning, const { &CONTROLS.add(b'%') }).to_string();
        if let Ok(value) = HeaderValue::try_from(encoded) {
            headers.append(api_types::WARNING_HEADER, value);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_has_ten_warnings_and_says_that_there_are_more() {
        for (count, expected) in [(10, 10), (11, 11), (500, 11)] {
            let numbered = |number: i32| swarm_core::warning::WarningCode::Other.with(number.to_string());
            let mut response = no_content((0..6).map(numbered)).unwrap();
            add_warnings(response.headers_mut(), (6..count).map(numbered));
            let sent: Vec<_> = response.headers().get_all(api_types::WARNING_HEADER).iter().collect();
            assert_eq!((sent.len(), sent[9].to_str().unwrap()), (expected, "9"));
            assert!(sent[10..].iter().all(|it| it.to_str().unwrap().starts_with("more warnings")));
        }
    }
}
