//! Announced absences reach the managers and hold for one generation.

use super::*;

/// Three members, of which the first is a manager.
fn cluster() -> Net {
    let mut net = Net::with(3, 1);
    net.input(1, Input::UpdateSelf(MemberInfo { role: NodeRole::Manager, ..info(1) }));
    net.run(SOON);
    assert!(net.all_see_all_alive());
    net
}

fn absence(net: &Net, observer: u128) -> Option<Absence> {
    net.members[&observer].members()[&NodeId(3)].absence
}

#[test]
fn an_announced_restart_outlasts_the_goodbye_and_ends_with_the_next_generation() {
    let mut net = cluster();
    net.input(3, Input::Absent(Some(Absence::Restarting)));
    net.input(3, Input::Leave);
    net.run(Duration::from_millis(10));
    assert!(net.all_see_down(3), "traffic leaves at once");
    assert_eq!((absence(&net, 1), absence(&net, 2)), (Some(Absence::Restarting), None));
    net.start(3, 2);
    net.until("it is back", SOON, Net::all_see_all_alive);
    assert_eq!(absence(&net, 1), None);
}

#[test]
fn a_lock_is_announced_until_it_is_withdrawn() {
    let mut net = cluster();
    net.side.insert(address(3), 1);
    net.input(3, Input::Absent(Some(Absence::Locked)));
    net.run(Duration::from_millis(10));
    net.side.clear();
    net.run(SOON);
    assert_eq!(absence(&net, 1), Some(Absence::Locked), "the first packet was lost");
    net.notices.clear();
    net.input(3, Input::Absent(None));
    net.run(SOON);
    assert_eq!(absence(&net, 1), None);
    assert!(!net.notices[&1].contains(&Notice::Down(NodeId(3))));
}
