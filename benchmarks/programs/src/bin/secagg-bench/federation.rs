//! The parties of a benchmark round and their shared parameters. Keys are derived from one seed, so every process can
//! compute the roster.

use std::num::NonZeroUsize;
use std::sync::Arc;

use anyhow::{Context as _, Result};
use clap::Args;
use serde::{Deserialize, Serialize};
use tributary_secagg::{
    Digest, Identity, LaneBits, Limits, NodeConfig, NodeIndex, Roster, RoundView, ServerConfig,
    Thresholds, hash,
};

/// Minimum number of survivors. In a smaller cohort, all nodes must survive.
pub const MIN_SURVIVORS: u16 = 5;

/// The number of nodes and the shape of their vectors.
#[derive(Debug, Clone, Args, Serialize, Deserialize)]
pub struct RoundSize {
    /// Number of nodes.
    #[arg(long)]
    pub nodes: u16,
    /// Number of parameters in the vector.
    #[arg(long)]
    pub dim: u32,
    /// Width in bits of each vector element (lane).
    #[arg(long, default_value_t = 26, value_parser = clap::value_parser!(u8).range(1..=32))]
    pub bits: u8,
}

/// The parties of a run.
#[derive(Debug, Clone)]
pub struct Federation {
    /// Number of nodes, vector length and lane width.
    pub size: RoundSize,
    /// The parties' public keys and the thresholds.
    pub roster: Arc<Roster>,
    seed: Digest,
}

impl Federation {
    /// Creates a federation of `size.nodes` nodes that tolerates a fraction `gamma` of corrupt nodes and a fraction
    /// `delta` of dropouts.
    ///
    /// # Errors
    /// If no secure-aggregation thresholds satisfy both fractions.
    pub fn new(size: &RoundSize, gamma: f64, delta: f64, seed: Digest) -> Result<Self> {
        let thresholds = Thresholds::solve(size.nodes, gamma, delta, MIN_SURVIVORS.min(size.nodes))
            .with_context(|| {
                format!("no valid thresholds exist for {} nodes with these settings", size.nodes)
            })?;
        let key = |number| identity(&seed, number).map(|identity| identity.verifying_key());
        let members = (0..size.nodes).map(key).collect::<Result<_>>()?;
        let roster =
            Roster::new(hash("bench job", &[&seed.0]), members, key(u16::MAX)?, thresholds)?;
        Ok(Self { size: size.clone(), roster: Arc::new(roster), seed })
    }

    /// Returns the job hash that every frame carries.
    pub fn job(&self) -> [u8; 32] {
        self.roster.job.0
    }

    /// Returns the size limits for decoding messages.
    pub fn limits(&self) -> Limits {
        Limits::for_members(self.size.nodes)
    }

    /// The width of a lane.
    ///
    /// # Errors
    /// If the width is not between 1 and 32 bits.
    pub fn bits(&self) -> Result<LaneBits> {
        LaneBits::new(self.size.bits).context("--bits: must be 1 to 32")
    }

    /// A node's configuration.
    ///
    /// # Errors
    /// If the node is not in the federation.
    pub fn node(&self, node: u16) -> Result<NodeConfig> {
        let identity = Arc::new(identity(&self.seed, node)?);
        Ok(NodeConfig::new(self.roster.clone(), NodeIndex(node), identity)?)
    }

    /// Returns the aggregator's configuration. `uploads` is the number of nodes that may upload concurrently.
    ///
    /// # Errors
    /// If the aggregator's key does not match the roster. This cannot happen, because both derive from the same seed.
    pub fn aggregator(&self, uploads: NonZeroUsize, threads: NonZeroUsize) -> Result<ServerConfig> {
        let identity = Arc::new(identity(&self.seed, u16::MAX)?);
        let config = ServerConfig::new(self.roster.clone(), identity)?;
        Ok(config.with_uploads(uploads).with_threads(threads))
    }

    /// Returns the initial round view (the round parameters that all parties must agree on), from which later views are
    /// derived.
    ///
    /// # Errors
    /// As [`Self::bits`].
    pub fn view(&self) -> Result<RoundView> {
        Ok(RoundView {
            round: 0,
            attempt: 0,
            operation: 1,
            vector_len: self.size.dim,
            lane_bits: self.bits()?,
            state_hash: Digest::ZERO,
            params_hash: hash("bench params", &[]),
            previous: Digest::ZERO,
        })
    }
}

/// Derives the signing key of a node, or of the aggregator if `number` is `u16::MAX`.
fn identity(seed: &Digest, number: u16) -> Result<Identity> {
    Ok(Identity::from_seed(&hash("bench identity", &[&seed.0, &number.to_le_bytes()]).0)?)
}
