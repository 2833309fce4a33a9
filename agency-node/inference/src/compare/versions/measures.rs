//! Chooses the scores in which versions are comparable, and finds each version's paired difference from the first.

use tributary_training::Evaluation;
use tributary_training::scoring::gain::Gain;
use tributary_training::scoring::parts::Scores;

use super::Version;
use super::targets::{CommonTask, common_tasks};
use crate::compare::metric;

/// The scores of all versions in one metric.
#[derive(Debug)]
pub(super) struct Measure {
    pub metric: &'static str,
    /// The task, unless the score covers all that the versions share.
    pub task: Option<String>,
    /// The task's target, if no test record has a label for it.
    pub unlabelled_target: Option<String>,
    /// 1 if a higher score is better, and otherwise -1.
    pub sign: f64,
    /// One for each version.
    pub scores: Vec<Option<f64>>,
    /// By how much each version after the first is better than the first.
    pub gains: Vec<Option<Gain>>,
}

/// Returns the measures, the main one first. `scores` has one entry for each version.
pub(super) fn list(
    versions: &[Version<'_>],
    scores: &[Scores],
    warnings: &mut Vec<String>,
) -> Vec<Measure> {
    let Some(first) = versions.first() else { return Vec::new() };
    let data = first.data();
    if !data.label.targets().is_empty() {
        return list_for_classifiers(versions, scores, warnings);
    }
    let mut measures = vec![Measure {
        metric: metric::name(data),
        task: None,
        unlabelled_target: None,
        sign: if data.has_label() { 1.0 } else { -1.0 },
        scores: scores.iter().map(|own| metric::score(data, own)).collect(),
        gains: scores[1..].iter().map(|own| metric::gain(data, own, &scores[0])).collect(),
    }];
    // The likelihood of a time depends on the kind of model and on its intervals.
    let has_one_likelihood = data.label.duration.is_none()
        || versions.iter().all(|version| version.model.model == first.model.model);
    if has_one_likelihood && !data.targets_are_features() {
        measures.push(Measure::of_loss(scores));
    }
    if data.label.is_number() {
        measures
            .push(Measure::new("absolute error", -1.0, scores, |all| Some(all.errors?.absolute)));
    }
    measures
}

fn list_for_classifiers(
    versions: &[Version<'_>],
    scores: &[Scores],
    warnings: &mut Vec<String>,
) -> Vec<Measure> {
    let tasks = common_tasks(versions.iter().map(Version::data));
    // A model with a single label has its scores at the top level.
    let select = |task: &CommonTask, version: usize| {
        let own = &scores[version];
        let Scores { whole, parts, .. } = own.tasks.get(task.indices[version]).unwrap_or(own);
        Scores { whole: *whole, parts: parts.clone(), ..Scores::default() }
    };
    let mean = |(version, own): (usize, &Scores)| {
        let tasks = tasks.iter().map(|task| select(task, version)).collect();
        let all = Scores { whole: own.whole, parts: own.parts.clone(), tasks, ..Scores::default() };
        all.mean_of_tasks(|_| true)
    };
    let means: Vec<Scores> = scores.iter().enumerate().map(mean).collect();
    let mut measures = vec![Measure::of_labels(tasks.iter().any(|task| task.is_yes_or_no), &means)];
    match tasks.iter().find(|task| !task.has_same_classes) {
        None => measures.push(Measure::of_loss(&means)),
        Some(task) => warnings.push(format!(
            "The versions list different classes of {:?}, so their losses are not comparable. A class that a version lacks \
             counts as its error.",
            task.name
        )),
    }
    let count = |version: &Version<'_>| {
        version.data().predicted_tasks().into_iter().filter(|is_predicted| *is_predicted).count()
    };
    for version in versions.iter().filter(|version| count(version) > tasks.len()) {
        warnings.push(format!(
            "Only {} of the {} tasks of {} are compared, because another version lacks the rest.",
            tasks.len(),
            count(version),
            version.name
        ));
    }
    for task in tasks.iter().filter(|_| tasks.len() > 1) {
        let own: Vec<Scores> = (0..scores.len()).map(|version| select(task, version)).collect();
        let measure = Measure::of_labels(task.is_yes_or_no, &own);
        let is_unlabelled = own.iter().all(|scores| scores.whole.records == 0);
        let unlabelled_target = is_unlabelled.then(|| task.target.clone());
        measures.push(Measure { task: Some(task.name.clone()), unlabelled_target, ..measure });
    }
    measures
}

impl Measure {
    fn new(
        metric: &'static str,
        sign: f64,
        all: &[Scores],
        score: fn(&Evaluation) -> Option<f64>,
    ) -> Self {
        let gain = |own| Gain::measure(own, &all[0], |part| Some(sign * score(part)?));
        let finite = |own: &Scores| score(&own.whole).filter(|value| value.is_finite());
        let (scores, gains) =
            (all.iter().map(finite).collect(), all[1..].iter().map(gain).collect());
        Self { metric, task: None, unlabelled_target: None, sign, scores, gains }
    }

    fn of_loss(all: &[Scores]) -> Self {
        Self::new("loss", -1.0, all, |scores| scores.log_loss)
    }

    fn of_labels(has_auc: bool, all: &[Scores]) -> Self {
        if has_auc {
            Self::new("AUC", 1.0, all, |scores| scores.auc)
        } else {
            Self::new("accuracy", 1.0, all, |scores| scores.accuracy)
        }
    }

    /// Returns a gain as the difference of the scores, with its interval.
    pub fn to_difference(&self, gain: &Gain) -> (f64, Option<[f64; 2]>) {
        // Adding zero turns a negative zero into zero.
        let convert = |value: f64| self.sign * value + 0.0;
        let interval = gain.interval.map(|limits| limits.map(convert));
        (convert(gain.value), interval.map(|[one, other]| [one.min(other), one.max(other)]))
    }
}
