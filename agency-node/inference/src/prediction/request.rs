//! The options of a prediction, and the checks that need no model.

use std::path::{Path, PathBuf};

use super::codes::CodeOptions;
use super::output::is_npy_path;
use crate::error::InferenceError;

/// What a prediction writes.
#[derive(Debug, Clone, Default, clap::Args)]
pub struct Request {
    /// The file to write or replace: a NumPy array if its name ends in .npy, otherwise CSV. With `-`, CSV goes to
    /// standard output. Nothing is written unless all rows have been read.
    #[arg(long, value_name = "FILE")]
    pub out: PathBuf,
    /// A column of TABLE, such as an identifier, to copy into the first column of the CSV output.
    #[arg(long, value_name = "COLUMN")]
    pub id: Option<String>,
    /// The columns that are added to a classifier's probabilities.
    #[command(flatten)]
    pub codes: CodeOptions,
    /// Write the model's inputs instead of predictions: numbers clamped, transformed, scaled and standardised, and a 0
    /// or 1 for each value of a categorical column.
    #[arg(long, conflicts_with = "CodeOptions")]
    pub inputs: bool,
    /// For boosted trees: export the model to this file in XGBoost's format. --out then receives the rows of TABLE
    /// encoded as XGBoost inputs, instead of predictions. On these inputs, XGBoost makes the same predictions as the
    /// released model.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["inputs", "CodeOptions"])]
    pub xgboost: Option<PathBuf>,
    /// Write the table's own labels as CSV instead of predictions, with an empty cell for each missing one. Python's
    /// `score` uses this.
    #[arg(long, hide = true, conflicts_with_all = ["id", "inputs", "xgboost", "CodeOptions"])]
    pub labels: bool,
    /// Predict even if the model cannot use a column, because it has another coding system, other spellings or another unit.
    #[arg(long)]
    pub show_withheld: bool,
}

impl Request {
    /// Whether the model is applied, and not only its inputs or the table's labels are written.
    pub(super) fn wants_predictions(&self) -> bool {
        !self.inputs && !self.labels && self.xgboost.is_none()
    }

    /// Refuses what an array cannot hold, and outputs that are among the command's `input_paths`.
    pub(super) fn check(&self, input_paths: [&Path; 2]) -> Result<(), InferenceError> {
        let refuse = |problem: &str| Err(InferenceError::Settings(problem.to_owned()));
        if self.id.is_some() && is_npy_path(&self.out) {
            return refuse(
                "--id: an array cannot hold identifiers: write CSV, or omit --id (the array's rows are in the table's order)",
            );
        }
        if self.codes.is_any() && is_npy_path(&self.out) {
            return refuse(
                "an array cannot hold the columns of --code, --top and --review-below: write CSV, or call code() in Python",
            );
        }
        check_not_input(&self.out, "--out", input_paths)?;
        match &self.xgboost {
            Some(booster) if *booster == self.out => {
                refuse("--xgboost and --out name the same file")
            }
            Some(booster) => check_not_input(booster, "--xgboost", input_paths),
            None => Ok(()),
        }
    }
}

/// Refuses to write to one of the command's input files, which are the table and the model file.
fn check_not_input(
    out: &Path,
    option: &str,
    input_paths: [&Path; 2],
) -> Result<(), InferenceError> {
    let canonical_out = out.canonicalize().ok();
    if canonical_out.is_some()
        && input_paths.iter().any(|path| path.canonicalize().ok() == canonical_out)
    {
        let problem = format!("is an input of this command: name another file in {option}");
        return Err(InferenceError::File { path: out.to_owned(), problem });
    }
    Ok(())
}
