//! The `kernel` benchmark: nanoseconds per parameter and mask for every available masking kernel (CPU-specific
//! implementation), with 16-bit and 32-bit lanes on one thread. It then runs the `node` benchmark.

use std::num::NonZeroUsize;

use anyhow::Result;
use clap::Args;
use serde_json::{Value, json};
use tributary_secagg::hash;
use tributary_secagg::mask::{Kernel, Lane, MaskKey, Sign, apply_all_with, kernel};

use crate::node_compute::{self, NodeArgs};
use crate::output;

/// Number of timed repetitions of each kernel, after one warm-up.
const REPETITIONS: usize = 9;

/// Options of `kernel`.
#[derive(Args)]
pub struct KernelArgs {
    /// Number of parameters in the masked vector.
    #[arg(long, default_value_t = 1_000_000)]
    dim: usize,
    /// Number of masks applied in one pass.
    #[arg(long, default_value_t = 9)]
    masks: u16,
    /// Vector lengths for the `node` benchmark, which runs after the kernels and times one node's whole computation.
    #[arg(long, value_delimiter = ',', default_value = "1000000,10000000")]
    node_dims: Vec<u32>,
    /// Width in bits of each vector element (lane) in the `node` benchmark.
    #[arg(long, default_value_t = 26)]
    bits: u8,
    /// Measure only the kernels.
    #[arg(long)]
    no_node: bool,
}

/// Runs the sub-command.
///
/// # Errors
/// If a line cannot be written, or the node's computation cannot be measured.
pub fn run(args: &KernelArgs) -> Result<()> {
    for kernel in Kernel::available() {
        eprintln!("kernel {kernel}: {} parameters, {} masks", args.dim, args.masks);
        output::print(&measure::<u16>(kernel, args))?;
        output::print(&measure::<u32>(kernel, args))?;
    }
    if args.no_node {
        return Ok(());
    }
    for &dim in &args.node_dims {
        let (masks, bits) = (args.masks, args.bits);
        node_compute::run(&NodeArgs { dim, masks, bits })?;
    }
    Ok(())
}

/// Returns `count` mask keys with alternating signs, as for a node in the middle of the roster.
pub fn masks(count: u16) -> Vec<(MaskKey, Sign)> {
    let sign = |number: u16| if number.is_multiple_of(2) { Sign::Plus } else { Sign::Minus };
    let key = |number: u16| MaskKey::copied(&hash("bench mask", &[&number.to_le_bytes()]).0);
    (0..count).map(|number| (key(number), sign(number))).collect()
}

fn measure<L: Lane>(candidate_kernel: Kernel, args: &KernelArgs) -> Value {
    let masks = masks(args.masks);
    let mut lanes = vec![L::default(); args.dim];
    let mut time_one_pass = || {
        let work = || apply_all_with(candidate_kernel, &masks, 0, &mut lanes, NonZeroUsize::MIN);
        output::timed(work).1
    };
    time_one_pass();
    let times: Vec<f64> = (0..REPETITIONS).map(|_| time_one_pass()).collect();
    let seconds_per_lane_and_mask =
        output::median(&times) / (args.dim.max(1) * masks.len().max(1)) as f64;
    json!({
        "bench": "mask",
        "kernel": candidate_kernel.name(),
        "in_use": candidate_kernel == kernel(),
        "bits": L::BYTES * 8,
        "d": args.dim,
        "masks": args.masks,
        "ns_per_parameter_and_mask": seconds_per_lane_and_mask * 1e9,
        "gb_per_s": L::BYTES as f64 / seconds_per_lane_and_mask / 1e9,
        "repetitions": REPETITIONS,
    })
}
