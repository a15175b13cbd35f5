//! Certificates of routes: the `--acme-*` settings, `swarm route ca` and `swarm route renew`.

use crate::Context;
use crate::client::segment;
use crate::error::{CliError, Result};
use crate::json::text;
use crate::output::table::write_out;
use clap::Args;
use serde_json::Value;
use std::io::Read as _;
use std::path::Path;

/// Bytes of a file that a setting names.
const FILE_BYTES_MAX: u64 = 64 * 1024;

// An empty value resets a setting.
#[derive(Debug, Args)]
pub struct AcmeArgs {
    /// ACME directory of the CA that issues the certificates of routes [default: Let's Encrypt]
    #[arg(long, value_name = "URL")]
    acme_directory: Option<String>,
    /// Contact address of the ACME account
    #[arg(long, value_name = "ADDRESS")]
    acme_email: Option<String>,
    /// PEM file with the root that signed the TLS certificate of a private ACME server
    #[arg(long, value_name = "FILE")]
    acme_ca: Option<String>,
    /// Key ID for a CA that requires an external account binding
    #[arg(long, value_name = "ID")]
    acme_eab_key_id: Option<String>,
    /// File with the base64url HMAC key of the external account binding
    #[arg(long, value_name = "FILE")]
    acme_eab_key_file: Option<String>,
    /// lego's code for the DNS provider that validates wildcard certificates, such as cloudflare or rfc2136
    #[arg(long, value_name = "CODE")]
    acme_dns_provider: Option<String>,
    /// Secret with the DNS provider's variables, as NAME=value lines
    #[arg(long, value_name = "SECRET")]
    acme_dns_secret: Option<String>,
    /// Image of lego 4, which the leader runs for each wildcard certificate
    #[arg(long, value_name = "IMAGE")]
    acme_dns_image: Option<String>,
    /// DNS resolver for lego, if the leader's own does not see the public zone
    #[arg(long, value_name = "HOST:PORT")]
    acme_dns_resolver: Option<String>,
}

impl AcmeArgs {
    /// The fields of the cluster's spec, by JSON pointer.
    pub fn fields(&self) -> Result<[(&'static str, Option<Value>); 9]> {
        let file = |path: &Option<String>| path.as_deref().map(read).transpose();
        let fields = [
            ("/Swarm/ACME/Directory", self.acme_directory.clone()),
            ("/Swarm/ACME/Email", self.acme_email.clone()),
            ("/Swarm/ACME/CA", file(&self.acme_ca)?),
            ("/Swarm/ACME/EABKeyID", self.acme_eab_key_id.clone()),
            ("/Swarm/ACME/EABKey", file(&self.acme_eab_key_file)?),
            ("/Swarm/ACME/DNSProvider", self.acme_dns_provider.clone()),
            ("/Swarm/ACME/DNSSecret", self.acme_dns_secret.clone()),
            ("/Swarm/ACME/DNSImage", self.acme_dns_image.clone()),
            ("/Swarm/ACME/DNSResolver", self.acme_dns_resolver.clone()),
        ];
        Ok(fields.map(|(path, text)| (path, text.map(Value::from))))
    }
}

fn read(path: &str) -> Result<String> {
    if path.is_empty() {
        return Ok(String::new());
    }
    let mut bytes = Vec::new();
    let read = std::fs::File::open(path).and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes));
    read.map_err(|error| CliError::file("read", Path::new(path), &error))?;
    let text = crate::secret_text::token(&bytes, path)?;
    if text.is_empty() || bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(CliError::flag(format!("{path} is empty or larger than {} KiB", FILE_BYTES_MAX / 1024)));
    }
    Ok(text)
}

#[derive(Debug, Args)]
pub struct RenewArgs {
    /// Replace the certificate even if it is not due; this counts against the CA's rate limits
    #[arg(long, short)]
    force: bool,
    #[arg(value_name = "HOST")]
    name: String,
}

pub async fn renew(context: &Context, args: RenewArgs) -> Result<()> {
    let path = format!("/routes/{}/renew", segment(&args.name));
    context.client().await?.post(&path, &[("force", args.force.then_some("true"))], None).await?;
    write_out("Certificate requested. \"swarm route ls\" shows the result.\n");
    Ok(())
}

pub async fn ca(context: &Context) -> Result<()> {
    write_out(text(&context.client().await?.get("/routes/ca").await?, "/Certificate"));
    Ok(())
}
