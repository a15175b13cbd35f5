//! Pressure stall information (the kernel's Documentation/accounting/psi.rst), of a cgroup or of the host.

use std::path::{Path, PathBuf};

use super::{Cgroup, Hierarchy, read_at_once};

/// The time that tasks have waited for one resource.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Pressure {
    /// `cpu`, `memory` or `io`.
    pub resource: &'static str,
    /// At least one task waited.
    pub some_us: u64,
    /// All tasks waited. Kernels before 5.13 do not count this for the CPU.
    pub full_us: Option<u64>,
}

impl Pressure {
    /// Empty if the kernel does not count it.
    pub fn of_host() -> Vec<Self> {
        Self::read(|resource| Path::new("/proc/pressure").join(resource))
    }

    fn read(path: impl Fn(&str) -> PathBuf) -> Vec<Self> {
        let one = |resource| Self::parse(resource, &read_at_once(&path(resource))?);
        ["cpu", "memory", "io"].into_iter().map_while(one).collect()
    }

    fn parse(resource: &'static str, text: &str) -> Option<Self> {
        let total = |kind| text.lines().find(|line| line.starts_with(kind))?.rsplit_once("total=")?.1.parse().ok();
        Some(Self { resource, some_us: total("some")?, full_us: total("full") })
    }
}

impl Cgroup {
    /// Empty if the kernel does not count it, or the host has no v2 tree.
    pub fn pressure(&self) -> Vec<Pressure> {
        let root = match &self.hierarchy {
            Hierarchy::V1 { others, .. } => others.iter().find(|root| root.ends_with("unified")),
            Hierarchy::V2 { root } => Some(root),
        };
        let Some(dir) = root.map(|root| root.join(&self.path)) else { return Vec::new() };
        Pressure::read(|resource| dir.join(format!("{resource}.pressure")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pressure_and_the_cpu_limit_are_read_from_a_v2_tree() {
        let root = tempfile::tempdir().expect("temp dir");
        let dir = root.path().join("a");
        std::fs::create_dir(&dir).expect("mkdir");
        let write = |file: &str, text: &str| std::fs::write(dir.join(file), text).expect("write");
        write("cpu.pressure", "some avg10=0.00 avg60=0.00 avg300=0.00 total=7\n");
        write("memory.pressure", "some avg10=1.00 total=9\nfull avg10=0.50 total=4\n");
        write("cpu.max", "50000 100000\n");
        let cgroup = Cgroup::new(Hierarchy::V2 { root: root.path().into() }, "/a").expect("path");
        let cpu = Pressure { resource: "cpu", some_us: 7, full_us: None };
        assert_eq!(cgroup.pressure(), [cpu, Pressure { resource: "memory", some_us: 9, full_us: Some(4) }]);
        assert_eq!(cgroup.cpu_limit(), Some((50_000, 100_000)));
        write("cpu.max", "max 100000\n");
        assert_eq!(cgroup.cpu_limit(), None);
    }
}
