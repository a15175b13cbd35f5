//! An HTTP server that keeps the requests of notification channels.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde_json::Value;

use super::Cluster;
use super::background::Background;

#[derive(Clone, Debug)]
pub struct Request {
    /// The request line and the headers.
    pub head: String,
    pub body: String,
}

pub struct Receiver {
    pub url: String,
    requests: Arc<Mutex<Vec<Request>>>,
    _server: Background<()>,
}

impl Receiver {
    pub fn start(cluster: &Cluster, host: u8, port: u16) -> Self {
        let address = cluster.host(host).address;
        let listener = cluster.within(host, || TcpListener::bind((address, port))).expect("the port is free");
        listener.set_nonblocking(true).expect("a socket");
        let requests = Arc::new(Mutex::new(Vec::new()));
        let kept = Arc::clone(&requests);
        let server = Background::repeat(Duration::from_millis(20), move |()| {
            let request = listener.accept().ok().and_then(|(stream, _)| serve(&stream));
            kept.lock().expect("not poisoned").extend(request);
        });
        Self { url: format!("http://{address}:{port}"), requests, _server: server }
    }

    pub fn requests(&self, path: &str) -> Vec<Request> {
        let requests = self.requests.lock().expect("not poisoned");
        requests.iter().filter(|request| request.head.split(' ').nth(1) == Some(path)).cloned().collect()
    }

    /// The notices of the webhook at `/hook`, oldest first.
    pub fn notices(&self) -> Vec<Value> {
        let messages = self.requests("/hook").into_iter().map(|it| serde_json::from_str::<Value>(&it.body));
        messages.flat_map(|message| message.expect("JSON")["Notices"].as_array().cloned().expect("a list")).collect()
    }
}

fn serve(mut stream: &TcpStream) -> Option<Request> {
    stream.set_read_timeout(Some(Duration::from_secs(2))).ok()?;
    let (mut reader, mut head) = (BufReader::new(stream), String::new());
    while reader.read_line(&mut head).ok()? > 2 {}
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    let body = std::io::read_to_string(reader.take(length.unwrap_or(0))).ok()?;
    stream.write_all(b"HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n").ok()?;
    Some(Request { head, body })
}
