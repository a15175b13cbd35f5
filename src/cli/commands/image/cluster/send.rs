//! Streams a request body that a thread writes and compresses.

use super::archive::{Image, Layer};
use crate::client::Upload;
use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use serde_json::json;
use std::collections::BTreeSet;
use std::io::{self, BufWriter, Read, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::mpsc;

const CHUNK_BYTES: usize = 128 << 10;
const CHUNKS_AHEAD: usize = 4;
const ZSTD_LEVEL: i32 = 3;

/// Compressed bytes of a body so far.
#[derive(Clone, Debug, Default)]
pub struct Counter(Arc<AtomicU64>);

impl Counter {
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

struct Pipe(mpsc::Sender<io::Result<Bytes>>, Counter);

impl Write for Pipe {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.1.0.fetch_add(bytes.len() as u64, Ordering::Relaxed);
        self.0.blocking_send(Ok(Bytes::copy_from_slice(bytes))).map_err(|_| io::ErrorKind::BrokenPipe)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

type Writer = Box<dyn FnOnce(&mut dyn Write, &Counter) -> io::Result<()> + Send>;

/// The body fails if `write` does, so that the daemon never takes a part for the whole.
fn body(compress: bool, write: Writer) -> (Upload, Counter) {
    let (sender, mut receiver) = mpsc::channel(CHUNKS_AHEAD);
    let counter = Counter::default();
    let (mut pipe, sent) =
        (BufWriter::with_capacity(CHUNK_BYTES, Pipe(sender.clone(), counter.clone())), counter.clone());
    let fill = move || {
        if compress {
            let mut encoder = zstd::Encoder::new(&mut pipe, ZSTD_LEVEL)?;
            write(&mut encoder, &sent)?;
            encoder.finish()?;
        } else {
            write(&mut pipe, &sent)?;
        }
        pipe.flush()
    };
    std::thread::spawn(move || fill().map_err(|error| sender.blocking_send(Err(error))).is_ok());
    (stream::poll_fn(move |context| receiver.poll_recv(context)).boxed(), counter)
}

/// The tar of a root file system, compressed unless it is already.
pub fn root_file_system(mut file: std::fs::File) -> io::Result<(Upload, Counter)> {
    let mut start = Vec::new();
    (&mut file).take(512).read_to_end(&mut start)?;
    // What a failed command leaves in a pipe must not replace an image.
    if start.is_empty() {
        return Err(io::Error::other("it is empty"));
    }
    let is_plain = start.get(257..262) == Some(b"ustar");
    Ok(body(is_plain, Box::new(move |out, _| io::copy(&mut start.as_slice().chain(file), out).map(drop))))
}

/// A `docker save` archive of the images with only the layers `missing`. `sent` gets each with its compressed size.
pub fn archive(images: Vec<Image>, mut missing: BTreeSet<String>, sent: fn(&str, u64)) -> (Upload, Counter) {
    let write = move |out: &mut dyn Write, counter: &Counter| {
        let mut tar = tar::Builder::new(out);
        let mut append = |name: &str, size: u64, content: &mut dyn Read| {
            let (mut header, before) = (tar::Header::new_gnu(), counter.get());
            header.set_mode(0o644);
            header.set_size(size);
            tar.append_data(&mut header, name, content)?;
            tar.get_mut().flush().map(|()| counter.get() - before)
        };
        let file_of = |diff_id: &str| diff_id.replace(':', "-");
        let mut manifest = Vec::new();
        for (number, image) in images.into_iter().enumerate() {
            let config = format!("config-{number}");
            append(&config, image.config.len() as u64, &mut image.config.as_slice())?;
            let files: Vec<String> = image.layers.iter().map(|layer| file_of(&layer.diff_id)).collect();
            manifest.push(json!({ "Config": config, "Layers": files }));
            for Layer { diff_id, content, .. } in image.layers {
                if let Some(mut member) = content.filter(|_| missing.remove(&diff_id)) {
                    sent(&diff_id, append(&file_of(&diff_id), member.size, &mut member)?);
                }
            }
        }
        let manifest = json!(manifest).to_string();
        append("manifest.json", manifest.len() as u64, &mut manifest.as_bytes())?;
        tar.finish()
    };
    body(true, Box::new(write))
}
