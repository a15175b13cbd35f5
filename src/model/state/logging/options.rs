//! Parses the options of the shipping drivers. Names and defaults are Docker's, and those of Grafana's plugin for Loki.

use super::address::{self, Address, host_and_port};
use super::container::template;
use super::{ATTRIBUTE_OPTIONS, BadOption, Kind, LOCAL_OPTIONS};
use crate::Sensitive;
use crate::model::LogDriver;
use crate::units::{parse_duration, parse_size};
use std::time::Duration;

const JOURNAL_SOCKET: &str = "/run/systemd/journal/socket";
const SYSLOG_SOCKET: &str = "/dev/log";
const VALUE_BYTES_MAX: usize = 4 << 10;
const BACKOFF_DEFAULT: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(5));
/// Configured delays and timeouts are clamped to these.
const DELAY_MIN: Duration = Duration::from_millis(100);
const DELAY_MAX: Duration = Duration::from_secs(300);
/// By number; those without a name are empty.
const FACILITIES: [&str; 24] = [
    "kern", "user", "mail", "daemon", "auth", "syslog", "lpr", "news", "uucp", "cron", "authpriv", "ftp", "", "", "",
    "", "local0", "local1", "local2", "local3", "local4", "local5", "local6", "local7",
];
const FACILITY_DEFAULT: u8 = 3;

type Parsed<T> = Result<T, BadOption>;

/// Where and how a log is shipped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Collector {
    pub kind: Kind,
    pub address: Address,
    pub protocol: Protocol,
    pub tls: Tls,
    /// The first and the longest delay between attempts.
    pub backoff: (Duration, Duration),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Protocol {
    Journald,
    Syslog { facility: u8, format: SyslogFormat },
    Fluentd { ack: bool, sub_second: bool },
    Gelf { compression: Compression, level: u32 },
    Loki(Loki),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SyslogFormat {
    /// RFC 3164 without the host name.
    Unix,
    Rfc3164,
    Rfc5424,
    Rfc5424Micro,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Compression {
    Gzip,
    Zlib,
    None,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loki {
    pub url: Sensitive<String>,
    pub proxy: Option<Sensitive<String>>,
    pub tenant: Option<String>,
    /// Names, and templates of their values.
    pub labels: Vec<(String, String)>,
    pub batch_bytes: usize,
    pub batch_wait: Duration,
    pub timeout: Duration,
}

/// Paths are on the node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tls {
    pub ca: Option<String>,
    /// The client's certificate and key.
    pub identity: Option<(String, String)>,
    pub skip_verify: bool,
}

impl Collector {
    /// `None` for a driver that ships nothing.
    pub fn of(driver: &LogDriver) -> Parsed<Option<Self>> {
        let Some(kind) = Kind::of(driver) else { return Ok(None) };
        if let Some((key, _)) = driver.options.iter().find(|(_, value)| value.len() > VALUE_BYTES_MAX) {
            return Err(BadOption::new(key, "must be at most 4 KiB long"));
        }
        let mut options = Options { driver, read: Vec::new(), tls: Tls::default(), backoff: BACKOFF_DEFAULT };
        let (address, protocol) = match kind {
            Kind::Journald => (Address::Unix(JOURNAL_SOCKET.to_owned()), Protocol::Journald),
            Kind::Syslog => syslog(&mut options)?,
            Kind::Fluentd => fluentd(&mut options)?,
            Kind::Gelf => gelf(&mut options)?,
            Kind::Loki => loki(&mut options)?,
        };
        options.finish(kind)?;
        Ok(Some(Self { kind, address, protocol, tls: options.tls, backoff: options.backoff }))
    }
}

/// Remembers which keys were asked for, so that all others can be rejected. An empty value is the default.
struct Options<'a> {
    driver: &'a LogDriver,
    read: Vec<&'static str>,
    tls: Tls,
    backoff: (Duration, Duration),
}

impl Options<'_> {
    fn get<T>(&mut self, key: &'static str, form: &str, parse: impl FnOnce(&str) -> Option<T>) -> Parsed<Option<T>> {
        self.read.push(key);
        let value = self.driver.options.get(key).filter(|value| !value.is_empty());
        value.map(|value| parse(value).ok_or_else(|| BadOption::new(key, format!("must be {form}")))).transpose()
    }

    fn require<T>(&mut self, key: &'static str, form: &str, parse: impl FnOnce(&str) -> Option<T>) -> Parsed<T> {
        self.get(key, form, parse)?.ok_or_else(|| BadOption::new(key, format!("is required: set it to {form}")))
    }

    fn flag(&mut self, key: &'static str) -> Parsed<bool> {
        let parse = |text: &str| match text {
            "1" | "t" | "T" | "true" | "True" | "TRUE" => Some(true),
            "0" | "f" | "F" | "false" | "False" | "FALSE" => Some(false),
            _ => None,
        };
        Ok(self.get(key, "true or false", parse)?.unwrap_or(false))
    }

    fn count(&mut self, key: &'static str) -> Parsed<Option<u32>> {
        self.get(key, "a whole number, such as 5", |text| text.parse().ok())
    }

    fn size(&mut self, key: &'static str) -> Parsed<Option<i64>> {
        self.get(key, "a size such as 1m", parse_size)
    }

    fn delay(&mut self, key: &'static str) -> Parsed<Option<Duration>> {
        let delay = self.get(key, "a duration such as 500ms or 10s", parse_duration)?;
        Ok(delay.map(|delay| delay.clamp(DELAY_MIN, DELAY_MAX)))
    }

    fn path(&mut self, key: &'static str) -> Parsed<Option<String>> {
        self.get(key, "the absolute path of a file on the node", |text| text.starts_with('/').then(|| text.to_owned()))
    }

    fn tls(&mut self, [ca, certificate, key, skip_verify]: [&'static str; 4]) -> Parsed<()> {
        let identity = match (self.path(certificate)?, self.path(key)?) {
            (Some(_), None) => return Err(BadOption::new(certificate, format!("must be set together with {key}"))),
            (None, Some(_)) => return Err(BadOption::new(key, format!("must be set together with {certificate}"))),
            (certificate, key) => certificate.zip(key),
        };
        self.tls = Tls { ca: self.path(ca)?, identity, skip_verify: self.flag(skip_verify)? };
        Ok(())
    }

    fn backoff(&mut self, first: Option<Duration>, longest: Option<Duration>) {
        let first = first.unwrap_or(BACKOFF_DEFAULT.0);
        let longest = longest.unwrap_or(BACKOFF_DEFAULT.1.max(first));
        self.backoff = (first.min(longest), longest);
    }

    fn refuse(&self, keys: &[&str], problem: &str) -> Parsed<()> {
        let given = keys.iter().find(|key| self.driver.options.contains_key(**key));
        given.map_or(Ok(()), |key| Err(BadOption::new(key, problem)))
    }

    /// Checks the options that all drivers have, and rejects unknown ones.
    fn finish(&mut self, kind: Kind) -> Parsed<()> {
        let own = self.read.len();
        self.get("mode", "blocking or non-blocking", |text| matches!(text, "blocking" | "non-blocking").then_some(()))?;
        self.size("max-buffer-size")?;
        self.flag("cache-disabled")?;
        self.flag("cache-compress")?;
        if let Some(tag) = self.driver.options.get("tag") {
            template("tag", tag)?;
        }
        let known = [&self.read[..own], &ATTRIBUTE_OPTIONS, &LOCAL_OPTIONS[..2]].concat();
        let is_known = |key: &str| known.contains(&key) || LOCAL_OPTIONS.contains(&key);
        match self.driver.options.keys().find(|key| !is_known(key)) {
            Some(key) => Err(BadOption::new(
                key,
                format!("is not an option of the log driver {}: use {}", kind.name(), known.join(", ")),
            )),
            None => Ok(()),
        }
    }
}

fn syslog(options: &mut Options<'_>) -> Parsed<(Address, Protocol)> {
    let form = "udp://HOST[:PORT], tcp://HOST[:PORT], tcp+tls://HOST[:PORT], unix:///PATH or unixgram:///PATH";
    let address = options.get("syslog-address", form, |text| {
        let (scheme, rest) = text.split_once("://")?;
        let with =
            |make: fn(String, u16) -> Address| host_and_port(rest, Some(514)).map(|(host, port)| make(host, port));
        match scheme {
            "udp" => with(Address::Udp),
            "tcp" => with(Address::Tcp),
            "tcp+tls" => with(Address::Tls),
            "unix" | "unixgram" => address::unix(rest),
            _ => None,
        }
    })?;
    let facility =
        options.get("syslog-facility", "a name such as daemon or local0, or a number from 0 to 23", |text| {
            let named = (0..).zip(FACILITIES).find_map(|(number, name)| (name == text).then_some(number));
            named.or_else(|| text.parse().ok().filter(|number| usize::from(*number) < FACILITIES.len()))
        })?;
    let format = options.get("syslog-format", "rfc3164, rfc5424 or rfc5424micro", |text| match text {
        "rfc3164" => Some(SyslogFormat::Rfc3164),
        "rfc5424" => Some(SyslogFormat::Rfc5424),
        "rfc5424micro" => Some(SyslogFormat::Rfc5424Micro),
        _ => None,
    })?;
    options.tls(["syslog-tls-ca-cert", "syslog-tls-cert", "syslog-tls-key", "syslog-tls-skip-verify"])?;
    let (facility, format) = (facility.unwrap_or(FACILITY_DEFAULT), format.unwrap_or(SyslogFormat::Unix));
    Ok((address.unwrap_or_else(|| Address::Unix(SYSLOG_SOCKET.to_owned())), Protocol::Syslog { facility, format }))
}

fn fluentd(options: &mut Options<'_>) -> Parsed<(Address, Protocol)> {
    const HOST: &str = "127.0.0.1";
    const PORT: u16 = 24224;
    let address = options.get("fluentd-address", "[tcp://]HOST[:PORT], tls://HOST[:PORT] or unix:///PATH", |text| {
        let (scheme, rest) = text.split_once("://").unwrap_or(("tcp", text));
        let host = if rest.is_empty() || rest.starts_with(':') { HOST } else { "" };
        let server = host_and_port(&format!("{host}{rest}"), Some(PORT));
        match scheme {
            "tcp" => server.map(|(host, port)| Address::Tcp(host, port)),
            "tls" => server.map(|(host, port)| Address::Tls(host, port)),
            "unix" => address::unix(rest),
            _ => None,
        }
    })?;
    let (ack, sub_second) = (options.flag("fluentd-request-ack")?, options.flag("fluentd-sub-second-precision")?);
    let wait = options.delay("fluentd-retry-wait")?;
    options.backoff(wait, None);
    // These tune Docker's buffer and when it gives up. Here the file is the buffer, and retries do not end.
    options.flag("fluentd-async")?;
    options.flag("fluentd-async-connect")?;
    options.delay("fluentd-async-reconnect-interval")?;
    options.size("fluentd-buffer-limit")?;
    options.count("fluentd-max-retries")?;
    options.delay("fluentd-write-timeout")?;
    Ok((address.unwrap_or_else(|| Address::Tcp(HOST.to_owned(), PORT)), Protocol::Fluentd { ack, sub_second }))
}

fn gelf(options: &mut Options<'_>) -> Parsed<(Address, Protocol)> {
    let address = options.require("gelf-address", "udp://HOST:PORT or tcp://HOST:PORT", |text| {
        let (scheme, rest) = text.split_once("://")?;
        let (host, port) = host_and_port(rest, None)?;
        match scheme {
            "udp" => Some(Address::Udp(host, port)),
            "tcp" => Some(Address::Tcp(host, port)),
            _ => None,
        }
    })?;
    let compression = options.get("gelf-compression-type", "gzip, zlib or none", |text| match text {
        "gzip" => Some(Compression::Gzip),
        "zlib" => Some(Compression::Zlib),
        "none" => Some(Compression::None),
        _ => None,
    })?;
    let level = options.get("gelf-compression-level", "from -1 to 9", |text| match text {
        "-1" => Some(6),
        text => text.parse().ok().filter(|level| *level <= 9),
    })?;
    options.count("gelf-tcp-max-reconnect")?;
    let wait = options.count("gelf-tcp-reconnect-delay")?;
    options.backoff(wait.map(|seconds| Duration::from_secs(seconds.into()).clamp(DELAY_MIN, DELAY_MAX)), None);
    let compression = if matches!(address, Address::Udp(..)) {
        options.refuse(&["gelf-tcp-max-reconnect", "gelf-tcp-reconnect-delay"], "needs a tcp:// address: remove it")?;
        compression.unwrap_or(Compression::Gzip)
    } else {
        options.refuse(&["gelf-compression-type", "gelf-compression-level"], "needs a udp:// address: remove it")?;
        Compression::None
    };
    Ok((address, Protocol::Gelf { compression, level: level.unwrap_or(1) }))
}

fn loki(options: &mut Options<'_>) -> Parsed<(Address, Protocol)> {
    options.refuse(
        &["loki-pipeline-stages", "loki-pipeline-stage-file", "loki-relabel-config"],
        "is not supported: parse lines in the query, or send them through Grafana Alloy",
    )?;
    options.refuse(&["loki-tls-server-name"], "is not supported: use the certificate's name in loki-url")?;
    let url = |text: &str| Some((address::http(text)?, Sensitive::new(text.to_owned())));
    let form = "http[s]://[USER:PASSWORD@]HOST[:PORT]/loki/api/v1/push, with the password percent-encoded";
    let (address, push) = options.require("loki-url", form, url)?;
    let proxy = options.get("loki-proxy-url", "http[s]://[USER:PASSWORD@]HOST[:PORT]", url)?;
    let form = "NAME=VALUE pairs separated by commas, with letters, digits and _ in the names";
    let labels = options.get("loki-external-labels", form, |text| text.split(',').map(loki_label).collect())?;
    let labels: Vec<_> = labels.unwrap_or_else(|| vec![("container_name".to_owned(), "{{.Name}}".to_owned())]);
    labels.iter().try_for_each(|(_, value)| template("loki-external-labels", value).map(drop))?;
    let tenant = options.get("loki-tenant-id", "printable ASCII without spaces", |text| {
        text.bytes().all(|byte| byte.is_ascii_graphic()).then(|| text.to_owned())
    })?;
    let loki = Loki {
        url: push,
        proxy: proxy.map(|(_, url)| url),
        tenant,
        labels,
        batch_bytes: options.count("loki-batch-size")?.map_or(1 << 20, |bytes| bytes as usize),
        batch_wait: options.delay("loki-batch-wait")?.unwrap_or(Duration::from_secs(1)),
        timeout: options.delay("loki-timeout")?.unwrap_or(Duration::from_secs(10)),
    };
    let (first, longest) = (options.delay("loki-min-backoff")?, options.delay("loki-max-backoff")?);
    options.backoff(first, longest);
    options.tls(["loki-tls-ca-file", "loki-tls-cert-file", "loki-tls-key-file", "loki-tls-insecure-skip-verify"])?;
    options.count("loki-retries")?;
    options.flag("no-file")?;
    options.flag("keep-file")?;
    Ok((address, Protocol::Loki(loki)))
}

fn loki_label(pair: &str) -> Option<(String, String)> {
    let (name, value) = pair.trim().split_once('=')?;
    let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    (is_plain && name.starts_with(|c: char| !c.is_ascii_digit())).then(|| (name.to_owned(), value.to_owned()))
}
