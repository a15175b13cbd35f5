//! Notices that the host has lost its default route for IPv4. A host that never had one may be meant to be cut off.

use std::fs::File;
use std::io::{self, Read as _};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

/// The kernel lists routes by destination, so default routes come first even in a huge table.
const TABLE_BYTES_MAX: u64 = 1024;

#[derive(Default)]
pub(in crate::backend) struct Gateway {
    had_route: AtomicBool,
}

impl Gateway {
    pub fn is_lost(&self) -> io::Result<bool> {
        Ok(self.update(&io::read_to_string(File::open("/proc/net/route")?.take(TABLE_BYTES_MAX))?))
    }

    /// A VPN's 0.0.0.0/1 counts too.
    fn update(&self, table: &str) -> bool {
        let has_route = table.lines().any(|line| line.split_whitespace().nth(1) == Some("00000000"));
        self.had_route.fetch_or(has_route, Relaxed) && !has_route
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_a_route_that_was_there_can_be_lost() {
        let (with, without) = ("eth0\t00000000\t010200C0\n", "eth0\t000200C0\t00000000\n");
        let gateway = super::Gateway::default();
        assert_eq!([without, with, without, with].map(|table| gateway.update(table)), [false, false, true, false]);
    }
}
