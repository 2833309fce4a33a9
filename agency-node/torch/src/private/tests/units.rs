//! Tests of privacy units with several rows, non-finite values, and independence of rows.

use tch::{Kind, Tensor};

use super::networks;
use super::{
    Net, assert_matches_naive_by_person, clipped_tensor_sum, distance, indices, norm, sine_loss,
    values,
};
use crate::private::nn::Linear;
use crate::private::{Geometry, Init, Parameters, Tape, probe_independence};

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

/// Checks on this machine that a row's gradient is bit-identical whatever the other rows of its microbatch hold, as the
/// sensitivity bound requires. Independence of the row's position is not asserted, because it varies by machine.
#[test]
fn row_gradient_is_bitwise_independent_of_other_rows() {
    let (p, network, inputs) = classifier();
    assert!(probe_independence(&network, &p, &inputs, 16).unwrap().of_other_rows);
    let mut p = Parameters::new(Kind::Float, 1);
    let network = networks::cnn(&mut p).unwrap();
    let inputs = [values(&[6, 1, 28, 28], 2, Kind::Float), indices(&[6], 10, 3)];
    assert!(probe_independence(&network, &p, &inputs, 16).unwrap().of_other_rows);
}

#[test]
fn probe_detects_dependence_on_other_rows_and_on_position() {
    let mut p = Parameters::new(Kind::Float, 1);
    let layer = Linear::new(&mut p, "l", 4, 6, true).unwrap();
    let inputs = [values(&[6, 4], 2, Kind::Float)];
    // Subtract the batch mean, which makes each row depend on the others.
    let normed = Net(|t: &mut Tape<'_>, x: &[Tensor]| {
        let value = layer.forward(t, &x[0])?;
        let mean = value.mean_dim(0, true, None::<Kind>);
        Ok(sine_loss(&(value - mean)))
    });
    assert!(!probe_independence(&normed, &p, &inputs, 12).unwrap().of_other_rows);
    // Scale each row by a factor that depends on its position in the batch.
    let position_dependent = Net(|t: &mut Tape<'_>, x: &[Tensor]| {
        let value = layer.forward(t, &x[0])?;
        let slots = Tensor::arange(12, (Kind::Float, tch::Device::Cpu)).view([12, 1]);
        Ok(sine_loss(&(value * (slots * 1e-6 + 1.0))))
    });
    let found = probe_independence(&position_dependent, &p, &inputs, 12).unwrap();
    assert!(found.of_other_rows && !found.of_position);
}
