//! What a connection would do, step by step: `swarm network ping` and `trace`.
//!
//! What the store knows is said here. For the rest a step names what a node is to try, which is the caller's to ask.

use super::derive::receives;
use crate::model::*;
use crate::spec::Refusal;
use crate::store::View;
use crate::{NetworkId, NodeId, TaskId};
use std::collections::BTreeSet;
use std::net::IpAddr;

/// Tasks, nodes and ports that are tried, of each: the answer is for a person.
const TRIED_MAX: usize = 8;

/// One line of the answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    /// One word.
    pub kind: &'static str,
    pub words: String,
    pub check: Check,
}

/// Whether a step holds, or how to find out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Check {
    Holds,
    Fails,
    /// Nothing that could fail.
    Note,
    /// The node has built all of its network, and has a session with each of the peers.
    Node {
        node: NodeId,
        peers: BTreeSet<NodeId>,
    },
    /// The container finds `expected` among the addresses of `name`.
    Name {
        node: NodeId,
        from: TaskId,
        name: String,
        expected: IpAddr,
    },
    /// The container, or without one the host, gets an answer: from a TCP port, or without one to a ping.
    Probe {
        node: NodeId,
        from: Option<TaskId>,
        addr: IpAddr,
        port: Option<u16>,
    },
}

/// A container that runs.
struct End<'a> {
    /// What its network is attached as.
    id: TaskId,
    name: String,
    node: NodeId,
    service: Option<&'a Service>,
    places: &'a [TaskAttachment],
    host_ports: &'a [PortConfig],
    receives: bool,
}

impl<'a> End<'a> {
    /// One that is in the network of another is that one to all others.
    fn of(view: &'a View, task: &'a Task) -> Option<Self> {
        let owner = task.network_of.map_or(Some(task), |lender| view.task(lender).map(AsRef::as_ref))?;
        Some(Self {
            id: owner.id,
            name: task.name(),
            node: task.node.filter(|_| task.status.state == TaskState::Running)?,
            service: view.service(owner.service).map(AsRef::as_ref),
            places: &owner.attachments,
            host_ports: &task.host_ports,
            receives: receives(view, task),
        })
    }

    fn on(&self, network: NetworkId) -> Option<Known<'a>> {
        let place = self.places.iter().find(|place| place.network == network)?;
        Some((self.service.map_or("", |service| &service.spec.name), place.addr))
    }

    /// Those on which containers reach each other.
    fn networks(&self, view: &'a View) -> impl Iterator<Item = &'a Network> + use<'a> {
        let all = self.places.iter().filter_map(|place| view.network(place.network));
        all.map(AsRef::as_ref).filter(|network| !network.spec.ingress)
    }
}

/// What runs of the service, task (`web.1` will do) or container of this name.
fn ends<'a>(view: &'a View, name: &str) -> Result<Vec<End<'a>>, Refusal> {
    let start = format!("{name}.");
    let mut tasks: Vec<_> = match view.service_by_name(name) {
        Some(service) => view.tasks_of_service(service.id).collect(),
        None => view.tasks().filter(|task| format!("{}.", task.name()).starts_with(&start)).collect(),
    };
    if tasks.is_empty() && view.service_by_name(name).is_none() {
        let words = format!("service, task or container {name} not found on any cluster network");
        let one = view.attachments().find(|one| one.name == name).ok_or(Refusal::NotFound(words))?;
        let (name, places) = (one.name.clone(), &one.addresses);
        return Ok(vec![End {
            id: one.id,
            name,
            node: one.node,
            service: None,
            places,
            host_ports: &[],
            receives: true,
        }]);
    }
    tasks.sort_by_key(|task| (!receives(view, task), task.slot));
    Ok(tasks.into_iter().filter_map(|task| End::of(view, task)).collect())
}

struct Steps<'a> {
    view: &'a View,
    all: Vec<Step>,
}

/// From a container of `from` to those of `to`, at `port` or with a ping. Ends where there is no way on.
///
/// # Errors
/// `NotFound` for a name that nothing has.
pub fn ping(view: &View, from: &str, to: &str, port: Option<(Protocol, u16)>) -> Result<Vec<Step>, Refusal> {
    let (sources, targets, mut steps) = (ends(view, from)?, ends(view, to)?, Steps { view, all: Vec::new() });
    let Some(source) = sources.first() else {
        steps.say("source", Check::Fails, format!("{from} has no running task; see swarm service ps"));
        return Ok(steps.all);
    };
    steps.say("source", Check::Holds, format!("{} on {}", source.name, view.node_name(source.node)));
    let targets = steps.receiving(to, targets);
    let Some(network) = targets.first().and_then(|target| steps.shared(source, target)) else { return Ok(steps.all) };
    let (node, id, service) = (source.node, source.id, view.service_by_name(to));
    let vip = service.and_then(|service| service.endpoint.vips.iter().find(|vip| vip.network == network.id));
    if let Some(expected) = vip.map(|vip| vip.addr).or(targets[0].on(network.id).map(|(_, addr)| addr)) {
        let name = if service.is_some() { to.to_owned() } else { targets[0].name.clone() };
        steps.say("name", Check::Name { node, from: id, name: name.clone(), expected }, name);
    }
    steps.node_reaches(node, if network.spec.driver == NetworkDriver::Overlay { &targets } else { &[] });
    let allowed: Vec<_> = targets.iter().filter(|target| steps.allows(network, source, target, port)).collect();
    if let Some((protocol @ (Protocol::Udp | Protocol::Sctp), _)) = port {
        steps.say("connect", Check::Note, format!("{protocol} is not tested"));
        return Ok(steps.all);
    }
    let port = port.map(|(_, port)| port);
    let direct = allowed.iter().filter_map(|target| Some((target.name.clone(), target.on(network.id)?.1)));
    // A ping of a virtual address is answered on the way.
    let balanced = service.zip(vip).filter(|_| port.is_some() && !allowed.is_empty());
    let balanced =
        balanced.map(|(service, vip)| (format!("{to} ({})", service.spec.endpoint.balance.name()), vip.addr));
    for (name, addr) in direct.chain(balanced) {
        steps.probe(if port.is_some() { "connect" } else { "ping" }, &name, (node, Some(id)), addr, port);
    }
    Ok(steps.all)
}

/// The ways to a service: by its names, and from outside by its routes and published ports.
pub fn trace(view: &View, service: &Service) -> Vec<Step> {
    let (name, endpoint, mut steps) = (&service.spec.name, &service.spec.endpoint, Steps { view, all: Vec::new() });
    if !service.endpoint.pending_reason.is_empty() {
        steps.say("addresses", Check::Fails, service.endpoint.pending_reason.clone());
    }
    let tasks = steps.receiving(name, ends(view, name).unwrap_or_default());
    for network in tasks.first().into_iter().flat_map(|task| task.networks(view)) {
        let how = match service.endpoint.vips.iter().find(|vip| vip.network == network.id) {
            Some(vip) => format!("{} ({})", listed(vip.addrs(), ""), endpoint.balance.name()),
            None => "its task addresses".to_owned(),
        };
        let policies = [network.spec.policy.as_ref(), endpoint.policy.as_ref()];
        let rules = tasks[0].on(network.id).and_then(|to| rules_for(policies, to));
        let who = rules.map_or("all".to_owned(), |rules| in_words(&rules));
        steps.say("network", Check::Note, format!("on {} it resolves to {how}, open to {who}", network.spec.name));
    }
    let mut nodes: Vec<_> = view.nodes().filter(|node| node.status.state == NodeState::Ready).collect();
    nodes.sort_by_cached_key(|node| node.display_name());
    let nodes = steps.some_of("nodes", nodes);
    nodes.iter().for_each(|node| steps.node_reaches(node.id, &tasks));
    steps.routes(service, &nodes, &tasks);
    if service.endpoint.ports.is_empty() && endpoint.routes.is_empty() {
        steps.say(
            "port",
            Check::Note,
            "no published ports or routes: the service is not reachable from outside the cluster".to_owned(),
        );
    }
    for port in steps.some_of("ports", service.endpoint.ports.iter().collect()) {
        steps.published(port, nodes.iter().map(|node| node.id), &tasks);
    }
    steps.all
}

impl<'a> Steps<'a> {
    /// What has been said is not said again.
    fn say(&mut self, kind: &'static str, check: Check, words: String) {
        let step = Step { kind, words, check };
        if !self.all.contains(&step) {
            self.all.push(step);
        }
    }

    fn some_of<T>(&mut self, kind: &'static str, mut all: Vec<T>) -> Vec<T> {
        if all.len() > TRIED_MAX {
            self.say(kind, Check::Note, format!("testing {TRIED_MAX} of {}", all.len()));
            all.truncate(TRIED_MAX);
        }
        all
    }

    fn receiving(&mut self, name: &str, ends: Vec<End<'a>>) -> Vec<End<'a>> {
        let (receiving, others): (Vec<_>, Vec<_>) = ends.into_iter().partition(|end| end.receives);
        match receiving.len() {
            0 => {
                self.say("tasks", Check::Fails, format!("no task of {name} accepts connections; see swarm service ps"))
            }
            count => self.say("tasks", Check::Holds, format!("{name} has {count} task(s) accepting connections")),
        }
        for End { name, .. } in others.iter().take(TRIED_MAX) {
            self.say(
                "tasks",
                Check::Note,
                format!("{name} accepts no connections: it is not ready, is stopping, or its node is down"),
            );
        }
        self.some_of("tasks", receiving)
    }

    /// The first network of `source` that `target` is on: there its name is found.
    fn shared(&mut self, source: &End<'a>, target: &End<'a>) -> Option<&'a Network> {
        let view = self.view;
        let network = source.networks(view).find(|network| target.on(network.id).is_some());
        let [own, other] = [source, target].map(|end| listed(end.networks(view).map(|one| &one.spec.name), "none"));
        match network {
            Some(network) => self.say("network", Check::Holds, format!("both are on {}", network.spec.name)),
            None => self.say(
                "network",
                Check::Fails,
                format!("no shared network: the source is on {own}, the target on {other}; attach both to one network"),
            ),
        }
        network
    }

    fn node_reaches(&mut self, node: NodeId, ends: &[End<'_>]) {
        let peers = ends.iter().map(|end| end.node).filter(|peer| *peer != node).collect();
        self.say("node", Check::Node { node, peers }, self.view.node_name(node));
    }

    fn allows(&mut self, network: &Network, source: &End<'_>, target: &End<'_>, port: Option<(Protocol, u16)>) -> bool {
        let Some((from, to)) = source.on(network.id).zip(target.on(network.id)) else { return false };
        let own = target.service.and_then(|service| service.spec.endpoint.policy.as_ref());
        let rules = rules_for([network.spec.policy.as_ref(), own], to).filter(|_| from != to);
        let (check, words) =
            match rules.as_ref().map(|rules| rules.iter().find(|rule| rule.admits(from, port)).ok_or(rules)) {
                None => (Check::Holds, "no policy applies".to_owned()),
                Some(Ok(rule)) => (Check::Holds, format!("open to {}", in_words(&[rule]))),
                Some(Err(rules)) => (Check::Fails, format!("denied: open only to {}", in_words(rules))),
            };
        self.say("policy", check.clone(), words);
        check == Check::Holds
    }

    fn probe(
        &mut self,
        kind: &'static str,
        name: &str,
        (node, from): (NodeId, Option<TaskId>),
        addr: IpAddr,
        port: Option<u16>,
    ) {
        let at = port.map_or(addr.to_string(), |port| std::net::SocketAddr::new(addr, port).to_string());
        self.say(kind, Check::Probe { node, from, addr, port }, format!("{name} at {at}"));
    }

    /// Whether the tasks listen where the proxy delivers, and whether the proxies listen.
    fn routes(&mut self, service: &Service, nodes: &[&std::sync::Arc<Node>], tasks: &[End<'a>]) {
        let view = self.view;
        let settings = view.proxy_settings();
        for route in self.some_of("routes", service.spec.endpoint.routes.iter().collect()) {
            self.say("route", Check::Note, format!("{route} forwards to port {}", route.port));
            for task in tasks.iter().filter(|_| route.options.redirect.is_empty()) {
                let own = task.networks(view).next().and_then(|network| task.on(network.id)).map(|(_, addr)| addr);
                if let Some(addr) = own.or(task.places.first().map(|place| place.addr)) {
                    self.probe("listens", &task.name, (task.node, Some(task.id)), addr, Some(route.port));
                }
            }
            let port = settings.ports()[usize::from(route.tls != RouteTls::Off)];
            for (node, addr) in nodes.iter().filter_map(|node| Some((node, crate::location::own_address(node)?))) {
                if settings.runs_on(node) {
                    self.probe("proxy", &node.display_name(), (node.id, None), addr, Some(port));
                }
            }
        }
        if let Some(problem) = crate::route_auth::problem(view, service) {
            self.say("route", Check::Fails, problem);
        }
    }

    /// From the end backwards: whether the tasks listen, then whether the port leads there.
    fn published(&mut self, port: &PortConfig, nodes: impl Iterator<Item = NodeId>, tasks: &[End<'_>]) {
        let PortConfig { protocol, target_port, published_port, host_ip, .. } = *port;
        if protocol != Protocol::Tcp {
            return self.say(
                "port",
                Check::Note,
                format!("{published_port}/{protocol} forwards to {target_port} (not tested)"),
            );
        }
        for (task, place) in tasks.iter().filter_map(|task| Some((task, task.places.last()?))) {
            self.probe("listens", &task.name, (task.node, Some(task.id)), place.addr, Some(target_port));
        }
        let bound = |task: &End<'_>| {
            let same = task.host_ports.iter().find(|own| (own.protocol, own.target_port) == (protocol, target_port));
            (task.node, same.map_or(published_port, |own| own.published_port))
        };
        let entrances: Vec<_> = match port.mode {
            PublishMode::Ingress => nodes.map(|node| (node, published_port)).collect(),
            PublishMode::Host => tasks.iter().map(bound).collect(),
        };
        for (node, number) in entrances.into_iter().filter(|(_, number)| *number != 0) {
            let own = self.view.node(node).and_then(|node| crate::location::own_address(node));
            if let Some(addr) = host_ip.filter(|addr| !addr.is_unspecified()).or(own) {
                self.probe("port", &self.view.node_name(node), (node, None), addr, Some(number));
            }
        }
    }
}

fn listed(all: impl IntoIterator<Item = impl ToString>, empty: &str) -> String {
    let all: Vec<String> = all.into_iter().map(|one| one.to_string()).collect();
    if all.is_empty() { empty.to_owned() } else { all.join(", ") }
}

fn in_words(rules: &[&PolicyRule]) -> String {
    listed(
        rules.iter().map(|rule| format!("{} at {}", listed(&rule.from, "all"), listed(&rule.ports, "any port"))),
        "nobody",
    )
}
