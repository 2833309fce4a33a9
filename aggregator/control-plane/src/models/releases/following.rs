//! Gives each node its part of the list of releases, and takes back from the nodes what a restore has lost.

use tributary_model_files::release_list::{Release, ReleaseList, find_current, mark_superseded};
use tributary_secagg::Identity;
use tributary_store::{Store, StoreError};
use tributary_wire::v1::{FollowReply, FollowRequest};

use super::listing::refresh;
use super::registry::{Entry, Registry};
use crate::error::{OperationError, invalid};

/// The revision of an empty list. It tells a node's later requests from the first one of its session, which has none.
const NO_LIST: &str = "none";

/// Answers a node's request for its signed list, after merging the list that the node returns.
///
/// # Errors
/// [`OperationError::Invalid`] if this aggregator has not signed that list for the agency, and from the store.
pub async fn follow(
    store: &Store,
    identity: &Identity,
    agency: &str,
    FollowRequest { revision, held, manifest_version }: FollowRequest,
) -> Result<FollowReply, OperationError> {
    if !held.is_empty() {
        let held =
            ReleaseList::from_signed(&held, identity.verifying_key(), agency).map_err(invalid)?;
        Registry::update(store, &|registry| registry.merge(&held)).await?;
        tracing::warn!(%agency, "the list of releases was stale, and was completed from the agency's signed copy");
    } else if store.release_list_revision().await?.as_ref() == Some(&revision) {
        return Ok(FollowReply { revision, list: Vec::new() });
    }
    let registry = refresh(store).await?;
    let list = select_for(store, &registry, agency, manifest_version).await?;
    let revision =
        if registry.revision.is_empty() { NO_LIST.to_owned() } else { registry.revision };
    Ok(FollowReply { revision, list: list.sign(identity).map_err(invalid)? })
}

/// Returns the releases to which an agency is entitled, with its own current versions. A node that supports only
/// `manifest_version` gets no other agencies' model that it could not read, and so keeps its last one.
pub(crate) async fn select_for(
    store: &Store,
    registry: &Registry,
    agency: &str,
    manifest_version: u32,
) -> Result<ReleaseList, StoreError> {
    let mut enrolled_at = i64::MIN;
    if registry.entries.iter().any(|entry| entry.open_after.is_some()) {
        let enrolled = store.agencies().await?.into_iter().find(|enrolled| enrolled.name == agency);
        enrolled_at = enrolled.map_or(i64::MIN, |enrolled| enrolled.enrolled_at);
    }
    let is_selected = |entry: &&Entry| {
        entry.is_for(agency, enrolled_at)
            && (entry.needs_version <= manifest_version || entry.agencies.contains_key(agency))
    };
    let entries = registry.entries.iter().filter(is_selected);
    let mut releases: Vec<_> = entries.map(|entry| entry.release.clone()).collect();
    mark_superseded(&mut releases);
    for release in releases.iter_mut().filter(|release| release.is_current()) {
        let current =
            find_current(registry.releases(), &release.name).map(|current| current.version);
        release.withheld = current.filter(|current| *current != release.version);
    }
    let releases = releases.into_iter().map(Release::without_column_names).collect();
    Ok(ReleaseList { agency: agency.to_owned(), releases })
}
