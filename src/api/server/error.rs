//! Maps the backend's errors to HTTP statuses.

pub use api_types::ApiError;

use crate::backend::{Failure, SubmitError, Unavailable};
use axum::http::StatusCode;
use swarm_core::store::Conflict;

impl From<Failure> for ApiError {
    fn from(failure: Failure) -> Self {
        let status = match &failure {
            Failure::Invalid(_) => StatusCode::BAD_REQUEST,
            Failure::Unauthorized(_) => StatusCode::UNAUTHORIZED,
            Failure::Forbidden(_) => StatusCode::FORBIDDEN,
            Failure::NotFound(_) => StatusCode::NOT_FOUND,
            Failure::Conflict(_) => StatusCode::CONFLICT,
            Failure::Internal(_) => StatusCode::INTERNAL_SERVER_ERROR,
            Failure::NotImplemented(_) => StatusCode::NOT_IMPLEMENTED,
            Failure::Unavailable(_) => StatusCode::SERVICE_UNAVAILABLE,
            Failure::Coded(code, message) => return Self::new(code.status(), message).coded(*code),
        };
        Self::new(status, failure.to_string())
    }
}

impl From<Unavailable> for ApiError {
    fn from(unavailable: Unavailable) -> Self {
        Self { code: unavailable.code, ..Self::unavailable(unavailable.message) }
    }
}

impl From<SubmitError> for ApiError {
    fn from(error: SubmitError) -> Self {
        let conflict = match error {
            SubmitError::Unavailable(unavailable) => return unavailable.into(),
            SubmitError::Conflict(conflict) => conflict,
        };
        let status = match &conflict {
            Conflict::Refused(refusal) => return refusal.clone().into(),
            Conflict::OutOfSequence { .. } => return Self::out_of_sequence(),
            Conflict::Fenced { .. } => StatusCode::SERVICE_UNAVAILABLE,
            Conflict::NotFound { .. } => StatusCode::NOT_FOUND,
            // Docker's answer to what is in use, too.
            Conflict::InUse { .. } => StatusCode::BAD_REQUEST,
            Conflict::Exists { .. } | Conflict::NameTaken { .. } => StatusCode::CONFLICT,
        };
        Self::new(status, conflict.to_string())
    }
}
