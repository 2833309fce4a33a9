//! Timing-leak tests for code that handles secrets. They apply Welch's t test to two classes of inputs, following
//! Reparaz, Balasch, Verbauwhede, *dude, is my code constant time?* (DATE 2017). The classes are interleaved in random
//! order, and the slowest measurements are cropped at several percentiles.
//!
//! The tests can detect a timing difference at least as large as that of an early exit, a branch or a table lookup, on
//! this machine and with this compiler. Two deliberately leaky functions serve as positive controls. The tests cannot
//! prove the absence of leaks: they do not cover untried inputs, other processors, power or electromagnetic side
//! channels, or a timing difference of one or two CPU cycles in an operation that takes thousands. Only review of
//! `shamir.rs`, `keys.rs` and `mask/` establishes that no branch or address depends on a secret.
//!
//! To tolerate a busy machine, a case fails only if |t| exceeds the threshold in every repeat. The controls far exceed
//! the threshold.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a panic fails the test"
)]

use std::hint::black_box;
use std::sync::Mutex;
use std::time::Instant;

use rand_chacha::ChaCha20Rng;
use rand_chacha::rand_core::{RngCore as _, SeedableRng as _};
use tributary_secagg::mask::{self, MaskKey, Sign};
use tributary_secagg::shamir::{Interpolation, deal};

/// A case passes if |t| is below this. On an idle machine, |t| above 4.5 is usually taken to indicate a leak.
const T_THRESHOLD: f64 = 15.0;

/// Maximum number of repetitions of a measurement. The smallest |t| is used.
const REPEATS: usize = 6;

/// Percentiles, as fractions, above which measurements are discarded.
const CROPS: [f64; 3] = [0.5, 0.8, 0.95];

/// Makes the measurements run one at a time, because they would otherwise disturb each other.
static MEASUREMENT_LOCK: Mutex<()> = Mutex::new(());

/// Times `work` on inputs of both classes, and returns the largest |t| over the percentiles in `CROPS`.
fn max_t_statistic<I>(
    samples: usize,
    seed: u64,
    input: &dyn Fn(bool, &mut ChaCha20Rng) -> I,
    work: &dyn Fn(&I),
) -> f64 {
    let mut rng = ChaCha20Rng::seed_from_u64(seed);
    let inputs: Vec<(bool, I)> = (0..samples)
        .map(|_| {
            let class = rng.next_u32() & 1 == 1;
            (class, input(class, &mut rng))
        })
        .collect();
    // Warm up on a tenth of the inputs, without timing them.
    for (_, input) in inputs.iter().take(samples / 10) {
        work(black_box(input));
    }
    let times: Vec<(bool, f64)> = inputs
        .iter()
        .map(|(class, input)| {
            let start = Instant::now();
            work(black_box(input));
            (*class, start.elapsed().as_nanos() as f64)
        })
        .collect();
    let mut sorted: Vec<f64> = times.iter().map(|(_, time)| *time).collect();
    sorted.sort_by(f64::total_cmp);
    let percentile = |crop: f64| sorted[((samples - 1) as f64 * crop) as usize];
    CROPS.into_iter().map(|crop| welch(&times, percentile(crop)).abs()).fold(0.0, f64::max)
}

/// Returns Welch's t statistic of the two classes, ignoring times above `cutoff`.
fn welch(times: &[(bool, f64)], cutoff: f64) -> f64 {
    let moments = |class: bool| {
        let class_times: Vec<f64> =
            times.iter().filter(|(c, t)| *c == class && *t <= cutoff).map(|(_, t)| *t).collect();
        let n = class_times.len() as f64;
        let mean = class_times.iter().sum::<f64>() / n;
        let variance = class_times.iter().map(|t| (t - mean).powi(2)).sum::<f64>() / (n - 1.0);
        (n, mean, variance)
    };
    let ((n, mean, variance), (m, other_mean, other_variance)) = (moments(false), moments(true));
    // The last term adds a variance of 1 ns^2 per measurement, because a coarse clock can make both measured
    // variances 0.
    (mean - other_mean) / (variance / n + other_variance / m + 1.0 / n.min(m)).sqrt()
}

fn min_t_over_repeats<I>(
    samples: usize,
    input: &dyn Fn(bool, &mut ChaCha20Rng) -> I,
    work: &dyn Fn(&I),
) -> f64 {
    let mut best = f64::INFINITY;
    for seed in 0..REPEATS as u64 {
        best = best.min(max_t_statistic(samples, seed, input, work));
        // Stop early once |t| is far below the threshold, because further repeats could only lower the minimum.
        if best < T_THRESHOLD / 3.0 {
            break;
        }
    }
    best
}

/// Asserts that `work` has no detectable timing leak.
fn assert_no_leak<I>(
    name: &str,
    samples: usize,
    input: &dyn Fn(bool, &mut ChaCha20Rng) -> I,
    work: &dyn Fn(&I),
) {
    let _guard = MEASUREMENT_LOCK.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
    let found = min_t_over_repeats(samples, input, work);
    println!("{name}: |t| = {found:.1}");
    assert!(found < T_THRESHOLD, "{name}: |t| = {found:.1} in the best of {REPEATS} repeats");
}

/// Positive control: asserts that a leak is detected in every repetition.
fn assert_leaks<I>(
    name: &str,
    samples: usize,
    input: &dyn Fn(bool, &mut ChaCha20Rng) -> I,
    work: &dyn Fn(&I),
) {
    let _guard = MEASUREMENT_LOCK.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
    let found = min_t_over_repeats(samples, input, work);
    println!("{name}: |t| = {found:.1} (leaks by design)");
    assert!(
        found > T_THRESHOLD,
        "the deliberate leak in {name} was not detected: |t| = {found:.1}"
    );
}

/// Returns random bytes if `class` is true, and zeros otherwise.
fn secret(class: bool, rng: &mut ChaCha20Rng) -> [u8; 32] {
    let mut secret = [0u8; 32];
    let mut random_bytes = [0u8; 32];
    rng.fill_bytes(&mut random_bytes);
    if class {
        secret = random_bytes;
    }
    secret
}

/// The x-coordinates of the Shamir shares.
const SLOTS: [u8; 7] = [1, 2, 3, 4, 5, 6, 7];

#[test]
fn dealing_takes_the_same_time_for_every_secret() {
    assert_no_leak("deal", 8_000, &secret, &|secret| {
        let mut rng = ChaCha20Rng::seed_from_u64(1);
        let _ = black_box(deal(secret, 4, &SLOTS, &mut rng));
    });
}

#[test]
fn reconstruction_time_is_independent_of_the_shares() {
    let interpolation = Interpolation::at_zero(&SLOTS).unwrap();
    let shares = |class: bool, rng: &mut ChaCha20Rng| -> Vec<[u8; 32]> {
        SLOTS.iter().map(|_| secret(class, rng)).collect()
    };
    assert_no_leak("reconstruct", 20_000, &shares, &|shares| {
        let shares: Vec<&[u8; 32]> = shares.iter().collect();
        let _ = black_box(interpolation.reconstruct(&shares));
    });
}

/// Returns two tags that differ in one byte: the last if `class` is true, and otherwise the first.
fn tags(class: bool, rng: &mut ChaCha20Rng) -> ([u8; 4096], [u8; 4096]) {
    let mut one = [0u8; 4096];
    rng.fill_bytes(&mut one);
    let mut other = one;
    other[if class { 4095 } else { 0 }] ^= 0x40;
    (one, other)
}

/// Tests the primitive that compares tags and confirmations (`keys::constant_time_eq`). The inputs are longer than the
/// protocol's, so that a leak would be measurable.
#[test]
fn comparing_takes_the_same_time_wherever_tags_differ() {
    assert_no_leak("compare", 10_000, &tags, &|(one, other)| {
        let _ = black_box(aws_lc_rs::constant_time::verify_slices_are_equal(one, other));
    });
}

#[test]
fn masking_takes_the_same_time_for_every_vector() {
    let key = MaskKey::copied(&[9; 32]);
    let vector = |class: bool, rng: &mut ChaCha20Rng| -> Vec<u32> {
        (0..512).map(|_| rng.next_u32() * u32::from(class)).collect()
    };
    assert_no_leak("mask", 8_000, &vector, &|vector| {
        let mut lanes = vector.clone();
        mask::apply(&key, Sign::Plus, &mut lanes);
        black_box(lanes);
    });
}

#[test]
fn early_exit_comparison_is_detected_as_a_leak() {
    assert_leaks("early exit", 10_000, &tags, &|(one, other)| {
        let mut same = true;
        for (a, b) in one.iter().zip(other) {
            if black_box(a) != black_box(b) {
                same = false;
                break;
            }
        }
        black_box(same);
    });
}

/// Positive control: GF(2^8) multiplication by logarithm tables. Its branch on zero reveals whether a secret contains
/// zero bytes.
#[test]
fn table_multiplication_is_detected_as_a_leak() {
    let (mut exponents, mut logarithms) = ([0u8; 512], [0u16; 256]);
    let mut power = 1u8;
    for exponent in 0..255u16 {
        exponents[usize::from(exponent)] = power;
        exponents[usize::from(exponent) + 255] = power;
        logarithms[usize::from(power)] = exponent;
        // The generator is x + 1.
        power ^= (power << 1) ^ ((power >> 7) * 0x1b);
    }
    let by_table = |a: u8, b: u8| {
        if a == 0 || b == 0 {
            return 0;
        }
        exponents[usize::from(logarithms[usize::from(a)] + logarithms[usize::from(b)])]
    };
    assert_eq!(by_table(0x53, 0xca), 1, "FIPS 197, section 4.2");
    assert_leaks("tables", 20_000, &secret, &|secret| {
        for slot in SLOTS {
            for byte in secret {
                black_box(by_table(black_box(*byte), slot));
            }
        }
    });
}

/// A source check that complements the timing tests: the field arithmetic has no lookup table. Only review can
/// establish that its indices, branches and loop bounds depend on public values alone.
#[test]
fn shamir_source_has_no_lookup_table() {
    let source = include_str!("../src/shamir.rs");
    let code = source.split("#[cfg(test)]").next().unwrap();
    let tables = ["static ", "; 256] =", "; 255] =", "LOG", "EXP", "TABLE"];
    for table in tables {
        assert!(
            !code.contains(table),
            "shamir.rs contains {table:?}, which suggests a lookup table"
        );
    }
    // The only array of 256 entries detects repeated slots (the shares' x-coordinates), which are public.
    assert_eq!(code.matches("256]").count(), 1);
    assert!(code.contains("let mut seen = [false; 256]"));
}
