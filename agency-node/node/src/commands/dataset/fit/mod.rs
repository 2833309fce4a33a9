//! Shows the agency how its table fits its card, and maps names and values that the table spells differently.
//!
//! `tributary_profile::conformance` compares and proposes. Its results are exact facts about the records: they are only
//! printed, and are neither stored nor written to the audit log. The daemon does not use this module.

mod answers;
mod edits;
mod proposal;
#[cfg(test)]
mod tests;

use std::path::Path;

use anyhow::{Context, ensure};
use tributary_data::source::non_records::Depth;
use tributary_job::catalogue::{Codebook, DatasetCard};
use tributary_messages::{say, warning};
use tributary_process::shell::quoted;
use tributary_profile::conformance::{self, Conformance};
use tributary_value::terminal::align_columns;

pub(crate) use self::edits::MappingEdits;
pub(crate) use self::proposal::{Agreement, Comparison, Confirmation};
use super::{check, format_detection, identifiers};
use crate::commands::support::context::find_dataset;
use crate::data_dir::DataDir;
use crate::datasets::format_changes::row_warnings;
use crate::state::storage::{DatasetRow, Storage};

/// Number of unlisted values that `dataset check --codes` shows for a column.
const MAX_SHOWN_SPELLINGS: usize = 20;

/// Returns a dataset's published card.
pub(crate) async fn published_card(
    storage: &Storage,
    name: &str,
) -> anyhow::Result<Option<DatasetCard>> {
    let text = storage.cards().await?.remove(name);
    Ok(text.map(|text| DatasetCard::from_canonical(&text)).transpose()?)
}

/// Formats each column's shares as a table with a heading. The text is empty if no column is counted.
pub(crate) fn format_shares(name: &str, conformance: &Conformance) -> String {
    let shares = conformance.shares();
    if shares.is_empty() {
        return String::new();
    }
    let mut rows = vec![Conformance::HEADINGS.map(str::to_owned).to_vec()];
    rows.extend(shares.into_iter().map(Vec::from));
    let lines = align_columns(&rows, |at| at > 0).join("\n  ");
    format!("{name} as jobs read it (shown only at this agency):\n  {lines}")
}

/// Prints each column's shares and a warning for each mismatch. Returns whether a mismatch is serious.
pub(crate) fn print(
    dir: &DataDir,
    name: &str,
    conformance: &Conformance,
    codebook: &Codebook,
) -> bool {
    let shares = format_shares(name, conformance);
    if !shares.is_empty() {
        println!("{shares}");
    }
    let findings = conformance.findings(codebook);
    findings.iter().for_each(|finding| warning!("mapping_fit", "{}", finding.text).emit());
    if needs_mapping(conformance) {
        say!(
            "`{}` proposes a mapping; a new value belongs on the card",
            propose_command(dir, name)
        );
    }
    findings.iter().any(|finding| finding.is_serious)
}

/// Whether other names or other spellings could explain a mismatch.
pub(crate) fn needs_mapping(conformance: &Conformance) -> bool {
    !conformance.absent.is_empty()
        || conformance.columns.iter().any(|column| !column.spellings.is_empty())
}

/// Returns the command that proposes a mapping for a dataset.
pub(crate) fn propose_command(dir: &DataDir, name: &str) -> String {
    format!("tributary node dataset map {name} --propose --data-dir {}", quoted(dir.path()))
}

/// Runs `dataset check` without a job: compares the table with its card, and fails on a serious mismatch.
pub(super) async fn check_card(
    dir: &DataDir,
    row: &DatasetRow,
    person: Option<String>,
    shows_values: bool,
) -> anyhow::Result<()> {
    let name = &row.name;
    let card = require_card(dir, name).await;
    // The comparison covers only the person column that the card names.
    let on_card = card.as_ref().ok().and_then(|card| card.person.as_ref());
    let person = person.filter(|person| Some(person) != on_card);
    let has_variants = identifiers::warn_of_person_variants(row, person.as_deref());
    let codebook = card?.codebook();
    let records = row.records().map_err(anyhow::Error::msg)?;
    let conformance = conformance::compare(&records, &codebook)?;
    let is_serious = print(dir, name, &conformance, &codebook) || has_variants;
    for warning in row_warnings(name, &records, Depth::AllRows) {
        warning!("mapping_fit", "{warning}").emit();
    }
    for column in conformance.columns.iter().filter(|_| shows_values) {
        if !column.spellings.is_empty() {
            let spellings = column.spellings.iter().map(|(text, cells)| (text.clone(), *cells));
            let listed =
                proposal::list_spellings(spellings.collect(), column.rows, MAX_SHOWN_SPELLINGS);
            println!("{}: unlisted values: {listed}", column.name);
        }
    }
    super::folder::print_inventory(&conformance.files);
    ensure!(!is_serious, "{name} does not fit its card");
    println!("{name} fits its card: {} rows", conformance.rows);
    Ok(())
}

/// Runs `dataset map --propose`.
pub(super) async fn propose(
    dir: &DataDir,
    name: &str,
    confirmation: Confirmation,
) -> anyhow::Result<()> {
    let datasets = dir.storage_unchecked().await?.datasets().await?;
    let row = find_dataset(&datasets, name)?;
    let codebook = require_card(dir, name).await?.codebook();
    let comparison = Comparison {
        path: Path::new(&row.path),
        source: &row.source,
        codebook: &codebook,
        hidden: &hidden_columns(&codebook),
        asks_for_person: true,
        decides_card: false,
    };
    let Agreement { edits, is_pending, questions, .. } = comparison.agree(confirmation)?;
    if !questions.is_empty() {
        println!("open questions:\n  {}", questions.join("\n  "));
        println!(
            "Answer them by running this command at a terminal without --accept-mapping, or add rules to the output of \
             `tributary node dataset map {name} --show` and store it with --mapping. A rule looks like this:"
        );
        println!(
            "[columns.COLUMN]\nfrom = \"YOUR-COLUMN\"\nvalues = {{ \"YOUR-VALUE\" = \"VALUE\" }}\nkeep_others = true"
        );
    }
    if is_pending {
        println!(
            "nothing was changed; to apply it, run `{} --accept-mapping`",
            propose_command(dir, name)
        );
    } else if edits.is_empty() {
        println!(
            "the mapping of {name} is unchanged; `tributary node dataset check {name} --codes` lists the values that its \
             card lacks"
        );
    }
    store_edits(dir, row, &edits).await
}

/// Adds rules to the stored mapping of a registered dataset.
pub(crate) async fn store_edits(
    dir: &DataDir,
    row: &DatasetRow,
    edits: &MappingEdits,
) -> anyhow::Result<()> {
    if edits.is_empty() {
        return Ok(());
    }
    let (_, mapping) = format_detection::owner_settings(&row.source);
    check::store_mapping(dir, row, Some(edits.add_to(mapping)?)).await
}

/// Returns the names of the columns that a card hides.
pub(crate) fn hidden_columns(codebook: &Codebook) -> Vec<String> {
    let hidden = codebook.columns.iter().filter(|(_, column)| column.hidden);
    hidden.map(|(name, _)| name.clone()).collect()
}

async fn require_card(dir: &DataDir, name: &str) -> anyhow::Result<DatasetCard> {
    published_card(&dir.storage_unchecked().await?, name).await?.with_context(|| {
        format!("{name} has no card to compare the table with: `tributary node dataset card {name} --new` prints one")
    })
}
