//! System call filters: Docker's default profile or a user's, turned into a classic BPF program and loaded.
//!
//! Called by the shim before a container is made (compile) and inside the container just before the program runs
//! (load), for the first process and for every exec. Never loads anything but a whole program: an error means the
//! container's program does not run.

mod arch;
mod bpf;
mod custom;
mod oci;
mod profile;

use std::collections::BTreeMap;
use std::io;
use std::sync::OnceLock;

use swarm_model::seccomp::{Condition, Profile, ProfileError};

use crate::caps::CapSet;

pub use bpf::Instruction;
pub(crate) use oci::describe;

/// A compiled filter, ready to load. At most 4096 instructions (BPF_MAXINSNS).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Filter {
    instructions: Vec<Instruction>,
    /// `SECCOMP_FILTER_FLAG_*`.
    flags: libc::c_ulong,
}

const ALLOW: u32 = libc::SECCOMP_RET_ALLOW;
const EPERM: u32 = libc::SECCOMP_RET_ERRNO | libc::EPERM as u32;
const ENOSYS: u32 = libc::SECCOMP_RET_ERRNO | libc::ENOSYS as u32;

/// What a system call gets, as `SECCOMP_RET_*` values.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Verdict {
    /// The first rule whose conditions all hold decides.
    rules: Vec<(Vec<Condition>, u32)>,
    otherwise: u32,
}

impl Verdict {
    fn always(result: u32) -> Self {
        Self { rules: Vec::new(), otherwise: result }
    }
}

/// A profile, resolved for one container.
struct Policy<'a> {
    verdicts: BTreeMap<&'a str, Verdict>,
    /// For calls without a verdict.
    default: u32,
    enosys: Enosys,
}

/// Which calls get ENOSYS in place of the default, so that programs fall back to older ones.
enum Enosys {
    Never,
    /// Those newer than our tables.
    AfterTable,
    /// Those newer than any that the profile names, as in runc.
    AfterProfile,
}

impl Filter {
    /// Docker's default profile for a container with these capabilities, for this machine's architectures.
    pub fn docker_default(caps: CapSet) -> Self {
        // A shim needs the same one for its container and for every exec and health check.
        static FIRST: OnceLock<(CapSet, Vec<Instruction>)> = OnceLock::new();
        let assemble = || bpf::assemble(&arch::native(), &profile::policy(caps));
        let (first_caps, first) = FIRST.get_or_init(|| (caps, assemble()));
        let instructions = if *first_caps == caps { first.clone() } else { assemble() };
        Self { instructions, flags: libc::SECCOMP_FILTER_FLAG_SPEC_ALLOW }
    }

    /// A profile in Docker's JSON format, for a container with these capabilities on this machine.
    pub fn custom(json: &str, caps: CapSet) -> Result<Self, ProfileError> {
        let (profile, host) = (Profile::parse(json)?, custom::Host::this());
        let instructions = bpf::assemble(&custom::abis(&profile, &host), &custom::policy(&profile, &host, caps));
        Ok(Self { instructions, flags: custom::flags(&profile) })
    }

    /// Number of instructions.
    pub fn len(&self) -> usize {
        self.instructions.len()
    }

    /// Never true for a compiled filter.
    pub fn is_empty(&self) -> bool {
        self.instructions.is_empty()
    }

    /// Loads the filter into this thread. Needs CAP_SYS_ADMIN or no_new_privs (seccomp(2)).
    pub fn load(&self) -> io::Result<()> {
        #[repr(C)]
        struct Program {
            count: u16,
            instructions: *const Instruction,
        }
        let count = u16::try_from(self.instructions.len()).map_err(|_| io::Error::from_raw_os_error(libc::EINVAL))?;
        let program = Program { count, instructions: self.instructions.as_ptr() };
        // SAFETY: `program` describes the instructions with their true length; the kernel copies them.
        let result =
            unsafe { libc::syscall(libc::SYS_seccomp, libc::SECCOMP_SET_MODE_FILTER, self.flags, &raw const program) };
        if result != 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
    }
}

#[cfg(test)]
mod custom_tests;
#[cfg(test)]
mod tests;
