//! A classifier's scores in the summary: by class, by confidence, and for each agency with the shared model and alone.

use serde::{Deserialize, Serialize};
use tributary_training::scoring::classes::ClassScores;
use tributary_value::number::format_thousands;
use tributary_value::terminal::printable;

/// Number of classes whose recall the terminal shows. The report has all of them.
const MAX_LISTED_CLASSES: usize = 4;

/// The scores of a classifier. Each agency is scored on its own test rows or, if none has any, on the common test table.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Classification {
    /// The shared model on the common test table; absent if each agency has a personalised model.
    pub test: Option<ClassScores>,
    /// The shared model on the test rows of all agencies.
    pub shared: ClassScores,
    /// The agencies' own models on the same rows; absent without baselines. A row of the common test table counts once
    /// for each agency.
    pub alone: Option<ClassScores>,
    /// The agencies that have test rows, in roster order.
    pub agencies: Vec<AgencyScores>,
}

/// One agency's scores.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AgencyScores {
    /// The agency.
    pub agency: String,
    /// Number of the training records that it declares.
    pub records: u64,
    /// Number of its test records.
    pub test_records: u64,
    /// The scores of the shared model.
    pub shared: MainScores,
    /// The scores of the model that it trains alone, without privacy.
    pub alone: Option<MainScores>,
}

/// The main figures of [`ClassScores`].
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MainScores {
    /// [`ClassScores::accuracy`].
    pub accuracy: f64,
    /// [`ClassScores::macro_f1`].
    pub macro_f1: f64,
}

impl From<ClassScores> for MainScores {
    fn from(ClassScores { accuracy, macro_f1, .. }: ClassScores) -> Self {
        Self { accuracy, macro_f1 }
    }
}

impl Classification {
    /// Returns the summary's lines on macro-F1, and on the recall of the commonest classes.
    pub(super) fn lines(&self) -> Vec<String> {
        let Self { shared, alone, .. } = self;
        let alone =
            alone.as_ref().map(|alone| format!(", {:.4} for each agency alone", alone.macro_f1));
        let mut classes = Vec::from_iter(&shared.classes);
        classes.sort_by_key(|class| std::cmp::Reverse(class.records));
        let listed = classes.iter().take(MAX_LISTED_CLASSES);
        let recalls = listed
            .filter_map(|one| Some(format!("{:.2} ({})", one.recall?, printable(&one.class))));
        let rest = (classes.len() > MAX_LISTED_CLASSES)
            .then(|| format!("; the report has all {} classes", classes.len()));
        vec![
            format!("macro-F1   {:.4} federated{}", shared.macro_f1, alone.unwrap_or_default()),
            format!(
                "recall     {}{}",
                Vec::from_iter(recalls).join(", "),
                rest.unwrap_or_default()
            ),
        ]
    }

    /// Returns the summary's line on automatic coding or, for a yes-or-no label, on the riskiest tenth.
    pub(super) fn describe_use(&self) -> Option<String> {
        if let Some(tenth) = self.shared.riskiest_tenth {
            let alone = self.alone.as_ref().and_then(|alone| alone.riskiest_tenth);
            let alone =
                alone.map(|alone| format!(", {:.0} % for each agency alone", 100.0 * alone.found));
            return Some(format!("risk       {tenth}{}", alone.unwrap_or_default()));
        }
        let blank = self.describe_blank().map(|clause| format!("; {clause}"));
        Some(format!(
            "auto-coded {}{}",
            self.shared.describe_automation()?,
            blank.unwrap_or_default()
        ))
    }

    /// Returns a clause on the labelled test rows that were not scored for lack of a text, if there are any.
    pub(crate) fn describe_blank(&self) -> Option<String> {
        let rows = format_thousands(self.shared.blank);
        (self.shared.blank > 0)
            .then(|| format!("{rows} test rows without a text count as not coded"))
    }

    /// Returns a clause on the test records whose label the model cannot predict, if there are any.
    pub(crate) fn describe_unlisted(&self) -> Option<String> {
        let scores = self.test.iter().chain([&self.shared]).find(|scores| scores.unlisted > 0)?;
        let [unlisted, records] = [scores.unlisted, scores.records].map(format_thousands);
        Some(format!(
            "{unlisted} of {records} test records have none of the model's classes, and count as errors"
        ))
    }
}
