//! A container's filter as the `linux.seccomp` of an OCI configuration, for runtimes that compile it themselves.

use super::{Policy, arch, custom, profile};
use crate::caps::CapSet;
use serde_json::{Value, json};
use swarm_model::seccomp::{Condition, Profile, ProfileError};

/// `json` is a profile in Docker's format, or empty for the default one.
pub(crate) fn describe(json: &str, caps: CapSet) -> Result<Value, ProfileError> {
    if json.is_empty() {
        return Ok(write(&profile::policy(caps), &arch::native()));
    }
    let (profile, host) = (Profile::parse(json)?, custom::Host::this());
    Ok(write(&custom::policy(&profile, &host, caps), &custom::abis(&profile, &host)))
}

fn write(policy: &Policy<'_>, abis: &[arch::Abi]) -> Value {
    let mut rules = Vec::new();
    for (name, verdict) in &policy.verdicts {
        let all = verdict.rules.iter().map(|(conditions, result)| (&conditions[..], *result));
        for (conditions, result) in all.chain([(&[][..], verdict.otherwise)]).filter(|it| it.1 != policy.default) {
            let (action, errno) = action(result);
            let args: Vec<Value> = conditions.iter().map(argument).collect();
            rules.push(json!({ "names": [name], "action": action, "errnoRet": errno, "args": args }));
        }
    }
    let (action, errno) = action(policy.default);
    let architectures: Vec<_> = abis.iter().map(|abi| abi.name()).collect();
    json!({ "defaultAction": action, "defaultErrnoRet": errno, "architectures": architectures, "syscalls": rules })
}

fn argument(Condition { index, value, value_two, op }: &Condition) -> Value {
    json!({ "index": index, "value": value, "valueTwo": value_two, "op": op })
}

fn action(result: u32) -> (&'static str, Option<u32>) {
    let data = Some(result & libc::SECCOMP_RET_DATA);
    match result & libc::SECCOMP_RET_ACTION_FULL {
        libc::SECCOMP_RET_ALLOW => ("SCMP_ACT_ALLOW", None),
        libc::SECCOMP_RET_ERRNO => ("SCMP_ACT_ERRNO", data),
        libc::SECCOMP_RET_LOG => ("SCMP_ACT_LOG", None),
        libc::SECCOMP_RET_TRACE => ("SCMP_ACT_TRACE", data),
        libc::SECCOMP_RET_TRAP => ("SCMP_ACT_TRAP", None),
        libc::SECCOMP_RET_KILL_THREAD => ("SCMP_ACT_KILL", None),
        _ => ("SCMP_ACT_KILL_PROCESS", None),
    }
}
