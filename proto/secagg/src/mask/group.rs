//! The group of AES blocks, which is a mask kernel's unit of work.

/// AES blocks per group. This is a power of two, so only the counter's last byte varies within a group, and a kernel
/// can compute each counter with one XOR and no carry.
pub(super) const BLOCKS: usize = 32;

/// The bytes that a kernel processes in one step.
pub(super) type Group = [u8; 16 * BLOCKS];
