//! The reasons for which the proxy answers a request itself.

use std::io;
use std::time::Duration;

use hyper::StatusCode;

/// The text is the response body and the `error` of the access log.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Rejection {
    #[error("this route is served over HTTPS")]
    Redirect,
    #[error("{0}")]
    Malformed(&'static str),
    #[error("no route matches this host and path")]
    NoRoute,
    #[error("this route is served over HTTP only")]
    HttpOnly,
    #[error("CONNECT is not supported")]
    Connect,
    #[error("the request body did not arrive in time")]
    SlowBody,
    #[error("the certificate of this connection is not the one for this host")]
    Misdirected,
    #[error("cannot connect to the service: {0}")]
    Unreachable(io::ErrorKind),
    #[error("the service closed the connection before the end of its response")]
    Closed,
    #[error("the service sent an invalid response")]
    InvalidResponse,
    #[error("the service has no ready task")]
    NoBackend,
    #[error("this node has lost contact with its cluster, which may be moving the service's data elsewhere")]
    Fenced,
    #[error("the service cannot be started: {0}")]
    Unavailable(String),
    #[error("too many requests are waiting for the service to start")]
    TooManyHeld,
    #[error("the service did not start in time")]
    NotStarted,
    #[error("too many requests are in progress")]
    Overloaded,
    #[error("the service did not respond in time")]
    Timeout,
    #[error("this host has no certificate yet")]
    NoCertificate,
    #[error("this route redirects")]
    Moved(String),
    #[error("this route is in maintenance")]
    Maintenance(String),
    #[error("this client's address is not allowed")]
    Forbidden,
    #[error("too many requests from this client")]
    RateLimited(Duration),
    #[error("the request body is too large")]
    TooLarge,
    #[error("a user name and password are required")]
    Unauthorized,
    #[error("this node does not have the route's passwords")]
    NoPasswords,
    #[error("the route's authentication service is not available")]
    NoAuthService,
    #[error("the route's options are invalid")]
    InvalidOptions,
    #[error("the route's options have just changed")]
    Changed,
}

impl Rejection {
    pub const BROKEN_BODY: Self = Self::Malformed("the request body is invalid or incomplete");

    pub fn status(&self) -> StatusCode {
        match self {
            Self::Redirect | Self::Moved(_) => StatusCode::PERMANENT_REDIRECT,
            Self::Forbidden => StatusCode::FORBIDDEN,
            Self::RateLimited(_) => StatusCode::TOO_MANY_REQUESTS,
            Self::TooLarge => StatusCode::PAYLOAD_TOO_LARGE,
            Self::Unauthorized => StatusCode::UNAUTHORIZED,
            Self::Malformed(_) => StatusCode::BAD_REQUEST,
            Self::NoRoute | Self::HttpOnly => StatusCode::NOT_FOUND,
            Self::Connect => StatusCode::NOT_IMPLEMENTED,
            Self::SlowBody => StatusCode::REQUEST_TIMEOUT,
            Self::Misdirected => StatusCode::MISDIRECTED_REQUEST,
            Self::Unreachable(_) | Self::Closed | Self::InvalidResponse => StatusCode::BAD_GATEWAY,
            Self::NoBackend
            | Self::Fenced
            | Self::Unavailable(_)
            | Self::TooManyHeld
            | Self::NotStarted
            | Self::Overloaded
            | Self::NoCertificate
            | Self::Maintenance(_)
            | Self::NoPasswords
            | Self::NoAuthService
            | Self::InvalidOptions
            | Self::Changed => StatusCode::SERVICE_UNAVAILABLE,
            Self::Timeout => StatusCode::GATEWAY_TIMEOUT,
        }
    }

    /// Whether what follows on an HTTP/1 connection cannot be trusted to be a request.
    pub fn closes_connection(&self) -> bool {
        matches!(self, Self::Malformed(_) | Self::Connect | Self::SlowBody | Self::TooLarge)
    }
}
