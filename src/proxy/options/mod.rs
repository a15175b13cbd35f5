//! The options of a route: which requests it admits, and how it changes them and their responses.
//!
//! The order is fixed: allow list, rate limit, redirect, maintenance, body limit, basic auth, forward auth.

mod auth_service;
pub(crate) mod compress;
pub(crate) mod passwords;
pub(crate) mod rate;
pub(crate) mod sticky;

use std::time::Duration;

use hyper::body::Body as _;
use hyper::header::{HeaderMap, HeaderName, HeaderValue};
use hyper::http::request::Parts;
use hyper::{Response, Uri};

use crate::body::{Source, Upload};
use crate::headers::remove_lookalikes;
use crate::protocol::Options;
use crate::record::Record;
use crate::rejection::Rejection;
use crate::table::Route;

/// An empty value removes the header.
type Headers = Vec<(HeaderName, HeaderValue)>;

/// [`Options`], parsed. Tables share it for as long as they stay the same.
pub(crate) struct Rules {
    pub options: Options,
    /// Keys the rate limiter.
    serial: u64,
    /// `None` if one is invalid, and then the route is not served.
    headers: Option<ParsedHeaders>,
}

struct ParsedHeaders {
    request: Headers,
    response: Headers,
    from_auth: Vec<HeaderName>,
}

impl ParsedHeaders {
    fn of(options: &Options) -> Option<Self> {
        let header = |(name, value): (&String, &String)| Some((name.parse().ok()?, value.as_bytes().try_into().ok()?));
        let from_auth = options.forward_auth.iter().flat_map(|auth| &auth.headers);
        Some(Self {
            request: options.request_headers.iter().map(header).collect::<Option<_>>()?,
            response: options.response_headers.iter().map(header).collect::<Option<_>>()?,
            from_auth: from_auth.map(|name| name.parse().ok()).collect::<Option<_>>()?,
        })
    }
}

impl Rules {
    pub fn new(options: Options, serial: u64) -> Self {
        Self { headers: ParsedHeaders::of(&options), options, serial }
    }

    pub fn timeout(&self) -> Option<Duration> {
        self.options.timeout_ms.map(Duration::from_millis)
    }

    /// Whether some clients are refused.
    pub fn protects(&self) -> bool {
        let Options { basic_auth, forward_auth, allow, .. } = &self.options;
        basic_auth.is_some() || forward_auth.is_some() || !allow.is_empty()
    }

    pub fn limits_rate(&self) -> bool {
        self.options.rate_limit.is_some()
    }

    /// Checks a request whose headers are prepared, and rewrites it for the task. A response is the auth service's refusal.
    pub async fn admit(
        &self,
        route: &Route,
        record: &mut Record,
        head: &mut Parts,
        upload: &mut Upload,
    ) -> Result<Option<Response<Source>>, Rejection> {
        let (options, client, address) = (&self.options, record.client.clone(), record.origin().address);
        let state = &client.worker.state;
        let headers = self.headers.as_ref().ok_or(Rejection::InvalidOptions)?;
        if !options.allow.is_empty() && !options.allow.iter().any(|net| net.contains(&address)) {
            return Err(Rejection::Forbidden);
        }
        if let Some(limit) = options.rate_limit {
            state.rates.take(self.serial, address, limit).map_err(Rejection::RateLimited)?;
        }
        if let Some(to) = &options.redirect {
            let target = record.originals.encode(&self.target(route, &head.uri));
            return Err(Rejection::Moved(format!("{}{target}", to.trim_end_matches('/'))));
        }
        if let Some(message) = &options.maintenance {
            return Err(Rejection::Maintenance(message.clone()));
        }
        if let Some(limit) = options.max_body {
            if upload.size_hint().lower() > limit {
                return Err(Rejection::TooLarge);
            }
            upload.limit(limit);
        }
        if let Some(secret) = &options.basic_auth {
            let users = state.certificates.borrow().passwords.get(secret).cloned();
            users.ok_or(Rejection::NoPasswords)?.check(&head.headers).await?;
        }
        if let Some(auth) = &options.forward_auth {
            remove_lookalikes(&mut head.headers, headers.from_auth.iter());
            let response = auth_service::ask(&client.worker, route, &auth.path, head, &record.originals).await?;
            if !response.status().is_success() {
                let has_body = head.method != hyper::Method::HEAD;
                return Ok(Some(response.map(|body| if has_body { body } else { Source::Fixed(Default::default()) })));
            }
            record.cookies = auth_service::accept(response, &headers.from_auth, &mut head.headers).await;
        }
        self.rewrite(route, head)?;
        if let Some(timeout) = self.timeout() {
            client.send_timeout.update(|current| current.max(timeout));
        }
        Ok(None)
    }

    /// Gives a request the path and the headers that the task is to see.
    pub fn rewrite(&self, route: &Route, head: &mut Parts) -> Result<(), Rejection> {
        let headers = self.headers.as_ref().ok_or(Rejection::InvalidOptions)?;
        if self.options.strip_prefix {
            head.uri = self.target(route, &head.uri).parse().map_err(|_| Rejection::Malformed("invalid path"))?;
            head.headers.extend(route.path.clone().map(|path| (HeaderName::from_static("x-forwarded-prefix"), path)));
        }
        remove_lookalikes(&mut head.headers, headers.request.iter().map(|(name, _)| name));
        set(&mut head.headers, &headers.request);
        Ok(())
    }

    /// The path and query, without the route's own path if that is stripped.
    fn target(&self, route: &Route, uri: &Uri) -> String {
        let path = if self.options.strip_prefix { route.prefix.strip(uri.path()) } else { uri.path() };
        uri.query().map_or_else(|| path.to_owned(), |query| format!("{path}?{query}"))
    }

    pub fn set_response_headers(&self, headers: &mut HeaderMap) {
        set(headers, self.headers.as_ref().map_or(&[], |parsed| &parsed.response));
    }
}

fn set(headers: &mut HeaderMap, wanted: &[(HeaderName, HeaderValue)]) {
    for (name, value) in wanted {
        if value.is_empty() {
            headers.remove(name)
        } else {
            headers.insert(name, value.clone())
        };
    }
}

/// `message` is text.
pub(crate) fn maintenance_page(message: &str) -> String {
    let message = if message.is_empty() { "Please try again later." } else { message };
    let message = message.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
    format!(
        "<!doctype html>\n<meta name=\"viewport\" content=\"width=device-width\">\n<title>Down for maintenance</title>\n\
         <style>:root{{color-scheme:light dark}}body{{font:1.1rem/1.5 system-ui;max-width:36em;margin:20vh auto;\
         padding:0 1em;white-space:pre-line}}</style>\n<h1>Down for maintenance</h1><p>{message}</p>\n"
    )
}
