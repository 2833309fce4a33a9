//! The `tributary node dataset key` command, by which an agency confirms that its records' identifiers never change.
//!
//! The confirmation is the `key` of the published card, so it is signed, audited and restored with the card. No other
//! module adds a key to a card, and no row decides whether it does.
//!
//! A job reads its key from the same cells throughout: a mapping cannot move a confirmed key, and a job ends with the
//! confirmation under which it was first charged.

mod repeats;
#[cfg(test)]
mod tests;

use anyhow::{Context, ensure};
use tributary_catalogue::{Codebook, DatasetCard};
use tributary_data::mapping::identities::KeyRule;
use tributary_data::source::FILE_NAME;
use tributary_job::Manifest;
use tributary_messages::say;

pub(crate) use self::repeats::{REPEATS, parse_repeats};
use super::card::{self, codebook};
use super::{check, fit, format_detection, table_location, unit};
use crate::commands::support::context::{self, find_dataset};
use crate::commands::support::terminal::Terminal;
use crate::data_dir::DataDir;
use crate::datasets::records::Records;
use crate::state::storage::{DatasetRow, FirstMonthList, Storage};

// The options of `dataset key`.
#[derive(Debug, Default, clap::Args)]
pub struct KeyAction {
    /// Confirm that each record keeps its identifier in every export, and that the identifier is not a row number.
    #[arg(long)]
    confirm: bool,
    /// The column to confirm, by the name that jobs use. If left out, it is the person column, the codebook's `key`, or
    /// `file_name` in a folder of files.
    #[arg(long, value_name = "COLUMN", requires = "confirm")]
    column: Option<String>,
    /// Take the confirmation back. Jobs that use the key end at this node. Do this before the identifiers change.
    #[arg(long, conflicts_with = "confirm")]
    revoke: bool,
    /// State what rows with the same key are: versions of one record, of which only the last counts, or separate records.
    #[arg(long, value_name = "MEANING", value_parser = REPEATS, conflicts_with = "revoke")]
    repeats: Option<String>,
    /// The column whose greatest number or date marks the last version. Without one (`--order ''`), the last row of the
    /// last file is the last version.
    #[arg(long, value_name = "COLUMN", requires = "repeats")]
    order: Option<String>,
    /// State that identifiers which differ only in case, leading zeros, commas between thousands or a final `.0` name different
    /// persons or records. It is refused once a job has read the dataset in periods.
    #[arg(long)]
    exact_identifiers: bool,
    /// State that equal identifiers here and in the dataset OTHER are a coincidence, as with two tables that each count from 1.
    /// This cannot be undone.
    #[arg(long, value_name = "OTHER")]
    unrelated_to: Option<String>,
    /// Use this before the identifiers are assigned anew. It revokes the key, and deletes the node's list of the period
    /// to which each identifier belongs (see `dataset period`). Periods then follow from the dates in the table, so
    /// each row must have its original date.
    #[arg(long, conflicts_with_all = ["confirm", "repeats"])]
    renumbered: bool,
}

impl KeyAction {
    pub(super) async fn run(&self, dir: &DataDir, name: &str) -> anyhow::Result<()> {
        let mut dataset = KeyedDataset::load(dir, name).await?;
        let list = FirstMonthList::new(dir.path(), name);
        if let Some(other) = &self.unrelated_to {
            find_dataset(&dataset.storage.datasets().await?, other)?;
            list.state_unrelated_to(other)?;
            dataset.audit(&format!("its identifiers are unrelated to those of {other}")).await?;
        }
        if self.renumbered {
            list.forget()?;
            dataset
                .audit("its identifiers are assigned anew, so their first periods are forgotten")
                .await?;
        }
        if self.exact_identifiers {
            dataset.state_exact_identifiers().await?;
            dataset = KeyedDataset::load(dir, name).await?;
        }
        if let Some(repeats) =
            self.repeats.as_ref().filter(|_| self.confirm && dataset.card.is_none())
        {
            // No card can be published while its repeated keys are unexplained, and a key is confirmed on the card.
            let column =
                dataset.identifier(self.column.as_deref()).context("name the key with --column")?;
            dataset
                .store_repeats(KeyRule {
                    column,
                    repeats: parse_repeats(repeats)?,
                    order: self.order.clone(),
                })
                .await?;
            println!(
                "once {name} has a card, confirm its key with `tributary node dataset key {name} --confirm`"
            );
            return Ok(());
        }
        if self.confirm {
            dataset.confirm(self.column.as_deref()).await?;
            dataset = KeyedDataset::load(dir, name).await?;
        }
        if let Some(repeats) = &self.repeats {
            return dataset.state_repeats(parse_repeats(repeats)?, self.order.clone()).await;
        } else if self.confirm {
            return dataset.offer_repeats(None).await;
        }
        match dataset.card.as_ref().zip(dataset.confirmed()) {
            Some((card, _)) if self.revoke || self.renumbered => {
                dataset
                    .publish(DatasetCard {
                        key: None,
                        key_confirmation: String::new(),
                        ..card.clone()
                    })
                    .await?
            }
            Some((_, key)) => println!("{name}: the key {key} is confirmed"),
            None => println!("{name} has no confirmed key; --confirm confirms one"),
        }
        dataset.print_statement();
        Ok(())
    }
}

/// Asks whether the values of a key never change.
pub(crate) fn ask_confirmation(key: &str, terminal: Terminal) -> anyhow::Result<bool> {
    say!(
        "\nIf each record keeps its {key} in every export, models get less noise for the same budget. If it can change, \
         as a\nrow number or a new pseudonym does, jobs would reveal more than their epsilon states. If in doubt, answer no."
    );
    terminal
        .confirm(&format!("Do you confirm that {key} never changes and is not a row number"), false)
}

/// A registered dataset, with the sources that can name its identifier.
pub(crate) struct KeyedDataset<'a> {
    dir: &'a DataDir,
    storage: Storage,
    row: DatasetRow,
    records: Records,
    card: Option<DatasetCard>,
    person: Option<String>,
}

impl<'a> KeyedDataset<'a> {
    pub(crate) async fn load(dir: &'a DataDir, name: &str) -> anyhow::Result<Self> {
        let storage = dir.storage_unchecked().await?;
        let row = find_dataset(&storage.datasets().await?, name)?.clone();
        let records = row.records().map_err(anyhow::Error::msg)?;
        let card = fit::published_card(&storage, name).await?;
        let person =
            unit::person_column(dir, name).await?.or_else(|| card.as_ref()?.person.clone());
        Ok(Self { dir, storage, row, records, card, person })
    }

    /// Asks for the confirmation if the dataset has an identifier, or without a terminal says how to give it. `described`
    /// is the key that the agency's card file or the codebook names.
    pub(crate) async fn offer(
        &self,
        described: Option<&str>,
        terminal: Option<Terminal>,
    ) -> anyhow::Result<()> {
        let is_open = self.card.is_some() && self.confirmed().is_none();
        let Some(key) = self.identifier(described).filter(|key| is_open && self.check(key).is_ok())
        else {
            return Ok(());
        };
        let Some(terminal) = terminal else {
            println!(
                "note: if the values of {key} never change and are not row numbers, `tributary node dataset key {} --confirm \
                 --column {}` gives models less noise for the same budget",
                self.row.name,
                tributary_process::shell::quoted(&key)
            );
            return Ok(());
        };
        if ask_confirmation(&key, terminal)? {
            self.confirm(Some(&key)).await?;
        }
        Ok(())
    }

    /// Publishes `column`, or else the dataset's identifier, as the confirmed key.
    pub(crate) async fn confirm(&self, column: Option<&str>) -> anyhow::Result<()> {
        let name = &self.row.name;
        let command = format!("tributary node dataset key {name}");
        let card = self.card.clone().with_context(|| {
            format!("a key is confirmed on the card, and {name} has none: publish one, and then run `{command} --confirm`")
        })?;
        let key = self.identifier(column).with_context(|| {
            format!("no codebook says what identifies a record of {name}: run `{command} --confirm --column COLUMN`")
        })?;
        ensure!(
            column.is_none_or(|column| column == key),
            "{key} identifies the persons of {name}, so no other column can be its key"
        );
        if let Some(confirmed) = self.confirmed() {
            ensure!(
                confirmed == key,
                "the key of {name} is {confirmed}: first run `{command} --revoke`"
            );
            println!("{name}: the key {key} is confirmed");
            return Ok(());
        }
        for job in self.storage.open_jobs().await? {
            let spec = Manifest::from_canonical(&job.manifest)?.spec;
            ensure!(
                spec.dataset != *name || spec.data.key_column.is_none(),
                "the job {} relies on an earlier confirmation. Try again when the daemon has ended it, or end it with \
                 `tributary node job abandon`",
                spec.name
            );
        }
        self.check(&key).with_context(|| format!("{key:?} cannot be the key of {name}"))?;
        if let Some(rule) = self.records.mapping().key_rule().filter(|_| self.person.is_none()) {
            ensure!(
                rule.column == key,
                "the mapping's section [key] names {}: name {key} there first (`tributary node dataset map`)",
                rule.column
            );
        }
        let mut described = Codebook { key: Some(key), ..card.codebook() }.with_hidden_key()?;
        if self.person.is_none() {
            // This also hides the column from which the mapping takes the key.
            described = codebook::with_person(described, None, &self.records)?;
        }
        let mut random = [0; 16];
        aws_lc_rs::rand::fill(&mut random).ok().context("the random number generator failed")?;
        let key_confirmation = hex::encode(random);
        self.publish(DatasetCard {
            key: described.key,
            key_confirmation,
            columns: described.columns,
            ..card
        })
        .await
    }

    /// Stores the statement in the mapping, which gives the dataset a new version.
    async fn state_exact_identifiers(&self) -> anyhow::Result<()> {
        let mapping = format_detection::owner_settings(&self.row.source).1.to_owned();
        let setting = toml::Table::from_iter([("exact_identifiers".to_owned(), true.into())]);
        let mapping = table_location::merge_file_settings(Some(mapping), setting)?;
        check::store_mapping(self.dir, &self.row, mapping).await
    }

    /// Prints one of the agency's statements, and writes it to the audit log.
    async fn audit(&self, statement: &str) -> anyhow::Result<()> {
        let outcome = format!("{}: the agency states that {statement}", self.row.name);
        println!("{outcome}");
        context::audit_command(&self.storage, "dataset key", &outcome).await
    }

    fn confirmed(&self) -> Option<&str> {
        self.card.as_ref()?.key.as_deref()
    }

    fn identifier(&self, described: Option<&str>) -> Option<String> {
        let named = self.person.as_deref().or(described).or(self.confirmed()).map(str::to_owned);
        named
            .or_else(|| codebook::received(self.dir, &self.row.name)?.key)
            .or_else(|| self.records.has_file_per_record().then(|| FILE_NAME.to_owned()))
    }

    /// Checks, without reading a row, that jobs get a column's cells unchanged.
    fn check(&self, key: &str) -> anyhow::Result<()> {
        self.records.mapping().check_person(key)?;
        Ok(self.records.check_columns(&[key.to_owned()])?)
    }

    async fn publish(&self, card: DatasetCard) -> anyhow::Result<()> {
        let now = context::now(&self.storage).await?;
        let facts = card::card_facts(self.dir, &self.storage, &self.row, &now).await?;
        let name = &self.row.name;
        ensure!(
            fit::published_card(&self.storage, name).await? == self.card
                && self.storage.datasets().await?.contains(&self.row),
            "another process has just changed {name}; nothing was changed"
        );
        println!(
            "{}",
            card::store_card(&self.storage, &DatasetCard { facts, ..card }, &now).await?
        );
        Ok(())
    }
}
