use super::world::*;
use crate::autoscale::{Autoscaler, Effects, Input, Loads, SAMPLE_EVERY, ServiceLoad};
use crate::model::*;
use crate::{Mono, NodeId, ServiceId, control};
use std::time::Duration;

/// Two nodes, of which only the second has requests.
struct Bench {
    world: World,
    scaler: Autoscaler,
    id: ServiceId,
    round: u64,
    /// What node 2 reports: new and open requests. `None`: nothing.
    load: Option<(u64, u64)>,
    /// A request is open on node 2 whenever the leader checks.
    late_request: bool,
}

fn web() -> ServiceSpec {
    let mut spec = replicated("web", "web:1", 1);
    spec.endpoint.routes = vec![Route { tls: RouteTls::Off, ..Route::new("web.example", 8080) }];
    let (window, idle) = (AUTOSCALE_WINDOW_MIN, Duration::from_secs(30));
    let scale_down_delay = AUTOSCALE_DELAY_DEFAULT;
    spec.autoscale =
        Some(Autoscale { max: 5, requests_per_second: 10, window, scale_down_delay, idle, ..Autoscale::default() });
    spec
}

impl Bench {
    fn new() -> Self {
        let mut world = World::upgraded(2);
        let id = world.create(web());
        world.settle();
        Self { world, scaler: Autoscaler::new(), id, round: 0, load: Some((0, 0)), late_request: false }
    }

    fn give(&mut self, input: Input) {
        let mut out = Effects::default();
        self.scaler.input(Mono(self.world.now.0 as u64), self.world.now, input, &mut out);
        self.round = out.sampling.map_or(self.round, |sampling| sampling.round);
        self.world.change(out.changes);
        self.world.settle();
    }

    fn report(&mut self, over: Duration, load: Option<(u64, u64)>) {
        for (node, load) in [(1, Some((0, 0))), (2, load)] {
            let load = load.map(|(connections, active)| ServiceLoad { service: self.id, over, connections, active });
            let loads = Loads { services: Vec::from_iter(load), round: self.round, ..Loads::default() };
            self.give(Input::Loads { node: NodeId(node), loads });
        }
    }

    /// The number of running tasks after this time.
    fn after(&mut self, seconds: u64) -> usize {
        for _ in 0..seconds / SAMPLE_EVERY.as_secs() {
            self.world.pass(SAMPLE_EVERY);
            self.report(SAMPLE_EVERY, self.load);
            let round = self.round;
            self.give(Input::Look(self.world.view()));
            if self.round != round {
                self.report(Duration::from_millis(5), if self.late_request { Some((1, 1)) } else { self.load });
            }
        }
        self.world.running(self.id).len()
    }

    fn wake(&mut self) -> usize {
        self.give(Input::Wake { view: self.world.view(), services: vec![self.id] });
        self.world.running(self.id).len()
    }
}

#[test]
fn an_idle_service_goes_to_zero_and_a_request_starts_it_where_it_was() {
    let mut bench = Bench::new();
    let node = bench.world.only(bench.id).node;
    assert_eq!((bench.after(30), bench.after(15)), (1, 0));
    let mut other = replicated("other", "other", 3);
    other.task.placement.constraints = vec![format!("node.id=={}", node.expect("placed"))];
    other.depends_on =
        vec![Dependency { service: "web".into(), condition: DependencyCondition::Healthy, optional: false }];
    let other = bench.world.create(other);
    bench.world.settle();
    assert_eq!(bench.world.running(other).len(), 3);
    assert_eq!(bench.wake(), 1);
    let task = bench.world.only(bench.id);
    assert_eq!((task.node, task.readiness()), (node, Some(Probe::of(ProbeAction::Tcp { port: 8080 }))));
    assert_eq!(bench.after(25), 1);
    bench.load = Some((200, 0));
    assert_eq!(bench.after(60), 4, "40 requests a second");
    bench.load = Some((0, 0));
    assert_eq!(bench.after(40), 0);
}

#[test]
fn open_requests_and_missing_reports_keep_it_up() {
    for (load, late_request) in [(Some((0, 1)), false), (None, false), (Some((0, 0)), true)] {
        let mut bench = Bench { load, late_request, ..Bench::new() };
        assert_eq!(bench.after(200), 1, "{load:?}");
        (bench.load, bench.late_request) = (Some((0, 0)), false);
        assert_eq!(bench.after(40), 0, "{load:?}");
    }
}

#[test]
fn a_lost_report_and_a_new_leader_start_the_idle_time_again() {
    let mut bench = Bench::new();
    bench.after(25);
    bench.load = None;
    bench.after(5);
    bench.load = Some((0, 0));
    assert_eq!(bench.after(25), 1);
    bench.scaler = Autoscaler::new();
    assert_eq!((bench.after(30), bench.after(15)), (1, 0));
    bench.scaler = Autoscaler::new();
    assert_eq!(bench.wake(), 1);
}

#[test]
fn an_update_at_zero_starts_nothing_and_the_next_request_gets_the_new_version() {
    for canary in [0, 1] {
        let mut bench = Bench::new();
        assert_eq!(bench.after(45), 0);
        bench.world.update(bench.id, |spec| {
            spec.task.container.image = "web:2".into();
            spec.update = Some(UpdateConfig { canary, ..UpdateConfig::default() });
        });
        assert_eq!((bench.after(10), bench.wake()), (0, 1));
        assert_eq!(bench.world.only(bench.id).spec.container.image, "web:2");
        bench.world.update(bench.id, |spec| (spec.endpoint.routes[0].port, spec.update) = (9090, None));
        bench.after(10);
        assert_eq!(bench.world.only(bench.id).wake_port, Some(9090));
    }
}

#[test]
fn only_a_minimum_of_zero_wakes_and_it_needs_a_route() {
    let mut bench = Bench::new();
    bench.world.update(bench.id, |spec| spec.mode = ServiceMode::Replicated { replicas: 0 });
    assert_eq!((bench.after(5), bench.wake()), (0, 1));
    bench.world.update(bench.id, |spec| spec.autoscale = None);
    assert_eq!(bench.wake(), 0);
    let unrouted = ServiceSpec { name: "other".into(), endpoint: EndpointSpec::default(), ..web() };
    let refusal = control::create_service(&bench.world.view(), unrouted, ServiceId(9), bench.world.now);
    assert!(refusal.expect_err("no route").to_string().starts_with("Swarm.Autoscale.Min: 0 requires a route"));
}
