//! The test that finds a target whose labels have disappeared during training, as when the agency that has them leaves.
//!
//! Each target has a cumulative sum (Page, Biometrika 1954) of the log-likelihood ratios between "no labels" and "half of those
//! that the statistics round counted". While at least that half remains, a round raises an alarm with a probability of at most
//! `exp(-ALARM)`. The errors of sampling are approximated as Gaussian. All parties run the test, so it uses only `+ - * /`.

/// The evidence at which a target has lost its labels.
const ALARM: f64 = 16.0;

/// The most evidence from one round, so that an agency may miss two rounds in a row.
const MAX_STEP: f64 = ALARM / 2.5;

/// What a model state remembers about one target.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub(crate) struct LabelWatch {
    evidence: f64,
    /// Whether the labels have been missing ever since `lost_round`.
    is_lost: bool,
    /// The latest round that found the labels missing after they had been there, counted from 1. It is 0 if there is none.
    pub(crate) lost_round: u32,
}

impl LabelWatch {
    /// The number of values that a state stores for one target.
    pub(crate) const STORED_LEN: usize = 3;

    /// Adds a round's estimate `found` of the labelled units. `variance` is that of the estimate if `half` of them remain.
    pub(crate) fn add(&mut self, round: u32, half: f64, found: f64, variance: f64) {
        let step = half / variance * (half / 2.0 - found);
        self.evidence = (self.evidence + step.min(MAX_STEP)).clamp(0.0, ALARM);
        if self.evidence == ALARM && !self.is_lost {
            (self.is_lost, self.lost_round) = (true, round);
        }
        self.is_lost &= self.evidence > 0.0;
    }

    pub(crate) fn encode(watches: &[Self]) -> Vec<i64> {
        let values = |watch: &Self| {
            [watch.evidence.to_bits() as i64, watch.is_lost.into(), watch.lost_round.into()]
        };
        watches.iter().flat_map(values).collect()
    }

    /// Reads what [`Self::encode`] wrote.
    pub(crate) fn decode(stored: &[i64]) -> Vec<Self> {
        let watch = |&[evidence, is_lost, lost_round]: &[i64; Self::STORED_LEN]| Self {
            evidence: f64::from_bits(evidence as u64),
            is_lost: is_lost != 0,
            lost_round: lost_round as u32,
        };
        stored.as_chunks().0.iter().map(watch).collect()
    }
}

#[cfg(test)]
mod tests {
    use tributary_dp::{DiscreteGaussian, SecretRng, poisson_sample};

    use super::*;

    /// Returns the rounds that raise an alarm, if a tenth of `labels_in(round)` is sampled and the first count was 2,000.
    fn alarms(rounds: u32, noise: f64, labels_in: impl Fn(u32) -> usize) -> Vec<u32> {
        let (mut watch, mut rng) =
            (LabelWatch::default(), SecretRng::danger_deterministic([3; 32]));
        let gaussian = DiscreteGaussian::new(noise).unwrap();
        let is_alarm = |round: &u32| {
            let mut count =
                [10 * poisson_sample(labels_in(*round), 0.1, &mut rng).unwrap().len() as i64];
            gaussian.add_noise(&mut count, &mut rng);
            watch.add(*round, 1000.0, count[0] as f64, noise * noise + 10_000.0);
            watch = LabelWatch::decode(&LabelWatch::encode(&[watch]))[0];
            watch.lost_round == *round
        };
        (1..=rounds).filter(is_alarm).collect()
    }

    #[test]
    fn a_target_that_keeps_its_labels_raises_no_alarm() {
        for noise in [10.0, 500.0, 5000.0] {
            assert_eq!(alarms(20_000, noise, |_| 2000), [0; 0]);
        }
        assert_eq!(alarms(100, 10.0, |round| if round % 10 < 2 { 0 } else { 2000 }), [0; 0]);
    }

    #[test]
    fn each_loss_raises_one_alarm() {
        let is_lost = |round| (11..=30).contains(&round) || round > 50;
        assert_eq!(alarms(80, 10.0, |round| if is_lost(round) { 0 } else { 2000 }), [13, 53]);
        let with_noise = alarms(80, 500.0, |round| if round > 10 { 0 } else { 2000 });
        assert!(matches!(with_noise[..], [13..=30]), "{with_noise:?}");
    }
}
