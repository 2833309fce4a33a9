//! What the values of an evaluation's sum count: records by how sure the model was of them.
//!
//! Counts by log-odds see rare outcomes as well as common ones: a probability of 0.2 % is as far from one of 2 %
//! as 20 % from 70 %. Knows neither sums nor records.

use crate::spec::{JobSpec, LabelValues};
use crate::version::Version;

/// Log-odds at which the outer bins end; what is beyond is in them. Probabilities of 0.03 % and 99.97 %.
const OUTERMOST: f64 = 8.0;

/// Bins by log-odds without noise: the area under the ROC curve is then exact to its third digit.
const FINEST: u32 = 1000;

/// The order in which an evaluation's sum counts records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bins {
    /// Negatives and positives of a binary model, by its probability.
    Probability,
    /// Negatives and positives of a binary model, by the logarithm of its odds, between -8 and 8.
    LogOdds,
    /// Wrong and right ones, by the probability of the class that the model names. Of a language model one bin.
    Confidence,
    /// Records whose numbers are learned: how far off they are, and none is right or wrong. One bin.
    Numbers,
    /// Records whose label is a number, or a count. Each is one, in shares over two bins: see [`shares`](super::shares).
    Amounts {
        /// Whether they are counts.
        counts: bool,
        /// Whether these have exposures.
        exposed: bool,
    },
}

impl Bins {
    /// Of a job's evaluations.
    #[must_use]
    pub fn of(spec: &JobSpec, version: Version) -> Self {
        if spec.data.learns_numbers() {
            return Self::Numbers;
        }
        if spec.data.label.is_number() {
            let counts = matches!(spec.data.label.values, LabelValues::Count { .. });
            return Self::Amounts { counts, exposed: spec.data.label.exposure.is_some() };
        }
        match spec.data.output_width() == 1 {
            true if version.counts_by_log_odds() => Self::LogOdds,
            true => Self::Probability,
            false => Self::Confidence,
        }
    }

    /// How many there are where a job asks for `bins`. By log-odds twice as many, which a record's probability
    /// has on average where it had one before; more cost nothing without noise.
    pub(super) fn count(self, bins: u32, private: bool) -> u32 {
        match self {
            Self::LogOdds if private => bins * 2,
            Self::LogOdds => FINEST,
            Self::Probability | Self::Confidence | Self::Numbers | Self::Amounts { .. } => bins,
        }
    }

    /// Whether the model has one logit.
    #[must_use]
    pub fn is_binary(self) -> bool {
        matches!(self, Self::Probability | Self::LogOdds)
    }

    /// Whether what a model says of a record is right or wrong.
    pub(super) fn has_right(self) -> bool {
        !matches!(self, Self::Numbers | Self::Amounts { .. })
    }

    /// The bin, of so many, of a probability in [0, 1].
    #[must_use]
    pub fn bin(self, probability: f64, bins: usize) -> usize {
        let share = match self {
            Self::Probability | Self::Confidence | Self::Numbers | Self::Amounts { .. } => {
                probability
            }
            Self::LogOdds => {
                let odds = (probability / (1.0 - probability)).ln();
                0.5 + odds / (2.0 * OUTERMOST)
            }
        };
        // Below zero and NaN: the first. Above one: the last.
        ((share * bins as f64) as usize).min(bins.saturating_sub(1))
    }

    /// The probability in the middle of a bin.
    pub(super) fn middle(self, bin: usize, bins: usize) -> f64 {
        self.probability_at((bin as f64 + 0.5) / bins as f64)
    }

    /// The probability at a share of the way from the start of the first bin to the end of the last.
    pub(super) fn probability_at(self, share: f64) -> f64 {
        match self {
            Self::Probability | Self::Confidence | Self::Numbers | Self::Amounts { .. } => share,
            Self::LogOdds => 1.0 / (1.0 + (OUTERMOST * (1.0 - 2.0 * share)).exp()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_probability_has_its_bin_and_one_half_begins_the_upper_ones() {
        for bins in [Bins::Probability, Bins::LogOdds, Bins::Confidence] {
            for count in [4, 40, 1000] {
                assert_eq!(bins.bin(0.5, count), count / 2, "{bins:?}");
                assert_eq!((bins.bin(0.0, count), bins.bin(1.0, count)), (0, count - 1));
                assert_eq!(
                    (bins.bin(f64::NAN, count), bins.bin(0.499_999, count)),
                    (0, count / 2 - 1)
                );
                let middles = (0..count).map(|bin| bins.bin(bins.middle(bin, count), count));
                assert!(middles.eq(0..count), "{bins:?}");
            }
        }
        // 1 % and 2 % are three bins apart where they had one.
        assert!(Bins::LogOdds.bin(0.02, 40) > Bins::LogOdds.bin(0.01, 40));
    }
}
