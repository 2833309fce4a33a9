//! Warnings and advice about a finished run.

use tributary_job::JobSpec;
use tributary_job::evaluation::{Calibration, PredictionKind};
use tributary_job::spec::{ModelSpec, TrainingSpec};
use tributary_training::card::calibration;

use crate::replay::Replay;
use crate::summary::CurvePoint;
use crate::trend::{Ending, Gain};

/// All remarks, the most serious first.
pub(super) fn remarks(
    replayed: &Replay,
    curve: &[CurvePoint],
    calibration: Option<&Calibration>,
) -> Vec<String> {
    let mut remarks = calibration.map(calibration::warnings).unwrap_or_default();
    let advice = calibration.and_then(|found| calibration_advice(replayed.job.spec(), found));
    if let Some((last, advice)) = remarks.last_mut().zip(advice) {
        *last += &format!(". {advice}");
    }
    remarks.extend(replayed.job.remark_on_delta());
    remarks.extend(replayed.remarks.iter().cloned());
    remarks.extend(still_learning(replayed, curve));
    remarks
}

/// The likely cause of a warning about calibration, where the job shows one.
fn calibration_advice(spec: &JobSpec, found: &Calibration) -> Option<&'static str> {
    let is_classifier = matches!(found.kind, PredictionKind::Binary | PredictionKind::Classes);
    if is_classifier && !spec.data.label.weights().is_empty() {
        return Some(
            "Class weights shift probabilities: remove data.label.class_weights if you need them calibrated",
        );
    }
    None
}

/// What to change where the loss was still falling at the end.
fn still_learning(replayed: &Replay, curve: &[CurvePoint]) -> Option<String> {
    let (spec, plan) = (replayed.job.spec(), replayed.job.plan());
    let stopped = plan.rules.is_some() && plan.choice(&replayed.state).stopped;
    let Ending::StillLearning(gain) = Ending::of(curve) else { return None };
    let better = match gain {
        Gain::Loss(part) => {
            format!("the loss on the held-out records fell by {:.1} %", part * 100.0)
        }
        Gain::Quality(gain) => {
            let what = match curve.last() {
                _ if spec.data.label.duration.is_some() => "concordance",
                Some(CurvePoint { test_explained: Some(_), .. }) => "explained share",
                Some(CurvePoint { test_auc: Some(_), .. }) => "AUC",
                _ => "accuracy",
            };
            format!("the {what} on the held-out records rose by {gain:.3}")
        }
    };
    let TrainingSpec { rounds, learning_rate, .. } = spec.training;
    // Trees have no rate to search for.
    let rate = match spec.model {
        ModelSpec::Trees(_) => String::new(),
        _ => format!(
            ", or a higher learning rate (training.learning_rate = {})",
            learning_rate * 2.0
        ),
    };
    let epsilon = spec.privacy.epsilon.map_or("", |_| "; epsilon stays what the job asks for");
    (!stopped).then(|| {
        format!(
            "the model was still learning when training ended: in the last half of it {better}, and not by chance \
             (Mann-Kendall test at 1 %). Give it more rounds (training.rounds = {}){rate}\
             {epsilon}",
            rounds.saturating_mul(2)
        )
    })
}
