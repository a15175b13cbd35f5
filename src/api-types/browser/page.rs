//! The dashboard's static files, served under `/ui/`.

use super::{SESSION_PATH, header};
use bytes::Bytes;
use http::header::{
    ACCEPT, ACCEPT_ENCODING, ALLOW, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_SECURITY_POLICY, CONTENT_TYPE, LOCATION,
    VARY,
};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Response, StatusCode};
use std::io::Read as _;

const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; font-src 'self'; \
    connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'";
const TEXT: &str = "text/plain; charset=utf-8";
const INDEX: &str = "index.html";

/// The dashboard: the path of each file below `/ui/`, and its content compressed with gzip.
#[derive(Clone, Copy, Debug, Default)]
pub struct Page(pub &'static [(&'static str, &'static [u8])]);

impl Page {
    /// What a build without the files says in their place.
    pub const MISSING: &str = "This build of swarm does not include the dashboard.\n\
        To get it, install a release package, or install Node.js 26 or later with npm and run \"make build\" in the \
        source directory.\nFor \"cargo install\", run \"make ui\" first.\n";

    pub fn is_included(self) -> bool {
        self.file(INDEX).is_some()
    }

    fn file(self, name: &str) -> Option<&'static [u8]> {
        self.0.iter().find(|(path, _)| *path == name).map(|(_, content)| *content)
    }

    /// Whether [`Self::respond`] answers `path`. `/` is an error in the API, so only browsers are redirected from it.
    pub fn covers(path: &str, accept: &str) -> bool {
        path == "/ui" || (path.starts_with("/ui/") && path != SESSION_PATH) || (path == "/" && accept.contains("html"))
    }

    /// The response to a request for the dashboard, or `None` if the request is for the API.
    pub fn respond(self, method: &Method, path: &str, headers: &HeaderMap) -> Option<Response<Bytes>> {
        if !Self::covers(path, header(headers, ACCEPT).unwrap_or_default()) {
            return None;
        }
        Some(match path.strip_prefix("/ui/") {
            _ if !matches!(*method, Method::GET | Method::HEAD) => {
                response(StatusCode::METHOD_NOT_ALLOWED, [(ALLOW, "GET, HEAD")], Bytes::new())
            }
            _ if !self.is_included() => text(StatusCode::NOT_IMPLEMENTED, Self::MISSING),
            None => response(StatusCode::FOUND, [(LOCATION, "/ui/")], Bytes::new()),
            Some(name) => self.serve(name, headers).unwrap_or_else(|| text(StatusCode::NOT_FOUND, "file not found\n")),
        })
    }

    fn serve(self, name: &str, headers: &HeaderMap) -> Option<Response<Bytes>> {
        // The names of assets contain a hash of their content. Every other path is a view, which the page resolves.
        let is_asset = name.starts_with("assets/");
        let name = if is_asset || self.file(name).is_some() { name } else { INDEX };
        let compressed = self.file(name)?;
        let properties = [
            (CONTENT_TYPE, media_type(name)),
            (CACHE_CONTROL, if is_asset { "max-age=31536000, immutable" } else { "no-cache" }),
            (CONTENT_SECURITY_POLICY, POLICY),
            (VARY, "Accept-Encoding"),
        ];
        let mut response = response(StatusCode::OK, properties, Bytes::from_static(compressed));
        let mut encodings = header(headers, ACCEPT_ENCODING).unwrap_or_default().split(',');
        if encodings.any(|encoding| encoding.trim() == "gzip") {
            response.headers_mut().insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
        } else {
            let mut plain = Vec::new();
            flate2::read::GzDecoder::new(compressed).read_to_end(&mut plain).ok()?;
            *response.body_mut() = plain.into();
        }
        Some(response)
    }
}

fn media_type(name: &str) -> &'static str {
    match name.rsplit('.').next().unwrap_or_default() {
        "html" => "text/html; charset=utf-8",
        "js" => "text/javascript; charset=utf-8",
        "css" => "text/css; charset=utf-8",
        "json" => "application/json",
        "svg" => "image/svg+xml",
        "png" => "image/png",
        "woff2" => "font/woff2",
        _ => TEXT,
    }
}

fn text(status: StatusCode, text: &'static str) -> Response<Bytes> {
    response(status, [(CONTENT_TYPE, TEXT)], text.into())
}

fn response<const N: usize>(
    status: StatusCode,
    headers: [(HeaderName, &'static str); N],
    body: Bytes,
) -> Response<Bytes> {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    response.headers_mut().extend(headers.map(|(name, value)| (name, HeaderValue::from_static(value))));
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page() -> Page {
        let file = |name: &'static str| {
            let mut compressed = Vec::new();
            flate2::read::GzEncoder::new(name.as_bytes(), Default::default()).read_to_end(&mut compressed).unwrap();
            (name, &*compressed.leak())
        };
        Page(vec![file(INDEX), file("assets/a-1.js")].leak())
    }

    fn get(page: Page, path: &str) -> Option<Response<Bytes>> {
        page.respond(&Method::GET, path, &HeaderMap::new())
    }

    #[test]
    fn every_view_is_the_index_and_a_missing_asset_is_not() {
        for path in ["/ui/", "/ui/services/web.1", "/ui/../etc/passwd"] {
            let response = get(page(), path).unwrap();
            assert_eq!(response.body(), INDEX, "{path}");
            assert_eq!(response.headers()[CONTENT_SECURITY_POLICY], POLICY);
        }
        assert_eq!(get(page(), "/ui/assets/a-2.js").unwrap().status(), StatusCode::NOT_FOUND);
        assert_eq!(get(page(), "/ui").unwrap().headers()[LOCATION], "/ui/");
        assert!(["/", "/uix", "/services", SESSION_PATH].iter().all(|path| get(page(), path).is_none()));
    }

    #[test]
    fn files_stay_compressed_for_clients_that_accept_it() {
        let headers = HeaderMap::from_iter([(ACCEPT_ENCODING, HeaderValue::from_static("br, gzip"))]);
        let response = page().respond(&Method::GET, "/ui/assets/a-1.js", &headers).unwrap();
        assert_eq!(response.headers()[CONTENT_ENCODING], "gzip");
        assert_eq!(response.body(), page().0[1].1);
    }

    #[test]
    fn a_build_without_the_files_says_how_to_get_them() {
        for path in ["/ui", "/ui/", "/ui/nodes"] {
            assert_eq!(get(Page::default(), path).unwrap().body(), Page::MISSING);
        }
    }
}
