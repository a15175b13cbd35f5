//! Generates the dashboard's TypeScript types, and checks that the file in the repository is current.

use crate::{audit, backups, dry_run, hazards, report, session, stack_file, stacks, standbys, usage, volumes, watch};
use std::collections::BTreeMap;
use ts_rs::{Config, TS, TypeVisitor};

const HEADER: &str = "\
// Generated from src/api-types: REGENERATE=1 cargo test -p api-types typescript
import type * as Engine from \"./engine\";
";

/// The declarations of the types that it has visited, and of all that those refer to.
struct Declarations {
    config: Config,
    by_name: BTreeMap<String, (std::any::TypeId, String)>,
}

impl TypeVisitor for Declarations {
    fn visit<T: TS + 'static + ?Sized>(&mut self) {
        // Built-in types have no file.
        if T::output_path().is_none() {
            return;
        }
        let name = T::ident(&self.config);
        let id = std::any::TypeId::of::<T>();
        let declaration = format!("{}export {}", T::docs().unwrap_or_default(), T::decl(&self.config));
        match self.by_name.insert(name.clone(), (id, declaration)) {
            Some((known, _)) => assert_eq!(known, id, "two types are named {name}: add #[ts(rename)] to one"),
            None => T::visit_dependencies(self),
        }
    }
}

#[test]
fn the_generated_types_of_the_dashboard_are_current() {
    // JSON has no other integers, and the API's stay below 2^53.
    let mut all = Declarations { config: Config::new().with_large_int("number"), by_name: BTreeMap::new() };
    macro_rules! visit {
        ($($root:ty),* $(,)?) => { $(all.visit::<$root>();)* };
    }
    visit!(
        watch::ClusterRow,
        watch::ProblemRow,
        watch::NodeRow,
        watch::StackRow,
        watch::ServiceRow,
        watch::TaskRow,
        watch::NetworkRow,
        watch::VolumeRow,
        watch::RouteRow,
        watch::ContentRow,
        audit::AuditPage,
        backups::Backup,
        backups::Requested,
        backups::Restore,
        backups::StackSnapshot,
        backups::Unprotected,
        dry_run::Report,
        hazards::RefusedHazard,
        report::Report,
        session::Session,
        stack_file::FilePlan,
        stack_file::StoredFile,
        stacks::StackRecord,
        stacks::StackVolume,
        standbys::StandbyGroup,
        swarm_model::loss::Forecast,
        usage::ClusterUsage,
        volumes::ClusterVolumes,
        volumes::StartedMove,
        volumes::StartedRestore,
        volumes::Trash,
    );
    let declarations = all.by_name.into_values().map(|(_, declaration)| declaration);
    let text = [HEADER.to_owned()].into_iter().chain(declarations).collect::<Vec<_>>().join("\n\n");
    let generated: String = text.lines().map(|line| format!("{}\n", line.trim_end())).collect();

    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../ui/app/api/generated.ts");
    if std::env::var_os("REGENERATE").is_some() {
        std::fs::write(path, &generated).unwrap();
    }
    assert!(std::fs::read_to_string(path).unwrap() == generated, "{}", HEADER.lines().next().unwrap());
}
