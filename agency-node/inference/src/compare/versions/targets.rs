//! Decides whether versions predict the same thing, and which of their tasks they share.

use std::mem::discriminant;

use tributary_job::spec::{DataSpec, FeatureSpec, LabelSpec, LabelValues, TargetSpec};
use tributary_training::local::Source;

use super::Version;
use crate::error::InferenceError;

/// A task that all versions predict.
pub(super) struct CommonTask {
    pub name: String,
    /// The column of its target.
    pub target: String,
    pub is_yes_or_no: bool,
    /// Whether all versions list the same classes, in any order. Otherwise their losses cover different records.
    pub has_same_classes: bool,
    /// Its index among each version's tasks.
    pub indices: Vec<usize>,
}

/// Refuses versions that predict different things.
pub(super) fn check(versions: &[Version<'_>]) -> Result<(), InferenceError> {
    let Some((first, others)) = versions.split_first() else { return Ok(()) };
    for (index, other) in others.iter().enumerate() {
        let reason = if first.data().label.targets().is_empty() {
            describe_other_label(first, other)
        } else if common_tasks(versions[..index + 2].iter().map(Version::data)).is_empty() {
            Some(contrast(first.data(), other.data()))
        } else {
            let (own, others) = (first.data().label.targets(), other.data().label.targets());
            own.iter().find_map(|own| {
                describe_other_target(own, others.iter().find(|one| one.column == own.column)?)
            })
        };
        if let Some(reason) = reason {
            return Err(refuse(first, other, &reason));
        }
    }
    Ok(())
}

/// Refuses versions that read different answers from the same yes-or-no cells, which their rules for other values can cause.
pub(super) fn check_labels(
    (first, own): (&Version<'_>, Source<'_>),
    (other, others): (&Version<'_>, Source<'_>),
) -> Result<(), InferenceError> {
    let tasks = common_tasks([first.data(), other.data()].into_iter());
    let sides = [(first, own), (other, others)].map(|(version, Source { dataset, rows })| {
        (dataset.task_labels(rows), version.data().label.tasks().len())
    });
    for task in tasks.iter().filter(|task| task.is_yes_or_no) {
        let [own, others] = [0, 1].map(|side| {
            let (labels, width) = &sides[side];
            labels.iter().skip(task.indices[side]).step_by(*width).map(|label| label.to_bits())
        });
        let count = own.zip(others).filter(|(own, other)| own != other).count();
        if count > 0 {
            let reason = format!("they read {count} values of {:?} differently", task.name);
            return Err(refuse(first, other, &reason));
        }
    }
    Ok(())
}

pub(super) fn refuse(first: &Version<'_>, other: &Version<'_>, reason: &str) -> InferenceError {
    InferenceError::Settings(format!(
        "{} and {} predict different things: {reason}. Compare each of them with training alone instead",
        first.name, other.name
    ))
}

/// Returns the tasks that all of these classifiers predict, in the order of the first.
pub(super) fn common_tasks<'a>(all: impl Iterator<Item = &'a DataSpec>) -> Vec<CommonTask> {
    let describe = |data: &DataSpec| {
        let mut classes =
            Vec::from_iter(data.label.targets().iter().map(|one| one.classes.clone()));
        classes.iter_mut().for_each(|classes| classes.sort());
        (
            data.label.tasks(),
            data.predicted_tasks(),
            classes,
            Vec::from_iter(data.label.columns().cloned()),
        )
    };
    let all: Vec<_> = all.map(describe).collect();
    let Some((tasks, _, classes, columns)) = all.first() else { return Vec::new() };
    let mut common = Vec::new();
    for task in tasks {
        let found = all.iter().map(|(tasks, is_predicted, own, _)| {
            let at = tasks.iter().position(|own| own.name == task.name)?;
            is_predicted[at].then(|| (at, own[tasks[at].target] == classes[task.target]))
        });
        common.extend(found.collect::<Option<Vec<_>>>().map(|found| CommonTask {
            name: task.name.clone(),
            target: columns[task.target].clone(),
            is_yes_or_no: task.is_yes_or_no(),
            has_same_classes: found.iter().all(|(_, is_same)| *is_same),
            indices: found.iter().map(|(at, _)| *at).collect(),
        }));
    }
    common
}

/// Says how two targets with one column differ in their meaning, if they do.
fn describe_other_target(own: &TargetSpec, other: &TargetSpec) -> Option<String> {
    let column = &own.column;
    match (&own.positive, &other.positive) {
        (Some(own), Some(other)) => (!own.eq_ignore_ascii_case(other)).then(|| {
            format!("the positive class of {column:?} is {own:?} for the first, and {other:?} for the second")
        }),
        (None, None) => {
            let is_shared = own.classes.iter().any(|class| other.classes.contains(class))
                || own.codes.iter().any(|code| other.codes.contains(code));
            (!is_shared).then(|| format!("they have no class of {column:?} in common"))
        }
        _ => Some(format!("{column:?} is yes or no for only one of them")),
    }
}

/// Says how the target of `other` differs from that of `first`, which is no classifier, if it does.
fn describe_other_label(first: &Version<'_>, other: &Version<'_>) -> Option<String> {
    let meaning = |data: &DataSpec| {
        let LabelSpec { column, values, duration, exposure, .. } = data.label.clone();
        // The bounds of a number do not matter, because the scores use the real values.
        let event = matches!(values, LabelValues::Binary { .. }).then(|| values.clone());
        (column, discriminant(&values), event, duration, exposure, data.is_language_model())
    };
    if meaning(first.data()) != meaning(other.data()) {
        return Some(contrast(first.data(), other.data()));
    }
    if !first.data().targets_are_features() {
        return None;
    }
    let objective = |version: &Version<'_>| {
        let (data, model) = (version.data(), &version.model.model);
        let is_target = data.target_mask(model);
        // An autoencoder marks no feature, and predicts all.
        let has_targets = is_target.contains(&true);
        let features = data.features.iter().zip(is_target).filter(|(_, is)| *is || !has_targets);
        let features: Vec<FeatureSpec> = features.map(|(feature, _)| feature.clone()).collect();
        let loss = model.family().custom_network().map(|graph| graph.loss.clone());
        (features, loss, version.model.normalisation.clone())
    };
    (objective(first) != objective(other))
        .then(|| "their targets, the scaling of their columns or their losses differ".to_owned())
}

fn contrast(own: &DataSpec, other: &DataSpec) -> String {
    format!("the first predicts {}, and the second {}", describe(own), describe(other))
}

fn describe(data: &DataSpec) -> String {
    let LabelSpec { column, values, duration, exposure, .. } = &data.label;
    match (values, duration, exposure) {
        (LabelValues::NextToken, ..) if data.is_language_model() => "text".to_owned(),
        (LabelValues::NextToken, ..) => "its network's own targets".to_owned(),
        (LabelValues::Binary { positive, .. }, Some(duration), _) => {
            format!("the time {duration:?} until {column:?} is {positive:?}")
        }
        (LabelValues::Count { .. }, _, Some(exposure)) => {
            format!("the count {column:?} per {exposure:?}")
        }
        (LabelValues::Count { .. }, ..) => format!("the count {column:?}"),
        (LabelValues::Number { .. }, ..) => format!("the number {column:?}"),
        _ => format!("the labels in {:?}", Vec::from_iter(data.label.columns())),
    }
}
