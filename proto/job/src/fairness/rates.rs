//! Computes one group's metric from its counts, with sampling and noise variances.
//!
//! Verdicts must be identical at all parties, so only `+ - * / sqrt` are used, in a fixed order.

use super::cells::Counts;
use super::constants::STANDS_OUT;
use super::spec::Metric;

/// The parameters needed to interpret noisy counts.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Source {
    /// Standard deviation of the noise in each value, in records.
    pub(super) sigma: f64,
    /// Maximum weight of one privacy unit in a group, in records: see [`crate::evaluation::Source::weight`].
    pub(super) weight: f64,
    /// Probability from which a record is predicted positive.
    pub(super) threshold: f64,
    /// The z-score of the intervals.
    pub(super) deviations: f64,
}

/// A metric with its variance.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Rate {
    pub(super) value: f64,
    /// Sampling variance.
    pub(super) chosen: f64,
    /// First-order approximation of the variance due to noise.
    pub(super) noise: f64,
}

/// A metric has too few records to be distinguished from noise: the actual and the required number.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct TooFew {
    pub(super) records: f64,
    pub(super) needed: f64,
}

impl Rate {
    /// Computes a group's metric if its record count exceeds the noise.
    pub(super) fn of(metric: Metric, counts: &Counts, source: &Source) -> Result<Self, TooFew> {
        let [[spared, alarms], [missed, found]] = counts.records;
        let all = counts.all();
        match metric {
            Metric::SelectionRate => Self::share((alarms + found, 2.0), (all, 4.0), source),
            Metric::TruePositiveRate => Self::share((found, 1.0), (missed + found, 2.0), source),
            Metric::FalsePositiveRate => Self::share((alarms, 1.0), (spared + alarms, 2.0), source),
            Metric::Accuracy => Self::share((spared + found, 2.0), (all, 4.0), source),
            Metric::Calibration => Self::calibration(counts, source),
        }
    }

    /// Returns the total variance.
    pub(super) fn variance(&self) -> f64 {
        self.chosen + self.noise
    }

    /// The share of `hits` among `all`, each with how many values of the sum it is made of. The sampling variance is
    /// that of Agresti and Coull 1998, "Approximate is better than 'exact' for interval estimation of binomial
    /// proportions": with half of the squared deviations added on each side.
    fn share(hits: (f64, f64), all: (f64, f64), source: &Source) -> Result<Self, TooFew> {
        let (records, values) = all;
        stands_out(records, values, source)?;
        let share = hits.0 / records;
        let (units, added) = (records / source.weight, source.deviations * source.deviations);
        let drawn = (share.clamp(0.0, 1.0) * units + added / 2.0) / (units + added);
        // A value among the hits moves the share by (1 - share) / records, another one by -share / records.
        let (of_hits, of_others) = (1.0 - share, share);
        let moved = hits.1 * of_hits * of_hits + (values - hits.1) * of_others * of_others;
        let each = source.sigma / records;
        // Noise can make the count of hits negative or larger than the total.
        let (value, chosen) = (share.clamp(0.0, 1.0), drawn * (1.0 - drawn) / units);
        Ok(Self { value, chosen, noise: each * each * moved })
    }

    /// Mean predicted probability minus the share of positives. A record that is predicted wrong is off by one at most,
    /// another one by its side of the threshold.
    fn calibration(counts: &Counts, source: &Source) -> Result<Self, TooFew> {
        let records = counts.all();
        stands_out(records, 4.0, source)?;
        let value = (counts.predicted - counts.with(Some(true))) / records;
        let [[spared, alarms], [missed, found]] =
            counts.records.map(|label| label.map(|n| n.max(0.0)));
        let (low, high) = (source.threshold, 1.0 - source.threshold);
        let squares = (alarms + missed + low * low * spared + high * high * found) / records;
        let chosen = (squares - value * value).max(0.0) * source.weight / records;
        let of_positive = 1.0 + value;
        let moved = 1.0 + 2.0 * of_positive * of_positive + 2.0 * value * value;
        let each = source.sigma / records;
        Ok(Self { value, chosen, noise: each * each * moved })
    }
}

/// Whether a record count, summed over `values` noisy values, is significantly above its noise.
fn stands_out(records: f64, values: f64, source: &Source) -> Result<(), TooFew> {
    let needed = (STANDS_OUT * source.sigma * values.sqrt()).max(1.0);
    if records >= needed { Ok(()) } else { Err(TooFew { records, needed }) }
}

#[cfg(test)]
mod tests {
    use super::*;

    const COUNTS: Counts = Counts { records: [[500.0, 100.0], [80.0, 320.0]], predicted: 430.0 };

    fn source(sigma: f64) -> Source {
        Source { sigma, weight: 1.0, threshold: 0.5, deviations: 1.96 }
    }

    #[test]
    fn figures_by_hand() {
        let value = |metric| Rate::of(metric, &COUNTS, &source(0.0)).unwrap().value;
        let found = Metric::ALL.map(value);
        assert_eq!(found[..4], [0.42, 0.8, 100.0 / 600.0, 0.82]);
        assert!((found[4] - 0.03).abs() < 1e-12);
        let accuracy = Rate::of(Metric::Accuracy, &COUNTS, &source(0.0)).unwrap();
        assert!((accuracy.chosen / (0.82 * 0.18 / 1000.0) - 1.0).abs() < 0.02);
        assert_eq!(accuracy.noise, 0.0);
        let persons = Source { weight: 4.0, ..source(0.0) };
        let wider = Rate::of(Metric::Accuracy, &COUNTS, &persons).unwrap().chosen;
        assert!(wider > 3.5 * accuracy.chosen, "{wider}");
    }

    /// Finite differences agree with the analytic derivatives.
    #[test]
    fn noise_goes_through_each_figure_by_its_derivative() {
        for metric in Metric::ALL {
            let of = |counts: &Counts| Rate::of(metric, counts, &source(3.0)).unwrap();
            let change = |counts: Counts| ((of(&counts).value - of(&COUNTS).value) / 1e-4).powi(2);
            let mut squares = change(Counts { predicted: COUNTS.predicted + 1e-4, ..COUNTS });
            for (label, chosen) in [(0, 0), (0, 1), (1, 0), (1, 1)] {
                let mut moved = COUNTS;
                moved.records[label][chosen] += 1e-4;
                squares += change(moved);
            }
            let (found, wanted) = (of(&COUNTS).noise, 9.0 * squares);
            assert!((found / wanted - 1.0).abs() < 1e-3, "{metric:?}: {found} {wanted}");
        }
    }

    #[test]
    fn a_share_is_one_whatever_the_noise_has_counted() {
        let odd = Counts { records: [[900.0, -40.0], [-30.0, 430.0]], predicted: 430.0 };
        for (metric, value) in [(Metric::TruePositiveRate, 1.0), (Metric::FalsePositiveRate, 0.0)] {
            assert_eq!(Rate::of(metric, &odd, &source(20.0)).unwrap().value, value, "{metric:?}");
        }
    }

    #[test]
    fn what_drowns_in_noise_is_not_read() {
        let few = Rate::of(Metric::TruePositiveRate, &COUNTS, &source(60.0)).unwrap_err();
        assert_eq!(few.records, 400.0);
        assert!((few.needed - 300.0 * 2.0_f64.sqrt()).abs() < 1e-9);
        assert!(Rate::of(Metric::Accuracy, &COUNTS, &source(60.0)).is_ok());
        let nothing = Counts::default();
        assert!(Metric::ALL.iter().all(|m| Rate::of(*m, &nothing, &source(0.0)).is_err()));
    }
}
