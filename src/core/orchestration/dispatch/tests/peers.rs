//! New peers reach the nodes of a large cluster in batches; everything else about peers is sent at once.

use super::*;
use crate::fabric::FabricState;
use crate::store::ObjectRef;

const NODES: u8 = 64;
const BATCH: Duration = Duration::from_millis(32);

struct Cluster {
    bench: Bench,
    states: BTreeMap<SessionId, FabricState>,
}

impl Cluster {
    fn new() -> Self {
        let store = Store::restore(1, (1..=NODES).map(|id| peer(id, id)));
        let dispatch = Dispatch::new(Mono(0), store.view()).with_pacing(Pacing::OFF);
        let mut cluster = Self { bench: Bench { store, dispatch, now: Mono(0) }, states: BTreeMap::new() };
        for id in 1..=NODES {
            let (session, node, addr) = (SessionId(id.into()), NodeId(id.into()), address(id));
            let (source, description) = (SocketAddr::new(addr, 2377), description(id));
            let out = cluster.bench.give(Input::Opened { session, node, source, addr, description });
            cluster.receive(out);
        }
        cluster
    }

    /// Returns the number of network updates.
    fn receive(&mut self, out: Effects) -> usize {
        let mut count = 0;
        for (session, message) in out.sends {
            if let Message::Assign(Assignments { fabric: Some(delta), .. }) = message {
                self.states.entry(session).or_default().apply_delta(delta).expect("it follows the last one");
                count += 1;
            }
        }
        count
    }

    fn commit(&mut self, change: Change) -> usize {
        let out = self.bench.commit(vec![change]);
        self.receive(out)
    }

    fn knowing(&self, id: u8) -> usize {
        self.states.values().filter(|state| state.peers.contains_key(&NodeId(id.into()))).count()
    }
}

fn address(id: u8) -> IpAddr {
    IpAddr::from([192, 0, 2, id])
}

fn description(key: u8) -> NodeDescription {
    NodeDescription { wireguard_key: [key; 32], wireguard_port: 4789, ..NodeDescription::default() }
}

fn peer(id: u8, key: u8) -> Object {
    let Object::Node(plain) = node(NodeId(id.into())) else { panic!("a node") };
    let status = NodeStatus { state: NodeState::Ready, addr: Some(address(id)), ..NodeStatus::default() };
    Node { description: Some(description(key)), status, ..(*plain).clone() }.into()
}

#[test]
fn a_burst_of_joins_costs_each_node_two_updates() {
    let mut cluster = Cluster::new();
    let sent: Vec<usize> = (100..120).map(|id| cluster.commit(Change::Create(peer(id, id)))).collect();
    assert_eq!((sent[0], sent[1..].iter().sum::<usize>()), (usize::from(NODES), 0));
    assert_eq!(cluster.bench.dispatch.wake_at, Some(Mono(0) + BATCH));
    let out = cluster.bench.pass(BATCH);
    assert_eq!(cluster.receive(out), usize::from(NODES));
    assert!((100..120).all(|id| cluster.knowing(id) == usize::from(NODES)));
}

#[test]
fn a_node_gets_the_waiting_peers_with_its_next_update() {
    let mut cluster = Cluster::new();
    cluster.commit(Change::Create(peer(100, 100)));
    cluster.commit(Change::Create(peer(101, 101)));
    assert_eq!((cluster.commit(Change::Create(task(5, NODE))), cluster.knowing(101)), (1, 1));
}

#[test]
fn a_new_key_and_a_removal_do_not_wait_for_the_batch() {
    let mut cluster = Cluster::new();
    cluster.commit(Change::Create(peer(100, 100)));
    let rotation = Change::NodeDescription { node: NodeId(100), description: description(200) };
    assert_eq!(cluster.commit(rotation), usize::from(NODES));
    cluster.commit(Change::Delete(ObjectRef::Node(NodeId(100))));
    assert_eq!(cluster.knowing(100), 0);
}

#[test]
fn a_node_that_joins_late_in_a_term_has_the_whole_deadline_for_its_first_session() {
    let store = Store::restore(1, []);
    let mut bench = Bench { dispatch: Dispatch::new(Mono(0), store.view()), store, now: Mono(0) };
    bench.pass(SESSION_DEADLINE * 2);
    assert!(bench.commit(vec![Change::Create(node(NODE))]).write.is_none());
    assert!(bench.pass(SESSION_DEADLINE - Duration::from_millis(1)).write.is_none());
    let write = bench.pass(Duration::from_millis(1)).write.expect("its time is up");
    bench.commit(write);
    assert_eq!(bench.state(), NodeState::Down);
}
