//! Resolves a user's seccomp profile for one container on one host, with the semantics of Docker, runc and libseccomp.

use std::collections::BTreeMap;

use swarm_model::seccomp::{Action, Condition, Flag, Operator, Profile, Rule, Selector, kernel_version};

use super::arch::{self, Abi};
use super::{ALLOW, Enosys, Policy, Verdict};
use crate::caps::CapSet;

/// Calls that 32-bit x86 can also make through `socketcall`, in the order of its first argument from 1 on (linux/net.h).
const SOCKETCALL: &str = "socket bind connect listen accept getsockname getpeername socketpair send recv sendto recvfrom \
    shutdown setsockopt getsockopt sendmsg recvmsg accept4 recvmmsg sendmmsg";
/// The same for `ipc`, in groups that start at 1, 11 and 21 (linux/ipc.h).
const IPC: [&str; 3] = ["semop semget semctl semtimedop", "msgsnd msgrcv msgget msgctl", "shmat shmdt shmget shmctl"];

/// What `archMap`, `includes` and `excludes` are compared with.
pub(super) struct Host {
    /// The native one first.
    pub abis: Vec<Abi>,
    pub kernel: (u32, u32),
}

impl Host {
    pub(super) fn this() -> Self {
        let kernel = nix::sys::utsname::uname().ok().and_then(|uname| kernel_version(uname.release().to_str()?));
        Self { abis: arch::native(), kernel: kernel.unwrap_or_default() }
    }

    /// Whether each criterion of the selector is met.
    fn matches(&self, selector: &Selector, caps: CapSet) -> Vec<bool> {
        let arch = if self.abis[0] == Abi::Aarch64 { "arm64" } else { "amd64" };
        let held = selector.caps.iter().map(|name| name.strip_prefix("CAP_").is_some_and(|name| caps.has(name)));
        let arches = (!selector.arches.is_empty()).then(|| selector.arches.iter().any(|name| name == arch));
        let kernel = kernel_version(&selector.min_kernel).map(|least| self.kernel >= least);
        held.chain(arches).chain(kernel).collect()
    }

    fn selects(&self, rule: &Rule, caps: CapSet) -> bool {
        !self.matches(&rule.includes, caps).contains(&false) && !self.matches(&rule.excludes, caps).contains(&true)
    }
}

/// The native ABI, and those of the host's others that the profile lists.
pub(super) fn abis(profile: &Profile, host: &Host) -> Vec<Abi> {
    let native = host.abis[0];
    let mapped = profile.arch_map.iter().find(|map| map.architecture == native.name());
    let listed = mapped.map_or(&profile.architectures, |map| &map.sub_architectures);
    host.abis.iter().copied().filter(|abi| *abi == native || listed.iter().any(|name| name == abi.name())).collect()
}

/// The flags for seccomp(2).
pub(super) fn flags(profile: &Profile) -> libc::c_ulong {
    let bit = |flag: &Flag| match flag {
        Flag::Log => libc::SECCOMP_FILTER_FLAG_LOG,
        Flag::SpecAllow => libc::SECCOMP_FILTER_FLAG_SPEC_ALLOW,
        // The filter is loaded while there is only one thread.
        Flag::ThreadSync => 0,
    };
    profile.flags.as_deref().unwrap_or(&[Flag::SpecAllow]).iter().fold(0, |all, flag| all | bit(flag))
}

fn result(action: Action, errno: Option<u16>) -> u32 {
    let data = errno.map_or(libc::EPERM as u32, u32::from);
    match action {
        Action::Allow => ALLOW,
        Action::Errno => libc::SECCOMP_RET_ERRNO | data,
        Action::KillThread => libc::SECCOMP_RET_KILL_THREAD,
        Action::KillProcess => libc::SECCOMP_RET_KILL_PROCESS,
        Action::Log => libc::SECCOMP_RET_LOG,
        Action::Trace => libc::SECCOMP_RET_TRACE | data,
        Action::Trap => libc::SECCOMP_RET_TRAP,
    }
}

/// The multiplexer that also makes this call, and the condition that selects it there.
fn multiplexed(name: &str) -> Option<(&'static str, Condition)> {
    let position = |list: &str| list.split(' ').position(|known| known == name).map(|at| at as u64 + 1);
    if let Some(value) = position(SOCKETCALL) {
        return Some(("socketcall", Condition { index: 0, value, value_two: 0, op: Operator::Equal }));
    }
    let call = (0..).zip(IPC).find_map(|(group, list)| Some(10 * group + position(list)?))?;
    // The upper 16 bits are a version.
    Some(("ipc", Condition { index: 0, value: 0xffff, value_two: call, op: Operator::MaskedEqual }))
}

/// For each call, the first rule without conditions decides. If there is none, the first whose conditions hold does.
pub(super) fn policy<'a>(profile: &'a Profile, host: &Host, caps: CapSet) -> Policy<'a> {
    let default = result(profile.default_action, profile.default_errno_ret);
    let mut verdicts: BTreeMap<&str, Verdict> = BTreeMap::new();
    let mut add = |name: &'a str, conditions: &[Condition], result: u32| {
        let verdict = verdicts.entry(name).or_insert(Verdict::always(default));
        if result == default || verdict.otherwise != default {
            return;
        }
        if conditions.is_empty() {
            *verdict = Verdict::always(result);
        } else if verdict.rules.iter().all(|(known, _)| known != conditions) {
            verdict.rules.push((conditions.to_vec(), result));
        }
    };
    for rule in profile.syscalls.iter().filter(|rule| host.selects(rule, caps)) {
        let (args, result) = (&rule.args, result(rule.action, rule.errno_ret));
        // If two conditions are about the same argument, any one condition of the rule is enough.
        let any = (1..args.len()).any(|at| args[..at].iter().any(|other| other.index == args[at].index));
        for name in &rule.names {
            if any {
                args.chunks(1).for_each(|condition| add(name, condition, result));
            } else {
                add(name, args, result);
            }
            // The arguments are behind a pointer there, so the action applies whatever they are.
            if let Some((multiplexer, condition)) = multiplexed(name) {
                add(multiplexer, &[condition], result);
            }
        }
    }
    let permissive = matches!(profile.default_action, Action::Allow | Action::Log | Action::Trace);
    Policy { verdicts, default, enosys: if permissive { Enosys::Never } else { Enosys::AfterProfile } }
}
