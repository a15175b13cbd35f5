//! `swarm ui`: serves the dashboard on loopback and forwards its requests to the current context.

mod gateway;
mod opener;
mod peer;
mod upstream;

use crate::Context;
use crate::error::{CliError, Result};
use api_types::browser::Page;
use clap::Args;
use gateway::Gateway;
use hyper_util::rt::{TokioIo, TokioTimer};
use opener::Opener;
use std::convert::Infallible;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::Semaphore;
use upstream::Upstream;

/// Connections served at the same time. A browser opens six, and one per shell.
const CONNECTIONS_MAX: usize = 256;
/// The pause after a failed `accept`, as when no file descriptor is left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

#[derive(Debug, Args)]
pub struct UiArgs {
    /// Port to listen on, at 127.0.0.1 [default: a free one]
    #[arg(short, long)]
    port: Option<u16>,
    /// Print the link without opening a browser
    #[arg(long)]
    no_open: bool,
}

/// Runs until it is interrupted.
pub async fn run(context: &Context, args: UiArgs, page: Page) -> Result<()> {
    if !page.is_included() {
        let (message, hint) = Page::MISSING.trim_end().split_once('\n').unwrap_or_default();
        return Err(CliError::hinted(message, hint.replace('\n', " ")));
    }
    let session = context.client().await?.get(api_types::browser::SESSION_PATH).await.map_err(|error| {
        let message = format!("the daemon at {} does not support the dashboard", context.endpoint.host);
        if error.is_not_found() { CliError::hinted(message, "upgrade swarm on that host") } else { error }
    })?;
    if !upstream::suits_page(&session) {
        let message = format!("the daemon at {} is too old for this client's dashboard", context.endpoint.host);
        return Err(CliError::hinted(message, "upgrade swarm on that host, or run \"swarm ui\" of its release"));
    }
    let port = args.port.unwrap_or(0);
    let failed =
        |error| CliError::hinted(format!("cannot listen on 127.0.0.1:{port}: {error}"), "choose another --port");
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await.map_err(failed)?;
    let address = listener.local_addr().map_err(failed)?;

    let upstream = Arc::new(Upstream::new(context.manager().await?.clone()));
    tokio::spawn(upstream.clone().supervise(session));
    let opener = Opener::find().filter(|_| !args.no_open);
    let is_public = opener.as_ref().is_some_and(Opener::exposes_link);
    let gateway = Arc::new(Gateway::new(page, upstream, context.name.clone(), address, is_public));
    eprintln!(
        "Serving the dashboard for {}. This link works once. Press Ctrl-C to stop.",
        context.manager().await?.host
    );
    let link = gateway.print_link();
    if let Some(opener) = opener {
        opener.open(&link);
    }

    let places = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    while let Ok(place) = places.clone().acquire_owned().await {
        let Ok((stream, client)) = listener.accept().await else {
            tokio::time::sleep(ACCEPT_PAUSE).await;
            continue;
        };
        // Without it, keystrokes in a shell are only delayed.
        let _ = stream.set_nodelay(true);
        let gateway = gateway.clone();
        let service = hyper::service::service_fn(move |request| {
            let gateway = gateway.clone();
            async move { Ok::<_, Infallible>(gateway.respond(request, client).await) }
        });
        tokio::spawn(async move {
            let mut http = hyper::server::conn::http1::Builder::new();
            // With a timer, hyper closes a connection that sends no request for 30 s.
            let served = http.timer(TokioTimer::new()).serve_connection(TokioIo::new(stream), service).with_upgrades();
            drop((served.await, place));
        });
    }
    Ok(())
}
