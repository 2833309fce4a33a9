//! Estimates the traffic and computation time of one secure aggregation round. [`super::trial`] measures both on real
//! messages.
//!
//! The numeric literals in the traffic estimate are field sizes of the wire format, in bytes. A *parcel* holds the
//! encrypted seed shares for one peer, and a *lane* is one vector element.

use std::num::NonZeroUsize;
use std::time::Instant;

use serde::Serialize;
use tributary_secagg::mask::{MaskKey, Sign, apply_all};
use tributary_secagg::{CHUNK_LANES, LaneBits, Thresholds};

/// The parameters that determine message sizes.
pub(super) struct Shape {
    pub(super) thresholds: Thresholds,
    pub(super) cohort: u16,
    /// The number of lanes in the vector.
    pub(super) dim: u32,
    pub(super) bits: LaneBits,
}

/// Bytes of protocol frames in one round without dropouts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Traffic {
    /// A node's masked vector.
    pub vector_up: u64,
    /// Everything else that a node sends.
    pub control_up: u64,
    /// The sum that a node receives.
    pub sum_down: u64,
    /// Everything else that a node receives.
    pub control_down: u64,
    /// Bytes that the aggregator receives plus bytes that it sends, over all nodes of the cohort.
    pub aggregator: u64,
}

impl Traffic {
    pub(super) fn estimate(shape: &Shape) -> Self {
        let t = shape.thresholds;
        let cohort = u64::from(shape.cohort);
        // `peers` is the number of a node's peers in the cohort. It is an average if the cohort is a subset of the
        // roster.
        let others = u64::from(t.n - 1).max(1);
        let peers = (u64::from(t.degree) * (cohort - 1)).div_ceil(others);
        // In a complete graph, a node also keeps one share of its own seeds.
        let self_shares = u64::from(t.is_complete());
        let (quorum_size, node_set_bytes) = (u64::from(t.quorum), 2 + u64::from(t.n).div_ceil(8));
        let (header, hash, signature) = (3, 32, 64);
        let signed_envelope = header + hash + signature;
        let chunks = u64::from(shape.dim).div_ceil(CHUNK_LANES as u64);
        let packed = shape.bits.packed_bytes(shape.dim as usize) as u64;
        let vector = packed + chunks * (header + hash + 8);
        // The locals below are sizes of messages and their parts: `attestation` is a `ResultAck`, `manifest` a
        // `SurvivorManifest`, `quorum` a `SurvivorQc` and `certificate` a `ResultQc` (`Qc` stands for quorum
        // certificate). A list entry of 66, 34 or 18 bytes is a 2-byte node index with a signature, a seed share or an
        // authentication tag. The 92 bytes in a parcel are an encrypted pair of shares with its nonce and tag
        // (`SEALED_SHARES`).
        let parcel = 2 + 2 + 1 + 16 + 92 + 2 * hash;
        let commit = signed_envelope
            + 2 * hash
            + 1
            + self_shares * 2 * hash
            + 2
            + peers * (hash + parcel)
            + signature;
        let acknowledgement = signed_envelope + hash + 2 + peers * 18;
        let shares = signed_envelope + 4 + (peers + self_shares) * 34;
        let attestation = signed_envelope + 3 * hash + node_set_bytes;
        let start = signed_envelope + 4 + 4 + 2 + 1 + 4 + 1 + 3 * hash + node_set_bytes;
        let relay = signed_envelope + node_set_bytes + 2 + peers * parcel + 2 + quorum_size * 66;
        let manifest = signed_envelope + hash + node_set_bytes + 2 + cohort * hash;
        let quorum = header + 2 * hash + 2 + cohort * 66 + 2 + peers * 18;
        let certificate = header + 4 * hash + node_set_bytes + 2 + quorum_size * 66;
        let control_up = commit
            + (signed_envelope + hash) // vector ready
            + (signed_envelope + 2 * hash) // upload done
            + acknowledgement
            + shares
            + attestation;
        let control_down = start
            + relay
            + (signed_envelope + node_set_bytes) // upload grant
            + (header + hash + 4) // upload turn
            + manifest
            + quorum
            + (signed_envelope + 2 * hash) // result
            + certificate;
        let bytes_per_node = vector * 2 + control_up + control_down;
        Self {
            vector_up: vector,
            control_up,
            sum_down: vector,
            control_down,
            aggregator: bytes_per_node * cohort,
        }
    }
}

/// The masking speed of one core, in seconds per mask and lane.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub struct Rates {
    /// Seconds to apply one mask to one lane (vector element) of up to 16 bits.
    pub mask_narrow: f64,
    /// Seconds to apply one mask to one lane of 17 to 32 bits.
    pub mask_wide: f64,
}

impl Rates {
    /// Measures this machine's rates, which takes a few hundredths of a second.
    #[must_use]
    pub fn measured() -> Self {
        Self {
            mask_narrow: measure(vec![0u16; BENCHMARK_LANES]),
            mask_wide: measure(vec![0u32; BENCHMARK_LANES]),
        }
    }

    /// Returns the rates of one EPYC Milan class core, for tests.
    #[must_use]
    pub fn reference() -> Self {
        Self { mask_narrow: 0.16e-9, mask_wide: 0.32e-9 }
    }
}

const BENCHMARK_LANES: usize = 1 << 18;

/// Returns the seconds per lane and mask in the fastest of six runs.
fn measure<L: tributary_secagg::mask::Lane>(mut lanes: Vec<L>) -> f64 {
    let masks: Vec<_> = (0..8u8).map(|i| (MaskKey::copied(&[i; 32]), Sign::Plus)).collect();
    let mut best = f64::MAX;
    for _ in 0..6 {
        let started = Instant::now();
        apply_all(&masks, 0, &mut lanes, NonZeroUsize::MIN);
        best = best.min(started.elapsed().as_secs_f64());
    }
    best / (lanes.len() * masks.len()) as f64
}

/// Estimated seconds per round on one core. Only masking and unmasking are counted, because their cost grows with the
/// model size.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub struct Times {
    /// Time for a node to mask its vector.
    pub node_masking: f64,
    /// Time for the aggregator to remove the self masks, without dropouts.
    pub unmasking: f64,
    /// Unmasking time if the expected fraction of the cohort drops out after the aggregator has permitted uploads.
    pub unmasking_with_dropouts: f64,
}

impl Times {
    pub(super) fn estimate(shape: &Shape, dropout: f64, rates: &Rates) -> Self {
        let rate = if shape.bits.is_narrow() { rates.mask_narrow } else { rates.mask_wide };
        let seconds_per_mask = f64::from(shape.dim) * rate;
        let peers = f64::from(shape.thresholds.degree.min(shape.cohort - 1));
        let cohort = f64::from(shape.cohort);
        let max_dropouts = f64::from(shape.thresholds.tolerated_dropouts(shape.cohort));
        let dropouts = (dropout * cohort).floor().min(max_dropouts);
        Self {
            node_masking: seconds_per_mask * (peers + 1.0),
            unmasking: seconds_per_mask * cohort,
            // One self mask per survivor, and one pairwise mask for each surviving peer of each dropout.
            unmasking_with_dropouts: seconds_per_mask
                * (cohort - dropouts + dropouts * peers * (1.0 - dropouts / cohort)),
        }
    }
}
