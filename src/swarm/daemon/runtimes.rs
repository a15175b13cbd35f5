//! The daemon's setting `runtimes`, in Docker's form.

use runtime::spec::OciRuntime;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::PathBuf;

pub(super) type Entries = BTreeMap<String, Entry>;

#[derive(Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Entry {
    path: PathBuf,
    /// NVIDIA's installer writes the alias.
    #[serde(default, rename = "runtimeArgs", alias = "args")]
    args: Vec<String>,
}

pub(super) fn of_file(entries: Entries) -> Vec<(String, OciRuntime)> {
    entries.into_iter().map(|(name, Entry { path, args })| (name, OciRuntime { path, args })).collect()
}

/// The value of `--add-runtime`.
pub(super) fn parse(text: &str) -> Result<(String, OciRuntime), String> {
    let (name, path) = text.split_once('=').ok_or("expected NAME=PATH")?;
    Ok((name.to_owned(), OciRuntime { path: path.into(), args: Vec::new() }))
}

pub(super) fn check_name(name: &str) -> Result<(), String> {
    if swarm_core::spec::is_plug_name(name) && name != "swarm" {
        return Ok(());
    }
    Err(format!("{name:?} cannot name a runtime: use letters, digits, -, _ and ., and not \"swarm\""))
}

/// Those whose program exists, with its absolute path. A missing one must not keep the daemon from starting.
pub(super) fn installed(runtimes: &[(String, OciRuntime)]) -> BTreeMap<String, OciRuntime> {
    let search = std::env::var_os("PATH").unwrap_or_default();
    let find = |(name, runtime): &(String, OciRuntime)| {
        let mut places = std::env::split_paths(&search).chain(["/".into()]).map(|dir| dir.join(&runtime.path));
        let path = places.find(|path| path.is_absolute() && path.is_file());
        if path.is_none() {
            tracing::warn!(runtime = name, path = %runtime.path.display(), "ignoring a runtime whose program does not exist");
        }
        Some((name.clone(), OciRuntime { path: path?, args: runtime.args.clone() }))
    };
    runtimes.iter().filter_map(find).collect()
}
