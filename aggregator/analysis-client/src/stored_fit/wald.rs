//! The Wald test of the hypothesis that several linear combinations of a fit's coefficients are all 0.

use serde::Serialize;
use tributary_analysis_rounds::distributions::chi_square_p_value;
use tributary_analysis_rounds::linear_algebra::{Matrix, add_scaled, dot};
use tributary_render::Table;

use super::StoredFit;
use crate::estimates::format_p_value;

/// Why a result is withheld although its terms are not.
pub(super) const NO_COVARIANCE: &str = "the covariance of its terms is singular";

/// The fields of a [`Test`] that CSV has.
pub(super) const CSV_COLUMNS: [&str; 5] =
    ["test", "statistic", "degrees_of_freedom", "p_value", "withheld"];

/// A combination is redundant if the others leave less than this share of its length unexplained.
const RANK_TOLERANCE: f64 = 1e-10;

/// The result of a test, with the names that JSON uses.
#[derive(Debug, Clone, Serialize)]
pub(super) struct Test {
    pub test: String,
    /// Has a chi-square distribution under the hypothesis.
    statistic: Option<f64>,
    degrees_of_freedom: usize,
    p_value: Option<f64>,
    /// Why there is no statistic.
    pub withheld: Option<String>,
    /// The code of a possible bias of one of the tested terms.
    pub bias: Option<String>,
}

impl StoredFit {
    /// Tests whether all combinations are 0. Those that follow from the others add no degree of freedom.
    pub(super) fn test(&self, name: String, rows: &[Vec<f64>]) -> Test {
        let (independent, withheld) = (self.independent_rows(rows), self.withheld(rows));
        let values: Vec<f64> = independent.iter().map(|row| self.value(row)).collect();
        let covariance = Matrix::from_fn(independent.len(), |a, b| {
            self.covariance_of(&independent[a], &independent[b])
        });
        let statistic = covariance.inverse().map(|inverse| dot(&values, &inverse.apply(&values)));
        let statistic = statistic.filter(|value| value.is_finite() && withheld.is_none());
        Test {
            test: name,
            statistic,
            degrees_of_freedom: independent.len(),
            p_value: statistic.map(|statistic| chi_square_p_value(statistic, independent.len())),
            withheld: withheld.or_else(|| statistic.is_none().then(|| NO_COVARIANCE.to_owned())),
            bias: self.bias(rows),
        }
    }

    /// Returns a basis of the combinations, by Gram and Schmidt's method. Each weight counts in units of its term's
    /// standard error, so that the rank does not depend on the columns' units.
    fn independent_rows(&self, rows: &[Vec<f64>]) -> Vec<Vec<f64>> {
        let variance = |term: usize| {
            let weights = self.unit_weights(term);
            Some(self.covariance_of(&weights, &weights)).filter(|value| *value > 0.0)
        };
        let scales: Vec<f64> =
            (0..self.terms.len()).map(|term| variance(term).map_or(1.0, f64::sqrt)).collect();
        let mut basis: Vec<Vec<f64>> = Vec::new();
        for row in rows {
            let mut rest: Vec<f64> = row.iter().zip(&scales).map(|(a, b)| a * b).collect();
            let length = dot(&rest, &rest).sqrt();
            for unit in &basis {
                let overlap = dot(&rest, unit);
                add_scaled(&mut rest, -overlap, unit);
            }
            let remaining = dot(&rest, &rest).sqrt();
            if remaining > RANK_TOLERANCE * length {
                basis.push(rest.iter().map(|value| value / remaining).collect());
            }
        }
        basis.iter().map(|unit| unit.iter().zip(&scales).map(|(a, b)| a / b).collect()).collect()
    }
}

/// Returns the tests as a table.
pub(super) fn table<'a>(tests: impl IntoIterator<Item = &'a Test>) -> Table {
    let row = |test: &Test| {
        [
            test.test.clone(),
            test.statistic.map_or_else(|| "withheld".to_owned(), |value| format!("{value:.2}")),
            test.degrees_of_freedom.to_string(),
            test.p_value.map(format_p_value).unwrap_or_default(),
        ]
    };
    Table::new_numeric("Joint tests", ["joint test", "chi-square", "df", "p-value"])
        .rows(tests.into_iter().map(row))
}
