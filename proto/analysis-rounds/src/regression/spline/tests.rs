//! The bases against known values, and the checks of a specification.

use super::*;

const POINTS: [f64; 6] = [-3.0, 1.0, 2.5, 7.0, 9.5, 14.0];

#[track_caller]
fn assert_columns(basis: Basis, knots: &[f64], expected: &[[f64; 6]]) {
    let functions = basis.functions(knots);
    assert_eq!(functions.len(), expected.len());
    for (function, expected) in functions.iter().zip(expected) {
        let found = POINTS.map(|point| function.at(point));
        assert!(found.iter().zip(expected).all(|(a, b)| (a - b).abs() < 1e-8), "{found:?}");
    }
}

#[test]
fn ns_has_the_basis_of_r() {
    // splines::ns(POINTS, knots = interior, Boundary.knots = c(0, 10))
    let line = [-0.2405351177, 0.0801783726, 0.2004459314, 0.561248608, 0.7616945395, 1.122497216];
    assert_columns(Basis::Ns, &[0.0, 10.0], &[line]);
    let one_knot = [
        [-0.5012585943, 0.1649723858, 0.3846871776, 0.5396873131, 0.361131581, -0.0282630334],
        [0.3132866214, -0.1015452411, -0.2160154235, 0.1283204293, 0.6806729702, 1.767664396],
    ];
    assert_columns(Basis::Ns, &[0.0, 4.0, 10.0], &one_knot);
    let three_knots = [
        [0.0, 0.0208333333, 0.3125, 0.2202380952, 0.0011160714, 0.0],
        [0.288749411, -0.0875605853, -0.1060052493, 0.533437853, 0.0724780117, -1.537313433],
        [-1.299372349, 0.3940226337, 0.4887423718, 0.1754225185, 0.4143623401, 0.9179104478],
        [1.010622938, -0.3064620485, -0.3801329559, 0.0667348666, 0.5120435768, 1.619402985],
    ];
    assert_columns(Basis::Ns, &[0.0, 2.0, 3.0, 8.0, 10.0], &three_knots);
}

#[test]
fn rcs_has_harrells_basis_between_and_beyond_the_knots() {
    let cube = |distance: f64| libm::pow(distance.max(0.0), 3.0);
    let column = |knot: f64| {
        POINTS.map(|x| {
            let tail = cube(x - 10.0) * (8.0 - knot) - cube(x - 8.0) * (10.0 - knot);
            (cube(x - knot) + tail / 2.0) / 100.0
        })
    };
    assert_columns(Basis::Rcs, &[0.0, 2.0, 8.0, 10.0], &[POINTS, column(0.0), column(2.0)]);
}

#[test]
fn only_the_first_column_of_rcs_has_no_bend() {
    let bends = Spline::from_knots(Basis::Rcs, &[0.0, 2.0, 8.0, 10.0]).bends().unwrap();
    assert_eq!(bends.len(), 2);
    assert!(bends.iter().all(|bend| bend[0].abs() < 1e-12));
    assert!((bends[0][1] * bends[1][2] - bends[0][2] * bends[1][1]).abs() > 1e-3);
}

#[test]
fn malformed_knots_are_refused() {
    let problem = |spline: Spline| spline.check((0.0, 10.0)).unwrap_err();
    let ns = |knots: &[f64]| Spline::from_knots(Basis::Ns, knots);
    assert!(ns(&[0.0, 5.0, 10.0]).check((0.0, 10.0)).is_ok());
    assert!(problem(ns(&[0.0, 5.0, 11.0])).starts_with("the knot 11 is outside the bounds"));
    assert!(problem(ns(&[0.0, f64::NAN, 9.0])).contains("outside the bounds"));
    assert!(problem(Spline { boundary: None, ..ns(&[0.0, 10.0, 10.0]) }).contains("at a bound"));
    assert!(problem(ns(&[1.0, 5.0, 5.0, 9.0])).contains("must differ"));
    assert!(problem(ns(&[6.0, 5.0, 9.0])).contains("between the boundary knots"));
    assert!(problem(Spline { knot_count: usize::MAX, ..ns(&[]) }).contains("2 to 12 knots"));
    assert!(problem(Spline { knot_count: 5, ..ns(&[1.0, 5.0, 9.0]) }).contains("number of knots"));
}

#[test]
fn the_shortest_decimal_is_within_its_range() {
    assert_eq!(shortest_decimal(0.299_999_9, 0.300_000_2), 0.3);
    assert_eq!(shortest_decimal(38_200.0, 41_000.0), 40_000.0);
    assert_eq!(shortest_decimal(-0.2, 0.1).to_string(), "0");
    assert_eq!(shortest_decimal(1.234, 1.234), 1.234);
}

#[test]
fn the_plausible_range_follows_the_length_of_the_tail() {
    let plausible = |rows: f64, transform: fn(f64) -> f64| {
        let points = || distribution::divide(-3.0, 3.0, 120);
        let density = |z: f64| libm::exp(-(z + 0.025) * (z + 0.025) / 2.0) / 50.0;
        let counts = points().map(|z| rows * density(z));
        distribution::Distribution::from_counts(points().map(transform).collect(), counts)
            .plausible_range((-100.0, 1000.0), 17.0)
    };
    // Half a record in 12,000 lies beyond 3.9 standard deviations.
    let (low, high) = plausible(12_000.0, |z| z);
    assert!((3.5..4.5).contains(&high) && (low + high).abs() < 0.01, "{low}, {high}");
    let (low, high) = plausible(12_000.0, libm::exp);
    assert!(low > -0.5 && high > libm::exp(3.9), "{low}, {high}");
    assert_eq!(plausible(2000.0, |z| z), (-100.0, 1000.0));
}
