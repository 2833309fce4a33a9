//! An agency's request for the signed release of a job in which it took part, and the names of the files with which the
//! agency verifies that release.

use crate::error::WireError;
use crate::fields::array;
use crate::v1;

/// The job's canonical manifest, which is the first file of the reply.
pub const MANIFEST: &str = "certified/manifest.json";
/// The certificate of the job's last round.
pub const CERTIFICATE: &str = "certified/certificate.bin";
/// The state after the job's last round. The reply omits it if the node holds it.
pub const STATE: &str = "certified/state.bin";

/// Asks for a job's signed release.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CollectRelease {
    /// The job's hash.
    pub job: [u8; 32],
    /// The hash of the job's newest certified state at the node, if it has one.
    pub state_hash: Option<[u8; 32]>,
}

impl TryFrom<v1::CollectReleaseRequest> for CollectRelease {
    type Error = WireError;

    fn try_from(m: v1::CollectReleaseRequest) -> Result<Self, WireError> {
        let state_hash = Some(m.state_hash).filter(|hash| !hash.is_empty());
        let state_hash = state_hash.map(|hash| array("collect_release.state_hash", &hash));
        Ok(Self { job: array("collect_release.job", &m.job)?, state_hash: state_hash.transpose()? })
    }
}

impl From<CollectRelease> for v1::CollectReleaseRequest {
    fn from(m: CollectRelease) -> Self {
        Self {
            job: m.job.to_vec(),
            state_hash: m.state_hash.map(Vec::from).unwrap_or_default(),
            tensors: false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_survives_a_round_trip_and_hashes_have_32_bytes() {
        for state_hash in [None, Some([2; 32])] {
            let request = CollectRelease { job: [1; 32], state_hash };
            let parsed = CollectRelease::try_from(v1::CollectReleaseRequest::from(request));
            assert_eq!(parsed.unwrap(), request);
        }
        for (job, state_hash) in [(vec![], vec![]), (vec![1; 32], vec![2; 31])] {
            CollectRelease::try_from(v1::CollectReleaseRequest { job, state_hash, tensors: false })
                .unwrap_err();
        }
    }
}
