//! Decides whether the statistics round shows that a job would cut most of its answers. It reads only the noisy total over
//! all agencies.

use tributary_analysis_rounds::account::{Change, Fate};

use crate::model::state::ModelState;
use crate::operation::Operation;
use crate::plan::Plan;
use crate::spec::{JobSpec, RowCause, RowOutcome};

/// Noise alone lifts the count of cut answers above this many standard deviations in about 1 of 30,000 jobs.
const MIN_DEVIATIONS: f64 = 4.0;

impl Plan {
    /// Returns a clause about the cut answers, if `state` directly follows the statistics round of a private training job,
    /// and that round shows that most answers are cut.
    #[must_use]
    pub fn describe_cut_answers(&self, spec: &JobSpec, state: &ModelState) -> Option<String> {
        let has_just_counted =
            self.operation(state.completed.checked_sub(1)?)?.operation == Operation::Statistics;
        let share = self
            .share_of_cut_answers(spec, state)
            .filter(|_| has_just_counted && !spec.only_evaluates())?;
        Some(format!(
            "by the noisy count, the context of {} tokens would cut up to {:.0} % of the answers. Only that count has been \
             charged to the privacy budget",
            spec.data.text.as_ref()?.context,
            100.0 * share
        ))
    }

    /// Returns the warning that most answers were cut.
    pub(super) fn cut_answers_warning(&self, spec: &JobSpec, state: &ModelState) -> Option<String> {
        let share = self.share_of_cut_answers(spec, state)?;
        Some(format!(
            "In all, up to {:.0} % of the answers were cut. The counts by column include only half of each row whose prompt and \
             answer were both cut.",
            100.0 * share
        ))
    }

    fn share_of_cut_answers(&self, spec: &JobSpec, state: &ModelState) -> Option<f64> {
        let has_answers = spec.data.is_language_model() && !spec.data.has_documents();
        if !has_answers
            || !spec.privacy.mode.is_private()
            || !self.main().version.totals_cut_answers()
        {
            return None;
        }
        let (counts, noise) = self.decode_row_counts(state)?;
        cut_share(&self.row_count_plan()?.1.outcomes, &counts, noise)
    }
}

/// Returns the share of the used rows whose answer is cut, if it exceeds a half and noise does not explain it.
///
/// A row divides its weight among its changes, so one whose prompt is also cut adds only a half to the cut answers. The other
/// changes are therefore attributed to the same rows as far as possible. If they belong to other rows, the result is too high,
/// but never above the share of changed rows.
fn cut_share(outcomes: &[RowOutcome], counts: &[f64], noise: f64) -> Option<f64> {
    let (mut cut, mut other_changes, mut unchanged) = (0.0_f64, 0.0, 0.0);
    for (outcome, count) in outcomes.iter().zip(counts) {
        let count = count.max(0.0);
        match outcome.fate {
            _ if *outcome == RowOutcome::changed(Change::Cut, RowCause::Text) => cut += count,
            Fate::Changed(_) => other_changes += count,
            Fate::Used => unchanged += count,
            Fate::LeftOut(_) => {}
        }
    }
    let share = (cut + cut.min(other_changes)) / (cut + other_changes + unchanged);
    (cut > MIN_DEVIATIONS * noise && share > 0.5).then_some(share)
}

#[cfg(test)]
mod tests {
    use tributary_analysis_rounds::account::Omission;

    use super::*;

    #[test]
    fn a_row_counts_fully_although_its_prompt_is_cut_too() {
        let outcomes = [
            RowOutcome::USED,
            RowOutcome::changed(Change::Cut, RowCause::Text),
            RowOutcome::changed(Change::Cut, RowCause::Prompt),
            RowOutcome::left_out(Omission::Missing, RowCause::Text),
        ];
        for (counts, expected) in [
            ([-8.0, 490.0, 510.0, 0.0], Some(0.98)),
            ([400.0, 300.0, 300.0, 0.0], Some(0.6)),
            ([400.0, 600.0, 0.0, 5000.0], Some(0.6)),
            ([600.0, 200.0, 200.0, 0.0], None),
            ([600.0, 400.0, 0.0, 0.0], None),
            ([0.0, 50.0, 950.0, 0.0], None),
            ([5.0, 30.0, 0.0, 0.0], None),
            ([0.0; 4], None),
        ] {
            assert_eq!(cut_share(&outcomes, &counts, 10.0), expected, "{counts:?}");
        }
    }
}
