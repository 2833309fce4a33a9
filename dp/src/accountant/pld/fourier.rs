//! A radix-2 complex fast Fourier transform, for composing privacy loss distributions by convolution.
//!
//! The forward transform produces frequencies in bit-reversed order, and the backward transform expects that order. The
//! order does not affect pointwise operations. No FFT library is used, because one that supports every length takes
//! longer to compile than the rest of this crate.

use std::ops::{Add, Mul, Sub};

/// A complex number.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Complex {
    /// Real part.
    pub re: f64,
    /// Imaginary part.
    pub im: f64,
}

/// A fast Fourier transform for a fixed length.
pub(super) struct Fourier {
    /// The twiddle factors of each stage: `e^(-pi i j / h)` for j below h, for h = size/2, size/4, ..., 1.
    stages: Vec<Vec<Complex>>,
}

impl Fourier {
    /// Prepares a transform of `size` values, which must be a power of two.
    pub fn new(size: usize) -> Self {
        let half = size / 2;
        let twiddle = |j: usize| {
            let (sin, cos) = (std::f64::consts::PI * j as f64 / half as f64).sin_cos();
            Complex { re: cos, im: -sin }
        };
        let mut stages = Vec::new();
        if half > 0 {
            stages.push((0..half).map(twiddle).collect::<Vec<_>>());
        }
        while let Some(last) = stages.last().filter(|last| last.len() > 1) {
            stages.push(last.iter().copied().step_by(2).collect());
        }
        Self { stages }
    }

    /// Applies the forward transform in place.
    pub fn forward(&self, values: &mut [Complex]) {
        for twiddles in &self.stages {
            for block in values.chunks_exact_mut(twiddles.len() * 2) {
                let (low, high) = block.split_at_mut(twiddles.len());
                for ((a, b), twiddle) in low.iter_mut().zip(high).zip(twiddles) {
                    (*a, *b) = (*a + *b, (*a - *b) * *twiddle);
                }
            }
        }
    }

    /// Applies the inverse transform in place, without dividing by the length.
    pub fn backward(&self, values: &mut [Complex]) {
        for twiddles in self.stages.iter().rev() {
            for block in values.chunks_exact_mut(twiddles.len() * 2) {
                let (low, high) = block.split_at_mut(twiddles.len());
                for ((a, b), twiddle) in low.iter_mut().zip(high).zip(twiddles) {
                    let rotated = *b * Complex { re: twiddle.re, im: -twiddle.im };
                    (*a, *b) = (*a + rotated, *a - rotated);
                }
            }
        }
    }
}

impl Complex {
    /// A real number.
    pub fn real(re: f64) -> Self {
        Self { re, im: 0.0 }
    }

    /// Raises the number to an integer power by repeated squaring.
    pub fn power(self, mut exponent: u32) -> Self {
        let (mut square, mut out) = (self, Self::real(1.0));
        while exponent > 0 {
            if exponent % 2 == 1 {
                out = out * square;
            }
            square = square * square;
            exponent /= 2;
        }
        out
    }
}

impl Add for Complex {
    type Output = Self;
    fn add(self, other: Self) -> Self {
        Self { re: self.re + other.re, im: self.im + other.im }
    }
}

impl Sub for Complex {
    type Output = Self;
    fn sub(self, other: Self) -> Self {
        Self { re: self.re - other.re, im: self.im - other.im }
    }
}

impl Mul for Complex {
    type Output = Self;
    fn mul(self, other: Self) -> Self {
        Self {
            re: self.re * other.re - self.im * other.im,
            im: self.re * other.im + self.im * other.re,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn numbers(size: usize) -> Vec<Complex> {
        let value = |i: usize| ((i * 7919 + 13) % 1009) as f64 / 1009.0;
        (0..size).map(|i| Complex { re: value(i), im: value(i + 5) }).collect()
    }

    /// Compares with the definition of the discrete Fourier transform in f64, in bit-reversed order.
    #[test]
    fn forward_transform_matches_naive_dft() {
        for size in [1, 2, 8, 64] {
            let input = numbers(size);
            let mut found = input.clone();
            Fourier::new(size).forward(&mut found);
            for (index, found) in found.iter().enumerate() {
                let bits = size.trailing_zeros();
                let frequency =
                    if bits == 0 { 0 } else { index.reverse_bits() >> (usize::BITS - bits) };
                let mut sum = Complex::real(0.0);
                for (i, value) in input.iter().enumerate() {
                    let angle =
                        -std::f64::consts::TAU * (i * frequency % size) as f64 / size as f64;
                    sum = sum + *value * Complex { re: angle.cos(), im: angle.sin() };
                }
                let error = *found - sum;
                assert!(error.re.abs() + error.im.abs() < 1e-12 * size as f64, "{size} {index}");
            }
        }
    }

    #[test]
    fn transform_round_trips_and_powers_convolve() {
        let (size, mut values) = (1024, numbers(1024));
        let transform = Fourier::new(size);
        transform.forward(&mut values);
        transform.backward(&mut values);
        for (value, expected) in values.iter().zip(numbers(size)) {
            assert!((value.re / size as f64 - expected.re).abs() < 1e-14);
        }
        // Cubing the transform of one fair coin toss gives the binomial distribution of three tosses.
        let mut coin = vec![Complex::real(0.0); 8];
        coin[..2].fill(Complex::real(0.5));
        let transform = Fourier::new(8);
        transform.forward(&mut coin);
        coin.iter_mut().for_each(|c| *c = c.power(3));
        transform.backward(&mut coin);
        for (found, expected) in coin.iter().zip([1.0, 3.0, 3.0, 1.0, 0.0, 0.0, 0.0, 0.0]) {
            assert!((found.re / 8.0 - expected / 8.0).abs() < 1e-15);
        }
    }
}
