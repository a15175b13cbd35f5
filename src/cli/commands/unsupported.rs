//! Commands that docker has and this program has not: each answers by its name, whatever flags it was given.

use crate::Context;
use crate::error::{CliError, Result};
use clap::Args;

const NO_BUILDER: &str = "use \"swarm build\", which runs docker buildx, podman or buildah on this machine";

/// What to do instead, by the command without its group.
const INSTEAD: [(&str, &str); 16] = [
    ("builder", NO_BUILDER),
    ("buildx", NO_BUILDER),
    ("checkpoint", "checkpoint and restore are not supported"),
    ("compose attach", "use \"swarm attach\" with a container from \"swarm compose ps -q SERVICE\""),
    ("compose bridge", "no conversion is needed: \"swarm deploy\" reads the compose files"),
    ("compose commit", "on its node, use \"swarm commit\" with a container from \"swarm compose ps -q SERVICE\""),
    ("compose create", "use \"swarm compose up -d\"; \"swarm compose run\" creates what it needs by itself"),
    ("compose export", "use \"swarm export\" with a container from \"swarm compose ps -q SERVICE\""),
    ("compose publish", "use \"docker compose publish\", which needs no cluster"),
    ("compose push", "\"swarm compose build\" uploads images to the cluster, which needs no registry"),
    ("compose volumes", "use \"swarm volume ls --cluster\""),
    ("compose watch", "run \"swarm deploy\" after a change"),
    ("manifest", "create manifest lists with the tool that builds your images"),
    ("plugin", "plugins are not supported"),
    ("search", "registry search is not supported"),
    ("trust", "Docker Content Trust is not supported: sign with cosign and use \"swarm image-policy\""),
];

pub(crate) fn alternative(command: &str) -> Option<&'static str> {
    INSTEAD.iter().find(|(known, _)| *known == command).map(|(_, hint)| *hint)
}

/// The arguments of a command that is not served.
#[derive(Debug, Args)]
#[command(hide = true, disable_help_flag = true)]
pub struct Unserved {
    #[arg(hide = true, allow_hyphen_values = true, trailing_var_arg = true)]
    words: Vec<String>,
}

impl Unserved {
    /// Says so.
    pub fn answer(self, context: &Context) -> Result<()> {
        let message = format!("{}: not implemented", context.command);
        let name = context.command.trim_start_matches("swarm ");
        let name = name.strip_prefix("container ").or_else(|| name.strip_prefix("image ")).unwrap_or(name);
        match alternative(name) {
            Some(hint) => Err(CliError::hinted(message, hint)),
            None => Err(CliError::usage(message)),
        }
    }
}
