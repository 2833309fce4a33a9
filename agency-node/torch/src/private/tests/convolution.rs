//! Tests the tensor operations that only custom networks use, by comparing their per-row gradients with those of a
//! naive autograd loop.

use tch::{Kind, Tensor};

use super::{KINDS, Net, assert_matches_naive, assert_matches_naive_by_person, sine_loss, values};
use crate::private::{Convolution, Init, Parameters, Tape};

/// Stacks two convolutions, so that the first one's gradient is backpropagated through the second.
#[test]
fn all_convolution_kinds_match_the_naive_loop() {
    for kind in KINDS {
        for (spatial_sizes, groups, is_transposed) in [
            (&[7][..], 1, false),
            (&[5, 4], 1, false),
            (&[3, 4, 3], 2, false),
            (&[4], 2, true),
            (&[3, 2], 1, true),
            (&[2, 2, 2], 1, true),
        ] {
            let dims = spatial_sizes.len();
            let convolution = Convolution {
                stride: (0..dims).map(|dim| 1 + dim as i64 % 2).collect(),
                padding: vec![1; dims],
                dilation: (0..dims).map(|dim| 2 - dim as i64 % 2).collect(),
                groups,
                transposed: is_transposed.then(|| vec![0; dims]),
            };
            let mut p = Parameters::new(kind, 1);
            let kernel = [&[4, 4 / groups][..], &vec![2; dims]].concat();
            let mut tensor = |name, shape: &[i64]| p.add(name, shape, Init::Uniform(0.5)).unwrap();
            let first = (tensor("w1", &kernel), tensor("b1", &[4]));
            let second = tensor("w2", &kernel);
            let network = Net(|t: &mut Tape<'_>, x: &[Tensor]| {
                let value = t.convolution(&x[0], first.0, Some(first.1), &convolution)?.tanh();
                Ok(sine_loss(&t.convolution(&value, second, None, &convolution)?))
            });
            // The shape is 6 records, 2 images each, 4 channels, then the spatial sizes. The per-person check groups
            // the records into persons with 2, 1 and 3 records, and uses the microbatch sizes 6 and 2.
            let inputs = [values(&[&[6, 2, 4][..], spatial_sizes].concat(), 2, kind)];
            assert_matches_naive(&network, &p, &inputs);
            assert_matches_naive_by_person(&network, &p, &inputs, &[2, 1, 3], &[6, 2]);
        }
    }
}

/// The first weight spans several tiles, and the second is used twice.
#[test]
fn wide_and_shared_convolutions_match_the_naive_loop() {
    let ones = || vec![1, 1];
    let convolution = Convolution {
        stride: ones(),
        padding: ones(),
        dilation: ones(),
        groups: 1,
        transposed: None,
    };
    for kind in KINDS {
        let mut p = Parameters::new(kind, 1);
        let mut tensor = |name, shape: &[i64]| p.add(name, shape, Init::Uniform(0.2)).unwrap();
        let (wide, shared) = (tensor("wide", &[19, 1, 3, 3]), tensor("shared", &[19, 19, 1, 2]));
        let network = Net(|t: &mut Tape<'_>, x: &[Tensor]| {
            let mut value = x[0].shallow_clone();
            for weight in [wide, shared, shared] {
                value = t.convolution(&value, weight, None, &convolution)?.tanh();
            }
            Ok(sine_loss(&value))
        });
        assert_matches_naive(&network, &p, &[values(&[6, 1, 1, 7, 5], 2, kind)]);
    }
}

#[test]
fn scales_and_broadcast_parameters_match_the_naive_loop() {
    for kind in KINDS {
        let mut p = Parameters::new(kind, 1);
        let mut tensor = |name, shape: &[i64]| p.add(name, shape, Init::Uniform(0.5)).unwrap();
        let (weight, bias) = (tensor("w", &[2, 3]), tensor("b", &[6]));
        let (matrix, scalar) = (tensor("m", &[6, 3]), tensor("n", &[]));
        let network = Net(|t: &mut Tape<'_>, x: &[Tensor]| {
            let rows = x[0].size()[0];
            let value = t.scale(&x[0], Some(weight), Some(bias))?.tanh();
            let value =
                t.scale(&value, None, Some(bias))?.matmul(&t.broadcast_parameter(matrix, rows)?);
            Ok(sine_loss(&(value * t.broadcast_parameter(scalar, rows)?.view([-1, 1, 1]))))
        });
        let inputs = [values(&[6, 4, 6], 2, kind)];
        assert_matches_naive(&network, &p, &inputs);
        assert_matches_naive_by_person(&network, &p, &inputs, &[2, 1, 3], &[6, 2]);
    }
}

#[test]
fn broadcast_parameter_has_per_row_gradient_norms() {
    let mut p = Parameters::new(Kind::Double, 1);
    let weight = p.add("w", &[2], Init::Ones).unwrap();
    let network = Net(|t: &mut Tape<'_>, x: &[Tensor]| {
        let products = t.broadcast_parameter(weight, x[0].size()[0])? * &x[0];
        Ok(products.sum_dim_intlist(1, false, None::<Kind>))
    });
    let inputs = [Tensor::from_slice(&[3.0f64, 4.0, 0.0, 0.5]).view([2, 2])];
    let norms = super::bounds(&network, &p, &inputs);
    assert!((norms[0] - 5.0).abs() < 1e-9 && (norms[1] - 0.5).abs() < 1e-9, "{norms:?}");
}
