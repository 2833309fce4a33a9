//! Shows the agency how its table fits its card, and maps names and values that the table spells differently.
//!
//! `tributary_profile::conformance` compares and proposes. Its results are exact facts about the records: they stay at
//! the agency, and are not written to the audit log. The daemon does not use this module.

mod answers;
mod edits;
mod proposal;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context, ensure};
use tributary_catalogue::{Codebook, DatasetCard};
use tributary_messages::{say, warning};
use tributary_process::shell::quoted;
use tributary_profile::conformance::Conformance;
use tributary_value::terminal::align_columns;

pub(crate) use self::edits::MappingEdits;
pub(crate) use self::proposal::{Agreement, Comparison, Confirmation};
use super::check::{self, CheckOptions};
use super::format_detection;
use crate::commands::support::context::{self, find_dataset};
use crate::data_dir::DataDir;
use crate::datasets::periods;
use crate::problems::{self, Inputs, OpenProblems, Stored};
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

/// Formats each column's shares as a table with a heading.
pub(crate) fn format_shares(name: &str, shares: &[[String; 4]]) -> String {
    let mut rows = vec![Conformance::HEADINGS.map(str::to_owned).to_vec()];
    rows.extend(shares.iter().map(|row| row.to_vec()));
    let lines = align_columns(&rows, |at| at > 0).join("\n  ");
    format!("{name} as jobs read it (shown only at this agency):\n  {lines}")
}

/// Prints how a table fits a card that is about to be published: each column's shares, and a warning for each mismatch.
pub(crate) fn print(dir: &DataDir, name: &str, conformance: &Conformance, codebook: &Codebook) {
    print_shares(name, &conformance.shares());
    let findings = conformance.findings(codebook);
    findings.iter().for_each(|finding| warning!("mapping_fit", "{}", finding.text).emit());
    let has_other_spellings = conformance.columns.iter().any(|column| !column.spellings.is_empty());
    if has_other_spellings || !conformance.absent.is_empty() {
        say!(
            "`{}` proposes a mapping; a new value belongs on the card",
            propose_command(dir, name)
        );
    }
}

/// Returns the command that proposes a mapping for a dataset.
pub(crate) fn propose_command(dir: &DataDir, name: &str) -> String {
    format!("tributary node dataset map {name} --propose --data-dir {}", quoted(dir.path()))
}

/// Runs `dataset check`: the pass over the dataset, and then the comparison with a `job` file if there is one. A `mapping`
/// file is only tried.
pub(crate) async fn check(
    dir: &DataDir,
    name: &str,
    job: Option<&Path>,
    mapping: Option<&Path>,
    codes: bool,
) -> anyhow::Result<()> {
    let storage = dir.storage().await?;
    let inputs = Inputs::load(&storage).await?;
    let mut row = find_dataset(&inputs.datasets, name)?.clone();
    if let Some(file) = mapping {
        check::try_mapping(&mut row, file, format_detection::protected_unit(dir, name).await?)?;
    }
    let (findings, conformance) = problems::examine(&inputs, &row);
    let filter = inputs.ledger.open_filter(name);
    if !findings.counts.is_empty() {
        println!("{}", periods::describe(name, filter.as_ref(), &findings.counts));
    }
    if job.is_none() {
        print_shares(name, &findings.shares);
        conformance.iter().for_each(|conformance| print_details(conformance, codes));
    }
    findings.remarks.iter().for_each(|remark| warning!("mapping_fit", "{}", remark.text()).emit());
    let mut datasets = Stored::read(dir.path()).datasets;
    datasets.insert(name.to_owned(), findings);
    let list = OpenProblems::from_findings(&inputs, &storage, datasets).await?;
    list.for_dataset(name).for_each(|problem| warning!("open_problem", "{problem}").emit());

    let verdict = match job {
        Some(job) => {
            let (person, assets) = (inputs.person_column(name), dir.assets());
            let codebook = inputs.card(name).map(|card| card.codebook()).unwrap_or_default();
            check::check_dataset(
                &row,
                &CheckOptions { job, person, codes, assets, periods: filter, codebook },
            )
        }
        None => require_card(dir, name).await.map(|_| match &conformance {
            Some(conformance) => format!("{name} fits its card: {} rows", conformance.rows),
            None => format!("the daemon has found no blocking problem in {name}"),
        }),
    }?;
    let blocking = list.for_dataset(name).filter(|problem| problem.effect.fails_checks());
    let blocking = Vec::from_iter(BTreeSet::from_iter(blocking.map(|it| it.code.as_str())));
    ensure!(blocking.is_empty(), "{name} has blocking problems: {}", blocking.join(", "));
    println!("{verdict}");
    Ok(())
}

/// Runs `dataset check --accept-export`.
pub(super) async fn accept_export(dir: &DataDir, name: &str) -> anyhow::Result<()> {
    let storage = dir.storage().await?;
    let inputs = Inputs::load(&storage).await?;
    let row = find_dataset(&inputs.datasets, name)?;
    ensure!(
        !storage.withdrawn().await?.contains_key(name),
        "{name} is withdrawn, so its table is not read again"
    );
    let (findings, _) = problems::examine(&inputs, row);
    let [earlier, rows] = problems::accept_export(&storage, name, &findings).await?;
    // The audit log gets no exact count.
    let outcome = format!("the present export of {name} is accepted");
    let event = context::command_event("dataset check", outcome.as_str());
    context::record_event(&storage, &event).await?;
    println!("{outcome}: later ones are compared with its {rows} rows, instead of {earlier}");
    Ok(())
}

fn print_shares(name: &str, shares: &[[String; 4]]) {
    if !shares.is_empty() {
        println!("{}", format_shares(name, shares));
    }
}

/// Prints a folder's unusable files and, if asked, the unlisted values. Neither is stored.
fn print_details(conformance: &Conformance, shows_values: bool) {
    for column in conformance.columns.iter().filter(|_| shows_values) {
        if !column.spellings.is_empty() {
            let spellings = column.spellings.iter().map(|(text, cells)| (text.clone(), *cells));
            let listed =
                proposal::list_spellings(spellings.collect(), column.rows, MAX_SHOWN_SPELLINGS);
            println!("{}: unlisted values: {listed}", column.name);
        }
    }
    super::folder::print_inventory(&conformance.files);
}

/// Runs `dataset map --propose`.
pub(super) async fn propose(
    dir: &DataDir,
    name: &str,
    confirmation: Confirmation,
) -> anyhow::Result<()> {
    let datasets = dir.storage_unchecked().await?.datasets().await?;
    let row = find_dataset(&datasets, name)?;
    // A table that does not fit its codebook has no card yet.
    let card = require_card(dir, name).await.map(|card| card.codebook());
    let codebook =
        card.or_else(|error| crate::datasets::codebooks::received(dir.path(), name).ok_or(error))?;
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

/// Maps a registered table to the columns of a card that is about to be published, as far as that is confirmed.
pub(crate) async fn map_to_card(
    dir: &DataDir,
    row: &DatasetRow,
    described: &Codebook,
    confirmation: Confirmation,
) -> anyhow::Result<()> {
    let comparison = Comparison {
        path: Path::new(&row.path),
        source: &row.source,
        codebook: described,
        hidden: &hidden_columns(described),
        asks_for_person: true,
        decides_card: true,
    };
    store_edits(dir, row, &comparison.agree(confirmation)?.edits).await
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
