//! Compares the versions of the tables that jobs have read, as their agencies' source statements give them.
//!
//! Without a person column, a row's own values decide whether it is held out. A refresh or a new mapping that edits a row
//! can therefore move it from one job's training records to a later job's held-out records. A model card cannot warn of
//! this, because it is verified from the evidence of its own job alone. A database has one version whatever its rows are.

use std::collections::{BTreeMap, BTreeSet};

use tributary_job::source::SourceStatement;
use tributary_job::spec::stage::MAX_STAGES;
use tributary_model_files::provenance::sha256;
use tributary_store::{Store, StoreError};

use super::sources::parse_statement;
use crate::jobs::StoredJob;

/// The opaque versions of each agency's table during one job.
#[derive(Debug)]
pub struct TableVersions(BTreeMap<String, BTreeSet<String>>);

impl TableVersions {
    /// Loads the versions that the job `id` has read.
    ///
    /// # Errors
    /// From the store, or if a statement is malformed.
    pub async fn load(store: &Store, id: &str) -> Result<Self, StoreError> {
        let mut versions = BTreeMap::<_, BTreeSet<_>>::new();
        for source in store.sources(id).await? {
            let statement: SourceStatement =
                serde_json::from_str(&parse_statement(&source)?.statement)
                    .map_err(|_| StoreError::Corrupt("source.text"))?;
            versions.entry(source.agency).or_default().insert(statement.table_version().to_owned());
        }
        Ok(Self(versions))
    }

    /// Returns a hash that is equal for jobs that have read the same tables, or `None` if no agency has stated its version.
    #[must_use]
    pub fn digest(&self) -> Option<String> {
        let json = serde_json::to_vec(&self.0).ok().filter(|_| !self.0.is_empty())?;
        Some(sha256(&json))
    }

    /// Returns the agencies of both jobs whose table was not the same throughout both.
    fn changed_since<'a>(&'a self, earlier: &Self) -> Vec<&'a str> {
        let has_changed = |(agency, own): &(&String, &BTreeSet<String>)| {
            earlier.0.get(*agency).is_some_and(|other| own.union(other).count() > 1)
        };
        self.0.iter().filter(has_changed).map(|(agency, _)| agency.as_str()).collect()
    }
}

/// Returns a warning if a job holds out rows of a table that has changed since its starting model was trained on it.
///
/// # Errors
/// As [`TableVersions::load`].
pub async fn changed_split_warning(
    store: &Store,
    job: &StoredJob,
) -> Result<Option<String>, StoreError> {
    let Ok(spec) = job.spec() else { return Ok(None) };
    if job.from_job.is_none() || !spec.splits_records() || spec.data.person_column.is_some() {
        return Ok(None);
    }
    let own = TableVersions::load(store, &job.id).await?;
    let (mut changed, mut parent) = (BTreeSet::new(), job.from_job.clone());
    for _ in 0..MAX_STAGES {
        let Some(id) = parent else { break };
        let Some(earlier) = store.job(&id).await?.map(StoredJob::new) else { break };
        let has_trained = earlier
            .spec()
            .is_ok_and(|earlier| earlier.dataset == spec.dataset && !earlier.only_evaluates());
        if has_trained {
            changed.extend(own.changed_since(&TableVersions::load(store, &id).await?));
        }
        parent = earlier.from_job.clone();
    }
    Ok((!changed.is_empty()).then(|| {
        format!(
            "The table has changed at {} of {} agencies since an earlier job trained the model on it. If existing rows \
             were edited or mapped differently, some held-out records were training records then, and the metrics are \
             too good.",
            changed.len(),
            spec.agencies.len()
        )
    }))
}
