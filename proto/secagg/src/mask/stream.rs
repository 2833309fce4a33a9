//! The AES-CTR mask stream of one key, over any range of lanes (vector elements). A *kernel* is a CPU-specific
//! implementation that processes *groups* of 32 AES blocks. Full groups go directly to the kernel, and an unaligned
//! head or tail goes through a temporary group.
#![expect(unsafe_code, reason = "the kernels need CPU features that are detected at run time")]

use aes::Aes256;
use aws_lc_rs::cipher::EncryptingKey;
use ctr::cipher::KeyInit as _;
use zeroize::Zeroizing;

use super::group::{BLOCKS, Group};
use super::lane::{Lane, bytes_of};
#[cfg(target_arch = "aarch64")]
use super::neon;
#[cfg(any(target_arch = "x86_64", target_arch = "aarch64"))]
use super::schedule::Schedule;
use super::{Kernel, MaskKey, Sign, module, portable};
#[cfg(target_arch = "x86_64")]
use super::{aesni, vaes, vaes512};

/// An expanded key, ready for its kernel.
pub(super) struct Stream(Engine);

/// A kernel with its expanded key. Only [`Stream::new`] constructs a hardware variant, after detecting that the CPU has
/// the instructions that the variant needs.
enum Engine {
    #[cfg(target_arch = "x86_64")]
    VaesAvx512(Schedule),
    #[cfg(target_arch = "x86_64")]
    VaesAvx2(Schedule),
    #[cfg(target_arch = "x86_64")]
    AesNi(Schedule),
    #[cfg(target_arch = "aarch64")]
    Armv8Ce(Schedule),
    /// The AES-CTR of the cryptographic module, AWS-LC.
    AwsLc(Box<EncryptingKey>),
    Portable(Box<Aes256>),
}

impl Stream {
    /// Expands `key` for `kernel`, or for the portable kernel if the machine does not support `kernel`.
    pub(super) fn new(kernel: Kernel, key: &MaskKey) -> Self {
        let key = key.expose();
        let kernel = if kernel.is_available() { kernel } else { Kernel::Portable };
        Self(match kernel {
            // SAFETY: `is_available` has just detected AES-NI, which it also requires for the VAES kernels.
            #[cfg(target_arch = "x86_64")]
            Kernel::VaesAvx512 => Engine::VaesAvx512(unsafe { aesni::expand(key) }),
            // SAFETY: as above.
            #[cfg(target_arch = "x86_64")]
            Kernel::VaesAvx2 => Engine::VaesAvx2(unsafe { aesni::expand(key) }),
            // SAFETY: as above.
            #[cfg(target_arch = "x86_64")]
            Kernel::AesNi => Engine::AesNi(unsafe { aesni::expand(key) }),
            // SAFETY: `is_available` has just detected NEON and its AES instructions.
            #[cfg(target_arch = "aarch64")]
            Kernel::Armv8Ce => Engine::Armv8Ce(unsafe { neon::expand(key) }),
            Kernel::AwsLc => Engine::AwsLc(Box::new(module::expand(key))),
            _ => Engine::Portable(Box::new(Aes256::new(key.into()))),
        })
    }

    /// Adds the stream to all of `lanes`, or subtracts it. `lanes[0]` is combined with lane number `first` of the
    /// stream.
    pub(super) fn apply<L: Lane>(&self, sign: Sign, first: u128, lanes: &mut [L]) {
        match sign {
            Sign::Plus => self.apply_unaligned::<L, false>(first, bytes_of(lanes)),
            Sign::Minus => self.apply_unaligned::<L, true>(first, bytes_of(lanes)),
        }
    }

    /// Applies the stream to the lanes' memory `bytes`, which it splits at group boundaries.
    fn apply_unaligned<L: Lane, const MINUS: bool>(&self, first: u128, bytes: &mut [u8]) {
        let group_bytes = size_of::<Group>() as u128;
        let start = first * L::BYTES as u128;
        // `first` is below 2^65, a lane has at most 4 bytes and a group has 512, so the group index is below 2^58 and
        // fits into a u64.
        let (mut group_index, offset) =
            ((start / group_bytes) as u64, (start % group_bytes) as usize);
        let mut rest = bytes;
        if offset > 0 {
            let length = rest.len().min(size_of::<Group>() - offset);
            let head;
            (head, rest) = rest.split_at_mut(length);
            self.apply_partial_group::<L, MINUS>(group_index, offset, head);
            group_index += 1;
        }
        let (groups, tail) = rest.as_chunks_mut();
        self.apply_groups::<L, MINUS>(group_index, groups);
        self.apply_partial_group::<L, MINUS>(group_index + groups.len() as u64, 0, tail);
    }

    /// Applies a partial group: `bytes[0]` corresponds to byte `offset` of the stream's group number `group_index`.
    #[expect(
        clippy::indexing_slicing,
        reason = "a wrong range must panic, not leave lanes unmasked"
    )]
    fn apply_partial_group<L: Lane, const MINUS: bool>(
        &self,
        group_index: u64,
        offset: usize,
        bytes: &mut [u8],
    ) {
        if bytes.is_empty() {
            return;
        }
        let mut group = Zeroizing::new([0; 16 * BLOCKS]);
        // The caller split at a group boundary, so the range is within the group.
        let range = offset..offset + bytes.len();
        group[range.clone()].copy_from_slice(bytes);
        self.apply_groups::<L, MINUS>(group_index, core::slice::from_mut(&mut group));
        bytes.copy_from_slice(&group[range]);
    }

    /// Applies the stream to whole groups. `groups[0]` is combined with group number `first` of the stream.
    fn apply_groups<L: Lane, const MINUS: bool>(&self, first: u64, groups: &mut [Group]) {
        match &self.0 {
            // SAFETY: this variant exists only if `Stream::new` detected VAES, AVX2 and
            // AVX-512 F and BW.
            #[cfg(target_arch = "x86_64")]
            Engine::VaesAvx512(schedule) => unsafe {
                vaes512::apply::<L, MINUS>(schedule.keys(), first, groups);
            },
            // SAFETY: this variant exists only if `Stream::new` detected VAES and AVX2.
            #[cfg(target_arch = "x86_64")]
            Engine::VaesAvx2(schedule) => unsafe {
                vaes::apply::<L, MINUS>(schedule.keys(), first, groups);
            },
            // SAFETY: this variant exists only if `Stream::new` detected AES-NI.
            #[cfg(target_arch = "x86_64")]
            Engine::AesNi(schedule) => unsafe {
                aesni::apply::<L, MINUS>(schedule.keys(), first, groups);
            },
            // SAFETY: this variant exists only if `Stream::new` detected NEON and AES.
            #[cfg(target_arch = "aarch64")]
            Engine::Armv8Ce(schedule) => unsafe {
                neon::apply::<L, MINUS>(schedule.keys(), first, groups);
            },
            Engine::AwsLc(key) => module::apply::<L, MINUS>(key, first, groups),
            Engine::Portable(cipher) => portable::apply::<L, MINUS>(cipher, first, groups),
        }
    }
}
