//! The step of `tributary node setup` that shows the card and all settings together if the federation has a codebook,
//! so that one prompt confirms or changes them.

use std::path::PathBuf;

use anyhow::{Context, bail, ensure};
use clap::ValueEnum as _;
use toml::Table;
use tributary_catalogue::{Codebook, DatasetCard, RegistrationFacts, SharedCodebook};
use tributary_messages::say;
use tributary_value::terminal::align_columns;

use super::options::Answers;
use super::proposal::{MIN_AGENCIES, Proposal, explain_survivors};
use super::table::parse_epsilon;
use crate::budget_ledger::ProtectedUnit;
use crate::commands::dataset::card::codebook;
use crate::commands::policy::preset::Preset;
use crate::commands::support::terminal::Terminal;
use crate::consent::check_steward_name;

/// What the set-up is about to do.
#[derive(Debug, Clone)]
pub(super) struct Review {
    pub(super) dataset: String,
    pub(super) unit: ProtectedUnit,
    /// The card's fields other than its columns.
    pub(super) fields: Table,
    pub(super) columns: Codebook,
    pub(super) proposal: Proposal,
    /// The budget's epsilon, if the dataset is new.
    pub(super) budget: Option<f64>,
    /// The settings of the policy, if the node has none.
    pub(super) policy: Option<PolicyChoice>,
    /// The folder for the copy of the budget ledger.
    pub(super) ledger_copy: Option<PathBuf>,
}

/// The settings from which a policy is written.
#[derive(Debug, Clone, Copy)]
pub(super) struct PolicyChoice {
    preset: Preset,
    publish_limits: bool,
    /// The fewest agencies in a sum, if it is not the preset's number.
    min_survivors: Option<u16>,
    fetch_bases: bool,
}

impl PolicyChoice {
    pub(super) fn new(answers: &Answers, proposal: Proposal) -> Self {
        Self {
            preset: answers.preset.unwrap_or(proposal.preset()),
            publish_limits: answers.publish_limits.unwrap_or(true),
            min_survivors: answers.min_survivors.or(proposal.min_survivors()),
            fetch_bases: answers.fetch_bases.unwrap_or(true),
        }
    }
}

/// Returns the card's contact. If a steward has to be named too, one prompt asks for both, and `answers` gains the
/// steward.
pub(super) fn ask_contact(
    terminal: Terminal,
    answers: &mut Answers,
    needs_steward: bool,
) -> anyhow::Result<String> {
    if let Some(contact) = &answers.contact {
        return Ok(contact.clone());
    }
    let needs_steward = needs_steward && answers.steward.is_none();
    let question = if needs_steward {
        "Name and email of the data steward, who approves studies (jane <jane@agency.example>)"
    } else {
        "Name and email of the contact for researchers (Data office <data@agency.example>)"
    };
    let contact = terminal.ask(question, "", |contact| {
        let (name, email) = codebook::split_contact(contact);
        ensure!(!name.is_empty() && email.contains('@'), "type a name and an email address");
        if needs_steward {
            check_steward_name(name).map_err(anyhow::Error::msg)?;
        }
        check_card(contact_fields(contact), &Codebook::default()).map(|()| contact.to_owned())
    })?;
    if needs_steward {
        answers.steward = Some(codebook::split_contact(&contact).0.to_owned());
    }
    Ok(contact)
}

impl Review {
    /// Shows the settings until the operator confirms them, and then puts them into `answers`.
    pub(super) fn confirm(
        &mut self,
        terminal: Terminal,
        answers: &mut Answers,
    ) -> anyhow::Result<()> {
        loop {
            say!("{}", self.describe());
            let question = "Apply these settings and publish the card (yes, no, or a change such as `use HMB`)";
            let changed =
                terminal.ask(question, "yes", |answer| {
                    match Terminal::parse_yes_or_no(answer) {
                        Some(is_confirmed) => Ok(Err(is_confirmed)),
                        None => self.with_change(answer).map(Ok),
                    }
                })?;
            match changed {
                Ok(changed) => *self = changed,
                Err(true) => break,
                Err(false) => bail!(
                    "the settings were declined; --no-codebook lets you describe the dataset yourself"
                ),
            }
        }
        answers.ledger_copy.clone_from(&self.ledger_copy);
        answers.epsilon_limit = self.budget.or(answers.epsilon_limit);
        if let Some(PolicyChoice { preset, publish_limits, min_survivors, fetch_bases }) =
            self.policy
        {
            answers.fetch_bases = (preset == Preset::Models).then_some(fetch_bases);
            answers.min_survivors = min_survivors;
            (answers.preset, answers.publish_limits) = (Some(preset), Some(publish_limits));
        }
        Ok(())
    }

    fn describe(&self) -> String {
        let field = |keys: &[&str]| {
            let (first, rest) = keys.split_first()?;
            rest.iter().try_fold(self.fields.get(*first)?, |value, key| value.get(*key))?.as_str()
        };
        let field = |keys: &[&str]| field(keys).unwrap_or_default();
        let mut rows = Vec::new();
        let mut add = |name: &str, value: String| rows.push(vec![format!("  {name}"), value]);
        if let Some(budget) = self.budget {
            add(
                "budget",
                format!(
                    "{budget} (epsilon per {} over all jobs; it can never be raised)",
                    self.unit
                ),
            );
            for line in self.proposal.explain_budget(budget, self.unit) {
                add("", line);
            }
        }
        if self.policy.is_some() || self.ledger_copy.is_some() {
            let folder =
                self.ledger_copy.as_ref().map_or("none".into(), |folder| folder.to_string_lossy());
            add(
                "copy",
                format!(
                    "{folder} (a folder on another disk for the budget ledger, such as /srv/tributary-ledger)"
                ),
            );
        }
        if let Some(PolicyChoice { preset, publish_limits, min_survivors, fetch_bases }) =
            self.policy
        {
            add(
                "preset",
                format!(
                    "{} (of questions, standard, strict, trial, models; you can edit the policy later)",
                    preset.name()
                ),
            );
            add("", preset.help());
            if preset == Preset::Models {
                let shown = if fetch_bases { "yes" } else { "no" };
                add(
                    "downloads",
                    format!("{shown} (whether the node contacts the model hub for approved jobs)"),
                );
            }
            if let Some(count) = min_survivors {
                let usual = preset.min_survivors();
                add("agencies", format!("{count} (in place of the preset's {usual})"));
                add("", explain_survivors(count));
            }
            let shown = if publish_limits { "yes" } else { "no" };
            add("limits", format!("{shown} (whether researchers see the policy's limits)"));
        }
        add("title", field(&["title"]).to_owned());
        add("description", field(&["description"]).to_owned());
        add(
            "contact",
            format!("{} <{}>", field(&["contact", "name"]), field(&["contact", "email"])),
        );
        let codes = "GRU = any research, NRES = no restriction, HMB = health research, which needs a study or an approval";
        add("use", format!("{} ({codes})", field(&["terms", "permission"])));
        format!(
            "\nAll researchers will see these columns of {}, and may query those that are not hidden (`hide COLUMN`):\n\
             {}\nSettings:\n{}",
            self.dataset,
            codebook::describe(&self.columns),
            align_columns(&rows, |_| false).join("\n")
        )
    }

    /// Returns the settings with a change of the form `NAME VALUE`.
    fn with_change(&self, answer: &str) -> anyhow::Result<Self> {
        let (name, value) = answer.split_once([' ', '=']).unwrap_or((answer, ""));
        let value = value.trim_start_matches([' ', '=']);
        let mut changed = self.clone();
        match (name, &mut changed.budget, &mut changed.policy) {
            ("budget", Some(budget), _) => *budget = parse_epsilon(value)?,
            ("preset", _, Some(policy)) => {
                let preset = Preset::from_str(value, true).ok();
                policy.preset = preset
                    .context("the presets are questions, standard, strict, trial and models")?;
            }
            ("downloads", _, Some(policy)) => {
                policy.fetch_bases = Terminal::parse_yes_or_no(value)
                    .context("type `downloads yes` or `downloads no`")?;
            }
            ("agencies", _, Some(policy)) => {
                let count = value.parse().ok().filter(|count| *count >= MIN_AGENCIES);
                policy.min_survivors = Some(count.context("a sum needs at least 3 agencies")?);
            }
            ("limits", _, Some(policy)) => {
                policy.publish_limits =
                    Terminal::parse_yes_or_no(value).context("type `limits yes` or `limits no`")?;
            }
            ("copy", ..) => {
                ensure!(
                    value == "none" || value.starts_with('/'),
                    "type `copy` and the full path of a folder, or `copy none`; `tributary node budget copy` sets up a bucket"
                );
                changed.ledger_copy = (value != "none").then(|| value.into());
            }
            ("title" | "description", ..) => {
                _ = changed.fields.insert(name.to_owned(), value.into())
            }
            ("contact", ..) => {
                changed
                    .fields
                    .extend(contact_fields(value).into_iter().filter(|(key, _)| key == "contact"));
            }
            ("use", ..) => {
                let terms = changed.fields.get_mut("terms").and_then(toml::Value::as_table_mut);
                terms
                    .context("the card has no terms")?
                    .insert("permission".to_owned(), value.to_uppercase().into());
            }
            ("hide", ..) => {
                let (column, card) =
                    self.columns.column(value).context("the card has no such column")?;
                let mut hidden = codebook::hidden();
                hidden.missing.clone_from(&card.missing);
                changed.columns.columns.insert(column.to_owned(), hidden);
            }
            _ => bail!("type yes, no, or the name of a setting above followed by its new value"),
        }
        check_card(changed.fields.clone(), &changed.columns)?;
        Ok(changed)
    }
}

/// Validates a card before its dataset is registered.
pub(super) fn check_card(fields: Table, columns: &Codebook) -> anyhow::Result<()> {
    let name = || "any".to_owned();
    let facts = RegistrationFacts {
        agency: name(),
        dataset: name(),
        records: 1,
        unit: name(),
        version: 1,
        date: "2000-01-01".to_owned(),
    };
    DatasetCard::from_toml(&codebook::card_text(fields, columns)?, facts)?;
    Ok(())
}

/// Returns the fields of a card that is valid if this contact is.
fn contact_fields(contact: &str) -> Table {
    codebook::card_fields("any", &SharedCodebook::default(), contact, "GRU")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_setting_can_be_changed_and_mistakes_are_refused() {
        let review = Review {
            dataset: "visits".into(),
            unit: ProtectedUnit::Record,
            fields: contact_fields("jane jane@a.example"),
            columns: Codebook::from_toml("[columns.days]\nnumber = { min = 0, max = 9 }").unwrap(),
            proposal: Proposal::default(),
            budget: Some(4.0),
            policy: Some(PolicyChoice::new(&Answers::default(), Proposal::default())),
            ledger_copy: None,
        };
        for (change, shown) in [
            ("budget = 2.5", "2.5 (epsilon per record"),
            ("preset strict", "small queries need a steward's approval too"),
            ("budget 8", "pays for about 9"),
            ("copy /mnt/b", "/mnt/b (a folder"),
            ("preset models", "yes (whether the node contacts the model hub"),
            ("agencies 4", "at least 4 agencies"),
            ("limits no", "no (whether"),
            ("title Stays in 2024", "Stays in 2024"),
            ("contact Data office <d@a.example>", "Data office <d@a.example>"),
            ("use hmb", "HMB (GRU"),
            ("hide DAYS", "days  hidden"),
        ] {
            let changed = review.with_change(change).unwrap().describe();
            assert!(changed.contains(shown) && !review.describe().contains(shown), "{changed}");
        }
        for change in [
            "budget 400",
            "preset lax",
            "agencies 2",
            "use ANY",
            "contact nobody",
            "hide x",
            "copy s3://b",
            "title",
            "x",
        ] {
            assert!(review.with_change(change).is_err(), "{change}");
        }
        assert!(Review { budget: None, ..review }.with_change("budget 1").is_err());
    }
}
