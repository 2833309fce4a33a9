//! Samples a fixed linear combination of independent draws from one inverse-CDF table.
//!
//! Callers are responsible for proving that the combination has the distribution that they need.

use rand_core::{CryptoRng, RngCore};
use zeroize::Zeroizing;

use super::table::Table;

/// Number of 32-bit words drawn from the generator at a time. The block is zeroed after use.
const BLOCK_WORDS: usize = 512;

/// `sum_j factor_j x_j` with independent x_j from one table.
#[derive(Debug, Clone)]
pub(super) struct TableSum {
    table: Table,
    factors: Vec<i64>,
}

impl TableSum {
    /// Creates the combination. `factors` must not be empty.
    pub fn new(table: Table, factors: Vec<i64>) -> Self {
        Self { table, factors }
    }

    /// One sample.
    #[inline]
    pub fn sample<R: RngCore + CryptoRng + ?Sized>(&self, rng: &mut R) -> i64 {
        let draw = |factor: &i64| factor * self.table.value(rng.next_u32(), &mut || rng.next_u32());
        self.factors.iter().map(draw).sum()
    }

    /// Calls `add` with an independent sample for every element.
    pub fn sample_each<T, R: RngCore + CryptoRng + ?Sized>(
        &self,
        values: &mut [T],
        rng: &mut R,
        add: impl Fn(&mut T, i64),
    ) {
        // Specialise the loop for one and two factors, so that the compiler knows the count.
        match *self.factors.as_slice() {
            [1] => for_each_with_words::<T, R, 1>(values, rng, |[word], next_word, value| {
                add(value, self.table.value(word, next_word));
            }),
            [1, stride] => {
                for_each_with_words::<T, R, 2>(values, rng, |[first, second], next_word, value| {
                    let low = self.table.value(first, next_word);
                    add(value, low + stride * self.table.value(second, next_word));
                })
            }
            _ => values.iter_mut().for_each(|value| add(value, self.sample(rng))),
        }
    }
}

/// Calls `f` for every element with N fresh random words, drawn in blocks, and a source of further words.
#[inline(always)]
fn for_each_with_words<T, R: RngCore + CryptoRng + ?Sized, const N: usize>(
    values: &mut [T],
    rng: &mut R,
    f: impl Fn([u32; N], &mut dyn FnMut() -> u32, &mut T),
) {
    let mut block = Zeroizing::new([0_u8; 4 * BLOCK_WORDS]);
    for chunk in values.chunks_mut(BLOCK_WORDS / N) {
        let bytes = &mut block[..4 * N * chunk.len()];
        rng.fill_bytes(bytes);
        for (value, bytes) in chunk.iter_mut().zip(bytes.chunks_exact(4 * N)) {
            let word = |i: usize| match bytes[4 * i..] {
                [a, b, c, d, ..] => u32::from_le_bytes([a, b, c, d]),
                _ => 0,
            };
            f(std::array::from_fn(word), &mut || rng.next_u32(), value);
        }
    }
}
