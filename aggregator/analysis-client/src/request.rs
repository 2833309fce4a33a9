//! The interface between a command such as `regress` and the code that runs it on local files or at agencies.

use tributary_analysis_rounds::Analysis;
use tributary_analysis_rounds::derived::{OVERLAP_WEIGHT, Overlap};

use crate::{Forecast, Outcome, Report, Schema};

/// The options that are particular to one command. The options that all analyses share (`--data`, `--identity`,
/// `--epsilon`, `--where`, `--person`, `--plan`, `--format`, `--svg`, `--study` and so on) are added by the caller.
pub trait Request: Sync {
    /// Returns the name of the dataset.
    fn dataset(&self) -> &str;

    /// Runs the checks that need no dataset, such as the syntax of a formula, and returns the names of the
    /// columns that are needed; `None` stands for all columns.
    ///
    /// # Errors
    /// If an option is malformed.
    fn columns(&self) -> anyhow::Result<Option<Vec<String>>>;

    /// Compiles the options into the analysis that the agencies run.
    ///
    /// # Errors
    /// If the options do not fit the schema. All such errors must be reported here, before any privacy budget is spent.
    fn compile(&self, schema: &Schema) -> anyhow::Result<Analysis>;

    /// Returns the same request with overlap weights, which are the column
    /// [`OVERLAP_WEIGHT`].
    ///
    /// # Errors
    /// If the request cannot be weighted, or has weights already.
    fn weighted_by(&self, _overlap: &Overlap) -> anyhow::Result<Box<dyn Request>> {
        anyhow::bail!("this command cannot use weights: leave out --overlap")
    }

    /// Whether `--derive` can add columns.
    fn accepts_derived_variables(&self) -> bool {
        true
    }

    /// Whether the schema must keep lists of more than 100 numeric codes, which are otherwise reduced to their bounds.
    fn needs_long_lists(&self) -> bool {
        false
    }

    /// Whether the noise grows with the limit on a person's rows, so that there has to be a limit.
    fn needs_row_limit(&self) -> bool {
        false
    }

    /// Whether the agencies have to compute anything.
    fn needs_rounds(&self) -> bool {
        true
    }

    /// If the request needs no dataset, writes the request's output files and returns its report.
    ///
    /// # Errors
    /// If a file cannot be read or written.
    fn answer_without_data(&self) -> anyhow::Result<Option<Report>> {
        Ok(None)
    }

    /// If the request needs no aggregation round, writes the request's output files and returns its report.
    ///
    /// # Errors
    /// If the schema does not suit the request, or a file cannot be written.
    fn answer_without_rounds(&self, _schema: &Schema) -> anyhow::Result<Option<Report>> {
        Ok(None)
    }

    /// Describes the expected statistical precision of the result, for `--plan`. The caller adds the privacy cost and a
    /// description of the data that leaves the agencies.
    ///
    /// # Errors
    /// If the analysis is not of this request's kind.
    fn forecast(&self, schema: &Schema, forecast: &Forecast) -> anyhow::Result<Report>;

    /// Computes the result from the published sums, and writes the request's files, if it has any.
    ///
    /// # Errors
    /// Fails if no estimate exists, for example because of complete separation in a logistic regression, or if a file
    /// cannot be written.
    fn finish(&self, schema: &Schema, outcome: &Outcome) -> anyhow::Result<Report>;
}

/// Returns the weight column of a request with overlap weights, given the value of its `--weight`.
pub(crate) fn overlap_weight(weight: Option<&str>) -> anyhow::Result<Option<String>> {
    anyhow::ensure!(weight.is_none(), "give either --weight or --overlap, not both");
    Ok(Some(OVERLAP_WEIGHT.to_owned()))
}
