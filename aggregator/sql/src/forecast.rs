//! Predicts a query's privacy cost and accuracy before it is submitted.

use tributary_dp::{DpError, Release};
use tributary_job::Version;
use tributary_job::query::{Accuracy, QuerySpec};

use crate::Cost;

/// Group sizes, in rows, for which interval widths are predicted.
const EXAMPLES: [f64; 3] = [1e3, 1e4, 1e5];

/// Half-width of a 95 % normal interval, in standard deviations.
const WITHIN: f64 = 1.96;

/// A query's predicted privacy cost and accuracy.
#[derive(Debug, Clone)]
pub struct Forecast {
    /// A description of the query and of the data that leaves each agency.
    pub words: Vec<String>,
    /// The cost.
    pub cost: Cost,
    /// The example group sizes, in rows.
    pub rows: [f64; 3],
    /// Each numeric output's name and interval half-width at each example group size.
    pub widths: Vec<(String, [Option<f64>; 3])>,
    /// Half the width of a count's interval, rows.
    pub count: f64,
}

impl Forecast {
    /// Computes the forecast for a query with one release over `agencies` agencies.
    ///
    /// # Errors
    /// From the accountant.
    pub fn of(spec: &QuerySpec, release: &Release, agencies: usize) -> Result<Self, DpError> {
        let (accuracy, spec) =
            (Accuracy::of(release, agencies), spec.clone().weighed(Version::NEWEST));
        let widths = EXAMPLES.map(|rows| spec.expected(rows, accuracy).unwrap_or_default());
        let of = |column: usize| widths.each_ref().map(|all| all.get(column).copied().flatten());
        let names = spec.answer.columns.iter().enumerate();
        let widths = names.map(|(at, output)| (output.name.clone(), of(at)));
        Ok(Self {
            words: spec.in_words(),
            cost: Cost::of(release)?,
            rows: EXAMPLES,
            widths: widths.filter(|(_, widths)| widths.iter().any(Option::is_some)).collect(),
            count: WITHIN * accuracy.deviation(),
        })
    }
}
