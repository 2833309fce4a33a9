//! The report's sections on a classifier's automatic coding or risks and its classes, and on a network's targets.

use tributary_render::{Section, Table};
use tributary_training::scoring::classes::RiskiestTenth;
use tributary_training::scoring::network_targets::TargetScores;

use super::sentences::format_thousands;
use crate::summary::Summary;
use crate::summary::classification::Classification;
use crate::summary::targets::describe_mean;

/// Returns the section on what the predictions achieve in use: a risk model finds cases, and another classifier codes records.
pub fn in_use(scores: &Classification) -> Section {
    let alone = scores.alone.as_ref().and_then(|alone| alone.riskiest_tenth);
    scores.shared.riskiest_tenth.map_or_else(|| automation(scores), |shared| risk(shared, alone))
}

fn risk(shared: RiskiestTenth, alone: Option<RiskiestTenth>) -> Section {
    let models = [("shared", Some(shared)), ("each agency alone", alone)];
    let rows = models.into_iter().filter_map(|(name, tenth)| {
        let shares =
            [tenth?.found, tenth?.precision].map(|share| format!("{:.1} %", 100.0 * share));
        Some([name.to_owned()].into_iter().chain(shares))
    });
    let headings = ["model", "share of all cases", "share of the tenth that are cases"];
    Section::new("The riskiest tenth")
        .paragraph(format!(
            "An office that can follow up only a tenth of its records would take those with the highest predicted risk. With \
             the shared model, {shared}. A tenth chosen at random has 10 %."
        ))
        .table(Table::new_numeric("Cases in the riskiest tenth", headings).rows(rows))
}

fn automation(scores: &Classification) -> Section {
    let Classification { shared, alone, .. } = scores;
    let mut headings = vec!["confidence of at least", "coded automatically", "accuracy"];
    if alone.is_some() {
        headings.extend(["coded automatically alone", "accuracy alone"]);
    }
    let rows = shared.automation.iter().enumerate().map(|(index, point)| {
        let own = alone.as_ref().and_then(|alone| alone.automation.get(index));
        let cells = [point].into_iter().chain(own).flat_map(|point| {
            [format!("{:.1} %", 100.0 * point.share), format_score(point.accuracy)]
        });
        [format!("{:.2}", point.confidence)].into_iter().chain(cells)
    });
    Section::new("Automatic coding")
        .paragraph(
            "An office can accept the predictions whose probability reaches a chosen confidence, and send the other \
             records to people. The accuracy is that of the accepted predictions.",
        )
        .paragraphs(scores.describe_blank().map(|clause| format!("{clause}.")))
        .table(Table::new_numeric("Accuracy by confidence", headings).rows(rows))
}

/// Returns the section on macro-F1 and the scores of each class, the commonest first.
pub fn classes(scores: &Classification) -> Section {
    let Classification { shared, alone, .. } = scores;
    let mut headings = vec!["class", "test records", "precision", "recall"];
    headings.extend(alone.is_some().then_some("recall alone"));
    let mut classes = Vec::from_iter(shared.classes.iter().enumerate());
    classes.sort_by_key(|(_, class)| std::cmp::Reverse(class.records));
    let rows = classes.into_iter().map(|(index, class)| {
        let own = alone.as_ref().and_then(|alone| alone.classes.get(index));
        let figures = [class.precision, class.recall].into_iter().chain(own.map(|own| own.recall));
        [class.class.clone(), format_thousands(class.records)]
            .into_iter()
            .chain(figures.map(format_score))
    });
    let against = alone.as_ref().map(|alone| format!(", against {:.3} alone", alone.macro_f1));
    Section::new("Classes")
        .paragraph(format!(
            "The shared model's macro-F1, in which rare and common classes count equally, is {:.3}{}. Precision is the \
             share of a class's predictions that are right, and recall the share of its records that are found.",
            shared.macro_f1,
            against.unwrap_or_default()
        ))
        .paragraphs(scores.describe_unlisted().map(|clause| format!("{clause}.")))
        .table(Table::new_numeric("Recall by class", headings).rows(rows))
}

/// Returns the section on each of several targets or tasks.
pub fn targets(summary: &Summary) -> Section {
    type Score = fn(&TargetScores) -> Option<f64>;
    let mut scores: Vec<(&str, Score)> = vec![
        ("test loss", |target| target.loss),
        ("test AUC", |target| target.auc),
        ("test accuracy", |target| target.accuracy),
        ("pooled, no privacy", |target| target.pooled),
    ];
    scores.retain(|(_, score)| summary.targets.iter().any(|target| score(target).is_some()));
    let mut headings = vec!["target", "training labels", "test labels"];
    headings.extend(scores.iter().map(|(heading, _)| *heading));
    let rows = summary.targets.iter().map(|target| {
        let labels = target.labels.map(format_thousands).unwrap_or_default();
        [target.name.clone(), labels, format_thousands(target.test_labels)]
            .into_iter()
            .chain(scores.iter().map(|(_, score)| format_score(score(target))))
    });
    let explanation = match describe_mean(summary) {
        Some(mean) => format!(
            "Each task is scored on the test records that have its label, and an AUC needs both positive and negative \
             ones. Elsewhere in this report, the {} is {mean}.",
            summary.metric_name()
        ),
        None => "A target's loss is the network's own loss when all other targets are missing. A target has an AUC if its \
             labels are 0 and 1, and the loss compares them with one output."
            .to_owned(),
    };
    Section::new("Targets")
        .paragraph(explanation)
        .table(Table::new_numeric("Scores by target", headings).rows(rows))
}

fn format_score(score: Option<f64>) -> String {
    score.map(|score| format!("{score:.3}")).unwrap_or_default()
}
