//! Tests of privacy units with several rows, non-finite values, and independence of rows.

use tch::{Kind, Tensor};
use tributary_training::numerics::clipping::ClipNorm;
use tributary_training::{Batch, Rows};

use super::networks;
use super::{
    Net, assert_matches_naive_by_person, clipped_tensor_sum, distance, indices, norm, sine_loss,
    values,
};
use crate::inputs::Inputs;
use crate::private::gradient::gradients;
use crate::private::nn::Linear;
use crate::private::sums::Sums;
use crate::private::{Geometry, Init, Network, Parameters, Tape, clipped_sum};

#[test]
fn every_operation_sums_a_persons_rows_before_clipping() {
    let kind = Kind::Float;
    let mut p = Parameters::new(kind, 1);
    let w = p.add("conv", &[3, 1, 2, 2], Init::Uniform(0.5)).unwrap();
    let b = p.add("bias", &[3], Init::Uniform(0.5)).unwrap();
    let table = p.add("table", &[5, 4], Init::Uniform(0.5)).unwrap();
    let linear = Linear::new(&mut p, "l", 4, 6, true).unwrap();
    let scale = p.add("scale", &[6], Init::Uniform(1.0)).unwrap();
    let network = Net(|t: &mut Tape<'_>, x: &[Tensor]| {
        let image = t.conv2d(&x[0], w, Some(b), Geometry { stride: 1, padding: 0 })?;
        let words = t.embedding(&x[1], table)?;
        let words = linear.forward(t, &words)?;
        let words = t.rms_norm(&words.tanh(), scale, 1e-6)?;
        Ok(sine_loss(&image) + sine_loss(&words))
    });
    let inputs = [values(&[8, 1, 4, 4], 2, kind), indices(&[8, 3], 5, 3)];
    let (rows_per_person, microbatch_sizes) = ([1, 3, 2, 1, 1], [8, 3, 2]);
    assert_matches_naive_by_person(&network, &p, &inputs, &rows_per_person, &microbatch_sizes);
}

fn classifier() -> (Parameters, networks::EmbeddingClassifier, [Tensor; 2]) {
    let mut p = Parameters::new(Kind::Float, 1);
    let network = networks::embedding_classifier(&mut p, 50, 16, 24, 10).unwrap();
    (p, network, [indices(&[8, 12], 50, 2), indices(&[8], 10, 3)])
}

#[test]
fn microbatch_size_does_not_change_the_sum() {
    let (p, network, inputs) = classifier();
    let sum_with = |microbatch| {
        clipped_tensor_sum(&network, &p, (&inputs, None), 0.5, microbatch).unwrap().sum
    };
    let single_batch_sum = sum_with(8);
    for microbatch in [1, 3, 5, 64] {
        assert!(
            distance(&sum_with(microbatch), &single_batch_sum) < 1e-6 * norm(&single_batch_sum),
            "{microbatch}"
        );
    }
}

#[test]
fn empty_batch_gives_exact_zeros() {
    let (p, network, inputs) = classifier();
    let no_rows = inputs.map(|input| input.narrow(0, 0, 0));
    let sum = clipped_tensor_sum(&network, &p, (&no_rows, None), 1.0, 4).unwrap();
    assert_eq!((sum.unclipped, sum.non_finite), (0, 0));
    assert!(sum.sum.iter().all(|v| *v == 0.0));
}

#[test]
fn rows_with_non_finite_values_contribute_nothing() {
    // With several threads, libtorch's convolutions round differently depending on a row's position in the batch.
    crate::use_single_thread();
    let mut p = Parameters::new(Kind::Float, 1);
    let network = networks::cnn(&mut p).unwrap();
    let images = values(&[6, 1, 28, 28], 2, Kind::Float);
    let labels = indices(&[6], 10, 3);
    let sum = |images: &Tensor, labels: &Tensor| {
        let inputs = [images.shallow_clone(), labels.shallow_clone()];
        clipped_tensor_sum(&network, &p, (&inputs, None), 1.0, 6).unwrap()
    };
    // For the expected sum, give rows 1 and 4 the label -100, which the loss ignores, so that the other rows keep their
    // positions.
    let masked_labels = labels.copy();
    for row in [1, 4] {
        let _ = masked_labels.select(0, row).fill_(-100);
    }
    let expected = sum(&images, &masked_labels).sum;
    for bad in [f64::NAN, f64::INFINITY, f64::NEG_INFINITY] {
        let corrupted = images.copy();
        for row in [1, 4] {
            let _ = corrupted.select(0, row).narrow(1, 3, 9).fill_(bad);
        }
        let found = sum(&corrupted, &labels);
        assert_eq!(found.non_finite, 2, "{bad}");
        let error = distance(&found.sum, &expected);
        assert!(error < 1e-9 * norm(&expected), "{bad}: {error}");
    }
    let nan_images = images.full_like(f64::NAN);
    let found = sum(&nan_images, &labels);
    assert!(found.sum.iter().all(|v| *v == 0.0));
    assert_eq!(found.non_finite, 6);
}

#[test]
fn person_with_one_non_finite_row_contributes_nothing() {
    let mut p = Parameters::new(Kind::Float, 1);
    let network = networks::mlp(&mut p, &[4, 6, 3]).unwrap();
    let inputs = [values(&[5, 4], 2, Kind::Float), indices(&[5], 3, 3)];
    // The three persons have 2, 2 and 1 rows, so row 1 belongs to the first person.
    let _ = inputs[0].select(0, 1).fill_(f64::NAN);
    let found = clipped_tensor_sum(&network, &p, (&inputs, Some(&[2, 2, 1])), 1.0, 5).unwrap();
    assert_eq!(found.non_finite, 1);
    let rest = inputs.map(|input| input.narrow(0, 2, 3));
    let wanted = clipped_tensor_sum(&network, &p, (&rest, Some(&[2, 1])), 1.0, 5).unwrap().sum;
    assert!(distance(&found.sum, &wanted) < 1e-9 * norm(&wanted));
}

/// Whether each row has the same gradient, bit for bit, among the other rows as among copies of itself.
fn are_rows_independent(network: &dyn Network, p: &Parameters, inputs: &[Tensor]) -> bool {
    let rows = inputs[0].size()[0] as usize;
    (0..rows).all(|row| {
        let gradient = |inputs: &[Tensor]| {
            let (mut sums, mut all) =
                (Sums::zeros(p), gradients(network, p, inputs, rows).unwrap());
            all.add_to(&mut sums, |position, squared| (position == row).then_some(squared))
                .unwrap();
            sums.into_flat()
        };
        let copy = |input: &Tensor| input.narrow(0, row as i64, 1).expand_as(input).contiguous();
        gradient(inputs) == gradient(&inputs.iter().map(copy).collect::<Vec<_>>())
    })
}

/// The sensitivity bound requires this of the machine's kernels.
#[test]
fn row_gradient_is_bitwise_independent_of_other_rows() {
    let (p, network, inputs) = classifier();
    assert!(are_rows_independent(&network, &p, &inputs));
    let mut p = Parameters::new(Kind::Float, 1);
    let network = networks::cnn(&mut p).unwrap();
    let inputs = [values(&[6, 1, 28, 28], 2, Kind::Float), indices(&[6], 10, 3)];
    assert!(are_rows_independent(&network, &p, &inputs));
    let centred = Net(|t: &mut Tape<'_>, x: &[Tensor]| {
        network.losses(t, &[&x[0] - x[0].mean_dim(0, true, None::<Kind>), x[1].shallow_clone()])
    });
    assert!(!are_rows_independent(&centred, &p, &inputs));
}

#[test]
fn drawn_positions_bound_a_network_that_depends_on_its_position() {
    let mut p = Parameters::new(Kind::Float, 1);
    let layer = Linear::new(&mut p, "l", 1, 1, false).unwrap();
    let network = Net(|t: &mut Tape<'_>, x: &[Tensor]| {
        Ok(layer.forward(t, &x[0])?.squeeze_dim(1) * Tensor::from_slice(&[1.0_f32, -1.0]))
    });
    // In order, every record has the sign of its position, or every record the opposite one. Many are copies.
    let table: Vec<f32> = (0..100).map(|row| [2.0, -2.0, 3.0, -4.0][row % 4]).collect();
    let [packed, drawn] = [false, true].map(|draws| {
        let [with, without] = [&table[..], &table[1..]].map(|values| {
            let batch = Batch::new(Rows::new(values, 1).unwrap(), values).unwrap();
            let inputs = Inputs::new(vec![false; values.len()]).with_floats(values.to_vec(), 1);
            let inputs = if draws { inputs.with_positions_of(&batch) } else { inputs };
            clipped_sum(&network, &p, &inputs, ClipNorm::new(1.0).unwrap(), 2).unwrap().sum
        });
        distance(&with, &without)
    });
    assert!(packed > 198.0 && (drawn - 1.0).abs() < 1e-6, "{packed} {drawn}");
}

#[test]
fn a_broken_network_fails_whether_or_not_a_unit_is_valid() {
    let mut p = Parameters::new(Kind::Float, 1);
    let layer = Linear::new(&mut p, "l", 2, 1, false).unwrap();
    let network = Net(|t: &mut Tape<'_>, x: &[Tensor]| layer.forward(t, &x[0]));
    for is_bad in [false, true] {
        let too_narrow = Inputs::new(vec![is_bad]).with_floats(vec![0.0], 1).with_separate_passes();
        assert!(clipped_sum(&network, &p, &too_narrow, ClipNorm::new(1.0).unwrap(), 2).is_err());
    }
}
