//! Compares the conversion from zCDP to (epsilon, delta). opendp optimises over all real Rényi orders, and Tributary
//! over its fixed integer orders.

use tributary_dp::{epsilon, subsampled_gaussian};

/// Returns the tested `(sigma, delta)` pairs, each for one release with sensitivity 1.
fn grid() -> impl Iterator<Item = (f64, f64)> {
    let sigmas = [0.5, 0.8, 1.0, 2.0, 4.0, 7.0, 10.0, 20.0];
    sigmas.into_iter().flat_map(|s| [1e-3, 1e-5, 1e-6, 1e-9].map(|d| (s, d)))
}

/// Returns Tributary's epsilon for one Gaussian release. In the tests, `theirs` is opendp's result.
fn ours(sigma: f64, delta: f64) -> f64 {
    epsilon(&subsampled_gaussian(1.0, sigma).unwrap(), delta).unwrap().epsilon
}

#[test]
fn never_below_opendp_and_close_to_it() {
    for (sigma, delta) in grid() {
        let (ours, theirs) =
            (ours(sigma, delta), tributary_dp_oracle::epsilon(sigma, delta).unwrap());
        assert!(ours >= theirs * (1.0 - 1e-9), "sigma {sigma}, delta {delta}: {ours} < {theirs}");
        // The maximum allowed ratio of Tributary's epsilon to opendp's.
        let max_ratio = if sigma < 1.0 { 1.05 } else { 1.02 };
        assert!(ours <= theirs * max_ratio, "sigma {sigma}, delta {delta}: {ours}, opendp {theirs}");
    }
}

#[test]
fn at_most_the_loose_formula() {
    for (sigma, delta) in grid() {
        let rho = 1.0 / (2.0 * sigma * sigma);
        // The standard closed-form conversion from zCDP, which is looser than both libraries' conversions.
        let loose = rho + 2.0 * (rho * (1.0 / delta).ln()).sqrt();
        let ours = ours(sigma, delta);
        assert!(ours <= loose, "sigma {sigma}, delta {delta}: {ours}, loose {loose}");
        assert!(tributary_dp_oracle::epsilon(sigma, delta).unwrap() <= loose);
    }
}
