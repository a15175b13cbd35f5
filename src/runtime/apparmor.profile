profile swarm-default flags=(attach_disconnected,mediate_deleted) {
  # Namespaces, capabilities and seccomp confine a container. This profile allows what they allow, less the rules below.
  file,
  capability,
  network,
  umount,

  # Containers may signal and trace only processes that have this profile. The host may signal and trace them.
  signal (send) peer=swarm-default,
  signal (receive),
  ptrace (read, trace) peer=swarm-default,
  ptrace (readby, tracedby),

  deny mount,
  # The kernel's crypto sockets, which seccomp cannot deny to a 32-bit program that uses socketcall.
  deny network alg,

  # In /proc, only the directories of processes and the shared memory sysctls are writable.
  deny /proc/* w,
  deny /proc/{[^0-9s],s[^y]}*/** w,
  deny /proc/sys/[^k]*/** w,
  deny /proc/sys/kernel/{[^s],s[^h],sh[^m]}** w,
  deny /proc/{kcore,sysrq-trigger} rwlkx,

  # In /sys, only the cgroup file system is writable.
  deny /sys/{[^f],f[^s]}*/** wlkx,
  deny /sys/fs/{[^c],c[^g]}*/** wlkx,
  deny /sys/{firmware,kernel/security,devices/virtual/powercap}/** rwlkx,
}
