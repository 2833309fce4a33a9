//! Tests prices (additive privacy costs in `mu^2`) against dp-accounting and against the composition of all releases,
//! and tests invalid parameters.

use proptest::prelude::*;

use super::super::pld_epsilon;
use super::*;

/// Maximum ratio of the result of `composed_epsilon` to the composition's true epsilon.
const MAX_ESTIMATE_RATIO: f64 = 1.003;

fn noise(sampling_rate: f64, noise_multiplier: f64) -> SampledNoise {
    SampledNoise { sampling_rate, noise_multiplier }
}

/// Returns the epsilon of a composition that is fixed in advance.
fn composed_epsilon(releases: &[(SampledNoise, u32)], delta: f64) -> f64 {
    let uses: Vec<_> = releases
        .iter()
        .map(|(noise, count)| {
            let SampledNoise { sampling_rate, noise_multiplier } = *noise;
            (LossMechanism::SampledGaussian { sampling_rate, noise_multiplier }, *count)
        })
        .collect();
    pld_epsilon(&uses, delta).unwrap()
}

/// (sampling rate, noise multiplier, releases, delta, exact epsilon, maximum of priced epsilon / exact epsilon). The
/// priced epsilon is the job's price, converted to epsilon in a privacy budget of epsilon 4. The exact epsilon is from
/// dp-accounting 0.6 (`from_gaussian_mechanism`, with connect-the-dots discretisation at an interval of 1e-4, composed
/// over the releases).
const ORACLE: [(f64, f64, u32, f64, f64, f64); 10] = [
    (1.0, 10.0, 1, 1e-6, 0.396857, 1.03),
    (0.1, 4.0, 200, 1e-6, 1.624252, 1.015),
    (0.1, 2.05, 200, 1e-6, 3.682932, 1.015),
    (0.04, 2.0, 300, 1e-5, 1.507913, 1.015),
    (0.25, 8.0, 200, 1e-8, 2.420704, 1.015),
    (0.2, 3.0, 30, 1e-6, 1.824119, 1.015),
    (0.01, 1.0, 1000, 1e-6, 2.124523, 1.035),
    (0.1, 2.0, 10, 1e-6, 0.961421, 1.02),
    (0.01, 1.0, 10, 1e-6, 0.592349, 1.12),
    (0.001, 0.6, 3000, 1e-7, 3.205607, 1.12),
];

#[test]
fn price_is_a_tight_upper_bound_on_the_exact_epsilon() {
    for (rate, z, releases, delta, exact, max_ratio) in ORACLE {
        let limit = GaussianLimit::new(4.0, delta).unwrap();
        let price = limit.price(&noise(rate, z), releases).unwrap();
        let ratio = limit.epsilon(price.total_for(releases), delta) / exact;
        assert!(price.is_valid() && (1.0..max_ratio).contains(&ratio), "q={rate} z={z}: {ratio}");
    }
}

/// If a job ends early, the amount charged so far bounds the privacy loss of the releases that it made, both in the
/// account (privacy budget) that priced the job and in an account whose limit equals that amount.
#[test]
fn payment_covers_the_releases_of_a_job_that_stops_early() {
    let delta = 1e-6;
    let limit = GaussianLimit::new(4.0, delta).unwrap();
    // Each job is (sampling rate, noise multiplier, planned releases).
    let jobs = [(0.1, 3.0, 200), (0.3, 5.0, 7), (0.01, 1.0, 600), (0.045, 0.79, 6)];
    for (rate, z, releases) in jobs {
        let (noise, mut last) = (noise(rate, z), 0.0);
        let price = limit.price(&noise, releases).unwrap();
        for released in [1, releases.div_ceil(16), releases / 3] {
            let paid = price.total_for(released);
            let epsilon = limit.epsilon(paid, delta);
            let reference_epsilon = composed_epsilon(&[(noise, released)], delta);
            assert!(
                paid >= last && epsilon * MAX_ESTIMATE_RATIO >= reference_epsilon,
                "{rate} {released}: {epsilon}"
            );
            let lower = limit.tightened(epsilon, delta).unwrap();
            assert!((lower.mu_squared / paid - 1.0).abs() < 1e-6, "{rate} {released}");
            last = paid;
        }
        assert_eq!(price.total_for(0), 0.0);
    }
    // If a job's loss distribution is nearly Gaussian, the first half of its releases costs much less than the whole
    // job.
    let price = limit.price(&noise(0.1, 3.0), 200).unwrap();
    assert!(price.total_for(100) < 0.6 * price.total_for(200));
}

#[test]
fn prices_fall_with_noise_and_rise_with_rate_and_rounds() {
    let limit = GaussianLimit::new(4.0, 1e-6).unwrap();
    let total_price =
        |rate, z, releases| limit.price(&noise(rate, z), releases).unwrap().total_for(releases);
    let base = total_price(0.05, 2.0, 64);
    for cheaper in
        [total_price(0.05, 2.2, 64), total_price(0.045, 2.0, 64), total_price(0.05, 2.0, 32)]
    {
        assert!(cheaper < base, "{cheaper} {base}");
    }
    for dearer in
        [total_price(0.05, 1.8, 64), total_price(0.055, 2.0, 64), total_price(0.05, 2.0, 128)]
    {
        assert!(dearer > base, "{dearer} {base}");
    }
}

#[test]
fn limit_converts_back_to_its_epsilon_and_can_only_be_tightened() {
    for (epsilon, delta) in [(0.1, 1e-9), (1.0, 1e-6), (4.0, 1e-5), (25.0, 1e-6)] {
        let limit = GaussianLimit::new(epsilon, delta).unwrap();
        assert!((limit.epsilon(limit.mu_squared, delta) / epsilon - 1.0).abs() < 1e-9);
        let lower = limit.tightened(epsilon / 2.0, delta).unwrap();
        assert!(lower.mu_squared < limit.mu_squared && lower.failure == limit.failure);
        assert!(lower.epsilon(lower.mu_squared, delta) <= epsilon / 2.0 * (1.0 + 1e-9));
        assert_eq!(
            limit.tightened(2.0 * epsilon, delta),
            Some(limit),
            "tightening must never raise the limit"
        );
        assert_eq!(limit.epsilon(0.0, delta), 0.0);
        let overspent_epsilon = limit.epsilon(10.0 * limit.mu_squared, delta);
        assert!(overspent_epsilon > 3.0 * epsilon && overspent_epsilon.is_finite());
        assert_eq!(limit.epsilon(1e9, delta), f64::INFINITY);
    }
    for (epsilon, delta) in [(f64::NAN, 1e-6), (-1.0, 1e-6), (1.0, 0.0), (1.0, 1.0)] {
        assert!(GaussianLimit::new(epsilon, delta).is_none());
    }
}

/// An amount (in `mu^2`) spent in either of two accounts still bounds the privacy loss under the joint `GaussianLimit`
/// that `covering` returns.
#[test]
fn covering_limit_dominates_both_privacy_profiles() {
    let new = |epsilon, delta| GaussianLimit::new(epsilon, delta).unwrap();
    for (one, two) in [
        (new(4.0, 1e-6), new(4.0, 1e-6)),
        (new(8.0, 1e-6), new(2.0, 1e-6)),
        (new(3.0, 1e-5), new(4.0, 1e-8)),
    ] {
        let joint_limit = one.covering(&two);
        assert_eq!(joint_limit, two.covering(&one));
        assert_eq!(joint_limit == one, one == two);
        for account in [&one, &two] {
            assert!(joint_limit.bounds(account) && joint_limit.mu_squared <= account.mu_squared);
            for amount in [1e-3, 0.1, 2.0] {
                let (joint, original) = (
                    PrivacyProfile::new(&joint_limit, amount),
                    PrivacyProfile::new(account, amount),
                );
                for epsilon in (-8..80).map(|i| f64::from(i) / 4.0) {
                    assert!(
                        joint.at(epsilon).high >= original.at(epsilon).low,
                        "{account:?} {epsilon}"
                    );
                }
            }
        }
        assert!(one == two || !(one.bounds(&two) && two.bounds(&one)));
    }
}

/// All agencies of a simulation request the same price at the same time.
#[test]
fn concurrent_callers_share_one_cached_price() {
    let limit = GaussianLimit::new(4.0, 1.1e-6).unwrap();
    let (noise, releases) = (noise(0.07, 2.5), 40);
    assert!(limit.cache_entry(&noise, releases).get().is_none());
    let request_price = || limit.price(&noise, releases).unwrap();
    let prices = std::thread::scope(|scope| {
        let threads: Vec<_> = (0..8).map(|_| scope.spawn(request_price)).collect();
        threads.into_iter().map(|price| price.join().unwrap()).collect::<Vec<_>>()
    });
    let cached = limit.cache_entry(&noise, releases);
    assert!(prices.iter().all(|price| Some(price) == cached.get()));
    // With a budget limit of zero, the releases are priced as unaffordable without a search.
    let empty_budget = GaussianLimit { mu_squared: 0.0, ..limit };
    assert!(empty_budget.price(&noise, releases).unwrap().total_for(1) > 1e5);
}

/// Pricing takes bounded time for any job, and the price either bounds the job's privacy loss or exceeds the whole
/// budget.
#[test]
fn extreme_parameters_are_priced_and_invalid_ones_rejected() {
    let limit = GaussianLimit::new(4.0, 1e-6).unwrap();
    let budget_share = |rate, z, releases: u32| {
        let price = limit.price(&noise(rate, z), releases).unwrap();
        assert!(price.is_valid(), "{rate} {z} {releases}: {price:?}");
        price.total_for(releases) / limit.mu_squared
    };
    for (rate, z, releases) in [(0.5, 0.01, 3), (0.9, 0.6, 65_000), (0.1, 4.0, u32::MAX)] {
        assert!(budget_share(rate, z, releases) > 1e3);
    }
    for (rate, z, releases) in [(1e-6, 1e3, 2), (1e-300, 0.01, 1), (0.5, 1e9, 1), (1e-12, 1.0, 100)]
    {
        assert!((1e-9..1e-4).contains(&budget_share(rate, z, releases)), "{rate} {z}");
    }
    for (rate, z) in [(0.0, 1.0), (1.5, 1.0), (0.1, 0.0), (f64::NAN, 1.0)] {
        assert!(limit.price(&noise(rate, z), 1).is_err());
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(8))]

    /// Each job is (index into `kinds`, releases made). All jobs plan 60 releases, so most of them end early.
    #[test]
    fn sums_of_prices_cover_the_composition_of_everything(
        jobs in prop::collection::vec((0..5_usize, 1..=60_u32), 1..6),
    ) {
        // Each kind is (sampling rate, noise multiplier).
        let kinds = [(0.1, 3.0), (0.02, 1.0), (1.0, 20.0), (0.3, 6.0), (0.005, 0.8)];
        let delta = 1e-6;
        let limit = GaussianLimit::new(6.0, delta).unwrap();
        let (mut paid, mut released) = (0.0, Vec::new());
        for (kind, count) in jobs {
            let noise = noise(kinds[kind].0, kinds[kind].1);
            paid += limit.price(&noise, 60).unwrap().total_for(count);
            released.push((noise, count));
        }
        let (epsilon, needed) = (limit.epsilon(paid, delta), composed_epsilon(&released, delta));
        prop_assert!(epsilon * MAX_ESTIMATE_RATIO >= needed, "{epsilon} {needed}");
    }
}
