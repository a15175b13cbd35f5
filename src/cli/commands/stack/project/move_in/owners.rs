//! The owners of files under a Docker with `userns-remap`. Its archives have the host's IDs, and not a container's.

use super::docker::{Container, Docker, Source, Survey, failed};
use crate::error::{CliError, Result};
use crate::json::texts;
use serde::{Deserialize, Serialize};

/// The default changes no ID.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Owners {
    pub users: IdMap,
    pub groups: IdMap,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdMap(Vec<IdRange>);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct IdRange {
    inside: u32,
    host: u32,
    count: u32,
}

impl IdMap {
    /// Reads the format of `/proc/self/uid_map`.
    pub fn parse(text: &str) -> Option<Self> {
        let range = |line: &str| {
            let mut numbers = line.split_whitespace().map(|number| number.parse().ok());
            Some(IdRange { inside: numbers.next()??, host: numbers.next()??, count: numbers.next()?? })
        };
        text.lines().map(range).collect::<Option<Vec<_>>>().filter(|ranges| !ranges.is_empty()).map(Self)
    }

    /// An ID that the container had no name for stays as it is.
    pub fn inside(&self, host_id: u64) -> u64 {
        let mapped = |range: &IdRange| {
            let offset = host_id.checked_sub(range.host.into()).filter(|offset| *offset < range.count.into())?;
            Some(u64::from(range.inside) + offset)
        };
        self.0.iter().find_map(mapped).unwrap_or(host_id)
    }
}

impl Docker {
    /// How the containers that mount `source` see its owners.
    pub async fn owners(&self, source: &Source, survey: &Survey) -> Result<Owners> {
        let client = &self.hosts[source.host];
        let info = client.get("/info").await.map_err(failed(client, "read the settings"))?;
        let users: Vec<&Container> = survey.mounts_of(source).map(|(container, _)| container).collect();
        let unmapped = users.iter().filter(|container| container.has_host_ids).count();
        let is_remapped = texts(&info, "/SecurityOptions").iter().any(|option| option == "name=userns");
        if !is_remapped || unmapped > 0 && unmapped == users.len() {
            return Ok(Owners::default());
        }
        let unknown = format!("Docker uses userns-remap, and the owners of the files in {} are unknown", source.name);
        if unmapped > 0 {
            return Err(CliError::hinted(
                format!("{unknown}: only some of its containers have \"userns_mode: host\""),
                "leave it out with --no-copy, and fill it with \"swarm volume import\"",
            ));
        }
        // All remapped containers of a daemon have the same maps.
        for container in survey.containers.iter().filter(|other| other.host == source.host && !other.has_host_ids) {
            if let Some(users) = self.id_map(container, "/proc/self/uid_map").await
                && let Some(groups) = self.id_map(container, "/proc/self/gid_map").await
            {
                return Ok(Owners { users, groups });
            }
        }
        Err(CliError::hinted(
            format!("{unknown}: no running container of the project can show /proc/self/uid_map"),
            "start one of its services whose image has the command cat",
        ))
    }

    async fn id_map(&self, container: &Container, path: &str) -> Option<IdMap> {
        IdMap::parse(&String::from_utf8_lossy(&self.exec(container, &["cat", path]).await.ok()?))
    }
}
