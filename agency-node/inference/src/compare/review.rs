//! The thresholds for `predict --review-below` that a comparison derives, as text and as JSON.

use std::fmt;

use serde::Serialize;
use tributary_job::spec::{DataSpec, TargetSpec, printable};
use tributary_training::local::Source;
use tributary_training::scoring::review::{Finding, collect_answers, find_threshold};

/// The accuracy for which a threshold is derived unless the user names one.
const DEFAULT_ACCURACY: f64 = 0.95;

/// The options of every comparison.
#[derive(Debug, Clone, Copy, Default, clap::Args)]
#[group(id = "comparison")]
pub struct Request {
    /// For a classifier: the accuracy that you need on new records whose predictions nobody reviews. The command
    /// reports the threshold for `predict --review-below` that reaches this accuracy with 95 % confidence [default:
    /// 0.95, and no threshold for a yes-or-no target].
    #[arg(long, value_name = "SHARE", value_parser = parse_accuracy)]
    pub accuracy: Option<f64>,
}

/// The threshold for one target of a model.
#[derive(Debug, Serialize)]
pub(super) struct Review {
    target: String,
    wanted: f64,
    #[serde(flatten)]
    finding: Finding,
    /// The option of `predict`, if there is a threshold.
    option: Option<String>,
    /// Whether the model has further targets.
    #[serde(skip)]
    is_one_of_several: bool,
}

impl Request {
    /// Refuses an accuracy for a model that has none.
    pub(super) fn check(self, data: &DataSpec) -> Result<(), &'static str> {
        if self.accuracy.is_some() && data.label.targets().is_empty() {
            return Err("is no classifier, so it has no threshold for review: omit --accuracy");
        }
        Ok(())
    }

    /// Derives the thresholds of a classifier from its `probabilities` for the `test` records, which belong to these `units`.
    pub(super) fn derive(
        self,
        data: &DataSpec,
        probabilities: &[f32],
        (test, units): (Source<'_>, &[u32]),
        blanks: u64,
    ) -> Vec<Review> {
        let (targets, answers) =
            (data.label.targets(), collect_answers(data, probabilities, test, units));
        // Always answering no is accurate for a rare outcome, so such a threshold is derived only on request.
        let is_wanted = |target: &TargetSpec| {
            !data.unoffered_targets.contains(&target.column)
                && (self.accuracy.is_some() || target.positive.is_none())
        };
        let (wanted, is_one_of_several) =
            (self.accuracy.unwrap_or(DEFAULT_ACCURACY), targets.len() > 1);
        let mut reviews = Vec::new();
        for (target, answers) in targets.iter().zip(answers).filter(|(one, _)| is_wanted(one)) {
            // The report's table says that the target has no labels.
            if answers.is_empty() && is_one_of_several {
                continue;
            }
            // Blank rows are taken to have this target's label as often as the others.
            let blanks = blanks * answers.len() as u64 / test.rows.len().max(1) as u64;
            let (target, finding) =
                (target.column.clone(), find_threshold(&answers, blanks, wanted));
            let option = match finding {
                Finding::Found { threshold, .. } if is_one_of_several => {
                    Some(format!("--review-below {}", quote(&format!("{target}={threshold}"))))
                }
                Finding::Found { threshold, .. } => Some(format!("--review-below {threshold}")),
                Finding::TooFewRecords { .. } | Finding::NotReached => None,
            };
            reviews.push(Review { target, wanted, finding, option, is_one_of_several });
        }
        reviews
    }
}

impl fmt::Display for Review {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { target, wanted, option, .. } = self;
        if self.is_one_of_several {
            write!(f, "{}: ", printable(target))?;
        }
        match self.finding {
            Finding::Found { share, accuracy, .. } => write!(
                f,
                "predict {} codes {:.0} % of the test records at accuracy {accuracy:.3}, and reaches {wanted} on new ones \
                 with 95 % confidence",
                printable(option.as_deref().unwrap_or_default()),
                100.0 * share
            ),
            Finding::TooFewRecords { needed } => write!(
                f,
                "the test records are too few for a threshold: showing accuracy {wanted} takes at least {needed} records or \
                 persons. Name more with --test, or lower --accuracy"
            ),
            Finding::NotReached => write!(
                f,
                "no threshold reaches accuracy {wanted} with 95 % confidence on these records: lower --accuracy, or review \
                 every record"
            ),
        }
    }
}

/// Quotes an argument if a shell needs that.
fn quote(argument: &str) -> String {
    if argument.chars().all(|one| one.is_alphanumeric() || "=._-".contains(one)) {
        return argument.to_owned();
    }
    format!("'{}'", argument.replace('\'', r"'\''"))
}

fn parse_accuracy(text: &str) -> Result<f64, &'static str> {
    let accuracy = text.parse().ok().filter(|accuracy| *accuracy > 0.0 && *accuracy < 1.0);
    accuracy.ok_or("must be a number above 0 and below 1, such as 0.95")
}
