//! The label by which a simulation partitions or poisons a job's records.
//!
//! A network with its own loss has no `data.label`, so its target column stands in for one.

use std::borrow::Cow;

use tributary_job::JobSpec;
use tributary_job::family::graph::ACCURACY;
use tributary_job::spec::{FeatureSpec, LabelSpec, MAX_CODES};

/// Returns the job's label, or the target of its network if that is a single number. The target counts as a class if the
/// network has an accuracy, or one output for each class.
pub fn find_label(job: &JobSpec) -> Option<Cow<'_, LabelSpec>> {
    if job.data.has_single_label() {
        return Some(Cow::Borrowed(&job.data.label));
    }
    let network = job.model.family().custom_network().filter(|network| network.loss.is_some())?;
    let features = job.data.features.iter().zip(job.target_feature_mask());
    let targets: Vec<_> = features.filter(|(_, is_target)| *is_target).collect();
    let [(target @ FeatureSpec::Array { column, min, max, .. }, _)] = targets[..] else {
        return None;
    };
    if target.width() != 1 {
        return None;
    }
    let outputs: usize = network.prediction_shape()?.iter().product();
    let has_accuracy = job.model.own_metric_names().any(|name| name == ACCURACY);
    let has_classes = (has_accuracy || (outputs > 1 && outputs as f64 > *max))
        && max.fract() == 0.0
        && (1.0..MAX_CODES as f64).contains(max);
    Some(Cow::Owned(match job.data.class_names.get(column) {
        Some(names) => LabelSpec::classes(column, names),
        None if has_classes => LabelSpec::classes(column, (0..=*max as u32).map(|n| n.to_string())),
        None => LabelSpec::number(column, *min, *max),
    }))
}
