//! The startup check against real members.

use super::*;

/// Runs the check for node 3 on the host with the address of `host`. Returns the result and how long it took.
fn check(net: &mut Net, host: u128, recorded: u128, managers: &[u128]) -> (CheckStep, Duration) {
    let managers = managers.iter().copied().map(address).collect();
    let mut check = DuplicateCheck::new(net.now, NodeId(3), vec![address(host).ip()], address(recorded), managers);
    let mut now = net.now;
    loop {
        match check.poll(now) {
            CheckStep::Wait { sends, until } if sends.is_empty() => now = until,
            CheckStep::Wait { sends, .. } => {
                for (to, data) in sends {
                    let found = net.members.values_mut().find(|member| member.identity().info.gossip == to);
                    let Some(member) = found else { continue };
                    let (revision, mut out) = (member.revision(), Effects::default());
                    member.input(now, WALL, Input::Packet { from: address(host), data }, &mut out);
                    assert_eq!((member.revision(), out.notices), (revision, vec![]), "the check disturbs nobody");
                    out.sends.into_iter().for_each(|(_, reply)| check.packet(now, to, reply));
                }
            }
            result => return (result, now.since(net.now)),
        }
    }
}

fn cluster() -> Net {
    let mut net = Net::with(3, 1);
    net.run(SOON);
    net
}

#[test]
fn a_copy_finds_the_original_at_the_recorded_address_or_through_a_manager() {
    let found = (CheckStep::Duplicate(address(3)), Duration::ZERO);
    assert_eq!(check(&mut cluster(), 9, 3, &[]), found);
    assert_eq!(check(&mut cluster(), 9, 9, &[1]), found);
    assert_eq!(check(&mut cluster(), 9, 50, &[60, 2]), found);
}

#[test]
fn a_restart_at_the_same_address_does_not_wait() {
    for managers in [&[][..], &[1], &[60, 2]] {
        let mut net = cluster();
        net.kill(3);
        assert_eq!(check(&mut net, 3, 3, managers), (CheckStep::Unique, Duration::ZERO));
    }
}

#[test]
fn a_host_with_a_new_address_gets_in_within_a_second_whoever_has_its_old_one() {
    for taken in [false, true] {
        let mut net = cluster();
        net.kill(3);
        if taken {
            let newcomer = Membership::new(NodeId(NEWCOMER), 1, info(3), 5, net.now).unwrap();
            net.place(NEWCOMER, newcomer);
        }
        let (result, took) = check(&mut net, 9, 3, &[1]);
        assert_eq!(result, CheckStep::Unique);
        assert!(took < Duration::from_secs(1), "{took:?}");
    }
}
