//! The `node` benchmark: the time that one node needs to quantise, mask, pack and hash its vector, on one thread and
//! without a network. Comparisons with other systems use the time to quantise and mask.

use std::hint::black_box;
use std::num::NonZeroUsize;

use anyhow::{Context as _, Result};
use clap::Args;
use serde_json::json;
use tributary_dp::{SecretRng, quantise, to_lanes, to_narrow_lanes};
use tributary_secagg::mask::{MaskKey, Sign, apply_all};
use tributary_secagg::{Digest, LaneBits, Lanes, VectorKind, vector_root};

use crate::kernel::masks;
use crate::output::{self, timed};

/// Number of timed repetitions, after one warm-up.
const REPETITIONS: usize = 5;

/// Options of `node`.
#[derive(Args)]
pub struct NodeArgs {
    /// Number of parameters in the vector.
    #[arg(long)]
    pub dim: u32,
    /// Number of pairwise masks, excluding the self mask.
    #[arg(long, default_value_t = 9)]
    pub masks: u16,
    /// Width in bits of each vector element (lane).
    #[arg(long, default_value_t = 26)]
    pub bits: u8,
}

/// Duration of each step of one repetition, in seconds.
struct StepDurations {
    quantise: f64,
    mask: f64,
    hash: f64,
}

/// Runs the sub-command.
///
/// # Errors
/// If the lane width is invalid, or the system provides no randomness.
pub fn run(args: &NodeArgs) -> Result<()> {
    eprintln!("node: {} parameters, {} pairwise masks and the self mask", args.dim, args.masks);
    let bits = LaneBits::new(args.bits).context("--bits: must be 1 to 32")?;
    // The input is an arbitrary sawtooth in `[-0.5, 0.5)`. It is `f64`, like the gradient sums of a real node.
    let values: Vec<f64> = (0..args.dim).map(|i| f64::from(i % 2003) / 2003.0 - 0.5).collect();
    let masks = masks(args.masks.saturating_add(1));
    let mut rng = SecretRng::from_os()?;
    let mut times = Vec::new();
    for repetition in 0..=REPETITIONS {
        let durations = time_steps(&values, bits, &masks, &mut rng);
        if repetition > 0 {
            times.push(durations);
        }
    }
    let median_of = |pick: &dyn Fn(&StepDurations) -> f64| -> f64 {
        output::median(&times.iter().map(pick).collect::<Vec<_>>())
    };
    output::print(&json!({
        "bench": "node",
        "d": args.dim,
        "masks": args.masks,
        "self_mask": true,
        "bits": args.bits,
        "threads": 1,
        "quantise_s": median_of(&|t| t.quantise),
        "mask_s": median_of(&|t| t.mask),
        "hash_s": median_of(&|t| t.hash),
        "hash_is": "pack+sha256",
        "total_s": median_of(&|t| t.quantise + t.mask),
        "total_is": "quantise+mask",
        "with_hash_s": median_of(&|t| t.quantise + t.mask + t.hash),
        "repetitions": REPETITIONS,
    }))
}

/// Times how long a node takes to quantise, mask and hash its contribution for an upload. Noise is omitted, because the
/// compared systems add none.
fn time_steps(
    values: &[f64],
    bits: LaneBits,
    masks: &[(MaskKey, Sign)],
    rng: &mut SecretRng,
) -> StepDurations {
    // Assume as many nodes as masks, and clamp each value so that the sum over all nodes fits a signed integer of the
    // lane's width.
    let clamp = ((1i64 << (bits.bits() - 1)) - 1) / masks.len().max(1) as i64;
    let scale = clamp as f64;
    let (mut lanes, quantise) = timed(|| {
        let integers = quantise(values, scale, clamp, rng);
        if bits.is_narrow() {
            Lanes::from(to_narrow_lanes(&integers))
        } else {
            Lanes::from(to_lanes(&integers))
        }
    });
    let ((), mask) = timed(|| match &mut lanes {
        Lanes::Narrow(words) => apply_all(masks, 0, words, NonZeroUsize::MIN),
        Lanes::Wide(words) => apply_all(masks, 0, words, NonZeroUsize::MIN),
    });
    let (root, hash) = timed(|| vector_root(VectorKind::Masked, &Digest::ZERO, bits, &lanes));
    black_box(root);
    StepDurations { quantise, mask, hash }
}
