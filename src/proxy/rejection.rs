//! The reasons for which the proxy answers a request itself.

use std::io;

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
}

impl Rejection {
    pub const BROKEN_BODY: Self = Self::Malformed("the request body is invalid or incomplete");

    pub fn status(&self) -> StatusCode {
        match self {
            Self::Redirect => StatusCode::PERMANENT_REDIRECT,
            Self::Malformed(_) => StatusCode::BAD_REQUEST,
            Self::NoRoute | Self::HttpOnly => StatusCode::NOT_FOUND,
            Self::Connect => StatusCode::NOT_IMPLEMENTED,
            Self::SlowBody => StatusCode::REQUEST_TIMEOUT,
            Self::Misdirected => StatusCode::MISDIRECTED_REQUEST,
            Self::Unreachable(_) | Self::Closed | Self::InvalidResponse => StatusCode::BAD_GATEWAY,
            Self::NoBackend | Self::Unavailable(_) | Self::TooManyHeld | Self::NotStarted | Self::Overloaded => {
                StatusCode::SERVICE_UNAVAILABLE
            }
            Self::Timeout => StatusCode::GATEWAY_TIMEOUT,
        }
    }

    /// Whether what follows on an HTTP/1 connection cannot be trusted to be a request.
    pub fn closes_connection(&self) -> bool {
        matches!(self, Self::Malformed(_) | Self::Connect | Self::SlowBody)
    }
}
