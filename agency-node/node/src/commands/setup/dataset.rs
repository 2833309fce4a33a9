//! The steps of `tributary node setup` that make a table available: mapping, privacy unit, registration and policy, and
//! the card if the federation has a codebook.
//!
//! With a codebook, every question precedes the first change, so that a declined review leaves nothing behind.

use std::path::PathBuf;

use anyhow::{Context, bail, ensure};
use toml::Table;
use tributary_catalogue::{Codebook, Purpose, SharedCodebook};
use tributary_data::mapping::identities::{KeyRule, Repeats};
use tributary_messages::{note, say, warning};

use super::Steps;
use super::extension::Stage;
use super::options::Answers;
use super::person::UnitChoice;
use super::proposal::Proposal;
use super::review::{self, PolicyChoice, Review};
use super::table::ChosenTable;
use crate::commands::dataset::card::{self, codebook, own_rules};
use crate::commands::dataset::disclosure;
use crate::commands::dataset::fit::{self, Agreement, Comparison, Confirmation};
use crate::commands::dataset::identifiers;
use crate::commands::dataset::key::{self, KeyedDataset, parse_repeats};
use crate::commands::dataset::unit;
use crate::commands::peers::roster::CheckedRoster;
use crate::commands::policy::file::PolicyFile;
use crate::commands::support::context::find_dataset;
use crate::data_dir::DataDir;
use crate::datasets::records::Records;

/// What remains to be done for a dataset after [`Steps::add_dataset`].
pub(super) struct AddedDataset {
    pub(super) name: String,
    /// The column that identifies a person.
    pub(super) person: Option<String>,
    /// The key that the card or the codebook names, if no column identifies a person.
    pub(super) key: Option<String>,
    /// Whether a card was published before this run.
    pub(super) had_card: bool,
    /// Whether the card has been made from a codebook.
    pub(super) has_codebook_card: bool,
}

/// The descriptions of a table that exist before the set-up asks anything.
#[derive(Default)]
struct Descriptions {
    /// The federation's codebook and its file, if the card is to be made from it.
    shared: Option<(SharedCodebook, PathBuf)>,
    /// The fields of the agency's own card, which is published or given with `--card`.
    fields: Option<Table>,
    /// The columns of that card.
    own: Codebook,
    /// The codebook that the node has received before.
    earlier: Codebook,
    is_published: bool,
}

impl Descriptions {
    /// Returns the federation's codebook with the agency's own reading rules, or else the agency's own columns.
    fn columns(&self, records: &Records) -> anyhow::Result<Codebook> {
        let Some((shared, _)) = &self.shared else { return Ok(self.own.clone()) };
        own_rules::carry_over((&self.own, &self.earlier), &shared.codebook, records)
    }
}

impl Steps {
    /// Maps and registers a table, and writes the policy.
    pub(super) async fn add_dataset(
        &mut self,
        dir: &DataDir,
        table: ChosenTable,
    ) -> anyhow::Result<AddedDataset> {
        let descriptions = self.find_descriptions(dir, &table.name).await?;
        let Descriptions { shared, own, is_published, .. } = &descriptions;
        let target = shared.as_ref().map_or(own, |(shared, _)| &shared.codebook);
        let table = &table.with_detected_format(target, self.terminal)?;
        let name = &table.name;
        let purpose = table.folder_purpose().unwrap_or_else(|| target.purpose());
        self.proposal = Proposal { purpose, agencies: None };
        if self.proposal.is_for_models() {
            let roster = CheckedRoster::fetch(dir, &dir.config()?).await.ok();
            self.proposal.agencies = roster
                .map(|roster| roster.lines(&Default::default()).len() + roster.invited().len());
        }
        let mut agreement = Agreement::default();
        if shared.is_some()
            || (*target != Codebook::default() && (!is_published || self.answers.accept_mapping))
        {
            let comparison = Comparison {
                path: &table.path,
                source: &table.source,
                codebook: &descriptions.columns(&table.records(&agreement.edits)?)?,
                hidden: &fit::hidden_columns(own),
                asks_for_person: false,
                decides_card: shared.is_some() || !is_published || self.answers.card.is_some(),
            };
            agreement =
                comparison.agree(Confirmation::new(self.answers.accept_mapping, self.terminal))?;
        }
        check_folder(table, target, &agreement)?;
        if let Some((_, file)) = shared.as_ref().filter(|_| !agreement.pending_columns.is_empty()) {
            say!(
                "To apply it after the set-up, run `{}`",
                codebook::accept_command(dir, name, file)
            );
        }
        let described_person = own.person.as_deref().or(target.person.as_deref());
        let mut columns = target.clone();
        // A column that the agency's own card hides may be the one that identifies a person.
        columns.columns.extend(own.columns.clone());
        let choice =
            self.choose_unit(dir, table, described_person, &columns, &mut agreement).await?;
        if self.terminal.is_none() && table.registered.is_none() {
            // The codebook comes from the central team, so it must not choose the preset that changes a policy.
            let is_model_node = dir.policy(&dir.config()?).is_ok_and(|policy| policy.fetch_bases);
            ensure!(
                self.answers.preset.is_some() || !is_model_node || !self.proposal.is_for_models(),
                "to add {name} to the policy, give --preset models. The policy and the datasets were not changed"
            );
            self.proposal.check_script(name, &self.answers, choice.unit)?;
        }
        let was_asked = self.ask_about_sharing(dir, table).await?;
        let card = self.prepare_card(dir, table, &descriptions, &agreement, &choice)?;
        let epsilon_limit = self.choose_budget(dir, table, choice.unit).await?;
        let storage = dir.storage_unchecked().await?;
        let stage = if *is_published {
            Stage::Complete
        } else if storage.datasets().await?.iter().any(|row| row.name != *name) {
            Stage::Further
        } else {
            Stage::First
        };
        let extended = self.extend_policy(dir, name, epsilon_limit, stage)?;
        check_policy_writable(dir, extended.clone(), name, &choice)
            .with_context(|| format!("the set-up of {name} has not begun"))?;

        match &table.registered {
            Some(row) => fit::store_edits(dir, row, &agreement.edits).await?,
            None => {
                self.register_dataset(dir, table, &agreement.edits, choice.unit, epsilon_limit)
                    .await?;
            }
        }
        if was_asked {
            // The answer does not apply to the next dataset.
            (self.answers.new_records, self.answers.shares_budget_with) = (false, None);
        }
        let is_extended = match extended {
            Some(policy) => policy.save(&storage, "setup").await?,
            None => false,
        };
        let had_policy = super::has_policy(dir)?;
        if choice.is_new && (had_policy || table.registered.is_some()) {
            unit::change(dir, name, choice.unit, choice.person.as_deref()).await?;
        }
        let persons = choice.person.iter().map(|column| (name.clone(), column.clone())).collect();
        if !is_extended {
            self.write_policy(dir, persons).await?;
        }
        let key =
            own.key.clone().or_else(|| target.key.clone()).filter(|_| choice.person.is_none());
        if !is_published {
            self.settle_repeats(dir, name, key.as_deref()).await?;
        }
        let datasets = storage.datasets().await?;
        let row = find_dataset(&datasets, name)?;
        // Publishing a card gives this warning too.
        if !matches!(card, Some(NewCard::Confirmed(_))) && self.answers.card.is_none() {
            identifiers::warn_of_person_variants(row, choice.person.as_deref());
        }
        match &card {
            Some(NewCard::Confirmed(text)) => {
                card::publish_from_codebook(dir, &storage, row, text, target, self.acceptance())
                    .await
                    .context("no card was published")?;
            }
            Some(NewCard::Draft(text)) => {
                codebook::save_draft(dir, name, text)?;
                println!(
                    "the set-up publishes the card itself if you give --contact and --permission"
                );
            }
            None => {}
        }
        shared.iter().try_for_each(|(shared, _)| codebook::save_adopted(dir, name, shared))?;
        Ok(AddedDataset {
            name: name.clone(),
            key,
            had_card: *is_published,
            person: choice.person,
            has_codebook_card: card.is_some(),
        })
    }

    /// Stores what rows with the same `key` mean, which must be known before a card is published if the table has such rows.
    async fn settle_repeats(
        &mut self,
        dir: &DataDir,
        name: &str,
        key: Option<&str>,
    ) -> anyhow::Result<()> {
        let dataset = KeyedDataset::load(dir, name).await?;
        let Some((key, rows)) = dataset.find_unstated_repeats(key)? else { return Ok(()) };
        let (repeats, order) = match (&self.answers.repeats, self.terminal) {
            (Some(repeats), _) => (parse_repeats(repeats)?, self.answers.order.clone()),
            (None, Some(terminal)) => dataset.ask_repeats(&key, terminal)?,
            (None, None) => bail!(
                "{rows} rows repeat the key {key} of another row, so no card was published. If only the last row with a key \
                 should count, give --repeats versions --confirm-key. If such rows are separate records, give --repeats separate"
            ),
        };
        if repeats == Repeats::Versions && !self.answers.confirm_key {
            let is_confirmed =
                self.terminal.map(|terminal| key::ask_confirmation(&key, terminal)).transpose()?;
            ensure!(
                is_confirmed == Some(true),
                "versions need a key that never changes (--confirm-key). Otherwise, export only the last version of each record"
            );
            self.answers.confirm_key = true;
        }
        dataset.store_repeats(KeyRule { column: key, repeats, order }).await
    }

    async fn find_descriptions(&self, dir: &DataDir, name: &str) -> anyhow::Result<Descriptions> {
        let mut found = Descriptions::default();
        let published = fit::published_card(&dir.storage_unchecked().await?, name).await;
        let text = match (published.ok().flatten(), &self.answers.card) {
            (Some(card), _) => {
                found.is_published = true;
                Some(card.to_toml()?)
            }
            (None, Some(file)) => Some(tributary_files::read_text(file)?),
            (None, None) => None,
        };
        if let Some(text) = text {
            disclosure::check_unmarked(&text).context("--card")?;
            // Publishing a card file reports its mistakes.
            let Ok(own) = Codebook::from_toml(&text) else { return Ok(found) };
            (found.fields, found.own) = (text.trim_start_matches('\u{feff}').parse().ok(), own);
        }
        let received = Some(codebook::received_path(dir, name));
        let received = received.filter(|file| file.exists() && !self.answers.no_codebook);
        let Some(file) = self.answers.codebook.clone().or(received) else { return Ok(found) };
        let shared = match &self.codebook {
            Some(given) => given.clone(),
            None => codebook::read(&file).context(
                "the federation's codebook cannot be used; --no-codebook sets up the dataset without it",
            )?,
        };
        // The invitation's codebook does not replace the columns of the agency's own card, and fills a card without
        // columns only with the operator's consent.
        let may_fill =
            self.answers.card.is_none() || self.terminal.is_some() || self.answers.accept_mapping;
        if self.answers.codebook.is_some()
            || (!found.is_published && found.own.columns.is_empty() && may_fill)
        {
            found.earlier = codebook::received(dir, name).unwrap_or_default();
            found.shared = Some((shared, file));
            return Ok(found);
        }
        let different = found.own.differing_columns(&shared.codebook).join(", ");
        if !different.is_empty() {
            warning!(
                "dataset_card",
                "your card omits these columns of the federation's codebook, or describes them differently: \
                 {different}. To adopt the codebook, run `{}`",
                codebook::accept_command(dir, name, &file)
            ).emit();
        }
        Ok(found)
    }

    /// Makes the card from the codebook, if there is one, and lets the operator review it with all settings.
    fn prepare_card(
        &mut self,
        dir: &DataDir,
        table: &ChosenTable,
        descriptions: &Descriptions,
        agreement: &Agreement,
        choice: &UnitChoice,
    ) -> anyhow::Result<Option<NewCard>> {
        let Some((shared, _)) = &descriptions.shared else { return Ok(None) };
        let (name, records) = (&table.name, table.records(&agreement.edits)?);
        let complete = |columns| codebook::with_person(columns, choice.person.as_deref(), &records);
        let described = descriptions.columns(&records)?;
        let columns_without = |absent: &[String]| {
            complete(codebook::merge(&descriptions.own, &described, absent, &records))
        };
        let columns = columns_without(&agreement.absent)?;
        codebook::warn_of_differences(name, &shared.codebook, &columns);
        let needs_policy = !super::has_policy(dir)?;
        let Answers { contact, permission, .. } = &self.answers;
        let fields = match (
            &descriptions.fields,
            self.terminal,
            contact.as_ref().zip(permission.as_ref()),
        ) {
            (Some(fields), ..) => fields.clone(),
            (None, None, Some((contact, permission))) => {
                codebook::card_fields(name, shared, contact, permission)
            }
            (None, None, None) => {
                let or_empty = |text: &Option<String>| text.clone().unwrap_or_default();
                let fields =
                    codebook::card_fields(name, shared, &or_empty(contact), &or_empty(permission));
                // The draft keeps the columns that a pending mapping would supply.
                let mut absent = agreement.absent.clone();
                absent.retain(|name| !agreement.pending_columns.contains(name));
                let columns = columns_without(&absent)?;
                return Ok(Some(NewCard::Draft(codebook::card_text(fields, &columns)?)));
            }
            (None, Some(terminal), _) => {
                let permission = permission.clone().unwrap_or_else(|| "GRU".to_owned());
                let contact = review::ask_contact(terminal, &mut self.answers, needs_policy)?;
                codebook::card_fields(name, shared, &contact, &permission)
            }
        };
        let mut review = Review {
            dataset: name.clone(),
            unit: choice.unit,
            fields,
            columns,
            proposal: self.proposal,
            budget: (table.registered.is_none() && self.answers.shares_budget_with.is_none())
                .then(|| self.answers.epsilon_limit.unwrap_or(self.proposal.epsilon_limit())),
            policy: needs_policy.then(|| PolicyChoice::new(&self.answers, self.proposal)),
            ledger_copy: self.answers.ledger_copy.clone(),
        };
        if table.registered.is_none() && self.answers.declared_records.is_none() {
            note!(
                "dataset_card",
                "the card states your table's number of rows, rounded up; --declared-records sets another number"
            ).emit();
        }
        match self.terminal {
            Some(terminal) => review.confirm(terminal, &mut self.answers)?,
            None => println!(
                "the card of {name} has these columns:\n{}",
                codebook::describe(&review.columns)
            ),
        }
        review::check_card(review.fields.clone(), &review.columns)?;
        Ok(Some(NewCard::Confirmed(codebook::card_text(
            review.fields,
            &complete(review.columns)?,
        )?)))
    }
}

/// Checks that the policy can take all edits for a dataset, before its budget is registered for good.
fn check_policy_writable(
    dir: &DataDir,
    extended: Option<PolicyFile>,
    dataset: &str,
    choice: &UnitChoice,
) -> anyhow::Result<()> {
    let Some(mut file) =
        extended.map_or_else(|| PolicyFile::open_if_exists(dir), |file| Ok(Some(file)))?
    else {
        return PolicyFile::check_creatable(dir);
    };
    if choice.is_new {
        file.allow_unit(dataset, unit::mode_of(choice.unit), choice.person.as_deref())?;
    }
    file.check_writable()
}

/// Refuses a new folder of documents or pictures if its description is that of another kind of data.
fn check_folder(
    table: &ChosenTable,
    described: &Codebook,
    agreement: &Agreement,
) -> anyhow::Result<()> {
    let Some(purpose) = table.folder_purpose() else { return Ok(()) };
    let mut present = described.clone();
    present.columns.retain(|name, _| !agreement.absent.contains(name));
    let (kind, content) =
        (&table.source.kind, if purpose == Purpose::Texts { "text" } else { "picture" });
    ensure!(
        table.registered.is_some() || agreement.absent.is_empty() || present.purpose() == purpose,
        "{} is a folder of {kind}, with the columns {content}, label and file, but {} is described with the columns {}; \
         it was not registered. Check --path and --dataset, or give a --mapping",
        table.path.display(),
        table.name,
        Vec::from_iter(described.columns.keys().map(String::as_str)).join(", ")
    );
    Ok(())
}

/// The text of a card that was made from a codebook.
enum NewCard {
    /// The operator has confirmed it, at the prompt or by giving its contact and terms.
    Confirmed(String),
    /// It lacks the agency's contact or terms.
    Draft(String),
}
