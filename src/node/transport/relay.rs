//! Carries the bytes of a Unix socket's connection over a stream.

use std::io;
use std::os::unix::net::UnixStream;

use bytes::BytesMut;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::Stream;
use crate::reserved::NETWORK;

const FRAME_BYTES: usize = 128 << 10;

impl Stream {
    /// Passes bytes both ways until one side ends.
    ///
    /// It runs beside the connection's driver. That saves a wake-up in each direction, and a busy daemon delays nothing.
    pub async fn relay(self, socket: UnixStream) -> io::Result<()> {
        NETWORK.thread()?.spawn(relay(self, socket)).await?
    }
}

async fn relay(stream: Stream, socket: UnixStream) -> io::Result<()> {
    socket.set_nonblocking(true)?;
    let mut socket = tokio::net::UnixStream::from_std(socket)?;
    let (mut reader, mut writer) = socket.split();
    let (mut sender, mut receiver) = stream.split();
    let outward = async {
        let mut buffer = BytesMut::with_capacity(FRAME_BYTES);
        while (&mut reader).take(FRAME_BYTES as u64).read_buf(&mut buffer).await? > 0 {
            sender.send(buffer.split().freeze()).await.map_err(io::Error::other)?;
            buffer.reserve(FRAME_BYTES / 2);
        }
        // The last frame may be the server's reason for a refusal.
        sender.finish();
        sender.delivered().await;
        Ok(())
    };
    let inward = async {
        while let Some(frame) = receiver.receive().await.map_err(io::Error::other)? {
            writer.write_all(&frame).await?;
        }
        Ok(())
    };
    tokio::select! {
        ended = outward => ended,
        ended = inward => ended,
    }
}
