//! Tests of a private release's clamp (the bound on a node's coordinate) and lane width (the bits per coordinate of the
//! secure sum): the sum fits with no spare bit, and privacy depends on neither the clamp nor the lane width.

use proptest::prelude::*;

use super::tests::parameters;
use super::*;
use crate::lanes::{from_lanes, from_narrow_lanes, to_lanes, to_narrow_lanes};

#[test]
fn fewer_units_per_node_give_narrower_lanes() {
    let bits = |max_units_per_node| {
        let p = ReleaseParameters { max_units_per_node, ..parameters() };
        Release::derive(&p).unwrap().lane_bits
    };
    // Scale times clip norm is 10^4. With one privacy unit at each of 20 nodes, a signed lane must span 2 * (largest
    // sum + noise bound) = 2 * (2e5 + 1.9e5) < 2^20. A large `max_units_per_node` needs 32 bits.
    assert_eq!([1, 100, 1000, 1 << 20].map(bits), [20, 26, 29, 32]);
    // A release with one coordinate, three nodes and little noise needs only two bytes per lane.
    let p = ReleaseParameters {
        dimension: 1,
        noise_multiplier: 0.05,
        max_units_per_node: 10,
        cohort: 3,
        min_survivors: 3,
        ..parameters()
    };
    assert_eq!(Release::derive(&p).unwrap().lane_bits, 14);
}

/// Changing `max_units_per_node` changes the clamp and lane width, but no input of the accountant.
#[test]
fn privacy_is_independent_of_clamp_and_lane_width() {
    let release = |max_units_per_node| {
        let p = ReleaseParameters { float_error: 1e-3, max_units_per_node, ..parameters() };
        Release::derive(&p).unwrap()
    };
    let (narrow, wide) = (release(1), release(1 << 20));
    assert!(narrow.lane_bits < wide.lane_bits && narrow.clamp < wide.clamp);
    assert_eq!(narrow.sensitivity, wide.sensitivity);
    assert_eq!(narrow.sigma_local, wide.sigma_local);
    assert_eq!(narrow.rdp().unwrap(), wide.rdp().unwrap());
}

/// With `apart`, only one of the thousand nodes adds data to each coordinate. That node can use the lane's whole range,
/// which all nodes otherwise share.
#[test]
fn a_node_may_fill_the_lanes_of_its_own_coordinates() {
    let release = |apart| {
        let (dimension, cohort, max_units_per_node) = (6000, 1000, 1 << 20);
        let p = ReleaseParameters { dimension, cohort, max_units_per_node, apart, ..parameters() };
        Release::derive(&p).unwrap()
    };
    let (shared, exclusive) = (release(false), release(true));
    assert!(exclusive.clamp / shared.clamp >= 999, "{} {}", exclusive.clamp, shared.clamp);
    assert!(
        exclusive.clamp as f64 + exclusive.noise_tail
            < 2.0_f64.powi(i32::from(exclusive.lane_bits) - 1)
    );
    // Sensitivity and noise are unaffected.
    assert_eq!(
        (exclusive.sensitivity, exclusive.sigma_local),
        (shared.sensitivity, shared.sigma_local)
    );
    assert_eq!(exclusive.rdp().unwrap(), shared.rdp().unwrap());
}

/// With a coarser scale, every node's coordinates can reach the magnitude `room` without clamping, at the same privacy
/// cost.
#[test]
fn values_within_the_requested_room_are_not_clamped() {
    let release = |cohort: u16, apart, room| {
        let (min_survivors, colluders) = (cohort * 4 / 5, cohort / 5);
        let (max_units_per_node, clip_norm) = (1 << 20, 2.0_f64.sqrt());
        let p = ReleaseParameters {
            clip_norm,
            dimension: 81,
            noise_multiplier: 10.0,
            sampling_rate: 1.0,
            cohort,
            min_survivors,
            colluders,
            max_units_per_node,
            apart,
            room,
            ..parameters()
        };
        Release::derive(&p).unwrap()
    };
    for (cohort, apart) in [(3, false), (100, false), (2000, false), (2000, true)] {
        let default_release = release(cohort, apart, None);
        for room in [1.0, 1e4, 1e6, 3e6, 1e9] {
            let derived = release(cohort, apart, Some(room));
            assert!(
                derived.has_room_for(room) && derived.scale <= default_release.scale,
                "{cohort} {room}"
            );
            assert!(
                derived.scale == default_release.scale || !default_release.has_room_for(room),
                "{cohort} {room}"
            );
            let contributors = if apart { 1.0 } else { f64::from(cohort) };
            assert!(contributors * derived.clamp as f64 + derived.noise_tail < 2_147_483_648.0);
            let (default_rdp, derived_rdp) =
                (default_release.rdp().unwrap(), derived.rdp().unwrap());
            let mut costs = derived_rdp.values().iter().zip(default_rdp.values());
            assert!(
                costs.all(|(derived_rdp, default_rdp)| *derived_rdp <= default_rdp * (1.0 + 1e-9)),
                "{cohort} {room}"
            );
        }
    }
    let derive_with_room =
        |room| Release::derive(&ReleaseParameters { room: Some(room), ..parameters() });
    assert!([0.0, f64::NAN, f64::INFINITY].into_iter().all(|room| derive_with_room(room).is_err()));
}

/// A noisy sum that overflows the lanes decodes to a different number, which depends only on the noisy sum.
#[test]
fn modular_wraparound_only_harms_utility() {
    let p = ReleaseParameters { dimension: 1, max_units_per_node: 1, ..parameters() };
    let release = Release::derive(&p).unwrap();
    let (bits, range) = (release.lane_bits, 1_i64 << release.lane_bits);
    // The largest sum of the cohort's 20 nodes, plus the noise bound.
    let edge = 20 * release.clamp + release.noise_tail as i64;
    let sums = [0, edge, -edge, range / 2 - 1, -range / 2];
    assert_eq!(from_lanes(&to_lanes(&sums), bits), sums);
    assert_eq!(from_lanes(&to_lanes(&[range / 2]), bits), [-range / 2]);
    for wrap_count in [-3, 1, 2] {
        let wrapped = sums.map(|s| s + wrap_count * range);
        assert_eq!(from_lanes(&to_lanes(&wrapped), bits), sums);
    }
    if bits <= 16 {
        assert_eq!(from_narrow_lanes(&to_narrow_lanes(&sums), bits), sums);
    }
}

fn release(cohort: u16, dimension: usize, log_units: u32, z: f64) -> Result<Release, DpError> {
    Release::derive(&ReleaseParameters {
        dimension,
        noise_multiplier: z,
        cohort,
        min_survivors: 3,
        colluders: 1,
        max_units_per_node: 1 << log_units,
        ..parameters()
    })
}

proptest! {
    #[test]
    fn lane_bits_are_minimal_and_sufficient(
        cohort in 3..2000_u16, log_dimension in 0..24_u32, log_units in 0..26_u32,
        log_z in -2.0..1.0_f64,
    ) {
        let derived = release(cohort, 1 << log_dimension, log_units, 10.0_f64.powf(log_z));
        prop_assume!(derived.is_ok());
        let derived = derived.unwrap();
        let max_sum = f64::from(cohort) * derived.clamp as f64 + derived.noise_tail;
        let half = 2.0_f64.powi(i32::from(derived.lane_bits) - 1);
        prop_assert!((8..=32).contains(&derived.lane_bits));
        prop_assert!(max_sum < half, "{max_sum} in {} bits", derived.lane_bits);
        let needs_every_bit = max_sum * (1.0 + 1e-12) >= half / 2.0;
        prop_assert!(derived.lane_bits == 8 || needs_every_bit, "{max_sum} in {} bits", derived.lane_bits);
    }

    #[test]
    fn lane_bits_grow_with_the_cohort(
        cohort in 3..2000_u16, more in 1..2000_u16, log_dimension in 0..20_u32,
        log_units in 0..26_u32,
    ) {
        let bits = |n| release(n, 1 << log_dimension, log_units, 1.0).map(|r| r.lane_bits);
        let (small, large) = (bits(cohort), bits(cohort + more));
        prop_assume!(small.is_ok() && large.is_ok());
        prop_assert!(small.unwrap() <= large.unwrap());
    }
}
