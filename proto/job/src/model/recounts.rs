//! The noisy counts of usable privacy units in training rounds, and the test that finds a collapse of their total.
//!
//! After each round, the mean of the newest 1, 2, ... `MAX_WINDOW` counts is compared with that of all earlier ones, with
//! and without the statistics round's. A job of `T` rounds makes at most `m = 2 T min(T, MAX_WINDOW)` comparisons. Unless
//! the true total has fallen by more than `TOLERATED_LOSS`, each fails with probability at most
//! `exp(-k^2 / 2) / (k sqrt(2 pi))`, where `k` is the margin in standard deviations. With `k >= 4` and
//! `k^2 >= 2 ln(100 m)`, the union bound is below 1 in 1,000. The errors of sampling are approximated as Gaussian.
//!
//! All parties run the test as part of the model's update, so it uses only `+ - * / sqrt`. It does not access records.

use serde::{Deserialize, Serialize};

/// The share of the units that may disappear without counting as a collapse.
pub(crate) const TOLERATED_LOSS: f64 = 0.05;

/// The most rounds whose counts are averaged to find a loss.
const MAX_WINDOW: usize = 64;

/// The number of stored values before the recent counts.
const HEADER_LEN: usize = 9;

/// The most values that a state stores.
pub(crate) const MAX_STORED_LEN: usize = HEADER_LEN + 4 * MAX_WINDOW;

/// A fall of the number of usable privacy units, over all agencies, that noise does not explain.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct Collapse {
    /// The round that showed it, counted from 1.
    pub round: u32,
    /// The estimated number before the fall.
    pub expected: f64,
    /// The estimated number after it.
    pub found: f64,
    /// The variance of `found`.
    variance: f64,
}

/// The number of units with which a user lets a job go on after a collapse.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcceptedCount {
    units: u64,
    variance: u64,
    /// Only the counts of later rounds are compared with this number.
    pub round: u32,
}

impl From<Collapse> for AcceptedCount {
    fn from(Collapse { round, found, variance, .. }: Collapse) -> Self {
        Self { units: found as u64, variance: variance.ceil() as u64, round }
    }
}

/// One round's estimate of the number of usable units.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Recount {
    /// The round, counted from 1.
    pub(crate) round: u32,
    /// The estimate for the agencies that are in the sum.
    pub(crate) units: f64,
    /// The most units that the other agencies can have, so that a dropout is not taken for a loss.
    pub(crate) absent: f64,
    pub(crate) variance: f64,
}

/// A mean of estimates, each weighted by the inverse of its variance.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub(crate) struct PooledMean {
    weight: f64,
    total: f64,
}

impl PooledMean {
    pub(crate) fn new(value: f64, variance: f64) -> Self {
        Self { weight: 1.0 / variance, total: value / variance }
    }

    pub(crate) fn plus(self, other: Self) -> Self {
        Self { weight: self.weight + other.weight, total: self.total + other.total }
    }

    /// Returns the mean and its variance; `None` without estimates.
    pub(crate) fn estimate(self) -> Option<(f64, f64)> {
        (self.weight > 0.0).then(|| (self.total / self.weight, 1.0 / self.weight))
    }
}

/// The inputs of the test that stay the same throughout a job.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CollapseTest {
    /// The count of the statistics round.
    pub(crate) first: PooledMean,
    pub(crate) training_rounds: u32,
    /// The variance that the random choice of held-out units adds to an estimate, per unit.
    pub(crate) split_variance: f64,
}

impl CollapseTest {
    /// Returns `k`. The logarithm is bounded by a bit length.
    fn deviations(&self) -> f64 {
        let rounds = u64::from(self.training_rounds.max(1));
        let bits = (200 * rounds * rounds.min(MAX_WINDOW as u64)).ilog2() + 1;
        (2.0 * std::f64::consts::LN_2 * f64::from(bits)).sqrt().max(4.0)
    }

    /// Returns the collapse between two means, if there is one, with its size in standard deviations.
    fn compare(
        &self,
        before: PooledMean,
        after: PooledMean,
        round: u32,
    ) -> Option<(f64, Collapse)> {
        let (before, after) = (before.estimate()?, after.estimate()?);
        let (expected, found, variance) = (before.0, after.0, before.1 + after.1);
        let (loss, margin) = (expected - found, self.deviations() * variance.sqrt());
        // Without a key, an export that edits every record draws the held-out ones anew.
        let with_new_split = variance + 2.0 * self.split_variance * expected;
        let is_collapse = expected > 0.0
            && loss > TOLERATED_LOSS * expected + margin
            && loss > self.deviations() * with_new_split.sqrt();
        is_collapse.then(|| {
            (loss / variance.sqrt(), Collapse { round, expected, found, variance: after.1 })
        })
    }
}

/// What a model state remembers of the counts.
#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct Recounts {
    /// The number of rounds that showed a collapse.
    pub(crate) collapses: u32,
    /// The number of rounds whose counts were part of a collapse.
    pub(crate) low_rounds: u32,
    /// The first round that showed a collapse, counted from 1.
    pub(crate) first_round: u32,
    pub(crate) latest: Option<Collapse>,
    /// The counts up to the latest collapse, and those that have left `recent`. The low counts of a collapse are omitted,
    /// so an export that stays broken is found again.
    settled: PooledMean,
    recent: Vec<Recount>,
}

impl Recounts {
    /// Adds a round's count, and returns whether it shows a collapse.
    pub(crate) fn add(&mut self, count: Recount, test: &CollapseTest) -> bool {
        if self.recent.len() >= MAX_WINDOW {
            self.settled = self.running_means()[1];
            self.recent.remove(0);
        }
        self.recent.push(count);
        let means = self.running_means();
        let found = self.windows_after(self.latest_round()).flat_map(|(start, after)| {
            // The statistics round counts only the used share of a person's rows, so its count may be too low.
            let before = means[start];
            [before, before.plus(test.first)]
                .map(|before| Some((test.compare(before, after, count.round)?, start)))
        });
        let clearest = found.flatten().max_by(|((a, _), _), ((b, _), _)| a.total_cmp(b));
        let Some(((_, collapse), start)) = clearest else { return false };
        self.settled = means[start];
        if self.latest.replace(collapse).is_none() {
            self.first_round = count.round;
        }
        self.collapses = self.collapses.saturating_add(1);
        self.low_rounds = self.low_rounds.saturating_add((self.recent.len() - start) as u32);
        true
    }

    /// Whether the newest counts are a collapse even in comparison with an accepted count.
    pub(crate) fn is_below(&self, accepted: AcceptedCount, test: &CollapseTest) -> bool {
        let before = PooledMean::new(accepted.units as f64, accepted.variance as f64);
        self.windows_after(accepted.round)
            .any(|(_, after)| test.compare(before, after, accepted.round).is_some())
    }

    /// Forgets the counts, but not the collapses, because later sums will have other agencies.
    pub(crate) fn without_counts(self) -> Self {
        Self { settled: PooledMean::default(), recent: Vec::new(), ..self }
    }

    /// Returns the mean of all counts that were not part of a collapse.
    pub(crate) fn mean(&self) -> PooledMean {
        self.running_means()[self.recent.len()]
    }

    /// Returns the values that a state stores, which are the bits of floats.
    pub(crate) fn encode(&self) -> Vec<i64> {
        let Collapse { round, expected, found, variance } = self.latest.unwrap_or_default();
        let rounds = [self.collapses, self.low_rounds, self.first_round, round].map(f64::from);
        let estimates = [expected, found, variance, self.settled.weight, self.settled.total];
        let recent = self
            .recent
            .iter()
            .flat_map(|count| [count.round.into(), count.units, count.absent, count.variance]);
        rounds
            .into_iter()
            .chain(estimates)
            .chain(recent)
            .map(|value| value.to_bits() as i64)
            .collect()
    }

    /// Reads what [`Self::encode`] wrote; `None` for any other shape.
    pub(crate) fn decode(stored: &[i64]) -> Option<Self> {
        let values: Vec<f64> = stored.iter().map(|bits| f64::from_bits(*bits as u64)).collect();
        let (header, recent) = values.split_first_chunk::<HEADER_LEN>()?;
        let [collapses, low_rounds, first_round, round, expected, found, variance, weight, total] =
            *header;
        let (recent, rest) = recent.as_chunks::<4>();
        (rest.is_empty() && recent.len() <= MAX_WINDOW).then(|| Self {
            collapses: collapses as u32,
            low_rounds: low_rounds as u32,
            first_round: first_round as u32,
            latest: (collapses > 0.0).then_some(Collapse {
                round: round as u32,
                expected,
                found,
                variance,
            }),
            settled: PooledMean { weight, total },
            recent: recent
                .iter()
                .map(|&[round, units, absent, variance]| Recount {
                    round: round as u32,
                    units,
                    absent,
                    variance,
                })
                .collect(),
        })
    }

    fn latest_round(&self) -> u32 {
        self.latest.map_or(0, |collapse| collapse.round)
    }

    /// Returns the start in `recent`, and the mean, of each run of newest counts that lies after `round`.
    fn windows_after(&self, round: u32) -> impl Iterator<Item = (usize, PooledMean)> {
        let newest =
            self.recent.iter().enumerate().rev().take_while(move |(_, count)| count.round > round);
        newest.scan(PooledMean::default(), |mean, (start, count)| {
            *mean = mean.plus(PooledMean::new(count.units + count.absent, count.variance));
            Some((start, *mean))
        })
    }

    /// Returns the mean of the counts before each position in `recent`, and then that of all.
    fn running_means(&self) -> Vec<PooledMean> {
        let (mut mean, mut means) = (self.settled, vec![self.settled]);
        for count in &self.recent {
            if count.round > self.latest_round() {
                mean = mean.plus(PooledMean::new(count.units, count.variance));
            }
            means.push(mean);
        }
        means
    }
}
