//! The interface between a command such as `regress` and the code that runs it on local files or at agencies.

use tributary_analyses::Analysis;

use crate::{Forecast, Outcome, Report};

/// The public description of a dataset: from the agencies' dataset cards, or derived from local files.
#[derive(Debug, Clone, PartialEq)]
pub struct Schema {
    /// The dataset's name.
    pub dataset: String,
    /// The columns that may be used. Hidden columns and the person identifier are not among them.
    pub columns: Vec<ColumnInfo>,
    /// The agencies that have the dataset, each with the number of rows that it declares.
    pub agencies: Vec<(String, u64)>,
    /// The column that identifies a person, if persons are the privacy unit.
    pub person_column: Option<String>,
    /// Whether the analysis will run without noise.
    pub is_exact: bool,
    /// Whether the bounds and values were read from local files, rather than from dataset cards.
    pub is_local: bool,
    /// The `--seed` of a run on local files.
    pub seed: Option<u64>,
}

/// One usable column.
#[derive(Debug, Clone, PartialEq)]
pub struct ColumnInfo {
    /// The column's name.
    pub name: String,
    /// The column's type and public range.
    pub kind: ColumnKind,
}

/// The type and public range of a column.
#[derive(Debug, Clone, PartialEq)]
pub enum ColumnKind {
    /// Numbers.
    Number {
        /// Public lower bound.
        min: f64,
        /// Public upper bound.
        max: f64,
        /// Whether all values are whole numbers. This is known only for local files.
        is_whole: Option<bool>,
        /// The distinct values in ascending order, if there are at most 100: those in local files, or the codes that
        /// dataset cards list.
        values: Option<Vec<f64>>,
    },
    /// Dates, as days since 1970-01-01.
    Date {
        /// The lower bound of the dates.
        min: f64,
        /// The upper bound of the dates.
        max: f64,
    },
    /// Categories from a public list. A boolean column lists `false` and `true`.
    Category {
        /// The category labels.
        values: Vec<String>,
    },
}

impl Schema {
    /// Finds a column by its name.
    ///
    /// # Errors
    /// If there is no such column. The message lists the columns.
    pub fn column(&self, name: &str) -> anyhow::Result<&ColumnInfo> {
        self.columns.iter().find(|column| column.name == name).ok_or_else(|| {
            let names: Vec<&str> = self.columns.iter().map(|column| column.name.as_str()).collect();
            anyhow::anyhow!(
                "{} has no usable column {name:?}; its columns are: {}",
                self.dataset,
                names.join(", ")
            )
        })
    }
}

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

    /// Whether the schema must keep lists of more than 100 numeric codes, which are otherwise reduced to their bounds.
    fn needs_long_lists(&self) -> bool {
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
