//! Endpoints of the Engine API that this server will not implement. Each returns 501 and says what to do instead.

use crate::server::error::ApiError;
use crate::server::request::Outcome;
use axum::http::StatusCode;

fn reject(message: &str) -> Outcome {
    Err(ApiError::new(StatusCode::NOT_IMPLEMENTED, message))
}

/// buildx needs none of the build routes: when `/grpc` is rejected, it starts BuildKit in a container.
const HOW_TO_BUILD: &str = "run \"swarm build -t NAME .\", which builds on your machine with docker buildx, podman or \
    buildah; or run \"docker buildx build --load -t NAME .\", which starts BuildKit in a container on this host";

pub async fn build() -> Outcome {
    reject(&format!("building images is not supported by the daemon: {HOW_TO_BUILD}"))
}

pub async fn build_session() -> Outcome {
    reject(&format!("build sessions are not supported by the daemon: {HOW_TO_BUILD}"))
}

pub async fn search() -> Outcome {
    reject("searching a registry is not supported: use the registry's own search")
}

pub async fn attestations() -> Outcome {
    reject("image attestations are not supported: query the registry instead (docker buildx imagetools inspect)")
}

pub async fn volume_update() -> Outcome {
    reject("cluster volumes (CSI) are not supported, and local volumes cannot be updated")
}

pub async fn plugins() -> Outcome {
    reject("plugins are not supported: network, volume and log drivers are built in")
}

/// For a path that this node does not know.
pub async fn not_found() -> Outcome {
    Err(ApiError::page_not_found())
}
