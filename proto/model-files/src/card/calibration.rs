//! Calibration in words, tables and a chart, for model cards and for the reports of simulations.
//!
//! Verifying a card compares its Markdown with the text that this module generates, so after a change of wording,
//! existing model cards fail verification.

use serde::{Deserialize, Serialize};
use tributary_job::evaluation::{
    Calibration, Comparison, DEVIANCE, Mean, OWN_LOSS, PredictionKind, SQUARED_ERROR,
};
use tributary_job::{Job, JobSpec, ModelSelection, ModelState};
use tributary_render::chart::{Chart, Mark};
use tributary_render::{Section, Table, Text};

const TITLE: &str = "Calibration";

/// Maximum number of miscalibrated classes that a warning names.
const MAX_NAMED_CLASSES: usize = 3;

/// The calibration of a classifier or regression model, as stored in its card.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum CardCalibration {
    /// No evaluation round measured the released model, or noise hid the result.
    NotMeasured,
    /// The calibration computed from the evaluation round that measured the released model.
    Measured(Calibration),
}

/// Whether a constant prediction's loss is a baseline for the job's model. It is none if a network's own loss reads trained
/// parameters other than through the prediction, or compares the prediction with nothing, as when `forward` returns the loss.
#[must_use]
pub fn has_constant_baseline(spec: &JobSpec) -> bool {
    let Some(network) = spec.model.family().custom_network() else { return true };
    let Some(loss) = &network.loss else { return true };
    let needed = network.needed_besides(&[loss.value as usize], Some(network.prediction_value()));
    let (inputs, steps) = needed.split_at(network.inputs.len());
    let is_trained = |name: &str| network.tensors.iter().any(|tensor| tensor.name == name);
    let mut steps = network.steps.iter().zip(steps).filter(|(_, is_needed)| **is_needed);
    inputs.contains(&true) && !steps.any(|(step, _)| step.tensors().into_iter().any(is_trained))
}

impl CardCalibration {
    /// Computes calibration from the published (round, sum) pairs; `None` for models that are not compared with a
    /// constant, such as language models.
    pub(super) fn new(
        (job, state): (&Job, &ModelState),
        choice: &ModelSelection,
        sums: &[(u32, &[u8])],
    ) -> Option<Self> {
        let data = &job.spec().data;
        let is_scored = data.has_single_label() || job.network_scoring().is_some();
        // The evaluation of a time-to-event model has no observed rates.
        let counts_events = data.label.duration.is_some() && job.spec().evaluation.is_some();
        if !is_scored
            || counts_events
            || data.is_language_model()
            || !has_constant_baseline(job.spec())
        {
            return None;
        }
        let is_evaluation =
            |round| job.plan().operation(round).is_some_and(|o| o.operation.is_evaluation());
        let mut evaluations = sums.iter().filter(|(round, _)| is_evaluation(*round));
        let sum = choice.evaluation.and_then(|number| evaluations.nth(number as usize));
        let measured = sum.and_then(|(_, sum)| job.calibration(sum, &state.normalisation));
        let measured = measured.map(|mut found| {
            let rows = job.plan().rows_per_count(state);
            let means = found.means.iter_mut().map(|mean| &mut mean.overall);
            means.chain(&mut found.curve).for_each(|group| group.records *= rows);
            found
        });
        Some(measured.map_or(Self::NotMeasured, Self::Measured))
    }

    /// The card's section.
    pub(super) fn section(&self) -> Section {
        match self {
            Self::NotMeasured => Section::new(TITLE).paragraph(Text::from_markdown(
                "Calibration was not measured on the agencies' records: no round of `[evaluation]` measured the released \
                 model, or noise hid the result. Compare its predictions with known outcomes before you rely on them.",
            )),
            Self::Measured(calibration) => {
                let warnings = warnings(calibration).into_iter().map(|w| format!("Warning: {w}."));
                let source = "From the evaluation round of the released model. Its counts carry noise if the job is \
                              private, and predictions are known only by their bin; the margins include both.";
                describe(Section::new(TITLE).warn(warnings).paragraph(source), calibration)
            }
        }
    }
}

/// Returns the section for calibration measured on a test table, without its warnings.
#[must_use]
pub fn section(calibration: &Calibration) -> Section {
    describe(Section::new(TITLE), calibration)
}

/// Returns calibration warnings, each as a sentence without initial capital or full stop.
#[must_use]
pub fn warnings(calibration: &Calibration) -> Vec<String> {
    let Calibration { kind, loss, means, .. } = calibration;
    let mut warnings = Vec::new();
    if calibration.is_worse_than_constant {
        warnings.push(format!(
            "the model is worse than a constant prediction: its {} on held-out records is {:.4}, the constant's {:.4}",
            loss_name(*kind),
            loss.model,
            loss.constant
        ));
    } else if calibration.is_no_better_than_constant {
        warnings.push(format!(
            "the model did not learn measurably more than a constant prediction: its {} on held-out records is {:.4}, the \
             constant's {:.4}",
            loss_name(*kind),
            loss.model,
            loss.constant
        ));
    }
    let mut biased: Vec<&Mean> = means.iter().filter(|mean| mean.is_biased).collect();
    biased.sort_by(|a, b| b.overall.gap().total_cmp(&a.overall.gap()));
    if !biased.is_empty() {
        let named = biased.iter().take(MAX_NAMED_CLASSES).map(|mean| format_mean(*kind, mean));
        let more = biased.len().checked_sub(MAX_NAMED_CLASSES).filter(|more| *more > 0);
        let parts: Vec<_> = named.chain(more.map(|more| format!("and {more} more"))).collect();
        warnings.push(format!("the model is miscalibrated: on average {}", parts.join("; ")));
    } else if calibration.is_curve_off {
        warnings.push(format!(
            "the model is miscalibrated: among records with similar predictions, the observed rate differs from the \
             predicted probability by {:.1} percentage points on average",
            100.0 * calibration.curve_error()
        ));
    }
    warnings
}

/// Formats a mean prediction beside the observed mean.
#[must_use]
pub fn format_mean(kind: PredictionKind, mean: &Mean) -> String {
    let Comparison { predicted, observed, .. } = mean.overall;
    let [predicted, observed] = [predicted, observed].map(|value| format_value(kind, value));
    format!("{predicted} predicted, {observed} observed ({})", mean.outcome)
}

/// Returns the name of the loss for this kind of prediction.
#[must_use]
pub fn loss_name(kind: PredictionKind) -> &'static str {
    match kind {
        PredictionKind::Number | PredictionKind::Features => SQUARED_ERROR,
        PredictionKind::OwnLoss => OWN_LOSS,
        PredictionKind::Count => DEVIANCE,
        _ => "log loss",
    }
}

fn describe(section: Section, calibration: &Calibration) -> Section {
    let Calibration { kind, loss, means, curve, .. } = calibration;
    let constant = match kind {
        PredictionKind::Binary => "the outcome's rate for every record",
        PredictionKind::Classes => "the class shares for every record",
        PredictionKind::TopClass => {
            // Stored cards contain this wording, so it must not change. "Not counted" means that the evaluation does
            // not measure the class shares.
            "equal probabilities for all classes; the class shares would do at least as well, but are not counted"
        }
        PredictionKind::Event => "the same hazards for every record",
        PredictionKind::Number => "the mean for every record",
        PredictionKind::Count => "the mean rate for every record",
        PredictionKind::Features | PredictionKind::OwnLoss => {
            "the best of several outputs that are the same for every record"
        }
    };
    let noise = if loss.margin > 0.0 {
        format!(" Noise moves their difference by up to {:.4} in 95 of 100 cases.", loss.margin)
    } else {
        String::new()
    };
    let section = section.paragraph(format!(
        "The model's {} is {:.4}. A constant prediction has {:.4} ({constant}). Lower is better.{noise}",
        loss_name(*kind),
        loss.model,
        loss.constant
    ));
    if matches!(kind, PredictionKind::Features | PredictionKind::OwnLoss) && !means.is_empty() {
        let means: Vec<_> = means.iter().map(|mean| format_mean(*kind, mean)).collect();
        return section.paragraph(format!("The means are {}.", means.join("; ")));
    }
    if curve.is_empty() {
        return section.paragraph("The mean prediction and a calibration curve were not measured.");
    }
    let row = |name: String, compared: &Comparison| {
        let Comparison { predicted, observed, margin, .. } = *compared;
        [name]
            .into_iter()
            .chain([predicted, observed, margin].map(|value| format_value(*kind, value)))
    };
    let table =
        |title, first| Table::new_numeric(title, [first, "mean prediction", "observed", "margin"]);
    let mean_rows = means.iter().map(|mean| row(mean.outcome.clone(), &mean.overall));
    let curve_rows = curve.iter().map(|group| row(format!("{:.0}", group.records), group));
    let grouped_by = match kind {
        PredictionKind::Classes | PredictionKind::TopClass => {
            "the probability of their most probable class, and compares it with how often that class is right"
        }
        PredictionKind::Event => {
            "their probability of the event by the end of the last interval, and compares it with the Kaplan-Meier estimate"
        }
        _ => "their prediction, and compares it with what was observed",
    };
    section
        .table(table("Mean prediction", "outcome").rows(mean_rows))
        .paragraph(format!(
            "The calibration curve groups records by {grouped_by}. For a calibrated model the two differ by less than the \
             margin in 95 of 100 cases."
        ))
        .drawings([("Calibration curve".to_owned(), chart(calibration).html("calibration"))])
        .table(table("Calibration curve", "records in the group").rows(curve_rows))
}

/// Plots observed against predicted values, with the diagonal for reference.
#[must_use]
pub fn chart(Calibration { kind, curve, .. }: &Calibration) -> Chart {
    let mut chart = Chart::new("Observed against predicted", "mean prediction");
    chart.has_numeric_axis = true;
    let mark = |group: &Comparison, value| {
        Mark::new(format!("predicted {}", format_value(*kind, group.predicted)), value, 3)
    };
    let clamp = |value: f64| if kind.is_probability() { value.clamp(0.0, 1.0) } else { value };
    let observed = |group: &Comparison| {
        let interval = (clamp(group.observed - group.margin), clamp(group.observed + group.margin));
        (group.predicted, mark(group, group.observed).with_interval("margin", interval))
    };
    chart.line("observed", curve.iter().map(observed));
    let diagonal = curve.iter().map(|group| (group.predicted, mark(group, group.predicted)));
    chart.line("perfect calibration", diagonal);
    chart
}

/// Formats a probability as a percentage with at least two significant digits, and any other value with at least four.
/// Very small values get fewer significant digits, because decimal places are limited to 4 for percentages and 9 for
/// other values.
#[must_use]
pub fn format_value(kind: PredictionKind, value: f64) -> String {
    let decimals = |value: f64, digits: i32| {
        if value.is_normal() {
            (digits - 1 - value.abs().log10().floor() as i32).clamp(1, 9) as usize
        } else {
            1
        }
    };
    if kind.is_probability() {
        format!("{:.*} %", decimals(100.0 * value, 2).min(4), 100.0 * value)
    } else {
        format!("{value:.*}", decimals(value, 4))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const JOB: &str = r#"
name = "own-loss"
description = "A network with its own loss."
agencies = ["a", "b", "c", "d", "e"]
dataset = "grids"

[data]
features = [
  { kind = "array", column = "grid", shape = [2, 3], min = 0, max = 1 },
  { kind = "array", column = "level", shape = [], min = 0, max = 1 },
]

[model]
family = "graph"
inputs = [{ shape = [1, 2, 3], column = "grid" }, { shape = [1], column = "level", target = true }]
steps = [
  { op = "linear", x = 0, weight = "w" },
  { op = "combine", x = 2, f = "sub", y = 1 },
  { op = "reduce", x = 3, f = "variance", dims = [1] },
  { op = "reduce", x = 2, f = "max", dims = [1] },
]
tensors = [{ name = "w", shape = [1, 3], initial = { fill = 0.0 } }]
loss = { value = 4, prediction = 2, min = 0, max = 2, metrics = [
  { name = "spread", value = 4, min = 0, max = 2 },
  { name = "peak", value = 5, min = 0, max = 2 },
] }

[privacy]
mode = "none"

[training]
rounds = 2
learning_rate = 0.5
"#;

    #[test]
    fn a_constant_is_a_baseline_only_if_it_replaces_the_whole_model() {
        let has_baseline = |values: &str| {
            let job = JOB.replace("value = 4, prediction = 2", values);
            has_constant_baseline(&JobSpec::from_toml(&job).unwrap())
        };
        assert!(has_baseline("value = 4, prediction = 2"));
        assert!(!has_baseline("value = 4, prediction = 5"), "the loss bypasses the prediction");
        assert!(!has_baseline("value = 5, prediction = 5"), "the prediction is the loss");
    }
}
