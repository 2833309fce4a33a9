//! Black-box lower bounds on epsilon from releases (noisy outputs of the privacy mechanism) on two neighbouring
//! datasets.
//!
//! The only input is one number per release: its projection onto the gradient of the canary, the one record in which
//! the datasets differ.

use super::statistics::{probability_at_least, probability_at_most};

/// One projection per release, for each of two neighbouring datasets (worlds).
#[derive(Debug, Clone, Default)]
pub struct NeighbourProjections {
    /// Without the canary.
    pub without_canary: Vec<f64>,
    /// With the canary.
    pub with_canary: Vec<f64>,
}

/// A set of outcomes: above or below a threshold.
#[derive(Debug, Clone, Copy)]
struct Event {
    threshold: f64,
    above: bool,
    /// Whether the bound treats the event as more likely with the canary than without it. Both settings are tried.
    likelier_with_canary: bool,
}

/// Returns a lower bound on the mechanism's epsilon at `delta`, with confidence `confidence`.
///
/// (epsilon, delta)-DP means `P(E) <= e^epsilon Q(E) + delta` for every event E and both orders of the worlds. The
/// event is chosen on the first half of the releases; on the second half the two probabilities get Clopper-Pearson
/// bounds, each with error probability `(1 - confidence) / 2`, and `epsilon >= ln((P - delta) / Q)` (Jagielski, Ullman,
/// Oprea, "Auditing differentially private machine learning", 2020, section 4; Nasr et al., "Tight auditing of
/// differentially private machine learning", 2023). The result is 0 if the releases give no positive lower bound.
#[must_use]
pub fn epsilon_lower_bound(worlds: &NeighbourProjections, delta: f64, confidence: f64) -> f64 {
    let alpha = (1.0 - confidence) / 2.0;
    let (without_canary, held_out_without_canary) =
        worlds.without_canary.split_at(worlds.without_canary.len() / 2);
    let (with_canary, held_out_with_canary) =
        worlds.with_canary.split_at(worlds.with_canary.len() / 2);
    let selection_half = SortedWorlds::new(without_canary, with_canary);
    let held_out_half = SortedWorlds::new(held_out_without_canary, held_out_with_canary);
    let mut best: Option<(f64, Event)> = None;
    for event in selection_half.events() {
        let bound = selection_half.bound(event, delta, alpha);
        if best.is_none_or(|(largest, _)| bound > largest) {
            best = Some((bound, event));
        }
    }
    best.map_or(0.0, |(_, event)| held_out_half.bound(event, delta, alpha).max(0.0))
}

/// The projections with and without the canary, each in ascending order.
struct SortedWorlds {
    without_canary: Vec<f64>,
    with_canary: Vec<f64>,
}

impl SortedWorlds {
    fn new(without_canary: &[f64], with_canary: &[f64]) -> Self {
        let sorted = |values: &[f64]| {
            let mut values = values.to_vec();
            values.sort_by(f64::total_cmp);
            values
        };
        Self { without_canary: sorted(without_canary), with_canary: sorted(with_canary) }
    }

    /// Returns candidate events. Their thresholds are the projections at increasingly spaced ranks, counted from both
    /// ends of each world.
    fn events(&self) -> Vec<Event> {
        let mut events = Vec::new();
        for values in [&self.without_canary, &self.with_canary] {
            let mut rank = 1;
            while rank < values.len() {
                for threshold in [values[rank], values[values.len() - 1 - rank]] {
                    for above in [true, false] {
                        let event = |with_canary| Event {
                            threshold,
                            above,
                            likelier_with_canary: with_canary,
                        };
                        events.extend([event(true), event(false)]);
                    }
                }
                rank += rank.div_ceil(6);
            }
        }
        events
    }

    /// Returns the lower bound on epsilon from one event, where `alpha` is the error probability of each of the two
    /// Clopper-Pearson bounds.
    fn bound(&self, event: Event, delta: f64, alpha: f64) -> f64 {
        let count = |values: &[f64]| {
            let below = values.partition_point(|v| *v <= event.threshold);
            let hits = if event.above { values.len() - below } else { below };
            (hits as u64, values.len() as u64)
        };
        let (mut likely, mut rare) = (count(&self.with_canary), count(&self.without_canary));
        if !event.likelier_with_canary {
            std::mem::swap(&mut likely, &mut rare);
        }
        let p = probability_at_least(likely.0, likely.1, alpha) - delta;
        let q = probability_at_most(rare.0, rare.1, alpha);
        if p > 0.0 && q > 0.0 { (p / q).ln() } else { 0.0 }
    }
}

#[cfg(test)]
mod tests {
    use super::super::statistics::{gaussian_epsilon, normal_quantile};
    use super::*;
    use rand_core::RngCore as _;

    /// Draws standard normal projections, shifted by `mu` for the dataset with the canary.
    fn normal(mu: f64, count: usize, seed: u64) -> NeighbourProjections {
        let mut rng = super::super::setting::audit_rng(seed, 0);
        let mut draw = || normal_quantile((rng.next_u64() >> 11) as f64 / (1_u64 << 53) as f64);
        let without_canary = (0..count).map(|_| draw()).collect();
        NeighbourProjections {
            without_canary,
            with_canary: (0..count).map(|_| mu + draw()).collect(),
        }
    }

    #[test]
    fn epsilon_bound_is_tight_and_valid_for_a_gaussian() {
        for mu in [0.5, 1.0, 2.0] {
            let exact = gaussian_epsilon(mu, 1.0, 1e-2);
            let bounds: Vec<f64> = (0..20)
                .map(|seed| epsilon_lower_bound(&normal(mu, 20_000, seed), 1e-2, 0.95))
                .collect();
            // Each bound holds with 95 % confidence, so a few of the 20 may exceed the exact epsilon by chance.
            let above = bounds.iter().filter(|b| **b > exact).count();
            assert!(above <= 3, "mu {mu}: {above} of 20 bounds exceed the exact epsilon {exact}");
            let mean = bounds.iter().sum::<f64>() / 20.0;
            assert!(mean > 0.6 * exact, "mu {mu}: mean bound {mean}, exact epsilon {exact}");
        }
    }

    #[test]
    fn bound_is_symmetric_and_near_zero_for_equal_distributions() {
        let NeighbourProjections { without_canary, with_canary } = normal(1.5, 10_000, 1);
        let swapped =
            NeighbourProjections { without_canary: with_canary, with_canary: without_canary };
        assert!(epsilon_lower_bound(&swapped, 1e-2, 0.95) > 2.0);
        assert!(epsilon_lower_bound(&normal(0.0, 10_000, 2), 0.0, 0.95) < 0.2);
        assert_eq!(epsilon_lower_bound(&NeighbourProjections::default(), 1e-5, 0.95), 0.0);
    }

    #[test]
    fn separable_releases_give_the_clopper_pearson_limit() {
        let separable =
            NeighbourProjections { without_canary: vec![0.0; 2000], with_canary: vec![1.0; 2000] };
        let bound = epsilon_lower_bound(&separable, 1e-5, 0.95);
        // With 1000 held-out releases per dataset, the Clopper-Pearson bounds are 0.9963 and 0.0037, whose log ratio is
        // 5.6.
        assert!((bound - 5.6).abs() < 0.05, "{bound}");
    }
}
