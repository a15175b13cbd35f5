//! A long-lived socket to the netfilter of one namespace, for nftables transactions and conntrack.
//!
//! The kernel frees deleted rules and elements after an RCU grace period, in the background. Closing any netfilter socket
//! waits for that, and holds up the namespace's next transaction meanwhile. So the socket stays open for as long as its
//! namespace is in use, and is closed on a thread of its own.

use crate::error::{FabricError, Result};
use crate::netns::Netns;
use crate::nfnetlink::{self, batch, exchange};
use crate::rules::{Batch, get_table};
use nix::sys::socket::{setsockopt, sockopt};
use rtnetlink::sys::Socket;
use std::io;
use swarm_model::model::Family;

/// Characters of a rejected command that are passed on.
const COMMAND_CHARS_MAX: usize = 200;
/// A batch is one datagram. One that is larger than this may not fit the default send buffer.
const SMALL_BATCH_BYTES: usize = 4096;

/// Never blocks: the kernel has responded to a request by the time it is sent.
#[derive(Debug)]
pub(crate) struct Netfilter {
    /// `None` only while it is dropped.
    socket: Option<Socket>,
}

impl Netfilter {
    pub fn open(place: &Netns) -> Result<Self> {
        let socket = place.enter(nfnetlink::open)?.and_then(|socket| {
            socket.set_nonblocking(true)?;
            // Errors do not repeat the request.
            socket.set_cap_ack(true)?;
            Ok(socket)
        });
        let failed = |source| FabricError::Socket { what: "open a netfilter socket".into(), source };
        Ok(Self { socket: Some(socket.map_err(failed)?) })
    }

    /// The socket, without what a failed request has left unread.
    fn drained(&self) -> io::Result<&Socket> {
        let socket = self.socket.as_ref().ok_or(io::ErrorKind::NotConnected)?;
        loop {
            match socket.recv_from_full() {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(socket),
                Err(error) if error.raw_os_error() != Some(libc::ENOBUFS) => return Err(error),
                Ok(_) | Err(_) => {}
            }
        }
    }

    /// See [`nfnetlink::exchange`].
    pub fn exchange(&self, request: &[u8], each: impl FnMut(u16, &[u8])) -> io::Result<()> {
        exchange(self.drained()?, request, each)
    }

    pub fn has_table(&self, family: Family, table: &str) -> Result<bool> {
        match self.exchange(&get_table(family, table), |_, _| {}) {
            Ok(()) => Ok(true),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            Err(source) => Err(FabricError::Socket { what: format!("look up the nftables table {table}"), source }),
        }
    }

    /// Applies all of `changes` or nothing; `what` names them in errors. On return new packets see them.
    pub fn commit(&self, what: &str, changes: &Batch) -> Result<()> {
        if changes.is_empty() {
            return Ok(());
        }
        let (commands, messages): (Vec<_>, Vec<_>) = changes.encode().into_iter().unzip();
        let mut rejected = None;
        self.send(&batch(messages), &mut rejected).map_err(|source| {
            let command = rejected.and_then(|message| changes.command(*commands.get(message)?));
            let command = command.map(|text| text.chars().take(COMMAND_CHARS_MAX).collect());
            FabricError::Transaction { what: what.into(), command, source }
        })
    }

    fn send(&self, batch: &[u8], rejected: &mut Option<usize>) -> io::Result<()> {
        let socket = self.drained()?;
        if batch.len() > SMALL_BATCH_BYTES {
            // Only root of the initial user namespace may exceed `wmem_max`.
            setsockopt(socket, sockopt::SndBufForce, &batch.len())
                .or_else(|_| setsockopt(socket, sockopt::SndBuf, &batch.len()))?;
        }
        socket.send(batch, 0)?;
        // Errors, that of the commit too, come before the acknowledgement of the last message.
        let (message, result) = nfnetlink::acknowledgement(&socket.recv_from_full()?.0);
        *rejected = message;
        result
    }
}

impl Drop for Netfilter {
    fn drop(&mut self) {
        let socket = self.socket.take();
        // If no thread can be started, it is closed here.
        let _ = std::thread::Builder::new().name("netfilter-close".into()).spawn(move || drop(socket));
    }
}
