//! `swarm events`.

use crate::Context;
use crate::client::{Client, filter};
use crate::error::{CliError, EXIT_TEMPLATE, Result};
use crate::json::{int, object, text};
use crate::output::go_names::Object;
use crate::output::table::write_out;
use crate::output::template::Template;
use crate::units::{event_time, parse_moment};
use clap::Args;
use futures_util::StreamExt as _;
use futures_util::stream::BoxStream;
use hyper::Method;
use serde_json::Value;
use swarm_model::template::Fault;
use time::OffsetDateTime;

#[derive(Debug, Args)]
pub struct EventsArgs {
    /// Show only entries that match a filter, KEY=VALUE (repeatable)
    #[arg(short = 'f', long = "filter", value_name = "FILTER")]
    filters: Vec<String>,
    /// Output format: json or a Go template
    #[arg(long, value_name = "TEMPLATE")]
    format: Option<String>,
    #[command(flatten)]
    period: Period,
}

#[derive(Debug, Args)]
pub struct Period {
    /// Include past events from this timestamp or relative time
    #[arg(long, value_name = "TIME")]
    since: Option<String>,
    /// Stop at this timestamp or relative time
    #[arg(long, value_name = "TIME")]
    until: Option<String>,
}

impl Period {
    /// `since` and `until`, as the API takes them.
    fn bounds(&self) -> Result<[Option<String>; 2]> {
        let now = OffsetDateTime::now_utc();
        let moment = |text: &Option<String>| text.as_deref().map(|text| parse_moment(text, now)).transpose();
        Ok([moment(&self.since)?, moment(&self.until)?])
    }

    /// The events of this period.
    pub async fn open(&self, client: &Client, filters: Option<&str>) -> Result<BoxStream<'static, Result<Value>>> {
        let [since, until] = self.bounds()?;
        let query = [("filters", filters), ("since", since.as_deref()), ("until", until.as_deref())];
        client.objects(Method::GET, "/events", &query, &[], None).await
    }
}

pub async fn run(context: &Context, args: EventsArgs) -> Result<()> {
    // A wrong time is reported without a daemon.
    args.period.bounds()?;
    let filters = filter::encode(&args.filters)?;
    let format = args.format.as_deref().filter(|format| !format.is_empty());
    let format = format.map(|format| if format == "json" { "{{json .}}" } else { format });
    let wrong = |fault: Fault| CliError::Coded {
        message: format!("Error parsing format: {}", fault.as_in_go("")),
        code: EXIT_TEMPLATE,
    };
    let template = format.map(Template::for_objects).transpose().map_err(wrong)?;
    let mut events = args.period.open(&context.client().await?, filters.as_deref()).await?;
    while let Some(event) = events.next().await {
        let event = event?;
        let line = match &template {
            Some(template) => template.render_typed(&event, Object::Event).map_err(wrong)?,
            None => crate::output::escape::line(&line(&event)).into_owned(),
        };
        write_out(&format!("{line}\n"));
    }
    Ok(())
}

pub fn time(event: &Value) -> String {
    event_time(match int(event, "/timeNano") {
        0 => i128::from(int(event, "/time")) * 1_000_000_000,
        ns => i128::from(ns),
    })
}

/// `TIME TYPE ACTION ID (KEY=VALUE, ...)`.
pub fn line(event: &Value) -> String {
    let attributes = object(event, "/Actor/Attributes").into_iter().flatten();
    let attributes: Vec<String> =
        attributes.map(|(key, value)| format!("{key}={}", value.as_str().unwrap_or(""))).collect();
    let mut out = time(event);
    for word in [text(event, "/Type"), text(event, "/Action"), text(event, "/Actor/ID")] {
        if !word.is_empty() {
            out.push(' ');
            out.push_str(word);
        }
    }
    if !attributes.is_empty() {
        out.push_str(&format!(" ({})", attributes.join(", ")));
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn an_event_is_one_line() {
        let event = json!({
            "Type": "service", "Action": "update", "timeNano": 1_500_000_000i64,
            "Actor": {"ID": "s1", "Attributes": {"name": "web", "image": "web:2"}},
        });
        let expected = format!("{} service update s1 (image=web:2, name=web)", event_time(1_500_000_000));
        assert_eq!(line(&event), expected);
    }
}
