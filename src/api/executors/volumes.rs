//! The executors of volume moves and reservations.

use super::on;
use crate::Ports;
use crate::peer::fan_out::within;
use crate::peer::volumes::{on_trash, run_backup, standbys_of, volumes_of};
use std::time::{Duration, Instant};
use swarm_core::backup::{Operation, Reply};
use swarm_core::controller::CallError;
use swarm_core::volume_move::mover::{Request, Response};
use swarm_core::volume_move::reserver::SendList;
use swarm_core::volume_move::{Inventory, Pass};
use swarm_core::{NodeId, standby, trash};

const LIST_TIMEOUT: Duration = Duration::from_secs(5);

/// The executor of [`Mover`](swarm_core::volume_move::mover::Mover).
pub async fn transfer(ports: Ports, request: Request) -> Result<Response, CallError> {
    let volumes = |node: NodeId| on(node, std::future::ready(volumes_of(&ports, node)));
    match request {
        Request::Expect { node, expected } => on(node, volumes(node).await?.expect(expected)).await?,
        Request::FetchImage { node, image } => on(node, volumes(node).await?.fetch_image(image)).await?,
        Request::Install { node, name, arrival, ticket } => {
            on(node, volumes(node).await?.install(&name, &arrival, &ticket)).await?;
        }
        Request::Seal { node, name, seal } => on(node, volumes(node).await?.seal(&name, seal)).await?,
        Request::Restore { node, stage } => {
            // Its error also ends the restore of the volumes that go with it.
            let (name, path) = (stage.name.clone(), stage.location.path());
            let staged = on(node, run_backup(&ports, Some(node), Operation::Stage(stage))).await;
            let staged = staged.map_err(|error| CallError { message: format!("reading {path}: {error}"), ..error })?;
            if let Reply::Staged(Some(pass)) = staged {
                return Ok(Response::Copied { name, pass });
            }
        }
        Request::Convert { node, convert } => {
            let name = convert.name.clone();
            if let Reply::Staged(Some(pass)) =
                on(node, run_backup(&ports, Some(node), Operation::Convert(convert))).await?
            {
                return Ok(Response::Copied { name, pass });
            }
        }
        Request::Promote { node, name, move_id, promotion } => {
            let stage = standby::Operation::Stage { name: name.clone(), move_id, promotion };
            let staged = on(node, async { standbys_of(&ports, node)?.operate(stage).await }).await?;
            if let standby::Reply::Staged { ticket } = staged {
                return Ok(Response::Copied { name, pass: Pass { ticket, ..Pass::default() } });
            }
        }
        Request::Undelete { node, name, move_id, id } => {
            let stage = trash::Operation::Stage { id, name: name.clone(), move_id };
            if let trash::Reply::Staged { ticket } = on(node, on_trash(&ports, node, stage)).await? {
                return Ok(Response::Copied { name, pass: Pass { ticket, ..Pass::default() } });
            }
        }
        Request::Standby(request) => return super::standbys::run(ports, request).await.map(Response::Standby),
        Request::Inspect { node, name } => {
            let inventory = on(node, volumes(node).await?.inventory(Some(&name), false)).await?;
            return Ok(Response::Inspected { name, inventory });
        }
        Request::Pass { from, to, name, arrival, last } => {
            let (source, target, began) = (volumes(from).await?, volumes(to).await?, Instant::now());
            let Some(index) = on(to, target.begin_pass(&name, &arrival)).await? else { return Ok(Response::Done) };
            let stream = on(from, source.send(&name, index, last)).await?;
            let pass = on(to, target.receive(&name, stream)).await?;
            let (bytes, changes, took) = (pass.data_bytes, pass.changes, began.elapsed());
            tracing::info!(volume = name, last, bytes, changes, ?took, "copied a pass of a volume move");
            return Ok(Response::Copied { name, pass });
        }
    }
    Ok(Response::Done)
}

/// The executor of [`Reserver`](swarm_core::volume_move::reserver::Reserver).
pub async fn send_list(ports: Ports, request: SendList) -> Result<Option<Inventory>, CallError> {
    let SendList { node, expected, inventory } = request;
    let send = async {
        let volumes = volumes_of(&ports, node)?;
        volumes.expect(expected).await?;
        Ok(if inventory { Some(volumes.inventory(None, false).await?) } else { None })
    };
    on(node, within(LIST_TIMEOUT, send)).await
}
