//! Turns a classifier's probabilities into what a coding office needs: the chosen code, the best suggestions with their
//! titles, and a flag for review. A confidence is the one by which scoring measures automatic coding.

use std::num::NonZeroUsize;
use std::ops::Range;
use std::str::FromStr;

use tributary_data::TextProblem;
use tributary_job::spec::{DEFAULT_SEPARATORS, LabelSpec, TargetSpec};
use tributary_training::scoring::classes::class_names;
use tributary_training::scoring::metrics::predicted_class;

use super::labelled::{RowProblem, RowState};
use crate::error::InferenceError;

/// The start of all added columns' names, if one of them would be the name of another column.
const DISTINCT_PREFIX: &str = "predicted.";

/// The options that add columns to a classifier's probabilities.
#[derive(Debug, Clone, Default, clap::Args)]
pub struct CodeOptions {
    /// For a classifier: add columns with the most probable class (the code), its title (description) and its
    /// probability (the confidence). A text that is blank, a marker such as N/A, or mostly unknown to the tokenizer
    /// gets no code.
    #[arg(long)]
    pub code: bool,
    /// Also add the K most probable codes, with their titles and probabilities. Implies --code.
    #[arg(long, value_name = "K")]
    pub top: Option<NonZeroUsize>,
    /// Also flag each row for review that has no code, or a confidence below P. `model compare` derives P from the accuracy
    /// that you need. With several targets, repeat the option as TARGET=P. Implies --code.
    #[arg(long, value_name = "[TARGET=]P")]
    pub review_below: Vec<Threshold>,
}

/// The lowest confidence at which a record is coded automatically.
#[derive(Debug, Clone)]
pub struct Threshold {
    /// The target, or `None` for all that have no threshold of their own.
    target: Option<String>,
    confidence: f32,
}

/// Why a row gets no code.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Obstacle {
    NoInput,
    UnknownTokens,
    InvalidRow,
    NoPrediction,
}

/// The added columns of all targets. It has none unless an option asks for them.
#[derive(Default)]
pub(super) struct Coder(Vec<TargetCoder>);

/// The added columns of one target.
struct TargetCoder {
    /// The start of their names.
    prefix: String,
    /// The target's part of the model's outputs.
    outputs: Range<usize>,
    /// The classes or codes. A yes-or-no target has two, but one output.
    codes: Vec<String>,
    /// The title of each, or nothing.
    titles: Vec<String>,
    /// The text between codes, if a record may have any number of them.
    separator: Option<String>,
    top: usize,
    threshold: Option<f32>,
}

impl CodeOptions {
    pub(super) fn is_any(&self) -> bool {
        self.code || self.top.is_some() || !self.review_below.is_empty()
    }
}

impl FromStr for Threshold {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (target, number) = text.rsplit_once('=').unzip();
        let confidence = number.unwrap_or(text).trim().parse().ok();
        let confidence = confidence.filter(|confidence| (0.0..=1.0).contains(confidence));
        let confidence = confidence.ok_or("expected a probability from 0 to 1, such as 0.9")?;
        Ok(Self { target: target.map(str::to_owned), confidence })
    }
}

impl Obstacle {
    /// Returns what keeps a row from being coded, whatever its probabilities are.
    pub fn find(state: RowState, text: Option<TextProblem>) -> Option<Self> {
        match (state, text) {
            (
                RowState::Empty | RowState::Unscored(RowProblem::NoInput { is_invalid: false, .. }),
                _,
            )
            | (_, Some(TextProblem::Blank)) => Some(Self::NoInput),
            (RowState::Unscored(_), _) => Some(Self::InvalidRow),
            (_, Some(TextProblem::Unreadable)) => Some(Self::UnknownTokens),
            (RowState::Scored, None) => None,
        }
    }

    /// Returns the cell of the column `review_reason`. Scripts compare with these texts.
    fn reason(self) -> &'static str {
        match self {
            Self::NoInput => "blank",
            Self::UnknownTokens => "unknown_tokens",
            Self::InvalidRow => "invalid_row",
            Self::NoPrediction => "no_prediction",
        }
    }
}

impl Coder {
    /// Plans the columns for a model with this label.
    pub fn new(label: &LabelSpec, options: &CodeOptions) -> Result<Self, InferenceError> {
        let (targets, thresholds) = (label.targets(), &options.review_below);
        let columns = Vec::from_iter(targets.iter().map(|target| &target.column));
        for (at, Threshold { target, .. }) in thresholds.iter().enumerate() {
            let problem = match target {
                Some(name) if !columns.contains(&name) => {
                    format!("the model has no target {name:?}, only {columns:?}")
                }
                _ if thresholds[..at].iter().any(|earlier| earlier.target == *target) => {
                    "give at most one threshold for each target, and one without a target"
                        .to_owned()
                }
                _ => continue,
            };
            return Err(InferenceError::Settings(format!("--review-below: {problem}")));
        }
        let mut end = 0;
        let plan = |target: &TargetSpec| {
            let start = end;
            end += target.output_names().len();
            let find = |name| thresholds.iter().find(|known| known.target.as_ref() == name);
            let codes = target.to_label().as_ref().and_then(class_names);
            let codes = codes.unwrap_or_else(|| target.codes.clone());
            let separator = target.separator.clone().unwrap_or(DEFAULT_SEPARATORS[0].into());
            TargetCoder {
                prefix: if label.has_targets() {
                    format!("{}.", target.column)
                } else {
                    String::new()
                },
                outputs: start..end,
                // The title of a yes-or-no target describes the question, and neither answer.
                titles: if target.positive.is_none() { target.titles.clone() } else { Vec::new() },
                separator: (!target.codes.is_empty()).then_some(separator),
                top: options.top.map_or(0, NonZeroUsize::get).min(codes.len()),
                threshold: find(Some(&target.column)).or(find(None)).map(|found| found.confidence),
                codes,
            }
        };
        Ok(Self(targets.iter().filter(|_| options.is_any()).map(plan).collect()))
    }

    /// Returns the names of the added columns, which differ from the `others`.
    pub fn names(&self, others: &[String]) -> Vec<String> {
        let names = Vec::from_iter(self.0.iter().flat_map(TargetCoder::names));
        let is_taken = |name: &String| others.iter().any(|other| other.eq_ignore_ascii_case(name));
        let prefix = if names.iter().any(is_taken) { DISTINCT_PREFIX } else { "" };
        names.iter().map(|name| format!("{prefix}{name}")).collect()
    }

    /// Returns the added cells of a row that has these probabilities.
    pub fn cells(&self, row: &[f32], obstacle: Option<Obstacle>) -> Vec<String> {
        self.0
            .iter()
            .flat_map(|target| target.cells(&row[target.outputs.clone()], obstacle))
            .collect()
    }
}

impl TargetCoder {
    fn names(&self) -> Vec<String> {
        let mut names = self.triple("code".into(), "title".into(), "confidence".into());
        if self.threshold.is_some() {
            names.extend(["review", "review_reason"].map(str::to_owned));
        }
        for rank in 1..=self.top {
            let name = |start: &str| format!("{start}_{rank}");
            names.extend(self.triple(name("code"), name("title"), name("probability")));
        }
        names.iter().map(|name| format!("{}{name}", self.prefix)).collect()
    }

    fn cells(&self, probabilities: &[f32], obstacle: Option<Obstacle>) -> Vec<String> {
        let choice = self.choose(probabilities).ok_or(Obstacle::NoPrediction);
        let choice = obstacle.map_or(choice, Err);
        let blank = || self.triple(String::new(), String::new(), String::new());
        let mut cells = match &choice {
            Ok((chosen, confidence)) => self.describe(chosen, *confidence),
            Err(_) => blank(),
        };
        if let Some(threshold) = self.threshold {
            let reason = match &choice {
                Ok((_, confidence)) if *confidence >= threshold => "",
                Ok(_) => "low_confidence",
                Err(obstacle) => obstacle.reason(),
            };
            cells.extend([if reason.is_empty() { "no" } else { "yes" }, reason].map(str::to_owned));
        }
        if choice.is_err() {
            cells.extend((0..self.top).flat_map(|_| blank()));
        } else if self.top > 0 {
            let best = self.rank(probabilities).into_iter().take(self.top);
            cells.extend(best.flat_map(|(code, probability)| self.describe(&[code], probability)));
        }
        cells
    }

    /// Returns the chosen codes and the confidence, which for a list is that of its least certain code.
    fn choose(&self, probabilities: &[f32]) -> Option<(Vec<usize>, f32)> {
        if self.separator.is_none() {
            return predicted_class(probabilities)
                .map(|(class, confidence)| (vec![class], confidence));
        }
        let (mut chosen, mut lowest) = (Vec::new(), 1.0_f32);
        for (code, probability) in probabilities.iter().enumerate() {
            let (answer, confidence) = predicted_class(&[*probability])?;
            chosen.extend((answer == 1).then_some(code));
            lowest = lowest.min(confidence);
        }
        Some((chosen, lowest))
    }

    /// Returns all codes with their probabilities, the most probable first. Ties are broken as in [`predicted_class`].
    fn rank(&self, probabilities: &[f32]) -> Vec<(usize, f32)> {
        let mut ranked = match *probabilities {
            [positive] if self.separator.is_none() => vec![(1, positive), (0, 1.0 - positive)],
            _ => probabilities.iter().copied().enumerate().collect(),
        };
        ranked.sort_by(|a, b| b.1.total_cmp(&a.1));
        ranked
    }

    /// Returns the cells of some codes. A list without any is `none`, as in a table of labels.
    fn describe(&self, chosen: &[usize], probability: f32) -> Vec<String> {
        let join = |texts: &[String], separator: &str| {
            Vec::from_iter(chosen.iter().filter_map(|at| texts.get(*at).cloned())).join(separator)
        };
        let separator = self.separator.as_deref().unwrap_or_default();
        let codes =
            if chosen.is_empty() { "none".to_owned() } else { join(&self.codes, separator) };
        self.triple(codes, join(&self.titles, "; "), probability.to_string())
    }

    /// Leaves out the title if the target has none.
    fn triple(&self, code: String, title: String, probability: String) -> Vec<String> {
        if self.titles.is_empty() {
            vec![code, probability]
        } else {
            vec![code, title, probability]
        }
    }
}

#[cfg(test)]
mod tests;
