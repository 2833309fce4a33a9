//! An adapted model as its node knows it: its address, and what has become of the records that it was made from.
//!
//! The findings are exact, so they stay at the agency. This module trains nothing.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use serde::Serialize;
use tributary_daemon::process::ErrorCode;

use super::held::HeldJob;
use crate::commands::support::context::{CommandContext, find_dataset};
use crate::data_dir::DataDir;
use crate::datasets::records::Kind;
use crate::state::releases::adaptations::basis::Basis;
use crate::state::storage::{DatasetRow, Storage};

/// The end of an argument that names the kept adaptation of a model, as in `NAME@current+adapted`.
pub(crate) const ADAPTED: &str = "+adapted";

/// An adapted model that a node has made.
#[derive(Debug)]
pub(crate) struct Adaptation {
    pub folder: PathBuf,
    pub basis: Basis,
}

/// A change of a dataset that an adaptation predates.
#[derive(Debug, Serialize)]
#[serde(tag = "change", rename_all = "kebab-case")]
pub(crate) enum DatasetChange {
    /// Records have been deleted or changed.
    LostRecords { dataset: String, records: usize },
    /// The dataset is withdrawn.
    Withdrawn { dataset: String },
    /// The dataset cannot be compared with its earlier state.
    Unknown { dataset: String, why: String },
}

impl Adaptation {
    /// Returns the adaptation that the node keeps of a job's model, if there is one.
    pub(crate) fn find_kept(dir: &DataDir, job: &str) -> anyhow::Result<Option<Self>> {
        dir.releases().adaptations().find(job).map_or(Ok(None), Self::read)
    }

    /// As [`Self::find_kept`], for a command that needs it.
    pub(super) async fn require_kept(
        dir: &DataDir,
        storage: &Storage,
        held: &HeldJob,
    ) -> anyhow::Result<Self> {
        // A withdrawal may have been interrupted, or have come back with a restore.
        dir.releases().delete_derived_from(&withdrawn_datasets(storage).await?)?;
        let name = held.name();
        let kept = Self::find_kept(dir, &held.hash)?;
        Ok(kept.ok_or_else(|| {
            ErrorCode::UnknownModel.error(format!(
                "this node keeps no adaptation of {name}: make one with `tributary node model adapt {name}`, or omit \
                 {ADAPTED} to use the shared model"
            ))
        })?)
    }

    /// Returns the adaptation in a folder from `--out`, if this node has made it.
    pub(super) async fn find_in(folder: &Path, storage: &Storage) -> anyhow::Result<Option<Self>> {
        let secret = storage.salt().await?;
        Ok(Self::read(folder.to_owned())?.filter(|found| found.basis.is_made_with(&secret)))
    }

    fn read(folder: PathBuf) -> anyhow::Result<Option<Self>> {
        Ok(Basis::read(&folder)?.map(|basis| Self { folder, basis }))
    }

    /// Compares the adaptation's datasets with their state at its time. It reads the rows of each that may have changed.
    pub(crate) async fn find_changes(
        &self,
        context: &CommandContext,
    ) -> anyhow::Result<Vec<DatasetChange>> {
        let withdrawn = withdrawn_datasets(&context.storage).await?;
        let (secret, mut changes) = (context.storage.salt().await?, Vec::new());
        for (index, table) in self.basis.tables.iter().enumerate() {
            let dataset = table.dataset.clone();
            if withdrawn.contains(&dataset) {
                changes.push(DatasetChange::Withdrawn { dataset });
                continue;
            }
            let count = || {
                let version = version_of_rows(context, find_dataset(&context.datasets, &dataset)?);
                if version.is_some() && version == table.version {
                    return Ok(0);
                }
                let records = context.records_in(&dataset, None).map_err(anyhow::Error::msg)?;
                self.basis.count_lost_records((&self.folder, index), &records, &secret)
            };
            match count() {
                Ok(0) => {}
                Ok(records) => changes.push(DatasetChange::LostRecords { dataset, records }),
                Err(error) => {
                    changes.push(DatasetChange::Unknown { dataset, why: format!("{error:#}") });
                }
            }
        }
        Ok(changes)
    }

    /// Says when and on what the model was adapted.
    pub(crate) fn describe(&self) -> String {
        format!("an adaptation to {} (made on {})", self.basis.dataset, self.basis.date)
    }
}

impl DatasetChange {
    /// Returns the warning about the adapted model with this name.
    pub(crate) fn describe(&self, name: &str) -> String {
        match self {
            Self::LostRecords { dataset, records } => format!(
                "{name} predates a change of {dataset}, and may still reveal the records that have since been deleted or \
                 changed ({records}): run `tributary node model adapt` again"
            ),
            Self::Withdrawn { dataset } => format!(
                "{name} was adapted to {dataset}, which has been withdrawn, and may reveal its records: delete it"
            ),
            Self::Unknown { dataset, why } => format!(
                "this node cannot tell whether {name} predates a deletion of records from {dataset}: {why}. If the dataset \
                 is readable, run `tributary node model adapt` again"
            ),
        }
    }
}

/// Returns a dataset's version, unless it is unreadable or a database, whose version does not follow its rows.
pub(super) fn version_of_rows(context: &CommandContext, dataset: &DatasetRow) -> Option<String> {
    let is_database = Kind::parse(&dataset.source.kind) == Ok(Kind::Postgres);
    context.version(&dataset.name).ok().filter(|_| !is_database)
}

/// Returns the names of the withdrawn datasets.
pub(crate) async fn withdrawn_datasets(storage: &Storage) -> anyhow::Result<BTreeSet<String>> {
    Ok(storage.withdrawn().await?.into_keys().collect())
}
