//! Finds the local user at the other end of a loopback connection.

use std::net::{IpAddr, SocketAddr};

/// The owner of the socket that connects `client` to `server`.
pub fn uid(client: SocketAddr, server: SocketAddr) -> Option<u32> {
    let (client, server) = (encode(client)?, encode(server)?);
    ["/proc/net/tcp", "/proc/net/tcp6"].iter().filter_map(|table| std::fs::read_to_string(table).ok()).find_map(
        |table| {
            table.lines().find_map(|line| match line.split_whitespace().collect::<Vec<_>>()[..] {
                // State 01 is ESTABLISHED. The kernel shows a closed socket as root's.
                [_, local, remote, "01", _, _, _, uid, ..] if is(local, &client) && is(remote, &server) => {
                    uid.parse().ok()
                }
                _ => None,
            })
        },
    )
}

fn is(listed: &str, address: &str) -> bool {
    let mapped = format!("0000000000000000{:08X}", u32::from_ne_bytes([0, 0, 0xff, 0xff]));
    listed.strip_prefix(&mapped).unwrap_or(listed) == address
}

/// An IPv4 address and port as `/proc/net/tcp` has them.
fn encode(address: SocketAddr) -> Option<String> {
    let IpAddr::V4(ip) = address.ip() else { return None };
    Some(format!("{:08X}:{:04X}", u32::from_ne_bytes(ip.octets()), address.port()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{TcpListener, TcpStream};

    #[test]
    fn an_open_connection_has_an_owner_and_a_closed_one_has_none() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("loopback has a free port");
        let server = listener.local_addr().expect("it is bound");
        let stream = TcpStream::connect(server).expect("it listens");
        let client = stream.local_addr().expect("it is connected");
        assert_eq!(uid(client, server), crate::platform::user_id());
        stream.shutdown(std::net::Shutdown::Both).expect("it is open");
        assert_eq!(uid(client, server), None);
    }
}
