//! `swarm service cancel`.

use super::{find, path};
use crate::client::Client;
use crate::error::Result;
use crate::json::text;
use crate::output::table::write_out;
use clap::Args;

#[derive(Debug, Args)]
pub struct CancelArgs {
    #[arg(value_name = "SERVICE")]
    service: String,
}

pub async fn run(client: &Client, args: CancelArgs) -> Result<()> {
    let service = find(client, &args.service).await?;
    client.post(&format!("{}/cancel", path(text(&service, "/ID"))), &[], None).await?;
    write_out(&format!("Stopping the run of {}\n", text(&service, "/Spec/Name")));
    Ok(())
}
