//! Checks the Renyi bound and the privacy-loss-distribution estimate against a table of reference values from
//! dp-accounting 0.6, which `reference.py` generates.
#![allow(clippy::unwrap_used, clippy::panic)]

use serde_json::Value;
use tributary_dp::{
    LossMechanism, RdpCurve, discrete_correction, discrete_sum_tau, epsilon, pld_epsilon,
    subsampled_gaussian,
};

/// One line of the table.
struct Row {
    id: String,
    mechanism: String,
    params: Value,
    delta: f64,
    /// Epsilon from the Renyi divergence at the same integer orders as ours.
    rdp: Option<f64>,
    /// Epsilon from the privacy loss distribution.
    pld: Option<f64>,
}

/// Reads the reference table.
fn table() -> Vec<Row> {
    let mut table = csv::Reader::from_reader(include_str!("reference.csv").as_bytes());
    let rows = table.records().map(Result::unwrap).map(|row| Row {
        id: row[0].to_owned(),
        mechanism: row[1].to_owned(),
        params: serde_json::from_str(&row[2]).unwrap(),
        delta: row[3].parse().unwrap(),
        rdp: row[4].parse().ok(),
        pld: row[5].parse().ok(),
    });
    rows.collect()
}

/// Returns the numeric parameter `key`, and panics if it is missing.
fn number(params: &Value, key: &str) -> f64 {
    params[key].as_f64().unwrap_or_else(|| panic!("no {key} in {params}"))
}

/// Returns the L2 sensitivity of a clipped vector after randomised rounding: the worst-case bound or, if it is smaller,
/// the bound that holds with probability `1 - beta`.
fn sensitivity(clip: f64, dimension: f64, beta: f64) -> f64 {
    let deterministic = clip + dimension.sqrt();
    if beta == 0.0 {
        return deterministic;
    }
    let tail = (2.0 * (1.0 / beta).ln()).sqrt() * (clip + dimension.sqrt() / 2.0);
    deterministic.min((clip * clip + dimension / 4.0 + tail).sqrt())
}

/// Returns the Renyi curve for a row's mechanism and parameters, or `None` if this test has no curve for it.
fn curve(mechanism: &str, p: &Value) -> Option<RdpCurve> {
    let per_release = match mechanism {
        "gaussian" => subsampled_gaussian(1.0, number(p, "sigma")).unwrap(),
        "poisson_subsampled_gaussian" => {
            subsampled_gaussian(number(p, "q"), number(p, "sigma")).unwrap()
        }
        "discrete_gaussian_scalar" => {
            subsampled_gaussian(1.0, number(p, "sigma") / number(p, "sensitivity")).unwrap()
        }
        "distributed_discrete_gaussian" => {
            let (sigma, nodes) = (number(p, "sigma_local_int"), number(p, "nodes"));
            let l2_sensitivity =
                sensitivity(number(p, "clip_scaled"), number(p, "dim"), number(p, "beta"));
            let gaussian =
                subsampled_gaussian(number(p, "q"), sigma * nodes.sqrt() / l2_sensitivity).unwrap();
            let tau = discrete_sum_tau(sigma, nodes as u16);
            &gaussian + &discrete_correction(tau, number(p, "dim") as usize)
        }
        // The next two mechanisms return their total curve, which must not be multiplied by `steps`. In tree
        // aggregation, a privacy unit affects one tree node per level. For zCDP, `rho = 1 / (2 z^2)`, where `z` is the
        // noise multiplier.
        "tree_aggregation" => {
            let levels = (number(p, "steps") as u32).ilog2() + 1;
            return Some(subsampled_gaussian(1.0, number(p, "sigma")).unwrap().times(levels));
        }
        "zcdp" => return Some(subsampled_gaussian(1.0, (0.5 / number(p, "rho")).sqrt()).unwrap()),
        _ => return None,
    };
    Some(per_release.times(number(p, "steps") as u32))
}

/// Further reference values for discrete Gaussian noise, as (mechanism, parameters, delta, epsilon).
const DISTRIBUTED: [(&str, &str, f64, f64); 6] = [
    (
        "distributed_discrete_gaussian",
        r#"{"nodes":1,"sigma_local_int":10.0,"clip_scaled":10.0,"dim":1,"beta":0.0,"steps":1,"q":1}"#,
        1e-5,
        5.2777283,
    ),
    (
        "distributed_discrete_gaussian",
        r#"{"nodes":10,"sigma_local_int":100.0,"clip_scaled":100.0,"dim":1000,
            "beta":0.6065306597126334,"steps":1,"q":1}"#,
        1e-5,
        1.3341041,
    ),
    (
        "distributed_discrete_gaussian",
        r#"{"nodes":100,"sigma_local_int":20.0,"clip_scaled":50.0,"dim":10000,
            "beta":0.6065306597126334,"steps":100,"q":1}"#,
        1e-6,
        25.077984,
    ),
    (
        "distributed_discrete_gaussian",
        r#"{"nodes":20,"sigma_local_int":300000.0,"clip_scaled":100000.0,"dim":1000000,
            "beta":0.0,"steps":200,"q":1}"#,
        1e-6,
        5.622762,
    ),
    (
        "distributed_discrete_gaussian",
        r#"{"nodes":20,"sigma_local_int":300000.0,"clip_scaled":100000.0,"dim":1000000,
            "beta":0.0,"steps":500,"q":0.05}"#,
        1e-6,
        0.36118552,
    ),
    ("discrete_gaussian_scalar", r#"{"sigma":20.0,"sensitivity":10,"steps":10}"#, 1e-5, 8.0878616),
];

/// The Renyi bound matches the embedded reference values for discrete Gaussian noise.
#[test]
fn distributed_rows() {
    for (mechanism, params, delta, expected) in DISTRIBUTED {
        let curve = curve(mechanism, &serde_json::from_str(params).unwrap()).unwrap();
        let value = epsilon(&curve, delta).unwrap().epsilon;
        assert!((value / expected - 1.0).abs() < 1e-6, "{params}: {value} against {expected}");
    }
}

/// Returns a row's mechanism and number of steps for `pld_epsilon`, or `None` if that function does not support the
/// row.
fn loss(mechanism: &str, p: &Value) -> Option<(LossMechanism, u32)> {
    let integer = |key| number(p, key) as u32;
    let steps = p["steps"].as_f64()? as u32;
    let noise_multiplier = p["sigma"].as_f64();
    Some((
        match mechanism {
            "gaussian" => LossMechanism::Gaussian { noise_multiplier: noise_multiplier? },
            "poisson_subsampled_gaussian" => LossMechanism::SampledGaussian {
                sampling_rate: number(p, "q"),
                noise_multiplier: noise_multiplier?,
            },
            "mixture_of_gaussians_group" => LossMechanism::SampledGroup {
                sampling_rate: number(p, "q"),
                noise_multiplier: noise_multiplier?,
                group: integer("k") as u16,
            },
            "discrete_gaussian_scalar" => LossMechanism::DiscreteGaussian {
                sigma: number(p, "sigma"),
                sensitivity: integer("sensitivity"),
            },
            "laplace" => LossMechanism::Laplace { scale: number(p, "b") },
            "discrete_laplace" => LossMechanism::DiscreteLaplace {
                parameter: number(p, "a"),
                sensitivity: integer("sens"),
            },
            _ => return None,
        },
        steps,
    ))
}

#[test]
fn every_row_is_accounted_for() {
    let rows = table();
    let (mut bounds, mut estimates) = (0, 0);
    for row in &rows {
        let Row { id, mechanism, params, delta, .. } = row;
        let mut checked = false;
        if let Some(curve) = curve(mechanism, params) {
            let value = epsilon(&curve, *delta).unwrap().epsilon;
            check_bound(row, value);
            (bounds, checked) = (bounds + 1, true);
        }
        if let (Some(expected), Some((mechanism, steps))) = (row.pld, loss(mechanism, params)) {
            let value = pld_epsilon(&[(mechanism, steps)], *delta).unwrap();
            let error = value / expected - 1.0;
            assert!((0.0..0.01).contains(&error), "{id}: {value} against {expected}");
            (estimates, checked) = (estimates + 1, true);
        }
        assert!(checked, "{id} is not checked: {mechanism}");
    }
    println!("{} rows: {bounds} bounds, {estimates} estimates", rows.len());
    assert!(bounds >= 34 && estimates >= 30, "{bounds} bounds, {estimates} estimates");
}

/// Compares `value`, the epsilon from our Renyi bound, with the row's reference value.
fn check_bound(row: &Row, value: f64) {
    let Row { id, mechanism, .. } = row;
    let Some(expected) = row.rdp else { panic!("{id}: the table gives no bound to compare with") };
    let error = value / expected - 1.0;
    match mechanism.as_str() {
        // Where the correction tau for summing discrete Gaussians is not negligible, the table uses Kairouz et al.'s
        // tighter bound for a whole vector, which cannot be combined with subsampling. Our epsilon is therefore larger.
        // The privacy mechanism rejects so little noise (`sigma_local` below 3) anyway.
        "distributed_discrete_gaussian" if number(&row.params, "sigma_local_int") < 3.0 => {
            assert!(error > 0.0, "{id}: {value} is below {expected}");
        }
        _ => assert!(error.abs() < 1e-6, "{id}: {value} against {expected}"),
    }
}
