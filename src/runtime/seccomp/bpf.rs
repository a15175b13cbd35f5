//! The assembler: verdicts per system call name -> one classic BPF program.
//!
//! Shape: check the architecture; then, per numbering, a binary search over ranges of numbers with equal verdicts.
//! A search costs about eight comparisons, where a list of all names would cost hundreds at every system call.
//! Source: seccomp(2), linux/filter.h, linux/seccomp.h.

use std::collections::BTreeMap;

use swarm_model::seccomp::{Condition, Operator};

use super::arch::Abi;
use super::{ENOSYS, Enosys, Policy, Verdict};

/// `struct sock_filter`.
#[repr(C)]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Instruction {
    pub code: u16,
    pub jump_true: u8,
    pub jump_false: u8,
    pub value: u32,
}

const LOAD: u16 = 0x20; // BPF_LD | BPF_W | BPF_ABS
const JUMP: u16 = 0x05; // BPF_JMP | BPF_JA
const JUMP_EQUAL: u16 = 0x15; // BPF_JMP | BPF_JEQ | BPF_K
const JUMP_GREATER: u16 = 0x25; // BPF_JMP | BPF_JGT | BPF_K
const JUMP_AT_LEAST: u16 = 0x35; // BPF_JMP | BPF_JGE | BPF_K
const AND: u16 = 0x54; // BPF_ALU | BPF_AND | BPF_K
const RETURN: u16 = 0x06; // BPF_RET | BPF_K

const KILL_PROCESS: u32 = libc::SECCOMP_RET_KILL_PROCESS;

/// The instructions for the calls from this number up to the next range.
type Range = (u32, Vec<Instruction>);

/// Offsets in `struct seccomp_data`.
const NUMBER: u32 = 0;
const ARCHITECTURE: u32 = 4;
const ARGUMENTS: u32 = 16;

fn step(code: u16, value: u32) -> Instruction {
    Instruction { code, jump_true: 0, jump_false: 0, value }
}

fn branch(code: u16, value: u32, jump_true: u8, jump_false: u8) -> Instruction {
    Instruction { code, jump_true, jump_false, value }
}

/// The whole program. A call of any other ABI kills the process.
pub(super) fn assemble(abis: &[Abi], policy: &Policy<'_>) -> Vec<Instruction> {
    let mut out = vec![step(LOAD, ARCHITECTURE)];
    let mut seen = Vec::new();
    for abi in abis {
        if seen.contains(&abi.audit()) {
            continue;
        }
        seen.push(abi.audit());
        let mut ranges: Vec<Range> = Vec::new();
        if *abi == Abi::X86_64 && !abis.contains(&Abi::X32) {
            // -1 is not an x32 call: tracers set it to skip a call.
            ranges.push((Abi::X32.base(), vec![step(RETURN, KILL_PROCESS)]));
            ranges.push((u32::MAX, vec![step(RETURN, policy.default)]));
        }
        // Numberings that share an architecture word (x86_64, x32) follow one another by number.
        for abi in abis.iter().filter(|other| other.audit() == abi.audit()) {
            ranges.extend(table(*abi, policy));
        }
        let mut body = vec![step(LOAD, NUMBER)];
        body.extend(search(&merge(ranges)));
        out.push(branch(JUMP_EQUAL, abi.audit(), 1, 0));
        out.push(step(JUMP, body.len() as u32));
        out.extend(body);
    }
    out.push(step(RETURN, KILL_PROCESS));
    out
}

/// A range for each number of a numbering, gaps included.
fn table(abi: Abi, policy: &Policy<'_>) -> Vec<Range> {
    let numbered = policy.verdicts.iter().filter_map(|(name, verdict)| Some((abi.number(name)?, leaf(abi, verdict))));
    let known: BTreeMap<u32, Vec<Instruction>> = numbered.collect();
    let newest = match policy.enosys {
        Enosys::Never => None,
        Enosys::AfterTable => Some(abi.newest()),
        // The numbers of x32's and Arm's own calls say nothing about their age.
        Enosys::AfterProfile => {
            known.range(..=abi.base() + Abi::X86_64.newest()).next_back().map(|(number, _)| *number)
        }
    };
    let gap = |first: u32| {
        let is_newer = newest.is_some_and(|newest| first > newest);
        (first, vec![step(RETURN, if is_newer { ENOSYS } else { policy.default })])
    };
    let mut out = vec![gap(abi.base())];
    out.extend(newest.map(|newest| gap(newest + 1)));
    for (number, instructions) in known {
        out.push((number, instructions));
        out.push(gap(number + 1));
    }
    out
}

/// Later entries of the same number win; neighbours with the same verdict become one range.
fn merge(ranges: Vec<Range>) -> Vec<Range> {
    let last: BTreeMap<u32, Vec<Instruction>> = ranges.into_iter().collect();
    let mut out: Vec<Range> = Vec::new();
    for (first, verdict) in last {
        if out.last().is_none_or(|(_, before)| *before != verdict) {
            out.push((first, verdict));
        }
    }
    out
}

fn search(ranges: &[Range]) -> Vec<Instruction> {
    match ranges {
        [] => vec![step(RETURN, KILL_PROCESS)],
        [(_, instructions)] => instructions.clone(),
        _ => {
            let (low, high) = ranges.split_at(ranges.len() / 2);
            let (left, right) = (search(low), search(high));
            let mut out = Vec::with_capacity(left.len() + right.len() + 2);
            match u8::try_from(left.len()) {
                Ok(distance) => out.push(branch(JUMP_AT_LEAST, high[0].0, distance, 0)),
                Err(_) => {
                    out.push(branch(JUMP_AT_LEAST, high[0].0, 0, 1));
                    out.push(step(JUMP, left.len() as u32));
                }
            }
            out.extend(left);
            out.extend(right);
            out
        }
    }
}

fn leaf(abi: Abi, verdict: &Verdict) -> Vec<Instruction> {
    let mut out = Vec::new();
    for (conditions, result) in &verdict.rules {
        // Built backwards, so that each condition knows how far it is to the next rule. A rule has one condition per
        // argument at most, so that distance fits in a jump.
        let mut rule = vec![step(RETURN, *result)];
        for condition in conditions.iter().rev() {
            rule = [check(abi, condition, rule.len() as u8), rule].concat();
        }
        out.extend(rule);
    }
    out.push(step(RETURN, verdict.otherwise));
    out
}

/// Falls through if the condition holds, and skips `skip` further instructions if not. Assumes a little-endian machine.
fn check(abi: Abi, condition: &Condition, skip: u8) -> Vec<Instruction> {
    let Condition { index, value, value_two, op } = *condition;
    let (mask, value) = if op == Operator::MaskedEqual { (value, value_two & value) } else { (u64::MAX, value) };
    // The jump, and where it goes when its comparison is true and false.
    let (jump, yes, no) = match op {
        Operator::Equal | Operator::MaskedEqual => (JUMP_EQUAL, 0, skip),
        Operator::NotEqual => (JUMP_EQUAL, skip, 0),
        Operator::Greater => (JUMP_GREATER, 0, skip),
        Operator::AtMost => (JUMP_GREATER, skip, 0),
        Operator::AtLeast => (JUMP_AT_LEAST, 0, skip),
        Operator::Less => (JUMP_AT_LEAST, skip, 0),
    };
    let load = |offset: u32, mask: u32| {
        let mut out = vec![step(LOAD, ARGUMENTS + 8 * index + offset)];
        out.extend((mask != u32::MAX).then(|| step(AND, mask)));
        out
    };
    let mut low = load(0, mask as u32);
    low.push(branch(jump, value as u32, yes, no));
    if !abi.is_64_bit() {
        return low;
    }
    // The high half decides unless it is equal.
    let (high, rest) = ((value >> 32) as u32, low.len() as u8);
    let mut out = load(4, (mask >> 32) as u32);
    out.extend((jump != JUMP_EQUAL).then(|| branch(JUMP_GREATER, high, 1 + rest + yes, 0)));
    out.push(branch(JUMP_EQUAL, high, 0, rest + no));
    out.extend(low);
    out
}
