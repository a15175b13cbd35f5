//! What a service's container has of its host, how it is confined, and its hooks.

use super::*;
use swarm_model::model::*;

fn task(lines: &str) -> TaskSpec {
    let loaded = loaded(&[&service(lines)]);
    assert_eq!(loaded.warnings, [], "{lines}");
    loaded.stack.services[0].spec.task.clone()
}

#[track_caller]
fn refused(lines: &str, place: &str, words: &str) {
    let said = errors(&service(lines));
    assert!(said.len() == 1 && said[0].contains(place) && said[0].contains(words), "{lines}: {said:?}");
}

#[test]
fn devices_are_taken_in_either_form() {
    let written = "devices: [/dev/fuse, '/dev/a:/dev/b:rw', '/dev/kvm:r', {source: /dev/snd, permissions: rw}]";
    let device = |path: &str, target: &str, permissions: &str| Device {
        path: path.into(),
        target: target.into(),
        permissions: permissions.into(),
    };
    assert_eq!(
        task(written).container.host.devices,
        [
            device("/dev/fuse", "", ""),
            device("/dev/a", "/dev/b", "rw"),
            device("/dev/kvm", "", "r"),
            device("/dev/snd", "", "rw")
        ]
    );
    let said = errors(&service("devices: [{source: /dev/kvm, sorce: 1}]"));
    assert_eq!(said, ["stack.yml:4:34: services.web.devices[0].sorce: unknown key (did you mean source?)"]);
    assert_eq!(task("devices: ['nvidia.com/gpu=0']").container.host.devices, [device("nvidia.com/gpu=0", "", "")]);
    refused("devices: [fuse]", "services.web.devices[0]: ", "such as /dev/fuse");
}

#[test]
fn gpus_are_reserved_by_number_and_given_by_name() {
    let asked = |lines: &str| {
        let task = task(lines);
        let devices: Vec<String> = task.container.host.devices.into_iter().map(|device| device.path).collect();
        (task.resources.reservations.generic.get("gpu").copied(), devices)
    };
    let reserved = |devices: &str| format!("deploy: {{resources: {{reservations: {{devices: [{devices}]}}}}}}");
    let two = (Some(2), vec!["nvidia.com/gpu".to_owned()]);
    assert_eq!(asked("gpus: [{count: 2}]"), two);
    assert_eq!(asked(&reserved("{driver: nvidia, count: 2, capabilities: [gpu, utility]}")), two);
    let named = vec!["nvidia.com/gpu=0".to_owned(), "nvidia.com/gpu=GPU-1".to_owned()];
    assert_eq!(asked(&reserved("{device_ids: ['0', GPU-1], capabilities: [gpu]}")), (None, named));
    let other = reserved("{driver: cdi, device_ids: ['example.com/net=a'], capabilities: [gpu]}");
    assert_eq!(asked(&other), (None, vec!["example.com/net=a".to_owned()]));
    refused("gpus: all", "services.web.gpus: ", "needs a GPU count");
    refused(&reserved("{capabilities: [gpu]}"), "reservations.devices[0]: ", "needs a GPU count");
    refused(&reserved("{count: 1, capabilities: [tpu]}"), "devices[0].capabilities: ", "unknown capability tpu");
    refused(
        &reserved("{count: 1, device_ids: ['0'], capabilities: [gpu]}"),
        "devices[0].count: ",
        "remove one of them",
    );
    refused(&reserved("{driver: own, count: 1, capabilities: [gpu]}"), "devices[0].driver: ", "use nvidia");
}

#[test]
fn namespaces_are_the_container_s_own_or_the_host_s() {
    assert_eq!(task("pid: null\nipc: private\nuts: ''").container.host, HostAccess::default());
    let access = task("pid: host\nipc: host\nuts: host\ncgroup: private").container.host;
    assert_eq!((access.pid, access.ipc, access.uts), (Namespace::Host, IpcMode::Host, Namespace::Host));
    assert_eq!(access.cgroup, Some(Namespace::Private));
    assert_eq!(task("cgroupns_mode: host").container.host.cgroup, Some(Namespace::Host));
    refused("cgroupns_mode: host\ncgroup: private", "services.web.cgroupns_mode: ", "remove one of them");
    refused("pid: 'service:db'", "services.web.pid: ", "only the services of a pod");
    refused("ipc: 'container:db'", "services.web.ipc: ", "only the services of a pod");
    refused("uts: mine", "services.web.uts: ", "must be one of");
}

#[test]
fn security_options_are_taken_or_refused_by_name() {
    let written = "security_opt: [no-new-privileges, 'seccomp:unconfined', systempaths=unconfined, 'label:disable']";
    let container = task(written).container;
    assert!(container.no_new_privileges && container.host.unmasked);
    assert!(
        !container.host.writable_cgroups
            && task("security_opt: [writable-cgroups=true]").container.host.writable_cgroups
    );
    assert_eq!(container.seccomp, Seccomp::Unconfined);
    assert!(!task("security_opt: ['no-new-privileges:false', apparmor=unconfined]").container.no_new_privileges);
    let container = task("security_opt: ['seccomp:./seccomp.json', apparmor=web]").container;
    assert_eq!(container.seccomp_profile, r#"{"defaultAction":"SCMP_ACT_LOG"}"#);
    assert_eq!(container.apparmor_profile, "web");
    refused("security_opt: [seccomp=own.json]", "services.web.security_opt[0]: ", "cannot read /project/own.json");
    refused("security_opt: [seccomp=token.txt]", "services.web.security_opt[0]: ", "token.txt: invalid seccomp");
    refused("security_opt: ['seccomp={}']", "services.web.security_opt[0]: ", "missing field `defaultAction`");
    refused("security_opt: [apparmor]", "services.web.security_opt[0]: ", "the profile is missing");
    refused("security_opt: [no-new-privs]", "services.web.security_opt[0]: ", "unknown");
}

#[test]
fn swap_is_counted_with_the_memory_it_is_beside() {
    let resources = |lines: &str| task(lines).resources;
    assert_eq!(resources("mem_limit: 64m\nmemswap_limit: 96m").swap_bytes, Some(32 << 20));
    assert_eq!(resources("mem_limit: 64m\nmemswap_limit: 64m").swap_bytes, Some(0));
    assert_eq!(resources("mem_limit: 64m\nmemswap_limit: -1").swap_bytes, Some(-1));
    assert_eq!(resources("mem_limit: 64m").swap_bytes, None);
    let deployed = "memswap_limit: 1g\nmem_swappiness: 0\ndeploy: {resources: {limits: {memory: 512m}}}";
    assert_eq!((resources(deployed).swap_bytes, resources(deployed).swappiness), (Some(512 << 20), Some(0)));
    refused("memswap_limit: 64m", "services.web.memswap_limit: ", "needs a memory limit");
    refused("mem_limit: 64m\nmemswap_limit: 32m", "services.web.memswap_limit: ", "at least the memory limit");
}

#[test]
fn processors_are_chosen_by_share_and_by_number() {
    let resources = task("cpu_shares: 512\ncpuset: 0-1").resources;
    assert_eq!((resources.cpu_shares, resources.cpuset_cpus.as_str()), (512, "0-1"));
    assert_eq!(task("cpuset: 1").resources.cpuset_cpus, "1");
    refused("cpuset: some", "services.web.cpuset: ", "is not a list such as 0-3,8");
    refused("cpu_shares: 1", "services.web.cpu_shares: ", "must be 2 to 262144");
    refused(
        "logging: {options: {max-size: much}}",
        "services.web.logging.options.max-size: ",
        "must be a size such as 10m",
    );
    refused("logging: {driver: splunk}", "services.web.logging.driver: ", "is not supported");
    refused("logging: {driver: gelf}", "services.web.logging.options.gelf-address: ", "is required");
    assert!(task("logging: {driver: 'loki:latest', options: {loki-url: 'http://loki/push'}}").log_driver.is_some());
}

#[test]
fn hooks_are_commands_with_their_surroundings() {
    let written = "post_start:\n  - command: ./warm up\n    user: 1000\n    privileged: true\n    working_dir: /app\n    \
                   environment: [A=b, FROM_CALLER]\npre_stop: [{command: [sh, -c, 'drain now']}]";
    let container = task(written).container;
    let hook = &container.post_start[0];
    assert_eq!(
        (&hook.command[..], &hook.env[..]),
        (&["./warm", "up"].map(str::to_owned)[..], &["A=b".into(), "FROM_CALLER=called".into()][..])
    );
    assert_eq!((hook.user.as_str(), hook.privileged, hook.dir.as_str()), ("1000", true, "/app"));
    assert_eq!(container.pre_stop[0].command, ["sh", "-c", "drain now"]);
    refused("pre_stop: [{user: root}]", "services.web.pre_stop[0]: ", "command is missing");
}

#[test]
fn an_image_is_pulled_when_it_is_missing_always_or_never() {
    let policy = |word: &str| task(&format!("pull_policy: {word}")).container.pull_policy;
    assert_eq!(["missing", "if_not_present"].map(policy), [PullPolicy::Missing; 2]);
    assert_eq!(["always", "never"].map(policy), [PullPolicy::Always, PullPolicy::Never]);
    for (word, remedy) in [("build", "add build:"), ("daily", "use always"), ("every_12h", "use always")] {
        refused(&format!("pull_policy: {word}"), "services.web.pull_policy: ", remedy);
    }
}

#[test]
fn userns_mode_is_host_or_auto() {
    assert_eq!(task("userns_mode: auto").container.host.userns, UsernsMode::Auto);
    assert_eq!(task("userns_mode: host").container.host.userns, UsernsMode::Host);
    assert!(warnings(&service("userns_mode: keep-id"))[0].contains("services.web.userns_mode: ignored"));
    refused("userns_mode: auto\nprivileged: true", "services.web.userns_mode", "privileged mode");
}
