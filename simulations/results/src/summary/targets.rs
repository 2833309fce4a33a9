//! The summary's lines on each of several targets or tasks.

use tributary_training::scoring::network_targets::TargetScores;
use tributary_value::number::format_thousands;
use tributary_value::terminal::printable;

use super::Summary;
use super::lines::format_score;

/// Number of targets that the terminal shows. The report has all of them.
const MAX_LISTED_TARGETS: usize = 8;

/// Says over which tasks the main metric is a mean, if the job has several targets.
pub(crate) fn describe_mean(summary: &Summary) -> Option<String> {
    summary.averages_tasks().then_some(())?;
    let count = |metric: fn(&TargetScores) -> Option<f64>| {
        summary.targets.iter().filter_map(metric).count()
    };
    let (aucs, accuracies) = (count(|task| task.auc), count(|task| task.accuracy));
    let scored = if aucs > 0 { aucs } else { accuracies };
    let others = summary.test_accuracy.filter(|_| aucs > 0).map(|accuracy| {
        format!("; the {accuracies} with several classes have a mean accuracy of {accuracy:.4}")
    });
    let all = summary.targets.len();
    let metric = summary.metric_name();
    Some(format!(
        "this {metric} is the mean over {scored} of {all} tasks{}",
        others.unwrap_or_default()
    ))
}

/// Returns a line for each of the first targets.
pub(super) fn lines(targets: &[TargetScores]) -> Vec<String> {
    let mut texts = Vec::from_iter(targets.iter().take(MAX_LISTED_TARGETS).map(describe));
    if targets.len() > MAX_LISTED_TARGETS {
        let aucs = Vec::from_iter(targets.iter().filter_map(|target| target.auc));
        let mean = (!aucs.is_empty()).then(|| {
            let mean = aucs.iter().sum::<f64>() / aucs.len() as f64;
            format!("; the mean AUC of {} of them is {mean:.4}", aucs.len())
        });
        let (count, mean) = (targets.len(), mean.unwrap_or_default());
        texts.push(format!("the report has all {count} targets{mean}"));
    }
    let labels = ["targets"].into_iter().chain(std::iter::repeat(""));
    labels.zip(texts).map(|(label, text)| format!("{label:<10} {text}")).collect()
}

fn describe(target: &TargetScores) -> String {
    let parts = [
        target.auc.map(|auc| format!("test AUC {auc:.4}")),
        target.accuracy.map(|accuracy| format!("test accuracy {accuracy:.4}")),
        target.pooled.map(|pooled| format!("{pooled:.4} pooled")),
        target.loss.map(|loss| format!("test loss {}", format_score(loss))),
        target.labels.map(|labels| format!("{} training labels", format_thousands(labels))),
        Some(format!("{} test labels", format_thousands(target.test_labels))),
    ];
    let parts = Vec::from_iter(parts.into_iter().flatten());
    format!("{}: {}", printable(&target.name), parts.join(", "))
}
