//! `swarm port-forward`: passes connections to a local port on to a port of a service's task, through the API.

use crate::client::{Client, Streams, segment};
use crate::commands::containers::exec;
use crate::error::{CliError, Result};
use crate::json::text;
use crate::output::table::write_out;
use clap::Args;
use futures_util::stream::{FuturesUnordered, StreamExt as _, select_all, unfold};
use std::cell::RefCell;
use std::net::{Ipv4Addr, SocketAddr};
use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpListener, TcpStream};

/// Connections at a time. Further ones wait in the listener's backlog.
const CONNECTIONS_MAX: usize = 128;

#[derive(Debug, Args)]
pub struct ForwardArgs {
    /// Service, or one of its tasks by slot (web.2) or by node
    #[arg(value_name = "SERVICE[.SLOT]")]
    service: String,
    /// TCP ports; LOCAL is REMOTE if it is left out and any free port if it is 0, and ADDRESS is 127.0.0.1
    #[arg(required = true, value_name = "[[ADDRESS:]LOCAL:]REMOTE", value_parser = parse)]
    ports: Vec<(SocketAddr, u16)>,
}

fn parse(text: &str) -> std::result::Result<(SocketAddr, u16), String> {
    let (local, remote) = text.rsplit_once(':').unwrap_or((text, text));
    let local = local.parse().map(|port| SocketAddr::from((Ipv4Addr::LOCALHOST, port))).ok().or(local.parse().ok());
    let remote = remote.parse().ok().filter(|port| *port > 0);
    local.zip(remote).ok_or_else(|| "use a form such as 5432, 15432:5432 or 0.0.0.0:8080:80".to_owned())
}

/// The task that gets the connections. Another one takes its place when it is gone.
struct Target<'a> {
    client: &'a Client,
    service: &'a str,
    container: RefCell<String>,
}

impl Target<'_> {
    /// Returns whether the task is another one now.
    async fn choose(&self) -> Result<bool> {
        let (task, description) = exec::running_task(self.client, self.service).await?;
        let container = text(&task, "/Status/ContainerStatus/ContainerID");
        let is_new = self.container.replace(container.to_owned()) != container;
        if is_new {
            eprintln!("{description}");
        }
        Ok(is_new)
    }

    async fn open(&self, port: u16) -> Result<Streams> {
        let path = || format!("/containers/{}/forward", segment(&self.container.borrow()));
        let (port, tried) = (port.to_string(), path());
        let query = [("port", Some(port.as_str()))];
        match self.client.streams(&tried, &query, None).await {
            Err(CliError::Daemon { status: 404 | 409 | 503, .. }) if self.choose().await? || path() != tried => {
                self.client.streams(&path(), &query, None).await
            }
            result => result,
        }
    }

    async fn serve(&self, mut local: TcpStream, port: u16) -> Result<()> {
        let Streams { mut output, mut input } = self.open(port).await?;
        let _ = local.set_nodelay(true);
        let (mut reader, mut writer) = local.split();
        let send = async {
            let _ = tokio::io::copy(&mut reader, &mut input).await;
            let _ = input.shutdown().await;
            std::future::pending().await
        };
        let receive = async {
            while let Some(chunk) = output.stream.next().await
                && writer.write_all(&chunk?).await.is_ok()
            {}
            Ok(())
        };
        tokio::select! {
            result = receive => result,
            never = send => never,
        }
    }
}

pub async fn run(client: &Client, args: ForwardArgs) -> Result<()> {
    let target = Target { client, service: &args.service, container: RefCell::default() };
    target.choose().await?;
    let mut listeners = Vec::new();
    for (address, remote) in args.ports {
        let bound = TcpListener::bind(address).await.and_then(|listener| Ok((listener.local_addr()?, listener)));
        let (address, listener) = bound.map_err(|error| {
            CliError::hinted(format!("cannot listen on {address}: {error}"), format!("0:{remote} takes a free port"))
        })?;
        write_out(&format!("Forwarding {address} to port {remote} of {}\n", args.service));
        let accept = move |listener: TcpListener| async move { Some(((listener.accept().await, remote), listener)) };
        listeners.push(unfold(listener, accept).boxed());
    }
    let (mut accepted, mut connections) = (select_all(listeners), FuturesUnordered::new());
    loop {
        tokio::select! {
            Some((connection, remote)) = accepted.next(), if connections.len() < CONNECTIONS_MAX => match connection {
                Ok((stream, _)) => connections.push(target.serve(stream, remote)),
                Err(error) if error.kind() == std::io::ErrorKind::ConnectionAborted => {}
                Err(error) => return Err(CliError::usage(format!("cannot accept a connection: {error}"))),
            },
            Some(result) = connections.next() => match result {
                Ok(()) => {}
                Err(error @ CliError::Daemon { status: 401 | 403, .. }) => return Err(error),
                Err(error) => eprintln!("{error}"),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_is_local_only_unless_an_address_is_given() {
        let read = |text: &str| parse(text).map(|(local, remote)| format!("{local} {remote}")).ok();
        assert_eq!(read("5432").unwrap(), "127.0.0.1:5432 5432");
        assert_eq!(read("0:80").unwrap(), "127.0.0.1:0 80");
        assert_eq!(read("[::1]:8080:80").unwrap(), "[::1]:8080 80");
        assert_eq!(["0", "80:0", "70000:80", "host:1:2", ""].map(read), [const { None }; 5]);
    }
}
