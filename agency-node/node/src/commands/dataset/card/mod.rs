//! The `tributary node dataset card` command, which manages a dataset's public description.
//!
//! A person writes the card. The table is read to check that it fits the card (`misfits`),
//! and to warn about bounds that equal a column's smallest or largest value, which the card would disclose.

pub(crate) mod codebook;
pub(crate) mod descriptions;
pub(crate) mod misfits;
pub(crate) mod own_rules;
mod template;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use tributary_catalogue::{
    CardError, Codebook, ColumnCard, DatasetCard, RegistrationFacts, Study, card_digest, card_path,
};
use tributary_data::source::Shape;
use tributary_messages::warning;
use tributary_profile::conformance::{self, Conformance};
use tributary_settings::SettingError;
use tributary_settings::nearest::nearest;

pub(crate) use self::misfits::{Acceptance, Draft};
pub(crate) use self::template::toml_key;
use super::exposure::exposure_warnings;
use super::{confirmed_key, fit};
use crate::budget_ledger::BudgetLedger;
use crate::commands::dataset::disclosure;
use crate::commands::support::context::{self, command_event};
use crate::commands::support::terminal::Terminal;
use crate::data_dir::DataDir;
use crate::datasets::records::Records;
use crate::engine::Now;
use crate::state::storage::{Change, DatasetRow, Storage};

/// The action to perform on a dataset card.
#[derive(Debug, Default, clap::Args)]
#[group(multiple = false)]
pub struct CardAction {
    /// Print a TOML template of a card to fill in, with the names of the table's columns. Nothing is published.
    #[arg(long)]
    new: bool,
    /// Publish this file, replacing the current card.
    #[arg(long, value_name = "CARD.toml")]
    set: Option<PathBuf>,
    /// Put the columns of the federation's codebook on the card, after proposing a mapping for the names and values
    /// that the table spells differently. Your contact, terms of use, missing-value markers and codes, other columns
    /// and hidden columns stay as they are. `-` reads standard input.
    #[arg(long, value_name = "CODEBOOK.toml")]
    codebook: Option<PathBuf>,
    /// Print the published card as TOML, so that you can edit it and publish it again with --set.
    #[arg(long)]
    show: bool,
    /// Remove the card and its terms of use from the catalogue. Others may have read it already. Hidden columns stay
    /// hidden.
    #[arg(long)]
    withdraw: bool,
}

/// Runs the command.
pub(super) async fn run_card_action(
    dir: &DataDir,
    name: &str,
    action: &CardAction,
    accepts_mapping: bool,
    accepted_misfits: &[String],
) -> anyhow::Result<()> {
    // Skip the budget ledger's rollback check, because a running daemon may be writing the ledger.
    let storage = dir.storage_unchecked().await?;
    let datasets = storage.datasets().await?;
    let row = context::find_dataset(&datasets, name)?;
    let acceptance = Acceptance { named: accepted_misfits, terminal: Terminal::open() };
    if let Some(file) = &action.set {
        let described =
            tributary_files::read_text(file).ok().and_then(|text| Codebook::from_toml(&text).ok());
        if let Some(described) = described.filter(|_| accepts_mapping) {
            fit::map_to_card(dir, row, &described, fit::Confirmation::Given).await?;
        }
        let datasets = storage.datasets().await?;
        return publish(dir, &storage, context::find_dataset(&datasets, name)?, file, acceptance)
            .await;
    }
    if let Some(file) = &action.codebook {
        return codebook::adopt(dir, row, file, accepts_mapping, acceptance).await;
    }
    if action.new {
        print!("{}{}", template::introduction(name), card_template(row)?);
        return Ok(());
    }
    let cards = storage.cards().await?;
    let Some(text) = cards.get(name) else {
        println!("{name} has no card; --new prints one to fill in");
        return Ok(());
    };
    if action.withdraw {
        let now = context::now(&storage).await?;
        println!("{}", withdraw_card(&storage, name, &now).await?);
        return Ok(());
    }
    let card = DatasetCard::from_canonical(text)?;
    let (version, date) = (card.facts.version, &card.facts.date);
    let heading =
        format!("{name}: card version {version}, dated {date}, hash {}", short_hash(text));
    if action.show {
        print!("# {heading}\n{}", card.to_toml()?)
    } else {
        println!("{heading}: {}", card.title)
    }
    Ok(())
}

/// Publishes a card file together with the facts from the dataset's registration.
pub(crate) async fn publish(
    dir: &DataDir,
    storage: &Storage,
    row: &DatasetRow,
    file: &Path,
    acceptance: Acceptance<'_>,
) -> anyhow::Result<()> {
    let text = std::fs::read_to_string(file)
        .with_context(|| format!("reading the card {}", file.display()))?;
    let draft = prepare(dir, storage, row, &text, acceptance).await;
    let draft = draft.with_context(|| format!("{}: nothing was published", file.display()))?;
    publish_draft(dir, storage, draft).await
}

/// Like [`publish`], for a card's text.
pub(crate) async fn publish_text(
    dir: &DataDir,
    storage: &Storage,
    row: &DatasetRow,
    text: &str,
    acceptance: Acceptance<'_>,
) -> anyhow::Result<()> {
    publish_draft(dir, storage, prepare(dir, storage, row, text, acceptance).await?).await
}

/// Like [`publish_text`], without the warning that a bound may come from the records if the `shared` codebook gave it.
pub(crate) async fn publish_from_codebook(
    dir: &DataDir,
    storage: &Storage,
    row: &DatasetRow,
    text: &str,
    shared: &Codebook,
    acceptance: Acceptance<'_>,
) -> anyhow::Result<()> {
    let draft = check_text(dir, storage, row, text).await?;
    let mut warnings = exposure_warnings(&draft.card, &records(row)?)?;
    if let Some(conformance) = &draft.conformance {
        warnings.extend(extreme_bound_warnings(&draft.card, conformance, shared));
    }
    let draft = misfits::admit(dir, storage, row, Draft { warnings, ..draft }, acceptance).await?;
    publish_draft(dir, storage, draft).await
}

/// Where the draft of a dataset's card is kept.
pub(crate) fn draft_path(dir: &DataDir, dataset: &str) -> PathBuf {
    card_path(dir.path(), dataset)
}

async fn prepare(
    dir: &DataDir,
    storage: &Storage,
    row: &DatasetRow,
    text: &str,
    acceptance: Acceptance<'_>,
) -> anyhow::Result<Draft> {
    let draft = check_text(dir, storage, row, text).await?;
    misfits::admit(dir, storage, row, draft, acceptance).await
}

async fn check_text(
    dir: &DataDir,
    storage: &Storage,
    row: &DatasetRow,
    text: &str,
) -> anyhow::Result<Draft> {
    let (now, _) = context::read_clock(storage).await?;
    draft_card(text, card_facts(dir, storage, row, &now).await?, row)
}

async fn publish_draft(dir: &DataDir, storage: &Storage, draft: Draft) -> anyhow::Result<()> {
    let Draft { card, warnings, conformance } = draft;
    let (name, now) = (&card.facts.dataset, context::now(storage).await?);
    if let Some(conformance) = &conformance {
        fit::print(dir, name, conformance, &card.codebook());
    }
    warnings.iter().for_each(|warning| warning!("dataset_card", "{warning}").emit());
    let before = storage.newest_card(name).await?;
    let shown_before = storage.cards().await?.remove(name).unwrap_or_default();
    println!("{}", publish_card(storage, &card, &now).await?);
    warn_of_unhidden_columns(&before, &card);
    if let Some(warning) = own_rules::dropped_warning(&before, &card) {
        warning!("reading_rules_dropped", "{warning}").emit();
    }
    let study_warning = study_exposure_warning(storage, &shown_before, &card).await?;
    study_warning.iter().for_each(|warning| warning!("study_columns", "{warning}").emit());
    println!("The running daemon sends the card to the aggregator, which shows it to its users");
    if storage.retired().await?.contains_key(name) {
        println!(
            "{name} is retired: nobody sees its card until `tributary node dataset retire --undo`"
        );
    }
    Ok(())
}

/// Returns the fields of a dataset's next card that the node fills in, such as the declared record count and the card's
/// version. Fails if the dataset is withdrawn.
pub(crate) async fn card_facts(
    dir: &DataDir,
    storage: &Storage,
    row: &DatasetRow,
    now: &Now,
) -> anyhow::Result<RegistrationFacts> {
    let name = &row.name;
    ensure!(
        !storage.withdrawn().await?.contains_key(name),
        "{name} is withdrawn, and nobody would see its card"
    );
    let ledger = BudgetLedger::replay(&storage.ledger_entries().await?)?;
    Ok(RegistrationFacts {
        agency: dir.config()?.agency,
        dataset: name.clone(),
        records: row.declared_records,
        unit: ledger.status(name).context("the dataset has no budget")?.unit.to_string(),
        version: storage.newest_card_version(name).await?.saturating_add(1),
        date: now.0.chars().take("YYYY-MM-DD".len()).collect(),
    })
}

/// Parses a card and checks it against the table.
pub(crate) fn draft_card(
    text: &str,
    facts: RegistrationFacts,
    row: &DatasetRow,
) -> anyhow::Result<Draft> {
    disclosure::check_unmarked(text)?;
    ensure!(
        !Codebook::from_toml(text).is_ok_and(|codebook| codebook.first_entry.is_some()),
        "`first_entry` and `calendar` belong to a codebook: remove them from the card, or apply the file with `tributary node \
         dataset card {} --codebook FILE`",
        row.name
    );
    check_against_table(DatasetCard::from_toml(text, facts)?, &records(row)?)
}

/// Publishes a card, replacing the current one, and returns a one-line confirmation.
pub(crate) async fn publish_card(
    storage: &Storage,
    card: &DatasetCard,
    now: &Now,
) -> anyhow::Result<String> {
    let published = confirmed_key::carry_over(storage, card).await?;
    let outcome = store_card(storage, &published, now).await?;
    Ok(match card.key.as_ref().filter(|_| published.key.is_none() && card.person.is_none()) {
        Some(key) => format!(
            "{outcome}. Jobs use its key only once it is confirmed (`tributary node dataset key {} --confirm --column {}`)",
            card.facts.dataset,
            tributary_process::shell::quoted(key)
        ),
        None => outcome,
    })
}

/// Like [`publish_card`], for a card whose key is confirmed.
pub(super) async fn store_card(
    storage: &Storage,
    card: &DatasetCard,
    now: &Now,
) -> anyhow::Result<String> {
    let ledger = BudgetLedger::replay(&storage.ledger_entries().await?)?;
    let periods = crate::datasets::periods::offered(&ledger, &card.facts.dataset);
    let card = &DatasetCard { periods, ..card.clone() };
    let (name, version, text) = (&card.facts.dataset, card.facts.version, card.to_canonical()?);
    let key_change = confirmed_key::describe_change(storage, name, card.key.as_deref()).await?;
    let outcome = format!("{name}: card {version} is published, {}{key_change}", short_hash(&text));
    audit_card_change(storage, outcome.clone(), now).await?;
    let remark = super::new_version::record_card_change(storage, name, Some(card), &now.0).await?;
    storage.publish_card(name, version, &text).await?;
    Ok(outcome + remark)
}

/// Removes a dataset's card from the catalogue, and returns a one-line confirmation.
pub(crate) async fn withdraw_card(
    storage: &Storage,
    name: &str,
    now: &Now,
) -> anyhow::Result<String> {
    let key_change = confirmed_key::describe_change(storage, name, None).await?;
    let outcome = format!("{name} no longer has a card{key_change}");
    audit_card_change(storage, outcome.clone(), now).await?;
    let remark = super::new_version::record_card_change(storage, name, None, &now.0).await?;
    storage.withdraw_card(name).await?;
    Ok(outcome + remark)
}

/// Returns a card template for a table.
pub(crate) fn card_template(row: &DatasetRow) -> anyhow::Result<String> {
    let columns = records(row)?.columns().with_context(|| row.path.clone())?;
    Ok(template::template_toml(columns.as_deref()))
}

/// Warns about columns that the previous card (canonical text) hid and that jobs may now read.
fn warn_of_unhidden_columns(before: &str, new_card: &DatasetCard) {
    let shown = unhidden_columns(before, new_card);
    if !shown.is_empty() {
        warning!(
            "columns_unhidden",
            "these columns are no longer hidden, and jobs may read them: {}. A card with `hidden = true` \
             for each hides them again",
            shown.join(", ")
        ).emit();
    }
}

/// Returns the columns that the previous card (canonical text) hid and the new one does not.
pub(crate) fn unhidden_columns(before: &str, new_card: &DatasetCard) -> Vec<String> {
    let hides = |card: &DatasetCard, name: &String| {
        card.columns.get(name).is_some_and(|column| column.hidden)
    };
    let Ok(before) = DatasetCard::from_canonical(before) else { return Vec::new() };
    let names = before.columns.keys().filter(|name| hides(&before, name));
    names.filter(|name| !hides(new_card, name)).cloned().collect()
}

/// Returns a warning if `card` exposes new columns to an approved study. A study without a column list may read every
/// column that the card lists and does not hide. `before` is the previous card's canonical text.
pub(crate) async fn study_exposure_warning(
    storage: &Storage,
    before: &str,
    card: &DatasetCard,
) -> anyhow::Result<Option<String>> {
    let shown = |card: &DatasetCard| -> BTreeSet<String> {
        let shown = card.columns.iter().filter(|(_, column)| !column.hidden);
        shown.map(|(name, _)| name.clone()).collect()
    };
    let before = DatasetCard::from_canonical(before).map(|card| shown(&card)).unwrap_or_default();
    let newly_shown: Vec<String> = shown(card).difference(&before).cloned().collect();
    let consent = storage.consent().await?;
    let covers_all_columns = |(hash, study): &(&String, &Study)| {
        study.dataset == card.facts.dataset
            && study.columns.is_empty()
            && consent.approvals_of(hash).next().is_some()
    };
    let studies = consent.studies.iter().filter(covers_all_columns);
    let studies: Vec<&str> =
        studies.map(|(hash, _)| hash.get(..12).unwrap_or(hash.as_str())).collect();
    Ok((!newly_shown.is_empty() && !studies.is_empty()).then(|| {
        format!(
            "jobs of approved studies may read these columns from now on, without further approval: {}. The following \
             studies are affected, because they list no columns: {}. To revoke an approval, run `tributary node study \
             revoke`",
            newly_shown.join(", "),
            studies.join(", ")
        )
    }))
}

/// Checks a card against the table. A column of the card that the header lacks is an error. Warns about bounds that
/// equal a column's smallest or largest value, and about hidden columns that the mapping exposes.
fn check_against_table(card: DatasetCard, records: &Records) -> anyhow::Result<Draft> {
    if card.columns.is_empty() && card.person.is_none() {
        return Ok(Draft { card, warnings: Vec::new(), conformance: None });
    }
    let conformance = conformance::compare(records, &card.codebook())?;
    // Without a header, a column that no row has is an empty one.
    let mut absent = conformance.absent.clone();
    absent.retain(|name| !conformance.unseen.contains(name));
    if !absent.is_empty() {
        let header_columns = records.columns()?;
        let mistake = |name: &String| missing_column(name, header_columns.as_deref());
        let mistakes = absent.iter().map(mistake).collect();
        return Err(CardError::from_card_mistakes(mistakes).into());
    }
    let mistakes =
        wrong_picture_sizes(&card, records.columns()?.as_deref(), records.picture_shape());
    if !mistakes.is_empty() {
        return Err(CardError::from_card_mistakes(mistakes).into());
    }
    let mut warnings = exposure_warnings(&card, records)?;
    warnings.extend(extreme_bound_warnings(&card, &conformance, &Codebook::default()));
    Ok(Draft { card, warnings, conformance: Some(conformance) })
}

/// Returns a warning for each bound that equals its column's smallest or largest value, unless the `public` codebook has it.
fn extreme_bound_warnings(
    card: &DatasetCard,
    conformance: &Conformance,
    public: &Codebook,
) -> Vec<String> {
    let mut warnings = Vec::new();
    for counts in &conformance.columns {
        let name = &counts.name;
        let number = card.columns.get(name).and_then(|column| column.number.as_ref());
        let Some((number, (smallest, largest))) = number.zip(counts.range) else { continue };
        let given = public.column(name).and_then(|(_, column)| column.number.as_ref());
        let is_public = |bound| given.is_some_and(|given| [given.min, given.max].contains(&bound));
        for (bound, card_bound, extreme) in
            [("min", number.min, smallest), ("max", number.max, largest)]
        {
            if card_bound == extreme && !is_public(card_bound) {
                warnings.push(format!(
                    "columns.{name}.number: {bound} = {card_bound} equals the smallest or largest value in your \
                     records. If the bound was taken from the records, the card reveals that value: publish a bound \
                     that is public knowledge instead"
                ));
            }
        }
    }
    warnings
}

/// Returns a mistake for each picture that has more or fewer pixel columns than the table, or another width or
/// height than the folder's pictures have in the mapping (`mapped`). A job would read a distorted part of it.
fn wrong_picture_sizes(
    card: &DatasetCard,
    header_columns: Option<&[String]>,
    mapped: Option<Shape>,
) -> Vec<SettingError> {
    let mistake = |(name, column): (&String, &ColumnCard)| {
        let (picture, pixels) = column.as_pictures(name)?;
        let header = header_columns?;
        let has = |index: usize| {
            let wanted = format!("{}{index}", pixels.name());
            header.iter().any(|found| found.eq_ignore_ascii_case(&wanted))
        };
        let count = pixels.width();
        let differs = match mapped {
            Some(own) => own != tributary_data::records::to_folder_shape(picture),
            None => !pixels.is_array() && (!has(count.saturating_sub(1)) || has(count)),
        };
        differs.then(|| SettingError {
            field: format!(
                "columns.{name}.{}",
                if pixels.is_array() { "array" } else { "picture" }
            ),
            problem:
                "differs from the table's pictures: state the size that the dataset's mapping has"
                    .to_owned(),
        })
    };
    card.columns.iter().filter_map(mistake).collect()
}

fn missing_column(name: &str, header_columns: Option<&[String]>) -> SettingError {
    let nearest = nearest(name, header_columns.unwrap_or_default().iter().map(String::as_str));
    let problem = match nearest {
        Some(suggestion) => format!("the table has no such column; did you mean {suggestion:?}?"),
        None => "the table has no such column".to_owned(),
    };
    SettingError { field: format!("columns.{name}"), problem }
}

fn records(row: &DatasetRow) -> anyhow::Result<Records> {
    row.records().map_err(anyhow::Error::msg)
}

/// Returns the hash prefix by which the node and the aggregator identify a card.
fn short_hash(text: &str) -> String {
    hex::encode(card_digest(text.as_bytes()).0).chars().take(12).collect()
}

/// Records a card command in the audit log.
async fn audit_card_change(storage: &Storage, outcome: String, now: &Now) -> anyhow::Result<()> {
    Ok(storage.record(&now.0, &command_event("dataset card", outcome), Change::None).await?)
}

#[cfg(test)]
mod tests;
