//! Decides which requests on the loopback port are forwarded: those of the one browser that has opened the link.
//!
//! Every local user and every web page can connect to the port. [`api_types::browser`] explains the cookie and the key.

use super::peer;
use super::upstream::{Body, Upstream, full, read_json};
use api_types::browser::{self, Page, SESSION_PATH};
use hyper::body::Incoming;
use hyper::header::{AUTHORIZATION, CONTENT_TYPE, HeaderMap, HeaderValue, SET_COOKIE};
use hyper::{Method, Request, Response, StatusCode};
use serde_json::{Value, json};
use std::io::Write as _;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use swarm_model::trust::TokenSecret;
use tokio_util::sync::CancellationToken;

const COOKIE: &str = "swarm-session";

struct Session {
    /// The code of the link, until it is used.
    code: Option<TokenSecret>,
    /// The link was passed to a program, so other users may have seen it in the process list.
    code_is_public: bool,
    cookie: TokenSecret,
    key: TokenSecret,
    end: CancellationToken,
}

impl Session {
    fn new(code_is_public: bool) -> Self {
        let secret = || TokenSecret::from_random(rand::random());
        Self { code: Some(secret()), code_is_public, cookie: secret(), key: secret(), end: CancellationToken::new() }
    }
}

fn matches(text: &str, secret: &TokenSecret) -> bool {
    text.parse::<TokenSecret>().is_ok_and(|parsed| parsed == *secret)
}

pub struct Gateway {
    page: Page,
    upstream: Arc<Upstream>,
    context: String,
    address: SocketAddr,
    session: Mutex<Session>,
}

impl Gateway {
    pub fn new(
        page: Page,
        upstream: Arc<Upstream>,
        context: String,
        address: SocketAddr,
        code_is_public: bool,
    ) -> Self {
        Self { page, upstream, context, address, session: Mutex::new(Session::new(code_is_public)) }
    }

    fn session(&self) -> MutexGuard<'_, Session> {
        self.session.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The code is in the fragment, which browsers send to no server.
    pub fn print_link(&self) -> String {
        let code = self.session().code.as_ref().map(TokenSecret::reveal).unwrap_or_default();
        let link = format!("http://{}/ui/#login={code}", self.address);
        // A script may have closed the pipe after the first link.
        let _ = writeln!(std::io::stdout(), "{link}");
        link
    }

    pub async fn respond(&self, request: Request<Incoming>, client: SocketAddr) -> Response<Body> {
        let mut response = self
            .route(request, client)
            .await
            .unwrap_or_else(|(status, message)| reply(status, &json!({ "message": message })));
        browser::protect(response.headers_mut());
        response
    }

    async fn route(&self, request: Request<Incoming>, client: SocketAddr) -> Outcome {
        let (method, path, headers) = (request.method(), request.uri().path(), request.headers());
        // Against DNS rebinding. The port may differ, behind a tunnel.
        if !matches!(browser::split_host(browser::host(headers)).0, "127.0.0.1" | "localhost" | "::1") {
            return Err((StatusCode::FORBIDDEN, format!("unexpected Host header: use http://{}/ui/", self.address)));
        }
        if let Some(response) = self.page.respond(method, path, headers) {
            return Ok(response.map(full));
        }
        if !browser::is_same_origin(headers, "http") {
            return Err((StatusCode::FORBIDDEN, "requests from a page of another origin are not allowed".into()));
        }
        let unavailable = |message| (StatusCode::SERVICE_UNAVAILABLE, message);
        match (path == SESSION_PATH, method, self.authenticate(headers)) {
            (true, &Method::POST, _) => self.log_in(headers, client),
            (true, &Method::GET, None) => {
                Ok(reply(StatusCode::OK, &json!({ "Authenticated": false, "Login": "link" })))
            }
            (_, _, None) => Err((StatusCode::UNAUTHORIZED, "not logged in: run \"swarm ui\" for a new link".into())),
            (true, &Method::DELETE, Some(end)) => {
                end.cancel();
                *self.session() = Session::new(false);
                eprintln!("Logged out. To log in again:");
                self.print_link();
                let mut response = Response::new(full(Default::default()));
                *response.status_mut() = StatusCode::NO_CONTENT;
                Ok(with_cookie(response, headers, ""))
            }
            (true, _, Some(end)) => {
                let response = self.upstream.forward(request, end).await.map_err(unavailable)?;
                let (status, mut session) = (response.status(), read_json(response).await.map_err(unavailable)?);
                if let Some(fields) = session.as_object_mut().filter(|_| status.is_success()) {
                    fields.extend([("Login".into(), "link".into()), ("Context".into(), self.context.as_str().into())]);
                }
                Ok(reply(status, &session))
            }
            (false, _, Some(end)) => self.upstream.forward(request, end).await.map_err(unavailable),
        }
    }

    /// If the request belongs to the session: what is cancelled at its end.
    fn authenticate(&self, headers: &HeaderMap) -> Option<CancellationToken> {
        let (cookie, key) = browser::session(headers, COOKIE)?;
        let session = self.session();
        (matches(cookie, &session.cookie) && matches(key, &session.key)).then(|| session.end.clone())
    }

    fn log_in(&self, headers: &HeaderMap, client: SocketAddr) -> Outcome {
        let shown = headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok()?.strip_prefix("Bearer "));
        let mut session = self.session();
        if !shown.zip(session.code.as_ref()).is_some_and(|(shown, code)| matches(shown, code)) {
            let message = "this link is not valid or has been used: run \"swarm ui\" for a new one";
            return Err((StatusCode::UNAUTHORIZED, message.into()));
        }
        let is_trusted = |uid| uid == 0 || Some(uid) == crate::platform::user_id();
        if session.code_is_public && !peer::uid(client, self.address).is_some_and(is_trusted) {
            let message = "this link is for the user who ran \"swarm ui\"; to open it as another, use --no-open";
            return Err((StatusCode::FORBIDDEN, message.into()));
        }
        session.code = None;
        let response = reply(StatusCode::OK, &json!({ "Key": session.key.reveal() }));
        Ok(with_cookie(response, headers, &session.cookie.reveal()))
    }
}

type Outcome = Result<Response<Body>, (StatusCode, String)>;

fn reply(status: StatusCode, body: &Value) -> Response<Body> {
    let mut response = Response::new(full(body.to_string().into()));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}

fn with_cookie(mut response: Response<Body>, request: &HeaderMap, value: &str) -> Response<Body> {
    let cookie = browser::set_cookie(request, COOKIE, value).parse().ok();
    response.headers_mut().extend(cookie.map(|cookie| (SET_COOKIE, cookie)));
    response
}
