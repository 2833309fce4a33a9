//! The budget and the policy that `tributary node setup` proposes for a dataset, and what they mean.
//!
//! A proposal follows from the codebook and the roster, which both come from the central team. It is therefore only the
//! default of a prompt, or advice to a script, and takes no effect unless the agency confirms it or passes its options.

use anyhow::ensure;
use tributary_catalogue::Purpose;
use tributary_dp::gaussian_membership_accuracy;
use tributary_messages::note;

use super::options::Answers;
use crate::budget_ledger::ProtectedUnit;
use crate::commands::dataset::add::{self, DEFAULT_DELTA, DEFAULT_EPSILON};
use crate::commands::policy::models::JOB_EPSILON;
use crate::commands::policy::preset::Preset;

/// The fewest agencies in any sum.
pub(super) const MIN_AGENCIES: u16 = 3;

/// A budget for two jobs at [`JOB_EPSILON`], such as two stages, and for evaluations.
const TEXTS_EPSILON: f64 = 14.0;

/// A budget for one job at [`JOB_EPSILON`], and for evaluations.
const PICTURES_EPSILON: f64 = 10.0;

/// The proposed settings for one dataset.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Proposal {
    pub(super) purpose: Purpose,
    /// The number of enrolled and invited agencies, if it is known.
    pub(super) agencies: Option<usize>,
}

impl Proposal {
    pub(super) fn is_for_models(self) -> bool {
        self.purpose != Purpose::Table
    }

    pub(super) fn preset(self) -> Preset {
        if self.is_for_models() { Preset::Models } else { Preset::Standard }
    }

    pub(super) fn epsilon_limit(self) -> f64 {
        match self.purpose {
            Purpose::Table => DEFAULT_EPSILON,
            Purpose::Texts => TEXTS_EPSILON,
            Purpose::Pictures => PICTURES_EPSILON,
        }
    }

    /// Returns the fewest agencies in a sum, if the federation is too small for the preset's number.
    pub(super) fn min_survivors(self) -> Option<u16> {
        let agencies = u16::try_from(self.agencies?).ok().filter(|_| self.is_for_models())?;
        (MIN_AGENCIES..self.preset().min_survivors()).contains(&agencies).then_some(agencies)
    }

    /// Says what a budget pays for.
    pub(super) fn describe_capacity(self, epsilon: f64) -> String {
        let Ok(limit) = add::budget_limit(epsilon, DEFAULT_DELTA) else { return String::new() };
        if !self.is_for_models() {
            return limit.describe_capacity();
        }
        let per_job = Preset::Models.epsilon_per_job(epsilon);
        let share = limit.share_of_epsilon(per_job);
        let jobs = (1.0 / share).floor().max(1.0);
        let evaluations = ((1.0 - jobs * share) / limit.share_of_epsilon(1.0)).max(0.0) as u64;
        let rest = match evaluations {
            0 | 1 => String::new(),
            _ => format!(", and then about {evaluations} evaluations at epsilon 1"),
        };
        let noun = if jobs > 1.0 { "jobs" } else { "job" };
        format!("{jobs} {noun} on a pretrained model at epsilon {per_job}{rest}")
    }

    /// Explains a budget in plain words, one sentence to a line.
    pub(super) fn explain_budget(self, epsilon: f64, unit: ProtectedUnit) -> Vec<String> {
        let mut lines = vec![format!("It pays for {}.", self.describe_capacity(epsilon))];
        let guesses = |epsilon| {
            gaussian_membership_accuracy(epsilon, DEFAULT_DELTA).map(|share| (100.0 * share).ceil())
        };
        if self.is_for_models()
            && let Some((one, all)) = guesses(epsilon.min(JOB_EPSILON)).zip(guesses(epsilon))
        {
            lines.push(format!(
                "If a {unit} is as likely to be in the data as not, the best guess is right at most about {one} times \
                 in 100 after one such job, and {all} times after the whole budget, against 50 by chance."
            ));
            lines.push(format!(
                "The budget for tables, {DEFAULT_EPSILON}, protects more. What many {unit}s have in common is not \
                 hidden."
            ));
        }
        lines
    }

    /// Returns the advice that tells a script how to accept the proposal for a dataset of texts or pictures.
    pub(super) fn advice(self, dataset: &str) -> String {
        let (content, epsilon) = (
            if self.purpose == Purpose::Texts { "texts" } else { "pictures" },
            self.epsilon_limit(),
        );
        let survivors = self.min_survivors().map(|count| format!(" --min-survivors {count}"));
        format!(
            "{dataset} holds {content}. To admit jobs on pretrained models, the set-up proposes `--preset models \
             --epsilon-limit {epsilon}{}`. That budget can never be raised. {}",
            survivors.unwrap_or_default(),
            self.explain_budget(epsilon, ProtectedUnit::Record).join(" ")
        )
    }

    /// Tells a script what its options mean for a new dataset of texts or pictures. Fails if it admits models but leaves
    /// the budget to the default for tables, which could not be corrected.
    pub(super) fn check_script(
        self,
        dataset: &str,
        answers: &Answers,
        unit: ProtectedUnit,
    ) -> anyhow::Result<()> {
        if !self.is_for_models() {
            return Ok(());
        }
        if answers.preset != Some(Preset::Models) {
            note!("budget_proposal", "{}", self.advice(dataset)).emit();
        } else if answers.shares_budget_with.is_none() {
            ensure!(
                answers.epsilon_limit.is_some(),
                "give --epsilon-limit; the dataset was not registered. {}",
                self.advice(dataset)
            );
        }
        if let Some(epsilon) =
            answers.epsilon_limit.filter(|_| answers.preset == Some(Preset::Models))
        {
            let meaning = self.explain_budget(epsilon, unit).join(" ");
            println!("{dataset}: the budget is epsilon {epsilon}. {meaning}");
        }
        Ok(())
    }
}

/// Explains the fewest agencies in a sum.
pub(super) fn explain_survivors(count: u16) -> String {
    format!(
        "A sum includes at least {count} agencies. If the {} others all collude with the aggregator, only your own \
         share of the noise protects your records, and epsilon does not hold.",
        count.saturating_sub(1)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_small_federation_for_models_is_proposed_smaller_sums() {
        let survivors = |purpose, agencies| Proposal { purpose, agencies }.min_survivors();
        let sizes = [None, Some(2), Some(3), Some(4), Some(5), Some(70_000)];
        assert_eq!(
            sizes.map(|size| survivors(Purpose::Texts, size)),
            [None, None, Some(3), Some(4), None, None]
        );
        assert_eq!(survivors(Purpose::Table, Some(3)), None);
    }

    #[test]
    fn the_proposed_budgets_pay_for_their_jobs_and_evaluations() {
        for (purpose, jobs) in [(Purpose::Texts, "2 jobs"), (Purpose::Pictures, "1 job")] {
            let advice = Proposal { purpose, agencies: Some(3) }.advice("notes");
            for part in [jobs, "at epsilon 8, and then", "--min-survivors 3", "times in 100"] {
                assert!(advice.contains(part), "{advice}");
            }
        }
    }
}
