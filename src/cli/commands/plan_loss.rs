//! `swarm node plan-loss`.

use crate::client::{Client, decode};
use crate::error::Result;
use crate::json::text;
use crate::output::escape;
use crate::output::table::{Output, Table, write_out};
use clap::Args;
use serde_json::{Value, json};
use swarm_model::loss::Forecast;

const EFFECTS: Table = Table {
    headers: &[
        ("Node", "NODE"),
        ("Outcome", "OUTCOME"),
        ("Kind", "KIND"),
        ("Name", "NAME"),
        ("Message", "MESSAGE"),
        ("Remedy", "REMEDY"),
    ],
    template: "{{.Node}}\t{{.Outcome}}\t{{.Kind}}\t{{.Name}}\t{{.Message}}",
    ..Table::OURS
};

#[derive(Debug, Args)]
pub struct PlanLossArgs {
    /// Output format: table, "table TEMPLATE", json, or a Go template
    #[arg(long, value_name = "TEMPLATE")]
    format: Option<String>,
    /// Node [default: each in turn]
    #[arg(value_name = "NODE")]
    node: Option<String>,
}

pub async fn run(client: &Client, args: &PlanLossArgs) -> Result<()> {
    let node = match args.node.as_deref() {
        Some("self") => Some(text(&client.get("/info").await?, "/Swarm/NodeID").to_owned()),
        _ => args.node.clone(),
    };
    let all: Vec<Forecast> = decode(client.get_with("/loss-plan", &[("node", node.as_deref())]).await?)?;
    if args.format.is_some() {
        return EFFECTS.print(
            &Vec::from_iter(all.iter().flat_map(rows)),
            &Output { quiet: false, format: args.format.as_deref() },
        );
    }
    write_out(&Vec::from_iter(all.iter().map(page)).join("\n"));
    Ok(())
}

fn rows(forecast: &Forecast) -> impl Iterator<Item = Value> {
    forecast.effects.iter().map(|effect| {
        let mut row = json!(effect);
        row["Node"] = forecast.node.as_str().into();
        row
    })
}

fn page(forecast: &Forecast) -> String {
    let mut lines = vec![format!("If {} is lost:", forecast.node)];
    lines.extend(forecast.effects.is_empty().then(|| "  no service or data is affected".to_owned()));
    for row in rows(forecast) {
        let [outcome, kind, name, message, remedy] =
            ["/Outcome", "/Kind", "/Name", "/Message", "/Remedy"].map(|field| text(&row, field));
        lines.push(format!("  {outcome:10} {kind} {name}: {message}"));
        lines.extend((!remedy.is_empty()).then(|| format!("  {:10} Remedy: {remedy}", "")));
    }
    lines.iter().map(|line| format!("{}\n", escape::line(line))).collect()
}
