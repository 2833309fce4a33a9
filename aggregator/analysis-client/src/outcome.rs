//! The published sums of an analysis, and the report that is computed from them.

use std::iter::{once, repeat};

use tributary_analysis_rounds::account::{Item, RowAccount};
use tributary_analysis_rounds::{Analysis, Context, PublishedSum};
use tributary_render::Section;
use tributary_sql::{SIMULATION_CELL, SIMULATION_COLUMN, SIMULATION_NOTE};

use crate::Variables;
use crate::plot::Figure;

/// An analysis with the published sums of all its rounds. The result is a function of these alone.
#[derive(Debug, Clone, PartialEq)]
pub struct Outcome {
    /// The requested analysis.
    pub analysis: Analysis,
    /// The analysis's public inputs, such as the column definitions and the agencies.
    pub context: Context,
    /// The derived variables among the columns.
    pub variables: Variables,
    /// One sum for each round.
    pub sums: Vec<PublishedSum>,
    /// What became of the rows; `None` before manifest version 14.
    pub row_account: Option<RowAccount>,
}

/// The public inputs for predicting an analysis's precision before it runs.
#[derive(Debug, Clone, PartialEq)]
pub struct Forecast {
    /// The planned analysis.
    pub analysis: Analysis,
    /// The analysis's public inputs, such as the column definitions and the agencies.
    pub context: Context,
    /// The standard deviation of the noise in each value of each round's sum, if all agencies take part.
    pub noise: f64,
    /// The number of rows that the agencies declare in total, before any filter.
    pub rows: u64,
}

/// A result in every output format. The caller adds the privacy cost and the job's identifier.
#[derive(Debug, Clone, Default)]
pub struct Report {
    /// The human-readable result, for a terminal or a web page.
    pub sections: Vec<Section>,
    /// The fields of the object that `--format json` prints.
    pub json: serde_json::Map<String, serde_json::Value>,
    /// The rows that `--format csv` prints, beginning with the header.
    pub csv: Vec<Vec<String>>,
    /// The plot, if the analysis has one.
    pub figure: Option<Figure>,
    /// Warnings in whole sentences. They go to the standard error stream, and into the JSON as `warnings`.
    pub warnings: Vec<String>,
    /// The warnings about what the columns mean. A Markdown table and a plot repeat them, because both are copied into
    /// documents.
    pub cautions: Vec<String>,
    /// Notes in whole sentences on how to read the result. Every output format has them.
    pub notes: Vec<String>,
    /// What became of the rows. Every output format has it.
    pub row_account: Option<RowAccount>,
    /// The estimator's limits, which become [`RowAccount::limits`].
    pub limits: Vec<String>,
    /// The reasons for which the result is withheld, each with its remedy. [`Self::judged`] completes them.
    pub doubts: Vec<String>,
    /// The entries of the row account that cannot mislead, because this result shows them or its author has asked for them.
    pub harmless: Vec<Item>,
    /// How the question could be changed to avoid a doubt of the row account, whose own remedies need the data's owner.
    pub account_remedy: Option<String>,
}

impl Report {
    /// Returns the lines below the tables: the row account's summary, and the notes.
    pub fn closing_lines(&self) -> Vec<String> {
        self.row_account.iter().map(RowAccount::summary).chain(self.notes.clone()).collect()
    }

    /// Notes in every output format, including the plot, that the result comes from local files and is not protected.
    #[must_use]
    pub fn simulated(mut self) -> Self {
        let note = SIMULATION_NOTE.to_owned();
        self.figure = self.figure.map(|figure| figure.with_captions(std::slice::from_ref(&note)));
        self.notes.push(note);
        self.add_csv_column(SIMULATION_COLUMN, SIMULATION_CELL);
        self
    }

    /// Adds a last column that has the same text in every row.
    pub(crate) fn add_csv_column(&mut self, name: &str, cell: &str) {
        let width = self.csv.iter().map(Vec::len).max().unwrap_or(0);
        for (row, cell) in self.csv.iter_mut().zip(once(name).chain(repeat(cell))) {
            row.resize(width, String::new());
            row.push(cell.to_owned());
        }
    }

    /// Adds warnings about what the columns mean, in every output format.
    #[must_use]
    pub fn with_cautions(mut self, cautions: Vec<String>) -> Self {
        self.figure = self.figure.map(|figure| figure.with_captions(&cautions));
        self.warnings.extend(cautions.iter().cloned());
        self.cautions.extend(cautions);
        self
    }
}

impl Outcome {
    /// Returns a job's outcome from the sums that `state` holds, or `None` unless the job is an analysis that has
    /// finished all its rounds.
    pub fn from_job(job: &tributary_job::Job, state: &tributary_job::ModelState) -> Option<Self> {
        let query = job.spec().query.as_ref()?;
        let (analysis, context) = query.analysis_at(&job.spec().agencies)?;
        let mut sums = job.plan().published_sums(state);
        let row_account = query.take_account(&mut sums);
        (sums.len() == job.plan().rounds as usize).then(|| Self {
            analysis: analysis.clone(),
            context,
            variables: Variables::from_query(query),
            sums,
            row_account,
        })
    }
}
