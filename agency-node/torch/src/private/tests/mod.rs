//! Compares clipped gradient sums with a naive loop that runs ordinary autograd for each privacy unit.

mod bounds;
mod convolution;
mod convolutional;
mod encoder;
mod layers;
mod networks;
mod pretrained;
mod transformer;
mod units;

use tch::{Kind, Tensor};
use tributary_training::numerics::clipping::ClipNorm;
use tributary_training::{Batch, ClippedSum, Rows};

use super::gradient::gradients;
use super::sums::Sums;
use super::{Network, Parameters, PerSampleError, Tape, clipped_sum, plain_gradient};
use crate::inputs::Inputs;

/// A network whose per-row losses are computed by a closure.
pub(super) struct Net<F>(pub(super) F);

impl<F> Network for Net<F>
where
    F: Fn(&mut Tape<'_>, &[Tensor]) -> Result<Tensor, PerSampleError> + Sync,
{
    fn losses(&self, tape: &mut Tape<'_>, inputs: &[Tensor]) -> Result<Tensor, PerSampleError> {
        (self.0)(tape, inputs)
    }
}

/// Pseudorandom values in `[-1, 1)`, a function of the seed.
pub(super) fn values(shape: &[i64], seed: u64, kind: Kind) -> Tensor {
    let mut p = Parameters::new(kind, seed);
    let id = p.add("x", shape, super::Init::Uniform(1.0)).unwrap();
    p.value(id).unwrap().copy()
}

/// Returns pseudorandom indices in `0..limit`, a function of the seed.
pub(super) fn indices(shape: &[i64], limit: i64, seed: u64) -> Tensor {
    let values = (values(shape, seed, Kind::Double) + 1.0) * (limit as f64 / 2.0);
    values.floor().clamp(0.0, (limit - 1) as f64).to_kind(Kind::Int64)
}

/// Returns the clipped gradient sum for input tensors of any shape, whose first dimension is the row. `persons` gives
/// each person's row count, or is `None` if each row is a privacy unit.
pub(super) fn clipped_tensor_sum(
    network: &dyn Network,
    parameters: &Parameters,
    (tensors, persons): (&[Tensor], Option<&[usize]>),
    clip_norm: f64,
    microbatch: usize,
) -> Result<ClippedSum, PerSampleError> {
    let rows = tensors[0].size()[0] as usize;
    let (mut inputs, mut shapes_and_kinds) = (Inputs::new(vec![false; rows]), Vec::new());
    for tensor in tensors {
        let mut shape = tensor.size();
        let (flat, width) = (tensor.flatten(0, -1), shape[1..].iter().product::<i64>() as usize);
        inputs = match tensor.kind() {
            Kind::Int64 => inputs.with_integers(flat.try_into()?, width, 0),
            _ => inputs.with_floats(flat.try_into()?, width),
        };
        shape[0] = -1;
        shapes_and_kinds.push((shape, tensor.kind()));
    }
    if let Some(persons) = persons {
        let (dummy_values, lengths): (_, Vec<_>) =
            (vec![0.0; rows], persons.iter().map(|n| *n as u32).collect());
        let batch =
            Batch::with_units(Rows::new(&dummy_values, 1).unwrap(), &dummy_values, &lengths)
                .unwrap();
        inputs = inputs.with_units_of(&batch);
    }
    let reshaping_network = Net(|tape: &mut Tape<'_>, rows: &[Tensor]| {
        let tensors = rows
            .iter()
            .zip(&shapes_and_kinds)
            .map(|(rows, (shape, kind))| rows.view(&shape[..]).to_kind(*kind));
        network.losses(tape, &tensors.collect::<Vec<_>>())
    });
    clipped_sum(
        &reshaping_network,
        parameters,
        &inputs,
        ClipNorm::new(clip_norm).unwrap(),
        microbatch,
    )
}

/// Returns each unit's flattened gradient in f64, computed by ordinary autograd. `lengths` gives each unit's row count.
pub(super) fn naive_gradients(
    network: &dyn Network,
    parameters: &Parameters,
    inputs: &[Tensor],
    lengths: &[usize],
) -> Vec<Vec<f64>> {
    let mut row = 0;
    let mut unit_gradients = Vec::new();
    for &length in lengths {
        let part: Vec<Tensor> =
            inputs.iter().map(|input| input.narrow(0, row, length as i64)).collect();
        let sums = plain_gradient(network, parameters, &part).unwrap();
        unit_gradients.push(
            sums.iter().flat_map(|sum| Vec::<f64>::try_from(sum.flatten(0, -1)).unwrap()).collect(),
        );
        row += length as i64;
    }
    unit_gradients
}

pub(super) fn norm(values: &[f64]) -> f64 {
    values.iter().map(|v| v * v).sum::<f64>().sqrt()
}

/// Clips each unit's gradient and returns the sum, as the reference result.
pub(super) fn naive_clipped(gradients: &[Vec<f64>], clip: f64) -> Vec<f64> {
    let mut sum = vec![0.0; gradients[0].len()];
    for gradient in gradients {
        let factor = (clip / norm(gradient)).min(1.0);
        sum.iter_mut().zip(gradient).for_each(|(s, g)| *s += factor * g);
    }
    sum
}

/// Returns the upper bounds on the rows' gradient norms that clipping uses.
pub(super) fn bounds(
    network: &dyn Network,
    parameters: &Parameters,
    inputs: &[Tensor],
) -> Vec<f64> {
    let rows = inputs[0].size()[0] as usize;
    let mut found = gradients(network, parameters, inputs, rows).unwrap();
    let mut norms = Vec::new();
    let record_norm = |_, squared: f64| {
        norms.push(squared.sqrt());
        None
    };
    found.add_to(&mut Sums::zeros(parameters), record_norm).unwrap();
    norms
}

pub(super) fn distance(a: &[f64], b: &[f64]) -> f64 {
    assert_eq!(a.len(), b.len());
    norm(&a.iter().zip(b).map(|(a, b)| a - b).collect::<Vec<_>>())
}

/// Asserts that the sum of the rows' individually clipped gradients matches `naive_clipped`, for several microbatch
/// sizes and for clip norms that clip all, some or none of the rows.
pub(super) fn assert_matches_naive(
    network: &dyn Network,
    parameters: &Parameters,
    inputs: &[Tensor],
) {
    let rows = inputs[0].size()[0] as usize;
    assert_matches_naive_with(network, parameters, (inputs, None), &[rows, 2, rows + 3]);
}

/// As `assert_matches_naive`, for persons with `lengths` rows each. Per-person gradients are supported only in f32, so
/// this does nothing for other data types.
pub(super) fn assert_matches_naive_by_person(
    network: &dyn Network,
    parameters: &Parameters,
    inputs: &[Tensor],
    lengths: &[usize],
    microbatches: &[usize],
) {
    if parameters.kind() == Kind::Float {
        assert_matches_naive_with(network, parameters, (inputs, Some(lengths)), microbatches);
    }
}

fn assert_matches_naive_with(
    network: &dyn Network,
    parameters: &Parameters,
    (inputs, persons): (&[Tensor], Option<&[usize]>),
    microbatches: &[usize],
) {
    let rows = vec![1; inputs[0].size()[0] as usize];
    let gradients = naive_gradients(network, parameters, inputs, persons.unwrap_or(&rows));
    let mut norms: Vec<f64> = gradients.iter().map(|g| norm(g)).collect();
    norms.sort_by(f64::total_cmp);
    assert!(norms[0] > 0.0, "a zero gradient would make the comparison meaningless");
    for clip in [norms[0] / 3.0, norms[norms.len() / 2], norms[norms.len() - 1] * 2.0] {
        let expected = naive_clipped(&gradients, clip);
        for &microbatch in microbatches {
            let found =
                clipped_tensor_sum(network, parameters, (inputs, persons), clip, microbatch)
                    .unwrap();
            assert_eq!(found.non_finite, 0);
            let error = distance(&found.sum, &expected) / norm(&expected);
            let tolerance = if parameters.kind() == Kind::Double { 1e-8 } else { 1e-6 };
            assert!(error < tolerance, "clip {clip}, microbatch {microbatch}: {error:e}");
        }
    }
}

/// Returns a test loss with a different gradient for every element: each row's `sum(sin(value * weights))`.
pub(super) fn sine_loss(value: &Tensor) -> Tensor {
    let flat = value.flatten(1, -1);
    let weights = values(&[flat.size()[1]], 77, value.kind()) * 2.0;
    (flat * weights).sin().sum_dim_intlist(1, false, None::<Kind>)
}

pub(super) const KINDS: [Kind; 2] = [Kind::Float, Kind::Double];

#[test]
fn naive_loop_matches_a_closed_form_gradient() {
    // y = w x, loss y^2 / 2: gradient w x^2, clipped to 1.
    let mut parameters = Parameters::new(Kind::Double, 0);
    let w = parameters.add("w", &[1, 1], super::Init::Ones).unwrap();
    let network = Net(|tape: &mut Tape<'_>, inputs: &[Tensor]| {
        let y = tape.linear(&inputs[0], w, None)?;
        Ok(y.square().squeeze_dim(1) / 2.0)
    });
    let inputs = [Tensor::from_slice(&[0.5f64, 2.0, -3.0]).view([3, 1])];
    let gradients = naive_gradients(&network, &parameters, &inputs, &[1, 1, 1]);
    assert_eq!(gradients, [[0.25], [4.0], [9.0]]);
    assert_eq!(naive_clipped(&gradients, 1.0), [2.25]);
    let found = clipped_tensor_sum(&network, &parameters, (&inputs, None), 1.0, 2);
    assert!((found.unwrap().sum[0] - 2.25).abs() < 1e-6);
}
