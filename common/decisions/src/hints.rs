//! What a local table says about its columns beyond a dataset card.
//!
//! Everything here is derived from records, so drafts for real agencies have no hints. A hint never overrides a card:
//! it concerns a column whose description was proposed from the table, or it only adds a note.

use std::collections::BTreeMap;

use crate::decision::Decision;
use crate::kind::Kind;
use crate::left_out::LeftOut;

/// The findings about a local table.
#[derive(Debug, Clone, Default)]
pub struct TableHints {
    /// The table's columns, in the order of its header.
    pub order: Vec<String>,
    /// The columns whose descriptions were proposed from the table, because no card states their type.
    pub proposed: BTreeMap<String, ProposedColumn>,
    /// Whether even the card's own bounds were read from the records.
    pub is_card_from_records: bool,
    /// The columns that the table shows to be unusable as inputs.
    pub left_out: Vec<LeftOut>,
    /// The kind of a proposed target.
    pub kind: Option<Kind>,
    /// Another kind that suits a proposed target.
    pub other_kind: Option<Kind>,
    /// For a proposed duration: the follow-up times of the rows, by the text of their target.
    pub durations: BTreeMap<String, Vec<f64>>,
    /// Notes on the table's contents, to report with the draft's decisions.
    pub decisions: Vec<Decision>,
}

/// The findings about a column whose description was proposed.
#[derive(Debug, Clone, Copy, Default)]
pub struct ProposedColumn {
    /// Whether a logarithm spreads the column's numbers more evenly.
    pub is_skewed: bool,
    /// Whether the cells are sentences, as opposed to numbers, names or codes.
    pub has_sentences: bool,
    /// In a table of texts: whether over 90 % of the cells that have a value are true or false.
    pub is_boolean: bool,
}

impl TableHints {
    /// Whether a column's description was proposed from the table.
    #[must_use]
    pub fn is_proposed(&self, column: &str) -> bool {
        self.proposed.contains_key(column)
    }

    /// Returns why the table excludes a column from the model's inputs, if it does.
    #[must_use]
    pub fn exclusion(&self, column: &str) -> Option<&LeftOut> {
        self.left_out.iter().find(|left_out| left_out.column == column)
    }
}
