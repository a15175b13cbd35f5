//! `swarm system dial-stdio`: a connection to the daemon by way of this program's streams, for who comes over ssh.
//!
//! It is a plain pipe, as the docker CLI expects, unless the client offers to [`multiplex`].

use crate::Context;
use crate::client::multiplex;
use crate::error::{CliError, Result};
use crate::output::terminal::own;
use tokio::fs::File;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader, copy, split};

const BUFFER_BYTES: usize = 256 << 10;

fn failed(error: std::io::Error) -> CliError {
    CliError::usage(format!("lost the connection to the daemon: {error}"))
}

pub async fn run(context: &Context) -> Result<()> {
    let mut from_client = BufReader::with_capacity(BUFFER_BYTES, own(&std::io::stdin())?);
    let to_client = own(&std::io::stdout())?;
    let (offer, mut first) = (format!("GET {} HTTP/1.1\r\n", multiplex::OFFER), Vec::new());
    (&mut from_client).take(offer.len() as u64).read_until(b'\n', &mut first).await.map_err(failed)?;
    match first == offer.as_bytes() {
        true => accept_offer(context, from_client, to_client).await,
        false => pipe(context, &first, from_client, to_client).await,
    }
}

async fn accept_offer(context: &Context, mut from_client: BufReader<File>, mut to_client: File) -> Result<()> {
    // Skips the headers, up to the empty line.
    while from_client.read_until(b'\n', &mut Vec::new()).await.map_err(failed)? > 2 {}
    let client = context.client().await?;
    // It stands for the response to a ping, so it has all that a client reads there.
    let response = format!(
        "HTTP/1.1 101 Switching Protocols\r\nApi-Version: {}\r\n{}: {}\r\n\r\n",
        client.version(),
        api_types::FEATURE_LEVEL_HEADER,
        client.feature_level()
    );
    to_client.write_all(response.as_bytes()).await.map_err(failed)?;
    match multiplex::serve(tokio::io::join(from_client, to_client), &context.endpoint).await {
        Err(error) if !error.is_io() => Err(CliError::usage(format!("invalid data from the client: {error}"))),
        // The client ends the session by closing it.
        Ok(()) | Err(_) => Ok(()),
    }
}

async fn pipe(context: &Context, first: &[u8], mut from_client: BufReader<File>, mut to_client: File) -> Result<()> {
    let (mut from_daemon, mut to_daemon) = split(context.endpoint.dial().await?);
    let input = async {
        to_daemon.write_all(first).await?;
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
