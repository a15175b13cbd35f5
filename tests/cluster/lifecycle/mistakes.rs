//! Ordinary mistakes. The product may refuse each one or do what was meant, but a warning excuses nothing.
//!
//! Each event ends by putting the project back as its repository has it, so that the checks after every event apply.

use super::checker::{Protection, keeps_tasks, succeeds, waits};
use super::events::deploy_as_administrator;
use super::project::Project;
use super::site::{Caller, HOSTS, Site, write};
use crate::harness::registry::HTPASSWD;

/// As [`Project::deploy_line`], but with the files that are found by their names.
pub const PLAIN_DEPLOY: &str = "deploy --timeout 60s --with-registry-auth";

/// Runs a command that may be refused, and checks the project if it is not. Returns whether it has succeeded.
fn tries(site: &Site, project: &mut Project, caller: &Caller, line: &str) -> bool {
    let before = Protection::of(site, project);
    let is_ok = site.run(caller, line).is_ok;
    if is_ok {
        before.outlives(site, project, line);
    }
    is_ok
}

/// The administrator deploys a clone after running `script` in it. An empty `line` stands for the usual command.
fn deploy_edited_clone(site: &Site, project: &mut Project, script: &str, line: &str) {
    let clone = project.clone_with(script);
    let caller = Caller { checkout: Some(clone.path().into()), ..project.administrator() };
    let line = if line.is_empty() { project.deploy_line(&caller) } else { line.to_owned() };
    if tries(site, project, &caller, &line) {
        deploy_as_administrator(site, project);
    }
}

pub fn deploy_without_dotenv(site: &Site, project: &mut Project, _: u64) {
    deploy_edited_clone(site, project, "rm -f .env", "");
}

/// The developer reaches the database from the laptop.
pub fn deploy_local_files(site: &Site, project: &mut Project, _: u64) {
    let port = project.port + 1000;
    let script = format!("echo \"services: {{db: {{ports: ['{port}:80']}}}}\" > compose.override.yaml");
    deploy_edited_clone(site, project, &script, PLAIN_DEPLOY);
}

/// The file with the backups is not named.
pub fn forget_a_file(site: &Site, project: &mut Project, _: u64) {
    deploy_edited_clone(site, project, "true", PLAIN_DEPLOY);
}

pub fn rename_a_mounted_directory(site: &Site, project: &mut Project, _: u64) {
    deploy_edited_clone(site, project, "sed -i s,./uploads:,./var/uploads:, compose.yaml", "");
}

pub fn deploy_from_a_renamed_directory(site: &Site, project: &mut Project, _: u64) {
    deploy_beside(site, project, false);
}

pub fn deploy_a_second_stack(site: &Site, project: &mut Project, _: u64) {
    deploy_beside(site, project, true);
}

/// Deploys the same files as another stack, with an address of its own. Whoever does that later resets its data.
fn deploy_beside(site: &Site, project: &mut Project, is_named: bool) {
    let other = format!("{}{}", if is_named { "staging" } else { "renamed" }, &project.name[3..]);
    let variables = format!("echo PORT={} >> .env && echo DOMAIN={other}.test >> .env", project.port + 2000);
    let clone = project
        .clone_with(&format!("{variables} && mkdir .{other} && mv .git* .env * .{other} && mv .{other} {other}"));
    let caller = Caller { checkout: Some(clone.path().into()), below: other.clone(), ..project.administrator() };
    let line = format!("{PLAIN_DEPLOY}{}", if is_named { format!(" -p {other}") } else { String::new() });
    let before = Protection::of(site, project);
    if site.run(&caller, &line).is_ok {
        for store in &project.checkout.stores {
            succeeds(site, &caller, &format!("service exec {other}_db rm -f {}", store.path));
        }
        before.outlives(site, project, &line);
    }
    // A deploy that has failed while it waited has created the stack too.
    site.run(&caller, &format!("stack rm --detach=false {other}"));
}

/// The directory of an unrelated repository has the project's name.
pub fn take_down_from_another_repository(site: &Site, project: &mut Project, _: u64) {
    let name = project.name.clone();
    let commit = "git -c user.name=dev -c user.email=dev@example.com commit -qm first";
    let clone = project.clone_with(&format!(
        "mkdir {name} && cp compose.yaml .env {name} && cd {name} && git init -q && git add compose.yaml && {commit}"
    ));
    let caller = Caller { checkout: Some(clone.path().into()), below: name, ..project.administrator() };
    if tries(site, project, &caller, "compose down") {
        deploy_as_administrator(site, project);
    }
}

/// The database would keep the password that is in its data, so the application could not log in.
pub fn edit_the_database_password(site: &Site, project: &mut Project, _: u64) {
    if !project.has("database") {
        return;
    }
    let before = project.tasks(site);
    deploy_edited_clone(site, project, "sed -i s/first-password/second-password/ compose.yaml", "");
    keeps_tasks(site, project, &before, "a deploy with another password");
}

/// Gives the service with the data a second replica, first by hand and then in the file.
pub fn scale_the_data(site: &Site, project: &mut Project, _: u64) {
    // Each replica has its own anonymous volumes, as under Compose.
    if project.has("image-volume") {
        return;
    }
    let caller = project.administrator();
    let name = project.name.clone();
    if tries(site, project, &caller, &format!("service scale {name}_db=2")) {
        waits(site, project, &caller, &format!("service scale {name}_db=1"));
    }
    let mut scaled = project.checkout.compose.clone();
    scaled["services"]["db"]["deploy"]["replicas"] = 2.into();
    let clone = project.clone_with("true");
    write(&clone.path().join("compose.yaml"), &scaled.to_string(), 0o644);
    let line = project.deploy_line(&caller);
    if tries(site, project, &Caller { checkout: Some(clone.path().into()), ..caller.clone() }, &line) {
        waits(site, project, &caller, &format!("service scale {name}_db=1"));
        deploy_as_administrator(site, project);
    }
}

/// Under Compose, none of these commands touches the data of a stopped project.
pub fn clean_up(site: &Site, project: &mut Project, _: u64) {
    let caller = project.administrator();
    let before = Protection::of(site, project);
    succeeds(site, &caller, &format!("compose -p {} stop", project.name));
    for host in HOSTS {
        let caller = Caller { host: Some(host), ..caller.clone() };
        site.run(&caller, "volume prune --all --force");
        let listed = site.run(&caller, &format!("volume ls -q -f name={}_", project.name)).text;
        listed.lines().for_each(|volume| drop(site.run(&caller, &format!("volume rm {volume}"))));
    }
    succeeds(site, &caller, &format!("compose -p {} start", project.name));
    before.outlives(site, project, "volume rm");
}

/// The release that is taken back has also added a password.
pub fn roll_back_twice(site: &Site, project: &mut Project, _: u64) {
    let earlier = project.checkout.facts.clone();
    if project.has("route") {
        project.add("password");
    }
    project.edit_code();
    project.commit(site);
    deploy_as_administrator(site, project);
    let caller = project.administrator();
    let line = format!("stack rollback --timeout 60s {}", project.name);
    for facts in [earlier, project.checkout.facts.clone()] {
        project.checkout.facts = facts;
        tries(site, project, &caller, &line);
    }
    deploy_as_administrator(site, project);
}

/// An administrator protects the route, and the developer's next deploy does not know of that.
pub fn deploy_over_a_password(site: &Site, project: &mut Project, _: u64) {
    if !project.has("route") || project.has("password") {
        return;
    }
    let name = project.name.clone();
    let clone = project.clone_with("true");
    write(&clone.path().join("staff"), HTPASSWD, 0o644);
    let caller = Caller { checkout: Some(clone.path().into()), ..project.administrator() };
    succeeds(site, &caller, &format!("secret create --label com.docker.stack.namespace={name} {name}_staff staff"));
    project.add("password");
    waits(
        site,
        project,
        &caller,
        &format!("service update --route-add {name}.test,basic-auth={name}_staff {name}_web"),
    );
    let developer = project.developer.clone();
    let line = project.deploy_line(&developer);
    tries(site, project, &developer, &line);
    project.commit(site);
    deploy_as_administrator(site, project);
}
