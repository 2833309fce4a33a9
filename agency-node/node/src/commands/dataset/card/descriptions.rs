//! Offers the labels that `tributary convert` took from a file, which may be records, for a card.

use std::path::Path;

use tributary_catalogue::Codebook;
use tributary_data::card_file::find_card;
use tributary_messages::say;

use super::codebook;
use crate::commands::support::terminal::Terminal;
use crate::datasets::location;

/// Returns the descriptions in a table's own card that prompts may offer.
pub(crate) fn offer_descriptions(table: &Path, terminal: Terminal) -> anyhow::Result<Codebook> {
    let file = match find_card(&location::resolve(table))? {
        None => find_card(table)?,
        beside_target => beside_target,
    };
    let Some(file) = file else { return Ok(Codebook::default()) };
    if file.is_from_records {
        say!(
            "\n{} describes these columns:\n{}\nThese labels, values and bounds may have been read from the records. \
             On the card, each can reveal a person.",
            file.path.display(),
            codebook::describe(&file.codebook)
        );
        if !terminal.confirm("Are all of them public knowledge", false)? {
            return Ok(Codebook::default());
        }
    }
    Ok(file.codebook)
}
