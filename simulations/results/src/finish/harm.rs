//! Decides whether the shared model harms an agency: whether, on that agency's test rows, it is clearly worse than the
//! agency's own model or, if none was trained, than guessing.

use tributary_data::Dataset;
use tributary_federation::tables::data::all_rows;
use tributary_job::spec::{DataSpec, LabelValues};
use tributary_training::Evaluation;
use tributary_training::local::Source;
use tributary_training::scoring::evaluation::has_auc;
use tributary_training::scoring::gain::p_value;
use tributary_training::scoring::numeric_targets::evaluate_constant;
use tributary_training::scoring::parts::{Scores, parts};

use crate::summary::sites::FALSE_ALARM_DIVISOR;

/// The smallest shortfall that counts as harm: in AUC, concordance, accuracy or the share of explained variation, and
/// for a squared error as a share of the reference's.
const MIN_SHORTFALL: f64 = 0.05;

/// The scores that the shared model is compared with. Higher scores are better.
pub(super) struct Reference {
    /// The score on all test rows of the agency.
    whole: f64,
    /// The score on each of the [`parts`].
    parts: Vec<Option<f64>>,
}

impl Reference {
    /// The scores of the agency's own model.
    pub(super) fn from_model(
        data: &DataSpec,
        Scores { whole, parts, .. }: &Scores,
    ) -> Option<Self> {
        let parts = parts.iter().map(|part| score(data, part)).collect();
        Some(Self { whole: score(data, whole)?, parts })
    }

    /// The score of guessing, which for a number or a count is to predict the agency's mean. A model without a label
    /// has none, and neither has one whose several targets all have classes.
    pub(super) fn from_guessing(data: &DataSpec, test: &Dataset) -> Option<Self> {
        let source = Source { dataset: test, rows: &all_rows(test) };
        let whole = match data.label.values {
            _ if !test.has_labels() => return None,
            _ if has_auc(data) => 0.5,
            LabelValues::Targets(_) => return None,
            LabelValues::Number { .. } | LabelValues::Count { .. } => {
                let constant =
                    Scores::from_rows(data, source, |rows| evaluate_constant(test, rows));
                return Self::from_model(data, &constant);
            }
            _ => 1.0 / data.output_width() as f64,
        };
        Some(Self { whole, parts: vec![Some(whole); parts(data, source).len()] })
    }

    /// Whether the shared model's shortfall on all test rows is large enough to matter.
    pub(super) fn is_far_above(&self, data: &DataSpec, shared: &Evaluation) -> bool {
        let scale = match shared.errors {
            _ if data.targets_are_features() => self.whole.abs(),
            Some(errors) if data.label.is_number() => errors.constant_loss,
            _ => 1.0,
        };
        score(data, shared).is_some_and(|score| self.whole - score > MIN_SHORTFALL * scale)
    }

    /// Whether chance does not explain the shortfall on the parts, given that so many agencies are tested.
    pub(super) fn is_surely_above(
        &self,
        data: &DataSpec,
        shared_parts: &[Evaluation],
        agencies: usize,
    ) -> bool {
        let pairs = self.parts.iter().zip(shared_parts);
        let shortfalls: Vec<f64> =
            pairs.filter_map(|(own, shared)| Some((*own)? - score(data, shared)?)).collect();
        p_value(&shortfalls) * agencies as f64 * f64::from(FALSE_ALARM_DIVISOR) <= 1.0
    }
}

/// Returns the primary metric or, for numeric predictions, the negated loss. That ranks models as the share of explained
/// variation does, and is also defined on a few rows.
fn score(data: &DataSpec, evaluation: &Evaluation) -> Option<f64> {
    let value = if data.has_numeric_predictions() {
        evaluation.log_loss.map(|loss| -loss)
    } else {
        evaluation.primary_metric(data)
    };
    value.filter(|value| value.is_finite())
}
