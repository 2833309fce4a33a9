//! Warnings and advice about a finished run.

use toml::{Table, Value};
use tributary_evidence::replay::Replay;
use tributary_job::evaluation::{Calibration, PredictionKind};
use tributary_job::spec::TrainingSpec;
use tributary_job::{Job, JobSpec, WrittenJob};
use tributary_model_files::card::calibration;

use crate::summary::Summary;
use crate::summary::trend::{Convergence, Gain};

/// Returns all remarks on a run, starting with calibration warnings. `defaults` is from [`default_training`].
pub(super) fn remarks(
    replayed: &Replay,
    summary: &Summary,
    defaults: Option<&TrainingSpec>,
) -> Vec<String> {
    let (spec, calibration_result) = (replayed.job.spec(), summary.calibration.as_ref());
    let mut remarks = calibration_result.map(calibration::warnings).unwrap_or_default();
    let advice = calibration_result
        .and_then(|calibration_result| calibration_advice(spec, calibration_result));
    if let Some((last, advice)) = remarks.last_mut().zip(advice) {
        *last += &format!(". {advice}");
    }
    remarks.extend(replayed.job.delta_warning());
    remarks.extend(replayed.job.plan().epsilon_warning(spec));
    remarks.extend(replayed.remarks.iter().cloned());
    remarks.extend(still_learning(spec, summary, defaults));
    remarks
}

/// Returns the `[training]` section that the job would get with the default rounds and learning rate, or `None` if the
/// job has no such defaults.
pub(super) fn default_training(job: &Job) -> Option<TrainingSpec> {
    let mut file: Table = toml::from_str(&job.spec().to_full_toml().ok()?).ok()?;
    // Remove the settings whose defaults are wanted. The number of trees is derived from the rounds, so remove it too.
    for (section, key) in
        [("training", "rounds"), ("training", "learning_rate"), ("model", "trees")]
    {
        file.get_mut(section).and_then(Value::as_table_mut)?.remove(key);
    }
    // A saved job leaves out the optimiser `sgd`, but the default learning rate must suit it.
    let training = file.get_mut("training").and_then(Value::as_table_mut)?;
    if job.spec().training.server.is_none() {
        training.entry("optimiser").or_insert("sgd".into());
    }
    // `calibration_rounds` must be less than the number of rounds, which is unknown until the defaults are resolved.
    training.remove("calibration_rounds");
    if job.spec().model.tunes_language_model() {
        file.insert("passes".to_owned(), "auto".into());
    }
    let written = WrittenJob::from_toml(&file.to_string()).ok()?;
    Some(written.resolve(&[job.declared_records()]).training)
}

/// Returns whether `training` has at least as many rounds as `defaults`, and at least as large a product
/// `rounds * learning_rate`.
pub(super) fn trains_at_least_as_much(training: &TrainingSpec, defaults: &TrainingSpec) -> bool {
    let total_step_size = |spec: &TrainingSpec| spec.rounds as f32 * spec.learning_rate;
    training.rounds >= defaults.rounds && total_step_size(training) >= total_step_size(defaults)
}

/// Returns advice for a calibration warning, if the job's settings suggest a cause.
fn calibration_advice(spec: &JobSpec, calibration_result: &Calibration) -> Option<String> {
    let is_classifier =
        matches!(calibration_result.kind, PredictionKind::Binary | PredictionKind::Classes);
    if is_classifier && !spec.data.label.weights().is_empty() {
        let advice = "Class weights shift probabilities: remove data.label.class_weights if you need calibrated \
            probabilities";
        return Some(advice.to_owned());
    }
    // Recommend a tenth as many calibration rounds as training rounds, but between 3 and 12.
    let rounds = (spec.training.rounds / 10).clamp(3, 12);
    let mut recalibrated = spec.clone();
    recalibrated.training.calibration_rounds = rounds;
    // Only some jobs can be recalibrated (they must use differential privacy, for example), so validate the changed
    // job.
    let would_help = calibration_result.is_miscalibrated()
        && spec.training.calibration_rounds == 0
        && recalibrated.validate_simulated().is_ok();
    would_help.then(|| {
        format!(
            "Clipping gradients biases predictions, and this job does not correct that: set \
             training.calibration_rounds = {rounds}"
        )
    })
}

/// Returns advice if the model was still improving at the end.
fn still_learning(
    spec: &JobSpec,
    summary: &Summary,
    defaults: Option<&TrainingSpec>,
) -> Option<String> {
    let Convergence::StillLearning(gain) = summary.convergence() else { return None };
    let improvement = match gain {
        Gain::Loss(fraction) => {
            format!("loss on the held-out records fell by {:.1} %", fraction * 100.0)
        }
        Gain::Quality(gain) => {
            let moved = if summary.less_is_better() { "fell" } else { "rose" };
            format!("{} on the held-out records {moved} by {gain:.3}", summary.metric_name())
        }
    };
    let epsilon = match (spec.privacy.mode.is_private(), spec.privacy.epsilon) {
        (false, _) => "",
        (true, Some(_)) => "; epsilon is fixed, so more rounds mean more noise per round",
        (true, None) => "; more rounds raise epsilon",
    };
    Some(format!(
        "the model was still learning when training ended: in the second half of training the {improvement}, a \
         significant trend (Mann-Kendall test at 1 %). Try {}{epsilon}",
        training_advice(&spec.training, defaults)
    ))
}

/// Recommends the defaults if the job has fewer rounds or a smaller product `rounds * learning_rate` than they specify.
/// Otherwise recommends a higher learning rate, which adds no training time, or more rounds.
fn training_advice(training: &TrainingSpec, defaults: Option<&TrainingSpec>) -> String {
    let TrainingSpec { rounds, learning_rate, .. } = *training;
    match defaults {
        Some(defaults) if rounds < defaults.rounds => {
            format!("the default number of rounds (training.rounds = {})", defaults.rounds)
        }
        Some(defaults) if !trains_at_least_as_much(training, defaults) => {
            format!(
                "the default learning rate (training.learning_rate = {})",
                defaults.learning_rate
            )
        }
        _ => format!(
            "a higher learning rate (training.learning_rate = {}) or more rounds (training.rounds = {})",
            learning_rate * 2.0,
            rounds.saturating_mul(2)
        ),
    }
}
