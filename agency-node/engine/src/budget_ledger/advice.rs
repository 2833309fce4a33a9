//! Suggests a number of rounds or a noise multiplier with which a job would fit the remaining budget.
//!
//! The search uses only public parameters and computes the privacy cost of a few variants of the job. It does not read
//! the budget ledger: the caller compares each cost with the remaining budget.

use tributary_dp::{Release, ReleaseParameters};

use super::grant::{JobCost, PlannedReleases};

/// The largest noise multiplier that the search tries. It exceeds any useful one.
const MAX_NOISE_MULTIPLIER: f64 = 1e6;

/// Number of bisection steps in the search for a number of rounds. Each step may take a few milliseconds.
const ROUND_SEARCH_STEPS: usize = 7;
/// Number of bisection steps in the search for a noise multiplier.
const NOISE_SEARCH_STEPS: usize = 5;

/// Settings with which a job would fit the budget.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct BudgetAdvice {
    /// `(rounds, spare)`, where `rounds` is approximately the maximum number of training rounds that fit the budget at
    /// the planned noise, and `spare` is the planned number of additional attempts that are reserved for retries.
    pub rounds: Option<(u32, u32)>,
    /// The planned noise multiplier of training or of the query, if it is known.
    pub planned_noise: Option<f64>,
    /// Approximately the minimum noise multiplier that fits at the planned number of rounds.
    pub noise_multiplier: Option<f64>,
}

impl BudgetAdvice {
    /// Finds settings for a job that does not fit. `budget_fraction` returns the fraction of the remaining budget that
    /// a variant of the job would use.
    pub(super) fn find(cost: &JobCost, budget_fraction: impl Fn(&JobCost) -> f64) -> Self {
        let main_releases =
            cost.main_operation().and_then(|kind| Some((kind, cost.releases.get(&kind)?)));
        let Some((kind, planned)) = main_releases else { return Self::default() };
        let budget_fraction_with = |main_releases: Option<PlannedReleases>| {
            let mut variant = cost.clone();
            match main_releases {
                Some(main_releases) => drop(variant.releases.insert(kind, main_releases)),
                None => drop(variant.releases.remove(&kind)),
            }
            budget_fraction(&variant)
        };
        // If the job's other operations, such as statistics, exhaust the budget alone, no change to the main operation
        // helps.
        if cost.releases.len() > 1 && budget_fraction_with(None) >= 1.0 {
            return Self::default();
        }
        // Fewer rounds are suggested only for training, because a query has a single round.
        let releases = if kind.is_training() {
            find_release_count(planned, budget_fraction_with)
        } else {
            None
        };
        let rounds = releases.and_then(|count| count.checked_sub(planned.spare));
        Self {
            rounds: rounds.filter(|rounds| *rounds > 0).map(|rounds| (rounds, planned.spare)),
            planned_noise: planned.parameters.as_ref().map(|p| p.noise_multiplier),
            noise_multiplier: find_noise_multiplier(planned, budget_fraction_with),
        }
    }
}

/// Uses bisection to estimate how many training releases (one per round attempt) fit the budget.
fn find_release_count(
    planned: &PlannedReleases,
    budget_fraction: impl Fn(Option<PlannedReleases>) -> f64,
) -> Option<u32> {
    let (mut low, mut high) = (0, planned.count);
    for _ in 0..ROUND_SEARCH_STEPS {
        let count = low + (high - low) / 2;
        if count == low {
            break;
        }
        let fits = budget_fraction(Some(PlannedReleases { count, ..planned.clone() })) <= 1.0;
        if fits { low = count } else { high = count }
    }
    (low > 0).then_some(low)
}

/// Returns a noise multiplier, rounded up to thousandths, at which all planned releases fit.
fn find_noise_multiplier(
    planned: &PlannedReleases,
    budget_fraction: impl Fn(Option<PlannedReleases>) -> f64,
) -> Option<f64> {
    let parameters = planned.parameters.as_ref()?;
    let budget_fraction = |noise_multiplier: f64| {
        let candidate = ReleaseParameters { noise_multiplier, ..parameters.clone() };
        let release = Release::derive(&candidate).ok()?;
        let (curve, noise) = (release.rdp().ok()?, release.continuous().ok()?);
        let (noise, parameters) = (Some(noise), Some(candidate));
        Some(budget_fraction(Some(PlannedReleases { curve, noise, parameters, ..planned.clone() })))
    };
    let round_up_to_thousandths = |z: f64| (z * 1000.0).ceil() / 1000.0;
    let (mut low, mut high) = (parameters.noise_multiplier, parameters.noise_multiplier);
    loop {
        // There is no solution once the noise overflows the secure aggregation modulus.
        let used_fraction = budget_fraction(high)?;
        if used_fraction <= 1.0 {
            break;
        }
        // The cost falls roughly as `1 / noise^2`, or faster. The clamp makes each iteration of this loop raise the
        // noise by a factor of about 1.1 to 10.
        (low, high) =
            (high, round_up_to_thousandths(high * used_fraction.clamp(1.2, 100.0).sqrt()));
        if high > MAX_NOISE_MULTIPLIER {
            return None;
        }
    }
    for _ in 0..NOISE_SEARCH_STEPS {
        let middle = round_up_to_thousandths(f64::midpoint(low, high));
        if budget_fraction(middle).is_some_and(|used_fraction| used_fraction <= 1.0) {
            high = middle
        } else {
            low = middle
        }
    }
    Some(high)
}

impl std::fmt::Display for BudgetAdvice {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let rounds = self.rounds.map(|(rounds, spare)| {
            let planned =
                self.planned_noise.map(|z| format!(" at the planned noise_multiplier {z}"));
            let planned = planned.unwrap_or_default();
            format!("with {rounds} training rounds and {spare} spare attempts{planned}")
        });
        let noise = self
            .noise_multiplier
            .map(|z| format!("with a noise_multiplier of {z} for the planned rounds"));
        match (rounds, noise) {
            (Some(rounds), Some(noise)) => write!(f, "The job would fit the budget {rounds}, or {noise}"),
            (Some(suggestion), None) | (None, Some(suggestion)) => write!(f, "The job would fit the budget {suggestion}"),
            (None, None) => f.write_str(
                "No number of rounds and no noise multiplier would make the job fit the budget; the dataset's epsilon \
                 limit cannot be raised",
            ),
        }
    }
}
