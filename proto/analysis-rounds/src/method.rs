//! The interface between an analysis and the rounds that compute it.

use serde::{Deserialize, Serialize};

use crate::account::RowCheck;
use crate::{Methods, RoundProgram, Variable};

/// The public information about an analysis that all parties have before its first round.
#[derive(Debug, Clone, PartialEq)]
pub struct Context {
    /// The columns of [`Method::columns`], in that order.
    pub variables: Vec<Variable>,
    /// The agencies' names, in the job's order.
    pub agencies: Vec<String>,
    /// Maximum number of records used per person (`u32::MAX` for no limit), or `None` if the privacy unit is a record.
    pub records_per_person: Option<u32>,
    /// Whether the sums have no noise. Contributions are then not clipped, but the encoding clamps each value of an
    /// agency's sum to a magnitude of 2^54.
    pub is_exact: bool,
    /// The version of the computations.
    pub methods: Methods,
}

/// The size of an analysis. All rounds have the same vector length and the same privacy cost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Shape {
    /// The number of secure aggregation rounds.
    pub rounds: u32,
    /// The number of values in each round's vector.
    pub length: usize,
}

/// The sum of one round over all agencies that took part in it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct PublishedSum {
    /// The sum of the privacy units' contributions plus noise; it has [`Shape::length`] values.
    pub values: Vec<f64>,
    /// The standard deviation of the independent noise in each value; 0 for exact sums.
    pub noise: f64,
}

/// Why an analysis cannot be run, or has no result. The message names the remedy and never contains a data value.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct AnalysisError(pub String);

/// One kind of analysis.
pub trait Method {
    /// Returns the names of the columns that the analysis reads. The list has no duplicates and is never empty.
    fn columns(&self) -> Vec<String>;

    /// Validates the untrusted settings against the context and returns the size of the analysis.
    ///
    /// # Errors
    /// If a setting is invalid or beyond a limit. The other methods are called only after this one has succeeded.
    fn shape(&self, context: &Context) -> Result<Shape, AnalysisError>;

    /// Derives the next round's computation from `earlier`, the published sums of all previous rounds. A dishonest
    /// agency can make those sums arbitrary, so this must terminate without a panic for any values.
    fn round<'a>(
        &'a self,
        context: &'a Context,
        earlier: &[PublishedSum],
    ) -> Box<dyn RoundProgram + 'a>;

    /// Returns the function that says why the rounds leave a row out, or what they change in it beyond the encoding of
    /// [`VariableKind`](crate::VariableKind). It has no default, so that no method drops rows uncounted.
    fn row_check<'a>(&'a self, context: &'a Context) -> RowCheck<'a>;

    /// Returns a one-line title, such as the model's formula.
    fn title(&self) -> String;

    /// Describes for a data steward, in whole sentences of plain words, what is computed and which sums are released.
    fn describe(&self, context: &Context) -> Vec<String>;

    /// Whether a person contributes the average of their rows, instead of the sum.
    fn averages_persons(&self) -> bool {
        false
    }

    /// Whether the result has statistics about individual agencies, which requires their consent.
    fn singles_out_agencies(&self) -> bool {
        false
    }
}
