//! Settings of a container's interface on one network: the parts of API `EndpointSettings` beside names and addresses.

use crate::warning::{Warning, WarningCode};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Endpoint driver option: the name of the interface in the container.
pub const IFNAME_OPTION: &str = "com.docker.network.endpoint.ifname";
/// Endpoint driver option: `net.ipv4.conf.IFNAME.forwarding=1,...`.
pub const SYSCTLS_OPTION: &str = "com.docker.network.endpoint.sysctls";
/// Endpoint driver option: the MAC address. The API of services has no field for one.
pub const MAC_OPTION: &str = "com.docker.network.endpoint.macaddress";
/// `IFNAMSIZ` without the terminator.
const IFNAME_BYTES_MAX: usize = 15;

/// What a container asks of its interface on one network. Only the container's own host needs it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct InterfaceConfig {
    /// As it was given; empty: derived from the IP address.
    pub mac_address: String,
    pub driver_options: BTreeMap<String, String>,
    /// `NAME[:ALIAS]`, as they were given: DNS aliases that only this container sees.
    pub links: Vec<String>,
    /// The network with the highest has the default route.
    pub gateway_priority: i64,
}

/// An invalid [`InterfaceConfig`]. The messages that Docker has too are in its words.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadInterface {
    #[error("invalid MAC address {0}: use a unicast address such as 02:42:ac:11:00:02")]
    Mac(String),
    #[error(
        "invalid interface name \"{0}\": use 1 to {IFNAME_BYTES_MAX} letters, digits, '-', '_' or '.', and not lo, all \
         or default"
    )]
    Name(String),
    #[error("interface name {0} is given for two networks: use another name for one of them")]
    NameTwice(String),
    #[error(
        "unrecognised network interface sysctl '{0}'; represent 'net.X.Y.ethN.Z=V' as 'net.X.Y.IFNAME.Z=V', 'X' must be \
         'ipv4', 'ipv6' or 'mpls'"
    )]
    Sysctl(String),
    #[error("bad format for links: {0}: use NAME or NAME:ALIAS")]
    Link(String),
}

impl InterfaceConfig {
    /// That of a service's tasks.
    pub fn of_options(driver_options: &BTreeMap<String, String>) -> Self {
        Self { driver_options: driver_options.clone(), ..Self::default() }
    }

    fn mac_text(&self) -> Option<&String> {
        Some(&self.mac_address).filter(|text| !text.is_empty()).or(self.driver_options.get(MAC_OPTION))
    }

    /// The MAC address that was asked for.
    pub fn mac(&self) -> Option<[u8; 6]> {
        parse_mac(self.mac_text()?)
    }

    /// The interface name that was asked for.
    pub fn name(&self) -> Option<&str> {
        self.driver_options.get(IFNAME_OPTION).map(String::as_str).filter(|name| !name.is_empty())
    }

    fn sysctl_texts(&self) -> impl Iterator<Item = &str> {
        self.driver_options.get(SYSCTLS_OPTION).into_iter().flat_map(|list| list.split(','))
    }

    /// Paths below `/proc/sys/net`, for the interface `name`, and their values.
    pub fn sysctls(&self, name: &str) -> Vec<(String, &str)> {
        self.sysctl_texts().filter_map(|text| parse_sysctl(text, name)).collect()
    }

    /// Warnings about the driver options that have no effect. Docker's drivers ignore them too.
    pub fn warnings(&self) -> impl Iterator<Item = Warning> {
        let known = [IFNAME_OPTION, SYSCTLS_OPTION, MAC_OPTION];
        let unknown = self.driver_options.keys().filter(move |key| !known.contains(&key.as_str()));
        unknown.map(move |key| {
            WarningCode::SettingIgnored
                .with(format!("DriverOpts.{key}: ignored; supported options are {}", known.join(", ")))
        })
    }

    pub fn check(&self) -> Result<(), BadInterface> {
        if let Some(text) = self.mac_text().filter(|text| parse_mac(text).is_none()) {
            return Err(BadInterface::Mac(text.clone()));
        }
        if let Some(name) = self.name().filter(|name| !is_interface_name(name)) {
            return Err(BadInterface::Name(name.to_owned()));
        }
        if let Some(text) = self.sysctl_texts().find(|text| parse_sysctl(text, "").is_none()) {
            return Err(BadInterface::Sysctl(text.to_owned()));
        }
        self.links.iter().try_for_each(|link| parse_link(link).map(drop))
    }

    /// Checks all interfaces of one container. An error comes with the index of the interface.
    pub fn check_all<'a>(all: impl IntoIterator<Item = &'a Self>) -> Result<(), (usize, BadInterface)> {
        let mut names = BTreeSet::new();
        for (at, one) in all.into_iter().enumerate() {
            one.check().map_err(|error| (at, error))?;
            if let Some(name) = one.name().filter(|name| !names.insert(*name)) {
                return Err((at, BadInterface::NameTwice(name.to_owned())));
            }
        }
        Ok(())
    }
}

/// `all` and `default` name the settings of every interface in `/proc/sys/net`.
fn is_interface_name(name: &str) -> bool {
    name.len() <= IFNAME_BYTES_MAX
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
        && !matches!(name, "." | ".." | "lo" | "all" | "default")
}

/// A unicast address as `02:42:ac:11:00:02`, `02-42-ac-11-00-02` or `0242.ac11.0002`.
pub fn parse_mac(text: &str) -> Option<[u8; 6]> {
    let is_grouped = |(separator, digits)| text.split(separator).all(|group: &str| group.len() == digits);
    let (separator, _) = [(':', 2), ('-', 2), ('.', 4)].into_iter().find(|form: &(char, usize)| is_grouped(*form))?;
    let digits = text.replace(separator, "");
    let is_hex = digits.len() == 12 && digits.bytes().all(|byte| byte.is_ascii_hexdigit());
    let [_, _, mac @ ..] = u64::from_str_radix(&digits, 16).ok().filter(|_| is_hex)?.to_be_bytes();
    (mac != [0; 6] && mac[0] & 1 == 0).then_some(mac)
}

fn parse_sysctl<'a>(text: &'a str, interface: &str) -> Option<(String, &'a str)> {
    let (key, value) = text.split_once('=')?;
    let is_word = |word: &str| !word.is_empty() && word.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'_');
    match key.split('.').collect::<Vec<_>>()[..] {
        // Docker's CLI sends it in lower case.
        ["net", protocol @ ("ipv4" | "ipv6" | "mpls"), group, "IFNAME" | "ifname", name]
            if is_word(group) && is_word(name) =>
        {
            Some((format!("{protocol}/{group}/{interface}/{name}"), value))
        }
        _ => None,
    }
}

/// The container and the alias of `NAME`, `NAME:ALIAS`, or `/NAME:/PARENT/ALIAS`, which is how inspect shows a link.
pub fn parse_link(text: &str) -> Result<(&str, &str), BadInterface> {
    let (name, alias) = text.split_once(':').unwrap_or((text, text));
    let (name, alias) = match name.strip_prefix('/') {
        Some(name) => (name, alias.rsplit('/').next().unwrap_or(alias)),
        None => (name, alias),
    };
    // Both go into /etc/hosts, and the alias into names of environment variables.
    let is_name = |word: &str| !word.is_empty() && word.bytes().all(|b| b.is_ascii_graphic() && !b":=#".contains(&b));
    if is_name(name) && is_name(alias) { Ok((name, alias)) } else { Err(BadInterface::Link(text.to_owned())) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(key: &str, value: &str) -> InterfaceConfig {
        InterfaceConfig::of_options(&[(key.to_owned(), value.to_owned())].into())
    }

    #[test]
    fn a_mac_address_is_unicast_and_in_one_of_three_forms() {
        for text in ["02:AA:00:00:00:0f", "02-aa-00-00-00-0f", "02aa.0000.000f"] {
            assert_eq!(with(MAC_OPTION, text).mac(), Some([2, 0xaa, 0, 0, 0, 0xf]), "{text}");
        }
        for text in
            ["", "02:aa:00:00:00", "03:aa:00:00:00:01", "00:00:00:00:00:00", "+2:aa:00:00:00:01", "02aa0000000f"]
        {
            assert_eq!(with(MAC_OPTION, text).check(), Err(BadInterface::Mac(text.to_owned())));
        }
    }

    #[test]
    fn sysctls_stay_within_the_interface() {
        let config = with(SYSCTLS_OPTION, "net.ipv4.conf.IFNAME.forwarding=1,net.ipv6.neigh.ifname.app_solicit=2");
        let paths = [("ipv4/conf/a.1/forwarding".to_owned(), "1"), ("ipv6/neigh/a.1/app_solicit".to_owned(), "2")];
        assert_eq!((config.check(), config.sysctls("a.1")), (Ok(()), paths.to_vec()));
        for text in
            ["net.ipv4.conf.eth0.tag=1", "net.ipv4.conf.IFNAME.tag", "net.ipv4./.IFNAME.a/b=1", "vm.a.b.IFNAME.c=1"]
        {
            assert_eq!(with(SYSCTLS_OPTION, text).check(), Err(BadInterface::Sysctl(text.to_owned())));
        }
    }

    #[test]
    fn interface_names_are_valid_and_differ() {
        for name in ["a/b", "..", "lo", "all", "a b", "eth%d", "sixteen-letters-"] {
            assert_eq!(with(IFNAME_OPTION, name).check(), Err(BadInterface::Name(name.to_owned())));
        }
        let (lan, plain) = (with(IFNAME_OPTION, "lan"), with("mtu", "1400"));
        assert_eq!(InterfaceConfig::check_all([&lan, &plain, &plain]), Ok(()));
        assert_eq!(
            InterfaceConfig::check_all([&lan, &plain, &lan]),
            Err((2, BadInterface::NameTwice("lan".to_owned())))
        );
        assert_eq!([lan.warnings().count(), plain.warnings().count()], [0, 1]);
    }

    #[test]
    fn links_are_read_as_given_and_as_inspected() {
        let read = ["db", "db:sql", "/db:/web/sql", "/db"].map(|text| parse_link(text).ok());
        assert_eq!(read, [Some(("db", "db")), Some(("db", "sql")), Some(("db", "sql")), Some(("db", "db"))]);
        for text in ["", "a:b:c", "db:", "db:a\nb", "db:a=b"] {
            assert_eq!(parse_link(text), Err(BadInterface::Link(text.to_owned())));
        }
    }
}
