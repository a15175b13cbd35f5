//! `swarm deploy --rehearse`: follows a trial of the deploy's migrations, and prints their output and their times.

use super::super::build;
use super::rollout::Rollout;
use crate::client::{Client, decode, segment};
use crate::commands::build::process::interruptible;
use crate::commands::log_options::TaskLogOptions;
use crate::commands::service::converge::{self, Ending, Waiting};
use crate::error::{CliError, Result};
use crate::output::escape;
use crate::output::table::write_out;
use crate::output::warnings::show;
use api_types::progress::ProgressQuery;
use api_types::stacks::Trial;
use std::collections::BTreeSet;
use std::time::Duration;
use swarm_model::progress::Progress;
use swarm_model::units::format_duration;

/// Several renewals may fail before the cluster ends the trial.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(10);

pub async fn run(rollout: &Rollout<'_>) -> Result<()> {
    let Rollout { client, stack, options, .. } = rollout;
    let mut route = None;
    let result = interruptible(async {
        show(&rollout.plan.warnings);
        let request = rollout.prepare(&build::to_build(stack, options.build)).await?;
        let started = request.start_trial(client, &stack.name).await?;
        show(&started.warnings.0);
        let Some(name) = started.name else {
            write_out("This deploy would run no migration, so there is nothing to rehearse. Nothing was changed.\n");
            return Ok(());
        };
        write_out(&format!("Rehearsing on a copy of the data of {}, in the temporary stack {name}\n", stack.name));
        let route = route.insert(format!("/trials/{}", segment(&name)));
        let waiting = Waiting { timeout: options.timeout, skips_watch: true, ..Waiting::default() };
        let ended =
            converge::follow(client, route, ProgressQuery::since(started.since), waiting, async |_: &Progress| {});
        let reported = async { report(client, route, &stack.name, ended.await?).await };
        tokio::select! {
            result = reported => result,
            error = keep_renewing(client, route) => Err(error),
        }
    })
    .await;
    if let Some(route) = route {
        // If this fails, the cluster removes the trial within a minute.
        drop(client.delete(&route, &[]).await);
    }
    result
}

async fn renew(client: &Client, route: &str) -> Result<Trial> {
    decode(client.post(&format!("{route}/renew"), &[], None).await?)
}

/// Returns only once the trial is gone.
async fn keep_renewing(client: &Client, route: &str) -> CliError {
    loop {
        tokio::time::sleep(RENEWAL_INTERVAL).await;
        match renew(client, route).await {
            Err(error) if error.is_not_found() => return error,
            Ok(_) | Err(_) => {}
        }
    }
}

async fn report(client: &Client, route: &str, stack: &str, Ending { response, expired }: Ending) -> Result<()> {
    let Trial { migrations } = renew(client, route).await?;
    let Progress { failures, waiting, .. } = response.progress;
    let failure = failures.into_iter().next().or(waiting.filter(|_| expired.is_some()));
    let shown = migrations.iter().map(|migration| &migration.service).chain(failure.iter().map(|it| &it.service));
    let shown = Vec::from_iter(BTreeSet::from_iter(shown.map(String::as_str))).join(",");
    if !shown.is_empty() {
        TaskLogOptions::raw(shown).print(client, &format!("{route}/logs"), 1, false).await?;
    }

    for (key, took) in migrations.iter().filter_map(|migration| Some((&migration.key, migration.took?))) {
        let took = match Duration::from_nanos(took).as_secs() {
            0 => "less than a second".to_owned(),
            seconds => format_duration(Duration::from_secs(seconds)),
        };
        write_out(&format!("{stack}_{} succeeded on a copy of the data in {took}.\n", escape::line(key)));
    }
    if failure.is_some() || expired.is_some() {
        let why = failure.map_or("it timed out".to_owned(), |found| format!("{}: {}", found.service, found.reason));
        return Err(CliError::hinted(
            format!("the deploy has failed on a copy of the data: {}", escape::line(&why)),
            format!("{stack} was not changed; the copy can reach neither the outside nor other stacks"),
        ));
    }
    if migrations.is_empty() {
        write_out("The databases have started on a copy of the data.\n");
    }
    write_out("Nothing was changed.\n");
    Ok(())
}
