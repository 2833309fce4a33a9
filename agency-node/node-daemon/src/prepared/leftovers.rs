//! Deletes the sets that this node has written under an earlier enrolment, or into a folder that it no longer uses.
//!
//! A set's name begins with a hash of an agency's name and the aggregator's key, and its description has a manifest. Together they
//! show which signing key its writer had. The sets of other nodes in a shared folder are therefore never touched.

use std::collections::BTreeSet;
use std::path::Path;

use tributary_job::Manifest;
use tributary_ledger::Entry;
use tributary_secagg::VerifyingKey;

use super::feature_set::{self, Description};
use super::{PreparedStore, SET_NAME, has_prefix, list_sets, node_prefix};
use crate::config::{Config, PreparedConfig};
use crate::state::audit::Event;
use crate::state::storage::{Storage, StorageError};

/// Deletes this node's sets that its present store does not list. `key` is the node's signing key.
///
/// # Errors
/// Fails if the audit log cannot be read.
pub async fn delete_leftovers(
    storage: &Storage,
    config: &Config,
    key: &VerifyingKey,
) -> Result<(), StorageError> {
    let data_dir = storage.dir();
    let store = PreparedStore::new(data_dir, config);
    let mut sets = Vec::new();
    if let Some(PreparedStore { folder, prefix, .. }) = &store {
        sets.extend(list_sets(folder, SET_NAME).filter(|set| !has_prefix(set, prefix)));
    }
    // A new enrolment writes new settings, which may name no store or another one.
    let default = data_dir.join(PreparedConfig::default().folder);
    if store.is_none_or(|store| store.folder.canonicalize().ok() != default.canonicalize().ok()) {
        sets.extend(list_sets(&default, SET_NAME));
    }
    if sets.is_empty() {
        return Ok(());
    }
    let enrolments = storage.audit_lines_with(&["\"enrolled\""]).await?;
    let earlier_keys = enrolments.iter().filter_map(|line| read_enrolled_key(line));
    let own_keys = BTreeSet::from_iter(earlier_keys.chain([key.fingerprint()]));
    sets.retain(|set| find_writer(set).is_some_and(|writer| own_keys.contains(&writer)));
    sets.iter().for_each(|set| feature_set::delete_folder(set));
    Ok(())
}

/// Returns the fingerprint of the signing key in the audit event of an enrolment.
fn read_enrolled_key(line: &str) -> Option<String> {
    let entry: Entry = serde_json::from_str(line).ok()?;
    match Event::from_body(&entry.body).ok()? {
        Event::Enrolled { signing_key, .. } => Some(signing_key),
        _ => None,
    }
}

/// Returns the fingerprint of the signing key of the node that has written a set. A set has no features before it is described.
fn find_writer(set: &Path) -> Option<String> {
    let manifest = Manifest::from_canonical(&Description::read(set)?.manifest).ok()?;
    let mut roster = manifest.roster.iter();
    let writer = roster
        .find(|member| has_prefix(set, &node_prefix(&member.agency, &manifest.aggregator_key)))?;
    Some(VerifyingKey::from_hex(&writer.signing_key).ok()?.fingerprint())
}
