//! The subject of a [`PreparedQuery`](super::PreparedQuery): an SQL query or a statistical analysis.

use tributary_job::catalogue::DatasetCard;
use tributary_job::query::QuerySpec;
use tributary_sql::{Options, ParsedQuery};
use tributary_statistics::{AnalysisQuery, Schema};

use super::columns::Columns;
use super::prepared::unknown_table_message;
use crate::catalogue::Entry;

/// A request that compiles to a typed query, given the cards of the eligible agencies.
pub trait Subject: Sync {
    /// Returns the dataset's name.
    fn table(&self) -> &str;

    /// Returns the columns that the request refers to.
    fn columns(&self) -> Vec<String>;

    /// Returns the typed query, with notes for the researcher.
    ///
    /// # Errors
    /// Fails if the request does not match the dataset cards.
    fn compile(
        &self,
        cards: &[(&Entry, &DatasetCard)],
        options: &Options,
    ) -> anyhow::Result<(QuerySpec, Vec<String>)>;
}

impl Subject for ParsedQuery {
    fn table(&self) -> &str {
        Self::table(self)
    }

    fn columns(&self) -> Vec<String> {
        Self::columns(self)
    }

    fn compile(
        &self,
        cards: &[(&Entry, &DatasetCard)],
        options: &Options,
    ) -> anyhow::Result<(QuerySpec, Vec<String>)> {
        let columns = Columns::from_cards(cards.iter().map(|(_, card)| *card));
        Ok(self.compile_with_remarks(&columns.schema(), options)?)
    }
}

impl Subject for AnalysisQuery<'_> {
    fn table(&self) -> &str {
        self.request.dataset()
    }

    fn columns(&self) -> Vec<String> {
        self.named_columns()
    }

    /// Ignores the SQL options, because an analysis has its own options.
    fn compile(
        &self,
        cards: &[(&Entry, &DatasetCard)],
        _: &Options,
    ) -> anyhow::Result<(QuerySpec, Vec<String>)> {
        let (sql_schema, schema, mut notes) = schemas(self, cards)?;
        let (query, remarks) = Self::compile(self, &sql_schema, &schema)?;
        notes.extend(remarks);
        Ok((query, notes))
    }
}

/// Returns the schema of an analysis' dataset, merged from the cards in the catalogue, and notes about unusable
/// columns.
///
/// # Errors
/// If no agency has a card of the dataset, or the analysis names an unknown column.
pub fn analysis_schema(
    question: &AnalysisQuery<'_>,
    catalogue: &[Entry],
) -> anyhow::Result<(Schema, Vec<String>)> {
    let table = question.request.dataset();
    let mut entries: Vec<&Entry> = catalogue
        .iter()
        .filter(|entry| entry.report.dataset.as_str().eq_ignore_ascii_case(table))
        .collect();
    anyhow::ensure!(!entries.is_empty(), unknown_table_message(table, catalogue));
    entries.sort_by_key(|entry| entry.report.agency.as_str());
    let cards: Vec<_> =
        entries.into_iter().filter_map(|entry| Some((entry, entry.card.as_ref()?))).collect();
    anyhow::ensure!(
        !cards.is_empty(),
        "no agency has published a card of {table}, so its columns are unknown"
    );
    schemas(question, &cards).map(|(_, schema, notes)| (schema, notes))
}

/// Returns the SQL schema for the row filter, the schema for the analysis, and notes. A request for all columns gets
/// those that every dataset card lists with a compatible type and values, so that no agency is left out for a column
/// that was not explicitly requested.
fn schemas(
    question: &AnalysisQuery<'_>,
    cards: &[(&Entry, &DatasetCard)],
) -> anyhow::Result<(tributary_sql::Schema, Schema, Vec<String>)> {
    let columns = Columns::from_cards(cards.iter().map(|(_, card)| *card));
    let sql_schema = columns.schema();
    let is_usable = |name: &str| {
        !question.takes_all_columns()
            || cards.iter().all(|(_, card)| columns.exclusion_reason(card, name).is_none())
    };
    let (usable, inconsistent): (Vec<_>, Vec<_>) =
        sql_schema.columns().iter().cloned().partition(|(name, _)| is_usable(name));
    let agencies = cards
        .iter()
        .map(|(entry, _)| (entry.report.agency.to_string(), entry.report.declared_records));
    let (schema, mut notes) =
        question.schema(&tributary_sql::Schema::new(usable), agencies.collect())?;
    if !inconsistent.is_empty() {
        let names: Vec<String> = inconsistent.into_iter().map(|(name, _)| name).collect();
        notes.push(format!(
            "columns left out, because the agencies' cards describe them inconsistently: {}",
            names.join(", ")
        ));
    }
    Ok((sql_schema, schema, notes))
}
