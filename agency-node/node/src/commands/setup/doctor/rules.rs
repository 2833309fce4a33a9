//! The checks of `doctor` that compare datasets, dataset cards and data stewards with the policy.

use std::collections::BTreeSet;

use tributary_catalogue::{Codebook, DatasetCard};
use tributary_daemon::doctor::Report;
use tributary_data::source::column_key;
use tributary_job::Operation;
use tributary_job::spec::PrivacyMode;
use tributary_ledger::Entry;
use tributary_process::shell::quoted;

use super::{NodeDiagnostics, edit_command};
use crate::budget_ledger::{BudgetLedger, ProtectedUnit};
use crate::commands::dataset::card::{codebook, draft_path};
use crate::commands::dataset::unit::mode_of;
use crate::commands::policy::document::has_distributed_mode;
use crate::commands::status::DatasetState;
use crate::consent::Consent;
use crate::policy::Policy;
use crate::state::audit::Event;
use crate::state::storage::{DatasetRow, Storage};

impl NodeDiagnostics<'_> {
    pub(super) async fn check_datasets(
        &self,
        report: &mut Report,
        storage: &Storage,
        ledger: &BudgetLedger,
        consent: &Consent,
    ) -> anyhow::Result<()> {
        let (mut datasets, cards) =
            (DatasetState::load_all(storage, ledger).await?, storage.cards().await?);
        datasets.retain(DatasetState::is_offered);
        let removed_stewards = removed_stewards(storage).await?;
        if datasets.is_empty() {
            let fix = self.command("dataset add NAME --path FILE --person COLUMN");
            report.problem("dataset", "no dataset is available to jobs", fix);
        }
        for DatasetState { row, budget, .. } in &datasets {
            let name = &row.name;
            let card_text = cards.get(name).map(String::as_str);
            let card = card_text.and_then(|text| DatasetCard::from_canonical(text).ok());
            if let Some(budget) = budget {
                self.check_unit(report, name, budget.unit, card.as_ref());
            }
            self.check_card(report, name, cards.get(name));
            if let Some(card) = &card {
                self.compare_with_codebook(report, row, card);
            }
            let Some(policy) = self.policy else { continue };
            if !policy.datasets.contains(name) {
                let message =
                    format!("the policy omits the dataset {name}, so every job on it is refused");
                let fix = self.command(&format!("policy allow --dataset {name}"));
                report.problem("policy-dataset", message, fix).with_subject(name);
            }
            if policy.approval.required {
                self.check_stewards(report, policy, consent, &removed_stewards, name);
            }
        }
        Ok(())
    }

    /// Checks that the policy and the card agree with the budget's privacy unit.
    fn check_unit(
        &self,
        report: &mut Report,
        name: &str,
        unit: ProtectedUnit,
        card: Option<&DatasetCard>,
    ) {
        let Some(policy) = self.policy else { return };
        let mut fix = self.command(&format!("dataset unit {name} {unit}"));
        let (listed, on_card) =
            (policy.person_columns.get(name), card.and_then(|card| card.person.as_ref()));
        // The other modes protect the unit that a job chooses.
        let is_for_other_unit = |mode: &PrivacyMode| {
            matches!(mode, PrivacyMode::Record | PrivacyMode::Person | PrivacyMode::Silo)
                && *mode != mode_of(unit)
        };
        let (check, problem) = if unit == ProtectedUnit::Person && listed.is_none() {
            fix += if on_card.is_none() { " --person COLUMN" } else { "" };
            (
                "person-column",
                "`person_columns` in the policy does not say which column identifies them",
            )
        } else if !policy.modes.is_empty() && policy.modes.iter().all(is_for_other_unit) {
            if !has_distributed_mode(&policy.modes) {
                fix = self.edit_policy();
            }
            ("unit", "`modes` in the policy allows no job with that unit")
        } else if card.is_some_and(|card| card.facts.unit != unit.to_string()) {
            ("unit", "its card states another unit")
        } else if unit == ProtectedUnit::Person && on_card.is_some() && on_card != listed {
            ("person-column", "its card and the policy name different person columns")
        } else {
            return;
        };
        let message = format!("the budget of {name} protects {unit}s, but {problem}");
        report.problem(check, message, fix).with_subject(name);
    }

    fn check_card(&self, report: &mut Report, name: &str, card: Option<&String>) {
        let draft = draft_path(self.dir, name);
        let publish = self.command(&format!("dataset card {name} --set {}", quoted(&draft)));
        let (option, message) = match card.map(|text| DatasetCard::from_canonical(text)) {
            Some(Ok(card)) if card.columns.values().any(|column| !column.hidden) => return,
            Some(Ok(_)) => {
                ("--show", format!("the card of {name} shows no column that a query could use"))
            }
            Some(Err(_)) => ("--new", format!("the card of {name} cannot be read")),
            None => {
                ("--new", format!("{name} has no card, so researchers cannot query its columns"))
            }
        };
        let mut fix = format!("{} && {publish}", edit_command(&draft));
        if !draft.exists() {
            let print = self.command(&format!("dataset card {name} {option}"));
            fix = format!("{print} > {} && {fix}", quoted(&draft));
        }
        report.problem("card", message, fix).with_subject(name);
    }

    /// Notes a card that differs from the last codebook that the node has received for its dataset.
    fn compare_with_codebook(&self, report: &mut Report, row: &DatasetRow, card: &DatasetCard) {
        let name = row.name.as_str();
        let Some(shared) = codebook::received(self.dir, name) else { return };
        let read_header = || row.records().ok()?.columns().ok()?;
        let different = find_differences(&card.codebook(), &shared, read_header).join(", ");
        if !different.is_empty() {
            let message = format!(
                "the card of {name} omits these columns of the federation's codebook, or describes them differently: \
                 {different}"
            );
            let file = codebook::received_path(self.dir, name);
            let fix = codebook::accept_command(self.dir, name, &file);
            report.note("codebook", message).with_fix(fix).with_subject(name);
        }
    }

    fn check_stewards(
        &self,
        report: &mut Report,
        policy: &Policy,
        consent: &Consent,
        removed: &BTreeSet<String>,
        dataset: &str,
    ) {
        let (registered, unregistered): (Vec<&str>, Vec<&str>) =
            policy.approval.stewards_of(dataset).partition(|name| consent.is_registered(name));
        let required_approvals = policy.approval.people as usize;
        if registered.len() >= required_approvals {
            return;
        }
        let add_command =
            |name: &str| self.command(&format!("steward add {} --public HEX", quoted(name)));
        let allow_command = |name: &str| {
            self.command(&format!("policy allow --dataset {dataset} --steward {}", quoted(name)))
        };
        let mut known = consent.stewards.keys().chain(consent.passkeys.keys());
        let unauthorised_steward = known.find(|name| !policy.approval.may_approve(name, dataset));
        let awaited = unregistered.iter().find(|name| !removed.contains(**name));
        let (cause, fix) = match (awaited, unauthorised_steward) {
            (Some(name), _) => {
                (format!("the policy names {name}, who has no registered key"), add_command(name))
            }
            (None, Some(name)) => (
                format!("{name} is registered, but the policy does not name them for this dataset"),
                allow_command(name),
            ),
            (None, None) => (
                match unregistered.first() {
                    Some(name) => format!("{name} was removed, and no successor is registered"),
                    None => "no other steward is registered or named in the policy".to_owned(),
                },
                format!("{} && {}", add_command("NAME"), allow_command("NAME")),
            ),
        };
        let message = format!(
            "jobs on {dataset} need approval by {required_approvals} of its data stewards, but only {} can approve: \
             {cause}",
            registered.len()
        );
        report.problem("steward", message, fix).with_subject(dataset);
    }

    /// Checks that the policy allows queries, and any other operation that its other settings rely on.
    pub(super) fn check_operations(&self, report: &mut Report) {
        let Some(policy) = self.policy else { return };
        let auto_approved = policy.approval.auto.as_ref().and_then(|auto| auto.operations.as_ref());
        for operation in Operation::ALL.into_iter().filter(|one| !policy.operations.contains(one)) {
            let consequence = if operation.is_query() {
                "no query or statistical analysis is answered"
            } else if auto_approved.is_some_and(|all| all.contains(&operation)) {
                "listing that operation in [approval.auto] has no effect"
            } else if !operation.compares_groups() && !policy.model_families.is_empty() {
                "typical training jobs are refused, although `model_families` allows models"
            } else {
                continue;
            };
            let name = operation.name();
            let message = format!("the policy omits the operation {name}, so {consequence}");
            let fix = self.command(&format!("policy allow --operation {name}"));
            report.problem("operation", message, fix).with_subject(name);
        }
        if policy.modes.is_empty() {
            report.problem(
                "mode",
                "`modes` in the policy is empty, so every job is refused",
                self.edit_policy(),
            );
        }
    }
}

/// Returns the data stewards whom the audit log records as removed at some time.
async fn removed_stewards(storage: &Storage) -> anyhow::Result<BTreeSet<String>> {
    let lines = storage.audit_lines_with(&["\"removed\""]).await?;
    let removed = |line: &String| {
        let entry: Entry = serde_json::from_str(line).ok()?;
        match Event::from_body(&entry.body).ok()? {
            Event::Steward { what, steward, .. } if what == "removed" => Some(steward),
            _ => None,
        }
    };
    Ok(lines.iter().filter_map(removed).collect())
}

/// Returns the codebook's columns that the card describes differently, or omits although the table may have them. An agency
/// need not have every column, such as the targets that only others label.
fn find_differences<'a>(
    card: &Codebook,
    shared: &'a Codebook,
    read_header: impl FnOnce() -> Option<Vec<String>>,
) -> Vec<&'a str> {
    let mut different = card.differing_columns(shared);
    let is_omitted = |name: &str| card.column(name).is_none();
    if different.iter().any(|name| is_omitted(name))
        && let Some(header) = read_header()
    {
        let is_in_table = |name: &str| header.iter().any(|own| column_key(own) == column_key(name));
        different.retain(|name| !is_omitted(name) || is_in_table(name));
    }
    different
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_column_that_the_table_lacks_is_no_difference_from_the_codebook() {
        let shared = "columns = { age.about = 'Years', added = {}, vaccine = {} }";
        let [card, shared] =
            ["columns.age = {}", shared].map(|text| Codebook::from_toml(text).unwrap());
        let header = || Some(vec!["age".to_owned(), "ADDED".to_owned()]);
        assert_eq!(find_differences(&card, &shared, header), ["added", "age"]);
        assert_eq!(find_differences(&card, &shared, || None), ["added", "age", "vaccine"]);
    }
}
