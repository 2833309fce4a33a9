//! The group of AES blocks, which is a mask kernel's unit of work.

/// Blocks in a group. A power of two: within a group only the last byte of the
/// counter differs, so that a kernel counts with one XOR and meets no carry.
pub(super) const BLOCKS: usize = 32;

/// The bytes that a kernel processes in one step.
pub(super) type Group = [u8; 16 * BLOCKS];
