//! Matches request paths by segments.
//!
//! Paths are forwarded unchanged, and backends differ in how they read them: some take `%2F` and `\` for `/`, drop
//! `;parameters` or resolve `..`. A path whose route would depend on that is rejected.

use std::borrow::Cow;

use percent_encoding::percent_decode;

use crate::rejection::Rejection;

/// The decoded segments of a route's path.
#[derive(Debug)]
pub(crate) struct Prefix {
    segments: Vec<Vec<u8>>,
    pub ignores_case: bool,
}

impl Prefix {
    pub fn new(path: &str) -> Self {
        let segments = path.split('/').filter(|segment| !segment.is_empty()).map(|segment| decode(segment).into());
        Self { segments: segments.collect(), ignores_case: false }
    }

    pub fn ignoring_case(self, ignores_case: bool) -> Self {
        Self { ignores_case, ..self }
    }

    /// Whether it is the prefix of a route with this path.
    pub fn is(&self, path: &str) -> bool {
        self.segments == Self::new(path).segments
    }

    /// What follows the prefix in a path that it matches. That starts with one slash: with two, it would name a host.
    pub fn strip<'a>(&self, path: &'a str) -> &'a str {
        let skip = |path: &'a str, _| {
            let segment = path.trim_start_matches('/');
            &segment[segment.find('/').unwrap_or(segment.len())..]
        };
        let rest = self.segments.iter().fold(path, skip);
        rest.len().checked_sub(rest.trim_start_matches('/').len() + 1).map_or("/", |last_slash| &rest[last_slash..])
    }

    fn is_same(&self, own: &[u8], other: &[u8]) -> bool {
        own == other || self.ignores_case && own.eq_ignore_ascii_case(other)
    }

    pub fn depth(&self) -> usize {
        self.segments.len()
    }

    fn matches(&self, path: &str) -> Result<bool, Rejection> {
        let mut segments = path.split('/').filter(|segment| !segment.is_empty()).map(decode);
        for own in &self.segments {
            let Some(segment) = segments.next() else { return Ok(false) };
            if self.is_same(own, &segment) {
                continue;
            }
            // Up to its first delimiter, all backends read the segment alike.
            return match segment.split(is_delimiter).next() {
                Some(start) if (start.is_empty() || self.is_same(own, start)) && self.occurs_in(path) => {
                    Err(Rejection::Malformed("the route of this path depends on how %2F, \\ or ; is read"))
                }
                _ => Ok(false),
            };
        }
        Ok(true)
    }

    /// Whether `path` has all the segments in order, between any delimiters. Otherwise no reading of it matches.
    fn occurs_in(&self, path: &str) -> bool {
        let path = decode(path);
        let mut pieces = path.split(is_delimiter);
        self.segments.iter().all(|own| pieces.any(|piece| self.is_same(own, piece)))
    }
}

fn decode(text: &str) -> Cow<'_, [u8]> {
    percent_decode(text.as_bytes()).into()
}

/// Whether some backend ends a segment at this byte.
fn is_delimiter(byte: &u8) -> bool {
    matches!(byte, b'/' | b'\\' | b';')
}

/// The position of the first prefix that `path` starts with.
pub(crate) fn first_match<'a>(
    path: &str,
    prefixes: impl Iterator<Item = &'a Prefix>,
) -> Result<Option<usize>, Rejection> {
    if decode(path).split(is_delimiter).any(|segment| matches!(segment, b"." | b"..") || segment.contains(&0)) {
        return Err(Rejection::Malformed("the path has a dot segment or a NUL byte"));
    }
    for (index, prefix) in prefixes.enumerate() {
        if prefix.matches(path)? {
            return Ok(Some(index));
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const ROUTES: [&str; 3] = ["/api/admin/", "/api", "/"];

    fn route(path: &str) -> Option<&'static str> {
        first_match(path, ROUTES.map(Prefix::new).iter()).ok().flatten().map(|index| ROUTES[index])
    }

    #[test]
    fn whole_segments_match_in_any_encoding() {
        for path in ["/api", "/api/", "/api/administrator", "/%61pi/x", "//api", "/api/a%2Fb", "/api/x;v=1"] {
            assert_eq!(route(path), Some("/api"), "{path}");
        }
        for path in ["/", "/apis", "/API", "/x/api", "/.well-known/x", "/...", "/100%", "/%2561pi"] {
            assert_eq!(route(path), Some("/"), "{path}");
        }
        assert_eq!(route("/api//admin"), Some("/api/admin/"));
        // Java servers add this to links until the client returns a cookie.
        assert_eq!(["/;jsessionid=1", "/api/;jsessionid=1"].map(route), [Some("/"), Some("/api")]);
    }

    #[test]
    fn ambiguous_paths_are_rejected() {
        for path in ["/x/../api", "/api/%2e%2E/x", "/./api", "/x/..;/api", "/x%2f..%2fapi", "/x\\..\\api", "/a%00"] {
            assert_eq!(route(path), None, "{path}");
        }
        for path in ["/api%2Fadmin", "/api;x/admin", "/api\\admin", "/%2fapi"] {
            assert_eq!(route(path), None, "{path}");
        }
    }

    /// The route of `path` for a backend that normalises it in the chosen ways.
    fn route_for_backend(path: &str, [slash, backslash, parameters]: [bool; 3]) -> &'static str {
        let mut path = path.replace("%61", "a").replace("%2e", ".");
        if slash {
            path = path.replace("%2F", "/");
        }
        if backslash {
            path = path.replace('\\', "/");
        }
        let mut segments = Vec::new();
        for segment in path.split('/') {
            match if parameters { segment.split(';').next().unwrap() } else { segment } {
                "" | "." => {}
                ".." => drop(segments.pop()),
                other => segments.push(other),
            }
        }
        match segments[..] {
            ["api", "admin", ..] => ROUTES[0],
            ["api", ..] => ROUTES[1],
            _ => ROUTES[2],
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(3000))]
        #[test]
        fn no_backend_reads_an_accepted_path_as_another_route(
            path in r"(/(api|%61pi|admin|x|\.|\.\.|%2e%2e|)(;x|%2F|%2Fadmin|\\|\\api|;x%2Fx||||)){1,4}",
            backend: [bool; 3],
        ) {
            if let Some(route) = route(&path) {
                prop_assert_eq!(route, route_for_backend(&path, backend));
            }
        }
    }
}
