//! Mounts of paths on the client, `x-mounts`, and Windows paths.

use super::*;
use swarm_model::model::{MountChoice, MountSource};

const WINDOWS: Project = Project {
    directory: r"C:\Users\me\app",
    files: &[
        ("C:/Users/me/app/conf/a.env", "\u{feff}A=1\r\nB=2\r\n"),
        ("C:/Users/me/app/lib/base.yml", "services: {base: {image: a, env_file: ..\\conf\\a.env}}\r\n"),
    ],
    ..COMPOSE
};

/// `NAME PATH` of each local mount.
fn mounts(project: &Project, lines: &str) -> Vec<String> {
    let mounts = project.load(&[&service(lines)]).stack.local_mounts;
    mounts.iter().map(|mount| format!("{} {}", mount.name, mount.path)).collect()
}

#[test]
fn relative_paths_and_paths_in_the_project_are_local() {
    let lines = "volumes: ['.:/a', './x/../data/:/b', '../x:/c', '~/media:/d', '/project/e:/e', '/project2:/f', \
                 '/var/run/docker.sock:/g', {type: bind, source: conf, target: /h}]";
    let expected = [
        ". /project",
        "./data /project/data",
        "../x /x",
        "~/media /home/me/media",
        "./e /project/e",
        "./conf /project/conf",
    ];
    assert_eq!(mounts(&COMPOSE, lines), expected);
    assert_eq!(mounts(&STACK, lines), [""; 0]);
    assert_eq!(mounts(&Project { directory: "/", ..COMPOSE }, "volumes: ['/etc:/a', './x:/b']"), ["./x /x"]);
}

#[test]
fn a_volume_that_binds_a_local_directory_becomes_a_bind_mount() {
    let file = |device: &str| {
        service("volumes: ['data:/data:ro']")
            + &format!("volumes: {{data: {{driver_opts: {{type: none, o: bind, device: {device}}}}}}}")
    };
    let stack = COMPOSE.load(&[&file("./data")]).stack;
    let expected = LocalMount {
        service: "shop_web".to_owned(),
        target: "/data".to_owned(),
        path: "/project/data".to_owned(),
        name: "./data".to_owned(),
        choice: None,
        place: "stack.yml:4".to_owned(),
    };
    assert_eq!(stack.local_mounts, [expected]);
    let mount = &stack.services[0].spec.task.container.mounts[0];
    assert!(mount.read_only && matches!(&mount.source, MountSource::Bind { path, .. } if path == "/project/data"));
    assert_eq!(COMPOSE.load(&[&file("/srv/data")]).stack.local_mounts, []);
}

#[test]
fn x_mounts_chooses_by_normalized_path() {
    let file = service("volumes: ['./a:/a', './b:/b', '~/c:/c', './d:/d']")
        + "x-mounts: {a/: volume, ./b: host, ~/c: host, ./e: files}";
    let files = [&file, "x-mounts: {./x/../b: files}"];
    let choices: Vec<_> = COMPOSE.load(&files).stack.local_mounts.iter().map(|mount| mount.choice).collect();
    assert_eq!(choices, [Some(MountChoice::Volume), Some(MountChoice::Files), Some(MountChoice::Host), None]);
    let unused = "stack.yml:5:46: x-mounts: ignored; no service mounts ./e from the client";
    assert_eq!(COMPOSE.warnings(&files), [unused]);
    assert!(COMPOSE.errors(&(service("") + "x-mounts: {a: disk}")).contains("must be one of files, volume, host"));
}

#[test]
fn the_stack_dialect_points_to_swarm_deploy() {
    let warnings =
        STACK.warnings(&[&(service("volumes: ['./site.conf:/a', '/project/b:/b']") + "x-mounts: {a: files}")]);
    let expected = [
        "stack.yml:4:15: services.web.volumes[0]: ./site.conf: nodes look for this relative path on their own disk; \
         swarm deploy uploads it",
        "stack.yml:5:1: x-mounts: ignored; it applies only to swarm deploy",
    ];
    assert_eq!(warnings, expected);
}

#[test]
fn windows_paths_keep_their_drive() {
    let lines =
        r"volumes: ['.\conf\nginx.conf:/a:ro', '..\..\..\..\x:/b', 'c:\users\ME\app\c:/c', 'D:\media:/d', '/run:/e']";
    let expected = [
        "./conf/nginx.conf C:/Users/me/app/conf/nginx.conf",
        "../../../x C:/x",
        "./c c:/users/ME/app/c",
        "D:/media D:/media",
    ];
    assert_eq!(mounts(&WINDOWS, lines), expected);
    let share = Project { directory: r"\\server\share\app", ..COMPOSE };
    assert_eq!(mounts(&share, r"volumes: ['..\..\x:/x']"), ["../x //server/share/x"]);
    let host = service("volumes: ['./a:/a']") + "x-mounts: {./a: host}";
    assert!(WINDOWS.errors(&host).contains("./a is a Windows path, which no node has"));
}

#[test]
fn both_dialects_find_files_by_windows_paths() {
    let file = "services:\r\n  web:\r\n    extends: {file: lib\\base.yml, service: base}\r\n    \
                build: {context: .\\web, dockerfile: docker\\Dockerfile}\r\n";
    for dialect in [Dialect::Stack, Dialect::Compose] {
        let web = Project { dialect, ..WINDOWS }.web(&[file]);
        assert_eq!(web.spec.task.container.env, ["A=1", "B=2"]);
        let dockerfile = Dockerfile::Path("C:/Users/me/app/web/docker/Dockerfile".to_owned());
        assert_eq!(web.build.map(|it| it.build.dockerfile), Some(dockerfile));
    }
}

#[test]
fn the_project_name_is_the_variable_or_the_name_or_the_directory() {
    let name = |directory, text: &str, variable: &str| {
        let env = [("COMPOSE_PROJECT_NAME".to_owned(), variable.to_owned())].into();
        project_name(&sources(&[text]), &env, &Project { directory, ..COMPOSE })
    };
    assert_eq!(name("/src/app", "name: written", "given"), "given");
    assert_eq!(name("/src/app", "name: My.Shop", ""), "myshop");
    assert_eq!(name("/src/_My App-2/", "services: {}", ""), "myapp-2");
    assert_eq!(name(r"C:\src\Shop", "services: {}", ""), "shop");
}
