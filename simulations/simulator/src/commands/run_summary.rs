//! Prints the summary of a run, and passes the same lines on as events.

use std::path::Path;

use serde_json::json;
use tributary_messages::{Diagnostic, Level, events};
use tributary_results::report;
use tributary_results::summary::Summary;
use tributary_results::summary::lines::Finding;
use tributary_value::terminal::printable;

/// Prints the report's headline, a run's main results, and its warnings and notes.
pub(super) fn print_summary(summary: &Summary, out: &Path) {
    let lines: Vec<String> =
        [report::headline(summary)].into_iter().chain(summary.lines()).collect();
    lines.iter().for_each(|line| println!("{line}"));
    events::emit("summary", json!({ "lines": lines }));
    let total = summary.seconds.get("total").copied().unwrap_or(0.0);
    println!(
        "rounds     {} in {total:.1} s overall, including any statistics and evaluation rounds",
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
    println!("results    {}", out.join(report::FILE).display());
}
