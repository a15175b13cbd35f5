//! Command-line options of `swarm daemon`.

use super::listener::{Address, Group, Reception};
use clap::parser::ValueSource;
use clap::{ArgMatches, Args, Command, FromArgMatches};
use cli::client::endpoint::DEFAULT_HOST;
use cli::tls;
use runtime::image::RegistrySettings;
use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU16;
use std::path::PathBuf;
use std::sync::Arc;
use swarm_core::image::Policy;
use swarm_core::model::{LogDriver, Resources};
use swarm_core::spec::{log_driver, log_values};

pub(super) const DATA_DIR: &str = "/var/lib/swarm";

/// Arguments of the daemon.
#[derive(Clone, Debug, Args)]
pub struct DaemonArgs {
    // First, because clap removes each value from the matches as it fills a field.
    #[command(flatten)]
    pub(super) explicit: Explicit,
    /// Configuration file; flags override it [default: /etc/swarm/daemon.json, if it exists]
    #[arg(long, value_name = "FILE", env = "SWARM_CONFIG_FILE")]
    pub config_file: Option<PathBuf>,
    /// Check the configuration and exit
    #[arg(long, conflicts_with_all = ["stop_containers", "cleanup"])]
    pub validate: bool,
    /// Check the configuration, print this binary's version and feature level as JSON, and exit
    #[arg(long, hide = true, conflicts_with_all = ["validate", "stop_containers", "cleanup"])]
    pub self_check: bool,
    /// Stop all containers gracefully and exit; no daemon may be running
    #[arg(long, conflicts_with = "cleanup")]
    pub stop_containers: bool,
    /// Run only until the volumes that have a standby are handed over, and then stop all containers
    #[arg(long, hide = true, conflicts_with_all = ["validate", "stop_containers", "cleanup"])]
    pub hand_over: bool,
    /// Stop all containers, remove their firewall rules, interfaces, mounts and cgroups, and exit; keeps the data
    /// directory; no daemon may be running
    #[arg(long)]
    pub cleanup: bool,
    /// Directory for persistent state
    #[arg(long, value_name = "DIR", default_value = DATA_DIR, env = "SWARM_DATA_DIR")]
    pub data_dir: PathBuf,
    /// Directory for runtime files, which do not survive a reboot
    #[arg(long, value_name = "DIR", default_value = "/run/swarm", env = "SWARM_RUN_DIR")]
    pub run_dir: PathBuf,
    /// Address to serve the API on: unix://PATH, tcp://HOST:PORT or fd:// (repeatable)
    #[arg(short = 'H', long = "host", value_name = "ADDRESS", default_value = DEFAULT_HOST)]
    pub hosts: Vec<String>,
    /// Group whose members may use the Unix socket [default: swarm, if that group exists]
    #[arg(short = 'G', long, value_name = "GROUP")]
    pub group: Option<String>,
    #[command(flatten)]
    pub tls: TlsArgs,
    /// Serve this node's Prometheus metrics at this address, over plain HTTP and without authentication
    #[arg(long, value_name = "HOST:PORT")]
    pub metrics_addr: Option<String>,
    /// Allow unverified HTTPS and plain HTTP for this registry or subnet (repeatable)
    #[arg(long = "insecure-registry", value_name = "HOST[:PORT]|CIDR")]
    pub insecure_registries: Vec<String>,
    /// Try this mirror before Docker Hub (repeatable)
    #[arg(long = "registry-mirror", value_name = "URL")]
    pub registry_mirrors: Vec<String>,
    /// Remove unused images when their disk is this full, in percent; 100 turns it off
    #[arg(long, value_name = "PERCENT", default_value_t = Policy::default().high)]
    pub image_gc_high_threshold: u8,
    /// Stop removing unused images when their disk is this full, in percent [default: 10 below the high threshold]
    #[arg(long, value_name = "PERCENT")]
    pub image_gc_low_threshold: Option<u8>,
    /// Keep images that were used within this time
    #[arg(long, value_name = "DURATION", default_value = "1h")]
    pub image_gc_min_age: String,
    /// Set an engine label on this node (repeatable)
    #[arg(long = "label", value_name = "KEY=VALUE")]
    pub labels: Vec<String>,
    /// The most tasks that this node takes
    #[arg(long, value_name = "N", default_value = "1000")]
    pub max_tasks: std::num::NonZeroU32,
    /// Add an OCI runtime with the command line of runc (repeatable)
    #[arg(long = "add-runtime", value_name = "NAME=PATH", value_parser = super::runtimes::parse)]
    pub runtimes: Vec<(String, runtime::spec::OciRuntime)>,
    /// Advertise a generic resource of this node, KIND=AMOUNT or KIND=NAME (repeatable)
    #[arg(long = "node-generic-resource", value_name = "KIND=VALUE")]
    pub generic_resources: Vec<String>,
    /// Number of threads that encrypt and forward overlay traffic [default: half the cores, from 2 to 8; 1 on a single
    /// core]
    #[arg(long, value_name = "N", env = "SWARM_DATA_PATH_SHARDS", value_parser = clap::value_parser!(u8).range(1..=i64::from(overlay::SHARDS_MAX)))]
    pub data_path_shards: Option<u8>,
    /// Disable BIG TCP (GSO packets over 64 KiB) from containers: slower, but each network gets its own queue to other
    /// hosts
    #[arg(long, env = "SWARM_NO_BIG_TSO")]
    pub no_big_tso: bool,
    /// Host user and group IDs for containers with userns_mode auto, each of which takes 65536
    #[arg(long, value_name = "FIRST:COUNT", default_value_t)]
    pub userns_pool: runtime::userns::Pool,
    /// Shell command that "swarm node maintain" runs on this node, as root, once it is drained
    #[arg(long, value_name = "COMMAND")]
    pub maintenance_command: Option<String>,
    /// Let administrators of the cluster replace this host's swarm binary with "swarm upgrade"
    #[arg(long)]
    pub allow_upgrade: bool,
    /// Default log driver for containers
    #[arg(long, value_name = "DRIVER")]
    pub log_driver: Option<String>,
    /// Set an option of the default log driver (repeatable)
    #[arg(long = "log-opt", value_name = "KEY=VALUE")]
    pub log_opts: Vec<String>,
    /// Log level: error, warn, info, debug or trace
    #[arg(short = 'l', long = "log-level", default_value = "info", env = "SWARM_LOG")]
    pub log_level: String,
    /// Log format
    #[arg(long = "log-format", default_value = "text", value_parser = ["text", "json"])]
    pub log_format: String,
}

/// How the API is served over TCP: always with TLS, and to those alone who show who they are.
#[derive(Clone, Debug, Args)]
pub struct TlsArgs {
    /// Give full API access over TCP to clients with a certificate from this CA [default: the cluster's CA, with access
    /// tokens]
    #[arg(long, value_name = "FILE", requires_all = ["tlscert", "tlskey"])]
    pub tlscacert: Option<PathBuf>,
    /// Server certificate for the TCP listener
    #[arg(long, value_name = "FILE", requires_all = ["tlscacert", "tlskey"])]
    pub tlscert: Option<PathBuf>,
    /// Private key of the server certificate
    #[arg(long, value_name = "FILE", requires_all = ["tlscacert", "tlscert"])]
    pub tlskey: Option<PathBuf>,
    /// Additional DNS name or IP address for the server certificate that the cluster issues (repeatable)
    #[arg(long = "tls-san", value_name = "NAME", conflicts_with = "tlscert")]
    pub names: Vec<String>,
    /// Accepted for compatibility with dockerd; client verification cannot be turned off
    #[arg(long, hide = true)]
    pub tlsverify: bool,
}

impl TlsArgs {
    /// The operator's settings; `None` where the cluster makes them.
    pub(super) fn given(&self) -> Result<Option<Reception>, String> {
        let (Some(ca), Some(certificate), Some(key)) = (&self.tlscacert, &self.tlscert, &self.tlskey) else {
            return Ok(None);
        };
        let own = tls::Pair { certificate: certificate.clone(), key: key.clone() };
        let tls = tls::server(ca, &own).map_err(|error| error.to_string())?;
        let chain = tls::certificates(certificate).map_err(|error| error.to_string())?;
        Ok(Some(Reception {
            tls: Arc::new(tls),
            operators_own: true,
            names: super::listener::Names::Certificate(chain.into()),
        }))
    }
}

impl DaemonArgs {
    pub(super) fn addresses(&self) -> Result<Vec<Address>, String> {
        self.hosts.iter().map(|text| Address::parse(text)).collect()
    }

    /// An empty address turns the listener off, as in dockerd.
    pub(super) fn metrics_address(&self) -> Result<Option<&str>, String> {
        let Some(address) = self.metrics_addr.as_deref().filter(|address| !address.is_empty()) else { return Ok(None) };
        match address.rsplit_once(':') {
            Some((host, port)) if !host.contains('/') && port.parse::<NonZeroU16>().is_ok() => Ok(Some(address)),
            Some(_) | None => {
                Err(format!("metrics-addr: invalid address {address:?}: use HOST:PORT, such as 127.0.0.1:9323"))
            }
        }
    }

    pub(super) fn engine_labels(&self) -> Result<BTreeMap<String, String>, String> {
        let one = |label: &String| match label.split_once('=') {
            Some((key, value)) if !key.is_empty() => Ok((key.to_owned(), value.to_owned())),
            Some(_) | None => Err(format!("--label {label} is not KEY=VALUE")),
        };
        let command = self.maintenance_command().map(|_| format!("{}=true", swarm_core::maintenance::LABEL_COMMAND));
        self.labels.iter().chain(&command).map(one).collect()
    }

    /// A blank command is none.
    pub(super) fn maintenance_command(&self) -> Option<&str> {
        self.maintenance_command.as_deref().filter(|command| !command.trim().is_empty())
    }

    pub(super) fn add_generic_resources(&self, resources: &mut Resources) -> Result<(), String> {
        let add =
            |text: &String| resources.add_generic(text).map_err(|error| format!("--node-generic-resource: {error}"));
        self.generic_resources.iter().try_for_each(add)
    }

    pub(super) fn registries(&self) -> Result<RegistrySettings, String> {
        RegistrySettings::lenient(&self.insecure_registries, &self.registry_mirrors).map_err(|error| error.to_string())
    }

    pub(super) fn gc_policy(&self) -> Result<Policy, String> {
        let high = self.image_gc_high_threshold;
        let low = self.image_gc_low_threshold.unwrap_or(high.saturating_sub(10));
        if low >= high || high > 100 {
            return Err(format!(
                "image-gc-high-threshold ({high}) must be from 1 to 100, and above image-gc-low-threshold ({low})"
            ));
        }
        let min_age = swarm_core::units::parse_duration(&self.image_gc_min_age);
        Ok(Policy { high, low, min_age: min_age.ok_or("image-gc-min-age must be a duration such as 30m or 24h")? })
    }

    pub(super) fn default_log_driver(&self) -> Result<LogDriver, String> {
        let pair = |option: &String| option.split_once('=').map(|(key, value)| (key.to_owned(), value.to_owned()));
        let options = self.log_opts.iter().map(pair).collect::<Option<_>>().ok_or("--log-opt must be KEY=VALUE")?;
        let driver = LogDriver { name: self.log_driver.clone().unwrap_or_default(), options };
        let checked = log_driver("log-driver", "log-opts", &driver).and_then(|()| log_values("log-opts", &driver));
        checked.map(|()| driver).map_err(|error| error.to_string())
    }

    /// Checks every setting that can be checked without changing the host.
    pub(super) fn check(&self) -> Result<(), String> {
        self.addresses()?;
        self.metrics_address()?;
        RegistrySettings::parse(&[], &self.registry_mirrors).map_err(|error| error.to_string())?;
        self.engine_labels()?;
        self.gc_policy()?;
        self.default_log_driver()?;
        self.runtimes.iter().try_for_each(|(name, _)| super::runtimes::check_name(name))?;
        self.add_generic_resources(&mut Resources::default())?;
        Group::find(self.group.as_deref())?;
        self.tls.given()?;
        super::log::filter(&self.log_level).map(drop)
    }
}

/// Names of the fields that a flag or an environment variable has set. Adds no option of its own.
#[derive(Clone, Debug)]
pub(super) struct Explicit(BTreeSet<String>);

impl Explicit {
    pub(super) fn contains(&self, field: &str) -> bool {
        self.0.contains(field)
    }
}

impl FromArgMatches for Explicit {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let set = matches.ids().filter(|id| matches.value_source(id.as_str()) != Some(ValueSource::DefaultValue));
        Ok(Self(set.map(ToString::to_string).collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        self.0.extend(Self::from_arg_matches(matches)?.0);
        Ok(())
    }
}

impl Args for Explicit {
    fn augment_args(command: Command) -> Command {
        command
    }

    fn augment_args_for_update(command: Command) -> Command {
        command
    }
}
