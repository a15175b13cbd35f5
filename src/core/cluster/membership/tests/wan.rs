//! Failure detection over slow and lossy links.

use super::*;

const TEN_MINUTES: Duration = Duration::from_secs(600);
/// Of 256 packets, in each direction.
const TWO_PERCENT: u64 = 6;
const FIVE_PERCENT: u64 = 13;

/// Members that have had the slow link from their first packet on, and have run for ten minutes.
fn run(count: u128, seed: u64, delay: fn(SocketAddr, SocketAddr) -> Duration, loss: u64) -> Net {
    let mut net = Net::new(seed);
    (net.delay, net.loss) = (delay, loss);
    (1..=count).for_each(|node| net.start(node, 1));
    net.run(TEN_MINUTES);
    let false_deaths = count_notices(&net, |notice| matches!(notice, Notice::Down(_) | Notice::Rejoined { .. }));
    assert_eq!(false_deaths, 0, "{count} members, seed {seed}");
    net.until("all see all", SOON, Net::all_see_all_alive);
    net
}

fn count_notices(net: &Net, wanted: impl Fn(&Notice) -> bool) -> usize {
    net.notices.values().flatten().filter(|notice| wanted(notice)).count()
}

#[test]
fn nobody_is_down_in_ten_minutes_at_250_ms_and_two_percent_loss_and_a_death_is_still_noticed() {
    for (count, seed) in [(2, 1), (3, 2), (3, 3), (5, 4), (12, 5)] {
        let mut net = run(count, seed, |_, _| Duration::from_millis(125), TWO_PERCENT);
        if count >= 5 {
            // A suspicion moves traffic away. Without adaptation every lost probe raises one: over 50 per member.
            let suspicions = count_notices(&net, |notice| matches!(notice, Notice::Suspected(_)));
            assert!(suspicions < count as usize * 3, "{count} members: {suspicions} suspicions");
        }
        net.kill(count);
        net.until("death known", Duration::from_secs(10), |net| net.all_see_down(count));
    }
}

#[test]
fn nobody_is_down_over_a_satellite_link() {
    for (count, seed) in [(3, 1), (5, 2)] {
        run(count, seed, |_, _| Duration::from_millis(350), FIVE_PERCENT);
    }
}

#[test]
fn one_distant_member_does_not_slow_detection_among_the_others() {
    let delay = |from, to| if [from, to].contains(&address(6)) { Duration::from_millis(125) } else { DELAY };
    let net = run(6, 1, delay, 0);
    let allowance = |node| net.members[&1].members()[&NodeId(node)].allowance;
    assert_eq!((allowance(2), allowance(6)), (Duration::ZERO, Duration::from_secs(1)));
}

#[test]
fn loss_raises_the_allowance_until_it_ends_and_a_dead_member_does_not() {
    let mut net = Net::with(4, 1);
    let allowance = |net: &Net| net.members[&1].members()[&NodeId(2)].allowance;
    net.run(SOON);
    net.loss = 26;
    net.run(Duration::from_secs(30));
    assert!(allowance(&net) >= Duration::from_millis(500), "{:?}", allowance(&net));
    net.loss = 0;
    net.run(Duration::from_secs(40));
    net.kill(4);
    net.run(LATER);
    net.start(4, 1_000);
    net.run(SOON);
    assert_eq!(allowance(&net), Duration::ZERO);
}
