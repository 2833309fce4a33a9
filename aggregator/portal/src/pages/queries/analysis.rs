//! Renders the result of a statistical analysis as tables and a plot, and as CSV, JSON and SVG downloads.

use maud::{Markup, html};
use tributary_analysis_client::{AnalysisOutput, Outcome, Report};
use tributary_render::message;
use tributary_sql::show;

use crate::content::answers::LoadedAnswer;

/// The downloads of a result, as file name and link label.
const FILES: [(&str, &str); 3] =
    [("result.csv", "CSV"), ("result.json", "JSON"), (PLOT, "Plot (SVG)")];

const PLOT: &str = "plot.svg";

/// Whether a result can have a file of this name.
pub fn is_file(name: &str) -> bool {
    FILES.iter().any(|(file, _)| *file == name)
}

/// Returns a file's media type and text, or `None` if this result has no such file.
pub fn file(
    loaded: &LoadedAnswer,
    outcome: &Outcome,
    name: &str,
) -> Option<(&'static str, String)> {
    let mut report =
        loaded.report.as_ref()?.as_ref().ok()?.clone().with_cautions(loaded.warnings.clone());
    loaded.coverage.add_to_json(&mut report.json);
    match name {
        "result.csv" => Some(("text/csv; charset=utf-8", show::csv_rows(&report.csv))),
        "result.json" => {
            let (agencies, job) =
                (outcome.context.agencies.clone(), Some(loaded.verified.job.clone()));
            let finished =
                AnalysisOutput { report, agencies, cost: loaded.cost, job, footer: String::new() };
            Some(("application/json", format!("{:#}\n", finished.to_json())))
        }
        PLOT => report.figure.map(|figure| ("image/svg+xml", figure.svg)),
        _ => None,
    }
}

/// Returns two pieces of markup: the result (warnings, plot and tables), and the download links.
pub fn result(job: &str, report: &anyhow::Result<Report>, outcome: &Outcome) -> (Markup, Markup) {
    let report = match report {
        Ok(report) => report,
        Err(error) => {
            // Rows that were left out may be the reason why there is no result.
            let warnings = outcome.row_account.iter().flat_map(|account| account.warnings());
            let problems = html! {
                p.problem { "No result can be computed from the sums: " (message(&format!("{error:#}"))) }
                @for warning in warnings { p.problem { (message(&warning)) } }
            };
            return (problems, html! {});
        }
    };
    let figures = html! {
        @for warning in &report.warnings { p.problem { (message(warning)) } }
        // The plot needs no escaping here: Tributary generates the SVG, and escapes the text that comes from the
        // researcher and from dataset cards.
        @if let Some(figure) = &report.figure { figure { (maud::PreEscaped(&figure.svg)) } }
        @for section in &report.sections { (section.for_page()) }
        @for line in report.closing_lines() { p { (message(&line)) } }
    };
    let files = FILES.iter().filter(|(name, _)| *name != PLOT || report.figure.is_some());
    let links = html! {
        p.actions {
            span { "Download:" }
            @for (name, label) in files { a href={ "/answers/" (job) "/" (name) } { (label) } }
        }
    };
    (figures, links)
}
