"""A cluster whose hosts each have an ext4 disk, so that a power cut loses whatever was not synced."""

import fcntl
import os
import shutil
import signal
import socket
import struct
from contextlib import ExitStack, suppress
from pathlib import Path

from harness.cluster import NAME, Cluster
from harness.deployment import eventually
from harness.process import check, check_equal, run, wait_for

EXT4_IOC_SHUTDOWN = 0x8004587D
EXT4_GOING_FLAGS_NOLOGFLUSH = 2
LOG_LEVEL = "info,swarm_core::controllers::standby=debug"


class Machine:
    def __init__(self, work: Path, index: int) -> None:
        self.index = index
        self.image, self.data = work / f"disk{index}.img", work / "data" / NAME / str(index)
        self.run_dir = Path(f"/run/swarm-dev/{NAME}/{index}")
        self.api, self.log = self.run_dir / "swarm.sock", self.run_dir / "daemon.log"
        self.network = Path(f"/run/netns/swarm-{NAME}-{index}")

    def replace_disk(self) -> None:
        self.image.unlink(missing_ok=True)
        run("mkfs.ext4", "-q", self.image, "8G")

    def mount(self) -> None:
        self.data.mkdir(parents=True)
        run("mount", "-o", "loop", self.image, self.data)

    def connect(self) -> socket.socket:
        connection = socket.socket(socket.AF_UNIX)
        connection.settimeout(60)
        connection.connect(str(self.api))
        return connection

    def daemon(self) -> int:
        with self.connect() as connection:
            return connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED)

    def stop_daemon(self) -> None:
        """Runs no command, so it is fast enough to hit a short phase of a round."""
        os.kill(self.daemon(), signal.SIGSTOP)

    def stop_disk(self) -> None:
        descriptor = os.open(self.data, os.O_RDONLY)
        try:
            device = os.fstat(descriptor).st_dev
            backing = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/loop/backing_file")
            check(backing.exists() and self.image.samefile(backing.read_text().strip()), f"{self.data} is not mounted")
            fcntl.ioctl(descriptor, EXT4_IOC_SHUTDOWN, struct.pack("I", EXT4_GOING_FLAGS_NOLOGFLUSH))
        finally:
            os.close(descriptor)

    def processes(self) -> list[int]:
        """Those in the host's network namespace, its proxy, and their descendants."""
        found, proxy = [], f"swarm\0proxy\0{self.run_dir}/".encode()
        for process in Path("/proc").glob("[0-9]*"):
            with suppress(OSError):
                if self.network.samefile(process / "ns/net") or (process / "cmdline").read_bytes().startswith(proxy):
                    found.append(int(process.name))
        for pid in found:
            with suppress(OSError):
                for children in Path(f"/proc/{pid}/task").glob("*/children"):
                    found += set(map(int, children.read_text().split())) - set(found)
        return found

    def kill(self) -> bool:
        """Returns whether there was a process to kill."""
        pids = self.processes()
        for pid in pids:
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        # With cgroup v1, a frozen process dies only once it is thawed.
        for pid in pids:
            with suppress(OSError, IndexError):
                group = Path(f"/proc/{pid}/cgroup").read_text().split(":freezer:")[1].split()[0]
                state = Path(f"/sys/fs/cgroup/freezer{group}/freezer.state")
                if state.read_text() != "THAWED\n":
                    state.write_text("THAWED")
        return bool(pids)

    def clear(self) -> None:
        """Removes processes, mounts and the run directory. The daemon's log stays."""
        wait_for("the host's processes to end", lambda: not self.kill())
        for line in reversed(Path("/proc/self/mounts").read_text().splitlines()):
            point = Path(line.split()[1])
            if point.is_relative_to(self.data) or point.is_relative_to(self.run_dir):
                run("umount", "--lazy", "--no-canonicalize", point)
        for directory in filter(Path.is_dir, self.run_dir.iterdir()):
            shutil.rmtree(directory)
        # Removing the mount point also detaches the disk in other mount namespaces.
        self.data.rmdir()
        wait_for("the disk to be detached", lambda: not run("losetup", "-j", self.image).stdout)


class PoweredCluster(Cluster):
    def __init__(self, binary: Path, work: Path, cleanup: ExitStack, hosts: int, *options: str) -> None:
        self.machines = {f"{NAME}-{index}": Machine(work, index) for index in range(1, hosts + 1)}
        for machine in self.machines.values():
            machine.replace_disk()
            cleanup.callback(machine.image.unlink)
            machine.mount()
        super().__init__(binary, work, cleanup, f"--nodes={hosts}", "--", f"--log-level={LOG_LEVEL}", *options)

    def dev(self, command: str, *arguments: object) -> None:
        run(self.binary, "dev", command, "--name", NAME, *map(str, arguments))

    def host(self, node: str) -> dict[str, str]:
        return self.hosts[self.machines[node].index - 1]

    def power_off(self, *nodes: str) -> None:
        for node in nodes:
            self.machines[node].stop_daemon()
            self.machines[node].stop_disk()
        for node in nodes:
            self.cut_off(node)
            self.machines[node].clear()

    def shut_down(self, node: str) -> None:
        """As an init system does: the daemon is stopped first, and then the containers."""
        machine = self.machines[node]
        daemon = machine.daemon()
        os.kill(daemon, signal.SIGTERM)
        wait_for("the daemon to exit", lambda: not Path(f"/proc/{daemon}/fd/0").exists())
        directories = ("--data-dir", machine.data, "--run-dir", machine.run_dir)
        self.dev("exec", machine.index, "--", self.binary, "daemon", "--stop-containers", *directories)
        run("sync", "--file-system", machine.data)
        self.cut_off(node)
        machine.clear()

    def power_on(self, node: str) -> None:
        self.machines[node].mount()
        self.live = [host for host in self.hosts if host in self.live or host == self.host(node)]
        self.dev("heal")
        for host in self.hosts:
            if host not in self.live:
                self.dev("partition", host["Index"])
        self.dev("start", self.machines[node].index)

    def replace(self, node: str) -> None:
        """Removes a manager that is off, and joins an empty host in its place."""
        self.swarm("node", "demote", node)
        self.swarm("node", "rm", "--force", node)
        token, manager = self.swarm("join-token", "--quiet", "manager").strip(), self.addresses[0]
        self.machines[node].replace_disk()
        self.power_on(node)
        join = ("join", "--advertise-addr", self.host(node)["Address"], "--token", token, manager)
        run(self.binary, "-H", f"unix://{self.host(node)['Socket']}", *join)
        self.wait_until_state(node, "ready")
        # Until then, the next loss could take an image's only copy.
        eventually(lambda: check_equal("images with too few copies", self.images_at_risk(), []))

    def images_at_risk(self) -> list[str]:
        return [image["Name"] for image in self.rows("image", "ls", "--cluster") if int(image["Copies"]) < 2]

    def wait_until_state(self, node: str, state: str) -> None:
        command = ("node", "inspect", "--format={{.Status.State}}", node)
        eventually(lambda: check_equal(f"the state of {node}", self.swarm(*command).strip(), state))
