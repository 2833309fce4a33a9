//! The step of `tributary node setup` that admits a dataset to a policy that exists already.
//!
//! Most limits of a policy apply to all datasets. Widening one for the new dataset widens it for the others, so that
//! needs a confirmation of its own, after the changes have been shown.

use anyhow::ensure;
use tributary_messages::say;

use super::Steps;
use super::proposal::explain_survivors;
use crate::commands::policy::file::PolicyFile;
use crate::commands::policy::models::allows_pretrained;
use crate::commands::policy::preset::Preset;
use crate::data_dir::DataDir;

/// The place of a dataset among those of the node.
#[derive(Debug, Clone, Copy)]
pub(super) enum Stage {
    /// It is the only dataset, and has no card yet.
    First,
    /// It is added beside others, and has no card yet, perhaps because a run was interrupted.
    Further,
    /// Its card is published.
    Complete,
}

impl Steps {
    /// Returns the policy file with the edits that the agency has confirmed for a dataset, or `None` if it has confirmed
    /// none. Nothing is saved.
    pub(super) fn extend_policy(
        &self,
        dir: &DataDir,
        dataset: &str,
        epsilon_limit: f64,
        stage: Stage,
    ) -> anyhow::Result<Option<PolicyFile>> {
        let proposed = self.terminal.map(|_| self.proposal.preset());
        let Some(preset) = self.answers.preset.or(proposed) else { return Ok(None) };
        let asks_for_models = self.answers.preset == Some(Preset::Models);
        let is_wanted = match stage {
            Stage::First => asks_for_models,
            Stage::Further => true,
            // Repeating a script must not undo the agency's later edits.
            Stage::Complete => {
                asks_for_models && (self.answers.widen_policy || self.terminal.is_some())
            }
        };
        if !is_wanted {
            return Ok(None);
        }
        let Some(mut file) = self.admit_dataset(dir, dataset, preset)? else { return Ok(None) };
        let own_changes = file.document.changes().len();
        if let Some(terminal) = self.terminal.filter(|_| own_changes > 0) {
            say!("\nThe policy needs these changes:{}", list(file.document.changes()));
            if !terminal.confirm(&format!("Allow jobs on {dataset}"), true)? {
                return Ok(None);
            }
        }
        if preset == Preset::Models {
            // A policy that allows pretrained models already keeps its choice about downloads.
            if self.answers.fetch_bases.unwrap_or(!allows_pretrained(file.policy())) {
                file.document.allow_fetching_bases()?;
            }
            file.document.allow_pretrained()?;
            file.document.raise_epsilon_per_job(preset.epsilon_per_job(epsilon_limit))?;
            file.document.raise_epsilon_per_year(epsilon_limit)?;
        }
        let proposed = self.terminal.and(self.proposal.min_survivors());
        let survivors = self.answers.min_survivors.or(proposed);
        let survivors = survivors.filter(|count| *count < file.policy().min_survivors);
        survivors.map(|count| file.document.lower_min_survivors(count)).transpose()?;

        let widened = file.document.changes().get(own_changes..).unwrap_or_default();
        if widened.is_empty() {
            return Ok(Some(file));
        }
        let mut others = file.policy().datasets.clone();
        others.retain(|name| name != dataset);
        let mut message = format!("{dataset} needs a wider policy:{}", list(widened));
        message.extend(survivors.map(|count| format!("\n{}", explain_survivors(count))));
        if !others.is_empty() {
            message += &format!(
                "\nThese changes also apply to jobs on {}, within the budget that each dataset has.",
                others.join(", ")
            );
        }
        match self.terminal.filter(|_| !self.answers.widen_policy) {
            Some(terminal) => {
                say!("\n{message}");
                if !terminal.confirm("Widen the policy", false)? {
                    return self.admit_dataset(dir, dataset, preset);
                }
            }
            None => {
                ensure!(
                    self.answers.widen_policy || others.is_empty(),
                    "{message}\nTo agree, add --widen-policy. The policy and the datasets were not changed"
                );
                println!("{message}");
            }
        }
        Ok(Some(file))
    }

    /// Opens the policy, and gives a dataset that it omits the stewards and the automatic approval that all others have.
    fn admit_dataset(
        &self,
        dir: &DataDir,
        dataset: &str,
        preset: Preset,
    ) -> anyhow::Result<Option<PolicyFile>> {
        let Some(mut file) = PolicyFile::open_if_exists(dir)? else { return Ok(None) };
        let before = file.policy().clone();
        if before.datasets.iter().any(|listed| listed == dataset) {
            return Ok(Some(file));
        }
        let has_all = |listed: &[String]| {
            !listed.is_empty() && before.datasets.iter().all(|name| listed.contains(name))
        };
        file.document.add_dataset(dataset)?;
        let general = before.approval.stewards.iter().filter(|(_, listed)| has_all(listed));
        let stewards = match &self.answers.steward {
            Some(steward) => vec![steward],
            None => general.map(|(steward, _)| steward).collect(),
        };
        for steward in stewards {
            file.document.add_steward(steward, dataset)?;
        }
        let is_automatic =
            before.approval.auto.as_ref().is_some_and(|auto| has_all(&auto.datasets));
        if is_automatic && preset != Preset::Strict {
            file.document.add_automatic_dataset(dataset)?;
        }
        Ok(Some(file))
    }
}

fn list(changes: &[String]) -> String {
    changes.iter().map(|change| format!("\n  {change}")).collect()
}
