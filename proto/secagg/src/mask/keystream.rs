//! A random generator on the mask kernel, for callers that need many secret bytes. It knows nothing of their use.

use rand_core::{CryptoRng, RngCore, impls};
use zeroize::Zeroizing;

use super::stream::Stream;
use super::{Kernel, MaskKey, Sign, kernel};

/// The words that are generated at a time. They fit into the L1 cache.
const BUFFER_WORDS: usize = 1024;

/// The AES-256-CTR stream of a fresh key, read once from its start. The key and the buffered words are wiped on drop.
///
/// A request for bytes consumes whole 32-bit words.
pub struct Keystream {
    stream: Stream,
    buffer: Zeroizing<Vec<u32>>,
    /// The number of words of `buffer` that have been handed out.
    used: usize,
    /// The index in the stream of the word that follows `buffer`.
    next: u128,
}

impl Keystream {
    /// Starts a stream with a 256-bit key from `rng`. It uses [`kernel`], and so the cryptographic module in FIPS mode.
    pub fn new(rng: &mut dyn CryptoRng) -> Self {
        Self::with_kernel(kernel(), &MaskKey::random(rng))
    }

    fn with_kernel(kernel: Kernel, key: &MaskKey) -> Self {
        let buffer = Zeroizing::new(vec![0; BUFFER_WORDS]);
        Self { stream: Stream::new(kernel, key), buffer, used: BUFFER_WORDS, next: 0 }
    }

    /// Returns the next words, at least one and at most `count`.
    fn take_words(&mut self, count: usize) -> &[u32] {
        if self.used == BUFFER_WORDS {
            self.buffer.fill(0);
            self.stream.apply(Sign::Plus, self.next, self.buffer.as_mut_slice());
            self.next += BUFFER_WORDS as u128;
            self.used = 0;
        }
        let (_, unused) = self.buffer.split_at(self.used);
        let (words, _) = unused.split_at(count.clamp(1, unused.len()));
        self.used += words.len();
        words
    }
}

impl RngCore for Keystream {
    fn next_u32(&mut self) -> u32 {
        impls::next_u32_via_fill(self)
    }

    fn next_u64(&mut self) -> u64 {
        impls::next_u64_via_fill(self)
    }

    fn fill_bytes(&mut self, bytes: &mut [u8]) {
        let (mut whole, rest) = bytes.as_chunks_mut::<4>();
        while !whole.is_empty() {
            let words = self.take_words(whole.len());
            let filled;
            (filled, whole) = whole.split_at_mut(words.len());
            for (bytes, word) in filled.iter_mut().zip(words) {
                *bytes = word.to_le_bytes();
            }
        }
        if !rest.is_empty() {
            let last = self.next_u32().to_le_bytes();
            rest.iter_mut().zip(last).for_each(|(byte, value)| *byte = value);
        }
    }
}

impl CryptoRng for Keystream {}

impl core::fmt::Debug for Keystream {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str("Keystream(<redacted>)")
    }
}

#[cfg(test)]
mod tests {
    use rand_chacha::ChaCha20Rng;
    use rand_core::SeedableRng as _;

    use super::*;
    use crate::mask::apply_with;

    /// A refill that applied the mask from its start again would repeat the first words.
    #[test]
    fn every_kernel_continues_one_stream_across_refills() {
        let key = MaskKey::copied(&[7; 32]);
        let mut expected = vec![0_u32; 5 * BUFFER_WORDS];
        apply_with(Kernel::Portable, &key, Sign::Plus, 0, &mut expected);
        for kernel in Kernel::available() {
            let (mut keystream, mut words) =
                (Keystream::with_kernel(kernel, &key), expected.iter());
            for length in [0, 3, 2048, 4, 4 * BUFFER_WORDS + 1, 8 * BUFFER_WORDS] {
                let mut bytes = vec![0xff; length];
                keystream.fill_bytes(&mut bytes);
                let read = words.by_ref().take(length.div_ceil(4)).flat_map(|w| w.to_le_bytes());
                assert_eq!(bytes, Vec::from_iter(read)[..length], "{kernel}, {length} bytes");
                assert_eq!(Some(&keystream.next_u32()), words.next(), "{kernel}");
            }
        }
    }

    #[test]
    fn each_stream_has_a_key_of_its_own() {
        let mut rng = ChaCha20Rng::from_seed([1; 32]);
        let [mut first, mut second] = [(); 2].map(|()| Keystream::new(&mut rng));
        assert_ne!(first.next_u64(), second.next_u64());
        assert_eq!(format!("{first:?}"), "Keystream(<redacted>)");
    }
}
