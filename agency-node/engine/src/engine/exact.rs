//! Makes rounds without noise deterministic, so that a node that repeats a round, even after a crash, computes a
//! bit-identical vector.
//!
//! A round is repeated if the aggregator or an agency fails. Two different vectors from one agency would give two sums
//! whose difference reveals information about that agency's data, with no noise to hide it. All randomness of such a
//! round is therefore derived from this node's signing key, the job's hash and the hash of the model state at the start
//! of the round. The vector's digest is stored in the budget ledger, which rejects a different digest in the same
//! round. A [simulation key](tributary_job::Manifest::simulation_key) replaces both hashes.

use tributary_dp::SecretRng;
use tributary_job::{Job, JobHash};
use tributary_secagg::{Digest, Identity, hash};

/// Derives the round's seed from an Ed25519 signature, which is deterministic and requires the private key. The
/// signature is never sent. `state` is the hash of the model state at the start of `round`.
pub(super) fn round_seed(identity: &Identity, job: &Job, round: u32, state: &Digest) -> [u8; 32] {
    let message = match job.manifest().simulation_key() {
        // The state's hash covers the job's hash, so the round's number replaces it.
        Some(key) => hash("tributary/simulated-round/v1", &[&key.0, &round.to_le_bytes()]),
        None => hash("tributary/exact-round/v1", &[&job.hash().0, &state.0]),
    };
    hash("tributary/exact-round-seed/v1", &[&identity.sign(&message.0)]).0
}

/// Returns the generator for sampling, record order and rounding. A deterministic generator is safe here, because no
/// privacy guarantee relies on this randomness.
pub(super) fn randomness(seed: [u8; 32]) -> SecretRng {
    SecretRng::danger_deterministic(seed)
}

/// Returns the generator that samples each person's rows for an analysis. It depends only on this node's signing key
/// and the job, so that the rounds before and after a restart read the same rows.
pub(super) fn row_sampling(identity: &Identity, job: &JobHash) -> SecretRng {
    let message = hash("tributary/row-sampling/v1", &[&job.0]);
    randomness(hash("tributary/row-sampling-seed/v1", &[&identity.sign(&message.0)]).0)
}

/// Returns the digest by which the budget ledger names a job's table. It is keyed, so that a reader of the ledger cannot
/// test guesses about the table's contents.
pub(super) fn table_digest(identity: &Identity, job: &JobHash, fingerprint: &str) -> String {
    let message = hash("tributary/table/v1", &[&job.0, fingerprint.as_bytes()]);
    hash("tributary/table-digest/v1", &[&identity.sign(&message.0)]).to_string()
}

/// Returns a digest of a vector, keyed with the round's secret seed. Without the seed, it reveals nothing about the
/// vector.
pub(super) fn vector_digest(seed: &[u8; 32], lanes: &[u8]) -> String {
    hash("tributary/exact-vector/v1", &[seed, lanes]).to_string()
}
