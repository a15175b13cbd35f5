//! Updates that reach a few tasks first: flags, `swarm service promote`, and what is told of those that wait.

use super::options::WaitOptions;
use super::{converge, find, path};
use crate::client::Client;
use crate::error::{CliError, Result};
use crate::json::{int, list, object_mut, set, set_some, text};
use crate::output::table::write_out;
use crate::units::{go_duration, parse_count, parse_duration_ns};
use clap::Args;
use serde_json::Value;

#[derive(Debug, Args)]
pub struct CanaryOptions {
    /// For this update only: update N tasks, then wait for "swarm service promote" or "swarm service rollback"
    #[arg(long, value_name = "N", value_parser = parse_count)]
    canary: Option<u64>,
    /// Promote the update automatically once the canaries have been up for this long
    #[arg(long, value_name = "DURATION", value_parser = parse_duration_ns)]
    canary_promote_after: Option<i64>,
    /// Percentage of the routes' requests that the canaries get together [default: the same share for every task]
    #[arg(long, value_name = "PERCENT", value_parser = clap::value_parser!(u32).range(1..=99))]
    canary_weight: Option<u32>,
    /// Promote or roll back by the canaries' requests: steps=10:50,interval=1m,max-error-rate=1%[,max-latency=500ms]
    #[arg(long, value_name = "SETTINGS", value_parser = parse_analysis)]
    canary_analysis: Option<Value>,
}

fn parse_analysis(text: &str) -> std::result::Result<Value, String> {
    let setting = |(key, value): (String, Option<String>)| {
        let value = value.unwrap_or_default();
        Ok(match key.replace('_', "-").as_str() {
            "steps" => ("Steps", value.split(':').map(parse_count).collect::<std::result::Result<Value, _>>()?),
            "interval" => ("Interval", parse_duration_ns(&value)?.into()),
            "max-latency" => ("MaxLatency", parse_duration_ns(&value)?.into()),
            "max-error-rate" => {
                let rate = swarm_model::model::CanaryAnalysis::parse_rate(&value);
                ("MaxErrorRate", rate.ok_or("max-error-rate must be below 100%, such as 5% or 0.05")?.into())
            }
            _ => {
                return Err(format!(
                    "unknown setting {key:?}; use steps (as 10:50), interval, max-error-rate and max-latency"
                ));
            }
        })
    };
    super::parse::fields(text).into_iter().filter(|(key, _)| !key.is_empty()).map(setting).collect()
}

impl CanaryOptions {
    /// Canaries are of one update: those of the last one are not kept.
    pub fn apply(&self, spec: &mut Value) -> Result<()> {
        forget(spec);
        if self.canary.is_none_or(|tasks| tasks == 0) && self.canary_promote_after.is_some() {
            return Err(CliError::usage("--canary-promote-after requires --canary of at least 1"));
        }
        if self.canary.is_none_or(|tasks| tasks == 0) && self.canary_weight.is_some() {
            return Err(CliError::usage("--canary-weight requires --canary of at least 1"));
        }
        if let Some(tasks) = self.canary.filter(|tasks| *tasks > 0).or(self.canary_analysis.as_ref().map(|_| 1)) {
            set(spec, "/Swarm/Canary/Tasks", tasks);
            set_some(spec, "/Swarm/Canary/PromoteAfter", self.canary_promote_after);
            set_some(spec, "/Swarm/Canary/Weight", self.canary_weight);
            set_some(spec, "/Swarm/Canary/Analysis", self.canary_analysis.clone());
        }
        Ok(())
    }
}

/// An analysis of the API as the flag takes it.
pub fn describe_analysis(analysis: &Value) -> String {
    let steps: Vec<String> = list(analysis, "/Steps").iter().map(ToString::to_string).collect();
    let (interval, rate) = (go_duration(int(analysis, "/Interval")), &analysis["MaxErrorRate"]);
    let latency = analysis["MaxLatency"].as_i64().map(|it| format!(",max-latency={}", go_duration(it)));
    format!("steps={},interval={interval},max-error-rate={rate}{}", steps.join(":"), latency.unwrap_or_default())
}

/// Takes the canaries of the last update out of a specification that is to be written.
pub fn forget(spec: &mut Value) {
    if spec.get("Swarm").is_some_and(Value::is_object) {
        object_mut(spec, "/Swarm").remove("Canary");
    }
}

#[derive(Debug, Args)]
pub struct PromoteArgs {
    #[command(flatten)]
    wait: WaitOptions,
    #[arg(value_name = "SERVICE")]
    service: String,
}

pub async fn promote(client: &Client, args: PromoteArgs) -> Result<()> {
    args.wait.check(client)?;
    let service = find(client, &args.service).await?;
    let id = text(&service, "/ID");
    client.post(&format!("{}/promote", path(id)), &[], None).await?;
    write_out(&format!("{}\n", args.service));
    converge::wait(client, id, super::version(&service), args.wait).await
}
