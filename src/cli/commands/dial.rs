//! `swarm system dial-stdio`: a connection to the daemon by way of this program's streams, for who comes over ssh.

use crate::Context;
use crate::error::{CliError, Result};
use crate::output::terminal::own;
use tokio::io::{AsyncWriteExt as _, copy, split};

pub async fn run(context: &Context) -> Result<()> {
    let (mut from_daemon, mut to_daemon) = split(context.endpoint.dial().await?);
    let (mut from_client, mut to_client) = (own(&std::io::stdin())?, own(&std::io::stdout())?);
    let failed = |error: std::io::Error| CliError::usage(format!("lost the connection to the daemon: {error}"));
    let input = async {
        copy(&mut from_client, &mut to_daemon).await?;
        // The daemon may go on talking.
        to_daemon.shutdown().await
    };
    let output = async {
        copy(&mut from_daemon, &mut to_client).await?;
        to_client.flush().await
    };
    let (mut input, mut output) = (std::pin::pin!(input), std::pin::pin!(output));
    tokio::select! {
        // When the daemon has said all, nothing more can be asked.
        said = &mut output => said.map_err(failed),
        asked = &mut input => {
            asked.map_err(failed)?;
            output.await.map_err(failed)
        }
    }
}
