//! Records in the audit log that a dataset has a new version, because its mapping or its card reads the table
//! differently.

use std::path::Path;

use tributary_catalogue::DatasetCard;
use tributary_data::mapping::CardRules;

use crate::datasets::{duplicates, version};
use crate::state::audit::{self, Event};
use crate::state::storage::{Change, DatasetRow, Source, Storage};

/// A change of the way in which a dataset's table is read.
pub(super) struct NewReading<'a> {
    /// The dataset before the change.
    pub(super) before: &'a DatasetRow,
    pub(super) source: &'a Source,
    /// The hash of the table's current content.
    pub(super) content: &'a str,
}

impl NewReading<'_> {
    /// Logs the new version at the time `at`, atomically with `change`.
    pub(super) async fn record(
        &self,
        storage: &Storage,
        at: &str,
        change: Change<'_>,
    ) -> anyhow::Result<()> {
        let (name, salt) = (&self.before.name, storage.salt().await?);
        let version_with =
            |source| version::from_content_hash(self.content, &version::source_salt(source, &salt));
        let (version_as_read_before, new_version) =
            (version_with(&self.before.source), version_with(self.source));
        let lines = storage.audit_lines_with(&[audit::DATASET_EVENT_MARKER]).await?;
        let audited_version = audit::dataset_versions(&lines)?.remove(name);
        // Log a change of the data file as a separate audit event. Otherwise a replaced data file would appear as only
        // a new mapping.
        if let Some(was) = audited_version.clone().filter(|was| *was != version_as_read_before) {
            let (dataset, is) = (name.clone(), version_as_read_before.clone());
            storage.record(at, &Event::DatasetChanged { dataset, was, is }, Change::None).await?;
        }
        let event = Event::DatasetMapped {
            dataset: name.clone(),
            was: audited_version
                .map_or_else(|| audit::NOT_RECORDED.to_owned(), |_| version_as_read_before),
            is: new_version,
            by: audit::describe_account(),
        };
        Ok(storage.record(at, &event, change).await?)
    }
}

/// Logs the new version of the dataset `name` if `card`, which is about to replace its published card, reads cells
/// differently. `None` stands for a withdrawn card. Returns a clause for the confirmation of the change, which is empty
/// if the version stays.
pub(super) async fn record_card_change(
    storage: &Storage,
    name: &str,
    card: Option<&DatasetCard>,
    at: &str,
) -> anyhow::Result<&'static str> {
    let card_rules = card.map(|card| CardRules::new(&card.codebook())).unwrap_or_default();
    let datasets = storage.datasets().await?;
    let Some(before) = datasets.iter().find(|row| row.name == name) else { return Ok("") };
    let source = Source { card_rules, ..before.source.clone() };
    if version::read_alike(&before.source, &source) {
        return Ok("");
    }
    // The version of an unreadable table is unknown. The daemon logs it at its next start.
    if let Ok(content) = duplicates::content_hash(Path::new(&before.path)) {
        let reading = NewReading { before, source: &source, content: &content };
        reading.record(storage, at, Change::None).await?;
    }
    Ok(". The card's missing markers or codes have changed, so the dataset has a new version")
}
