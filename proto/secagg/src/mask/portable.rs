//! The portable, constant-time mask kernel, built on the `aes` and `ctr` crates. It is the reference for the other
//! kernels.

use aes::Aes256;
use ctr::cipher::generic_array::GenericArray;
use ctr::cipher::{InnerIvInit as _, StreamCipherCore as _};
use ctr::{CtrCore, flavors};
use zeroize::Zeroize as _;

use super::group::{BLOCKS, Group};
use super::lane::{Lane, add_or_subtract};

/// Groups of AES blocks per keystream batch, chosen so that the buffer fits in the L1 cache.
const BATCH: usize = 8;

/// Adds the keystream of `cipher` to `groups`, or subtracts it if `MINUS`. A group is 32 AES blocks, and `first` is the
/// keystream offset in groups.
pub(super) fn apply<L: Lane, const MINUS: bool>(cipher: &Aes256, first: u64, groups: &mut [Group]) {
    let counter = u128::from(first) * BLOCKS as u128;
    let mut counter =
        CtrCore::<_, flavors::Ctr128BE>::inner_iv_init(cipher, &counter.to_be_bytes().into());
    let mut stream = [GenericArray::from([0u8; 16]); BATCH * BLOCKS];
    for groups in groups.chunks_mut(BATCH) {
        counter.write_keystream_blocks(&mut stream);
        let blocks = groups.as_flattened_mut().as_chunks_mut::<16>().0;
        for (block, stream) in blocks.iter_mut().zip(&stream) {
            add_or_subtract::<L, MINUS>(block, stream);
        }
    }
    stream.as_mut_slice().iter_mut().for_each(|block| block.as_mut_slice().zeroize());
}
