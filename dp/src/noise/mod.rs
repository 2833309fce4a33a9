//! The discrete Gaussian sampler: exact up to a stated total variation distance.
//!
//! It depends only on sigma and a random generator. Most samples cost one table lookup without a branch, but values in
//! the tails need a search, so the running time depends a little on what was drawn: draw noise before a round opens
//! ([`PreparedNoise`]), not while a peer can time it.
//!
//! A table reads the 32-bit words of the generator lazily: a sample is determined by 128 bits, but the first 32 suffice
//! unless they equal those of a CDF threshold. The number of words that a vector of samples consumes therefore depends
//! on the seed. A given seed still yields the same samples in every run.

mod cdf;
mod layout;
mod prepared;
mod sum;
mod table;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use rand_core::{CryptoRng, RngCore};

use crate::error::DpError;
use layout::Layout;
use sum::TableSum;
use table::Table;

pub use prepared::PreparedNoise;

/// Sampler of the discrete Gaussian on the integers, `P(x) ~ exp(-x^2 / (2 sigma^2))`.
///
/// Up to sigma = 1024, a sample is one draw from an inverse-CDF table with 128-bit thresholds. Above that, it is
/// `x1 + k x2`, for an integer stride k and two draws from one small table (see [`total_variation_bound`] for why that
/// is a discrete Gaussian).
#[derive(Debug, Clone)]
pub struct DiscreteGaussian {
    layout: Layout,
    sum: Arc<TableSum>,
}

/// Cache of the tables, keyed by the bits of sigma. Building one takes milliseconds, and the nodes of a simulation, the
/// calls of an audit, or a node that reloads a job, need the same ones. An unused table stays until another is built.
static TABLES: Mutex<BTreeMap<u64, Arc<TableSum>>> = Mutex::new(BTreeMap::new());

impl DiscreteGaussian {
    /// Creates a sampler whose actual sigma equals `sigma` or exceeds it by a few units in the last place (ULPs).
    ///
    /// # Errors
    /// If `sigma` is outside [0.5, 2^28].
    pub fn new(sigma: f64) -> Result<Self, DpError> {
        let layout = Layout::new(sigma)?;
        let tables = || TABLES.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(sum) = tables().get(&sigma.to_bits()).cloned() {
            return Ok(Self { layout, sum });
        }
        let tail = cdf::lower_tail(&cdf::gaussian_weights(layout.table_sigma));
        let table = Table::new(&tail, layout.table_sigma);
        // A stride of 0 means that a sample is a single draw. Otherwise it is `x1 + stride * x2`.
        let factors = if layout.stride == 0 { vec![1] } else { vec![1, layout.stride] };
        let sum = Arc::new(TableSum::new(table, factors));
        let mut cache = tables();
        cache.retain(|_, table| Arc::strong_count(table) > 1);
        cache.insert(sigma.to_bits(), Arc::clone(&sum));
        Ok(Self { layout, sum })
    }

    /// Returns the requested sigma. The actual sigma of the samples equals it, or exceeds it by a rounding error.
    pub fn sigma(&self) -> f64 {
        self.layout.sigma
    }

    /// Bound on the total variation distance between one sample and the discrete Gaussian with parameter
    /// [`DiscreteGaussian::sigma`] (strictly, with the actual sigma of the samples).
    pub fn total_variation(&self) -> f64 {
        self.layout.total_variation
    }

    /// One sample.
    #[inline]
    pub fn sample<R: RngCore + CryptoRng + ?Sized>(&self, rng: &mut R) -> i64 {
        self.sum.sample(rng)
    }

    /// Adds an independent sample to every coordinate, for tests of the sampler. Releases use [`Self::prepare`].
    pub fn add_noise<R: RngCore + CryptoRng + ?Sized>(&self, values: &mut [i64], rng: &mut R) {
        self.sum.sample_each(values, rng, |value, noise| *value = value.wrapping_add(noise));
    }

    /// Draws `len` independent samples in advance. They can be added to only one vector.
    pub fn prepare<R: RngCore + CryptoRng + ?Sized>(
        &self,
        len: usize,
        mut rng: &mut R,
    ) -> PreparedNoise {
        PreparedNoise::draw(&self.sum, len, &mut rng)
    }
}

/// Bound on the total variation distance of one sample of [`DiscreteGaussian::new`] with this sigma,
/// without building its table.
///
/// One table: its thresholds are exact cumulative probabilities rounded down to multiples of 2^-128, so every
/// probability is off by at most 2^-128 and the probability of all values beyond the table is below 2^-128.
///
/// Two draws per sample: for x1, x2 from N_Z(0, s^2) the distribution of `x1 + k x2` is, completing the square,
/// `exp(-x^2 / (2 (1+k^2) s^2)) * sum_y exp(-(y - c_x)^2 / (2v))` up to a constant, with `v = s^2 / (1+k^2)`. By
/// Poisson summation the sum over y is constant in x up to a factor in `1 +- e`, `e = 2 sum_m exp(-2 pi^2 m^2 v)`. So
/// the distribution is, pointwise within `(1+e)/(1-e)`, the discrete Gaussian with `sigma^2 = (1+k^2) s^2`. The rule
/// `1 + k^2 <= sigma / 2.13` gives `v >= 2.13^2`, e < 2.6e-39 and a total variation of at most `e / (1-e) < 2^-128`,
/// plus the one-table bound for each of the two draws.
///
/// # Errors
/// If `sigma` is outside [0.5, 2^28].
pub fn total_variation_bound(sigma: f64) -> Result<f64, DpError> {
    Ok(Layout::new(sigma)?.total_variation)
}

#[cfg(test)]
mod tests;
