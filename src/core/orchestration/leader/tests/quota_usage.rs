use super::world::*;
use crate::ServiceId;
use crate::control::{self, OneOffRequest};
use crate::model::*;

fn in_shop(name: &str) -> ServiceSpec {
    let mut spec = replicated(name, "web:1", 1);
    spec.labels.insert(LABEL_NAMESPACE.into(), "shop".into());
    spec.task.resources.limit_memory_bytes = 32 << 20;
    spec
}

fn with_quota(tasks: u64) -> World {
    let mut world = World::upgraded(1);
    let quota = StackQuota { stack: "shop".into(), tasks, memory_bytes: 1 << 30, nano_cpus: 0 };
    world.apply(&control::set_quota(&world.view(), quota, world.now).unwrap());
    world
}

#[test]
fn a_stack_at_its_quota_can_be_debugged_but_not_without_bound() {
    let mut world = with_quota(1);
    let web = world.create(in_shop("shop_web"));
    world.settle();
    let debug = |world: &World, id: u128| {
        let request = OneOffRequest { debug: Some(("tools".into(), world.only(web).id)), ..OneOffRequest::default() };
        let spec = control::one_off_spec(&world.view(), &world.service(web), request, ServiceId(id)).unwrap();
        control::create_one_off(&world.view(), spec, ServiceId(id), world.now)
    };
    world.apply(&debug(&world, 901).unwrap());
    assert!(debug(&world, 902).unwrap_err().to_string().contains("2 tasks, where 1 are allowed, counting only"));
}

#[test]
fn a_job_counts_with_all_runs_that_may_overlap() {
    for (overlap, tasks, fits) in [(Overlap::Forbid, 1, true), (Overlap::Allow, 9, false), (Overlap::Allow, 10, true)] {
        let (world, mut spec) = (with_quota(tasks), in_shop("shop_report"));
        spec.mode = ServiceMode::ReplicatedJob { max_concurrent: 1, total_completions: 1 };
        spec.schedule = Some(Schedule { cron: "* * * * *".into(), overlap, ..Schedule::default() });
        assert_eq!(crate::store::quota::check(&world.view(), &spec, ServiceId(9)).is_ok(), fits);
    }
}
