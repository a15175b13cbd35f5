//! The daemon's log: standard error, with a level that can be changed at run time.

use super::DaemonArgs;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{EnvFilter, Registry, reload};

/// Replaces the filter of the running log.
pub(super) type Handle = reload::Handle<EnvFilter, Registry>;

pub(super) fn filter(level: &str) -> Result<EnvFilter, String> {
    EnvFilter::try_new(level).map_err(|error| format!("invalid log level \"{level}\": {error}"))
}

pub(super) fn start(args: &DaemonArgs) -> Result<Handle, String> {
    let (filter, handle) = reload::Layer::new(filter(&args.log_level)?);
    let output = tracing_subscriber::fmt::layer()
        .with_writer(|| cli::output::escape::LogLines(std::io::stderr()))
        .with_ansi(false);
    let registry = tracing_subscriber::registry().with(filter);
    match args.log_format.as_str() {
        "json" => registry.with(output.json()).init(),
        _ => registry.with(output).init(),
    }
    Ok(handle)
}
