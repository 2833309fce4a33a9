//! The histogram bins of an evaluation sum, which count records by prediction.
//!
//! Log-odds bins resolve rare outcomes as well as common ones: 0.2 % is as far from 2 % as 20 % is from 70 %.

use crate::spec::{JobSpec, LabelValues};
use crate::version::Version;

/// Absolute log-odds at the outer edges of the first and last bins (probabilities of 0.03 % and 99.97 %). More extreme
/// values fall into those bins.
const MAX_LOG_ODDS: f64 = 8.0;

/// Number of log-odds bins in a job without noise, enough for an AUC that is exact to three digits.
const NOISELESS_BINS: u32 = 1000;

/// The logarithms of the cumulative hazard at the outer edges of the risk bins. Above this range, the probability of the
/// event is 1 in f32.
const LOG_HAZARDS: [f64; 2] = [-7.0, 3.0];

/// Number of risk bins in each period of a job without noise.
const NOISELESS_RISKS: u32 = 200;

/// Maximum number of periods into which a model's intervals are grouped, without and with noise.
const MAX_PERIODS: [usize; 2] = [10, 5];

/// The binning scheme of an evaluation sum.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bins {
    /// Negative and positive records, binned by a binary model's predicted probability.
    Probability,
    /// Negative and positive records, binned by a binary model's predicted log-odds between -8 and 8.
    LogOdds,
    /// Wrong and correct predictions, by the probability of the predicted class. A language model has one bin.
    Confidence,
    /// Numeric targets of a custom network: one bin, with a loss but no accuracy.
    Numbers,
    /// Several targets: one bin with a loss, which the [counts of each task](super::TaskCounts) follow.
    Tasks,
    /// Censored records and events of a time-to-event model: by the period in which their follow-up ended, and within it by
    /// the logarithm of their predicted cumulative hazard.
    Times {
        /// Number of periods. The last begins at the end of the model's last interval.
        periods: u32,
    },
    /// Numeric or count labels. Each record's weight of 1 is split over four counts (two bins of two counts each); see
    /// [`regression_contribution`](super::regression_contribution).
    Regression {
        /// Whether the label is a count.
        counts: bool,
        /// Whether the count label has an exposure column.
        exposed: bool,
    },
}

impl Bins {
    /// Returns the scheme that a job's evaluations use.
    #[must_use]
    pub fn from_spec(spec: &JobSpec, version: Version) -> Self {
        if spec.data.targets_are_features() {
            return Self::Numbers;
        }
        if spec.data.label.has_targets() {
            return Self::Tasks;
        }
        if spec.data.label.duration.is_some() {
            let limit = MAX_PERIODS[usize::from(spec.privacy.mode.is_private())];
            return Self::Times {
                periods: spec.model.family().intervals().len().min(limit) as u32 + 1,
            };
        }
        if spec.data.label.is_number() {
            let counts = matches!(spec.data.label.values, LabelValues::Count { .. });
            return Self::Regression { counts, exposed: spec.data.label.exposure.is_some() };
        }
        if spec.data.output_width() != 1 {
            Self::Confidence
        } else if version.counts_by_log_odds() {
            Self::LogOdds
        } else {
            Self::Probability
        }
    }

    /// Returns the actual number of bins for a job that requests `bins`. Log-odds binning doubles `bins`, because its
    /// bins are wider than probability bins near a probability of one half. Without noise, more bins do not make the
    /// metrics less precise, so log-odds binning uses `NOISELESS_BINS`.
    pub(super) fn count(self, bins: u32, private: bool) -> u32 {
        match self {
            Self::LogOdds if private => bins * 2,
            Self::LogOdds => NOISELESS_BINS,
            Self::Times { periods } if private => periods * bins,
            Self::Times { periods } => periods * NOISELESS_RISKS,
            Self::Probability
            | Self::Confidence
            | Self::Numbers
            | Self::Tasks
            | Self::Regression { .. } => bins,
        }
    }

    /// Whether the model has one logit.
    #[must_use]
    pub fn is_binary(self) -> bool {
        matches!(self, Self::Probability | Self::LogOdds)
    }

    /// Whether predictions are either correct or wrong, so that accuracy is defined.
    pub(super) fn has_accuracy(self) -> bool {
        !matches!(self, Self::Numbers | Self::Tasks | Self::Times { .. } | Self::Regression { .. })
    }

    /// Returns the index, among `bins` bins, for a probability in `[0, 1]`.
    #[must_use]
    pub fn bin(self, probability: f64, bins: usize) -> usize {
        let share = match self {
            Self::Probability
            | Self::Confidence
            | Self::Numbers
            | Self::Tasks
            | Self::Regression { .. } => probability,
            Self::Times { .. } => {
                let [low, high] = LOG_HAZARDS;
                ((-(-probability).ln_1p()).ln() - low) / (high - low)
            }
            Self::LogOdds => {
                let log_odds = (probability / (1.0 - probability)).ln();
                0.5 + log_odds / (2.0 * MAX_LOG_ODDS)
            }
        };
        // A `share` that is negative or NaN selects the first bin, and a `share` above 1 the last.
        ((share * bins as f64) as usize).min(bins.saturating_sub(1))
    }

    /// The probability in the middle of a bin.
    pub(super) fn middle(self, bin: usize, bins: usize) -> f64 {
        self.probability_at((bin as f64 + 0.5) / bins as f64)
    }

    /// Returns the probability at the position `share`, which runs from 0 at the start of the first bin to 1 at the end
    /// of the last.
    pub(super) fn probability_at(self, share: f64) -> f64 {
        match self {
            Self::Probability
            | Self::Confidence
            | Self::Numbers
            | Self::Tasks
            | Self::Regression { .. } => share,
            Self::Times { .. } => {
                let [low, high] = LOG_HAZARDS;
                -(-(low + share * (high - low)).exp()).exp_m1()
            }
            Self::LogOdds => 1.0 / (1.0 + (MAX_LOG_ODDS * (1.0 - 2.0 * share)).exp()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bins_cover_all_probabilities_and_split_at_one_half() {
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
        // Log-odds bins separate 1 % from 2 %, which share a probability bin.
        assert!(Bins::LogOdds.bin(0.02, 40) > Bins::LogOdds.bin(0.01, 40));
    }
}
