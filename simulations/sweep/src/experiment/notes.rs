//! The notes and warnings that follow a sweep's table of results.

use std::collections::BTreeSet;

use tributary_messages::{note, warning};

use super::file::SweepCell;
use super::results::Run;
use super::starts::SHARED_START_NOTE;

/// What a reader of the results must know if a run had a strategy.
const STRATEGY_NOTE: &str = "\nRuns with a Python strategy are not cached, and can be neither verified nor submitted. Their epsilon \
    holds only if the strategy's methods exchange nothing except through their arguments and return values. A strategy that \
    aggregates sees each agency's own update, which rules out secure aggregation.\n";

/// Shows the notes and warnings, and returns them as Markdown.
pub fn announce(runs: &[Run], cells: &[SweepCell]) -> String {
    let mut text = String::new();
    for note in BTreeSet::from_iter(cells.iter().filter_map(|own| own.source.convention_note())) {
        note!("partition_convention", "{note}").emit();
        text += &format!("\nNote: {note}.\n");
    }
    let shared_start =
        runs.iter().any(|run| run.shares_start).then(|| SHARED_START_NOTE.to_owned());
    for warning in shared_start.into_iter().chain(list_warnings(runs)) {
        warning!("run_plan", "{warning}").emit();
        text += &format!("\nWarning: {}.\n", warning.trim_end_matches('.'));
    }
    for note in BTreeSet::from_iter(runs.iter().filter_map(|run| run.module_in_python.as_ref())) {
        text += &format!("\n{note}\n");
    }
    if runs.iter().any(|run| run.epsilon.is_some() && !run.sites.is_empty()) {
        text += "\nEach agency's scores have no noise, and are outside epsilon.\n";
    }
    if runs.iter().any(|run| run.strategy.is_some()) {
        text += STRATEGY_NOTE;
    }
    text
}

/// Returns each kind of warning once, with the figures of the first run that has it.
fn list_warnings(runs: &[Run]) -> Vec<String> {
    let kind =
        |warning: &str| warning.replace(|c: char| c.is_ascii_digit() || ",.-".contains(c), "");
    let (mut seen, mut listed) = (BTreeSet::new(), Vec::new());
    for run in runs {
        for warning in run.warnings.iter().filter(|warning| seen.insert(kind(warning))) {
            let own_kind = kind(warning);
            let has_it = |other: &&Run| other.warnings.iter().any(|text| kind(text) == own_kind);
            let count = runs.iter().filter(has_it).count();
            listed.push(format!(
                "in {count} of {} runs, such as {}: {warning}",
                runs.len(),
                run.name
            ));
        }
    }
    listed
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warnings_that_differ_only_in_their_figures_are_listed_once() {
        let run = |name: &str, warnings: &[&str]| Run {
            name: name.to_owned(),
            warnings: warnings.iter().copied().map(str::to_owned).collect(),
            ..Run::default()
        };
        let runs =
            [run("a", &["9 rows are clamped"]), run("b", &["1,200 rows are clamped", "no gain"])];
        let expected =
            ["in 2 of 2 runs, such as a: 9 rows are clamped", "in 1 of 2 runs, such as b: no gain"];
        assert_eq!(list_warnings(&runs), expected);
    }
}
