//! Warns of the cells of a target that a job cannot use as they were meant: unlisted classes and codes, and unreadable lists.
//!
//! Each is measured against that target's labels, because most rows may belong to agencies that lack the target. Stored model cards
//! are verified against these texts, so they change only with the manifest version.

use tributary_analysis_rounds::account::{Change, Counted, Entry, Omission, RowAccount};
use tributary_value::number::format_thousands;

use super::RowChecks;
use crate::spec::{BoundsFrom, printable};

/// Something that is wrong with a target's cells.
struct CellProblem {
    change: Change,
    /// Whether such a cell is a missing label. Otherwise it is among the target's labels.
    loses_label: bool,
    /// The share of the target's cells with a value from which it causes a warning.
    min_share: f64,
    /// What the cells have, what becomes of them, and the remedy.
    description: &'static str,
}

const OF_CLASSES: &[CellProblem] = &[CellProblem {
    change: Change::Unlisted,
    loses_label: true,
    min_share: 0.05,
    description: "a value that is not listed. Such a cell is a missing label. Train a new model that lists the value, or declare \
        it as missing in the dataset card.",
}];

const OF_CODES: &[CellProblem] = &[
    CellProblem {
        change: Change::Unlisted,
        loses_label: false,
        // A job may learn only some codes. One of three equal agencies with another coding system reaches this share if half
        // of its cells list a code.
        min_share: 0.15,
        description: "only codes that the model does not list. Such a cell counts as \"no\" for every listed code. That is right \
            if these are other codes. If they are another spelling or coding system, translate them in the agency's mapping.",
    },
    CellProblem {
        change: Change::Unparsable,
        loses_label: true,
        min_share: 0.01,
        description: "a list that cannot be read, or a code that the dataset card does not allow. Such a cell is a missing \
            label. Correct the cells, or translate them in the agency's mapping.",
    },
];

impl RowChecks<'_> {
    /// Returns the warnings about the cells of several targets. `labels` has each target's number of labels, in the account's
    /// unit. Without it, any such cell causes a warning.
    #[must_use]
    pub fn target_cell_warnings(
        &self,
        account: &RowAccount,
        labels: Option<&[f64]>,
    ) -> Vec<String> {
        self.warn_about_cells(account, labels, |_| true)
    }

    /// Returns those of [`Self::target_cell_warnings`] that are about lost labels. Other codes than the job's may be right.
    pub(super) fn lost_label_warnings(&self, account: &RowAccount, labels: &[f64]) -> Vec<String> {
        let is_drafted = self.0.bounds_from == BoundsFrom::Table;
        self.warn_about_cells(account, Some(labels), |problem| {
            problem.loses_label && !(is_drafted && problem.change == Change::Unlisted)
        })
    }

    fn warn_about_cells(
        &self,
        account: &RowAccount,
        labels: Option<&[f64]>,
        is_wanted: impl Fn(&&CellProblem) -> bool,
    ) -> Vec<String> {
        let (targets, mut warnings) = (self.0.label.targets(), Vec::new());
        for (index, target) in targets.iter().enumerate().filter(|_| self.0.label.has_targets()) {
            let labels = labels.and_then(|labels| labels.get(index)).copied();
            let problems = if target.codes.is_empty() { OF_CLASSES } else { OF_CODES };
            let warn = |problem: &CellProblem| problem.warning(account, &target.column, labels);
            warnings.extend(problems.iter().filter(&is_wanted).filter_map(warn));
        }
        warnings
    }

    /// Sets the changes that [`Self::target_cell_warnings`] covers to zero, so that the account does not warn of them too. Their
    /// entries stay, because the number of entries decides which others stand out from the noise.
    pub(super) fn mute_target_changes(&self, account: &mut RowAccount) {
        let is_target = |column: &String| self.0.label.has_targets() && self.0.label.reads(column);
        for entry in &mut account.changed {
            if entry.column.as_ref().is_some_and(is_target) {
                entry.rows.count = 0.0;
            }
        }
    }
}

impl CellProblem {
    fn warning(&self, account: &RowAccount, column: &str, labels: Option<f64>) -> Option<String> {
        let mut cells = count_detected(account, &account.changed, self.change, column);
        let mut of_others = labels.map(|labels| (labels - cells).max(0.0));
        if self.loses_label {
            cells += count_detected(account, &account.left_out, Omission::UnusableLabel, column);
            of_others = labels.map(|labels| labels.max(0.0));
        }
        let share = of_others.map(|others| cells / (cells + others));
        if cells <= 0.0 || share.is_some_and(|share| share < self.min_share) {
            return None;
        }
        let count = format_thousands(cells.round() as u64);
        let about = if account.is_exact() { "" } else { "about " };
        let unit = if account.unit == Counted::Persons { ", counted in persons" } else { "" };
        let percent = share.map(|share| format!(" ({:.0} %)", 100.0 * share)).unwrap_or_default();
        let verb = if count == "1" { "has" } else { "have" };
        Some(format!(
            "Of the cells of {} that are not empty{unit}, {about}{count}{percent} {verb} {}",
            printable(column),
            self.description,
        ))
    }
}

/// Returns the rows of an entry, or 0 if noise explains them.
fn count_detected<Reason: PartialEq>(
    account: &RowAccount,
    entries: &[Entry<Reason>],
    reason: Reason,
    column: &str,
) -> f64 {
    let is_wanted =
        |entry: &&Entry<Reason>| entry.reason == reason && entry.column.as_deref() == Some(column);
    let entry = entries.iter().find(is_wanted).filter(|entry| account.is_detected(entry.rows));
    entry.map_or(0.0, |entry| entry.rows.count)
}

#[cfg(test)]
mod tests {
    use tributary_analysis_rounds::account::Omission;

    use super::Change;
    use crate::plan::tests::{JOB, job};
    use crate::spec::{LabelSpec, PrivacyMode, RowCause, RowOutcome, TargetSpec};
    use crate::{DeclaredCounts, ModelState, Plan, Version};

    /// Returns the warnings of a job whose only target has 12,000 labels, and whose rows have these outcomes.
    fn warnings(version: Version, rows: &[(RowOutcome, f64)]) -> String {
        let job = job(&JOB.replace("[data]", "[data]\nrow_account = true"));
        let mut spec = job.spec().clone();
        spec.privacy.mode = PrivacyMode::None;
        (spec.privacy.epsilon, spec.privacy.noise_multiplier) = (None, None);
        let codes = vec!["R50".to_owned(), "R21".to_owned()];
        let target = TargetSpec { column: "symptoms".into(), codes, ..TargetSpec::default() };
        spec.data.label = LabelSpec::several(vec![target]);
        let plan = Plan::derive(&spec, &[10_000; 5], version.into(), false, [0; 32]).unwrap();
        let (operation, counts) = plan.row_count_plan().unwrap();
        let mut sum = vec![0; counts.count_len()];
        for (outcome, rows) in rows {
            let at = outcome.position_in(&counts.outcomes).unwrap();
            sum[at] = (rows * counts.account_weight * operation.scale()) as i64;
        }
        sum[counts.count_len() - 1] =
            (12_000.0 * counts.target_weight() * operation.scale()) as i64;
        let state = ModelState { row_counts: Some(sum), ..job.initial_state() };
        plan.row_warnings(&spec, &state, DeclaredCounts::Exact).join("\n")
    }

    #[test]
    fn unlisted_codes_are_measured_against_the_labels_of_their_target() {
        let unlisted = RowOutcome::changed(Change::Unlisted, RowCause::Target(0));
        let with =
            |version, cells| warnings(version, &[(RowOutcome::USED, 40_000.0), (unlisted, cells)]);
        let warning = with(Version::new(18).unwrap(), 3000.0);
        assert!(warning.contains("(25 %)") && warning.contains("counts as \"no\""), "{warning}");
        assert_eq!(
            [with(Version::new(18).unwrap(), 1200.0), with(Version::new(17).unwrap(), 3000.0)],
            ["", ""]
        );
        assert!(with(Version::new(17).unwrap(), 45_000.0).contains("in a list of codes, ignored"));
        assert_eq!(with(Version::new(18).unwrap(), 45_000.0).lines().count(), 1);
    }

    #[test]
    fn unreadable_lists_and_rows_without_a_label_have_their_own_warnings() {
        let rows = [
            (RowOutcome::USED, 12_000.0),
            (RowOutcome::NO_LABEL, 5000.0),
            (RowOutcome::left_out(Omission::UnusableLabel, RowCause::Target(0)), 3000.0),
        ];
        let text = warnings(Version::new(18).unwrap(), &rows);
        assert!(text.contains("(25 %) were left out, because they have no label"), "{text}");
        assert!(text.contains("(20 %) have a list that cannot be read"), "{text}");
    }
}
