//! What a project's page in the dashboard is made of: its verdict and its history. The last release has neither.

use std::time::SystemTime;

use serde_json::Value;

use super::checker::{RECOVERY_LIMIT, retry};
use super::journal::{Check, lock};
use super::project::Project;
use super::site::{Caller, Site};

/// A minute that ended this many seconds ago has reached every manager.
const SETTLED_SECONDS: u64 = 15;

fn json(site: &Site, line: &str) -> Result<Value, String> {
    let text = site.run_unrecorded(&Caller::default(), line).text;
    let mut lines = text.lines().filter_map(|line| serde_json::from_str(line).ok());
    lines.find(Value::is_object).ok_or_else(|| format!("swarm {line} printed {text}"))
}

/// A project that serves must not be shown as failing, and one that does not must not be shown as healthy.
pub fn verdict_is_true(site: &Site, project: &mut Project) {
    if !site.is_upgraded() {
        return;
    }
    let agrees = || {
        let status = json(site, "status --format json")?;
        let mut stacks = status["Stacks"].as_array().into_iter().flatten();
        let verdict = stacks.find(|stack| stack["Name"] == project.name).ok_or("the status has no verdict")?;
        match project.probe(site) {
            Ok(()) if verdict["Tone"] == "bad" => Err(format!("it serves, but its verdict is {verdict}")),
            Err((_, text)) if verdict["Tone"] == "ok" => Err(format!("its verdict is {verdict}, although {text}")),
            _ => Ok(()),
        }
    };
    if let Err(text) = retry(RECOVERY_LIMIT, agrees) {
        site.journal.fail(&project.name, Check::Truth, text);
    }
}

/// The minutes that the history had at the last check must still be there.
pub fn history_is_kept(site: &Site, project: &Project) {
    if !site.is_upgraded() {
        return;
    }
    let minutes_until = |until: u64| {
        let line = format!("stack report --since 6h --until {until} --step 1m --format json {}", project.name);
        let report = json(site, &line)?;
        let services = report["Services"].as_array().into_iter().flatten();
        let values = services.filter_map(|service| service["Memory"].as_array()).flatten();
        Ok::<_, String>(values.filter(|bytes| !bytes.is_null()).count())
    };
    let earlier = lock(&site.recorded).get(&project.name).copied();
    let settled = SystemTime::UNIX_EPOCH.elapsed().expect("the clock is set").as_secs() - SETTLED_SECONDS;
    let until = settled - settled % 60;
    let count = || match earlier {
        Some((until, count)) if minutes_until(until)? < count => {
            Err(format!("the history has lost some of {count} values"))
        }
        _ => minutes_until(until),
    };
    // A new manager copies the history at the next full minute.
    match retry(RECOVERY_LIMIT * 2, count) {
        Ok(count) => drop(lock(&site.recorded).insert(project.name.clone(), (until, count))),
        Err(text) => site.journal.fail(&project.name, Check::Truth, text),
    }
    site.journal.note(&format!("history of {}: {:?}", project.name, lock(&site.recorded).get(&project.name)));
}
