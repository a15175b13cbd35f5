//! Legacy links (`--link` on the network `bridge`): looks up the linked containers.

use super::builder::Maker;
use super::run::failed;
use super::{Record, Refused};
use crate::tasks::Notes;
use runtime::spec::ContainerSpec;
use swarm_core::standalone::links::Linked;
use swarm_core::standalone::networks::BRIDGE;

impl Record {
    /// The id and the alias of each legacy link.
    pub(crate) fn links(&self) -> impl Iterator<Item = (&str, &str)> {
        self.spec.links.iter().filter_map(|link| link.split_once(':'))
    }
}

impl Maker {
    /// The containers that `record` links to; none unless it is on `bridge`.
    pub async fn linked(&self, record: &Record) -> Vec<Result<Linked, Refused>> {
        let mut all = Vec::new();
        if record.places.iter().any(|place| place.network == BRIDGE) {
            for (id, alias) in record.links() {
                all.push(self.look_up(&record.name, id, alias).await);
            }
        }
        all
    }

    async fn look_up(&self, parent: &str, id: &str, alias: &str) -> Result<Linked, Refused> {
        if !self.engine.containers.exists(id) {
            return Err(Refused::Failed(format!(
                "Cannot link to a removed container: {id:.12} AS /{parent}/{alias}: create {parent} again"
            )));
        }
        let spec = self.engine.containers.spec(id).map_err(|error| failed(&error))?;
        let notes = Notes::of(&spec);
        let name = crate::tasks::name_of(&spec);
        if self.first_process(id).await?.is_none() {
            return Err(Refused::Failed(format!(
                "Cannot link to a non running container: /{name} AS /{parent}/{alias}"
            )));
        }
        let Some(on) = notes.networks.iter().find(|network| network.id == BRIDGE) else {
            return Err(Refused::Failed(format!(
                "Cannot link to /{name}, as it does not belong to the default network"
            )));
        };
        let addrs = std::iter::once(on.addr).chain(on.addr6.map(|(addr, _)| addr)).collect();
        let (mut env, added) = (notes.configured_env(&spec), format!("HOSTNAME={}", spec.hostname));
        env.retain(|entry| *entry != added);
        Ok(Linked { alias: alias.to_owned(), name, hostname: spec.hostname, addrs, exposed: notes.exposed, env })
    }
}

/// Replaces the variables of the last start's links by those of `linked`. The container's own variables win.
pub(super) fn set_variables(parent: &str, linked: &[Linked], notes: &mut Notes, spec: &mut ContainerSpec) {
    let mut env = notes.configured_env(spec);
    notes.link_variables.clear();
    for entry in linked.iter().flat_map(|one| one.environment(parent)) {
        let name = entry.split('=').next().unwrap_or_default();
        if !env.iter().any(|known| known.split('=').next() == Some(name)) {
            notes.link_variables.insert(name.to_owned());
            env.push(entry);
        }
    }
    spec.process.env = env;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_start_replaces_the_variables_of_links_and_keeps_those_of_the_container() {
        let (mut notes, mut spec) = (Notes::default(), ContainerSpec::default());
        spec.process.env = vec!["DB_NAME=mine".to_owned()];
        for value in ["1", "2"] {
            let linked = Linked { alias: "db".to_owned(), env: vec![format!("A={value}")], ..Linked::default() };
            set_variables("web", &[linked], &mut notes, &mut spec);
            assert_eq!(spec.process.env, ["DB_NAME=mine".to_owned(), format!("DB_ENV_A={value}")]);
            assert_eq!(notes.configured_env(&spec), ["DB_NAME=mine"]);
        }
    }
}
