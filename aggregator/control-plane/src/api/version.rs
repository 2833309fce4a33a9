//! Refuses a job if the client and the aggregator have different manifest versions. One of them would otherwise give the job
//! other defaults than the user expects, or could not read its results.

use std::cmp::Ordering;

use tributary_job::manifest::MANIFEST_VERSION;

use crate::error::OperationError;

/// The release of this program.
const RELEASE: &str = env!("CARGO_PKG_VERSION");

/// Checks at the aggregator the version of a client that submits a job.
///
/// # Errors
/// Names the party that must upgrade.
pub fn check_client(version: u32) -> Result<(), OperationError> {
    Err(OperationError::Refused(match version.cmp(&MANIFEST_VERSION) {
        Ordering::Equal => return Ok(()),
        Ordering::Less => format!(
            "this client is older than the aggregator, and cannot submit jobs or queries: upgrade it to release {RELEASE}"
        ),
        Ordering::Greater => format!(
            "the aggregator has release {RELEASE}, which is older than this client: ask the central team to upgrade it"
        ),
    }))
}

/// Checks at a client the version of the aggregator, which is `None` if the aggregator is too old to state it.
///
/// # Errors
/// If the aggregator must upgrade. A newer aggregator refuses the job itself.
pub fn check_aggregator(version: Option<u32>) -> Result<(), OperationError> {
    if version >= Some(MANIFEST_VERSION) {
        return Ok(());
    }
    Err(OperationError::Refused(format!(
        "the aggregator is older than this client, and cannot run its jobs or queries: ask the central team to upgrade the \
         aggregator to release {RELEASE}"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_older_party_is_told_to_upgrade() {
        check_client(MANIFEST_VERSION).and(check_aggregator(Some(MANIFEST_VERSION))).unwrap();
        for (refused, remedy) in [
            (check_client(0), "upgrade it to release"),
            (check_client(MANIFEST_VERSION - 1), "upgrade it to release"),
            (check_client(MANIFEST_VERSION + 1), "central team"),
            (check_aggregator(None), "central team"),
            (check_aggregator(Some(MANIFEST_VERSION - 1)), "central team"),
        ] {
            assert!(refused.unwrap_err().to_string().contains(remedy), "{remedy}");
        }
    }
}
