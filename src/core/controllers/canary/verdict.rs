//! Judges canaries by the requests of one step.
//!
//! Errors and slow responses are judged alike, as a share of the requests. A share fails when it is above both its limit
//! and the old version's beyond doubt, and passes when it is within the limit. Anything between is no verdict.

use crate::model::CanaryAnalysis;
use crate::units::format_duration;
use serde::{Deserialize, Serialize};

/// With fewer requests to the canaries there is no verdict.
pub const REQUESTS_MIN: u64 = 50;
/// `max_latency` limits the 95th percentile.
const SLOW_SHARE_MAX: f64 = 0.05;
/// Clients cause most 4xx, so these have no limit of their own. Their share may exceed the old version's by this much.
const REJECTED_MARGIN: f64 = 0.1;
/// Standard deviations of the confidence intervals. They are wide, because a step is looked at many times.
const Z: f64 = 3.0;

/// The finished requests of one version.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outcomes {
    pub requests: u64,
    pub errors: u64,
    /// Above `max_latency`.
    pub slow: u64,
    /// With a status of 4xx.
    #[serde(default)]
    pub rejected: u64,
}

/// What one proxy has counted since it learnt of the canaries, or a sum of such counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sample {
    /// The canaries' spec version.
    pub version: u64,
    pub stable: Outcomes,
    pub canary: Outcomes,
}

impl Sample {
    fn zip(self, other: Self, join: fn(u64, u64) -> u64) -> Self {
        let both = |a: Outcomes, b: Outcomes| Outcomes {
            requests: join(a.requests, b.requests),
            errors: join(a.errors, b.errors),
            slow: join(a.slow, b.slow),
            rejected: join(a.rejected, b.rejected),
        };
        Self { stable: both(self.stable, other.stable), canary: both(self.canary, other.canary), ..self }
    }

    pub(super) fn plus(self, other: Self) -> Self {
        self.zip(other, u64::saturating_add)
    }

    /// What was counted since `earlier`, or since the proxy was restarted.
    pub(super) fn since(self, earlier: Self) -> Self {
        let restarted =
            self.stable.requests < earlier.stable.requests || self.canary.requests < earlier.canary.requests;
        if restarted { self } else { self.zip(earlier, u64::saturating_sub) }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Verdict {
    Good,
    Open,
    Bad,
}

/// The verdict, and the figures behind it.
pub(super) fn judge(analysis: &CanaryAnalysis, Sample { stable, canary, .. }: Sample) -> (Verdict, String) {
    if canary.requests < REQUESTS_MIN {
        return (Verdict::Open, format!("the canaries got {} of the {REQUESTS_MIN} requests needed", canary.requests));
    }
    let measure = |what: String, count: fn(Outcomes) -> u64, limit: f64| {
        let share = |of: Outcomes| count(of) as f64 / of.requests.max(1) as f64;
        let [new, old] = [canary, stable].map(|of| wilson(share(of), of.requests));
        let verdict = if share(canary) <= limit + f64::from(f32::EPSILON) {
            Verdict::Good
        } else if new.0 > limit && (stable.requests == 0 || new.0 > old.1.min(share(stable) * 2.0 + limit)) {
            Verdict::Bad
        } else {
            Verdict::Open
        };
        let [new, old, limit] = [share(canary), share(stable), limit].map(|share| share * 100.0);
        let (requests, others) = (canary.requests, stable.requests);
        (
            verdict,
            format!("{new:.1}% of {requests} requests {what} (limit {limit:.1}%, old version {old:.1}% of {others})"),
        )
    };
    let errors = measure("failed".to_owned(), |of| of.errors, analysis.max_error_rate.into());
    let slow = analysis
        .max_latency
        .map(|it| measure(format!("took over {}", format_duration(it)), |of| of.slow, SLOW_SHARE_MAX));
    let others = slow.into_iter().chain(compare_rejected(stable, canary));
    others.fold(errors, |all, next| (all.0.max(next.0), format!("{}, and {}", all.1, next.1)))
}

/// `None` unless the canaries answer with 4xx more often than the old version.
fn compare_rejected(stable: Outcomes, canary: Outcomes) -> Option<(Verdict, String)> {
    let [new, old] = [canary, stable].map(|of| of.rejected as f64 / of.requests.max(1) as f64);
    (new > old + REJECTED_MARGIN).then(|| {
        let is_clear = wilson(new, canary.requests).0 > wilson(old, stable.requests).1 + REJECTED_MARGIN;
        let figures = format!("{:.1}% got a 4xx (old version {:.1}%)", new * 100.0, old * 100.0);
        (if is_clear { Verdict::Bad } else { Verdict::Open }, figures)
    })
}

/// The Wilson score interval of a share that was observed in so many requests.
fn wilson(share: f64, requests: u64) -> (f64, f64) {
    let (n, share) = (requests.max(1) as f64, share.min(1.0));
    let (centre, spread) = (share + Z * Z / (2.0 * n), Z * (share * (1.0 - share) / n + Z * Z / (4.0 * n * n)).sqrt());
    ((centre - spread) / (1.0 + Z * Z / n), (centre + spread) / (1.0 + Z * Z / n))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn the_share_of_4xx_is_compared_with_the_old_versions() {
        let of =
            |requests, percent: u64| Outcomes { requests, rejected: requests * percent / 100, ..Outcomes::default() };
        for (new, old, expected) in
            [(100, 2, Verdict::Bad), (20, 2, Verdict::Open), (8, 2, Verdict::Good), (60, 55, Verdict::Good)]
        {
            let sample = Sample { version: 1, stable: of(450, old), canary: of(50, new) };
            assert_eq!(judge(&CanaryAnalysis::default(), sample).0, expected, "{new}% against {old}%");
        }
    }

    #[test]
    fn only_clear_figures_give_a_verdict() {
        let analysis = CanaryAnalysis { max_latency: Some(Duration::from_millis(500)), ..CanaryAnalysis::default() };
        let outcomes = |[requests, errors, slow]: [u64; 3]| Outcomes { requests, errors, slow, rejected: 0 };
        let judged = |new, old| judge(&analysis, Sample { version: 1, stable: outcomes(old), canary: outcomes(new) });
        for (canary, stable, expected) in [
            ([49, 49, 0], [900, 0, 0], Verdict::Open),
            ([49, 0, 0], [900, 0, 0], Verdict::Open),
            ([100, 1, 5], [900, 0, 0], Verdict::Good),
            ([50, 1, 0], [450, 0, 0], Verdict::Open),
            ([50, 10, 0], [450, 1, 0], Verdict::Bad),
            ([50, 10, 0], [2, 0, 0], Verdict::Bad),
            ([50, 10, 0], [0, 0, 0], Verdict::Bad),
            // A database that fails both versions is no reason to roll back, nor to promote.
            ([500, 105, 0], [4500, 900, 0], Verdict::Open),
            ([500, 0, 0], [4500, 900, 0], Verdict::Good),
            ([200, 0, 60], [1800, 0, 20], Verdict::Bad),
        ] {
            assert_eq!(judged(canary, stable).0, expected, "{canary:?} {stable:?}");
        }
        let (_, figures) = judged([50, 10, 0], [450, 9, 0]);
        assert!(figures.starts_with("20.0% of 50 requests failed (limit 1.0%, old version 2.0% of 450), and 0.0%"));
    }
}
