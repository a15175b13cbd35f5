//! Certificates for routes.
