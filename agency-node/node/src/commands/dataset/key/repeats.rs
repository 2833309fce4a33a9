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
        let (repeats, order) = self.ask_repeats(key, terminal)?;
        self.state_repeats(repeats, order).await
    }

    /// Returns the dataset's key with the number of rows that repeat another's, if there are any and nothing says what they mean.
    /// `described` is the key that the agency's card file or the codebook names.
    pub(crate) fn find_unstated_repeats(
        &self,
        described: Option<&str>,
    ) -> anyhow::Result<Option<(String, u64)>> {
        let is_open = self.person.is_none() && self.records.mapping().key_rule().is_none();
        let Some(key) = described.filter(|key| is_open && self.check(key).is_ok()) else {
            return Ok(None);
        };
        let (_, counts) =
            self.records.clone().with_confirmed_key(Some(key.to_owned())).count_units(None)?;
        Ok((counts.repeated > 0).then(|| (key.to_owned(), counts.repeated)))
    }

    /// Asks what rows with one `key` are, and for the column that orders versions.
    pub(crate) fn ask_repeats(
        &self,
        key: &str,
        terminal: Terminal,
    ) -> anyhow::Result<(Repeats, Option<String>)> {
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
                self.check_order(order.as_deref()).map(|()| order)
            })?;
        }
        Ok((repeats, order))
    }

    /// Stores the statement, and shows what becomes of the rows.
    pub(crate) async fn state_repeats(
        &self,
        repeats: Repeats,
        order: Option<String>,
    ) -> anyhow::Result<()> {
        let stated = self.records.mapping().key_rule().filter(|rule| rule.repeats == repeats);
        let order = order.or_else(|| stated?.order.clone()).filter(|order| !order.is_empty());
        let column = self.column_of_statement(repeats)?;
        self.store_repeats(KeyRule { column, repeats, order: order.clone() }).await?;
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

    /// Whether the dataset has a key, and nothing says yet what rows with the same key mean.
    pub(crate) fn lacks_statement(&self) -> bool {
        self.records.mapping().key_rule().is_none() && self.identifier(None).is_some()
    }

    pub(crate) fn print_statement(&self) {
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

    /// Returns the key that a statement is about.
    fn column_of_statement(&self, repeats: Repeats) -> anyhow::Result<String> {
        let name = &self.row.name;
        self.check_unit(repeats)?;
        let stated = self.records.mapping().key_rule().map(|rule| rule.column.as_str());
        // Only versions need identifiers that never change.
        let proposed = self.identifier(None).filter(|_| repeats == Repeats::Separate);
        let column = self.confirmed().or(stated).or(proposed.as_deref()).with_context(|| {
            format!("{name} has no confirmed key: add --confirm, and --column COLUMN if no codebook names one")
        })?;
        Ok(column.to_owned())
    }

    fn check_unit(&self, repeats: Repeats) -> anyhow::Result<()> {
        ensure!(
            self.person.is_none() || repeats == Repeats::Separate,
            "the rows of {} belong to persons, and all rows of a person count: export only the last versions",
            self.row.name
        );
        Ok(())
    }

    fn check_order(&self, order: Option<&str>) -> anyhow::Result<()> {
        for source in order.into_iter().flat_map(|order| self.records.mapping().inputs(order)) {
            self.records.open()?.select(&[source]).context("the order of versions")?;
        }
        Ok(())
    }

    /// Stores a statement in the owner's mapping, provided that the table has its columns.
    pub(crate) async fn store_repeats(&self, rule: KeyRule) -> anyhow::Result<()> {
        self.check_unit(rule.repeats)?;
        self.check_order(rule.order.as_deref())?;
        if self.records.mapping().key_rule() == Some(&rule) {
            return Ok(());
        }
        let mut mapping = format_detection::owner_settings(&self.row.source).1.to_owned();
        if self.records.mapping().key_rule().is_some() {
            let mut sections: toml::Table = mapping.parse()?;
            sections.remove("key");
            mapping = toml::to_string(&sections)?;
        }
        let mapping = format!("{mapping}\n[key]\n{}", toml::to_string(&rule)?);
        check::store_mapping(self.dir, &self.row, Some(mapping)).await
    }
}
