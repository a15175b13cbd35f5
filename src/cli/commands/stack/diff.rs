//! `swarm stack diff`: what the files would change of what runs, by the names of the API.

use super::deploy::{DeployArgs, explained};
use super::files::FileArgs;
use super::images::ImageArgs;
use super::path;
use crate::Context;
use crate::client::{Client, decode, segment};
use crate::commands::dry_run;
use crate::error::{CliError, Result};
use crate::json::{list, text};
use crate::output::table::write_out;
use api_types::dry_run::Report;
use api_types::stacks::ObjectKind;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use clap::Args;
use serde_json::Value;
use similar::TextDiff;

/// Exit code when something differs, as of diff.
const EXIT_DIFFERS: u8 = 1;
/// Lines around each change of a config that are shown.
const CONTEXT_LINES: usize = 2;

#[derive(Debug, Args)]
pub struct DiffArgs {
    #[command(flatten)]
    files: FileArgs,
    /// Include the services that "swarm stack deploy --prune" would remove
    #[arg(long)]
    prune: bool,
    #[command(flatten)]
    images: ImageArgs,
    /// Stack name [default: $COMPOSE_PROJECT_NAME, else the name in the compose files]
    #[arg(value_name = "STACK")]
    stack: Option<String>,
}

pub async fn run(context: &Context, args: DiffArgs) -> Result<()> {
    let DiffArgs { files, prune, images, stack } = args;
    let args = DeployArgs::planned(files, prune, images, stack);
    let (stack, places) = args.load()?;
    let client = &context.client().await?;
    let body = args.planned_body(client, &stack).await?;
    let told = client
        .post(&path(&stack.name, "/deploy"), &[("dryRun", Some("objects"))], Some(&body))
        .await
        .map_err(|error| explained(&places, error))?;
    let mut out = String::new();
    for object in decode::<Report>(told)?.objects.iter().filter(|object| object.differs()) {
        out += &dry_run::whole(object);
        if object.kind == ObjectKind::Config.name() && object.content_changed {
            out += &config(client, &object.name, &body).await?;
        }
    }
    write_out(&out);
    if out.is_empty() { Ok(()) } else { Err(CliError::Exit(EXIT_DIFFERS)) }
}

/// What differs between the content of a config and the one that `body` has for it.
async fn config(client: &Client, name: &str, body: &Value) -> Result<String> {
    let wanted = list(body, "/Configs").iter().find(|config| text(config, "/Name") == name);
    let old = client.get(&format!("/configs/{}", segment(name))).await?;
    let decode = |data: &str| STANDARD.decode(data).ok().and_then(|bytes| String::from_utf8(bytes).ok());
    let new = wanted.and_then(|wanted| decode(text(wanted, "/Data")));
    // What is no text is told to differ, and no more.
    Ok(decode(text(&old, "/Spec/Data")).zip(new).map(|(old, new)| hunks(&old, &new)).unwrap_or_default())
}

fn hunks(old: &str, new: &str) -> String {
    let differing = TextDiff::from_lines(old, new);
    let hunks = differing.unified_diff().context_radius(CONTEXT_LINES).to_string();
    hunks.lines().map(|line| format!("    {line}\n")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_config_is_told_by_the_lines_that_differ() {
        let told = hunks("a\nb\nc\nd\ne\nf\n", "a\nb\nc\nd\nE\nf\n");
        assert_eq!(told, "    @@ -3,4 +3,4 @@\n     c\n     d\n    -e\n    +E\n     f\n");
    }
}
