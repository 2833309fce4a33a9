//! The report's table of agencies, with what each gains from the federation.

use maud::{Markup, html};
use tributary_render::Column::{self, Number, Text};
use tributary_render::{nowrap, table};

use super::sentences::{format_gain, format_thousands};
use crate::summary::Summary;
use crate::summary::sites::Site;

/// Renders a table with one row per agency. A column is omitted if it is empty.
pub fn section(summary: &Summary) -> Markup {
    let metric = summary.metric_name();
    let headings =
        [format!("{metric} of the shared model"), format!("single-agency test {metric}")];
    let has_own_rows = summary.sites.is_some();
    let site = |agency: &str| summary.site_results().iter().find(|site| site.agency == agency);
    let alone = |agency: &str| {
        if has_own_rows { site(agency)?.alone } else { summary.silo_quality().get(agency).copied() }
    };
    let gain = |agency: &str| {
        let shared = if has_own_rows { site(agency)?.shared? } else { summary.quality() };
        Some(format_gain(summary, shared, alone(agency)?))
    };
    let interval = |agency: &str| {
        let [low, high] = summary.gains.get(agency)?.interval?;
        Some(format!("{low:+.3} to {high:+.3}"))
    };
    let has_classes = summary.calibration.as_ref().is_some_and(|found| found.means.len() > 1);
    // Among many classes, the largest gap is mostly chance.
    let shows_means = !has_classes || !summary.miscalibrated_sites().is_empty();
    let means = |agency: &str| summary.site_means(site(agency)?).filter(|_| shows_means);
    let outcome = |site: &Site| Some(site.mean.as_ref().filter(|_| shows_means)?.outcome.clone());
    let model = |agency: &str| alone(agency).and(summary.silo_models.get(agency));
    let cells = |cell: &dyn Fn(&str) -> Option<String>| -> Vec<Option<String>> {
        summary.agencies.iter().map(|agency| cell(agency)).collect()
    };
    let scores = |agency: &str| {
        let all = summary.classification.as_ref().filter(|_| summary.test_auc.is_none())?;
        all.agencies.iter().find(|scores| scores.agency == agency)
    };
    let three_decimals = |value: f64| format!("{value:.3}");
    let rounds =
        |agency: &str| format!("{} of {}", summary.rounds_survived(agency), summary.rounds);
    let columns: [(Column<'_>, Vec<Option<String>>); 17] = [
        (Text("agency"), cells(&|agency| Some(agency.to_owned()))),
        (
            Number("declared records"),
            cells(&|agency| summary.declared_records.get(agency).copied().map(format_thousands)),
        ),
        (
            Number("own test records"),
            cells(&|agency| Some(format_thousands(site(agency)?.test_records))),
        ),
        (
            Number("base perplexity"),
            cells(&|agency| site(agency)?.base_perplexity.map(three_decimals)),
        ),
        (
            Number("shared perplexity"),
            cells(&|agency| site(agency)?.shared_perplexity.map(three_decimals)),
        ),
        (
            Number("shared ÷ base"),
            cells(&|agency| site(agency)?.ratio_to_base().map(three_decimals)),
        ),
        (Number(&headings[0]), cells(&|agency| site(agency)?.shared.map(three_decimals))),
        (Text("best local model"), cells(&|agency| Some(model(agency)?.best.clone()))),
        (Number(&headings[1]), cells(&|agency| alone(agency).map(three_decimals))),
        (Number("gain from federation"), cells(&gain)),
        (Number("its 95 % interval"), cells(&interval)),
        (
            Number("macro-F1 shared"),
            cells(&|agency| Some(three_decimals(scores(agency)?.shared.macro_f1))),
        ),
        (
            Number("macro-F1 alone"),
            cells(&|agency| Some(three_decimals(scores(agency)?.alone?.macro_f1))),
        ),
        (
            Text("class with the largest gap"),
            cells(&|agency| outcome(site(agency)?).filter(|_| has_classes)),
        ),
        (Number("mean predicted"), cells(&|agency| means(agency).map(|[predicted, _]| predicted))),
        (Number("mean observed"), cells(&|agency| means(agency).map(|[_, observed]| observed))),
        (Number("rounds contributed"), cells(&|agency| Some(rounds(agency)))),
    ];
    let (columns, cells): (Vec<_>, Vec<_>) =
        columns.into_iter().filter(|(_, cells)| cells.iter().any(Option::is_some)).unzip();
    let row = |index: usize| -> Vec<Markup> {
        let cells = cells.iter().map(|column| column.get(index).cloned().flatten());
        let mut texts = cells.map(Option::unwrap_or_default);
        let agency = texts.next().map(|name| nowrap(name.as_str()));
        agency.into_iter().chain(texts.map(|text| html! { (text) })).collect()
    };
    let rows: Vec<Vec<Markup>> = (0..summary.agencies.len()).map(row).collect();
    html! {
        section id="agencies" {
            h2 { "The agencies" }
            @if has_own_rows {
                p.note {
                    "Both models are scored on each agency's own test records. The headline counts a gain or a loss only \
                     if its interval excludes zero."
                }
            } @else if !summary.silo_quality().is_empty() {
                p.note {
                    "All models are scored on the common test table. If the agencies differ, that is not what each of \
                     them gains: split by a site column, or give each agency a test.csv of its own."
                }
            }
            (table("The agencies", &columns, &rows))
        }
    }
}
