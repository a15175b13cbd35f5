//! What the change of one endpoint costs a node, by the number of services that it knows.

use crate::Figure;
use crate::lab::Lab;
use std::time::Instant;
use swarm_model::TaskId;
use swarm_model::model::EndpointMode;

const SIZES: [(&str, u16); 3] =
    [("one endpoint changes among 10 services, ms", 10), ("among 1,000", 1000), ("among 10,000", 10_000)];
const CHANGES: usize = 41;

/// From the new state to names, rules and the file on disk; each service has three tasks on the other host.
pub async fn measure(lab: &mut Lab) -> Vec<Figure> {
    let (before, fabric, mut figures) = (lab.state.clone(), lab.host(1).fabric().clone(), Vec::new());
    lab.add_subnet(1, "10.4.0.0/14");
    for (what, services) in SIZES {
        for number in 10..10 + services {
            let (id, [high, low]) = (u128::from(number), number.to_be_bytes());
            lab.service(id, &format!("s{id}"), EndpointMode::Vip, &[(1, [10, 4, high, low])], Vec::new());
            (5..8).for_each(|task| lab.endpoint(10 * id + u128::from(task), id, 2, &[(1, [10, task, high, low])]));
        }
        let mut times = Vec::new();
        for _ in 0..CHANGES {
            lab.state.endpoints[&TaskId(105)].receives ^= true;
            let began = Instant::now();
            let errors = fabric.apply(lab.state.clone(), Default::default()).await;
            times.push(began.elapsed());
            assert!(errors.is_empty(), "{errors:?}");
        }
        times.sort();
        figures.push((what, times[CHANGES / 2].as_secs_f64() * 1e3));
    }
    lab.state = before;
    lab.apply().await;
    figures
}
