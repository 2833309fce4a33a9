//! Application of many masks to one vector, in cache-sized tiles and on several threads.

use core::num::NonZeroUsize;
use std::panic::resume_unwind;
use std::sync::{Mutex, PoisonError};
use std::thread;

use super::stream::Stream;
use super::{Kernel, Lane, MaskKey, Sign, kernel};

/// Tile size in bytes. All masks are applied to one tile before any is applied to the next tile. A tile fits any L2
/// cache, with room for the AES round keys.
const TILE_BYTES: usize = 64 * 1024;

/// Lanes (vector elements) per unit of parallel work when the caller specifies no block size.
const DEFAULT_BLOCK_LANES: usize = 128 * 1024;

/// Adds (or subtracts) the streams of all `masks` to `lanes` in one pass, starting at lane `first` of each stream.
///
/// The work is split among `workers` threads, including the calling thread. If a thread cannot be spawned, the
/// remaining threads do its work.
pub fn apply_all<L: Lane>(
    masks: &[(MaskKey, Sign)],
    first: u64,
    lanes: &mut [L],
    workers: NonZeroUsize,
) {
    apply_all_with(kernel(), masks, first, lanes, workers);
}

/// Like [`apply_all`] with a given kernel (AES implementation), for tests and benchmarks. An unsupported kernel is
/// replaced as in [`super::apply_with`].
pub fn apply_all_with<L: Lane>(
    kernel: Kernel,
    masks: &[(MaskKey, Sign)],
    first: u64,
    lanes: &mut [L],
    workers: NonZeroUsize,
) {
    let block = if workers.get() == 1 { lanes.len() } else { DEFAULT_BLOCK_LANES };
    run(&expand(kernel, masks), first, lanes, block, workers, |_, _| ());
}

/// Like [`apply_all`] from lane 0, in blocks of `block` lanes (the last may be shorter; 0 counts as 1). Once all masks
/// have been applied to a block, `on_block` is called with the block's index and lanes, while they are still in cache.
///
/// A block is never split between threads. The return values of `on_block` are returned in block order, and a panic in
/// `on_block` is propagated.
pub fn apply_all_then<L: Lane, R: Send>(
    masks: &[(MaskKey, Sign)],
    lanes: &mut [L],
    block: usize,
    workers: NonZeroUsize,
    on_block: impl Fn(usize, &[L]) -> R + Sync,
) -> Vec<R> {
    run(&expand(kernel(), masks), 0, lanes, block, workers, on_block)
}

fn expand(kernel: Kernel, masks: &[(MaskKey, Sign)]) -> Vec<(Stream, Sign)> {
    masks.iter().map(|(key, sign)| (Stream::new(kernel, key), *sign)).collect()
}

fn run<L: Lane, R: Send>(
    streams: &[(Stream, Sign)],
    first: u64,
    lanes: &mut [L],
    block: usize,
    workers: NonZeroUsize,
    on_block: impl Fn(usize, &[L]) -> R + Sync,
) -> Vec<R> {
    let block = block.max(1);
    let helpers = workers.get().min(lanes.len().div_ceil(block)).saturating_sub(1);
    let queue = Mutex::new(lanes.chunks_mut(block).enumerate());
    let work = || {
        let mut results = Vec::new();
        loop {
            let next = queue.lock().unwrap_or_else(PoisonError::into_inner).next();
            let Some((index, lanes)) = next else { return results };
            // `index * block` is an offset within the vector, so it fits into a usize, and adding `first` cannot
            // overflow a u128.
            apply_tiled(streams, u128::from(first) + (index * block) as u128, lanes);
            results.push((index, on_block(index, lanes)));
        }
    };
    let mut results = thread::scope(|scope| {
        let helpers: Vec<_> = (0..helpers)
            .map_while(|_| thread::Builder::new().spawn_scoped(scope, work).ok())
            .collect();
        let mut results = work();
        for helper in helpers {
            results.extend(helper.join().unwrap_or_else(|panic| resume_unwind(panic)));
        }
        results
    });
    results.sort_unstable_by_key(|(index, _)| *index);
    results.into_iter().map(|(_, result)| result).collect()
}

/// Applies all streams, tile by tile. Tile boundaries lie at stream positions that are multiples of the tile size, so
/// only the first and the last tile of `lanes` can be partial.
fn apply_tiled<L: Lane>(streams: &[(Stream, Sign)], first: u128, lanes: &mut [L]) {
    let tile = TILE_BYTES / L::BYTES;
    let (mut first, mut rest) = (first, lanes);
    while !rest.is_empty() {
        let length = (tile - (first % tile as u128) as usize).min(rest.len());
        let lanes;
        (lanes, rest) = rest.split_at_mut(length);
        for (stream, sign) in streams {
            stream.apply(*sign, first, lanes);
        }
        first += length as u128;
    }
}
