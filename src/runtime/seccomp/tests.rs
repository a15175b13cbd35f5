//! The filter is run here by a small interpreter of the kernel's instruction set, and once by the kernel itself.

use super::arch::Abi;
use super::*;

/// Runs a program on one system call.
pub(super) fn run(program: &[Instruction], abi: Abi, number: u32, arguments: [u64; 6]) -> u32 {
    let mut data = Vec::new();
    data.extend(number.to_le_bytes());
    data.extend(abi.audit().to_le_bytes());
    data.extend(0u64.to_le_bytes());
    arguments.iter().for_each(|argument| data.extend(argument.to_le_bytes()));
    let (mut at, mut register) = (0usize, 0u32);
    loop {
        let step = program[at];
        at += 1;
        match step.code {
            0x20 => {
                let offset = step.value as usize;
                register = u32::from_le_bytes(data[offset..offset + 4].try_into().expect("four bytes"));
            }
            0x54 => register &= step.value,
            0x05 => at += step.value as usize,
            0x15 => at += usize::from(if register == step.value { step.jump_true } else { step.jump_false }),
            0x25 => at += usize::from(if register > step.value { step.jump_true } else { step.jump_false }),
            0x35 => at += usize::from(if register >= step.value { step.jump_true } else { step.jump_false }),
            0x06 => return step.value,
            other => panic!("unknown instruction {other:#x}"),
        }
    }
}

pub(super) fn default_caps() -> CapSet {
    CapSet::resolve(&[], &[], false).expect("no names")
}

fn all_abis() -> Vec<Abi> {
    vec![Abi::X86_64, Abi::X32, Abi::X86, Abi::Aarch64, Abi::Arm]
}

fn program(caps: CapSet) -> Vec<Instruction> {
    bpf::assemble(&all_abis(), &profile::policy(caps))
}

#[test]
fn every_call_of_every_numbering_gets_its_verdict() {
    let verdicts = profile::policy(default_caps()).verdicts;
    let program = program(default_caps());
    for abi in all_abis() {
        let mut checked = 0;
        for (name, verdict) in &verdicts {
            let Some(number) = abi.number(name) else { continue };
            let wanted = if verdict.rules.is_empty() { verdict.otherwise } else { ALLOW };
            // First arguments that the conditional rules allow: AF_UNIX for socket, 0 for the others.
            let arguments = if *name == "socket" { [1, 0, 0, 0, 0, 0] } else { [0; 6] };
            assert_eq!(run(&program, abi, number, arguments), wanted, "{abi:?} {name}");
            checked += 1;
        }
        assert!(checked > 250, "{abi:?} knows only {checked} names");
    }
}

/// Calls that 32-bit processors need for large files, 32-bit user IDs and old C libraries.
const ONLY_32_BIT: &str = "_llseek _newselect chown32 fchown32 fcntl64 fstat64 fstatat64 fstatfs64 ftruncate64 getegid32 \
    geteuid32 getgid32 getgroups32 getresgid32 getresuid32 getuid32 lchown32 lstat64 mmap2 sendfile64 setfsgid32 \
    setfsuid32 setgid32 setgroups32 setregid32 setresgid32 setresuid32 setreuid32 setuid32 sigprocmask sigreturn stat64 \
    statfs64 truncate64 ugetrlimit";
const ONLY_32_BIT_TIME: &str = "clock_adjtime64 clock_getres_time64 clock_gettime64 clock_nanosleep_time64 \
    clock_settime64 futex_time64 io_pgetevents_time64 mq_timedreceive_time64 mq_timedsend_time64 ppoll_time64 \
    pselect6_time64 recvmmsg_time64 rt_sigtimedwait_time64 sched_rr_get_interval_time64 semtimedop_time64 \
    timer_gettime64 timer_settime64 timerfd_gettime64 timerfd_settime64 utimensat_time64";
const ONLY_ARM: &str = "arm_fadvise64_64 arm_sync_file_range breakpoint cacheflush recv send set_tls sync_file_range2";
const ONLY_I386: &str = "fadvise64_64 ipc socketcall stime umount waitpid";
const ONLY_X86_64: &str = "epoll_ctl_old epoll_wait_old uretprobe";
const ONLY_X86_FAMILY: &str =
    "alarm arch_prctl get_thread_area ioperm iopl modify_ldt select set_thread_area time utime";
/// Calls that arm64 left out in favour of `openat`, `ppoll` and the like.
const NOT_ARM64: &str = "access chmod chown creat dup2 epoll_create epoll_wait eventfd fork futimesat getdents getpgrp \
    inotify_init lchown link lstat mkdir mknod open pause pipe poll readlink rename rmdir signalfd stat symlink unlink \
    utimes vfork";

/// A name that does not resolve is silently denied, so each must be one that the architecture really lacks.
#[test]
fn every_name_of_the_profile_resolves_unless_the_architecture_lacks_the_call() {
    let x86_64 = [ONLY_32_BIT, ONLY_32_BIT_TIME, ONLY_ARM, ONLY_I386];
    let arm = "fadvise64 getrlimit memfd_secret mmap newfstatat sync_file_range";
    let lacks: [(Abi, &[&str]); 5] = [
        (Abi::X86_64, &x86_64),
        (Abi::X32, &x86_64),
        (Abi::X86, &[ONLY_ARM, ONLY_X86_64, "accept newfstatat semop semtimedop"]),
        (Abi::Aarch64, &[ONLY_32_BIT, ONLY_ARM, ONLY_I386, ONLY_X86_64, ONLY_X86_FAMILY, NOT_ARM64]),
        (Abi::Arm, &[ONLY_I386, ONLY_X86_64, ONLY_X86_FAMILY, arm]),
    ];
    let verdicts = profile::policy(CapSet::resolve(&[], &[], true).expect("no names")).verdicts;
    for (abi, lists) in lacks {
        let mut expected: Vec<&str> = lists.iter().flat_map(|list| list.split(' ')).chain(["riscv_hwprobe"]).collect();
        expected.sort_unstable();
        let unresolved: Vec<&str> = verdicts.keys().copied().filter(|name| abi.number(name).is_none()).collect();
        assert_eq!(unresolved, expected, "{abi:?}");
    }
}

#[test]
fn arm_programs_can_stat_files_and_set_up_threads() {
    let program = program(default_caps());
    // Numbers from the kernel's headers: newfstatat, cacheflush, set_tls.
    for (abi, number) in [(Abi::Aarch64, 79), (Abi::Arm, 0xf_0002), (Abi::Arm, 0xf_0005)] {
        assert_eq!(run(&program, abi, number, [0; 6]), ALLOW, "{abi:?} {number:#x}");
    }
}

#[test]
fn what_is_not_listed_is_refused() {
    let program = program(default_caps());
    for abi in all_abis() {
        for name in ["mount", "unshare", "setns", "bpf", "keyctl", "add_key", "kexec_load", "reboot", "init_module"] {
            let number = abi.number(name).expect("known everywhere");
            assert_eq!(run(&program, abi, number, [0; 6]), EPERM, "{abi:?} {name}");
        }
    }
}

#[test]
fn calls_newer_than_the_table_look_unimplemented() {
    let program = program(default_caps());
    for abi in all_abis() {
        let number = abi.newest().max(abi.base() + 547) + 7;
        assert_eq!(run(&program, abi, number, [0; 6]), ENOSYS, "{abi:?}");
    }
}

#[test]
fn threads_start_but_namespaces_do_not() {
    let program = program(default_caps());
    let clone = Abi::X86_64.number("clone").expect("known");
    let thread = 0x3d_0f00;
    assert_eq!(run(&program, Abi::X86_64, clone, [thread, 0, 0, 0, 0, 0]), ALLOW);
    assert_eq!(run(&program, Abi::X86_64, clone, [0x1000_0000, 0, 0, 0, 0, 0]), EPERM);
    let clone3 = Abi::X86_64.number("clone3").expect("known");
    assert_eq!(run(&program, Abi::X86_64, clone3, [0; 6]), ENOSYS);
}

#[test]
fn the_high_half_of_an_argument_counts() {
    let program = program(default_caps());
    let socket = Abi::X86_64.number("socket").expect("known");
    assert_eq!(run(&program, Abi::X86_64, socket, [2, 0, 0, 0, 0, 0]), ALLOW);
    assert_eq!(run(&program, Abi::X86_64, socket, [2 | 1 << 32, 0, 0, 0, 0, 0]), EPERM);
    assert_eq!(run(&program, Abi::X86_64, socket, [40, 0, 0, 0, 0, 0]), EPERM);
}

#[test]
fn a_capability_opens_its_calls() {
    let caps = CapSet::resolve(&["SYS_ADMIN".to_owned()], &[], false).expect("known");
    let program = program(caps);
    for name in ["mount", "unshare", "clone3"] {
        let number = Abi::X86_64.number(name).expect("known");
        assert_eq!(run(&program, Abi::X86_64, number, [0; 6]), ALLOW, "{name}");
    }
}

#[test]
fn the_program_fits_the_kernel_and_is_shallow() {
    let filter = Filter::docker_default(default_caps());
    assert!(filter.len() < 4096, "{}", filter.len());
}

#[test]
fn the_kernel_takes_the_filter_and_enforces_it() {
    let filter = Filter::docker_default(default_caps());
    // The filter stays for the thread's life, so the thread is one of its own.
    let result = std::thread::spawn(move || {
        filter.load().expect("load as root");
        // SAFETY: unshare(2) with no new namespace that the filter would let through; it must fail.
        let unshared = unsafe { libc::unshare(libc::CLONE_NEWUTS) };
        let errno = io::Error::last_os_error().raw_os_error();
        // SAFETY: a number no kernel has; it must be refused as unimplemented.
        let unknown = unsafe { libc::syscall(999) };
        (unshared, errno, unknown, io::Error::last_os_error().raw_os_error())
    })
    .join()
    .expect("thread");
    assert_eq!(result, (-1, Some(libc::EPERM), -1, Some(libc::ENOSYS)));
}

#[test]
fn the_cached_default_filter_is_not_used_for_other_capabilities() {
    for caps in [CapSet::all(), default_caps(), CapSet::all()] {
        assert_eq!(Filter::docker_default(caps).instructions, bpf::assemble(&arch::native(), &profile::policy(caps)));
    }
}
