//! `POST /containers/{id}/forward?port=N`: upgrades to a TCP connection to a port inside the container.

use super::find;
use crate::backend::ContainerState;
use crate::server::error::ApiError;
use crate::server::request::{Call, Outcome};
use crate::server::stream::{self, Pump, RAW_STREAM};
use axum::http::StatusCode;

pub async fn forward(mut call: Call, id: &str) -> Outcome {
    let port = call.query.text("port").parse().ok().filter(|port: &u16| *port > 0);
    let port = port.ok_or_else(|| ApiError::bad("port: must be a number from 1 to 65535"))?;
    let container = find(&call, id).await?;
    if container.state != ContainerState::Running {
        return Err(ApiError::new(StatusCode::CONFLICT, format!("container {} is not running", container.name)));
    }
    let upgrade = stream::upgrade(&mut call).ok_or_else(|| ApiError::bad("the request needs \"Upgrade: tcp\""))?;
    let session = call.ports.local.dial_port(&container.id, port).await?;
    let output = stream::frames(session.output, true);
    let pump = Pump { output, input: session.input, detach: None, shutdown: call.shutdown.clone() };
    tokio::spawn(async move {
        if let (_, _, Some(connection)) = pump.run(upgrade).await {
            connection.close().await;
        }
    });
    Ok(stream::switching(RAW_STREAM))
}
