use super::*;

const SQLITE: &str = "SQLite format 3\0";

#[test]
fn a_journal_is_never_uploaded() {
    let project = Project::with(&[
        (".gitignore", "*.db"),
        ("app/archive-wal", "abc"),
        ("app/dev.db", SQLITE),
        ("app/dev.db-shm", "index"),
        ("app/dev.db-wal", "rows"),
        ("data/dev.db", SQLITE),
        ("data/dev.db-wal", "rows"),
    ]);
    let written = Deployed { volumes: [("shop_files-app".to_owned(), true)].into(), ..Deployed::default() };
    for (mount, top, start, end) in [
        ("./app:/x", "", "1 uploaded file (3B)", "left out: dev.db, dev.db-shm, dev.db-wal"),
        ("./app:/x", "x-mounts: {./app: files}", "2 uploaded files", "left out: dev.db-shm, dev.db-wal"),
        ("./data:/x", "", "volume shop_dir-data", "(ignored by git)"),
    ] {
        let outcome = project.outcome(mount, top, &written);
        assert!(outcome.starts_with(start) && outcome.ends_with(end), "{outcome}");
    }
    let yaml = "services: {web: {image: x, volumes: ['./app/dev.db-wal:/dev.db-wal']}}";
    let mut layer = project.plan(yaml, &written).unwrap().1.bundles.remove(0).layer;
    std::io::Seek::rewind(&mut layer).unwrap();
    let sizes: Vec<u64> = tar::Archive::new(layer).entries().unwrap().map(|entry| entry.unwrap().size()).collect();
    assert_eq!(sizes, [0, 0], "a journal that is mounted by itself is empty");
}

#[test]
fn a_database_is_not_uploaded_without_the_rows_in_its_log() {
    let project = Project::with(&[("seed/geo", SQLITE), ("seed/geo-wal", "rows")]);
    for mount in ["./seed:/x:ro", "./seed/geo:/geo"] {
        assert!(project.outcome(mount, "", &Deployed::default()).contains("only in its journal"), "{mount}");
    }
    project.write("seed/geo-wal", "");
    assert!(project.outcome("./seed:/x:ro", "", &Deployed::default()).starts_with("1 uploaded file"));
}

#[test]
fn an_upload_with_a_journal_stays_until_its_content_changes() {
    let project = Project::with(&[("app/main.py", "1"), ("app/dev.db-wal", "rows")]);
    let yaml = "services: {web: {image: x, volumes: ['./app:/app']}}";
    let mut stack = project.plan(yaml, &Deployed::default()).unwrap().0;
    let image = &mut stack.services[0].spec.task.container.files[0].image;
    let name = image.split('@').next().unwrap().to_owned();
    let exceptions = Exceptions { with_journals: true, ..Exceptions::default() };
    let top = project.0.path();
    *image =
        Checkout::new(top).pack(&top.join("app"), name, Filter::All, &exceptions, Style::Current).unwrap().reference();
    assert_eq!(project.plan(yaml, &as_deployed(&stack)).unwrap().0.services, stack.services);
    project.write("app/main.py", "2");
    assert!(project.outcome("./app:/app", "", &as_deployed(&stack)).ends_with("left out: dev.db-wal"));
}

#[test]
fn a_database_on_the_server_itself_does_not_start_empty() {
    let yaml = "services: {db: {image: x, volumes: ['./data:/data']}}";
    let import = "tar -C ./data -c . | swarm volume import shop_dir-data";
    for (file, content, is_database) in
        [("data/PG_VERSION", "15", true), ("data/a/b", SQLITE, true), ("data/log", "", false)]
    {
        let project = Project::with(&[(".gitignore", "data"), (file, content)]);
        assert!(project.plan(yaml, &Deployed::default()).unwrap().1.warnings[0].to_string().contains(import));
        let checkout = Checkout { is_on_server: true, ..Checkout::new(project.0.path()) };
        let refusal = project.plan_in(&checkout, yaml, &Deployed::default()).err();
        assert_eq!(refusal.is_some_and(|error| format!("{error:?}").contains(import)), is_database, "{file}");
        project.plan_in(&checkout, &format!("{yaml}\nx-mounts: {{./data: volume}}"), &Deployed::default()).unwrap();
        let imported = Deployed { volumes: [("shop_dir-data".to_owned(), true)].into(), ..Deployed::default() };
        project.plan_in(&checkout, yaml, &imported).unwrap();
    }
}

#[test]
fn an_ignored_database_inside_an_upload_is_not_passed_over_on_the_server() {
    let yaml = "services: {web: {image: x, volumes: ['./app:/app']}}";
    for (file, content, is_database) in
        [("app/var", SQLITE, true), ("app/var/PG_VERSION", "15", true), ("app/var", "", false)]
    {
        let project = Project::with(&[(".gitignore", "var"), ("app/main.py", ""), (file, content)]);
        project.plan(yaml, &Deployed::default()).unwrap();
        let checkout = Checkout { is_on_server: true, ..Checkout::new(project.0.path()) };
        let refusal = project.plan_in(&checkout, yaml, &Deployed::default()).err();
        assert_eq!(
            refusal.is_some_and(|error| error.to_string().contains("has a database in var")),
            is_database,
            "{file}"
        );
    }
}
