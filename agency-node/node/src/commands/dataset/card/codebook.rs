//! Makes a dataset's card from the federation's codebook, and runs `dataset card --codebook`.
//!
//! The codebook comes from the central team and is not trusted. It never reveals a column that the agency hides, and
//! changes neither the agency's own reading rules, nor the privacy unit, nor the contact, nor the terms of use.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use toml::{Table, Value};
use tributary_catalogue::{Codebook, ColumnCard, SharedCodebook};
use tributary_data::source::column_key;
use tributary_messages::{note, warning};
use tributary_process::shell::quoted;
use tributary_value::terminal::align_columns;

use super::own_rules;
use crate::commands::dataset::fit::{self, Agreement, Comparison, Confirmation};
use crate::commands::dataset::unit;
use crate::commands::support::context::find_dataset;
use crate::data_dir::DataDir;
pub(crate) use crate::datasets::codebooks::read;
use crate::datasets::codebooks::{self, FOLDER};
use crate::datasets::records::Records;
use crate::state::storage::DatasetRow;

/// Number of a column's reading rules that are shown for confirmation.
const MAX_SHOWN_RULES: usize = 16;

/// Validates the codebooks of an invitation.
pub(crate) fn check_received(codebooks: &BTreeMap<String, String>) -> anyhow::Result<()> {
    for (dataset, text) in codebooks {
        SharedCodebook::from_toml(text).with_context(|| {
            format!(
                "the invitation's codebook of {dataset} cannot be used: ask the central team to correct it, or upgrade \
                 this node"
            )
        })?;
    }
    Ok(())
}

/// Keeps an invitation's codebooks in the data directory, because the invitation may be deleted after enrolment.
pub(crate) fn save_received(
    dir: &DataDir,
    codebooks: &BTreeMap<String, String>,
) -> anyhow::Result<()> {
    for (dataset, text) in codebooks {
        tributary_files::create_folder(&dir.path().join(FOLDER))?;
        tributary_files::save(&received_path(dir, dataset), text.as_bytes(), false)?;
    }
    Ok(())
}

/// Returns the datasets for which the node has received a codebook, sorted by name.
pub(crate) fn received_datasets(dir: &DataDir) -> Vec<String> {
    let files = std::fs::read_dir(dir.path().join(FOLDER)).into_iter().flatten().flatten();
    let dataset = |path: PathBuf| SharedCodebook::dataset_of_file(&path).map(str::to_owned);
    let mut datasets: Vec<String> = files.filter_map(|file| dataset(file.path())).collect();
    datasets.sort();
    datasets
}

/// Returns the file of a dataset's received codebook.
pub(crate) fn received_path(dir: &DataDir, dataset: &str) -> PathBuf {
    codebooks::path(dir.path(), dataset)
}

/// Returns the columns of a dataset's received codebook, if there is one.
pub(crate) fn received(dir: &DataDir, dataset: &str) -> Option<Codebook> {
    codebooks::received(dir.path(), dataset)
}

/// Keeps the codebook that a card was made from, in place of the one that the node has received before.
pub(crate) fn save_adopted(
    dir: &DataDir,
    dataset: &str,
    shared: &SharedCodebook,
) -> anyhow::Result<()> {
    save_received(dir, &BTreeMap::from([(dataset.to_owned(), shared.to_toml()?)]))
}

/// Returns the command that applies a codebook file together with the mapping that it needs.
pub(crate) fn accept_command(dir: &DataDir, dataset: &str, file: &Path) -> String {
    let (file, dir) = (quoted(file), quoted(dir.path()));
    format!(
        "tributary node dataset card {dataset} --codebook {file} --accept-mapping --data-dir {dir}"
    )
}

/// Returns the columns of a card: those of the `shared` codebook that are not `absent`, and the agency's `own` other
/// columns. A column that the agency hides stays hidden, also under a new name.
pub(crate) fn merge(
    own: &Codebook,
    shared: &Codebook,
    absent: &[String],
    records: &Records,
) -> Codebook {
    let is_hidden = |name: &String| {
        let hides = |(listed, card): (&String, &ColumnCard)| {
            card.hidden && column_key(listed) == column_key(name)
        };
        own.columns.iter().any(hides)
    };
    let mut columns = own.columns.clone();
    for (name, card) in shared.columns.iter().filter(|(name, _)| !absent.contains(name)) {
        let stays_hidden = is_hidden(name) || records.source_columns(name).iter().any(is_hidden);
        let earlier = own.column(name).and_then(|(listed, _)| columns.remove(listed));
        let column = match earlier.filter(|earlier| earlier.hidden) {
            Some(earlier) => earlier,
            None if stays_hidden && !card.hidden => hidden(),
            None => card.clone(),
        };
        columns.insert(name.clone(), column);
    }
    let is_present = |key: &String| !absent.iter().any(|name| column_key(name) == column_key(key));
    let key = own.key.clone().or_else(|| shared.key.clone().filter(is_present));
    let max_records_per_person = shared.max_records_per_person.max(own.max_records_per_person);
    Codebook {
        person: own.person.clone(),
        max_records_per_person,
        key,
        columns,
        ..Codebook::default()
    }
}

/// Names the person column, hides it unless it is described, and hides the undescribed sources of hidden columns.
pub(crate) fn with_person(
    mut codebook: Codebook,
    person: Option<&str>,
    records: &Records,
) -> anyhow::Result<Codebook> {
    codebook.person = person.map(str::to_owned);
    codebook.max_records_per_person.take_if(|_| person.is_none());
    if let Some(person) = person.filter(|person| codebook.column(person).is_none()) {
        codebook.columns.insert(person.to_owned(), hidden());
    }
    let readable = records.columns()?;
    let is_readable = |name: &String| {
        readable
            .as_ref()
            .is_none_or(|names| names.iter().any(|other| column_key(other) == column_key(name)))
    };
    for name in fit::hidden_columns(&codebook) {
        for source in records.source_columns(&name).into_iter().filter(is_readable) {
            if codebook.column(&source).is_none() {
                codebook.columns.insert(source, hidden());
            }
        }
    }
    Ok(codebook)
}

/// Returns the description of a hidden column.
pub(crate) fn hidden() -> ColumnCard {
    ColumnCard { hidden: true, ..ColumnCard::default() }
}

/// Returns the text of a card with these descriptions in place of its own.
pub(crate) fn card_text(mut card: Table, codebook: &Codebook) -> anyhow::Result<String> {
    card.remove("person");
    card.remove("max_records_per_person");
    card.remove("key");
    card.remove("columns");
    card.extend(Table::try_from(codebook)?);
    Ok(toml::to_string(&card)?)
}

/// Returns the fields of a new card other than its columns. An empty text is left for the agency to fill in.
pub(crate) fn card_fields(
    dataset: &str,
    shared: &SharedCodebook,
    contact: &str,
    permission: &str,
) -> Table {
    let or = |text: &str, default: &str| Value::from(if text.is_empty() { default } else { text });
    let (name, email) = split_contact(contact);
    let contact = Table::from_iter([
        ("name".to_owned(), or(name, email)),
        ("email".to_owned(), email.into()),
    ]);
    let terms = Table::from_iter([("permission".to_owned(), permission.into())]);
    let description =
        format!("The records of {dataset}, as the federation's codebook describes them.");
    Table::from_iter([
        ("title".to_owned(), or(&shared.title, dataset)),
        ("description".to_owned(), or(&shared.description, &description)),
        ("contact".to_owned(), contact.into()),
        ("terms".to_owned(), terms.into()),
    ])
}

/// Splits `Data office <data@nih.example>` into the name and the email address. The angle brackets are optional.
pub(crate) fn split_contact(contact: &str) -> (&str, &str) {
    let contact = contact.trim().trim_end_matches('>');
    let (name, email) = contact.rsplit_once(['<', ' ']).unwrap_or(("", contact));
    (name.trim().trim_end_matches(','), email)
}

/// Formats the descriptions that a card would publish, one column to a line.
pub(crate) fn describe(codebook: &Codebook) -> String {
    let row = |(name, card): (&String, &ColumnCard)| {
        let all = card.reading_rules();
        let mut rules = Vec::from_iter(all.iter().take(MAX_SHOWN_RULES).map(ToString::to_string));
        let omitted = all.len() - rules.len();
        rules.extend((omitted > 0).then(|| format!("{omitted} more rules")));
        rules.extend(card.event.iter().map(|event| format!("{event} is the event")));
        vec![format!("  {name}"), card.describe_range(), rules.join(", "), card.about.clone()]
    };
    align_columns(&Vec::from_iter(codebook.columns.iter().map(row)), |_| false).join("\n")
}

/// Warns about the codebook's columns that stay off the card, and about a privacy unit that differs from the codebook's.
pub(crate) fn warn_of_differences(dataset: &str, shared: &Codebook, card: &Codebook) {
    let lacking = shared.columns.keys().filter(|name| card.column(name).is_none());
    for name in lacking {
        warning!(
            "codebook_column_missing",
            "{name}: the table has no such column, so the card omits it, and queries that use it leave this \
             agency out"
        ).emit();
    }
    if let Some(person) = shared.person.as_ref().filter(|_| shared.person != card.person) {
        warning!(
            "codebook_person_column",
            "by the codebook, the column {person} identifies persons, but not at this agency, so queries that \
             protect persons leave it out. While its budget is unused, `tributary node dataset unit {dataset} person \
             --person {}` changes that",
            quoted(person)
        ).emit();
    }
}

/// Writes a draft card, unless a draft exists.
pub(crate) fn save_draft(dir: &DataDir, dataset: &str, text: &str) -> anyhow::Result<()> {
    let draft = super::draft_path(dir, dataset);
    if !draft.exists() {
        tributary_files::save(&draft, text.as_bytes(), false)?;
    }
    println!(
        "{}: a draft card; nothing is published yet. Fill in `contact` and `terms`, and publish it with `tributary \
         node dataset card {dataset} --set FILE`",
        draft.display()
    );
    Ok(())
}

/// Runs `dataset card --codebook`: maps the table to the codebook, and puts the codebook's columns on the card.
pub(crate) async fn adopt(
    dir: &DataDir,
    row: &DatasetRow,
    file: &Path,
    accepts_mapping: bool,
    acceptance: super::Acceptance<'_>,
) -> anyhow::Result<()> {
    let (name, shared, terminal) = (&row.name, read(file)?, acceptance.terminal);
    let storage = dir.storage_unchecked().await?;
    let published = fit::published_card(&storage, name).await?;
    let own = published.as_ref().map(|card| card.codebook()).unwrap_or_default();
    let earlier = received(dir, name).unwrap_or_default();
    let with_own_rules =
        |records: &Records| own_rules::carry_over((&own, &earlier), &shared.codebook, records);
    let comparison = Comparison {
        path: Path::new(&row.path),
        source: &row.source,
        codebook: &with_own_rules(&row.records().map_err(anyhow::Error::msg)?)?,
        hidden: &fit::hidden_columns(&own),
        asks_for_person: true,
        decides_card: true,
    };
    let Agreement { edits, absent, pending_columns, .. } =
        comparison.agree(Confirmation::new(accepts_mapping, terminal))?;
    ensure!(
        pending_columns.is_empty(),
        "nothing was changed; to apply the codebook with this mapping, run `{}`",
        accept_command(dir, name, file)
    );
    let records = edits.applied_to(&row.source)?.records(Path::new(&row.path));
    let records = records.map_err(anyhow::Error::msg)?;
    let person = unit::person_column(dir, name).await?;
    let columns = merge(&own, &with_own_rules(&records)?, &absent, &records);
    let columns = with_person(columns, person.as_deref(), &records)?;
    println!("The columns of the card of {name}:\n{}", describe(&columns));
    warn_of_differences(name, &shared.codebook, &columns);
    let Some(published) = published else {
        fit::store_edits(dir, row, &edits).await?;
        save_adopted(dir, name, &shared)?;
        return save_draft(dir, name, &card_text(card_fields(name, &shared, "", ""), &columns)?);
    };
    if let Some(terminal) = terminal.filter(|_| !accepts_mapping) {
        ensure!(terminal.confirm("Publish them to all researchers", false)?, "nothing was changed");
    }
    fit::store_edits(dir, row, &edits).await?;
    let text = card_text(published.to_toml()?.parse()?, &columns)?;
    let datasets = storage.datasets().await?;
    let row = find_dataset(&datasets, name)?;
    let published =
        super::publish_from_codebook(dir, &storage, row, &text, &shared.codebook, acceptance).await;
    published.context("nothing was published")?;
    let dating = |codebook: &Codebook| (codebook.first_entry.clone(), codebook.calendar);
    if shared.codebook.first_entry.is_some() && dating(&shared.codebook) != dating(&earlier) {
        note!(
            "periods",
            "the codebook divides {name} into periods: `tributary node dataset period {name} --data-dir {}` shows how",
            quoted(dir.path())
        )
        .emit();
    }
    save_adopted(dir, name, &shared)
}
