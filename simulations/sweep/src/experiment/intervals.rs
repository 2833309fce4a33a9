//! 95 % confidence intervals of means over seeds, by Student's t.

use std::collections::BTreeMap;

use statrs::distribution::{ContinuousCDF, StudentsT};

use super::results::{Row, Run, mean_and_deviation};

/// Returns the half-width of the interval around the mean of `count` values, or 0 for a single value.
///
/// `t(0.975; n - 1) s / sqrt(n)` (Student 1908), which holds exactly if the metric is normally distributed over the
/// seeds.
pub fn half_width(deviation: f64, count: usize) -> f64 {
    let degrees_of_freedom = count.saturating_sub(1) as f64;
    let t = StudentsT::new(0.0, 1.0, degrees_of_freedom).map(|t| t.inverse_cdf(0.975));
    t.map_or(0.0, |t| t * deviation / (count as f64).sqrt())
}

/// Replaces the rows' standard deviations by interval half-widths.
pub fn rows(rows: &[Row]) -> Vec<Row> {
    let mut rows = rows.to_vec();
    for row in &mut rows {
        let count = if row.has_intervals() { row.seeds } else { 1 };
        row.figures
            .values_mut()
            .flatten()
            .for_each(|(_, spread)| *spread = half_width(*spread, count));
    }
    rows
}

/// The mean of one metric over a row's runs, after one training round.
#[derive(Debug, Clone, PartialEq)]
pub struct CurvePoint {
    pub metric: String,
    pub round: u32,
    pub mean: f64,
    pub half_width: f64,
}

/// Returns the runs' mean learning curves, ordered by metric and then by round. They have only the rounds that every run
/// evaluated, because callbacks may stop the best or the worst runs first.
pub fn curves(runs: &[&Run]) -> Vec<CurvePoint> {
    let mut values = BTreeMap::<(String, u32), Vec<f64>>::new();
    for run in runs {
        // A round that only evaluates repeats the point before it.
        for (round, metrics) in BTreeMap::from_iter(run.points()) {
            for (metric, value) in metrics {
                values.entry((metric, round)).or_default().push(value);
            }
        }
    }
    let summarise = |((metric, round), values): ((String, u32), Vec<f64>)| {
        let (mean, deviation) = mean_and_deviation(&values);
        let seeds = if runs.iter().any(|run| run.shares_start) { 1 } else { values.len() };
        CurvePoint { metric, round, mean, half_width: half_width(deviation, seeds) }
    };
    values.into_iter().filter(|(_, values)| values.len() == runs.len()).map(summarise).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected quantiles are those of standard t tables.
    #[test]
    fn intervals_are_those_of_students_t() {
        for (count, t) in [(2, 12.706), (3, 4.303), (5, 2.776), (10, 2.262), (31, 2.042)] {
            let found = half_width(1.0, count) * f64::sqrt(count as f64);
            assert!((found - t).abs() < 6e-4, "{count}: {found}, not {t}");
        }
        assert_eq!((half_width(1.0, 1), half_width(1.0, 0)), (0.0, 0.0));
    }

    #[test]
    fn mean_curve_has_only_the_rounds_that_every_run_evaluated() {
        let run = |curve: &[(u32, f64)]| Run { curve: curve.to_vec(), ..Run::default() };
        let runs = [run(&[(2, 0.5), (4, 0.7), (6, 0.8)]), run(&[(2, 0.7), (4, 0.7)])];
        let found = curves(&[&runs[0], &runs[1]]);
        assert_eq!(found.iter().map(|point| point.round).collect::<Vec<_>>(), [2, 4]);
        assert!((found[0].mean - 0.6).abs() < 1e-12);
        assert!(found[0].half_width > 1.0 && found[1].half_width == 0.0);
        assert!(curves(&[]).is_empty());
    }
}
