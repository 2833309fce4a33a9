//! Prints the summary of a run, and passes the same lines on as events.

use std::path::Path;

use serde_json::json;
use tributary_process::events;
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
        let (level, text) = (if is_warning { "warning" } else { "note" }, printable(text));
        println!("{level:<10} {text}");
        events::emit(level, json!({ "text": text, "topic": topic }));
    }
    println!("results    {}", out.join(report::FILE).display());
}
