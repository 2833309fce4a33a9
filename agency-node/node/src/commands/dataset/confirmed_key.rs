//! Keeps a dataset's confirmed key consistent with a new card or mapping. This module confirms no key.

use anyhow::ensure;
use tributary_catalogue::{Codebook, DatasetCard};
use tributary_data::mapping::identities::Identifier;
use tributary_data::periods::PeriodFilter;

use crate::datasets::records::Records;
use crate::state::storage::{DatasetRow, FirstMonthList, Storage};

/// Returns a dataset's confirmed key. An unreadable card confirms none.
pub(super) async fn confirmed(storage: &Storage, name: &str) -> anyhow::Result<Option<String>> {
    Ok(readable_card(storage, name).await?.and_then(|card| card.key))
}

async fn readable_card(storage: &Storage, name: &str) -> anyhow::Result<Option<DatasetCard>> {
    Ok(storage.cards().await?.get(name).and_then(|text| DatasetCard::from_canonical(text).ok()))
}

/// Gives a new card the key that is confirmed already, unless it names another identifier. A card file confirms nothing.
pub(super) async fn carry_over(
    storage: &Storage,
    card: &DatasetCard,
) -> anyhow::Result<DatasetCard> {
    let described = card.codebook();
    let earlier = readable_card(storage, &card.facts.dataset).await?;
    let is_same = |earlier: &DatasetCard| {
        described.identifier().is_none_or(|named| Some(named) == earlier.key.as_deref())
    };
    let (key, key_confirmation) = earlier
        .filter(is_same)
        .map(|earlier| (earlier.key, earlier.key_confirmation))
        .unwrap_or_default();
    let Codebook { key, columns, .. } = Codebook { key, ..described }.with_hidden_key()?;
    Ok(DatasetCard { key, key_confirmation, columns, ..card.clone() })
}

/// Returns the clause with which a card's audit event states that the confirmed key becomes `new`.
pub(super) async fn describe_change(
    storage: &Storage,
    name: &str,
    new: Option<&str>,
) -> anyhow::Result<String> {
    Ok(match (confirmed(storage, name).await?, new) {
        (None, Some(key)) => format!("; the key {key} is confirmed"),
        (Some(key), None) => {
            format!("; the key {key} is no longer confirmed, and jobs that use it end at this node")
        }
        _ => String::new(),
    })
}

/// Refuses a new mapping under which the list of first periods would no longer recognise the persons or records.
pub(super) fn check_identifiers(
    before: &DatasetRow,
    (old, new): (&Records, &Records),
    filter: &PeriodFilter,
) -> anyhow::Result<()> {
    let Some(identifier) = old.mapping().identifier(Some(filter)).filter(Identifier::names_units)
    else {
        return Ok(());
    };
    let (name, column) = (&before.name, &identifier.column);
    // If the export has renamed the column, the old mapping no longer finds it.
    let is_renamed = || old.check_columns(std::slice::from_ref(column)).is_err();
    let is_same = new
        .mapping()
        .identifier(Some(filter))
        .is_some_and(|other| other.scope() == identifier.scope())
        && (old.reads_same_identifiers(new, column) || is_renamed());
    ensure!(
        is_same
            || before.source.first_months.as_ref().map_or(Ok(true), FirstMonthList::is_empty)?,
        "the node keeps each {column} in its first period, and the new mapping reads other identifiers. If all rows have their \
         original dates, first run `tributary node dataset key {name} --renumbered`"
    );
    Ok(())
}

/// Refuses a new mapping that would give records other values of the confirmed key.
pub(super) async fn check_mapping(
    storage: &Storage,
    before: &DatasetRow,
    new: &Records,
) -> anyhow::Result<()> {
    let name = &before.name;
    let Some(key) = confirmed(storage, name).await? else { return Ok(()) };
    ensure!(
        before.records().is_ok_and(|old| old.reads_same_identifiers(new, &key)),
        "the new mapping reads the confirmed key {key} differently. First run `tributary node dataset key {name} --revoke`, \
         which ends the jobs that use the key, and confirm it again afterwards"
    );
    Ok(())
}
