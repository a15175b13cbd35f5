//! A daemon by script: answers what is asked of the Engine API from the files in `api/`, on a socket of its own.
//!
//! The times in them are relative to when it starts: `"@-8400s"` in RFC 3339, `"@unix-8400s"` as a number. They lie in the
//! middle of what the words say (2 hours and 20 minutes are "2 hours"), so that no test stands on an edge.

use crate::files;
use crate::process::{self, Program};
use base64::Engine as _;
use http_body_util::{BodyExt as _, Full};
use hyper::body::{Bytes, Incoming};
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

/// A request that changes something: `POST /services/create?`, without its version, and its body.
pub type Asked = (String, Value);

/// What the API answers with, by the name of the file.
type Answers = BTreeMap<String, Value>;

/// Of every image, for its registry.
const DIGEST: &str = "sha256:cccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccccc";

/// What the daemon knows, and what was asked of it.
#[derive(Default)]
struct Script {
    answers: Answers,
    asked: Mutex<Vec<Asked>>,
    /// What was in the header `X-Registry-Auth`.
    auths: Mutex<Vec<Value>>,
    /// The last that was made.
    exec: Mutex<Program>,
    container: Mutex<(Program, Value)>,
    /// Whether the image `missing:1` was pulled; it is gone with the next container of it.
    is_pulled: AtomicBool,
    /// Responses to paths with this suffix are withheld.
    withheld: tokio::sync::watch::Sender<Option<&'static str>>,
}

pub struct Daemon {
    dir: tempfile::TempDir,
    script: Arc<Script>,
    /// Ends the thread when it is dropped.
    _running: tokio::runtime::Runtime,
}

impl Daemon {
    pub fn start() -> Self {
        let dir = tempfile::tempdir().expect("a folder for the socket");
        let running = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
        let running = running.expect("a runtime");
        let script = Arc::new(Script { answers: answers(&source().join("api")), ..Script::default() });
        let asked = script.clone();
        let listener = {
            let _inside = running.enter();
            tokio::net::UnixListener::bind(dir.path().join("api.sock")).expect("the socket is new")
        };
        running.spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let script = asked.clone();
                let service = service_fn(move |request: Request<Incoming>| {
                    let script = script.clone();
                    async move {
                        let (uri, mut withheld) = (request.uri().clone(), script.withheld.subscribe());
                        let response = script.serve(request).await;
                        let _ = withheld.wait_for(|suffix| suffix.is_none_or(|end| !uri.path().ends_with(end))).await;
                        Ok::<_, Infallible>(response)
                    }
                });
                let connection =
                    hyper::server::conn::http1::Builder::new().serve_connection(TokioIo::new(stream), service);
                // A client that goes away is its own affair.
                tokio::spawn(connection.with_upgrades());
            }
        });
        Self { dir, script, _running: running }
    }

    /// What was asked to be changed since the last time.
    pub fn take_requests(&self) -> Vec<Asked> {
        std::mem::take(&mut self.script.asked.lock().expect("nobody panics with it"))
    }

    /// The credentials that were sent since the last time.
    pub fn take_auths(&self) -> Vec<Value> {
        std::mem::take(&mut self.script.auths.lock().expect("nobody panics with it"))
    }

    /// Withholds the responses to paths that end with `suffix`, until the next call.
    pub fn withhold(&self, suffix: Option<&'static str>) {
        self.script.withheld.send_replace(suffix);
    }

    pub fn host(&self) -> String {
        format!("unix://{}", self.dir.path().join("api.sock").display())
    }

    /// A folder without a configuration of docker's.
    pub fn home(&self) -> &Path {
        self.dir.path()
    }
}

fn auth(request: &Request<Incoming>) -> Option<Value> {
    let text = request.headers().get("x-registry-auth")?.to_str().ok()?;
    let bytes = base64::engine::general_purpose::URL_SAFE.decode(text).expect("base64 of the alphabet for addresses");
    Some(serde_json::from_slice(&bytes).expect("JSON"))
}

/// The folder of these tests.
pub fn source() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/cli")
}

fn answers(folder: &Path) -> Answers {
    // A part of a second that ends with no zero: how many digits are printed is to be the same each time.
    let seconds = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).expect("after 1970").as_secs();
    let now = SystemTime::UNIX_EPOCH + Duration::new(seconds, 123_456_789);
    let mut out = Answers::new();
    for entry in std::fs::read_dir(folder).expect("the folder of answers") {
        let path = entry.expect("a file").path();
        let text = std::fs::read_to_string(&path).expect("an answer");
        let mut value = serde_json::from_str(&text).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
        set_times(&mut value, now);
        let name = path.file_stem().expect("a name").to_string_lossy().into_owned();
        out.insert(name, value);
    }
    out
}

fn set_times(value: &mut Value, now: SystemTime) {
    match value {
        Value::String(text) => {
            let before = |text: &str| Some(now - Duration::from_secs(text.strip_suffix('s')?.parse().ok()?));
            if let Some(at) = text.strip_prefix("@unix-").and_then(before) {
                let since = at.duration_since(SystemTime::UNIX_EPOCH).expect("after 1970");
                *value = Value::from(since.as_secs());
            } else if let Some(at) = text.strip_prefix("@-").and_then(before) {
                *value = Value::from(format!("{:.9}", jiff::Timestamp::try_from(at).expect("a recent time")));
            }
        }
        Value::Array(items) => items.iter_mut().for_each(|item| set_times(item, now)),
        Value::Object(fields) => fields.values_mut().for_each(|item| set_times(item, now)),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

/// The path without its version.
fn plain(path: &str) -> &str {
    let path = path.trim_start_matches('/');
    match path.split_once('/') {
        Some((version, rest)) if version.starts_with("v1.") => rest,
        Some(_) | None => path,
    }
}

/// What became of a stack, or would.
fn deployed(query: &str) -> Value {
    if query.contains("dryRun=objects") {
        let spec = |image: &str| json!({ "TaskTemplate": { "ContainerSpec": { "Image": image } } });
        let mut after = spec("web:2");
        after["UpdateConfig"] = json!({ "Parallelism": 2, "Delay": 5_000_000_000i64 });
        return json!({ "Objects": [
            { "Action": "create", "Kind": "network", "Name": "shop_front" },
            { "Action": "update", "Kind": "secret", "Name": "shop_key", "ContentChanged": true },
            { "Action": "update", "Kind": "config", "Name": "conf10", "ContentChanged": true },
            { "Action": "update", "Kind": "service", "Name": "shop_web", "Before": spec("web:1"), "After": after },
        ] });
    }
    let object = |action: &str, kind: &str, name: &str| json!({ "Action": action, "Kind": kind, "ID": "a".repeat(25), "Name": name });
    let objects = [
        object("remove", "service", "shop_old"),
        object("keep", "network", "shop_back"),
        object("create", "network", "shop_front"),
        object("update", "secret", "shop_key"),
        object("create", "service", "shop_api"),
        object("update", "service", "shop_web"),
    ];
    json!({ "Revision": 4, "Restores": 2, "Objects": objects, "Time": "2024-01-01T00:00:00Z", "Since": 1, "IsPartial": false })
}

/// Of whatever is made.
fn made() -> String {
    "z".repeat(25)
}

impl Script {
    async fn serve(&self, mut request: Request<Incoming>) -> Response<Full<Bytes>> {
        self.auths.lock().expect("nobody panics with it").extend(auth(&request));
        if request.method() == Method::GET || request.method() == Method::HEAD {
            return self.look(&request).unwrap_or_else(|| answer(&self.answers, &request));
        }
        let upgrade = request.headers().contains_key("upgrade").then(|| hyper::upgrade::on(&mut request));
        let (parts, body) = request.into_parts();
        let body = body.collect().await.map(|body| body.to_bytes()).unwrap_or_default();
        let path = percent_decode_str(plain(parts.uri.path())).decode_utf8_lossy().into_owned();
        let path = path.as_str();
        let body = match path.ends_with("/archive") {
            true => files::entries(&body),
            false => serde_json::from_slice(&body).unwrap_or(Value::Null),
        };
        // A blank is written in two ways.
        let line = format!("{} /{path}?{}", parts.method, parts.uri.query().unwrap_or("").replace('+', "%20"));
        self.asked.lock().expect("nobody panics with it").push((line, body.clone()));
        if path.starts_with("stacks/") {
            return respond(StatusCode::OK, deployed(parts.uri.query().unwrap_or("")).to_string());
        }
        let Some(upgrade) = upgrade else { return self.take(path, body) };
        let program = match path.starts_with("exec/") {
            true => self.exec.lock().expect("nobody panics with it").clone(),
            false => self.container.lock().expect("nobody panics with it").0.clone(),
        };
        let media = if program.tty() { "raw" } else { "multiplexed" };
        tokio::spawn(program.run(upgrade));
        let response = Response::builder().status(StatusCode::SWITCHING_PROTOCOLS).header("upgrade", "tcp");
        let response = response.header("content-type", format!("application/vnd.docker.{media}-stream"));
        response.header("connection", "Upgrade").body(Full::default()).expect("the headers are right")
    }

    /// Does as if it were done.
    fn take(&self, path: &str, body: Value) -> Response<Full<Bytes>> {
        let ok = |value: Value| respond(StatusCode::OK, value.to_string());
        let refused = |status, message: &str| respond(status, json!({ "message": message }).to_string());
        let container = || self.container.lock().expect("nobody panics with it");
        match path.split('/').collect::<Vec<_>>().as_slice() {
            ["auth"] => return ok(json!({ "Status": "Login Succeeded", "IdentityToken": "" })),
            ["swarm", "init"] => return ok(json!("ehkv3bcimagdese79dn78otj5")),
            ["images", "create"] => {
                self.is_pulled.store(true, Ordering::Relaxed);
                return ok(json!({ "status": "Pulled" }));
            }
            ["containers", "create"] => {
                if body["Image"] == "missing:1" && !self.is_pulled.swap(false, Ordering::Relaxed) {
                    return refused(StatusCode::NOT_FOUND, "No such image: missing:1");
                }
                *container() = (Program::of(&body), body);
            }
            ["containers", _, "exec"] => *self.exec.lock().expect("nobody panics with it") = Program::of(&body),
            ["containers", _, "wait"] => return ok(json!({ "StatusCode": container().0.exit_code() })),
            ["containers", _, "start"] if container().0.exit_code() == 127 => {
                let mut response =
                    refused(StatusCode::BAD_REQUEST, "exec: \"missing\": executable file not found in $PATH");
                response.headers_mut().insert("swarm-error-code", "program-missing".parse().expect("a header's value"));
                return response;
            }
            ["containers", "prune"] => {
                return ok(json!({ "ContainersDeleted": ["c1", "c2"], "SpaceReclaimed": 1_234_567 }));
            }
            ["networks", "prune"] => return ok(json!({ "NetworksDeleted": ["old"] })),
            ["volumes", "prune"] => return ok(json!({ "VolumesDeleted": ["v1"], "SpaceReclaimed": 1000 })),
            ["images", "prune"] => {
                let removed = json!([{ "Untagged": "web:1" }, { "Deleted": "sha256:11" }]);
                return ok(json!({ "ImagesDeleted": removed, "SpaceReclaimed": 2_000_000 }));
            }
            ["containers", "nobody", ..] => return refused(StatusCode::NOT_FOUND, "No such container: nobody"),
            [.., "create"] => {}
            [..] => return ok(json!({})),
        }
        let id = made();
        respond(StatusCode::CREATED, json!({ "ID": id, "Id": id, "Name": "z", "Warning": "" }).to_string())
    }

    /// Answers that are about what was made, and those that are no JSON.
    fn look(&self, request: &Request<Incoming>) -> Option<Response<Full<Bytes>>> {
        let path = plain(request.uri().path());
        let ok = |value: Value| Some(respond(StatusCode::OK, value.to_string()));
        match path.split('/').collect::<Vec<_>>().as_slice() {
            ["exec", id, "json"] => {
                let code = self.exec.lock().expect("nobody panics with it").exit_code();
                ok(json!({ "ID": id, "Running": false, "ExitCode": code }))
            }
            ["containers", id, "json"] if *id == "made" || *id == made() => {
                let (program, request) = self.container.lock().expect("nobody panics with it").clone();
                ok(process::inspected(id, &program, &request))
            }
            ["containers", _, "archive"] => {
                let query = request.uri().query().and_then(|query| query.strip_prefix("path=")).unwrap_or("");
                let path = percent_decode_str(query).decode_utf8_lossy().into_owned();
                let Some(stat) = files::stat(&path) else {
                    let message = format!("Could not find the file {path} in container made");
                    return Some(respond(StatusCode::NOT_FOUND, json!({ "message": message }).to_string()));
                };
                let archive = if request.method() == Method::GET { files::archive(&path)? } else { Vec::new() };
                let response = Response::builder().header("x-docker-container-path-stat", stat);
                let response = response.header("content-type", "application/x-tar");
                Some(response.body(Full::new(Bytes::from(archive))).expect("the headers are right"))
            }
            ["containers", _, "export"] => Some(respond(StatusCode::OK, "an archive".to_owned())),
            ["containers", name, what @ ("top" | "changes" | "stats")] if *name != "nobody" => {
                ok(self.answers[*what].clone())
            }
            [..] => None,
        }
    }
}

fn answer(answers: &Answers, request: &Request<Incoming>) -> Response<Full<Bytes>> {
    let path = plain(request.uri().path());
    let words: Vec<&str> = path.split('/').collect();
    let found = match (request.method(), words.as_slice()) {
        (_, ["_ping"]) => return respond(StatusCode::OK, "OK".to_owned()),
        (&Method::GET, ["events"]) => {
            let lines = answers["events"].as_array().expect("a list").iter().map(|event| format!("{event}\n"));
            return respond(StatusCode::OK, lines.collect());
        }
        (&Method::GET, [name @ ("info" | "version" | "swarm")]) => Some(answers[*name].clone()),
        (&Method::GET, ["system", "df"]) => Some(usage(answers)),
        (&Method::GET, ["images", _, "history"]) => Some(answers["image-history"].clone()),
        (&Method::GET, ["swarm", "unlockkey"]) => Some(json!({ "UnlockKey": "SWMKEY-1-key" })),
        (&Method::GET, ["distribution", .., "json"]) => Some(json!({
            "Descriptor": { "mediaType": "application/vnd.oci.image.index.v1+json", "digest": DIGEST, "size": 1 },
            "Platforms": [{ "architecture": "amd64", "os": "linux" }],
        })),
        (&Method::GET, [kind @ ("images" | "containers"), "json"]) => Some(answers[*kind].clone()),
        (&Method::GET, ["images", "web:1" | "web%3A1", "json"]) => Some(answers["image"].clone()),
        (&Method::GET, ["containers", name, "json"])
            if *name == "shop_web.1.abc" || answers["container"]["Id"] == *name =>
        {
            Some(answers["container"].clone())
        }
        (&Method::GET, ["volumes"]) => Some(json!({ "Volumes": answers["volumes"], "Warnings": null })),
        (&Method::GET, [kind]) => answers.get(*kind).map(|all| filtered(all, request.uri().query())),
        (&Method::GET, ["services", _, "history"]) => Some(answers["history"].clone()),
        (&Method::GET, [kind, name]) => answers.get(*kind).and_then(|all| named(all, name)),
        (_, _) => None,
    };
    match found {
        Some(value) => respond(StatusCode::OK, value.to_string()),
        None => {
            let what = words.first().map_or("", |kind| kind.trim_end_matches('s'));
            let message = format!("{what} {} not found", words.get(1).unwrap_or(&""));
            respond(StatusCode::NOT_FOUND, json!({ "message": message }).to_string())
        }
    }
}

fn respond(status: StatusCode, body: String) -> Response<Full<Bytes>> {
    let response = Response::builder().status(status).header("api-version", "1.50").header("ostype", "linux");
    let response = response.header("content-type", "application/json");
    response.body(Full::new(Bytes::from(body))).expect("the headers are right")
}

/// What the host's images, containers and volumes use.
fn usage(answers: &Answers) -> Value {
    let mut volumes = answers["volumes"].clone();
    for (at, volume) in volumes.as_array_mut().into_iter().flatten().enumerate() {
        volume["UsageData"] = json!({ "Size": 1000 * (at + 1), "RefCount": at });
    }
    json!({
        "LayersSize": 90_000_000, "Images": answers["images"], "Containers": answers["containers"],
        "Volumes": volumes, "BuildCache": [],
    })
}

/// The object of that name, id, or beginning of one.
fn named(all: &Value, name: &str) -> Option<Value> {
    let names = ["/ID", "/Id", "/Name", "/Spec/Name", "/Description/Hostname"];
    let has = |object: &&Value| names.iter().any(|path| object.pointer(path).and_then(Value::as_str) == Some(name));
    all.as_array()?.iter().find(has).cloned()
}

/// By the few filters that commands put in themselves: of tasks their service and node, of others a label.
fn filtered(all: &Value, query: Option<&str>) -> Value {
    let filters = query.into_iter().flat_map(|query| query.split('&')).find_map(|pair| pair.strip_prefix("filters="));
    let text = filters.map(|text| percent_decode_str(text).decode_utf8_lossy().into_owned()).unwrap_or_default();
    let Ok(Value::Object(filters)) = serde_json::from_str(&text) else { return all.clone() };
    let holds = |object: &Value, key: &str, values: &Value| {
        let wanted = |value: &str| values.get(value).is_some();
        let labels = || object.pointer("/Spec/Labels").and_then(Value::as_object).into_iter().flatten();
        match key {
            "service" => object["ServiceID"].as_str().is_some_and(wanted),
            "node" => object["NodeID"].as_str().is_some_and(wanted),
            "label" => {
                labels().any(|(key, value)| wanted(key) || wanted(&format!("{key}={}", value.as_str().unwrap_or(""))))
            }
            _ => true,
        }
    };
    let kept = all.as_array().into_iter().flatten();
    kept.filter(|object| filters.iter().all(|(key, values)| holds(object, key, values))).cloned().collect()
}
