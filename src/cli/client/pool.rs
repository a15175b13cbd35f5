//! Sends requests to one daemon over connections that are reused, and over a single SSH login.

use super::endpoint::{Endpoint, Host, Io};
use super::multiplex::{OFFER, Session};
use super::ssh::Target;
use super::{Body, empty};
use crate::error::{CliError, Result};
use http_body_util::BodyExt as _;
use hyper::body::{Body as _, Incoming};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::header::{HOST, UPGRADE};
use hyper::{HeaderMap, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use swarm_model::error::chain;

/// How long an idle connection is reused. The daemon closes it after 100 s, and load balancers often after 60 s.
const IDLE_TIMEOUT: Duration = Duration::from_secs(50);

/// The connections of an [`Endpoint`] and its clones. They and their `ssh` end with the async runtime at the latest.
#[derive(Debug, Default)]
pub(super) struct Pool {
    idle: Mutex<Vec<(Instant, SendRequest<Body>)>>,
    /// Locked during a login, so that concurrent requests wait for it.
    ssh: tokio::sync::Mutex<Ssh>,
}

#[derive(Debug, Default)]
enum Ssh {
    #[default]
    LoggedOut,
    Multiplexed(Session),
    /// The other end is Docker's `dial-stdio`, which cannot multiplex, so each connection is a login.
    Plain,
}

impl Pool {
    fn idle(&self) -> MutexGuard<'_, Vec<(Instant, SendRequest<Body>)>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn take(&self) -> Option<SendRequest<Body>> {
        // Lets connections notice that their response has ended, or that they were closed while this thread was blocked.
        tokio::task::yield_now().await;
        let mut idle = self.idle();
        idle.retain(|(since, sender)| since.elapsed() < IDLE_TIMEOUT && sender.is_ready());
        idle.pop().map(|(_, sender)| sender)
    }

    /// Keeps a connection once its response has been read, unless it is closed or upgraded by then.
    fn keep(self: &Arc<Self>, mut sender: SendRequest<Body>) {
        let pool = Arc::downgrade(self);
        tokio::spawn(async move {
            if let (Ok(()), Some(pool)) = (sender.ready().await, pool.upgrade()) {
                pool.idle().push((Instant::now(), sender));
            }
        });
    }
}

impl Endpoint {
    /// Sends a request. If a reused connection turns out to be closed, the request is sent on a new one only if none of it
    /// was written or if it only reads.
    pub(crate) async fn send(&self, mut request: Request<Body>) -> Result<Response<Incoming>> {
        if let Some(mut sender) = self.pool.take().await {
            let (head, body) = request.into_parts();
            let only_reads = head.method.is_safe() && body.is_end_stream() && !head.headers.contains_key(UPGRADE);
            let copy = only_reads.then(|| Request::from_parts(head.clone(), empty()));
            request = match sender.try_send_request(Request::from_parts(head, body)).await {
                Ok(response) => {
                    self.pool.keep(sender);
                    return Ok(response);
                }
                Err(mut failure) => failure.take_message().or(copy).ok_or_else(|| self.broken(failure.error()))?,
            };
        }
        let mut sender = self.connect().await?;
        let response = sender.send_request(request).await.map_err(|error| self.broken(&error))?;
        self.pool.keep(sender);
        Ok(response)
    }

    /// Logs in, if this daemon is reached over SSH and that has not been done. A login includes a ping, whose headers are
    /// returned.
    pub(super) async fn log_in(&self) -> Result<Option<HeaderMap>> {
        match (&self.host, &mut *self.pool.ssh.lock().await) {
            (Host::Ssh(target), ssh @ Ssh::LoggedOut) => self.negotiate(target, ssh).await.map(Some),
            _ => Ok(None),
        }
    }

    async fn connect(&self) -> Result<SendRequest<Body>> {
        if let Host::Ssh(target) = &self.host {
            let mut ssh = self.pool.ssh.lock().await;
            if let Ssh::Multiplexed(session) = &*ssh
                && let Ok(stream) = session.open().await
            {
                return self.handshake(stream).await;
            }
            if !matches!(*ssh, Ssh::Plain) {
                self.negotiate(target, &mut ssh).await?;
            }
            if let Ssh::Multiplexed(session) = &*ssh {
                return self.handshake(session.open().await.map_err(|error| self.broken(&error))?).await;
            }
            if let Some(sender) = self.pool.take().await {
                return Ok(sender);
            }
        }
        self.handshake(self.dial().await?).await
    }

    async fn negotiate(&self, target: &Target, ssh: &mut Ssh) -> Result<HeaderMap> {
        let (io, _tether) =
            target.log_in().map_err(|cause| CliError::Connect { host: self.host.to_string(), cause })?;
        let mut sender = self.handshake(io).await?;
        let offer = Request::get(OFFER).header(HOST, "swarm").body(empty()).expect("the request is valid");
        let mut response = sender.send_request(offer).await.map_err(|error| self.broken(&error))?;
        let headers = std::mem::take(response.headers_mut());
        if response.status() == StatusCode::SWITCHING_PROTOCOLS {
            let io = TokioIo::new(hyper::upgrade::on(response).await.map_err(|error| self.broken(&error))?);
            *ssh = Ssh::Multiplexed(Session::start(io).await.map_err(|error| self.broken(&error))?);
        } else {
            response.into_body().collect().await.map_err(|error| self.broken(&error))?;
            self.pool.keep(sender);
            *ssh = Ssh::Plain;
        }
        Ok(headers)
    }

    async fn handshake(&self, io: impl Io + 'static) -> Result<SendRequest<Body>> {
        let (sender, connection) = handshake(TokioIo::new(io)).await.map_err(|error| self.broken(&error))?;
        // Its failure is also that of its request.
        tokio::spawn(connection.with_upgrades());
        Ok(sender)
    }

    fn broken(&self, error: &(dyn std::error::Error + 'static)) -> CliError {
        CliError::Broken { host: self.host.to_string(), cause: chain(error) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::Client;
    use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};

    /// A daemon that records `CONNECTION METHOD PATH`. It closes the connection in place of the first response to a path
    /// that ends in `/lost`, and after each response to `/last`.
    async fn daemon() -> (Client, Arc<Mutex<Vec<String>>>) {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = Endpoint::new(Host::Tcp(listener.local_addr().unwrap().to_string()), None);
        let log = Arc::new(Mutex::new(Vec::<String>::new()));
        let seen = log.clone();
        tokio::spawn(async move {
            for number in 1..u32::MAX {
                let mut lines = BufReader::new(listener.accept().await.unwrap().0).lines();
                while let Ok(Some(line)) = lines.next_line().await {
                    while !lines.next_line().await.unwrap().unwrap().is_empty() {}
                    let request = line.replace("/v1.55", "").replace(" HTTP/1.1", "");
                    let is_first = !seen.lock().unwrap().iter().any(|earlier| earlier.ends_with(&request));
                    seen.lock().unwrap().push(format!("{number} {request}"));
                    if request.ends_with("/lost") && is_first {
                        break;
                    }
                    lines.get_mut().write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\n{}").await.unwrap();
                    if request.ends_with("/last") {
                        break;
                    }
                }
            }
        });
        (Client::connect(endpoint).await.unwrap(), log)
    }

    #[tokio::test]
    async fn a_connection_is_reused_until_the_daemon_closes_it() {
        let (client, log) = daemon().await;
        for path in ["/a", "/last", "/b"] {
            client.post(path, &[], None).await.unwrap();
        }
        assert_eq!(*log.lock().unwrap(), ["1 GET /_ping", "1 POST /a", "1 POST /last", "2 POST /b"]);
    }

    #[tokio::test]
    async fn only_a_read_is_repeated_when_a_reused_connection_breaks() {
        let (client, log) = daemon().await;
        client.get("/lost").await.unwrap();
        assert!(matches!(client.post("/lost", &[], None).await, Err(CliError::Broken { .. })));
        assert_eq!(*log.lock().unwrap(), ["1 GET /_ping", "1 GET /lost", "2 GET /lost", "2 POST /lost"]);
    }
}
