//! A registry on loopback that receives one image into an OCI layout.
//!
//! Podman, Buildah and Docker's classic image store skip the layers that the other side has only when they push. Every local
//! user can connect to the port, so each build has its own password. Nothing can be pulled, and whoever reads the layout
//! checks the digests.

use super::known_layers::blob_path;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http_body_util::{BodyExt as _, Empty, Limited};
use hyper::body::Incoming;
use hyper::header::{AUTHORIZATION, CONTENT_LENGTH, CONTENT_TYPE, LOCATION, RANGE, WWW_AUTHENTICATE};
use hyper::http::response::Builder;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use percent_encoding::percent_decode_str;
use serde_json::json;
use sha2::{Digest as _, Sha256};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use swarm_model::trust::TokenSecret;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpListener;
use tokio::task::JoinSet;

const REPOSITORY: &str = "swarm-build";
const DIGEST_HEADER: &str = "docker-content-digest";
const MANIFEST_BYTES_MAX: usize = 4 << 20;

/// It stops listening when it is dropped.
pub struct Receiver {
    address: SocketAddr,
    /// In the form of Docker's `config.json`, which Podman and Buildah read too.
    pub auth_file: PathBuf,
    _server: JoinSet<()>,
}

struct Registry {
    layout: PathBuf,
    password: TokenSecret,
}

impl Receiver {
    /// `layout` must be in a directory that only this user can read.
    pub async fn start(layout: &Path) -> io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let address = listener.local_addr()?;
        let password = TokenSecret::from_random(rand::random());
        let login = STANDARD.encode(format!("swarm:{}", password.reveal()));
        let auth_file = layout.join("config.json");
        std::fs::write(&auth_file, json!({ "auths": { address.to_string(): { "auth": login } } }).to_string())?;
        let mut server = JoinSet::new();
        server.spawn(serve(listener, Arc::new(Registry { layout: layout.to_owned(), password })));
        Ok(Self { address, auth_file, _server: server })
    }

    /// The name to push to.
    pub fn image_name(&self) -> String {
        format!("{}/{REPOSITORY}:latest", self.address)
    }
}

async fn serve(listener: TcpListener, registry: Arc<Registry>) {
    let mut connections = JoinSet::new();
    while let Ok((stream, _)) = listener.accept().await {
        let registry = Arc::clone(&registry);
        let service = service_fn(move |request| {
            let registry = Arc::clone(&registry);
            async move { registry.respond(request).await?.body(Empty::<Bytes>::new()).map_err(io::Error::other) }
        });
        // A connection's failure is that of the push.
        while connections.try_join_next().is_some() {}
        connections.spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
    }
}

fn status(code: StatusCode) -> Builder {
    Response::builder().status(code)
}

impl Registry {
    fn admits(&self, request: &Request<Incoming>) -> bool {
        let password = || {
            let login = request.headers().get(AUTHORIZATION)?.to_str().ok()?.strip_prefix("Basic ")?;
            let login = String::from_utf8(STANDARD.decode(login).ok()?).ok()?;
            login.split_once(':')?.1.parse::<TokenSecret>().ok()
        };
        password().is_some_and(|password| password == self.password)
    }

    /// The part of the OCI distribution specification that a push needs.
    async fn respond(&self, request: Request<Incoming>) -> io::Result<Builder> {
        if !self.admits(&request) {
            return Ok(status(StatusCode::UNAUTHORIZED).header(WWW_AUTHENTICATE, "Basic realm=\"swarm build\""));
        }
        let method = request.method().clone();
        let path = request.uri().path().to_owned();
        let segments: Vec<&str> = path.split('/').filter(|segment| !segment.is_empty()).collect();
        Ok(match (method, &segments[..]) {
            (Method::GET, ["v2"]) => status(StatusCode::OK),
            (Method::HEAD, ["v2", REPOSITORY, "blobs", digest]) => {
                match blob_path(&self.layout, digest).and_then(|path| path.metadata().ok()) {
                    Some(blob) => {
                        status(StatusCode::OK).header(CONTENT_LENGTH, blob.len()).header(DIGEST_HEADER, *digest)
                    }
                    None => status(StatusCode::NOT_FOUND),
                }
            }
            (Method::POST, ["v2", REPOSITORY, "blobs", "uploads"]) => status(StatusCode::ACCEPTED)
                .header(LOCATION, format!("/v2/{REPOSITORY}/blobs/uploads/{}", rand::random::<u64>())),
            (Method::PATCH | Method::PUT, ["v2", REPOSITORY, "blobs", "uploads", id]) => {
                self.receive_blob(id.parse().map_err(io::Error::other)?, request).await?.header(LOCATION, &path)
            }
            (Method::PUT, ["v2", REPOSITORY, "manifests", _]) => self.receive_manifest(request).await?,
            _ => status(StatusCode::NOT_FOUND),
        })
    }

    /// Appends the body to an upload. The request that names the digest completes it.
    async fn receive_blob(&self, id: u64, request: Request<Incoming>) -> io::Result<Builder> {
        let (head, mut body) = request.into_parts();
        let upload = self.layout.join(format!("upload-{id}"));
        let mut file = tokio::fs::File::options().create(true).append(true).open(&upload).await?;
        while let Some(frame) = body.frame().await {
            if let Ok(data) = frame.map_err(io::Error::other)?.into_data() {
                file.write_all(&data).await?;
            }
        }
        file.flush().await?;
        let mut parameters = head.uri.query().unwrap_or_default().split('&');
        let Some(digest) = parameters.find_map(|parameter| parameter.strip_prefix("digest=")) else {
            let last = file.metadata().await?.len().saturating_sub(1);
            return Ok(status(StatusCode::ACCEPTED).header(RANGE, format!("0-{last}")));
        };
        let digest = percent_decode_str(digest).decode_utf8_lossy();
        let Some(blob) = blob_path(&self.layout, &digest) else { return Ok(status(StatusCode::BAD_REQUEST)) };
        tokio::fs::rename(upload, blob).await?;
        Ok(status(StatusCode::CREATED).header(DIGEST_HEADER, &*digest))
    }

    /// Stores it as the layout's only image.
    async fn receive_manifest(&self, request: Request<Incoming>) -> io::Result<Builder> {
        let (head, body) = request.into_parts();
        let manifest = Limited::new(body, MANIFEST_BYTES_MAX).collect().await.map_err(io::Error::other)?.to_bytes();
        let digest = format!("sha256:{}", hex::encode(Sha256::digest(&manifest)));
        let media_type = head.headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok());
        let index = json!({ "manifests": [{ "mediaType": media_type, "digest": digest, "size": manifest.len() }] });
        tokio::fs::write(blob_path(&self.layout, &digest).ok_or(io::ErrorKind::InvalidData)?, manifest).await?;
        tokio::fs::write(self.layout.join("index.json"), index.to_string()).await?;
        Ok(status(StatusCode::CREATED).header(DIGEST_HEADER, digest))
    }
}

#[cfg(test)]
mod tests {
    use super::super::known_layers::create_layout;
    use super::*;
    use tokio::io::AsyncReadExt as _;

    async fn send(receiver: &Receiver, line: &str, login: &str, body: &str) -> String {
        let mut stream = tokio::net::TcpStream::connect(receiver.address).await.unwrap();
        let length = body.len();
        let headers =
            format!("Host: a\r\nConnection: close\r\nAuthorization: Basic {login}\r\nContent-Length: {length}");
        stream.write_all(format!("{line} HTTP/1.1\r\n{headers}\r\n\r\n{body}").as_bytes()).await.unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).await.unwrap();
        response[9..12].to_owned()
    }

    #[tokio::test]
    async fn only_the_build_s_password_may_push_and_nobody_may_pull() {
        let layout = tempfile::tempdir().unwrap();
        let [known, new] = ["a", "b"].map(|digit| format!("sha256:{}", digit.repeat(64)));
        create_layout(layout.path(), &[known.clone()].into()).unwrap();
        let receiver = Receiver::start(layout.path()).await.unwrap();
        let file: serde_json::Value = serde_json::from_slice(&std::fs::read(&receiver.auth_file).unwrap()).unwrap();
        let login = file["auths"][receiver.address.to_string()]["auth"].as_str().unwrap();
        let other = STANDARD.encode(format!("swarm:{}", TokenSecret::from_random([1; 16]).reveal()));
        let blobs = "/v2/swarm-build/blobs";
        for (line, login, body, expected) in [
            (format!("HEAD {blobs}/{known}"), other.as_str(), "", "401"),
            (format!("PUT {blobs}/uploads/1?digest={new}"), "", "", "401"),
            (format!("HEAD {blobs}/{known}"), login, "", "200"),
            (format!("HEAD {blobs}/{new}"), login, "", "404"),
            (format!("PATCH {blobs}/uploads/1"), login, "first ", "202"),
            (format!("PUT {blobs}/uploads/1?digest={}", new.replace(':', "%3A")), login, "second", "201"),
            (format!("PUT {blobs}/uploads/2?digest=sha256:../../config.json"), login, "x", "400"),
            (format!("GET {blobs}/{new}"), login, "", "404"),
        ] {
            assert_eq!(send(&receiver, &line, login, body).await, expected, "{line}");
        }
        assert_eq!(std::fs::read_to_string(blob_path(layout.path(), &new).unwrap()).unwrap(), "first second");
    }
}
