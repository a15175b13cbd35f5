//! Messages in each driver's format, with the fields that Docker's drivers send.

use flate2::write::{GzEncoder, ZlibEncoder};
use rmp::encode as msgpack;
use runtime::container::{LogEntry, LogPart, Output};
use std::io::{self, Write};
use swarm_core::logging::{Address, BadOption, Collector, Compression, Container, Protocol, SyslogFormat};
use swarm_core::model::{Labels, LogDriver};
use time::format_description::well_known::Rfc3339;
use time::{OffsetDateTime, UtcOffset};

const SEVERITY_ERR: u8 = 3;
const SEVERITY_INFO: u8 = 6;
/// A GELF datagram, with the 12 bytes of a chunk's header.
const GELF_DATAGRAM_BYTES: usize = 1420;
const GELF_CHUNK_BYTES: usize = GELF_DATAGRAM_BYTES - 12;
const GELF_CHUNKS_MAX: u8 = 128;
/// Container labels that Loki gets without being asked, and their names there.
const LOKI_LABELS: [(&str, &str); 4] = [
    ("com.docker.swarm.service.name", "swarm_service"),
    ("com.docker.stack.namespace", "swarm_stack"),
    ("com.docker.compose.service", "compose_service"),
    ("com.docker.compose.project", "compose_project"),
];

/// How the lines of one container are sent.
pub(super) struct Format {
    pub collector: Collector,
    pub name: String,
    /// What every message has.
    pub fields: Labels,
    id: String,
    tag: String,
    hostname: String,
}

impl Format {
    /// `None` if the driver ships nothing.
    pub fn new(driver: &LogDriver, container: &Container, created_ns: i64) -> Result<Option<Self>, BadOption> {
        let Some(collector) = Collector::of(driver)? else { return Ok(None) };
        let Container { id, name, hostname, .. } = container;
        let tag = container.tag(driver)?;
        let mut fields = Labels::new();
        let mut add = |pairs: &[(&str, &str)]| {
            fields.extend(pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())));
        };
        let key_of: fn(&str) -> String = match &collector.protocol {
            Protocol::Journald => {
                add(&[("CONTAINER_ID", container.short_id()), ("CONTAINER_ID_FULL", id), ("CONTAINER_NAME", name)]);
                add(&[("CONTAINER_TAG", &tag), ("SYSLOG_IDENTIFIER", &tag), ("IMAGE_NAME", &container.image_name)]);
                add(&[("CONTAINER_LOG_EPOCH", id)]);
                |key| identifier(key).trim_start_matches('_').to_ascii_uppercase()
            }
            Protocol::Syslog { .. } => |_| String::new(),
            Protocol::Fluentd { .. } => {
                add(&[("container_id", id), ("container_name", &format!("/{name}"))]);
                str::to_owned
            }
            Protocol::Gelf { .. } => {
                add(&[("_container_id", id), ("_container_name", name), ("_tag", &tag)]);
                add(&[("_image_id", &container.image_id), ("_image_name", &container.image_name)]);
                add(&[("_command", &container.command.join(" ")), ("_created", &rfc3339(created_ns.unsigned_abs()))]);
                |key| format!("_{}", key.strip_prefix('_').unwrap_or(key))
            }
            Protocol::Loki(loki) => {
                add(&[("host", hostname)]);
                for (label, template) in &loki.labels {
                    add(&[(label, &container.expand("loki-external-labels", template)?)]);
                }
                for (key, label) in LOKI_LABELS {
                    container.labels.get(key).into_iter().for_each(|value| add(&[(label, value)]));
                }
                |key| format!("{}{}", if key.starts_with(char::is_numeric) { "_" } else { "" }, identifier(key))
            }
        };
        let attributes = container.attributes(driver)?.into_iter().map(|(key, value)| (key_of(&key), value));
        fields.extend(attributes.filter(|(key, _)| !key.is_empty()));
        Ok(Some(Self { collector, name: name.clone(), fields, id: id.clone(), tag, hostname: hostname.clone() }))
    }

    pub fn is_acknowledged(&self) -> bool {
        matches!(self.collector.protocol, Protocol::Fluentd { ack: true, .. })
    }

    /// What Fluentd acknowledges an entry with.
    pub fn chunk(&self, entry: &LogEntry) -> String {
        format!("{:.16}{:016x}", self.id, entry.position.number)
    }

    /// The same for all parts of a line, also when they are sent again.
    fn partial_id(&self, part: LogPart) -> String {
        format!("{:.48}{:016x}", self.id, part.first)
    }

    /// Appends the entry's message, framed for a stream. As in Docker, syslog and GELF get no empty lines.
    pub fn encode(&self, entry: &LogEntry, out: &mut Vec<u8>) -> io::Result<()> {
        match self.collector.protocol {
            Protocol::Syslog { .. } | Protocol::Gelf { .. } if entry.text.is_empty() => Ok(()),
            Protocol::Syslog { facility, format } => self.syslog(entry, facility, format, out),
            Protocol::Gelf { .. } => self.gelf(entry, out),
            Protocol::Journald => self.journald(entry, out),
            Protocol::Fluentd { sub_second, .. } => self.fluentd(entry, sub_second, out),
            Protocol::Loki(_) => Err(io::ErrorKind::Unsupported.into()),
        }
    }

    /// The datagrams of one encoded message; `None` if it is too large.
    pub fn datagrams(&self, message: Vec<u8>) -> io::Result<Option<Vec<Vec<u8>>>> {
        let message = match self.collector.protocol {
            _ if message.is_empty() => return Ok(Some(Vec::new())),
            Protocol::Gelf { compression, level } => compress(message, compression, level)?,
            _ => return Ok(Some(vec![message])),
        };
        if message.len() <= GELF_DATAGRAM_BYTES {
            return Ok(Some(vec![message]));
        }
        let (chunks, id) = (message.chunks(GELF_CHUNK_BYTES), rand::random::<[u8; 8]>());
        let count = u8::try_from(chunks.len()).ok().filter(|count| *count <= GELF_CHUNKS_MAX);
        let chunk = |count, index, bytes: &[u8]| [&[0x1e, 0x0f][..], &id, &[index, count], bytes].concat();
        Ok(count.map(|count| (0..count).zip(chunks).map(|(index, bytes)| chunk(count, index, bytes)).collect()))
    }

    fn syslog(&self, entry: &LogEntry, facility: u8, format: SyslogFormat, out: &mut Vec<u8>) -> io::Result<()> {
        let Self { tag, hostname, .. } = self;
        let (priority, pid, time) = (facility * 8 + severity(entry), std::process::id(), local(entry.position.time_ns));
        let (month, day) = (time.month(), time.day());
        let clock = format!("{:02}:{:02}:{:02}", time.hour(), time.minute(), time.second());
        let header = match format {
            SyslogFormat::Unix => format!("{:.3} {day:2} {clock} {tag}[{pid}]:", month.to_string()),
            SyslogFormat::Rfc3164 => format!("{:.3} {day:2} {clock} {hostname} {tag}[{pid}]:", month.to_string()),
            SyslogFormat::Rfc5424 | SyslogFormat::Rfc5424Micro => {
                let fraction = (format == SyslogFormat::Rfc5424Micro).then(|| format!(".{:06}", time.microsecond()));
                let zone = match time.offset().whole_minutes() {
                    0 => "Z".to_owned(),
                    east => {
                        format!("{}{:02}:{:02}", if east < 0 { '-' } else { '+' }, east.abs() / 60, east.abs() % 60)
                    }
                };
                let stamp = format!("{}T{clock}{}{zone}", time.date(), fraction.unwrap_or_default());
                // Spaces separate the fields.
                let tag = tag.replace(|c: char| !c.is_ascii_graphic(), "_");
                format!("1 {stamp} {hostname} {tag} {pid} {tag} -")
            }
        };
        let message = format!("<{priority}>{header} {}\n", entry.text);
        // RFC 5425.
        if matches!(self.collector.address, Address::Tls(..))
            && matches!(format, SyslogFormat::Rfc5424 | SyslogFormat::Rfc5424Micro)
        {
            write!(out, "{} ", message.len())?;
        }
        out.write_all(message.as_bytes())
    }

    fn gelf(&self, entry: &LogEntry, out: &mut Vec<u8>) -> io::Result<()> {
        out.write_all(br#"{"version":"1.1","host":"#)?;
        serde_json::to_writer(&mut *out, &self.hostname)?;
        out.write_all(br#","short_message":"#)?;
        serde_json::to_writer(&mut *out, &entry.text)?;
        let ms = entry.position.time_ns / 1_000_000;
        write!(out, r#","timestamp":{}.{:03},"level":{},"#, ms / 1000, ms % 1000, severity(entry))?;
        // The fields continue the same object.
        out.write_all(&serde_json::to_vec(&self.fields)?[1..])?;
        if !matches!(self.collector.address, Address::Udp(..)) {
            out.push(0);
        }
        Ok(())
    }

    /// The journal's native protocol.
    fn journald(&self, entry: &LogEntry, out: &mut Vec<u8>) -> io::Result<()> {
        let mut field = |name: &str, value: &str| match value.contains('\n') {
            true => out.write_all(
                &[name.as_bytes(), b"\n", &(value.len() as u64).to_le_bytes(), value.as_bytes(), b"\n"].concat(),
            ),
            false => writeln!(out, "{name}={value}"),
        };
        field("PRIORITY", &severity(entry).to_string())?;
        field("MESSAGE", &entry.text)?;
        field("SYSLOG_TIMESTAMP", &rfc3339(entry.position.time_ns))?;
        field("CONTAINER_LOG_ORDINAL", &entry.position.number.to_string())?;
        if let Some(part) = entry.part {
            field("CONTAINER_PARTIAL_ID", &self.partial_id(part))?;
            field("CONTAINER_PARTIAL_ORDINAL", &part.ordinal.to_string())?;
            field("CONTAINER_PARTIAL_LAST", &part.last.to_string())?;
            if !part.last {
                field("CONTAINER_PARTIAL_MESSAGE", "true")?;
            }
        }
        self.fields.iter().try_for_each(|(name, value)| field(name, value))
    }

    /// The forward protocol's message mode: `[tag, time, record, options]`.
    fn fluentd(&self, entry: &LogEntry, sub_second: bool, out: &mut Vec<u8>) -> io::Result<()> {
        let source = if entry.stream == Output::Stderr { "stderr" } else { "stdout" };
        let mut record =
            Labels::from([("log".to_owned(), entry.text.clone()), ("source".to_owned(), source.to_owned())]);
        record.extend(self.fields.clone());
        if let Some(part) = entry.part {
            let partial = [
                ("partial_message", "true".to_owned()),
                ("partial_id", self.partial_id(part)),
                ("partial_ordinal", part.ordinal.to_string()),
                ("partial_last", part.last.to_string()),
            ];
            record.extend(partial.map(|(key, value)| (key.to_owned(), value)));
        }
        let options = self.is_acknowledged().then(|| ("chunk".to_owned(), self.chunk(entry)));
        let (seconds, nanos) = (entry.position.time_ns / 1_000_000_000, entry.position.time_ns % 1_000_000_000);
        msgpack::write_array_len(out, 4)?;
        msgpack::write_str(out, &self.tag)?;
        if sub_second {
            // EventTime: 32 bits each.
            msgpack::write_ext_meta(out, 8, 0)?;
            out.write_all(&((seconds << 32) | nanos).to_be_bytes())?;
        } else {
            msgpack::write_uint(out, seconds)?;
        }
        for map in [record, Labels::from_iter(options)] {
            msgpack::write_map_len(out, map.len() as u32)?;
            map.iter().flat_map(|(key, value)| [key, value]).try_for_each(|text| msgpack::write_str(out, text))?;
        }
        Ok(())
    }
}

fn compress(message: Vec<u8>, compression: Compression, level: u32) -> io::Result<Vec<u8>> {
    let level = flate2::Compression::new(level);
    match compression {
        Compression::None => Ok(message),
        Compression::Gzip => {
            let mut encoder = GzEncoder::new(Vec::new(), level);
            encoder.write_all(&message).and_then(|()| encoder.finish())
        }
        Compression::Zlib => {
            let mut encoder = ZlibEncoder::new(Vec::new(), level);
            encoder.write_all(&message).and_then(|()| encoder.finish())
        }
    }
}

fn identifier(key: &str) -> String {
    key.replace(|c: char| !c.is_ascii_alphanumeric(), "_")
}

fn severity(entry: &LogEntry) -> u8 {
    if entry.stream == Output::Stderr { SEVERITY_ERR } else { SEVERITY_INFO }
}

fn utc(ns: u64) -> OffsetDateTime {
    OffsetDateTime::from_unix_timestamp_nanos(ns.into()).unwrap_or(OffsetDateTime::UNIX_EPOCH)
}

fn rfc3339(ns: u64) -> String {
    utc(ns).format(&Rfc3339).unwrap_or_default()
}

/// In the host's time zone: RFC 3164 timestamps have none, and are read as local time.
fn local(ns: u64) -> OffsetDateTime {
    let time = utc(ns);
    let mut parts = std::mem::MaybeUninit::<libc::tm>::uninit();
    // SAFETY: both pointers are valid for the call, which returns null or the initialised `parts`.
    let parts = unsafe { libc::localtime_r(&time.unix_timestamp(), parts.as_mut_ptr()).as_ref() };
    let offset = parts.and_then(|parts| UtcOffset::from_whole_seconds(parts.tm_gmtoff.try_into().ok()?).ok());
    time.to_offset(offset.unwrap_or(UtcOffset::UTC))
}
