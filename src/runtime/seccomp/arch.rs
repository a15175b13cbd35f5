//! System call numbers of the architectures a filter covers.

use std::str::FromStr;

#[cfg(not(all(any(target_arch = "x86_64", target_arch = "aarch64"), target_endian = "little")))]
compile_error!("swarm supports only x86-64 and arm64: its seccomp filter has no system call table for this processor");

/// AUDIT_ARCH_* of linux/audit.h.
const X86_64: u32 = 0xc000_003e;
const X86: u32 = 0x4000_0003;
const AARCH64: u32 = 0xc000_00b7;
const ARM: u32 = 0x4000_0028;

/// Set in every x32 number (arch/x86/include/uapi/asm/unistd.h).
const X32_BIT: u32 = 0x4000_0000;

/// Names whose x32 number is not the x86_64 one (arch/x86/entry/syscalls/syscall_64.tbl, 512 and up).
const X32_OWN: [(&str, u32); 36] = [
    ("rt_sigaction", 512),
    ("rt_sigreturn", 513),
    ("ioctl", 514),
    ("readv", 515),
    ("writev", 516),
    ("recvfrom", 517),
    ("sendmsg", 518),
    ("recvmsg", 519),
    ("execve", 520),
    ("ptrace", 521),
    ("rt_sigpending", 522),
    ("rt_sigtimedwait", 523),
    ("rt_sigqueueinfo", 524),
    ("sigaltstack", 525),
    ("timer_create", 526),
    ("mq_notify", 527),
    ("kexec_load", 528),
    ("waitid", 529),
    ("set_robust_list", 530),
    ("get_robust_list", 531),
    ("vmsplice", 532),
    ("move_pages", 533),
    ("preadv", 534),
    ("pwritev", 535),
    ("rt_tgsigqueueinfo", 536),
    ("recvmmsg", 537),
    ("sendmmsg", 538),
    ("process_vm_readv", 539),
    ("process_vm_writev", 540),
    ("setsockopt", 541),
    ("getsockopt", 542),
    ("io_setup", 543),
    ("io_submit", 544),
    ("execveat", 545),
    ("preadv2", 546),
    ("pwritev2", 547),
];

/// Calls of 32-bit Arm that the `syscalls` crate lacks: the private ones from `__ARM_NR_BASE` on, and the second name of
/// `arm_sync_file_range` (arch/arm/include/uapi/asm/unistd.h).
const ARM_OWN: [(&str, u32); 7] = [
    ("sync_file_range2", 341),
    ("breakpoint", 0xf_0001),
    ("cacheflush", 0xf_0002),
    ("usr26", 0xf_0003),
    ("usr32", 0xf_0004),
    ("set_tls", 0xf_0005),
    ("get_tls", 0xf_0006),
];

fn find(table: &[(&str, u32)], name: &str) -> Option<u32> {
    table.iter().find(|(own, _)| *own == name).map(|(_, number)| *number)
}

/// One way of numbering system calls.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Abi {
    X86_64,
    X32,
    X86,
    Aarch64,
    Arm,
}

impl Abi {
    /// The architecture word the kernel shows the filter. x32 has x86_64's.
    pub(super) fn audit(self) -> u32 {
        match self {
            Self::X86_64 | Self::X32 => X86_64,
            Self::X86 => X86,
            Self::Aarch64 => AARCH64,
            Self::Arm => ARM,
        }
    }

    /// The number of a call, if this numbering has it. `x32` numbers carry the x32 bit.
    pub(super) fn number(self, name: &str) -> Option<u32> {
        match self {
            Self::X86_64 => syscalls::x86_64::Sysno::from_str(name).ok().map(|call| call.id() as u32),
            Self::X32 => find(&X32_OWN, name).or_else(|| Self::X86_64.number(name)).map(|number| number | X32_BIT),
            Self::X86 => syscalls::x86::Sysno::from_str(name).ok().map(|call| call.id() as u32),
            Self::Aarch64 => {
                // The kernel and seccomp profiles call it `newfstatat`, the `syscalls` crate does not.
                let name = if name == "newfstatat" { "fstatat" } else { name };
                syscalls::aarch64::Sysno::from_str(name).ok().map(|call| call.id() as u32)
            }
            Self::Arm => {
                find(&ARM_OWN, name).or_else(|| syscalls::arm::Sysno::from_str(name).ok().map(|call| call.id() as u32))
            }
        }
    }

    /// Numbers above this one are newer than this table: they get ENOSYS, so that programs fall back.
    /// The kernel gives new calls the same number everywhere since 5.1, so one name serves; x32's own come after it.
    pub(super) fn newest(self) -> u32 {
        self.number(if self == Self::X32 { "pwritev2" } else { "file_setattr" }).unwrap_or(u32::MAX >> 2)
    }

    /// The name in seccomp profiles.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::X86_64 => "SCMP_ARCH_X86_64",
            Self::X32 => "SCMP_ARCH_X32",
            Self::X86 => "SCMP_ARCH_X86",
            Self::Aarch64 => "SCMP_ARCH_AARCH64",
            Self::Arm => "SCMP_ARCH_ARM",
        }
    }

    /// Whether the high half of an argument counts.
    pub(super) fn is_64_bit(self) -> bool {
        matches!(self, Self::X86_64 | Self::Aarch64)
    }

    /// The first number of this numbering.
    pub(super) fn base(self) -> u32 {
        match self {
            Self::X32 => X32_BIT,
            Self::X86_64 | Self::X86 | Self::Aarch64 | Self::Arm => 0,
        }
    }
}

/// The numberings a process of this machine may use, its own first.
pub(super) fn native() -> Vec<Abi> {
    if cfg!(target_arch = "aarch64") { vec![Abi::Aarch64, Abi::Arm] } else { vec![Abi::X86_64, Abi::X32, Abi::X86] }
}
