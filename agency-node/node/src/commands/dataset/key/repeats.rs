//! The agency's statement whether rows with one key are versions of a record or separate records. It is stored in the mapping,
//! so local runs can share it, and a new statement gives the dataset a new version.

use anyhow::{Context, ensure};
use tributary_data::mapping::identities::{KeyRule, Repeats};
use tributary_messages::say;

use super::KeyedDataset;
use crate::commands::dataset::{check, format_detection};
use crate::commands::support::terminal::Terminal;
use crate::datasets::periods;

/// The values of `--repeats`.
pub(crate) const REPEATS: [&str; 2] = ["versions", "separate"];

/// Parses one of [`REPEATS`].
pub(crate) fn parse_repeats(text: &str) -> anyhow::Result<Repeats> {
    toml::Value::from(text).try_into().ok().context("the answer is versions or separate")
}

impl KeyedDataset<'_> {
    /// Asks for the statement if the confirmed key lacks one, or without a terminal says how to give it.
    pub(crate) async fn offer_repeats(&self, terminal: Option<Terminal>) -> anyhow::Result<()> {
        let is_open = self.person.is_none() && self.records.mapping().key_rule().is_none();
        let Some(key) = self.confirmed().filter(|_| is_open) else { return Ok(()) };
        let Some(terminal) = terminal else {
            println!(
                "note: if each {key} names one record, `tributary node dataset key {} --repeats versions` makes it count \
                 once, however often an export has it",
                self.row.name
            );
            return Ok(());
        };
        say!(
            "\nAn export may have several rows with one {key}. They are either versions of one record, of which only the last\n\
             counts, or separate records, which are protected one by one. If each {key} names one record, answer versions."
        );
        let repeats = terminal.ask(
            &format!("Are rows with one {key} versions or separate"),
            "",
            parse_repeats,
        )?;
        let mut order = None;
        if repeats == Repeats::Versions {
            let question = "Which column has a version's number or time (leave it empty if the last row is the last version)";
            order = terminal.ask(question, "", |answer| {
                let order = Some(answer.to_owned()).filter(|answer| !answer.is_empty());
                self.mapping_with(repeats, order.clone()).map(|_| order)
            })?;
        }
        self.state_repeats(repeats, order).await
    }

    /// Stores the statement, and shows what becomes of the rows.
    pub(crate) async fn state_repeats(
        &self,
        repeats: Repeats,
        order: Option<String>,
    ) -> anyhow::Result<()> {
        let stated = self.records.mapping().key_rule().filter(|rule| rule.repeats == repeats);
        let order = order.or_else(|| stated?.order.clone()).filter(|order| !order.is_empty());
        let mapping = self.mapping_with(repeats, order.clone())?;
        check::store_mapping(self.dir, &self.row, Some(mapping)).await?;
        let stored = KeyedDataset::load(self.dir, &self.row.name).await?;
        stored.print_statement();
        let (_, counts) = stored.records.count_units(None)?;
        if let Some(file) = counts.last_file.as_ref().filter(|_| order.is_none()) {
            println!(
                "files are ordered by name, so {file} is taken for the newest. If it is not, add --order COLUMN"
            );
        }
        let lines = periods::label_counts(&counts);
        if !lines.is_empty() {
            println!("{}", periods::describe(&self.row.name, None, &lines));
        }
        Ok(())
    }

    pub(super) fn print_statement(&self) {
        let Some(KeyRule { column, repeats, order }) = self.records.mapping().key_rule() else {
            return;
        };
        let meaning = match (repeats, order) {
            (Repeats::Separate, _) => "separate records".to_owned(),
            (Repeats::Versions, Some(order)) => {
                format!("versions, and the one with the greatest {order} counts")
            }
            (Repeats::Versions, None) => "versions, and the last row counts".to_owned(),
        };
        println!("{}: rows with one {column} are {meaning}", self.row.name);
    }

    /// Returns the owner's mapping with the statement, provided that the table has its columns.
    fn mapping_with(&self, repeats: Repeats, order: Option<String>) -> anyhow::Result<String> {
        let name = &self.row.name;
        ensure!(
            self.person.is_none() || repeats == Repeats::Separate,
            "the rows of {name} belong to persons, and all rows of a person count: export only the last versions"
        );
        let stated = self.records.mapping().key_rule().map(|rule| rule.column.as_str());
        // Only versions need identifiers that never change.
        let proposed = self.identifier(None).filter(|_| repeats == Repeats::Separate);
        let column = self.confirmed().or(stated).or(proposed.as_deref()).with_context(|| {
            format!("{name} has no confirmed key: add --confirm, and --column COLUMN if no codebook names one")
        })?;
        if let Some(order) = &order {
            for source in self.records.mapping().inputs(order) {
                self.records.open()?.select(&[source]).context("the order of versions")?;
            }
        }
        let rule = toml::to_string(&KeyRule { column: column.to_owned(), repeats, order })?;
        let mut mapping = format_detection::owner_settings(&self.row.source).1.to_owned();
        if stated.is_some() {
            let mut sections: toml::Table = mapping.parse()?;
            sections.remove("key");
            mapping = toml::to_string(&sections)?;
        }
        Ok(format!("{mapping}\n[key]\n{rule}"))
    }
}
