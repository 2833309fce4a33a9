//! Tests whether one model is worse than another on a test table by more than chance explains.
//!
//! The table is divided into parts, and both models are scored on each part. The test needs only these pairs of scores,
//! so it applies to every metric, and it assumes no distribution, so it holds for small tables.

use tributary_data::Dataset;

/// The maximum number of parts. The test enumerates all of their subsets.
const MAX_PARTS: usize = 20;
/// The minimum number of independent units in a part, because a metric of ranks is undefined on fewer.
const MIN_UNITS_PER_PART: usize = 3;

/// Divides the rows of a table into independent parts. The rows of a person, and the windows of a text, stay together.
pub fn parts(test: &Dataset) -> Vec<Vec<u32>> {
    let groups = test.persons().or(test.texts());
    let units = groups.map_or(test.len(), |groups| groups.len());
    let count = (units / MIN_UNITS_PER_PART).min(MAX_PARTS);
    let rows_of = |unit: usize| match groups {
        Some(groups) => groups.all_rows_of(unit as u32).to_vec(),
        None => vec![unit as u32],
    };
    (0..count).map(|part| (part..units).step_by(count).flat_map(rows_of).collect()).collect()
}

/// Returns the one-sided p-value of the exact sign-flip test (Fisher 1935, "The Design of Experiments", section 21): the
/// probability of so large a total if each shortfall were as likely to have the opposite sign. `shortfalls` has, for each
/// of the [`parts`], by how much the model is worse than the other.
pub fn p_value(shortfalls: &[f64]) -> f64 {
    // Flipping a subset gives a total at least as large exactly if the subset's sum is not positive.
    let mut subset_sums = vec![0.0];
    for shortfall in shortfalls.iter().filter(|value| value.is_finite()).take(MAX_PARTS) {
        let extended: Vec<f64> = subset_sums.iter().map(|sum| sum + shortfall).collect();
        subset_sums.extend(extended);
    }
    subset_sums.iter().filter(|sum| **sum <= 0.0).count() as f64 / subset_sums.len() as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_p_value_counts_the_sign_patterns_with_a_total_at_least_as_large() {
        assert_eq!(p_value(&[]), 1.0);
        assert_eq!(p_value(&[0.0; 8]), 1.0);
        assert_eq!(p_value(&[0.5; 10]), 1.0 / 1024.0);
        assert_eq!(p_value(&[-0.5; 10]), 1.0);
        // The totals of 4 and more are 3 + 2 + 1 and 3 + 2 - 1.
        assert_eq!(p_value(&[3.0, 2.0, -1.0, f64::NAN]), 2.0 / 8.0);
    }

    #[test]
    fn one_large_shortfall_is_no_evidence() {
        assert!(p_value(&[1000.0, 0.1, -0.1, 0.2, -0.2, 0.3, -0.3]) > 0.2);
    }
}
