//! `swarm ca`: the certificate of the cluster's CA, and another one in its place.

use crate::Context;
use crate::client::Client;
use crate::error::{CliError, Result};
use crate::json::{flag, int, set, set_some, text};
use crate::output::progress::Board;
use crate::output::table::write_out;
use crate::units::parse_duration_ns;
use clap::Args;
use serde_json::Value;
use std::path::PathBuf;
use std::time::Duration;
use tokio::time::sleep;

/// Between looks at how far the nodes are.
const LOOK: Duration = Duration::from_millis(200);
/// Said at the end of a rotation: those of before are refused from then on.
const CLIENTS: &str = "API client certificates were issued by the old CA. Reissue them with: swarm token cert NAME DIR";
const TRUST: &str = "/Description/TLSInfo/TrustRoot";

#[derive(Debug, Args)]
pub struct CaArgs {
    /// Replace the CA: every node gets a new certificate, and the join tokens change
    #[arg(long)]
    rotate: bool,
    /// With --rotate: certificate of the new CA, in PEM format
    #[arg(long, value_name = "FILE")]
    ca_cert: Option<PathBuf>,
    /// With --rotate: private key of the new CA, in PEM format
    #[arg(long, value_name = "FILE")]
    ca_key: Option<PathBuf>,
    /// With --rotate: lifetime of node certificates
    #[arg(long, value_name = "DURATION", value_parser = parse_duration_ns)]
    cert_expiry: Option<i64>,
    /// External CA, protocol=PROTOCOL,url=URL (not supported)
    #[arg(long = "external-ca", value_name = "CA")]
    external_cas: Vec<String>,
    /// Do not wait until all nodes trust the new CA
    #[arg(short, long)]
    detach: bool,
    /// Do not print progress
    #[arg(short, long)]
    quiet: bool,
}

impl CaArgs {
    /// The first flag that means something only for a new CA.
    fn of_rotation(&self) -> Option<&'static str> {
        let given = [
            ("ca-cert", self.ca_cert.is_some()),
            ("ca-key", self.ca_key.is_some()),
            ("cert-expiry", self.cert_expiry.is_some()),
            ("external-ca", !self.external_cas.is_empty()),
        ];
        given.into_iter().find(|(_, given)| *given).map(|(name, _)| name)
    }
}

pub async fn run(context: &Context, args: CaArgs) -> Result<()> {
    if args.rotate {
        return rotate(context, args).await;
    }
    if let Some(flag) = args.of_rotation() {
        return Err(CliError::usage(format!("`--{flag}` flag requires the `--rotate` flag to update the CA")));
    }
    print_authority(&context.client().await?.get("/swarm").await?)
}

fn print_authority(swarm: &Value) -> Result<()> {
    match text(swarm, "/TLSInfo/TrustRoot").trim() {
        "" => Err(CliError::usage("No CA information available")),
        certificate => {
            write_out(&format!("{certificate}\n"));
            Ok(())
        }
    }
}

async fn rotate(context: &Context, args: CaArgs) -> Result<()> {
    let client = context.client().await?;
    let mut swarm = client.get("/swarm").await?;
    let spec = &mut swarm["Spec"];
    for (field, path) in [("SigningCACert", &args.ca_cert), ("SigningCAKey", &args.ca_key)] {
        let Some(path) = path else { continue };
        let pem = std::fs::read_to_string(path).map_err(|error| CliError::file("read", path, &error))?;
        set(spec, &format!("/CAConfig/{field}"), pem);
    }
    set_some(spec, "/CAConfig/NodeCertExpiry", args.cert_expiry);
    if !args.external_cas.is_empty() {
        return Err(CliError::usage("--external-ca: external CAs are not supported"));
    }
    let asked = int(spec, "/CAConfig/ForceRotate") + 1;
    set(spec, "/CAConfig/ForceRotate", asked);
    let version = int(&swarm, "/Version/Index").to_string();
    client.post("/swarm/update", &[("version", Some(&version))], Some(&swarm["Spec"])).await?;
    if args.detach {
        return Ok(());
    }
    let swarm = wait(&client, !args.quiet).await?;
    if args.quiet {
        return Ok(());
    }
    eprintln!("{CLIENTS}");
    print_authority(&swarm)
}

/// Until all nodes have certificates of the new CA and trust no other.
async fn wait(client: &Client, tells: bool) -> Result<Value> {
    let mut board = tells.then(Board::new);
    loop {
        let swarm = client.get("/swarm").await?;
        let changes = flag(&swarm, "/RootRotationInProgress");
        let root = text(&swarm, "/TLSInfo/TrustRoot");
        let nodes = client.list("/nodes", &[]).await?;
        if let Some(board) = &mut board {
            board.set("nodes", &progress(root, &nodes));
        }
        if !changes && nodes.iter().all(|node| text(node, TRUST) == root) {
            if let Some(board) = board {
                board.finish();
            }
            return Ok(swarm);
        }
        sleep(LOOK).await;
    }
}

/// A node trusts several while it changes, and lists that of its own certificate first.
fn progress(root: &str, nodes: &[Value]) -> String {
    let renewed = nodes.iter().filter(|node| text(node, TRUST).starts_with(root)).count();
    let away = nodes.iter().filter(|node| text(node, "/Status/State") != "ready");
    let away: Vec<_> = away.map(|node| text(node, "/Description/Hostname")).collect();
    let total = nodes.len();
    match away.as_slice() {
        [] => format!("{renewed} of {total} nodes have a certificate from the new CA"),
        away => format!(
            "{renewed} of {total} nodes have a certificate from the new CA; waiting for {} to come back or be removed (swarm node rm)",
            away.join(", ")
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn progress_counts_new_certificates_and_names_who_is_away() {
        let node = |state: &str, trust: &str| json!({ "Status": { "State": state }, "Description": { "Hostname": "h1", "TLSInfo": { "TrustRoot": trust } } });
        let here = [node("ready", "NEW OLD"), node("ready", "OLD NEW")];
        assert_eq!(progress("NEW", &here), "1 of 2 nodes have a certificate from the new CA");
        let away = progress("NEW", &[node("down", "OLD")]);
        assert!(away.starts_with("0 of 1 ") && away.contains("waiting for h1 to come back or be removed"), "{away}");
    }
}
