//! Compares texts with the length on their card, or else with the one that drafts assume. It proposes no length, because a
//! card's must be public knowledge.

use std::collections::BTreeMap;

use tributary_catalogue::{Codebook, ColumnCard, Purpose};
use tributary_data::records::Records;
use tributary_job::spec::text_length::{LONGER_SHARE, TextKind};
use tributary_value::number::format_thousands;

use super::{ColumnCounts, format_share};

/// In a dataset of texts, gives the assumed length to those of `columns` that have none, and returns their names.
pub(super) fn assume_missing(
    records: &Records,
    codebook: &Codebook,
    columns: &mut BTreeMap<String, ColumnCard>,
) -> Vec<String> {
    if codebook.purpose() != Purpose::Texts {
        return Vec::new();
    }
    let person =
        codebook.person.as_deref().and_then(|name| codebook.column(name)).map(|(name, _)| name);
    let open = codebook.columns.iter().filter(|(name, card)| {
        card.may_hold_texts()
            && card.characters.is_none()
            && !card.hidden
            && person != Some(name.as_str())
    });
    let names: Vec<String> = open.map(|(name, _)| name.clone()).collect();
    // A column with only a description may have a type that no job can read.
    if names.is_empty() || records.check_columns(&names).is_err() {
        return Vec::new();
    }
    for (_, card) in columns.iter_mut().filter(|(name, _)| names.contains(name)) {
        card.characters = Some(assumed_length(card));
    }
    names
}

impl ColumnCounts {
    /// Whether more texts exceed the length than its definition allows.
    pub(super) fn has_many_long_texts(&self) -> bool {
        self.out_of_bounds as f64 > LONGER_SHARE * self.rows.saturating_sub(self.missing) as f64
    }

    /// Describes the texts that exceed the length, if they are many.
    pub(super) fn describe_long_texts(&self, card: &ColumnCard) -> Option<String> {
        let (length, source, verb) = match card.characters {
            Some(length) => (length, "on the card", "Raise"),
            None => (assumed_length(card), "that jobs assume without a length on the card", "Set"),
        };
        self.has_many_long_texts().then(|| {
            format!(
                "{} of the rows have more than the {} characters {source}, so jobs cut these texts or read them in part. \
                 {verb} the column's `characters` to a length from public knowledge",
                format_share(self.out_of_bounds, self.rows),
                format_thousands(length)
            )
        })
    }
}

fn assumed_length(card: &ColumnCard) -> u32 {
    let kind = if card.messages { TextKind::Conversation } else { TextKind::Document };
    kind.short_characters()
}
