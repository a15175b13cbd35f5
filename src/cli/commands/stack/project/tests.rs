use super::super::super::deploy::loaded;
use super::super::super::files::FileArgs;
use super::super::checkout::Filter;
use super::*;
use crate::json::list;
use compose::Dialect;
use compose::defaults;
use std::fs;

struct Project(tempfile::TempDir);

impl Project {
    /// A name that ends with a slash is a directory.
    fn with(files: &[(&str, &str)]) -> Self {
        let project = Self(tempfile::tempdir().unwrap());
        files.iter().for_each(|(name, text)| project.write(name, text));
        project
    }

    fn write(&self, name: &str, text: &str) {
        let path = self.0.path().join(name);
        fs::create_dir_all(if name.ends_with('/') { &path } else { path.parent().unwrap() }).unwrap();
        if !name.ends_with('/') {
            fs::write(path, text).unwrap();
        }
    }

    fn plan(&self, yaml: &str, deployed: &Deployed) -> Result<(Stack, Plan)> {
        self.plan_in(&Checkout::new(self.0.path()), yaml, deployed)
    }

    fn plan_in(&self, checkout: &Checkout, yaml: &str, deployed: &Deployed) -> Result<(Stack, Plan)> {
        let file = tempfile::Builder::new().prefix(".wh.").tempfile_in(self.0.path()).unwrap();
        fs::write(&file, yaml).unwrap();
        let mut stack =
            loaded(&FileArgs::of(&[file.path().to_owned()]).read_as(Dialect::Compose)?, Some("shop"))?.stack;
        drop(file);
        let plan = plan(&mut stack, checkout, deployed)?;
        defaults::apply(&mut stack);
        defaults::attach_backups(&mut stack).map_err(CliError::usage)?;
        Ok((stack, plan))
    }

    /// What the one mount of the one service becomes.
    fn outcome(&self, mount: &str, top: &str, deployed: &Deployed) -> String {
        match self.plan(&format!("services: {{web: {{image: web, volumes: ['{mount}']}}}}\n{top}"), deployed) {
            Ok((_, plan)) => plan.outcomes.into_values().next().unwrap().1,
            Err(error) => error.to_string(),
        }
    }
}

fn as_deployed(stack: &Stack) -> Deployed {
    let request = api_types::json::stack_request(stack).unwrap();
    Deployed {
        services: list(&request, "/Services")
            .iter()
            .map(|it| serde_json::from_value(json!({ "Spec": it })).unwrap())
            .collect(),
        ..Deployed::default()
    }
}

#[test]
fn a_new_path_is_judged_by_what_the_checkout_has() {
    let project = Project::with(&[
        (".gitignore", "/ignored\r\nuploads/*\r\n!uploads/.gitkeep\r\n"),
        ("conf", "abc"),
        ("empty/sub/", ""),
        ("kept/.gitkeep", ""),
        ("ignored/file", "abc"),
        ("uploads/photo", "abc"),
        ("pg/18/docker/PG_VERSION", "18"),
        ("src/main.py", "abc"),
    ]);
    for (mount, expected) in [
        ("./conf:/x:ro", "1 uploaded file (3B)"),
        ("./conf:/x", "1 uploaded file (3B), with writes kept in volume shop_files-conf"),
        ("./src:/x", "1 uploaded file (3B), with writes kept in volume shop_files-src"),
        ("./data/db:/x", "volume shop_dir-data-db (absent here)"),
        ("./empty:/x", "volume shop_dir-empty (empty here)"),
        ("./kept:/x", "volume shop_dir-kept (empty here)"),
        ("./ignored:/x", "volume shop_dir-ignored (ignored by git)"),
        ("./ignored:/x:ro", "1 uploaded file (3B)"),
        ("./uploads:/x", "volume shop_dir-uploads (ignored by git)"),
        ("./pg:/x", "volume shop_dir-pg (holds a database here)"),
        (".:/x:ro", "4 uploaded files (46B); left out: ignored, pg/18/docker, uploads/photo"),
    ] {
        assert_eq!(project.outcome(mount, "", &Deployed::default()), expected, "{mount}");
    }
    let chosen = |mount, choice| project.outcome(mount, &format!("x-mounts: {choice}"), &Deployed::default());
    assert_eq!(chosen("./src:/x", "{./src: volume}"), "volume shop_dir-src (x-mounts)");
    assert!(chosen("./ignored:/x", "{./ignored: files}").starts_with("1 uploaded file"));
    assert!(chosen("./src:/x", "{./src: host}").ends_with("/src on the node (x-mounts)"));
    assert!(chosen("./conf:/x", "{./conf: volume}").contains("is a file, and a volume is a directory"));
}

#[test]
fn a_later_deploy_keeps_the_choice() {
    let (project, yaml) =
        (Project::with(&[("src/a", "1")]), "services: {web: {image: web, volumes: [./data:/d, ./src:/s]}}");
    let deployed = as_deployed(&project.plan(yaml, &Deployed::default()).unwrap().0);
    project.write("data/file", "local");
    project.write(".gitignore", "src");
    assert_eq!(project.outcome("./data:/d", "", &deployed), "volume shop_dir-data (as deployed before)");
    assert!(project.outcome("./src:/s", "", &deployed).starts_with("1 uploaded file"));
    assert!(
        project.plan(yaml, &deployed).unwrap().1.warnings[0]
            .to_string()
            .contains("./data is a volume, so its content here")
    );
    fs::remove_dir_all(project.0.path().join("src")).unwrap();
    let (stack, plan) = project.plan(yaml, &deployed).unwrap();
    assert!(plan.warnings[1].to_string().ends_with("./src does not exist here, so the deployed version stays"));
    assert_eq!(as_deployed(&stack).services, deployed.services);

    // Its node has not reported the first write yet.
    let after_removal = Deployed { volumes: [("shop_dir-data".to_owned(), false)].into(), ..Deployed::default() };
    assert_eq!(project.outcome("./data:/d", "", &after_removal), "volume shop_dir-data (as deployed before)");
    let written = Deployed { volumes: [("shop_files-data".to_owned(), true)].into(), ..Deployed::default() };
    assert!(project.outcome("./data:/d:ro", "", &written).ends_with("kept in volume shop_files-data"));
    let mount = json!({ "Type": "bind", "Source": project.0.path().join("data") });
    let service = json!({ "Spec": { "TaskTemplate": { "ContainerSpec": { "Mounts": [mount] } } } });
    let services = vec![serde_json::from_value(service).unwrap()];
    let by_stack_deploy = Deployed { services, ..Deployed::default() };
    assert!(project.outcome("./data:/d", "", &by_stack_deploy).ends_with("on the node (as deployed before)"));
}

#[test]
fn only_a_change_of_content_changes_the_services_that_mount_it() {
    let project = Project::with(&[("a/file", "1"), ("b/file", "1"), (".gitignore", "*.log")]);
    let yaml = "services: {a: {image: x, volumes: ['./a:/a:ro']}, b: {image: x, volumes: ['./b:/b']}}";
    let specs = || project.plan(yaml, &Deployed::default()).unwrap().0.services;
    let first = specs();
    project.write("a/file", "1");
    project.write("a/debug.log", "x");
    assert_eq!(specs(), first);
    project.write("b/file", "2");
    let second = specs();
    assert!(second[0] == first[0] && second[1] != first[1]);
}

#[test]
fn a_directory_that_one_service_only_reads_is_filled_through_the_mount_above_it() {
    let project = Project::with(&[("app.py", "")]);
    let yaml = "services: {app: {image: x, volumes: ['.:/app']}, proxy: {image: x, volumes: ['./static:/www:ro']}, \
        db: {image: x, volumes: ['./data:/data']}}";
    let (_, plan) = project.plan(yaml, &Deployed::default()).unwrap();
    let of_app = plan.outcomes.iter().filter(|((service, _), _)| service == "shop_app");
    let of_app: Vec<_> = of_app.map(|((_, target), (source, _))| format!("{source}:{target}")).collect();
    assert_eq!(of_app, [".:/app", "./static:/app/static"]);
}

#[test]
fn a_path_above_the_limit_is_rejected_with_its_line() {
    let project = Project::with(&[("big/", "")]);
    fs::File::create(project.0.path().join("big/file")).unwrap().set_len(FILES_BYTES_MAX + 1).unwrap();
    let error = project.outcome("./big:/x", "", &Deployed::default());
    assert!(error.contains(":1: ./big cannot be uploaded: it exceeds the limit of 256MiB"), "{error}");
}

#[test]
fn paths_that_read_alike_get_different_volumes() {
    let names = [".", "./a/b", "./a-b", "./a b", "../a/b", "~/a/b", "./.a/b"].map(slug);
    assert_eq!(names.iter().collect::<std::collections::BTreeSet<_>>().len(), names.len(), "{names:?}");
    names.iter().for_each(|slug| swarm_model::spec::volume_name(&format!("shop_dir{slug}")).unwrap());
}

#[test]
fn a_routed_service_starts_first_unless_two_of_its_tasks_would_collide() {
    let project = Project::with(&[("src/a", "1")]);
    for (settings, starts_first) in [
        ("", true),
        ("volumes: [./src:/app]", true),
        ("deploy: {update_config: {parallelism: 2}}", true),
        ("deploy: {update_config: {order: stop-first}}", false),
        ("volumes: [./data:/data]", false),
        ("volumes: [/data]", false),
        ("volumes: [/srv:/data]", false),
        ("ports: [{target: 80, published: 8080, mode: host}]", false),
    ] {
        let yaml = format!("services: {{web: {{image: x, x-routes: [{{host: a.example, port: 80}}], {settings}}}}}");
        let spec = project.plan(&yaml, &Deployed::default()).unwrap().0.services.remove(0).spec;
        assert_eq!(spec.rollback_config().order == UpdateOrder::StartFirst, starts_first, "{settings}");
        assert_eq!(spec.task.container.readiness.unwrap().action, ProbeAction::Tcp { port: 80 });
    }
}

#[test]
fn a_new_mount_that_would_hide_written_files_needs_a_choice() {
    let project = Project::with(&[("app/main.py", "")]);
    let before = "services: {web: {image: x, volumes: ['./app:/app']}}";
    let mut deployed = as_deployed(&project.plan(before, &Deployed::default()).unwrap().0);
    let sidecar = before.replace("}}", "}, proxy: {image: x, volumes: ['./app/media:/media:ro']}}");
    for yaml in [sidecar, before.replace("']", "', './app/media:/app/media']")] {
        deployed.volumes.insert("shop_files-app".to_owned(), false);
        assert!(project.plan(&yaml, &deployed).is_ok());
        deployed.volumes.insert("shop_files-app".to_owned(), true);
        assert!(project.plan(&yaml, &deployed).unwrap_err().to_string().contains("./app/media would hide"));
        let (stack, plan) = project.plan(&format!("{yaml}\nx-mounts: {{./app/media: volume}}"), &deployed).unwrap();
        assert!(plan.warnings[0].to_string().contains("./app/media hides"));
        let later = Deployed { volumes: deployed.volumes.clone(), ..as_deployed(&stack) };
        assert_eq!(project.plan(&yaml, &later).unwrap().1.warnings, []);
    }
}

#[test]
fn the_plan_says_what_nested_mounts_do_not_share() {
    let project = Project::with(&[("app/media/logo", "")]);
    let plan = |one: &str, other: &str| {
        let yaml = format!("services: {{a: {{image: x, volumes: ['{one}']}}, b: {{image: x, volumes: ['{other}']}}}}");
        project.plan(&yaml, &Deployed::default()).unwrap().1
    };
    let outcome = |plan: &Plan, service: &str, target: &str| plan.outcomes[&(service.into(), target.into())].1.clone();
    let media = outcome(&plan("./app:/app", "./app/media:/m:ro"), "shop_b", "/m");
    assert!(media.ends_with("; not what shop_a writes to /app/media"), "{media}");
    assert!(outcome(&plan("./data:/d", "./data/pg:/pg"), "shop_a", "/d/pg").starts_with("volume shop_dir-data-pg"));
    assert!(plan("./data:/d:ro", "./data/pg:/pg").warnings[0].to_string().ends_with("so shop_a does not see it there"));
    let warnings = plan("./app:/app", "./app/media/logo:/logo").warnings;
    assert!(
        warnings[0].to_string().ends_with("such as \"./app/media/logo:/app/media/logo\" in shop_a"),
        "{warnings:?}"
    );
    assert!(plan("./app:/app", "./app/media/logo:/logo:ro").warnings.is_empty());
}

#[test]
fn an_ignored_env_file_is_uploaded_only_once_accepted_and_must_then_be_there() {
    let project = Project::with(&[("app/main.py", ""), ("app/.env", "A=1"), (".gitignore", ".env")]);
    let yaml = "services: {web: {image: x, volumes: ['./app:/app:ro']}}";
    let (mut stack, plan) = project.plan(yaml, &Deployed::default()).unwrap();
    assert!(
        plan.warnings[0].to_string().contains("./app is uploaded without .env")
            && plan.undecided.contains("./app/.env")
    );
    stack.services[0].spec.labels.insert(LABEL_IGNORED_FILES.to_owned(), r#"["./app/.env"]"#.to_owned());
    let deployed = as_deployed(&project.plan(yaml, &as_deployed(&stack)).unwrap().0);
    fs::remove_file(project.0.path().join("app/.env")).unwrap();
    assert!(project.plan(yaml, &deployed).unwrap_err().to_string().contains("./app lacks ./app/.env, which git"));
    project.write("app/.env", "");
    assert_eq!(as_deployed(&project.plan(yaml, &deployed).unwrap().0).ignored_files().count(), 0);
}

#[test]
fn an_ignored_path_is_uploaded_once_it_is_accepted_and_until_it_is_emptied() {
    let ignored = (".gitignore", "local.py\nvendor\npg");
    let project = Project::with(&[
        ignored,
        ("app/a", ""),
        ("app/local.py", "1"),
        ("app/vendor/b", ""),
        ("app/pg/PG_VERSION", ""),
    ]);
    let yaml = "services: {web: {image: x, volumes: ['./app:/app:ro']}}";
    let (mut stack, plan) = project.plan(yaml, &Deployed::default()).unwrap();
    assert_eq!(Vec::from_iter(plan.undecided), ["./app/local.py", "./app/vendor"]);
    stack.services[0].spec.labels.insert(LABEL_IGNORED_FILES.to_owned(), r#"["./app/vendor"]"#.to_owned());
    let (stack, plan) = project.plan(yaml, &as_deployed(&stack)).unwrap();
    assert!(plan.undecided.is_empty() && plan.bundles[0].contents.left_out == ["local.py", "pg"]);
    fs::remove_dir_all(project.0.path().join("app/vendor")).unwrap();
    assert!(project.plan(yaml, &as_deployed(&stack)).unwrap_err().to_string().contains("lacks ./app/vendor"));
    project.write("app/vendor/", "");
    assert_eq!(as_deployed(&project.plan(yaml, &as_deployed(&stack)).unwrap().0).ignored_files().count(), 0);
}

#[test]
fn the_summary_names_what_is_public_new_and_left_out() {
    let project = Project::with(&[(".gitignore", "vendor"), ("app/a", ""), ("app/vendor/b", "")]);
    let yaml = "services: {web: {image: x, ports: ['5432:5432', '127.0.0.1:81:81'], \
        volumes: [./app:/a, ./pg:/b, rows:/c, old:/d, far:/e]}}\nvolumes: {rows: , old: , far: {external: true}}";
    let deployed = Deployed { volumes: [("shop_old".to_owned(), true)].into(), ..Deployed::default() };
    let (stack, plan) = project.plan(yaml, &deployed).unwrap();
    let ports = json!([{"PublishedPort": 82, "Protocol": "tcp"}, {"PublishedPort": 83, "HostIP": "127.0.0.1"}]);
    let orphan = serde_json::from_value(json!({"Spec": {"Name": "shop_old"}, "Endpoint": {"Ports": ports}})).unwrap();
    assert_eq!(
        super::super::summary::page(vec!["compose.yaml".to_owned()], &stack, &plan, &deployed, &[&orphan], false),
        "Files:        compose.yaml\nPublic:       web (5432/tcp), shop_old (82/tcp; not in the files)\n\
         Starts empty: shop_dir-pg for ./pg, shop_rows\n\
         No backup:    far, shop_dir-pg, shop_old, shop_rows\nLeft out:     ./app/vendor\n"
    );
}

#[test]
fn the_summary_names_a_service_with_the_api_socket_even_if_it_is_mounted_read_only() {
    let yaml =
        "services: {proxy: {image: x, volumes: ['/var/run/docker.sock:/var/run/docker.sock:ro']}, web: {image: x}}";
    let (stack, plan) = Project::with(&[]).plan(yaml, &Deployed::default()).unwrap();
    let page = super::super::summary::page(Vec::new(), &stack, &plan, &Deployed::default(), &[], false);
    let line = "Full access:  proxy (/var/run/docker.sock controls its host, and on a manager the cluster)\n";
    assert!(page.contains(line), "{page}");
}

#[test]
fn the_summary_names_only_the_data_that_the_default_target_leaves_out() {
    let yaml = "services: {web: {image: x, deploy: {replicas: 2}, volumes: ['rows:/a', 'cache:/b', '/srv:/c']}}\n\
        volumes: {rows: {}, cache: {x-backup: false}}";
    let deployed = Deployed { has_default_target: true, ..Deployed::default() };
    let (mut stack, plan) = Project::with(&[]).plan(yaml, &deployed).unwrap();
    compose::defaults::complete(&mut stack).unwrap();
    let page = super::super::summary::page(Vec::new(), &stack, &plan, &deployed, &[], false);
    assert!(page.contains("No backup:    /srv, shop_cache\n"), "{page}");
}

#[test]
fn a_volume_of_the_plan_is_backed_up_under_its_name() {
    let yaml = "services: {web: {image: x, volumes: ['./data:/data', './src:/app', /cache]}}\n\
        volumes: {dir-data: {x-backup: s3}, files-src: {x-backup: s3}, web.SLOT-cache: {x-backup: s3}}";
    let (stack, _) = Project::with(&[("src/a", "")]).plan(yaml, &Deployed::default()).unwrap();
    let volumes: Vec<_> = stack.services[0].spec.backups.iter().map(|policy| policy.volume.as_str()).collect();
    assert_eq!(volumes, ["shop_dir-data", "shop_files-src", "shop_web.{{.Task.Slot}}-cache"]);
}

#[test]
fn a_pushed_commit_takes_ignored_directories_from_the_work_tree() {
    let (commit, tree) =
        (Project::with(&[]), Project::with(&[(".gitignore", "build"), ("build/a", ""), ("new/a", "")]));
    let mut checkout = Checkout::new(commit.0.path());
    checkout.work_tree = Some(tree.0.path().to_owned());
    let locate = |name: &str| checkout.locate(&commit.0.path().join(name)).unwrap();
    assert_eq!(locate("build"), (tree.0.path().join("build"), Found::Ignored));
    assert_eq!(locate("new").1, Found::Absent);
}

#[test]
fn a_scratch_volume_gets_no_name_so_that_its_pod_shares_it() {
    let yaml = "services: {web: {image: web, volumes: ['site:/site']}}\nvolumes: {site: {x-scratch: true}}";
    let (stack, plan) = Project::with(&[]).plan(yaml, &Deployed::default()).unwrap();
    let source = &stack.services[0].spec.task.container.mounts[0].source;
    assert!(matches!(source, MountSource::Volume { name, .. } if name.is_empty()), "{source:?}");
    assert!(plan.table(&stack).unwrap().contains("a scratch volume for each pod"));
}

#[test]
fn a_tracked_file_is_uploaded_whatever_pattern_matches_it() {
    prereq::require!("git");
    let tracked = ["conf/main", "conf/a.local", "conf/gen/deep/b", "rules/default", "data/.gitkeep", "redis/conf"];
    let project = Project::with(&tracked.map(|name| (name, "x")));
    for args in [["init", "-q"], ["add", "."]] {
        assert!(std::process::Command::new("git").current_dir(project.0.path()).args(args).status().unwrap().success());
    }
    project.write(".gitignore", "*.local\ngen/\nrules/*\n/data\n");
    for untracked in ["conf/b.local", "conf/gen/deep/.env", "rules/learned", "data/rows", "redis/dump.rdb"] {
        project.write(untracked, "x");
    }
    for (mount, expected) in [
        ("./conf:/x:ro", "3 uploaded files (3B); left out: b.local, gen/deep/.env"),
        ("./rules:/x", "1 uploaded file (1B), with writes kept in volume shop_files-rules; left out: learned"),
        ("./rules:/x:ro", "2 uploaded files (2B)"),
        ("./redis:/x", "1 uploaded file (1B), with writes kept in volume shop_files-redis; left out: dump.rdb"),
        ("./data:/x", "volume shop_dir-data (ignored by git)"),
    ] {
        assert_eq!(project.outcome(mount, "", &Deployed::default()), expected, "{mount}");
    }
    let plan = || project.plan("services: {web: {image: web, volumes: ['./conf:/x:ro']}}", &Deployed::default());
    assert!(
        plan().unwrap().1.warnings[0]
            .to_string()
            .contains("./conf is uploaded without b.local, gen/deep/.env; to include")
    );
    project.write(".git/index", "damaged");
    assert!(plan().unwrap().1.warnings[1].to_string().contains("git cannot list them"));
    let unsure = project.plan("services: {web: {image: web, volumes: ['./rules:/x']}}", &Deployed::default());
    assert!(unsure.unwrap_err().to_string().contains("git cannot tell"));
    project.write("conf/.gitignore/", "");
    assert!(plan().unwrap_err().to_string().contains("conf/.gitignore: "));
}

#[test]
fn a_submodule_that_is_not_checked_out_is_named_and_becomes_no_volume() {
    let modules = "[submodule \"theme\"]\r\n\tpath = www/theme\r\n";
    let project = Project::with(&[(".gitmodules", modules), ("www/index", "x"), ("www/theme/", "")]);
    let plan = |path: &str| {
        project.plan(&format!("services: {{web: {{image: web, volumes: ['{path}:/x']}}}}"), &Deployed::default())
    };
    assert!(plan("./www").unwrap().1.warnings[0].to_string().contains("./www lacks the files of submodule www/theme"));
    for path in ["./www/theme", "./www/theme/css"] {
        assert!(plan(path).unwrap_err().to_string().contains("submodule www/theme"));
    }
    project.write("www/theme/main.css", "x");
    assert!(plan("./www").unwrap().1.warnings.is_empty());
}

#[test]
fn a_service_s_role_follows_from_the_file_and_decides_its_default_restart_condition() {
    use {RestartCondition as Restart, ServiceRole as Role};
    for (settings, condition, role, restart) in [
        ("", "started", Role::Undeclared, Restart::OnFailure),
        ("healthcheck: {test: x}", "started", Role::Undeclared, Restart::OnFailure),
        ("ports: [80]", "started", Role::Server, Restart::Any),
        ("ports: [80], restart: 'no'", "started", Role::Server, Restart::None),
        ("restart: always", "started", Role::Server, Restart::Any),
        ("", "healthy", Role::Undeclared, Restart::OnFailure),
        ("ports: [80]", "completed_successfully", Role::OneShot, Restart::None),
        ("deploy: {mode: replicated-job}", "started", Role::OneShot, Restart::OnFailure),
        ("ports: [80], deploy: {x-role: one-shot}", "started", Role::OneShot, Restart::None),
        ("deploy: {x-role: server}", "started", Role::Server, Restart::Any),
    ] {
        let other = format!("b: {{image: x, depends_on: {{a: {{condition: service_{condition}}}}}}}");
        let yaml = format!("services: {{a: {{image: x, {settings}}}, {other}}}");
        let spec = Project::with(&[]).plan(&yaml, &Deployed::default()).unwrap().0.services.remove(0).spec;
        assert_eq!((spec.role(), spec.task.restart.condition), (Some(role), restart), "{yaml}");
    }
}

#[test]
fn a_recorded_choice_holds_where_the_mount_does_not_show_it() {
    let project = Project::with(&[("media/a", "")]);
    let yaml = "services: {web: {image: web, volumes: ['./media:/m:ro']}}\nx-mounts: {./media: host}";
    let deployed = as_deployed(&project.plan(yaml, &Deployed::default()).unwrap().0);
    assert!(project.outcome("./media:/m:ro", "", &deployed).ends_with("on the node (as deployed before)"));
    assert!(
        Project::with(&[]).outcome("./media:/m:ro", "", &deployed).contains("from this checkout it would be another")
    );
}

#[cfg(target_os = "linux")]
mod attributes {
    use super::*;

    const YAML: &str = "services: {db: {image: x, volumes: ['./init:/init:ro']}}";

    fn after(script: &str) -> Project {
        let project = Project::with(&[]);
        let status = std::process::Command::new("sh").current_dir(project.0.path()).args(["-ec", script]).status();
        assert!(status.unwrap().success(), "{script}");
        project
    }

    fn checkout(umask: &str, then: &str) -> Project {
        after(&format!(
            "umask {umask}; git init -q; mkdir init; touch init/a init/run; chmod +x init/run; git add .; {then}"
        ))
    }

    fn image(project: &Project, deployed: &Deployed) -> String {
        project.plan(YAML, deployed).unwrap().1.bundles[0].reference()
    }

    #[test]
    fn only_what_somebody_set_by_hand_changes_the_image() {
        prereq::require!("git");
        let image = |umask, then| image(&checkout(umask, then), &Deployed::default());
        let usual = image("022", "");
        for umask in ["002", "027", "077", "000"] {
            assert_eq!(image(umask, ""), usual, "{umask}");
        }
        assert_eq!(image("000", "git config core.fileMode false; chmod 777 init/a"), usual);
        for change in ["chmod 600 init/a", "chmod 777 init", "git update-index --chmod=+x init/a", "chgrp 33 init"] {
            assert_ne!(image("022", change), usual, "{change}");
        }
        assert_eq!(image("077", "touch init/key"), image("022", "touch init/key; chmod 600 init/key"));
    }

    #[test]
    fn the_first_deploy_decides_whom_a_mount_belongs_to() {
        let yaml = "services: {web: {image: x, volumes: ['./src:/src', './uploads:/up']}}";
        let of_user = |uid| {
            after(&format!("mkdir src uploads; touch src/a; chown -R {uid} .; chown 33 uploads; chmod 770 uploads"))
        };
        let first = of_user(1000).plan(yaml, &Deployed::default()).unwrap().0;
        let mounts = &first.services[0].spec.compose.as_ref().unwrap().mounts;
        assert_eq!(Vec::from_iter(mounts.iter().map(|it| (it.uid, it.mode))), [(1000, 0), (33, 0o770)]);
        assert_eq!(of_user(1001).plan(yaml, &as_deployed(&first)).unwrap().0.services, first.services);
    }

    #[test]
    fn what_an_earlier_release_uploaded_stays_until_its_content_changes() {
        prereq::require!("git");
        for (earlier, now) in [("002", "002"), ("002", "022"), ("077", "077")] {
            let (earlier, now) = (checkout(earlier, ""), checkout(now, ""));
            let (mut stack, top) = (earlier.plan(YAML, &Deployed::default()).unwrap().0, earlier.0.path());
            let spec = &mut stack.services[0].spec;
            let name = spec.task.container.files[0].image.split('@').next().unwrap().to_owned();
            let old = Checkout::new(top)
                .pack(&top.join("init"), name, Filter::All, &Exceptions::default(), Style::OnDisk)
                .unwrap();
            (spec.compose, spec.task.container.files[0].image) = (None, old.reference());
            let deployed = as_deployed(&now.plan(YAML, &as_deployed(&stack)).unwrap().0);
            assert_eq!(image(&now, &deployed), old.reference());
            now.write("init/a", "new");
            assert_eq!(image(&now, &deployed), image(&now, &Deployed::default()));
        }
    }
}

#[test]
fn exposed_ports_and_volumes_from_are_recorded() {
    let yaml = "{services: {a: {image: x, expose: [80, 53-54/udp], ports: ['1:2'], volumes_from: ['b:ro']}, \
         b: {image: x, volumes: ['data:/data']}}, volumes: {data: {}}}";
    let (stack, _) = Project::with(&[]).plan(yaml, &Deployed::default()).unwrap();
    let compose = stack.services[0].spec.compose.as_ref().unwrap();
    assert_eq!(compose.exposed, ["80/tcp", "53/udp", "54/udp", "2/tcp"]);
    assert_eq!(compose.volumes_from, [stack.services[1].spec.name.as_str()]);
}

#[test]
fn an_ipv6_subnet_is_unused_while_ipv6_is_off() {
    let yaml = "services: {a: {image: x}}\nnetworks: {default: {enable_ipv6: false, \
        ipam: {config: [{subnet: 172.22.1.0/24}, {subnet: 'fd4d::/64'}]}}}";
    let (stack, _) = Project::with(&[]).plan(yaml, &Deployed::default()).unwrap();
    assert_eq!(stack.networks[0].ipam.len(), 1);
}

#[test]
fn one_warning_names_the_ignored_files_of_all_mounts() {
    let project = Project::with(&[("a/x", ""), ("a/key", ""), ("b/x", ""), ("b/key", ""), (".gitignore", "key")]);
    let (_, plan) = project.plan("services: {a: {image: x, volumes: [./a:/a, ./b:/b]}}", &Deployed::default()).unwrap();
    assert!(
        matches!(&plan.warnings[..], [only] if only.to_string().ends_with("{./a: files, ./b: files}\"")),
        "{:?}",
        plan.warnings
    );
}

#[test]
fn only_an_unshared_alias_is_a_container_s_own() {
    let yaml = "services: {a: {image: x, networks: {default: {aliases: [sql, all]}}}, \
        b: {image: x, networks: {default: {aliases: [all]}}}}";
    let (stack, _) = Project::with(&[]).plan(yaml, &Deployed::default()).unwrap();
    assert_eq!(stack.services[0].spec.compose.as_ref().unwrap().own_aliases, ["sql"]);
}

#[test]
fn a_fixed_address_beside_the_host_s_network_draws_a_warning() {
    let yaml = "services: {a: {image: x, network_mode: host}, b: {image: x, networks: {n: {ipv4_address: 10.9.0.9}}}}\n\
        networks: {n: {ipam: {config: [{subnet: 10.9.0.0/24}]}}}";
    let (stack, _) = Project::with(&[]).plan(yaml, &Deployed::default()).unwrap();
    assert!(warnings::unreachable_addresses(&stack).unwrap().to_string().contains("such as 10.9.0.9"));
}

#[path = "mounts/database_tests.rs"]
mod databases;

#[test]
fn the_volume_of_a_directory_can_have_a_name_of_its_own() {
    let top = "volumes: {dir-uploads: {name: old_dir-uploads}}";
    let outcome = Project::with(&[]).outcome("./uploads:/uploads", top, &Deployed::default());
    assert_eq!(outcome, "volume old_dir-uploads (absent here)");
}

#[test]
fn only_a_service_that_says_nothing_of_itself_may_be_a_script() {
    for (service, expected) in [
        ("{image: x}", true),
        ("{image: postgres, command: psql -f /import.sql}", true),
        ("{image: postgres}", false),
        ("{image: x, restart: on-failure}", false),
        ("{image: x, ports: [80]}", false),
    ] {
        let (stack, _) = Project::with(&[]).plan(&format!("services: {{a: {service}}}"), &Deployed::default()).unwrap();
        assert_eq!(stack.services[0].spec.compose.as_ref().unwrap().may_be_script, expected, "{service}");
    }
}

#[test]
fn what_a_mount_leaves_out_is_a_warning_only_at_its_first_deploy() {
    let project = Project::with(&[(".gitignore", "vendor\ndata"), ("app/a", ""), ("app/vendor/b", ""), ("data/c", "")]);
    let yaml = "services: {web: {image: x, volumes: [./app:/a, ./data:/b]}}";
    let codes = |plan: &Plan| Vec::from_iter(plan.warnings.iter().map(|warning| warning.code));
    let (stack, first) = project.plan(yaml, &Deployed::default()).unwrap();
    assert_eq!(codes(&first), [WarningCode::NotUploaded; 2]);
    assert_eq!(codes(&project.plan(yaml, &as_deployed(&stack)).unwrap().1), [WarningCode::MountAsBefore; 2]);
}
