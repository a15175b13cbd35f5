//! iperf3 and ping along one way.

use crate::lab::{inside, run_in, wait};
use crate::{Figure, cores};
use serde_json::Value;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

pub const TCP_SECONDS: u64 = 3;
/// Mbit/s between which the rate without loss is searched, and the steps of the search: good to 8 %.
const UDP_RATES: (f64, f64) = (50.0, 6400.0);
const UDP_STEPS: usize = 6;
/// `USER_HZ`, in which /proc counts time.
const TICKS_PER_SECOND: f64 = 100.0;

/// Ends with its owner.
pub struct Process(pub Child);

impl Drop for Process {
    fn drop(&mut self) {
        // Not killed: a WireGuard removes its socket file. Nor interrupted, which a job in the background ignores.
        let _ =
            nix::sys::signal::kill(nix::unistd::Pid::from_raw(self.0.id().cast_signed()), nix::sys::signal::SIGTERM);
        let _ = self.0.wait();
    }
}

/// Loops that give way to anything else. A virtual machine whose core halts may wait milliseconds to get it back from a busy
/// host, and then that is what is measured.
pub fn keep_cores_awake() -> Vec<Process> {
    let spin = |_| Command::new("chrt").args(["--idle", "0", "sh", "-c", "while :; do :; done"]).spawn().expect("chrt");
    (0..std::thread::available_parallelism().map_or(1, usize::from)).map(spin).map(Process).collect()
}

/// From one namespace to an address in another.
pub struct Way {
    pub from: PathBuf,
    pub to: PathBuf,
    pub addr: Ipv4Addr,
    /// The processes of the tunnel's two ends.
    pub pids: Vec<u32>,
}

fn number(value: &Value) -> f64 {
    value.as_f64().expect("iperf3 tells it")
}

/// For the sockets of iperf3, whose own losses would count as the tunnel's: 4 MiB, or what the kernel allows.
fn socket_bytes() -> u32 {
    let limit = |name| std::fs::read_to_string(format!("/proc/sys/net/core/{name}")).ok()?.trim().parse().ok();
    ["rmem_max", "wmem_max"].into_iter().filter_map(limit).fold(4 << 20, u32::min)
}

impl Way {
    /// The summary of one run.
    fn iperf(&self, args: &str) -> Value {
        let server = || Command::new("iperf3").args(["-s", "-1"]).stdout(Stdio::null()).stderr(Stdio::null()).spawn();
        let _server = Process(inside(&self.to, server).expect("iperf3"));
        wait("iperf3 listens", || run_in(&self.to, "ss -ltn").contains(":5201").then_some(()));
        let told = run_in(&self.from, &format!("timeout 30 iperf3 -J -c {} {args}", self.addr));
        serde_json::from_str::<Value>(&told).expect("JSON")["end"].take()
    }

    pub fn gigabits(&self, streams: u8) -> f64 {
        number(&self.iperf(&format!("-t {TCP_SECONDS} -P {streams}"))["sum_received"]["bits_per_second"]) / 1e9
    }

    /// User and system time: fields 14 and 15 of proc_pid_stat(5).
    fn cpu_seconds(&self) -> f64 {
        let ticks = self.pids.iter().map(|pid| {
            let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).expect("it runs");
            let fields = stat.rsplit(')').next().unwrap_or_default().split_whitespace();
            fields.skip(11).take(2).map(|ticks| ticks.parse::<u32>().expect("a number")).sum::<u32>()
        });
        ticks.sum::<u32>() as f64 / TICKS_PER_SECOND
    }

    fn mean_round_trip_ms(&self) -> f64 {
        let told = run_in(&self.from, &format!("ping -q -i 0.02 -w {TCP_SECONDS} {}", self.addr));
        told.split('/').nth(4).and_then(|mean| mean.parse().ok()).unwrap_or_else(|| panic!("no mean in {told}"))
    }

    pub fn tcp(&self) -> [Figure; 6] {
        let (were_near, before) = (cores::are_near(), self.cpu_seconds());
        let (one, round_trip) = std::thread::scope(|scope| {
            let ping = scope.spawn(|| self.mean_round_trip_ms());
            (self.gigabits(1), ping.join().expect("pinged"))
        });
        let cores = (self.cpu_seconds() - before) / TCP_SECONDS as f64;
        let placement = [were_near, cores::are_near()];
        let if_near = |near| if placement == [Some(near); 2] { one } else { f64::NAN };
        [
            ("one TCP stream, Gbit/s", one),
            ("of those, with the cores near before and after", if_near(true)),
            ("with the cores far apart", if_near(false)),
            ("8 TCP streams, Gbit/s", self.gigabits(8)),
            ("CPU of both ends, % of a core per Gbit/s", 100.0 * cores / one),
            ("mean RTT during one TCP stream, ms", round_trip),
        ]
    }

    /// The highest rate at which all of one second arrives (as RFC 2544, section 26.1).
    pub fn udp(&self) -> Figure {
        let ((mut low, mut high), mut best) = (UDP_RATES, 0.0_f64);
        for _ in 0..UDP_STEPS {
            let rate = (low * high).sqrt();
            let end = self.iperf(&format!("-u -l 1372 -w {} -t 1 -b {rate:.0}M", socket_bytes()));
            if number(&end["sum_received"]["lost_packets"]) == 0.0 {
                (low, best) = (rate, best.max(number(&end["sum_received"]["bits_per_second"]) / 1e9));
            } else {
                high = rate;
            }
        }
        ("UDP, 1400-byte packets without loss, Gbit/s", best)
    }
}
