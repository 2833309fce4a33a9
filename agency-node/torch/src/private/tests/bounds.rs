//! Tests that a privacy unit's clipped gradient never exceeds the clip norm, even if the gradient's contributions from
//! different sequence positions nearly cancel.

use proptest::prelude::*;
use tch::{Kind, Tensor};

use super::networks;
use super::{Net, bounds, clipped_tensor_sum, naive_gradients, norm, values};
use crate::private::nn::Linear;
use crate::private::{Init, Parameters, Tape};

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    /// The batch holds a single privacy unit, so the gradient sum equals that unit's clipped gradient.
    #[test]
    fn one_units_sum_is_within_the_clip(
        seed in 0u64..1000, clip in 1e-6f64..10.0, log10_scale in -3f64..3.0, rms in any::<bool>(),
        positions in 1i64..7, width in 1i64..9,
    ) {
        let mut p = Parameters::new(Kind::Float, seed);
        let linear = Linear::new(&mut p, "l", width, 5, true).unwrap();
        let weight = p.add("w", &[5], Init::Uniform(1.0)).unwrap();
        let network = Net(|t: &mut Tape<'_>, x: &[Tensor]| {
            let value = linear.forward(t, &x[0])?;
            let value = if rms {
                t.rms_norm(&value, weight, 1e-6)?
            } else {
                t.layer_norm(&value, weight, None, 1e-5)?
            };
            let value = linear.forward(t, &value.narrow(2, 0, 1).expand([1, positions, width], false))?;
            Ok(value.sin().flatten(1, -1).sum_dim_intlist(1, false, None::<Kind>))
        });
        let x = values(&[1, positions, width], seed, Kind::Float) * 10f64.powf(log10_scale);
        let inputs = [x];
                let sum = clipped_tensor_sum(&network, &p, (&inputs, None), clip, 1).unwrap();
        let found = norm(&sum.sum);
        prop_assert!(found <= clip, "{found} > {clip}");
        let true_norm = norm(&naive_gradients(&network, &p, &inputs, &[1])[0]);
        // Clipping must not shrink the gradient more than necessary.
        prop_assert!(found >= clip.min(true_norm) * (1.0 - 1e-4), "clipped norm {found}, unclipped norm {true_norm}");
    }
}

/// The input has pairs of sequence positions whose gradients cancel to one part in 10^6. The gradient that remains is
/// mostly rounding error, and must still be clipped.
#[test]
fn cancelling_positions_do_not_escape_the_clip() {
    let mut p = Parameters::new(Kind::Float, 1);
    let linear = Linear::new(&mut p, "l", 8, 8, false).unwrap();
    let network = Net(|t: &mut Tape<'_>, x: &[Tensor]| {
        let value = linear.forward(t, &x[0])?;
        Ok((value * &x[1]).flatten(1, -1).sum_dim_intlist(1, false, None::<Kind>))
    });
    let half = values(&[1, 2, 8], 2, Kind::Float);
    let weights = values(&[1, 2, 8], 3, Kind::Float);
    let perturbed_half = &half * (1.0 + 1e-6);
    let inputs = [
        Tensor::cat(&[&half, &perturbed_half], 1) * 1e4,
        Tensor::cat(&[&weights, &(-&weights)], 1) * 1e4,
    ];
    let clipped_norm =
        |clip: f64| norm(&clipped_tensor_sum(&network, &p, (&inputs, None), clip, 1).unwrap().sum);
    // The huge clip norm leaves the computed gradient unclipped.
    let (unclipped_norm, bound) = (clipped_norm(1e30), bounds(&network, &p, &inputs)[0]);
    assert!(
        unclipped_norm > 0.0 && (1.0..1.0 + 1e-12).contains(&(bound / unclipped_norm)),
        "{bound} {unclipped_norm}"
    );
    for clip in [1e-3, unclipped_norm / 2.0] {
        assert!((1.0 - 1e-8..=1.0).contains(&(clipped_norm(clip) / clip)));
    }
}

#[test]
fn norm_bounds_match_the_exact_norms_within_rounding_error() {
    for (kind, tolerance) in [(Kind::Double, 1e-12), (Kind::Float, 1e-6)] {
        let mut p = Parameters::new(kind, 1);
        let network = networks::embedding_classifier(&mut p, 50, 16, 24, 10).unwrap();
        let inputs = [super::indices(&[6, 12], 50, 2), super::indices(&[6], 10, 3)];
        let exact = naive_gradients(&network, &p, &inputs, &[1; 6]);
        for (bound, exact) in bounds(&network, &p, &inputs).iter().zip(exact) {
            let ratio = bound / norm(&exact);
            assert!((ratio - 1.0).abs() < tolerance, "{kind:?}: {ratio}");
        }
    }
}
