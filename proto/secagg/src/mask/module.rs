//! The mask kernel for FIPS mode, which uses the cryptographic library's AES-CTR.

use aws_lc_rs::cipher::{AES_256, EncryptingKey, EncryptionContext, UnboundCipherKey};
use zeroize::Zeroize as _;

use super::group::{BLOCKS, Group};
use super::lane::{Lane, fold};
use crate::fips::halt;

/// Groups whose stream is made at once: the buffer stays in the first-level cache.
const BATCH: usize = 16;

/// Round keys, which the library wipes when they are dropped.
pub(super) fn expand(key: &[u8; 32]) -> EncryptingKey {
    UnboundCipherKey::new(&AES_256, key).and_then(EncryptingKey::ctr).unwrap_or_else(|_| halt())
}

/// Adds (or subtracts) the stream of `key`, from group `first` on, to `groups`.
pub(super) fn apply<L: Lane, const MINUS: bool>(
    key: &EncryptingKey,
    first: u64,
    groups: &mut [Group],
) {
    let mut counter = u128::from(first) * BLOCKS as u128;
    let mut buffer = [0u8; BATCH * size_of::<Group>()];
    for groups in groups.chunks_mut(BATCH) {
        let lanes = groups.as_flattened_mut();
        let (stream, _) = buffer.split_at_mut(lanes.len());
        stream.fill(0);
        let from = EncryptionContext::Iv128(counter.to_be_bytes().into());
        if key.less_safe_encrypt(stream, from).is_err() {
            halt();
        }
        fold::<L, MINUS>(lanes, stream);
        counter += (BATCH * BLOCKS) as u128;
    }
    buffer.as_mut_slice().zeroize();
}
