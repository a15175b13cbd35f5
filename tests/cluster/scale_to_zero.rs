//! Autoscaling by requests, down to zero.
