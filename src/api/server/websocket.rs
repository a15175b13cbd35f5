//! The streams of a process over a WebSocket (RFC 6455), for clients that cannot take over a connection.

use super::error::ApiError;
use super::request::Call;
use super::stream::{Ended, Output, Pump};
use crate::browser::{header, is_websocket};
use api_types::detach::Watch;
use axum::http::StatusCode;
use axum::http::header::{CONNECTION, SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_VERSION, UPGRADE};
use axum::response::{IntoResponse as _, Response};
use futures_util::{SinkExt as _, StreamExt as _};
use hyper::upgrade::{OnUpgrade, Upgraded};
use hyper_util::rt::TokioIo;
use serde_json::Value;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;
use tokio_tungstenite::tungstenite::protocol::frame::coding::CloseCode;
use tokio_tungstenite::tungstenite::protocol::{CloseFrame, Message, Role, WebSocketConfig};

/// The largest message of a client, in bytes.
const MESSAGE_BYTES_MAX: usize = 1 << 20;
const READ_BUFFER_BYTES: usize = 16 * 1024;
/// Idle time before a ping, which keeps proxies from closing the connection and lets TCP notice a lost client.
const PING_INTERVAL: Duration = Duration::from_secs(30);
/// Time for the closing handshake.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// What a client's text messages mean.
pub enum Text {
    /// Input, like binary ones.
    Input,
    /// The size of the terminal, if there is one: `{"Height": 24, "Width": 80}`.
    Size(Option<mpsc::Sender<(u16, u16)>>),
}

/// Checks the opening handshake. Returns the response to send, and the connection for [`Socket::open`].
pub fn accept(call: &mut Call) -> Result<(Response, OnUpgrade), ApiError> {
    let headers = &call.headers;
    let is_valid = is_websocket(headers) && header(headers, SEC_WEBSOCKET_VERSION) == Some("13");
    let (Some(key), Some(upgrade)) = (headers.get(SEC_WEBSOCKET_KEY).filter(|_| is_valid), call.upgrade.take()) else {
        return Err(ApiError::bad("this route needs a WebSocket handshake of version 13"));
    };
    let accept = derive_accept_key(key.as_bytes());
    let headers = [(CONNECTION, "Upgrade"), (UPGRADE, "websocket"), (SEC_WEBSOCKET_ACCEPT, &accept)];
    Ok(((StatusCode::SWITCHING_PROTOCOLS, headers).into_response(), upgrade))
}

pub struct Socket(WebSocketStream<TokioIo<Upgraded>>);

impl Socket {
    /// `None` if the client has gone.
    pub async fn open(upgrade: OnUpgrade) -> Option<Self> {
        let limit = Some(MESSAGE_BYTES_MAX);
        let config = WebSocketConfig::default().read_buffer_size(READ_BUFFER_BYTES);
        let config = config.max_message_size(limit).max_frame_size(limit);
        Some(Self(
            WebSocketStream::from_raw_socket(TokioIo::new(upgrade.await.ok()?), Role::Server, Some(config)).await,
        ))
    }

    /// Moves bytes both ways until one side ends, and returns the rest of the output. A shutdown counts as the client's
    /// end. The directions run concurrently, since a process may not read until its output is taken.
    pub async fn pump(&mut self, pump: Pump, text: Text) -> (Ended, Output) {
        let Pump { mut output, input, detach, shutdown } = pump;
        let (mut sender, mut receiver) = (&mut self.0).split();
        let send = async {
            loop {
                let message = match timeout(PING_INTERVAL, output.next()).await {
                    Ok(Some(bytes)) => Message::Binary(bytes),
                    Ok(None) => return Ended::Output,
                    Err(_) => Message::Ping(Default::default()),
                };
                if sender.send(message).await.is_err() {
                    return Ended::Client;
                }
            }
        };
        let receive = async {
            let mut watch = detach.map(Watch::new);
            while let Some(Ok(message)) = receiver.next().await {
                let bytes = match (message, &text) {
                    (Message::Text(message), Text::Size(terminal)) => {
                        let Some(size) = size(&message) else { break };
                        if let Some(terminal) = terminal {
                            // The process may have ended.
                            let _ = terminal.send(size).await;
                        }
                        continue;
                    }
                    (message @ (Message::Binary(_) | Message::Text(_)), _) => message.into_data(),
                    _ => continue,
                };
                let (bytes, detached) = match watch.as_mut().map(|watch| watch.pass(&bytes)) {
                    Some((passed, detached)) => (passed.freeze(), detached),
                    None => (bytes, false),
                };
                if let Some(input) = input.as_ref().filter(|_| !bytes.is_empty()) {
                    // The process may have closed its input.
                    let _ = input.send(bytes).await;
                }
                if detached {
                    return Ended::Detached;
                }
            }
            Ended::Client
        };
        let ended = tokio::select! {
            ended = send => ended,
            ended = receive => ended,
            () = shutdown.cancelled() => Ended::Client,
        };
        (ended, output)
    }

    /// Sends `last` as a text message, and closes.
    pub async fn close(mut self, last: Option<Value>) {
        let close = async {
            if let Some(last) = last {
                self.0.send(Message::text(last.to_string())).await?;
            }
            self.0.close(Some(CloseFrame { code: CloseCode::Normal, reason: Default::default() })).await?;
            // Closing with unread input would reset the connection, and the client could lose the last messages.
            while self.0.next().await.transpose()?.is_some() {}
            Ok::<_, tokio_tungstenite::tungstenite::Error>(())
        };
        // The client may have closed first.
        let _ = timeout(CLOSE_TIMEOUT, close).await;
    }
}

fn size(message: &str) -> Option<(u16, u16)> {
    let message: Value = serde_json::from_str(message).ok()?;
    let cells = |name| u16::try_from(message[name].as_u64()?).ok();
    Some((cells("Height")?, cells("Width")?))
}
