//! Users' profiles, compiled and run by the interpreter of `tests`.

use serde_json::{Value, json};
use swarm_model::seccomp::CONDITIONS_MAX;

use super::arch::Abi;
use super::custom::Host;
use super::tests::{default_caps, run};
use super::*;

const KILL: u32 = libc::SECCOMP_RET_KILL_PROCESS;

fn compile(profile: &Value) -> Vec<Instruction> {
    let host = Host { abis: vec![Abi::X86_64, Abi::X32, Abi::X86], kernel: (6, 1) };
    let profile = Profile::parse(&profile.to_string()).expect("valid");
    bpf::assemble(&custom::abis(&profile, &host), &custom::policy(&profile, &host, default_caps()))
}

/// A profile for all x86 ABIs that denies what the rules do not allow.
fn allowing(rules: Value) -> Vec<Instruction> {
    let map = json!([{ "architecture": "SCMP_ARCH_X86_64", "subArchitectures": ["SCMP_ARCH_X86", "SCMP_ARCH_X32"] }]);
    compile(&json!({ "defaultAction": "SCMP_ACT_ERRNO", "archMap": map, "syscalls": rules }))
}

fn call(program: &[Instruction], abi: Abi, name: &str, [first, second]: [u64; 2]) -> u32 {
    run(program, abi, abi.number(name).expect("known"), [first, second, 0, 0, 0, 0])
}

#[test]
fn each_operator_compares_64_bits_or_the_low_32() {
    type Holds = fn(u64, u64) -> bool;
    const SECOND: u64 = 0x1_0000_0004;
    let operators: [(&str, Holds); 7] = [
        ("EQ", |a, b| a == b),
        ("NE", |a, b| a != b),
        ("LT", |a, b| a < b),
        ("LE", |a, b| a <= b),
        ("GT", |a, b| a > b),
        ("GE", |a, b| a >= b),
        ("MASKED_EQ", |a, mask| a & mask == SECOND & mask),
    ];
    let values = [0, 4, 5, 0xffff_ffff, SECOND, SECOND + 1, 2 << 32, u64::MAX];
    for ((name, holds), value) in operators.iter().flat_map(|operator| values.map(|value| (operator, value))) {
        let args = json!([
            { "index": 0, "value": value, "valueTwo": SECOND, "op": format!("SCMP_CMP_{name}") },
            { "index": 1, "value": 9, "op": "SCMP_CMP_EQ" },
        ]);
        let program = allowing(json!([{ "names": ["kill"], "action": "SCMP_ACT_ALLOW", "args": args }]));
        for (abi, width) in [(Abi::X86_64, u64::MAX), (Abi::X86, 0xffff_ffff)] {
            for argument in values {
                let wanted = if holds(argument & width, value & width) { ALLOW } else { EPERM };
                assert_eq!(call(&program, abi, "kill", [argument, 9]), wanted, "{abi:?} {argument} {name} {value}");
                assert_eq!(call(&program, abi, "kill", [argument, 8]), EPERM, "both conditions must hold");
            }
        }
    }
}

#[test]
fn rules_are_selected_by_capability_architecture_and_kernel() {
    for (key, selector, applies) in [
        ("includes", json!({ "caps": ["CAP_CHOWN"], "arches": ["x32", "amd64"], "minKernel": "6.1" }), true),
        ("includes", json!({ "caps": ["CAP_CHOWN", "CAP_SYS_ADMIN"] }), false),
        ("includes", json!({ "arches": ["arm64"] }), false),
        ("includes", json!({ "minKernel": "6.10" }), false),
        ("excludes", json!({ "caps": ["CAP_SYS_ADMIN"], "arches": ["arm64"], "minKernel": "7.0" }), true),
        ("excludes", json!({ "caps": ["CAP_CHOWN", "CAP_SYS_ADMIN"] }), false),
        ("excludes", json!({ "minKernel": "4.8" }), false),
    ] {
        let program = allowing(json!([{ "names": ["kill"], "action": "SCMP_ACT_ALLOW", key: selector }]));
        assert_eq!(call(&program, Abi::X86_64, "kill", [0, 0]) == ALLOW, applies, "{key} {selector}");
    }
}

#[test]
fn rules_for_one_call_combine_as_in_docker_and_newer_calls_look_unimplemented() {
    let equal = |value: u64| json!({ "index": 0, "value": value, "op": "SCMP_CMP_EQ" });
    let program = allowing(json!([
        { "names": ["read", "kill", "no_such_call"], "action": "SCMP_ACT_ALLOW", "args": [equal(1), equal(2)] },
        { "names": ["kill"], "action": "SCMP_ACT_ERRNO", "errnoRet": 13 },
        { "names": ["kill", "execve"], "action": "SCMP_ACT_ALLOW" },
    ]));
    let of = |name, argument| call(&program, Abi::X86_64, name, [argument, 0]);
    assert_eq!([of("read", 1), of("read", 2), of("read", 3)], [ALLOW, ALLOW, EPERM]);
    assert_eq!(of("kill", 1), libc::SECCOMP_RET_ERRNO | 13);
    assert_eq!([of("write", 0), of("clone3", 0)], [EPERM, ENOSYS]);
    assert_eq!(call(&program, Abi::X32, "clone3", [0, 0]), ENOSYS);
}

#[test]
fn a_denied_call_cannot_be_made_through_another_abi() {
    let rules = json!([{ "names": ["connect", "shmget"], "action": "SCMP_ACT_ERRNO" }]);
    let mut profile = json!({ "defaultAction": "SCMP_ACT_ALLOW", "syscalls": rules });
    let program = compile(&profile);
    assert_eq!(
        [Abi::X86_64, Abi::X32, Abi::X86].map(|abi| call(&program, abi, "connect", [0, 0])),
        [EPERM, KILL, KILL]
    );
    assert_eq!(call(&program, Abi::X86_64, "clone3", [0, 0]), ALLOW);
    profile["architectures"] = json!(["SCMP_ARCH_X86"]);
    let program = compile(&profile);
    let of = |name, argument| call(&program, Abi::X86, name, [argument, 0]);
    assert_eq!([of("connect", 0), of("socketcall", 3), of("ipc", 1 << 16 | 23)], [EPERM; 3]);
    assert_eq!([of("socketcall", 2), of("ipc", 22)], [ALLOW; 2]);
}

#[test]
fn the_largest_valid_profile_fits_the_kernel() {
    let names = syscalls::x86::Sysno::iter().map(|call| call.name());
    let names: std::collections::BTreeSet<&str> =
        names.chain(syscalls::x86_64::Sysno::iter().map(|call| call.name())).collect();
    // Each call has its own result, so that no two ranges merge.
    let plain = names.iter().filter(|name| !["read", "socketcall", "ipc"].contains(name)).zip(2..);
    let plain = plain.map(|(name, errno)| json!({ "name": name, "action": "SCMP_ACT_ERRNO", "errnoRet": errno }));
    let masked = |mask| json!({ "index": 0, "value": mask, "op": "SCMP_CMP_MASKED_EQ" });
    let args: Vec<Value> = (1..=CONDITIONS_MAX).map(masked).collect();
    let read = json!({ "name": "read", "action": "SCMP_ACT_ALLOW", "args": args });
    let length = allowing(plain.chain([read]).collect()).len();
    assert!((3_500..=4_096).contains(&length), "{length}");
}
