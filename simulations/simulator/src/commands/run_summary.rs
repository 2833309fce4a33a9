//! Prints the summary of a run, and passes the same lines on as events.

use std::path::Path;

use serde_json::json;
use tributary_arguments::Detail;
use tributary_messages::{Diagnostic, Level, events};
use tributary_results::report;
use tributary_results::summary::Summary;
use tributary_results::summary::lines::{Finding, is_detail};
use tributary_value::terminal::printable;

/// Prints the report's headline, a run's main results, and its warnings and notes.
pub(super) fn print_summary(summary: &Summary, out: &Path, detail: Detail) {
    let (lines, report) = (summary.lines(), out.join(report::FILE));
    let results = lines.iter().filter(|line| detail.verbose || !is_detail(line)).cloned();
    let shown = Vec::from_iter(report::headline_parts(summary).into_iter().chain(results));
    shown.iter().for_each(|line| println!("{line}"));
    let lines = Vec::from_iter([report::headline(summary)].into_iter().chain(lines));
    let path = report.display().to_string();
    events::emit("summary", json!({ "lines": lines, "shown": shown, "report": path }));
    let total = summary.seconds.get("total").copied().unwrap_or(0.0);
    println!(
        "rounds     {}, including any for statistics and evaluation; the whole run took {total:.1} s",
        summary.rounds
    );
    for Finding { is_warning, topic, text } in summary.findings() {
        let (level, topic) = (Level::warning_if(is_warning), json!(topic));
        let finding = Diagnostic::new(level, topic.as_str().unwrap_or_default(), printable(text));
        println!("{:<10} {}", level.name(), finding.text);
        let mut event = events::describe(&finding);
        event["topic"] = topic;
        events::emit(level.name(), event);
    }
    println!("results    {path}");
}
