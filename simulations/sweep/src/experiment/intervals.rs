//! 95 % confidence intervals of means over seeds, by Student's t.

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
    for Row { figures, seeds, .. } in &mut rows {
        figures
            .values_mut()
            .flatten()
            .for_each(|(_, spread)| *spread = half_width(*spread, *seeds));
    }
    rows
}

/// Returns the runs' mean learning curve as (round, mean, interval half-width), for the rounds that every run
/// evaluated.
pub fn curve(runs: &[&Run]) -> Vec<(u32, f64, f64)> {
    let Some((first, others)) = runs.split_first() else { return Vec::new() };
    let at = |round: u32| {
        let value_at_round =
            |run: &&Run| run.curve.iter().find(|(at, _)| *at == round).map(|(_, value)| *value);
        let values =
            [first].into_iter().chain(others).map(value_at_round).collect::<Option<Vec<f64>>>()?;
        let (mean, deviation) = mean_and_deviation(&values);
        Some((round, mean, half_width(deviation, values.len())))
    };
    first.curve.iter().filter_map(|(round, _)| at(*round)).collect()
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
        let found = curve(&[&runs[0], &runs[1]]);
        assert_eq!(found.iter().map(|point| point.0).collect::<Vec<_>>(), [2, 4]);
        assert!((found[0].1 - 0.6).abs() < 1e-12 && found[0].2 > 1.0 && found[1].2 == 0.0);
        assert!(curve(&[]).is_empty());
    }
}
