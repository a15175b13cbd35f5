//! Files that are replaced under running containers, with real ones.

use crate::support::Host;
use runtime::renewed::Renewed;
use runtime::spec::Mount;
use std::path::Path;

/// A start of whoever makes the file.
fn started(host: &Host, text: &str) -> Renewed {
    let file = Renewed::open(host.dir.path().join("renewed")).expect("open");
    std::fs::write(file.path(), text).expect("write");
    file.replace(|path| host.containers.binding(path).is_ok_and(|users| !users.is_empty())).expect("replace");
    file
}

fn is_mount(path: &Path) -> bool {
    let table = std::fs::read_to_string("/proc/self/mountinfo").expect("mounts");
    table.lines().any(|line| line.split(' ').nth(4) == path.to_str())
}

#[tokio::test]
async fn a_container_has_the_file_of_now_however_often_it_was_made_anew() {
    let host = Host::new().await;
    let dir = host.dir.path().join("renewed");
    let first = started(&host, "one");
    assert!(!is_mount(&dir), "nobody has asked for it");
    let script = "for text in one two three; do until grep -q $text /file; do sleep 0.02; done; echo saw $text; done; \
                  sleep 1000";
    let mut spec = host.shell(script);
    let mount =
        |file: &Renewed| Mount { target: "/file".into(), kind: file.mount().expect("a mount"), read_only: true };
    spec.mounts = vec![mount(&first)];
    host.run("a", &spec).await;
    host.until_logged("a", "saw one").await;
    let second = started(&host, "two");
    host.until_logged("a", "saw two").await;
    // One that came at the second start has the third too.
    spec.mounts = vec![mount(&second)];
    host.run("b", &spec_from(&spec, "until grep -q three /file; do sleep 0.02; done; echo saw three; sleep 1000"))
        .await;
    let third = started(&host, "three");
    host.until_logged("a", "saw three").await;
    host.until_logged("b", "saw three").await;

    let used = |path: &Path| host.containers.binding(path).is_ok_and(|users| !users.is_empty());
    third.close(used).expect("close");
    assert!(is_mount(&dir), "two containers have it");
    for id in ["a", "b"] {
        host.containers.kill(id).await.expect("kill");
        host.wait(id).await;
        host.containers.delete(id).await.expect("delete");
    }
    third.close(used).expect("close");
    assert!(!is_mount(&dir) && !dir.exists());
}

fn spec_from(spec: &runtime::spec::ContainerSpec, script: &str) -> runtime::spec::ContainerSpec {
    let mut spec = spec.clone();
    spec.process.args = ["/bin/sh", "-c", script].map(str::to_owned).to_vec();
    spec
}
