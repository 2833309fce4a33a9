//! Predicts a query's privacy cost and accuracy before it is submitted.

use tributary_dp::{DpError, Release};
use tributary_job::query::{Accuracy, QuerySpec};
use tributary_job::{Version, Wording};

use crate::Cost;

/// Group sizes, in rows, for which interval widths are predicted.
const EXAMPLE_GROUP_SIZES: [f64; 3] = [1e3, 1e4, 1e5];

/// Half-width of a 95 % normal interval, in standard deviations.
const Z_95: f64 = 1.96;

/// A query's predicted privacy cost and accuracy.
#[derive(Debug, Clone)]
pub struct Forecast {
    /// A description of the query and of the data that leaves each agency.
    pub description: Vec<String>,
    /// The same description in the wording of the JSON output, which must not change.
    pub legacy_description: Vec<String>,
    /// The privacy cost to each agency.
    pub cost: Cost,
    /// The example group sizes, in rows.
    pub group_sizes: [f64; 3],
    /// Each numeric output's name and interval half-width at each example group size.
    pub widths: Vec<(String, [Option<f64>; 3])>,
    /// Half-width of a count's 95 % interval, in rows.
    pub count_half_width: f64,
}

impl Forecast {
    /// Computes the forecast for a query that makes one noisy release at each of `agencies` agencies.
    ///
    /// # Errors
    /// Returns any error of the privacy accountant.
    pub fn new(spec: &QuerySpec, release: &Release, agencies: usize) -> Result<Self, DpError> {
        let (accuracy, spec) = (
            Accuracy::from_release(release, agencies),
            spec.clone().with_person_weights(Version::NEWEST),
        );
        let widths = EXAMPLE_GROUP_SIZES
            .map(|rows| spec.expected_margins(rows, accuracy).unwrap_or_default());
        let column_widths = |column: usize| {
            widths.each_ref().map(|half_widths| half_widths.get(column).copied().flatten())
        };
        let names = spec.answer.columns.iter().enumerate();
        let widths = names.map(|(index, output)| (output.name.clone(), column_widths(index)));
        Ok(Self {
            description: spec.describe_query(Wording::Standard),
            legacy_description: spec.describe_query(Wording::Legacy),
            cost: Cost::from_release(release)?,
            group_sizes: EXAMPLE_GROUP_SIZES,
            widths: widths.filter(|(_, widths)| widths.iter().any(Option::is_some)).collect(),
            count_half_width: Z_95 * accuracy.deviation(),
        })
    }
}
