//! Compares the versions of the tables that jobs have read, as their agencies' source statements give them.
//! A version shows another mapping or other reading rules, but not a refresh, unless the node is older than release 0.8.0.

use std::collections::{BTreeMap, BTreeSet};

use tributary_job::source::SourceStatement;
use tributary_model_files::provenance::sha256;
use tributary_store::{Store, StoreError};

use super::sources::parse_statement;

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

    /// Returns a hash that is equal for jobs with the same stated versions, or `None` if no agency has stated its version.
    #[must_use]
    pub fn digest(&self) -> Option<String> {
        let json = serde_json::to_vec(&self.0).ok().filter(|_| !self.0.is_empty())?;
        Some(sha256(&json))
    }
}
