//! Wald tests of the hypothesis that coefficients are the same in all subgroups. For one coefficient, the statistic is
//! Cochran's Q.
//!
//! The groups' noise is independent, and so are their sampling errors unless they share persons. The covariance between
//! groups is not measured. By the Cauchy-Schwarz inequality, the outer product of a vector with `k` blocks is at most
//! `k` times its block-diagonal part. Each group's covariance is therefore multiplied by the mean number of groups of
//! its persons, which makes the test conservative.

use serde::Serialize;
use tributary_analysis_rounds::distributions::chi_square_p_value;
use tributary_analysis_rounds::linear_algebra::{Matrix, add_scaled, dot};

/// One group's estimates of the coefficients that are tested.
pub(super) struct Estimates {
    pub values: Vec<f64>,
    pub covariance: Matrix,
    /// The mean number of groups in which the group's persons have rows.
    pub overlap: f64,
}

/// The test of one coefficient, or of all coefficients of a variable. It needs two groups with estimates.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub(super) struct Test {
    pub term: String,
    /// The number of groups that are compared.
    pub groups: usize,
    pub statistic: Option<f64>,
    pub degrees_of_freedom: usize,
    pub p_value: Option<f64>,
    /// The p-value if the persons that groups share cause no correlation between their estimates.
    pub p_value_if_independent: Option<f64>,
}

impl Test {
    pub fn new(term: String, groups: &[Estimates]) -> Self {
        let degrees_of_freedom = groups.iter().skip(1).map(|group| group.values.len()).sum();
        let p_value = |statistic: f64| chi_square_p_value(statistic, degrees_of_freedom);
        let statistic = wald_statistic(groups, |group| group.overlap);
        Self {
            term,
            groups: groups.len(),
            statistic,
            degrees_of_freedom,
            p_value: statistic.map(p_value),
            p_value_if_independent: wald_statistic(groups, |_| 1.0).map(p_value),
        }
    }
}

/// Returns the sum of the groups' squared Mahalanobis distances from their precision-weighted mean. Each covariance is
/// first multiplied by its `inflation`.
fn wald_statistic(groups: &[Estimates], inflation: fn(&Estimates) -> f64) -> Option<f64> {
    let size = groups.get(1)?.values.len();
    let precisions = groups.iter().map(|group| group.covariance.scaled(inflation(group)).inverse());
    let precisions = precisions.collect::<Option<Vec<Matrix>>>()?;
    let (mut total, mut weighted) = (Matrix::diagonal(size, 0.0), vec![0.0; size]);
    for (group, precision) in groups.iter().zip(&precisions) {
        total = total.plus(1.0, precision);
        add_scaled(&mut weighted, 1.0, &precision.apply(&group.values));
    }
    let mean = total.inverse()?.apply(&weighted);
    let distances = groups.iter().zip(&precisions).map(|(group, precision)| {
        let mut difference = group.values.clone();
        add_scaled(&mut difference, -1.0, &mean);
        dot(&difference, &precision.apply(&difference))
    });
    Some(distances.sum::<f64>()).filter(|statistic| statistic.is_finite())
}
