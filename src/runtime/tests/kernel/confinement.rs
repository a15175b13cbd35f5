//! Users' seccomp profiles, default ulimits and the session keyring, in the first process and in an exec.

use crate::support::Host;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use runtime::container::ExecStreams;
use runtime::spec::ContainerSpec;
use serde_json::json;
use tokio::io::AsyncReadExt;

/// Runs the spec's shell script as the first process, which then stays, and as an exec. Returns both outputs.
async fn both(host: &Host, id: &str, mut spec: ContainerSpec) -> [String; 2] {
    let exec = spec.process.clone();
    spec.process.args[2].push_str("; echo end; exec sleep 1000");
    host.run(id, &spec).await;
    host.until_logged(id, "end\n").await;
    let mut handle = host.containers.exec(id, &exec).await.expect("exec");
    let ExecStreams::Pipes { stdout: Some(stdout), .. } = &mut handle.streams else { panic!("no pipes") };
    let mut output = String::new();
    stdout.read_to_string(&mut output).await.expect("read");
    [host.log(id).await.replace("end\n", ""), output]
}

#[tokio::test]
async fn a_seccomp_profile_is_enforced_whatever_the_other_options() {
    let host = Host::new().await;
    // The init process must also do without close_range.
    let rule =
        json!({ "names": ["mkdir", "mkdirat", "close_range"], "action": "SCMP_ACT_ERRNO", "errnoRet": libc::EXDEV });
    let mut spec = host.shell("mkdir /tmp/x 2>&1");
    spec.seccomp_profile = json!({ "defaultAction": "SCMP_ACT_ALLOW", "syscalls": [rule] }).to_string();
    for (id, spec) in [
        ("plain", spec.clone()),
        ("privileged", ContainerSpec { privileged: true, ..spec.clone() }),
        ("hardened", ContainerSpec { no_new_privileges: true, init: true, ..spec }),
    ] {
        for output in both(&host, id, spec).await {
            assert!(output.contains("cross-device link"), "{id}: {output}");
        }
    }
}

#[tokio::test]
async fn init_ends_with_a_program_that_is_quicker_than_it() {
    let host = Host::new().await;
    let mut spec = ContainerSpec { init: true, ..host.spec(&["/bin/false"]) };
    // Closing descriptors one by one makes init slow.
    let rule = json!({ "names": ["close_range"], "action": "SCMP_ACT_ERRNO" });
    spec.seccomp_profile = json!({ "defaultAction": "SCMP_ACT_ALLOW", "syscalls": [rule] }).to_string();
    for id in ["a", "b", "c", "d", "e"] {
        assert_eq!(host.output(id, &spec).await.0.code, 1);
    }
}

#[tokio::test]
async fn ulimits_are_not_inherited_from_the_daemon() {
    // Soft limits as a login shell may have them; both are harmless to the other tests of this process.
    let hard = |resource| getrlimit(resource).expect("getrlimit").1;
    for (resource, soft) in [(Resource::RLIMIT_NOFILE, 1_000), (Resource::RLIMIT_MSGQUEUE, 1_000)] {
        setrlimit(resource, soft, hard(resource)).expect("setrlimit");
    }
    let host = Host::new().await;
    let script = "grep -E 'open files|msgqueue' /proc/self/limits | tr -dc '0-9 ' | tr -s ' '";
    // The default where the hard limit can be raised, and the hard limit where not.
    let expected = [1_048_576, hard(Resource::RLIMIT_NOFILE)].map(|files| format!("{files} {files} 819200 819200"));
    for output in both(&host, "a", host.shell(script)).await {
        assert!(expected.contains(&output.trim().to_owned()), "{output}");
    }
}

#[tokio::test]
async fn session_keyrings_do_not_count_against_the_quota_of_the_container_user() {
    let host = Host::new().await;
    let mut spec = host.shell("cat /proc/key-users");
    spec.process.user = "54321".to_owned();
    for output in both(&host, "a", spec).await {
        assert!(output.contains(" 0:") && !output.contains("54321:"), "{output}");
    }
}
