//! `swarm network connect` and `disconnect`.

use crate::client::{Client, segment};
use crate::error::{CliError, Result};
use crate::json::{object_mut, set, set_some};
use clap::Args;
use serde_json::json;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

#[derive(Debug, Args)]
pub struct ConnectArgs {
    /// Additional DNS name for the container on the network (repeatable)
    #[arg(long = "alias", value_name = "NAME", value_delimiter = ',')]
    aliases: Vec<String>,
    /// Driver option, KEY=VALUE (repeatable)
    #[arg(long = "driver-opt", value_name = "OPTION")]
    options: Vec<String>,
    /// Gateway priority: the network with the highest value provides the default route
    #[arg(long, value_name = "NUMBER", allow_hyphen_values = true)]
    gw_priority: Option<i64>,
    /// IPv4 address on the network
    #[arg(long, value_name = "ADDRESS")]
    ip: Option<Ipv4Addr>,
    /// IPv6 address on the network
    #[arg(long, value_name = "ADDRESS")]
    ip6: Option<Ipv6Addr>,
    /// Make another container resolvable by name, NAME[:ALIAS] (repeatable)
    #[arg(long = "link", value_name = "CONTAINER")]
    links: Vec<String>,
    /// Link-local IP address (repeatable)
    #[arg(long = "link-local-ip", value_name = "ADDRESS", value_delimiter = ',')]
    link_local: Vec<IpAddr>,
    #[arg(value_name = "NETWORK")]
    network: String,
    #[arg(value_name = "CONTAINER")]
    container: String,
}

#[derive(Debug, Args)]
pub struct DisconnectArgs {
    /// Disconnect even if the container does not respond
    #[arg(short, long)]
    force: bool,
    #[arg(value_name = "NETWORK")]
    network: String,
    #[arg(value_name = "CONTAINER")]
    container: String,
}

pub async fn connect(client: &Client, args: ConnectArgs) -> Result<()> {
    let mut endpoint = json!({});
    let words = |words: &[String]| (!words.is_empty()).then(|| words.to_vec());
    let addresses: Vec<String> = args.link_local.iter().map(ToString::to_string).collect();
    set_some(&mut endpoint, "/Aliases", words(&args.aliases));
    set_some(&mut endpoint, "/Links", words(&args.links));
    set_some(&mut endpoint, "/GwPriority", args.gw_priority);
    set_some(&mut endpoint, "/IPAMConfig/IPv4Address", args.ip.map(|ip| ip.to_string()));
    set_some(&mut endpoint, "/IPAMConfig/IPv6Address", args.ip6.map(|ip| ip.to_string()));
    set_some(&mut endpoint, "/IPAMConfig/LinkLocalIPs", words(&addresses));
    // As with Docker's CLI, commas separate options except within quotes.
    let options =
        args.options.iter().flat_map(|text| match text.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) {
            Some(quoted) => vec![quoted],
            None => text.split(',').collect(),
        });
    for option in options {
        let pair =
            option.split_once('=').ok_or_else(|| CliError::flag(format!("--driver-opt: {option} is not KEY=VALUE")));
        let (key, value) = pair?;
        object_mut(&mut endpoint, "/DriverOpts").insert(key.to_owned(), value.into());
    }
    let mut request = json!({ "Container": args.container });
    set(&mut request, "/EndpointConfig", endpoint);
    client.post(&format!("/networks/{}/connect", segment(&args.network)), &[], Some(&request)).await.map(drop)
}

pub async fn disconnect(client: &Client, args: DisconnectArgs) -> Result<()> {
    let request = json!({ "Container": args.container, "Force": args.force });
    client.post(&format!("/networks/{}/disconnect", segment(&args.network)), &[], Some(&request)).await.map(drop)
}
