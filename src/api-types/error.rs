//! Errors as clients see them: a status and `{"message": "..."}`.

use crate::hazards::RefusedHazard;
#[cfg(feature = "server")]
use axum::{
    Json,
    response::{IntoResponse, Response},
};
use http::StatusCode;
use swarm_model::control::{Denied, Refusal, Refused};
use swarm_model::trust::AccessRefusal;

/// The response header with an [`ErrorCode`]. The body stays as Docker's clients know it.
const CODE_HEADER: &str = "swarm-error-code";

swarm_model::codes! {
    /// The errors that a client treats in a way of their own, and cannot tell by their status.
    enum ErrorCode {
        /// The object has changed since the client read it.
        OutOfSequence = "out-of-sequence",
        UnknownRoute = "unknown-route",
        NotInSwarm = "not-in-swarm",
        AlreadyInSwarm = "already-in-swarm",
        Worker = "worker",
        Locked = "locked",
        NoLeader = "no-leader",
        /// This node cannot reach any manager.
        NoManager = "no-manager",
        /// The host has several addresses, and the request chooses none.
        SeveralAddresses = "several-addresses",
        /// The stack that had this name has another now.
        StackRenamed = "stack-renamed",
        /// A container's program does not exist.
        ProgramMissing = "program-missing",
        ProgramNotExecutable = "program-not-executable",
    }
}

impl ErrorCode {
    /// `None` without the header, or for the code of a later release.
    pub fn of(headers: &http::HeaderMap) -> Option<Self> {
        Self::named(headers.get(CODE_HEADER)?.to_str().ok()?)
    }

    /// The status that Docker gives the same error.
    pub fn status(self) -> StatusCode {
        match self {
            Self::SeveralAddresses | Self::ProgramMissing | Self::ProgramNotExecutable => StatusCode::BAD_REQUEST,
            Self::UnknownRoute | Self::StackRenamed => StatusCode::NOT_FOUND,
            Self::OutOfSequence => StatusCode::INTERNAL_SERVER_ERROR,
            Self::NotInSwarm
            | Self::AlreadyInSwarm
            | Self::Worker
            | Self::Locked
            | Self::NoLeader
            | Self::NoManager => StatusCode::SERVICE_UNAVAILABLE,
        }
    }
}

/// An answer that is an error.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApiError {
    pub status: StatusCode,
    pub message: String,
    pub code: Option<ErrorCode>,
    /// The field `Hazards`, if those are the reason.
    pub hazards: Vec<RefusedHazard>,
}

impl ApiError {
    pub fn new(status: StatusCode, message: impl Into<String>) -> Self {
        Self { status, message: message.into(), code: None, hazards: Vec::new() }
    }

    pub fn coded(self, code: ErrorCode) -> Self {
        Self { code: Some(code), ..self }
    }

    /// 409. The message has all that a client needs which does not know the field `Hazards`.
    pub fn hazards(hazards: Vec<RefusedHazard>) -> Self {
        let lines: Vec<String> =
            hazards.iter().map(|hazard| format!("{}: {}", hazard.summary(), hazard.hint())).collect();
        Self { status: StatusCode::CONFLICT, message: lines.join("\n"), code: None, hazards }
    }

    /// 400.
    pub fn bad(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, message)
    }

    /// 404.
    pub fn not_found(message: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_FOUND, message)
    }

    /// The answer to paths the Engine API does not have.
    pub fn page_not_found() -> Self {
        Self::not_found("page not found").coded(ErrorCode::UnknownRoute)
    }

    /// 501, for what the Engine API has and this server has not.
    pub fn not_implemented(what: &str) -> Self {
        Self::new(StatusCode::NOT_IMPLEMENTED, format!("{what} is not implemented yet"))
    }

    /// The answer to an update that is based on an older version of the object. Docker's store gives this error no code,
    /// so it leaves the engine as one of its own; tools that try again go by its words.
    pub fn out_of_sequence() -> Self {
        let words = "rpc error: code = Unknown desc = update out of sequence";
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, words).coded(ErrorCode::OutOfSequence)
    }

    /// 503.
    pub fn unavailable(message: impl Into<String>) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, message)
    }
}

#[cfg(feature = "server")]
impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let mut body = serde_json::json!({ "message": self.message });
        if !self.hazards.is_empty() {
            body["Hazards"] = serde_json::json!(self.hazards);
        }
        let code = self.code.map(|code| [(CODE_HEADER, code.name())]);
        (self.status, code, Json(body)).into_response()
    }
}

impl From<Refusal> for ApiError {
    fn from(refusal: Refusal) -> Self {
        let status = match &refusal {
            Refusal::OutOfSequence { .. } => return Self::out_of_sequence(),
            Refusal::Invalid(_) | Refusal::NotNow(_) => StatusCode::BAD_REQUEST,
            Refusal::Forbidden(_) => StatusCode::FORBIDDEN,
            Refusal::NotFound(_) => StatusCode::NOT_FOUND,
            Refusal::Exists(_) | Refusal::Overtaken(_) => StatusCode::CONFLICT,
            Refusal::Unsupported(_) => StatusCode::NOT_IMPLEMENTED,
        };
        Self::new(status, refusal.to_string())
    }
}

impl From<Refused> for ApiError {
    fn from(refused: Refused) -> Self {
        let message = refused.to_string();
        match refused.refusal {
            refusal @ Refusal::OutOfSequence { .. } => refusal.into(),
            refusal => Self { message, ..refusal.into() },
        }
    }
}

impl From<Denied> for ApiError {
    fn from(denied: Denied) -> Self {
        Self::new(StatusCode::FORBIDDEN, denied.0)
    }
}

impl From<AccessRefusal> for ApiError {
    fn from(refusal: AccessRefusal) -> Self {
        Self::new(StatusCode::UNAUTHORIZED, refusal.to_string())
    }
}
