//! Many members that join at once exchange little more than what each one lacks.

use super::super::codec::{Packet, decode_packet};
use super::super::identity::Horizon;
use super::super::sync::Filter;
use super::*;

fn identity(node: u128) -> MemberIdentity {
    MemberIdentity { node: NodeId(node), generation: 1, info: info(node) }
}

#[test]
fn a_filter_of_a_thousand_members_fits_a_packet_and_hides_few_others() {
    let member = |node| {
        let (state, since) = (MemberState::Alive, Mono(0));
        (NodeId(node), Member { identity: identity(node), state, since, absence: None, allowance: Duration::ZERO })
    };
    let members: Members = (2..=1000).map(member).collect();
    let [first, second] = [u64::MAX, 2].map(|salt| {
        let packet = super::super::codec::encode_filter(&Filter::of(&identity(1), &members, salt)).expect("it fits");
        let Ok(Packet::Filter(filter)) = decode_packet(packet, &Horizon::default()) else { panic!("not a filter") };
        assert!((1..=1000).all(|node| filter.contains(&identity(node))));
        BTreeSet::from_iter((1001..=3000).filter(|node| filter.contains(&identity(*node))))
    });
    assert!(first.len() < 40 && second.len() < 40, "{} and {} of 2,000", first.len(), second.len());
    assert!(first.intersection(&second).count() < 5, "another salt hides others");
}

#[test]
fn members_that_join_at_once_all_meet_and_then_return_to_digests() {
    const MEMBERS: u64 = 64;
    let mut net = Net::with(MEMBERS.into(), 3);
    net.run(Duration::from_secs(16));
    assert!(net.all_see_all_alive());
    let until = net.now + Duration::from_secs(2);
    let mut digests = BTreeSet::new();
    while net.step(until) {
        if let Some((key, (_, _, data))) = net.flying.first_key_value() {
            match decode_packet(data.clone(), &Horizon::default()) {
                Ok(Packet::Digest(_)) => drop(digests.insert(*key)),
                Ok(Packet::Foca(_)) => {}
                other => panic!("sent at rest: {other:?}"),
            }
        }
    }
    assert!(digests.len() as u64 >= MEMBERS / 2, "{} digests", digests.len());
}
