//! Expansion of mask keys into pseudorandom lanes (vector elements), which are added to or subtracted from a vector.
//!
//! The stream of a key is AES-256-CTR (NIST SP 800-38A, 6.5) from an all-zero 128-bit big-endian counter block. The
//! fixed start is safe because every key is used for exactly one stream. Lane `i` is the little-endian number in bytes
//! `BYTES * i..BYTES * (i + 1)` of the stream, where `BYTES` is the size of a lane (2 or 4), so 16-bit lanes use half
//! as much of the stream as 32-bit lanes.
//!
//! ```text
//! tile      applies many masks in one pass, in cache-sized tiles and on several threads
//! keystream reads the stream of a fresh key as a random generator
//! stream    applies the mask of one key to any range of lanes
//! kernel    selects a kernel (an AES-CTR implementation) that the CPU supports
//! vaes512, vaes, aesni, neon, module (for FIPS mode), portable: the six kernels, whose output is identical
//! ```

#[cfg(target_arch = "x86_64")]
mod aesni;
mod group;
mod kernel;
mod keystream;
mod lane;
mod module;
#[cfg(target_arch = "aarch64")]
mod neon;
mod portable;
#[cfg(any(target_arch = "x86_64", target_arch = "aarch64"))]
mod schedule;
mod stream;
#[cfg(test)]
mod tests;
mod tile;
#[cfg(target_arch = "x86_64")]
mod vaes;
#[cfg(target_arch = "x86_64")]
mod vaes512;

pub use crate::secret::MaskKey;
pub use kernel::{Kernel, kernel};
pub use keystream::Keystream;
pub use lane::Lane;
pub use tile::{apply_all, apply_all_then, apply_all_with};

use stream::Stream;

/// Whether a mask is added or subtracted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sign {
    /// Add modulo 2^16 or 2^32, depending on the lane type.
    Plus,
    /// Subtract modulo 2^16 or 2^32.
    Minus,
}

impl Sign {
    /// Returns the opposite sign.
    #[must_use]
    pub fn opposite(self) -> Self {
        match self {
            Self::Plus => Self::Minus,
            Self::Minus => Self::Plus,
        }
    }
}

/// Adds (or subtracts) the mask stream of `key` to `lanes`, starting at lane 0 of the stream.
pub fn apply<L: Lane>(key: &MaskKey, sign: Sign, lanes: &mut [L]) {
    apply_from(key, sign, 0, lanes);
}

/// Adds (or subtracts) the mask stream of `key` to `lanes`, starting at lane `first` of the stream. Any offset is
/// valid; one aligned to 512 bytes is slightly faster.
pub fn apply_from<L: Lane>(key: &MaskKey, sign: Sign, first: u64, lanes: &mut [L]) {
    Stream::new(kernel(), key).apply(sign, first.into(), lanes);
}

/// Like [`apply_from`] with a given kernel, for tests and benchmarks. An unsupported kernel falls back to
/// [`Kernel::Portable`], which gives the same result.
pub fn apply_with<L: Lane>(kernel: Kernel, key: &MaskKey, sign: Sign, first: u64, lanes: &mut [L]) {
    Stream::new(kernel, key).apply(sign, first.into(), lanes);
}
