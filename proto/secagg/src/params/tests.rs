//! Tests threshold values for the complete and sparse graphs, and the rejection of weaker thresholds. `gamma` is the
//! tolerated fraction of corrupt nodes, `delta` that of dropouts, and the *survivor floor* is the requested minimum
//! number of nodes in a sum. `u_min` is the effective minimum, and k is the graph's `degree`.

use proptest::prelude::*;

use super::sparse::{SolverSettings, solve_min_degree};
use super::*;

fn thresholds_for(
    n: u16,
    gamma: f64,
    delta: f64,
    floor: u16,
) -> Result<Thresholds, ParameterError> {
    Thresholds::solve(n, gamma, delta, floor)
}

#[test]
fn complete_graph_thresholds_match_known_values() {
    for (n, gamma, corrupt, quorum) in
        [(5, 0.2, 1, 4), (10, 0.2, 2, 7), (100, 0.2, 20, 61), (10, 0.0, 0, 6), (3, 0.3, 1, 3)]
    {
        let thresholds = thresholds_for(n, gamma, 0.5, 0).unwrap();
        assert_eq!((thresholds.corrupt, thresholds.quorum), (corrupt, quorum), "n={n}");
        assert_eq!(thresholds.shamir_t, quorum);
        assert_eq!(thresholds.degree, n - 1);
        assert_eq!(Ok(thresholds), Thresholds::complete_graph(n, gamma, 0.5, 0));
    }
}

#[test]
fn u_min_is_the_maximum_of_quorum_survivor_floor_and_expected_survivors() {
    assert_eq!(thresholds_for(5, 0.2, 0.2, 4).unwrap().u_min, 4);
    assert_eq!(thresholds_for(5, 0.2, 0.2, 5).unwrap().u_min, 5);
    assert_eq!(thresholds_for(10, 0.2, 0.3, 5).unwrap().u_min, 7);
    assert_eq!(thresholds_for(10, 0.2, 0.1, 5).unwrap().u_min, 9);
    assert_eq!(thresholds_for(100, 0.2, 0.1, 5).unwrap().u_min, 90);
    assert_eq!(thresholds_for(10, 0.2, 0.3, 5).unwrap().tolerated_dropouts(10), 3);
    assert_eq!(thresholds_for(10, 0.2, 0.3, 5).unwrap().tolerated_dropouts(6), 0);
    assert_eq!(thresholds_for(200, 0.2, 0.1, 5).unwrap().u_min, 180);
    assert_eq!(thresholds_for(200, 0.2, 0.1, 195).unwrap().u_min, 195);
    assert_eq!(thresholds_for(200, 0.33, 0.1, 5).unwrap().tolerated_dropouts(200), 20);
}

#[test]
fn invalid_parameters_are_rejected() {
    assert!(thresholds_for(4, 0.0, 0.2, 5).is_err());
    assert!(thresholds_for(1, 0.0, 0.2, 0).is_err());
    assert!(thresholds_for(0, 0.0, 0.2, 0).is_err());
    assert!(Thresholds::complete_graph(129, 0.0, 0.2, 0).is_err());
    assert!(Thresholds::sparse_graph(128, 0.0, 0.2, 0).is_err());
    assert!(thresholds_for(2000, 0.0, 0.2, 0).is_ok());
    assert!(thresholds_for(2001, 0.0, 0.2, 0).is_err());
    assert!(thresholds_for(u16::MAX, 0.5, 0.2, 0).is_err());
    assert!(thresholds_for(60_000, 0.1, 0.2, 65_000).is_err());
    assert!(thresholds_for(200, 0.1, 0.2, 65_000).is_err());
    assert!(thresholds_for(10, f64::NAN, 0.2, 0).is_err());
    assert!(thresholds_for(10, 1.0, 0.2, 0).is_err());
    assert!(thresholds_for(200, 0.1, -0.1, 0).is_err());
    assert!(thresholds_for(3, 0.6, 0.5, 0).is_err(), "one honest node's vector would be the sum");
    assert!(thresholds_for(200, 0.995, 0.0, 0).is_err());
}

#[test]
fn weakened_thresholds_are_refused() {
    let good = thresholds_for(10, 0.2, 0.3, 5).unwrap();
    assert!(good.check().is_ok());
    assert!(Thresholds { quorum: 6, ..good }.check().is_err());
    assert!(Thresholds { shamir_t: 6, ..good }.check().is_err());
    assert!(Thresholds { u_min: 6, ..good }.check().is_err());
    assert!(Thresholds { u_min: 11, ..good }.check().is_err());
    assert!(Thresholds { corrupt: 4, ..good }.check().is_err());
    for degree in 0..=20 {
        assert_eq!(Thresholds { degree, ..good }.check().is_ok(), degree == 9, "{degree}");
    }
}

#[test]
fn weakened_sparse_thresholds_are_refused() {
    let good = thresholds_for(200, 0.2, 0.1, 5).unwrap();
    let Thresholds { n, corrupt, quorum, shamir_t, u_min, degree } = good;
    assert_eq!(good.check(), Ok(()));
    for weak in [
        Thresholds { quorum: quorum - 1, ..good },
        Thresholds { shamir_t: shamir_t - 1, ..good },
        Thresholds { shamir_t: degree + 1, ..good },
        Thresholds { u_min: quorum - 1, ..good },
        Thresholds { u_min: 201, ..good },
        Thresholds { corrupt: corrupt + 10, ..good },
        Thresholds { corrupt: u16::MAX, ..good },
        Thresholds { n: n + 10, ..good },
        Thresholds { n: 2001, quorum: 1500, u_min: 1900, ..good },
    ] {
        assert!(weak.check().is_err(), "{weak:?}");
    }
    // `good.degree` is 110. Each of these degrees is odd, out of range, or too high for `good.shamir_t`.
    for degree in [0, 1, 109, 111, 112, 198, 199, 200, 256, u16::MAX] {
        assert!(Thresholds { degree, ..good }.check().is_err(), "{degree}");
    }
    // Privacy is not weakened by lowering `degree` at the same `shamir_t`, or by raising `shamir_t` and `u_min`.
    assert_eq!(Thresholds { degree: 108, ..good }.check(), Ok(()));
    assert_eq!(Thresholds { shamir_t: degree, u_min: u_min + 1, ..good }.check(), Ok(()));
}

/// The (gamma, delta) of each column in the two tables below. Each table row starts with the roster size.
const CORRUPT_AND_DROPOUT_FRACTIONS: [(f64, f64); 6] =
    [(0.05, 0.05), (0.1, 0.05), (0.1, 0.1), (0.2, 0.05), (0.2, 0.1), (0.33, 0.05)];

/// Reference values of (k, `shamir_t`) under a different convention: `floor(gamma N)` corrupt nodes, 41 security bits,
/// and each node keeping one Shamir share of its own seeds.
#[test]
fn solver_reproduces_the_41_bit_reference_table() {
    const REFERENCE_SETTINGS: SolverSettings = SolverSettings { security_bits: 41, own_shares: 1 };
    let table = [
        (200, [(42, 33), (56, 47), (78, 60), (74, 65), (104, 85), (102, 93)]),
        (500, [(64, 50), (82, 66), (116, 87), (114, 96), (162, 128), (164, 143)]),
        (1000, [(74, 57), (90, 72), (134, 100), (132, 110), (200, 156), (198, 171)]),
    ];
    for (n, row) in table {
        for ((gamma, delta), cell) in CORRUPT_AND_DROPOUT_FRACTIONS.into_iter().zip(row) {
            let floor = |fraction: f64| (fraction * f64::from(n) + 1e-9).floor() as u16;
            let solved = solve_min_degree(n, floor(gamma), floor(delta), REFERENCE_SETTINGS);
            assert_eq!(solved, Some(cell), "n={n} gamma={gamma} delta={delta}");
        }
    }
}

/// The expected values of (k, `shamir_t`) under the production settings were computed independently with exact
/// integers.
#[test]
fn production_sparse_thresholds_match_exact_values() {
    let table = [
        (130, [(30, 24), (42, 36), (56, 43), (62, 56), (80, 67), (86, 80)]),
        (200, [(44, 34), (60, 50), (82, 63), (82, 72), (110, 90), (110, 100)]),
        (500, [(70, 54), (88, 71), (124, 93), (126, 106), (176, 139), (180, 157)]),
        (1000, [(80, 62), (100, 80), (146, 109), (144, 120), (212, 166), (218, 188)]),
        (2000, [(86, 66), (112, 89), (162, 120), (162, 134), (244, 190), (246, 211)]),
    ];
    for (n, row) in table {
        for ((gamma, delta), (degree, shamir_t)) in
            CORRUPT_AND_DROPOUT_FRACTIONS.into_iter().zip(row)
        {
            let thresholds = thresholds_for(n, gamma, delta, 5).unwrap();
            assert_eq!((thresholds.degree, thresholds.shamir_t), (degree, shamir_t), "n={n}");
            assert_eq!(thresholds.check(), Ok(()));
            let weak = Thresholds { shamir_t: shamir_t - 1, ..thresholds };
            assert!(weak.check().is_err(), "n={n} gamma={gamma} delta={delta}");
        }
    }
}

#[test]
fn integer_halving_equals_the_third_threshold_term() {
    // `sum` is `q_k + k` in the formula for `shamir_t`; see `Thresholds::sparse_graph`.
    for sum in 0u16..600 {
        assert_eq!(f64::from(sum / 2), ((f64::from(sum) - 1.25) / 2.0).ceil(), "{sum}");
    }
}

#[test]
fn parameter_errors_state_the_remedy() {
    let error_message =
        |result: Result<Thresholds, ParameterError>| result.unwrap_err().to_string();
    let no_graph_error = error_message(thresholds_for(1000, 0.33, 0.3, 5));
    assert!(
        no_graph_error.contains("330 corrupt") && no_graph_error.contains("300 may be missing")
    );
    assert!(no_graph_error.contains("lower the dropout fraction"), "{no_graph_error}");
    let floor = error_message(thresholds_for(4, 0.0, 0.2, 5));
    assert!(floor.contains("enrol more nodes, or lower the survivor floor"), "{floor}");
    let good = thresholds_for(200, 0.2, 0.1, 5).unwrap();
    let weak = Thresholds { shamir_t: 50, ..good }.check().unwrap_err().to_string();
    assert!(weak.starts_with("shamir_t is 50, it must be at least 90: "), "{weak}");
    let odd = Thresholds { degree: 111, ..good }.check().unwrap_err().to_string();
    assert!(odd.contains("must be even and 2 to 198"), "{odd}");
}

#[test]
fn the_fractions_that_are_recommended_fit_every_roster() {
    let refused = thresholds_for(400, 0.2, 0.2, 5).unwrap_err().to_string();
    for (gamma, delta, expected_text) in [
        (0.2, 0.1, "(dropout fraction, corrupt fraction) work for every roster: (0.1, 0.2)"),
        (0.1, 0.15, "(0.15, 0.1)"),
        (0.33, 0.05, "(0.05, 0.33)"),
    ] {
        assert!(refused.contains(expected_text), "{refused}");
        for n in MAX_COMPLETE_GRAPH + 1..=MAX_ROSTER {
            assert!(
                thresholds_for(n, gamma, delta, 5).is_ok(),
                "n={n} gamma={gamma} delta={delta}"
            );
        }
    }
}

#[test]
fn every_threshold_affects_the_serialised_bytes() {
    let good = thresholds_for(200, 0.2, 0.1, 5).unwrap();
    let Thresholds { n, corrupt, quorum, shamir_t, u_min, degree } = good;
    for other in [
        Thresholds { n: n + 1, ..good },
        Thresholds { corrupt: corrupt + 1, ..good },
        Thresholds { quorum: quorum + 1, ..good },
        Thresholds { shamir_t: shamir_t + 1, ..good },
        Thresholds { u_min: u_min + 1, ..good },
        Thresholds { degree: degree + 2, ..good },
    ] {
        assert_ne!(other.to_bytes(), good.to_bytes());
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(256))]
    #[test]
    fn two_quorums_share_an_honest_node(n in 2u16..=300, gamma in 0.0f64..0.5, delta in 0.0f64..0.9) {
        if let Ok(thresholds) = thresholds_for(n, gamma, delta, 0) {
            prop_assert!(2 * thresholds.quorum > n + thresholds.corrupt);
            prop_assert!(thresholds.u_min >= thresholds.quorum);
            prop_assert!(f64::from(thresholds.corrupt) + 1e-6 >= gamma * f64::from(n));
        }
    }

    /// `check` does not panic on any values from a manifest.
    #[test]
    fn check_handles_arbitrary_thresholds(
        n: u16, corrupt: u16, quorum: u16, shamir_t: u16, u_min: u16, degree in 0u16..300,
    ) {
        let any = Thresholds { n, corrupt, quorum, shamir_t, u_min, degree };
        let plausible = Thresholds { n: n % 2001, corrupt: corrupt % 700, u_min: n % 2001, ..any };
        for thresholds in [any, plausible, Thresholds { quorum: plausible.u_min, ..plausible }] {
            if thresholds.check().is_ok() {
                prop_assert!(thresholds.shamir_t <= thresholds.n);
                prop_assert!(thresholds.corrupt + 2 <= thresholds.u_min);
            }
        }
    }
}
