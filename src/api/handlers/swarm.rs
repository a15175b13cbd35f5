//! `/swarm`: make, join, leave, settings, tokens, unlock key.

use crate::backend::{InitRequest, JoinRequest, SigningCa, SwarmState, SwarmStatus};
use crate::handlers::services::decide_and_submit;
use crate::json::{Fields, Object, merge_cluster_spec, parse_availability, write_cluster};
use crate::server::compat::{Answer, Request};
use crate::server::error::ApiError;
use crate::server::request::{Call, Outcome, created, empty, ok};
use crate::server::role::{locked, not_in_swarm};
use api_types::ErrorCode;
use axum::http::StatusCode;
use ipnet::Ipv4Net;
use serde_json::{Value, json};
use std::ops::RangeInclusive;
use swarm_core::Sensitive;
use swarm_core::control::{self, KeyRotation};
use swarm_core::model::{Availability, ClusterSpec, NodeRole};
use swarm_core::trust::{CaDigest, JoinToken, SINGLE_USE_LIFETIME_DEFAULT, TokenSecret, create_single_use_token};

/// Longest prefix of subnets drawn from the pools: room for a gateway and a few tasks.
const SUBNET_SIZE_MAX: u8 = 29;

/// UDP ports for the traffic of containers (moby's range) but those with another use: managers, gossip, and what
/// services are given that ask for any port.
const DATA_PATH_PORTS: RangeInclusive<u16> = 1024..=49151;
const OTHER_PORTS: [RangeInclusive<u16>; 3] = [2377..=2377, 7946..=7946, 30000..=32767];

const ALREADY: &str =
    "This node is already part of a swarm. Use \"docker swarm leave\" to leave this swarm and join another one.";
const NO_SWARM: &str = "This node is not part of a swarm";

pub async fn inspect(call: Call) -> Outcome {
    let view = call.view().await?;
    let cluster = view.cluster().ok_or_else(not_in_swarm)?;
    ok(call.write(Answer::Cluster, write_cluster(cluster, &call.ports.cluster.join_tokens(cluster))))
}

fn require_outside(status: &SwarmStatus) -> Result<(), ApiError> {
    match status.state {
        SwarmState::Inactive => Ok(()),
        SwarmState::Locked => Err(locked()),
        SwarmState::Pending | SwarmState::Active | SwarmState::Error => {
            Err(ApiError::unavailable(ALREADY).coded(ErrorCode::AlreadyInSwarm))
        }
    }
}

fn availability(object: &mut Object) -> Result<Availability, ApiError> {
    match object.string("Availability")?.as_str() {
        "" => Ok(Availability::Active),
        text => parse_availability("Availability", text),
    }
}

pub async fn init(mut call: Call) -> Outcome {
    let mut object = call.fitting(Request::Init).await?;
    let force_new_cluster = object.bool("ForceNewCluster")?;
    let status = call.ports.cluster.status();
    if !force_new_cluster || status.state == SwarmState::Locked {
        require_outside(&status)?;
    }
    let mut spec = match object.object("Spec")? {
        Some(spec) => merge_cluster_spec(spec, ClusterSpec::default())?,
        None => ClusterSpec::default(),
    };
    spec.autolock |= object.bool("AutoLockManagers")?;
    let choose_pool = !read_pools(&mut object, &mut spec)?;
    swarm_core::spec::cluster(&spec)?;
    if status.state != SwarmState::Inactive && spec != ClusterSpec::default() {
        return Err(ApiError::bad(
            "ForceNewCluster: the recovered cluster keeps its settings; change them afterwards with \"docker swarm \
             update\"",
        ));
    }
    let request = InitRequest {
        listen_addr: object.string("ListenAddr")?,
        advertise_addr: object.string("AdvertiseAddr")?,
        data_path_addr: object.string("DataPathAddr")?,
        availability: availability(&mut object)?,
        force_new_cluster,
        spec,
        choose_pool,
    };
    object.finish()?;
    let node = call.ports.cluster.init(request).await?;
    ok(node.to_string())
}

/// Returns whether pools were given.
fn read_pools(object: &mut Object, spec: &mut ClusterSpec) -> Result<bool, ApiError> {
    let pools = object.strings("DefaultAddrPool")?;
    if !pools.is_empty() {
        let parse = |text: &String| {
            let pool = text.parse::<Ipv4Net>().map(|pool| pool.trunc());
            pool.map_err(|_| {
                ApiError::bad(format!(
                    "DefaultAddrPool: invalid base pool \"{text}\", use an IPv4 subnet such as 10.0.0.0/8"
                ))
            })
        };
        spec.address_pools = pools.iter().map(parse).collect::<Result<_, _>>()?;
    }
    let size: u8 = object.number("SubnetSize", "a prefix length")?;
    if size != 0 {
        spec.subnet_size = size;
    }
    let longest = spec.address_pools.iter().map(Ipv4Net::prefix_len).max().unwrap_or(0);
    if spec.subnet_size > SUBNET_SIZE_MAX || spec.subnet_size < longest {
        return Err(ApiError::bad(format!(
            "SubnetSize: subnet size is {}, must be {longest} to {SUBNET_SIZE_MAX} to fit the address pools",
            spec.subnet_size
        )));
    }
    let port: u16 = object.number("DataPathPort", "a port")?;
    if port != 0 {
        if !DATA_PATH_PORTS.contains(&port) || OTHER_PORTS.iter().any(|taken| taken.contains(&port)) {
            return Err(ApiError::bad(format!(
                "DataPathPort: {port} is not allowed, use 1024 to 49151, except 2377, 7946 and the range for \
                 published ports (30000 to 32767)"
            )));
        }
        spec.data_path_port = port;
    }
    Ok(!pools.is_empty())
}

pub async fn join(mut call: Call) -> Outcome {
    require_outside(&call.ports.cluster.status())?;
    let mut object = call.object().await?;
    let request = JoinRequest {
        listen_addr: object.string("ListenAddr")?,
        advertise_addr: object.string("AdvertiseAddr")?,
        data_path_addr: object.string("DataPathAddr")?,
        availability: availability(&mut object)?,
        remote_addrs: object.strings("RemoteAddrs")?.into_iter().filter(|addr| !addr.is_empty()).collect(),
        token: Sensitive::new(object.string("JoinToken")?),
    };
    object.finish()?;
    if request.remote_addrs.is_empty() {
        return Err(ApiError::bad("RemoteAddrs: at least 1 RemoteAddr is required to join"));
    }
    if request.token.expose().is_empty() {
        return Err(ApiError::bad(
            "JoinToken: is required; run \"docker swarm join-token worker\" on a manager to print it",
        ));
    }
    call.ports.cluster.join(request).await?;
    empty(StatusCode::OK)
}

/// Extension: creates a single-use join token.
pub async fn create_join_token(mut call: Call) -> Outcome {
    let mut object = call.object().await?;
    let role = object.word("Role", &[("worker", NodeRole::Worker), ("manager", NodeRole::Manager)])?;
    let lifetime = object.duration("ExpiresAfter")?.unwrap_or(SINGLE_USE_LIFETIME_DEFAULT);
    object.finish()?;
    let secret = TokenSecret::from_random(call.ports.cluster.random().to_be_bytes());
    decide_and_submit(&call, |view, now| Ok(create_single_use_token(view, role, &secret, lifetime, now)?)).await?;
    let view = call.view().await?;
    let cluster = view.cluster().ok_or_else(not_in_swarm)?;
    let token = JoinToken { digest: CaDigest::of(&cluster.ca.certificate_der), secret };
    created(Fields::new().set("Token", token.to_string()))
}

pub async fn leave(call: Call) -> Outcome {
    if call.ports.cluster.status().state == SwarmState::Inactive {
        return Err(ApiError::unavailable(NO_SWARM));
    }
    let is_last_manager =
        call.ports.cluster.known().is_some_and(|view| {
            view.cluster().is_some() && view.nodes().filter(|node| node.raft.is_some()).count() == 1
        });
    call.ports.cluster.leave(call.query.flag("force")).await?;
    // Any other node keeps its reservations, because services still wait for its data.
    if is_last_manager && let Ok(volumes) = call.ports.local.volume_data() {
        let released = volumes.expect(Default::default()).await;
        released.unwrap_or_else(|error| tracing::warn!(%error, "failed to end the reservations of volumes"));
    }
    empty(StatusCode::OK)
}

pub async fn update(mut call: Call) -> Outcome {
    let version = call.query.version()?;
    let mut body = call.value().await?;
    let signing = signing_ca(&mut body)?;
    let view = call.view().await?;
    let cluster = view.cluster().ok_or_else(not_in_swarm)?;
    let spec = match body {
        Value::Null => cluster.spec.clone(),
        body => merge_cluster_spec(Object::root(body)?, cluster.spec.clone())?,
    };
    let secret = || Sensitive::new(TokenSecret::from_random(call.ports.cluster.random().to_be_bytes()).reveal());
    // Without autolock there is no key, and nothing to rotate.
    let rotates_key = call.query.strict_flag("rotateManagerUnlockKey")?;
    let new_key = spec.autolock && (rotates_key || !cluster.spec.autolock);
    let rotation = KeyRotation {
        worker: call.query.strict_flag("rotateWorkerToken")?.then(secret),
        manager: call.query.strict_flag("rotateManagerToken")?.then(secret),
        unlock: if new_key { Some(call.ports.cluster.new_unlock_key().await?) } else { None },
        authority: if signing.is_some() || spec.force_rotate != cluster.spec.force_rotate {
            Some(call.ports.cluster.next_authority(signing).await?)
        } else {
            None
        },
    };
    for warning in swarm_core::spec::ignored_in_cluster(&spec) {
        tracing::warn!("{warning}");
    }
    let txn = control::update_cluster(&view, version, spec, rotation, call.ports.cluster.now())?;
    call.submit(txn).await?;
    empty(StatusCode::OK)
}

/// Takes an authority of the operator's own out of API `SwarmSpec`: it is no setting that stays.
fn signing_ca(body: &mut Value) -> Result<Option<SigningCa>, ApiError> {
    let Some(ca) = body.get_mut("CAConfig").and_then(Value::as_object_mut) else { return Ok(None) };
    let mut take = |name: &str| match ca.remove(name) {
        Some(Value::String(text)) => Ok(text),
        None | Some(Value::Null) => Ok(String::new()),
        Some(_) => Err(ApiError::bad(format!("CAConfig.{name}: must be a PEM-encoded certificate or key"))),
    };
    let (certificate, key) = (take("SigningCACert")?, take("SigningCAKey")?);
    match (certificate.trim().is_empty(), key.trim().is_empty()) {
        (true, true) => Ok(None),
        (false, false) => Ok(Some(SigningCa { certificate, key: Sensitive::new(key) })),
        (true, false) => Err(ApiError::bad("CAConfig.SigningCACert: is required with SigningCAKey")),
        (false, true) => {
            Err(ApiError::bad("CAConfig.SigningCAKey: is required with SigningCACert: external CAs are not supported"))
        }
    }
}

pub async fn unlock_key(call: Call) -> Outcome {
    let view = call.view().await?;
    if !view.cluster().is_some_and(|cluster| cluster.spec.autolock) {
        return ok(json!({ "UnlockKey": "" }));
    }
    let key = call.ports.cluster.unlock_key().await?;
    ok(json!({ "UnlockKey": key.expose() }))
}

pub async fn unlock(mut call: Call) -> Outcome {
    match call.ports.cluster.status().state {
        SwarmState::Locked => {}
        SwarmState::Inactive => return Err(ApiError::unavailable(NO_SWARM)),
        SwarmState::Active | SwarmState::Pending | SwarmState::Error => {
            return Err(ApiError::new(StatusCode::CONFLICT, "swarm is not locked"));
        }
    }
    let mut object = call.object().await?;
    let key = Sensitive::new(object.string("UnlockKey")?);
    object.finish()?;
    call.ports.cluster.unlock(key).await?;
    empty(StatusCode::OK)
}
