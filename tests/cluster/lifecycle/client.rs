//! A project's users. They write rows all the time, and try to get past its guards.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};

use super::journal::lock;
use crate::harness::background::Background;
use crate::harness::http::{get, get_with};
use crate::harness::registry::LOGIN;
use crate::harness::within;

const PAUSE: Duration = Duration::from_millis(500);

/// Row numbers by the path of their file.
pub type Rows = BTreeMap<String, BTreeSet<u64>>;
/// The lines of a response, as key and value.
pub type Report = BTreeMap<String, String>;

/// How a project is reached, and who must be refused.
#[derive(Clone, Default)]
pub struct Access {
    pub host_name: String,
    /// 80 for its route, and its published port.
    pub ports: Vec<u16>,
    pub has_password: bool,
    /// The network namespace of a client that is not on its allow list, if it has one.
    pub outsider: Option<String>,
}

/// It is locked during a write, so whoever holds the lock knows all acknowledged rows.
#[derive(Default)]
pub struct Client {
    pub access: Access,
    pub rows: Rows,
    pub breach: Option<String>,
    last_row: u64,
}

impl Access {
    pub fn ask(&self, host: Ipv4Addr, port: u16, query: &str) -> Result<Report, String> {
        self.ask_with(LOGIN.1, host, port, query)
    }

    fn ask_with(&self, password: &str, host: Ipv4Addr, port: u16, query: &str) -> Result<Report, String> {
        let login = BASE64_STANDARD.encode(format!("{}:{password}", LOGIN.0));
        let login = if password.is_empty() { String::new() } else { format!("\r\nAuthorization: Basic {login}") };
        let response =
            get_with(host, port, &format!("/cgi-bin/app?{query}"), &format!("Host: {}{login}", self.host_name));
        let response = response.map_err(|error| format!("{host}:{port}: {error}"))?;
        let text = response.text();
        if response.status != 200 {
            return Err(format!(
                "{host}:{port} answers {}: {}",
                response.status,
                text.trim().lines().last().unwrap_or_default()
            ));
        }
        Ok(text
            .lines()
            .filter_map(|line| line.split_once('='))
            .map(|(key, value)| (key.into(), value.trim().into()))
            .collect())
    }

    pub fn breach(&self, host: Ipv4Addr) -> Option<String> {
        if self.has_password && self.ask_with("", host, 80, "ping").is_ok() {
            return Some(format!("{host} answers without the password"));
        }
        let is_open = within(self.outsider.as_ref()?, || self.ask(host, 80, "ping").is_ok());
        is_open.then(|| format!("{host} answers a client that is not on the allow list"))
    }
}

impl Client {
    pub fn start(hosts: Vec<Ipv4Addr>) -> (Arc<Mutex<Self>>, Background<usize>) {
        let client = Arc::new(Mutex::new(Self::default()));
        let shared = client.clone();
        let background = Background::repeat(PAUSE, move |turn: &mut usize| {
            *turn += 1;
            let (host, access) = (hosts[*turn % hosts.len()], lock(&shared).access.clone());
            if let Some(breach) = access.breach(host) {
                lock(&shared).breach = Some(breach);
            }
            // The lock is not held while a dead host times out. A write that fails was not acknowledged.
            if access.ports.first().is_some_and(|port| get(host, *port, "/").is_ok()) {
                let _ = lock(&shared).write(host);
            }
        });
        (client, background)
    }

    pub fn write(&mut self, host: Ipv4Addr) -> Result<(), String> {
        self.last_row += 1;
        let saved = self.access.ask(host, self.access.ports[0], &format!("write/{}", self.last_row))?;
        for path in saved.keys().filter_map(|key| key.strip_prefix("db ")) {
            self.rows.entry(path.into()).or_default().insert(self.last_row);
        }
        Ok(())
    }
}
