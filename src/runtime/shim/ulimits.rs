//! The default resource limits of container processes, which would otherwise depend on how the daemon was started.

use nix::sys::resource::{RLIM_INFINITY as UNLIMITED, Resource, getrlimit, setrlimit};

const MIB: u64 = 1 << 20;

/// Name, resource, soft and hard limit. `sigpending` is left alone: the kernel derives it from the host's memory.
const DEFAULTS: [(&str, Resource, u64, u64); 15] = [
    ("as", Resource::RLIMIT_AS, UNLIMITED, UNLIMITED),
    ("core", Resource::RLIMIT_CORE, 0, UNLIMITED),
    ("cpu", Resource::RLIMIT_CPU, UNLIMITED, UNLIMITED),
    ("data", Resource::RLIMIT_DATA, UNLIMITED, UNLIMITED),
    ("fsize", Resource::RLIMIT_FSIZE, UNLIMITED, UNLIMITED),
    ("locks", Resource::RLIMIT_LOCKS, UNLIMITED, UNLIMITED),
    ("memlock", Resource::RLIMIT_MEMLOCK, 8 * MIB, 8 * MIB),
    ("msgqueue", Resource::RLIMIT_MSGQUEUE, 819_200, 819_200),
    ("nice", Resource::RLIMIT_NICE, 0, 0),
    ("nofile", Resource::RLIMIT_NOFILE, 1_048_576, 1_048_576),
    // It counts a user's processes in all containers together; `pids_limit` is the limit for one container.
    ("nproc", Resource::RLIMIT_NPROC, UNLIMITED, UNLIMITED),
    ("rss", Resource::RLIMIT_RSS, UNLIMITED, UNLIMITED),
    ("rtprio", Resource::RLIMIT_RTPRIO, 0, 0),
    ("rttime", Resource::RLIMIT_RTTIME, UNLIMITED, UNLIMITED),
    ("stack", Resource::RLIMIT_STACK, 8 * MIB, UNLIMITED),
];

/// Gives this process the defaults, except for the limits named in `own`, which libcontainer sets later. A hard limit
/// that cannot be raised, as without CAP_SYS_RESOURCE, caps the default.
pub(super) fn set_defaults(own: &[String]) -> nix::Result<()> {
    for (name, resource, soft, hard) in DEFAULTS {
        if !own.iter().any(|own| own.eq_ignore_ascii_case(name)) && setrlimit(resource, soft, hard).is_err() {
            let hard = hard.min(getrlimit(resource)?.1);
            setrlimit(resource, soft.min(hard), hard)?;
        }
    }
    Ok(())
}

/// Raises this process's hard limits to those of `own`, which libcontainer cannot do from inside a user namespace.
pub(super) fn raise_hard_limits(own: &[crate::spec::Ulimit]) -> nix::Result<()> {
    let known = DEFAULTS.iter().map(|(name, resource, ..)| (*name, *resource));
    for (name, resource) in known.chain([("sigpending", Resource::RLIMIT_SIGPENDING)]) {
        for limit in own.iter().filter(|limit| limit.name.eq_ignore_ascii_case(name)) {
            let (soft, hard) = getrlimit(resource)?;
            setrlimit(resource, soft, hard.max(u64::try_from(limit.hard).unwrap_or(UNLIMITED)))?;
        }
    }
    Ok(())
}
