//! A PostgreSQL client for trusted connections and simple queries (frontend/backend protocol 3.0).

use std::io::{self, BufReader, Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::time::Duration;

const PORT: u16 = 5432;
const PROTOCOL_3_0: u32 = 3 << 16;

pub struct Connection(BufReader<TcpStream>);

impl Connection {
    /// Connects as `postgres`. `timeout` limits each read and write.
    pub fn open(address: Ipv4Addr, timeout: Duration) -> io::Result<Self> {
        let stream = TcpStream::connect_timeout(&SocketAddr::from((address, PORT)), timeout)?;
        stream.set_read_timeout(Some(timeout))?;
        stream.set_write_timeout(Some(timeout))?;
        let mut connection = Self(BufReader::new(stream));
        connection.exchange(b"", &[&PROTOCOL_3_0.to_be_bytes()[..], b"user\0postgres\0\0"].concat())?;
        Ok(connection)
    }

    /// Runs a statement in a transaction of its own, and returns the first column. `Ok` means that it has committed.
    pub fn query(&mut self, sql: &str) -> io::Result<Vec<String>> {
        self.exchange(b"Q", &[sql.as_bytes(), b"\0"].concat())
    }

    /// Sends a message and reads until ReadyForQuery. After an error the connection is unusable.
    fn exchange(&mut self, kind: &[u8], body: &[u8]) -> io::Result<Vec<String>> {
        let length = u32::try_from(body.len() + 4).map_err(io::Error::other)?;
        self.0.get_mut().write_all(&[kind, &length.to_be_bytes(), body].concat())?;
        let mut rows = Vec::new();
        loop {
            let mut header = [0; 5];
            self.0.read_exact(&mut header)?;
            let [kind, length @ ..] = header;
            let mut body = vec![0; (u32::from_be_bytes(length) as usize).saturating_sub(4)];
            self.0.read_exact(&mut body)?;
            match kind {
                // DataRow: the number of columns (2 bytes), the length of the value (4 bytes), the value.
                b'D' => rows.push(String::from_utf8_lossy(&body[6..]).into_owned()),
                b'E' => return Err(io::Error::other(String::from_utf8_lossy(&body).replace('\0', " "))),
                b'Z' => return Ok(rows),
                _ => {}
            }
        }
    }
}
