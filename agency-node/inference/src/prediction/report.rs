//! What a finished prediction tells its user: the model and the meaning of its output, the row account, and warnings.

use tributary_job::account::RowAccount;
use tributary_job::spec::{LabelSpec, LabelValues, TargetSpec, printable};

/// The hexadecimal digits of a job's hash that name a model without a version.
const SHOWN_DIGITS: usize = 12;

const ADAPTED_NOTE: &str = "an adapted model has no differential privacy, so these predictions and their column names can \
    reveal the records that it was adapted to: protect them like the model";

/// The report of a prediction. It describes records, and so stays with their owner.
#[derive(Debug, Clone, Default)]
pub struct Report {
    /// Warnings about the table and the model.
    pub warnings: Vec<String>,
    /// What became of the rows, unless only their labels were read.
    pub account: Option<RowAccount>,
    /// The hash of the job that trained the model, if its file names one.
    pub job: Option<String>,
    /// What was predicted; `None` if the model was not applied.
    pub(super) label: Option<LabelSpec>,
    pub(super) is_adapted: bool,
}

impl Report {
    /// Returns the note on the model and its positive classes, the account's line, and any note on an adaptation.
    /// `version` is the model's `NAME@VERSION`, if the caller knows it.
    pub fn notes(&self, version: Option<String>) -> Vec<String> {
        let job = self.job.as_ref().map(|hash| hash.chars().take(SHOWN_DIGITS).collect::<String>());
        let model = version.or_else(|| Some(format!("the model of job {}", job?)));
        let model = model.unwrap_or_else(|| "a model that names no job".to_owned());
        let adaptation = if self.is_adapted { "an adaptation of " } else { "" };
        let of_model = self.label.as_ref().map(|label| {
            printable(&format!("predicted with {adaptation}{model}{}", describe_output(label)))
        });
        let notes = of_model.into_iter().chain(self.account.as_ref().map(RowAccount::summary));
        notes.chain(self.is_adapted.then(|| ADAPTED_NOTE.to_owned())).collect()
    }
}

/// Returns a clause that says what the output means, where its header does not.
fn describe_output(label: &LabelSpec) -> String {
    let column = &label.column;
    match &label.values {
        LabelValues::Binary { positive, .. } if label.duration.is_some() => {
            format!(
                "; the probability is that of {column} = {positive:?} by the end of the last interval"
            )
        }
        LabelValues::Binary { positive, .. } => {
            format!("; the probability is that of {column} = {positive:?}")
        }
        LabelValues::Targets(targets) => {
            let describe = |target: &TargetSpec| {
                Some(format!("{} = {:?}", target.column, target.positive.as_ref()?))
            };
            let positives = Vec::from_iter(targets.iter().filter_map(describe)).join(", ");
            let start = if positives.is_empty() { "" } else { "; the positive classes are " };
            format!("{start}{positives}")
        }
        LabelValues::Classes(_) | LabelValues::Number { .. } | LabelValues::Count { .. } => {
            format!("; the target is {column}")
        }
        LabelValues::NextToken => String::new(),
    }
}
