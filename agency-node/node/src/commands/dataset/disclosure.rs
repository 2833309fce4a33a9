//! Decides what a card may take from the records: nothing, unless the operator was told its origin and has agreed.
//!
//! No privacy budget covers a card. Even its list of columns can reveal a record, because the central team chooses the
//! codebook's names and values. An option such as `--accept-mapping` is no agreement, because it precedes the facts.

use anyhow::ensure;
use tributary_catalogue::FROM_RECORDS_KEY;
use tributary_data::card_file::is_from_records;
use tributary_messages::{say, warning};
use tributary_profile::conformance::Renames;

use super::card::toml_key;
use crate::commands::support::terminal::Terminal;
use crate::datasets::declared;

/// Refuses the text of a card that is marked as read from the records.
pub(crate) fn check_unmarked(text: &str) -> anyhow::Result<()> {
    ensure!(
        !is_from_records(text),
        "{FROM_RECORDS_KEY}: this card's bounds, values and labels were read from the records, so it can reveal a \
         person. Replace them by public knowledge, and then delete this line"
    );
    Ok(())
}

/// Tells the operator, who is about to confirm a mapping, which of its sources were found in the records. Without a
/// terminal, removes these sources.
pub(crate) fn screen_renames(renames: &mut Renames, terminal: Option<Terminal>) {
    for name in &renames.from_records {
        let Some(source) = renames.sources.get(name) else { continue };
        warning!(
            "match_from_records",
            "your column {source:?} seems to be {name}. This match was read from the records, and one record \
             can decide it, which the card would reveal. Use it only if your own documentation confirms it."
        ).emit();
        if terminal.is_none() {
            say!(
                "It is NOT applied. Confirm it at a terminal without --accept-mapping, or add this rule with \
                 `tributary node dataset map` and then run `tributary node dataset card` with --codebook:\n\
                 [columns.{}]\nfrom = {}",
                toml_key(name),
                serde_json::Value::from(source.as_str())
            );
            renames.sources.remove(name);
        }
    }
}

/// Returns a warning if the table would have another default declared count without one of its rows, or with one more.
pub(crate) fn row_count_warning(rows: u64) -> Option<&'static str> {
    (declared::default_for(rows.saturating_sub(1)) != declared::default_for(rows.saturating_add(1))).then_some(
        "the public record count is rounded from the number of rows, and at this table's size one record decides it: \
         set --declared-records to a number that is already public, such as the count that you expect in a year",
    )
}
