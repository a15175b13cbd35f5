//! Reads the usage of running containers without asking their shims. These functions block.

use std::collections::BTreeMap;
use std::path::Path;

use super::figures::{Figures, network_devices};
use super::{Containers, Result, io_error};
use crate::cgroup::{Pressure, read_at_once};
use crate::shim::protocol::PID_FILE;

/// One reading of a container.
#[derive(Debug, Clone)]
pub struct Sample {
    /// The path of its cgroup.
    pub cgroup: String,
    /// The host's fields are 0, and what only `docker stats` shows is left out.
    pub figures: Figures,
    /// The CFS quota and period in microseconds.
    pub cpu_limit: Option<(u64, u64)>,
    pub pressure: Vec<Pressure>,
}

impl Containers {
    /// The containers that have a shim, each with a text that changes whenever the container is started again.
    pub fn runs(&self) -> Result<BTreeMap<String, String>> {
        let dir = &self.inner.options.run_dir;
        let runs = std::fs::read_dir(dir).map_err(io_error("read", dir))?.flatten().filter_map(|entry| {
            Some((entry.file_name().into_string().ok()?, read_at_once(&entry.path().join(PID_FILE))?))
        });
        Ok(runs.collect())
    }

    /// `None` if the container's first process, `pid`, has exited.
    pub fn sample(&self, id: &str, pid: i32, with_network: bool) -> Option<Sample> {
        let cgroup = self.cgroup(id).ok()?;
        let container = cgroup.sampled_stats();
        let cpu_limit = if container.periods > 0 { cgroup.cpu_limit() } else { None };
        let pressure = cgroup.pressure();
        // Last: a cgroup that was removed meanwhile reads as zeros, which would look like a counter reset.
        let networks = match with_network {
            true => network_devices(&std::fs::read_to_string(format!("/proc/{pid}/net/dev")).ok()?),
            false => Path::new(&format!("/proc/{pid}")).exists().then(BTreeMap::new)?,
        };
        let figures = Figures { container, networks, ..Figures::default() };
        Some(Sample { cgroup: cgroup.path(), figures, cpu_limit, pressure })
    }
}
