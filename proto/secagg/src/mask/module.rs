//! The mask kernel for FIPS mode, which uses the cryptographic library's AES-CTR.

use aws_lc_rs::cipher::{AES_256, EncryptingKey, EncryptionContext, UnboundCipherKey};
use zeroize::Zeroize as _;

use super::group::{BLOCKS, Group};
use super::lane::{Lane, add_or_subtract};
use crate::fips::halt;

/// Groups of AES blocks per keystream batch, chosen so that the buffer fits in the L1 cache.
const BATCH: usize = 16;

/// Expands `key` to the AES round keys, which the library wipes when they are dropped.
pub(super) fn expand(key: &[u8; 32]) -> EncryptingKey {
    UnboundCipherKey::new(&AES_256, key).and_then(EncryptingKey::ctr).unwrap_or_else(|_| halt())
}

/// Adds the keystream of `key` to `groups`, or subtracts it if `MINUS`. A group is 32 AES blocks, and `first` is the
/// keystream offset in groups.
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
        add_or_subtract::<L, MINUS>(lanes, stream);
        counter += (BATCH * BLOCKS) as u128;
    }
    buffer.as_mut_slice().zeroize();
}
