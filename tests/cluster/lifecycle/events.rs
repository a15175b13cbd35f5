//! What developers, administrators and bad luck do to projects.

use std::collections::BTreeSet;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use rand::seq::IteratorRandom as _;

use super::checker::{
    deploy_changes_nothing, each, keeps_tasks, migrations_in, outage_is_reported, serves_after, succeeds,
    succeeds_between_jobs, waits,
};
use super::journal::{Check, lock};
use super::mistakes::{self, PLAIN_DEPLOY};
use super::project::Project;
use super::site::{Caller, HOSTS, Site, TARGET};
use super::traits::TRAITS;
use crate::full_host::StoppedShim;
use crate::harness::{Probe as _, SOON, wait_until};
use crate::hung_mount::HungMount;

#[derive(Clone, Copy)]
pub enum Act {
    /// Happens to each project, and must not disturb the others. It gets a random number, or 0 in a fixed plan.
    Project(fn(&Site, &mut Project, u64)),
    /// Happens to one host.
    Host(fn(&mut Site, &mut [Project], u8)),
    Cluster(fn(&mut Site, &mut [Project])),
}

/// It can only come first, and the hosts then start with the last release.
pub const UPGRADE: &str = "upgrade";

/// In the order of the default plan.
pub const EVENTS: &[(&str, Act)] = &[
    (UPGRADE, Act::Cluster(upgrade)),
    ("clone", Act::Project(deploy_from_a_clone)),
    // Twice, because retention spares the oldest and the newest snapshot anyway.
    ("backup", Act::Cluster(|site, projects| (0..2).for_each(|_| back_up(site, projects)))),
    ("edit-code", Act::Project(|site, project, _| edit(site, project, Project::edit_code))),
    ("edit-file", Act::Project(|site, project, _| edit(site, project, |it| it.release.files += 1))),
    ("edit-secret", Act::Project(|site, project, _| edit(site, project, |it| it.release.secret += 1))),
    ("restore", Act::Project(restore_volumes)),
    ("restore-stack", Act::Project(restore_stack)),
    ("restore-copy", Act::Project(restore_a_copy)),
    ("undo", Act::Project(undo_and_redo)),
    ("undelete", Act::Project(remove_and_undelete)),
    ("rehearse", Act::Project(rehearse)),
    ("data-from", Act::Project(fill_a_preview)),
    ("rename", Act::Project(rename_and_back)),
    // Before the failing release, which gives every route a password.
    ("password-by-hand", Act::Project(mistakes::deploy_over_a_password)),
    ("failing-release", Act::Project(deploy_a_failing_release)),
    ("rollback", Act::Project(roll_back)),
    ("scale", Act::Project(scale_up_and_down)),
    ("no-dotenv", Act::Project(mistakes::deploy_without_dotenv)),
    ("local-files", Act::Project(mistakes::deploy_local_files)),
    ("forgotten-file", Act::Project(mistakes::forget_a_file)),
    ("renamed-mount", Act::Project(mistakes::rename_a_mounted_directory)),
    ("renamed-directory", Act::Project(mistakes::deploy_from_a_renamed_directory)),
    ("second-stack", Act::Project(mistakes::deploy_a_second_stack)),
    ("other-repository", Act::Project(mistakes::take_down_from_another_repository)),
    ("database-password", Act::Project(mistakes::edit_the_database_password)),
    ("scale-data", Act::Project(mistakes::scale_the_data)),
    ("clean-up", Act::Project(mistakes::clean_up)),
    ("rollback-twice", Act::Project(mistakes::roll_back_twice)),
    ("crash", Act::Project(crash)),
    ("stop-start", Act::Project(stop_and_start)),
    ("kill-remove", Act::Project(kill_and_remove)),
    ("redeploy", Act::Project(remove_and_deploy)),
    ("move-volume", Act::Project(|site, project, _| move_data(site, project, project.data_host % 3 + 1))),
    ("move-stack", Act::Project(move_stack)),
    ("prune", Act::Cluster(prune)),
    ("daemon-kill", Act::Host(kill_daemon)),
    ("hung-shim", Act::Host(hang_a_shim)),
    ("hung-mount", Act::Host(hang_a_mount)),
    ("power-cut", Act::Host(cut_power)),
    ("partition", Act::Host(partition)),
    ("drain", Act::Host(drain_and_return)),
    ("remove-node", Act::Host(remove_and_add_node)),
    ("lost-host", Act::Host(lose_host)),
    ("lost-cluster", Act::Cluster(lose_all_hosts)),
    ("add-trait", Act::Project(add_trait)),
];

/// Only an administrator can start backups, so the first deploy of a volume is theirs.
pub fn deploy_as_administrator(site: &Site, project: &mut Project) {
    let caller = project.administrator();
    waits(site, project, &caller, &project.deploy_line(&caller));
}

fn edit(site: &Site, project: &mut Project, change: fn(&mut Project)) {
    change(project);
    project.commit(site);
    let caller = project.developer.clone();
    waits(site, project, &caller, &project.deploy_line(&caller));
}

fn deploy_from_a_clone(site: &Site, project: &mut Project, _: u64) {
    let clone = project.clone_with("true");
    deploy_changes_nothing(site, project, &Caller { checkout: Some(clone.path().into()), ..project.developer.clone() });
}

fn add_trait(site: &Site, project: &mut Project, random: u64) {
    let absent = TRAITS.iter().filter(|one| project.can_add(one.name));
    let Some(added) = absent.choose(&mut StdRng::seed_from_u64(random)) else { return };
    site.journal.note(&format!("{} gets the trait {}", project.name, added.name));
    let before = project.backed_up_volumes();
    let has_standby = |project: &Project| project.checkout.compose["x-standby"].is_object();
    let had_standby = has_standby(project);
    project.add(added.name);
    project.commit(site);
    // A project with a host directory has no standby, and giving that up must be confirmed.
    let accept = if had_standby && !has_standby(project) { " --accept guard-removed" } else { "" };
    let caller = project.administrator();
    waits(site, project, &caller, &format!("{}{accept}", project.deploy_line(&caller)));
    if project.backed_up_volumes() != before {
        back_up(site, std::slice::from_mut(project));
    }
}

/// The release has new code for every service, and only the web service is broken. It also protects the route, and the
/// automatic rollback must keep that.
fn deploy_a_failing_release(site: &Site, project: &mut Project, _: u64) {
    let earlier_facts = project.checkout.facts.clone();
    let earlier_images = images_of(site, project);
    let gets_password = project.has("route") && !project.has("password");
    if gets_password {
        project.add("password");
    }
    project.edit_code();
    project.release.is_broken = true;
    project.commit(site);
    let output = site.run(&project.developer, &project.deploy_line(&project.developer));
    let images = images_of(site, project);
    let fail = |text: String| site.journal.fail(&project.name, Check::Truth, text);
    if output.is_ok {
        fail("the deploy of a release that cannot start succeeds".into());
    } else if images != earlier_images {
        fail(format!("after the rollback, the services have {images:?} instead of {earlier_images:?}"));
    } else if gets_password && !output.text.contains("are not rolled back") {
        fail("the rollback does not say that the password file stays".into());
    }
    project.checkout.facts = earlier_facts;
    serves_after(site, project, "deploy has rolled back");
    edit(site, project, |it| it.release.is_broken = false);
}

/// Each service of the project with its image.
fn images_of(site: &Site, project: &Project) -> String {
    site.must(site.manager(), &format!("stack services --format {{{{.Name}}}}={{{{.Image}}}} {}", project.name))
}

fn roll_back(site: &Site, project: &mut Project, _: u64) {
    let earlier = project.release;
    edit(site, project, |it| {
        it.edit_code();
        it.release.files += 1;
        it.release.secret += 1;
    });
    project.release = earlier;
    project.commit(site);
    let line = format!("stack rollback --timeout 60s {}", project.name);
    if site.run(&project.developer, &line).is_ok {
        return serves_after(site, project, &line);
    }
    // Only an administrator may bring back a secret's earlier value.
    waits(site, project, &project.administrator(), &format!("{line} --accept secret-reverted"));
}

fn scale_up_and_down(site: &Site, project: &mut Project, _: u64) {
    for replicas in [3, project.checkout.replicas()] {
        waits(site, project, &project.developer.clone(), &format!("service scale {}_web={replicas}", project.name));
    }
}

fn crash(site: &Site, project: &mut Project, _: u64) {
    for service in ["db", "web"].map(|role| format!("{}_{role}", project.name)) {
        let Some(task) = site.tasks(&service).into_iter().find(|(_, pid)| *pid != 0) else { continue };
        kill(Pid::from_raw(task.1.cast_signed()), Signal::SIGKILL).expect("a running task has a process");
        wait_until("the crash is noticed", SOON, || !site.tasks(&service).contains(&task));
    }
    serves_after(site, project, "has restarted the tasks");
}

fn stop_and_start(site: &Site, project: &mut Project, _: u64) {
    succeeds(site, &project.developer, &format!("compose -p {} stop", project.name));
    if ["db", "web"].iter().any(|role| !site.tasks(&format!("{}_{role}", project.name)).is_empty()) {
        site.journal.fail(&project.name, Check::Truth, "a task runs after compose stop".into());
    }
    waits(site, project, &project.developer.clone(), &format!("compose -p {} start", project.name));
}

fn kill_and_remove(site: &Site, project: &mut Project, _: u64) {
    for command in ["kill db", "rm --force db"] {
        succeeds(site, &project.administrator(), &format!("compose -p {} {command}", project.name));
    }
    deploy_as_administrator(site, project);
}

fn remove_and_deploy(site: &Site, project: &mut Project, _: u64) {
    let text = succeeds(site, &project.administrator(), &format!("stack rm --detach=false {}", project.name));
    if text.is_some_and(|text| !text.contains("is no longer backed up")) && project.has("backups") {
        site.journal.fail(&project.name, Check::Guards, "stack rm does not say that backups end".into());
    }
    project.is_backup_forgotten = true;
    deploy_as_administrator(site, project);
}

/// The other volumes of its task move along. A host directory cannot move, so the product must refuse or leave it served.
pub fn move_data(site: &Site, project: &mut Project, to: u8) {
    let Some(volume) = project.checkout.stores.iter().find_map(|store| project.volume(store)) else { return };
    let line = format!("volume move {volume} {}", site.hostname(to));
    if project.has("host-directory") {
        site.run(&project.administrator(), &line);
        serves_after(site, project, &line);
    } else {
        waits(site, project, &project.administrator(), &line);
    }
}

/// A project with a standby switches over to that.
fn move_stack(site: &Site, project: &mut Project, _: u64) {
    let has_volume = project.checkout.stores.iter().any(|store| project.volume(store).is_some());
    if !has_volume || project.has("host-directory") || !site.is_upgraded() {
        return;
    }
    super::forecast::rows_in_standby(site, project);
    let before = project.data_host;
    waits(site, project, &project.administrator(), &format!("stack move {}", project.name));
    if project.data_host == before {
        site.journal.fail(&project.name, Check::Truth, "the database has not left its host".into());
    }
}

pub fn back_up(site: &Site, projects: &mut [Project]) {
    let rows = each(projects, |project| lock(&project.client).rows.clone());
    let Some(text) = succeeds(site, &Caller::default(), &format!("backup run {TARGET}")) else { return };
    for (project, mut rows) in projects.iter_mut().zip(rows) {
        rows.retain(|path, _| {
            project.checkout.stores.iter().any(|store| store.path == *path && project.is_backed_up(store))
        });
        (project.saved, project.is_backup_forgotten) = (rows, false);
        let Some(first) = project.backed_up_volumes().into_iter().next() else { continue };
        match text
            .lines()
            .filter(|line| line.starts_with(&first))
            .find_map(|line| line.split_once("snapshot ")?.1.get(..8))
        {
            Some(id) => project.snapshots.push(id.into()),
            None => site.journal.fail(&project.name, Check::Guards, format!("the backup left out {first}")),
        }
    }
}

fn restore_volumes(site: &Site, project: &mut Project, _: u64) {
    restore(site, project, &format!("volume restore {}", project.backed_up_volumes().join(" ")));
}

fn restore_stack(site: &Site, project: &mut Project, _: u64) {
    restore(site, project, &format!("stack restore {}", project.name));
}

/// The command waits, so the project must serve its saved rows when it ends, or after the migrations that it names.
fn restore(site: &Site, project: &mut Project, line: &str) {
    if !project.has("backups") {
        return;
    }
    let Some(output) = succeeds(site, &project.administrator(), line) else { return };
    lock(&project.client).rows.extend(project.saved.clone());
    for migration in BTreeSet::from_iter(migrations_in(&output)) {
        succeeds(site, &project.administrator(), &migration);
    }
    serves_after(site, project, line);
}

/// A release with a migration takes its own checkpoint. For any other, the undo returns to the one that was taken by hand.
fn undo_and_redo(site: &Site, project: &mut Project, _: u64) {
    let caller = project.administrator();
    let has_volume = project.checkout.stores.iter().any(|store| store.volume.is_some());
    let before = (project.release, lock(&project.client).rows.clone());
    if !has_volume || succeeds(site, &caller, &format!("stack checkpoint {}", project.name)).is_none() {
        return;
    }
    edit(site, project, Project::edit_code);
    let after = (project.release, lock(&project.client).rows.clone());

    let line = format!("undo --yes {}", project.name);
    for (release, rows) in [before, after] {
        project.release = release;
        project.commit(site);
        if succeeds(site, &caller, &line).is_none() {
            return;
        }
        lock(&project.client).rows.extend(rows);
        serves_after(site, project, &line);
    }
}

/// No row may be missing afterwards.
fn remove_and_undelete(site: &Site, project: &mut Project, _: u64) {
    let Some(volume) = project.checkout.stores.iter().find_map(|store| project.volume(store)) else { return };
    let caller = project.administrator();
    succeeds(site, &caller, &format!("compose -p {} stop", project.name));
    succeeds(site, &caller, &format!("volume rm --force --node {} {volume}", site.hostname(project.data_host)));
    // A rename and back has left another entry of this name.
    let trash = site.must(site.manager(), "volume ls --trash --format {{.ID}}={{.Name}}");
    let newest = trash.lines().rev().find_map(|line| line.strip_suffix(&format!("={volume}")));
    succeeds(site, &caller, &format!("volume undelete {}", newest.unwrap_or(&volume)));
    waits(site, project, &caller, &format!("compose -p {} start", project.name));
}

/// It may be refused, as for a project without a migration. Either way the project must not notice.
fn rehearse(site: &Site, project: &mut Project, _: u64) {
    let (release, before) = (project.release, project.tasks(site));
    project.edit_code();
    project.commit(site);
    let output = site.run(&project.developer, &format!("{} --rehearse", project.deploy_line(&project.developer)));
    if !output.is_ok && !output.text.contains("cannot rehearse") {
        site.journal.fail(&project.name, Check::Truth, format!("a good release fails on a copy: {}", output.text));
    }
    project.release = release;
    project.commit(site);
    serves_after(site, project, "deploy --rehearse");
    keeps_tasks(site, project, &before, "deploy --rehearse");
}

/// A preview that would share a host directory or a port with the project is refused.
fn fill_a_preview(site: &Site, project: &mut Project, _: u64) {
    let (preview, before) = (format!("preview{}", &project.name[3..]), project.tasks(site));
    let clone =
        project.clone_with(&format!("echo PORT={} >> .env && echo DOMAIN={preview}.test >> .env", project.port + 3000));
    let caller = Caller { checkout: Some(clone.path().into()), ..project.administrator() };
    let rows = lock(&project.client).rows.clone();
    let line = format!("{PLAIN_DEPLOY} -p {preview} --ttl 1h --data-from {}", project.name);
    let output = site.run(&caller, &line);
    if output.is_ok {
        for store in project.checkout.stores.iter().filter(|store| store.volume.is_some()) {
            let text =
                succeeds(site, &caller, &format!("service exec {preview}_db cat {}", store.path)).unwrap_or_default();
            let found: BTreeSet<_> = text.split_whitespace().filter_map(|row| row.parse().ok()).collect();
            if rows.get(&store.path).is_some_and(|rows| !rows.is_subset(&found)) {
                site.journal.fail(&project.name, Check::Rows, format!("{} of the preview lacks rows", store.path));
            }
        }
        succeeds(site, &caller, &format!("{PLAIN_DEPLOY} -p {preview} --ttl 1s --detach"));
        let is_gone = || !site.must(site.manager(), "volume ls --cluster --quiet").contains(&preview);
        wait_until("the preview's volumes are gone", SOON * 2, is_gone);
    } else if site.must(site.manager(), "stack ls").contains(&preview) {
        site.journal.fail(&project.name, Check::Truth, format!("the preview does not start: {}", output.text));
    }
    serves_after(site, project, &line);
    keeps_tasks(site, project, &before, "its preview");
}

/// No row may be missing afterwards. The later events then use the backups from before both renames.
fn rename_and_back(site: &Site, project: &mut Project, _: u64) {
    let (other, caller) = (format!("renamed{}", &project.name[3..]), project.administrator());
    let there = format!("stack rename {} {other}", project.name);
    let back = format!("stack rename {other} {}", project.name);
    if succeeds_between_jobs(site, &caller, &there).is_some() {
        succeeds_between_jobs(site, &caller, &back);
        project.is_backup_forgotten = true;
        serves_after(site, project, &back);
    }
}

/// A stack token's images may not be used in another stack.
fn restore_a_copy(site: &Site, project: &mut Project, _: u64) {
    let (copy, caller, before) = (format!("copy{}", &project.name[3..]), project.administrator(), project.tasks(site));
    let line = format!("stack restore --as {copy} {}", project.name);
    if !project.has("backups") || project.has("token") || succeeds(site, &caller, &line).is_none() {
        return;
    }
    for (path, saved) in &project.saved {
        let text = succeeds(site, &caller, &format!("service exec {copy}_db cat {path}")).unwrap_or_default();
        if !saved.is_subset(&text.split_whitespace().filter_map(|row| row.parse().ok()).collect()) {
            site.journal.fail(&project.name, Check::Rows, format!("{path} of the copy lacks rows of the backup"));
        }
    }
    serves_after(site, project, &line);
    succeeds(site, &caller, &format!("stack rm --detach=false {copy}"));
    keeps_tasks(site, project, &before, "its copy");
}

fn prune(site: &mut Site, _: &mut [Project]) {
    succeeds(site, &Caller::default(), "image prune --cluster --force");
    for host in HOSTS {
        for line in ["system prune --force --volumes", "volume prune --all --force"] {
            succeeds(site, &Caller { host: Some(host), ..Caller::default() }, line);
        }
    }
}

fn upgrade(site: &mut Site, projects: &mut [Project]) {
    let before = each(projects, |project| project.tasks(site));
    site.install();
    for host in HOSTS {
        site.cluster.stop_daemon(host);
        site.cluster.dev(&["start", &host.to_string()]);
        site.cluster.wait_all_ready(host);
    }
    deploy_after_upgrade(site, projects, before);
}

/// The first deploy records fields that the release did not have. `before` are the tasks that must outlive it.
fn deploy_after_upgrade(site: &Site, projects: &mut [Project], before: Vec<BTreeSet<String>>) {
    each(projects, |project| succeeds(site, &project.developer, &project.deploy_line(&project.developer)));
    for project in projects.iter_mut().filter(|project| project.has("project-backup")) {
        project.commit(site);
        deploy_as_administrator(site, project);
        back_up(site, std::slice::from_mut(project));
    }
    projects.iter().zip(before).for_each(|(project, before)| keeps_tasks(site, project, &before, "the upgrade"));
}

/// A service manager starts it again at once.
fn kill_daemon(site: &mut Site, _: &mut [Project], host: u8) {
    site.cluster.dev(&["kill", &host.to_string()]);
    site.cluster.dev(&["start", &host.to_string()]);
}

/// The daemon restarts while the shim of one database does not respond. That must cost no project a task.
fn hang_a_shim(site: &mut Site, projects: &mut [Project], host: u8) {
    let before = each(projects, |project| project.tasks(site));
    let on_host = projects.iter().filter(|project| project.data_host == host);
    let task = on_host.flat_map(|project| site.tasks(&format!("{}_db", project.name))).find(|(_, pid)| *pid != 0);
    let _stopped = task.map(|(_, pid)| StoppedShim::of(pid));
    kill_daemon(site, projects, host);
    succeeds(site, &Caller { host: Some(host), ..Caller::default() }, "ps");
    each(projects, |project| serves_after(site, project, "has restarted beside a hung shim"));
    projects.iter().zip(before).for_each(|(project, before)| keeps_tasks(site, project, &before, "a hung shim"));
}

/// Another service mounts a directory whose file system hangs. The projects must keep their tasks, and start new ones.
fn hang_a_mount(site: &mut Site, projects: &mut [Project], host: u8) {
    let Some(first) = projects.first() else { return };
    let image = first.checkout.compose["services"]["db"]["image"].as_str().expect("an image").to_owned();
    let before = each(projects, |project| site.tasks(&format!("{}_db", project.name)));
    let share = site.path("hung");
    std::fs::create_dir_all(&share).expect("a directory");
    let _hung = HungMount::over(share.clone().into());
    let options =
        format!("--constraint node.hostname=={} --mount type=bind,src={share},dst=/data", site.hostname(host));
    site.must(host, &format!("service create --detach --no-resolve-image --name stuck --replicas 4 {options} {image}"));
    wait_until("its tasks wait", SOON, || site.must(host, "service ps --no-trunc stuck").contains("does not respond"));

    each(projects, |project| scale_up_and_down(site, project, 0));
    for (project, before) in projects.iter().zip(before) {
        if site.tasks(&format!("{}_db", project.name)) != before {
            site.journal.fail(&project.name, Check::Unchanged, "a hung mount replaced the database's task".into());
        }
    }
    site.must(host, "service rm stuck");
}

fn cut_power(site: &mut Site, projects: &mut [Project], host: u8) {
    site.live.remove(&host);
    site.disks.cut_power(&site.cluster, &[host]);
    outage_is_reported(site, projects, host);
    site.disks.power_on(&site.cluster, host);
    site.live.insert(host);
}

fn partition(site: &mut Site, projects: &mut [Project], host: u8) {
    site.live.remove(&host);
    site.cluster.dev(&["partition", &host.to_string()]);
    outage_is_reported(site, projects, host);
    site.cluster.dev(&["heal"]);
    site.live.insert(host);
}

/// A project with a directory on the host cannot leave it. The drain may then fail, and must name that project.
fn drain(site: &Site, projects: &mut [Project], host: u8) {
    let line = format!("node update --availability drain --move-volumes --timeout 30s {}", site.hostname(host));
    let output = site.run(&Caller::default(), &line);
    let error = output.text.lines().rfind(|line| !line.starts_with("hint")).unwrap_or_default();
    let is_stuck = |it: &Project| it.has("host-directory") && it.data_host == host && error.contains(&it.name);
    if !output.is_ok && !projects.iter().any(is_stuck) {
        site.journal.fail("", Check::Command, format!("swarm {line}: {error}"));
    }
    each(projects, |project| serves_after(site, project, &line));
}

fn drain_and_return(site: &mut Site, projects: &mut [Project], host: u8) {
    drain(site, projects, host);
    site.must(site.manager(), &format!("node update --availability active {}", site.hostname(host)));
}

/// The host keeps its disk.
fn remove_and_add_node(site: &mut Site, projects: &mut [Project], host: u8) {
    drain(site, projects, host);
    site.live.remove(&host);
    site.must(site.manager(), &format!("node demote {}", site.hostname(host)));
    site.must(host, "leave");
    site.must(site.manager(), &format!("node rm {}", site.hostname(host)));
    site.join(host);
}

/// The checker recovers from this by the advice of the status alone.
fn lose_host(site: &mut Site, projects: &mut [Project], host: u8) {
    let copied = each(projects, |project| super::forecast::rows_in_standby(site, project));
    let forecast = super::forecast::Forecast::of(site, host);
    site.destroy(host);
    for (project, copied) in projects.iter().zip(copied).filter(|(project, _)| project.data_host == host) {
        forecast.check_data(site, project, copied.is_some());
        lock(&project.client).rows = copied.unwrap_or_else(|| project.saved.clone());
    }
    outage_is_reported(site, projects, host);
    forecast.check(site);
}

fn lose_all_hosts(site: &mut Site, projects: &mut [Project]) {
    back_up(site, projects);
    HOSTS.into_iter().for_each(|host| site.destroy(host));
    each(projects, |project| lock(&project.client).rows = project.saved.clone());
    let is_upgrade = !site.is_upgraded();
    site.install();
    site.boot(1);
    site.live.insert(1);
    let (address, target) = (site.cluster.host(1).address, site.path(TARGET));
    let line = format!("init --advertise-addr {address} --restic-image restic:test --restore-from {target}");
    let output = site.run(&Caller { host: Some(1), ..Caller::default() }, &line);
    assert!(output.text.contains("Swarm restored"), "swarm {line}: {}", output.text);
    each(projects, |project| {
        let is_named = output.text.lines().any(|it| it.contains("does not run") && it.contains(&project.name));
        if project.checkout.stores.iter().all(|store| project.is_backed_up(store)) {
            serves_after(site, project, "init --restore-from");
        } else if output.is_ok || !is_named {
            site.journal.fail(&project.name, Check::Truth, "the restore does not say that it is down".into());
        }
    });
    if is_upgrade {
        // The lost nodes hold the feature level back until they are removed.
        super::checker::recovers(site, projects);
        let before = each(projects, |project| project.tasks(site));
        deploy_after_upgrade(site, projects, before);
    }
}
