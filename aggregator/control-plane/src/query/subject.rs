//! The subject of a [`PreparedQuery`](super::PreparedQuery): an SQL query or a statistical analysis.

use tributary_analysis_client::{AnalysisQuery, Schema, SqlQuery};
use tributary_catalogue::DatasetCard;
use tributary_drafting::columns::Columns;
use tributary_job::query::QuerySpec;
use tributary_sql::Options;

use super::columns::merge_cards;
use super::prepared::unknown_table_error;
use crate::catalogue::Entry;

/// A request that compiles to a typed query, given the cards of the eligible agencies.
pub trait Subject: Sync {
    /// Returns the dataset's name.
    fn table(&self) -> &str;

    /// Returns the columns that the request refers to.
    fn columns(&self) -> Vec<String>;

    /// Returns the typed query, with notes for the researcher. `columns` is the merge of `cards`.
    ///
    /// # Errors
    /// Fails if the request does not match the dataset cards.
    fn compile(
        &self,
        columns: &Columns,
        cards: &[(&Entry, &DatasetCard)],
        options: &Options,
    ) -> anyhow::Result<(QuerySpec, Vec<String>)>;
}

impl Subject for SqlQuery {
    fn table(&self) -> &str {
        self.parsed.table()
    }

    /// A name may be that of a column or an expression, so both readings are listed.
    fn columns(&self) -> Vec<String> {
        [self.parsed.columns(), self.stored_columns(&|_| false).unwrap_or_default()].concat()
    }

    fn compile(
        &self,
        columns: &Columns,
        _: &[(&Entry, &DatasetCard)],
        options: &Options,
    ) -> anyhow::Result<(QuerySpec, Vec<String>)> {
        Self::compile(self, columns, options)
    }
}

impl Subject for AnalysisQuery<'_> {
    fn table(&self) -> &str {
        self.request.dataset()
    }

    fn columns(&self) -> Vec<String> {
        [self.named_columns(), self.stored_columns(&|_| false).unwrap_or_default()].concat()
    }

    /// Ignores the SQL options, because an analysis has its own options.
    fn compile(
        &self,
        columns: &Columns,
        cards: &[(&Entry, &DatasetCard)],
        _: &Options,
    ) -> anyhow::Result<(QuerySpec, Vec<String>)> {
        let (schema, mut notes) = self.schema(columns, declared_sizes(cards))?;
        let (query, remarks) = Self::compile(self, columns, &schema)?;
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
    anyhow::ensure!(!entries.is_empty(), unknown_table_error(table, catalogue));
    entries.sort_by_key(|entry| entry.report.agency.as_str());
    let cards: Vec<_> =
        entries.into_iter().filter_map(|entry| Some((entry, entry.card.as_ref()?))).collect();
    anyhow::ensure!(
        !cards.is_empty(),
        "no agency has published a card of {table}, so its columns are unknown"
    );
    question.schema(&merge_cards(&cards), declared_sizes(&cards))
}

/// Returns each agency's name and declared number of rows.
fn declared_sizes(cards: &[(&Entry, &DatasetCard)]) -> Vec<(String, u64)> {
    cards
        .iter()
        .map(|(entry, _)| (entry.report.agency.to_string(), entry.report.declared_records))
        .collect()
}
