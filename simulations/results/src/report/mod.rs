//! `report.html`, a self-contained report on a run for decision makers. It has no scripts and no external resources.
//!
//! It is rendered only from `summary.json` and `rounds.jsonl`.

mod agencies;
mod charts;
mod classification;
mod effects;
mod evaluations;
mod participation_chart;
mod privacy;
mod sections;
mod sentences;
mod statement;

use std::path::Path;

pub use charts::min_max;
use maud::{DOCTYPE, Markup, PreEscaped, html};
pub use sentences::{headline, headline_parts};
pub use statement::{statement_page, statement_sections};
use tributary_evidence::record::{self, JobLog};
use tributary_federation::error::{SimulationError, write_file};
use tributary_federation::evidence::JOB_LOG_FILE;
use tributary_model_files::card::{Fairness, calibration};
use tributary_render::SITE_STYLE;

use crate::summary::{self, Summary};

/// Name of the page in a results folder.
pub const FILE: &str = "report.html";

/// Renders the report from a results folder and writes it there.
///
/// # Errors
/// If a file is missing or malformed, or the job log does not match the summary.
pub fn write(out: &Path) -> Result<(), SimulationError> {
    let summary = Summary::read(&out.join(summary::FILE))?;
    let path = out.join(JOB_LOG_FILE);
    let job_log = record::read_self_described(&path)?;
    if job_log.head.hash != summary.record_head.hash {
        let problem = "is not the job log that summary.json was made from";
        return Err(SimulationError::evidence(path.display().to_string(), problem));
    }
    write_file(&out.join(FILE), page(&summary, &job_log).as_bytes())
}

/// Renders the report as HTML.
pub fn page(summary: &Summary, job_log: &JobLog) -> String {
    let body = html! {
        (sections::header(summary))
        main {
            (sections::figures(summary))
            (sections::learning(summary))
            (sections::description(summary))
            (sections::remarks(summary))
            @if let Some(scores) = &summary.classification {
                (agencies::section(summary))
                (classification::in_use(scores))
                (classification::classes(scores))
            }
            @if !summary.targets.is_empty() { (classification::targets(summary)) }
            @if let Some(found) = &summary.calibration { (calibration::section(found)) }
            (evaluations::section(summary))
            (effects::section(summary))
            @for part in summary.fairness.iter().flat_map(Fairness::sections) { (part) }
            @if summary.classification.is_none() { (agencies::section(summary)) }
            (sections::comparison(summary))
            (sections::participation(summary, job_log))
            (privacy::spent(summary))
            (privacy::guarantees(summary))
            (sections::time(summary))
            (sections::verification(summary))
        }
        (sections::footer(summary))
    };
    standalone_page(&format!("{}: federated training report", summary.job), &body)
}

/// Wraps `body` in a self-contained HTML page.
fn standalone_page(title: &str, body: &Markup) -> String {
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (title) }
                style { (PreEscaped(SITE_STYLE)) }
            }
            body { (body) }
        }
    };
    page.into_string()
}

#[cfg(test)]
pub(crate) mod tests;
