//! The model's parameters as one flat vector: each tensor's offset and initial values.
//!
//! Names follow PyTorch (`layers.0.weight` is `[out, in]`, row major) and, for transformers, Hugging Face's models, so
//! that those libraries interpret the released safetensors file correctly. This module is independent of tensor
//! libraries.

mod output_layer;
pub mod personal;
mod titles;

use std::collections::BTreeMap;
use std::sync::Arc;

pub use output_layer::OutputLayer;

/// Maximum number of model parameters: one gigabyte of f32, well within a u32 index.
pub const MAX_PARAMETERS: u64 = 1 << 28;

/// One named tensor inside the flat parameter vector.
#[derive(Debug, Clone, PartialEq)]
pub struct TensorSpec {
    /// Name in PyTorch style.
    pub name: String,
    /// Shape, row major.
    pub shape: Vec<usize>,
    /// First index in the flat vector.
    pub offset: usize,
    /// The layer's number of inputs, which determines the range of `Initial::Uniform`.
    pub fan_in: usize,
    /// The initial values.
    pub initial: Initial,
    /// For [`Initial::Listed`], the values in row-major order. For [`Initial::Sparse`], those at `positions`.
    listed: Arc<[f32]>,
    positions: Arc<[usize]>,
}

/// Initial values of a tensor.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Initial {
    /// Uniform in `+-1/sqrt(fan_in)`.
    Uniform,
    /// Uniform in `+-bound`, for the given bound.
    UniformWithin(f64),
    /// Normal around 0 with this standard deviation.
    Normal(f64),
    /// A constant.
    Constant(f64),
    /// Values that the job lists, or that its tensor file holds.
    Listed,
    /// Zeros, except for a few values that follow from the job.
    Sparse,
}

/// All tensors of a model, in order, without gaps.
#[derive(Debug, Clone, PartialEq)]
pub struct ParameterLayout {
    tensors: Vec<TensorSpec>,
    total: usize,
}

impl TensorSpec {
    /// Number of elements.
    pub fn len(&self) -> usize {
        self.shape.iter().product()
    }

    /// Whether the tensor has no elements.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

impl ParameterLayout {
    pub(crate) fn empty() -> Self {
        Self { tensors: Vec::new(), total: 0 }
    }

    /// Returns a contiguous layout of the tensors that `wanted` selects, in order.
    pub(crate) fn filtered(&self, wanted: impl Fn(&TensorSpec) -> bool) -> Self {
        let mut layout = Self::empty();
        for tensor in self.tensors.iter().filter(|tensor| wanted(tensor)) {
            layout.tensors.push(TensorSpec { offset: layout.total, ..tensor.clone() });
            layout.total += tensor.len();
        }
        layout
    }

    /// Adds the next tensor.
    pub(crate) fn push(
        &mut self,
        name: String,
        shape: Vec<usize>,
        fan_in: usize,
        initial: Initial,
    ) {
        let (offset, listed, positions) = (self.total, Arc::default(), Arc::default());
        let tensor = TensorSpec { name, shape, offset, fan_in, initial, listed, positions };
        self.total += tensor.len();
        self.tensors.push(tensor);
    }

    /// Makes the last tensor start from `values`, one for each of its elements.
    pub(crate) fn list_last(&mut self, values: &[f64]) {
        if let Some(tensor) = self.tensors.last_mut() {
            tensor.listed = values.iter().map(|value| *value as f32).collect();
        }
    }

    /// Makes the named tensors start from these values.
    pub fn start_from(&mut self, values: &BTreeMap<&str, Arc<[f32]>>) {
        for tensor in &mut self.tensors {
            if let Some(listed) = values.get(tensor.name.as_str()) {
                (tensor.initial, tensor.listed) = (Initial::Listed, listed.clone());
            }
        }
    }

    /// Adds a linear layer's weight, `[outputs, inputs]`, and its bias.
    pub(crate) fn push_linear(&mut self, name: &str, inputs: usize, outputs: usize, bias: Initial) {
        self.push(format!("{name}.weight"), vec![outputs, inputs], inputs, Initial::Uniform);
        self.push(format!("{name}.bias"), vec![outputs], inputs, bias);
    }

    /// Adds the two LoRA matrices of a linear layer. Their product is initially 0.
    pub(crate) fn push_adapter(&mut self, layer: &str, inputs: usize, outputs: usize, rank: usize) {
        self.push(format!("{layer}.lora_A.weight"), vec![rank, inputs], inputs, Initial::Uniform);
        self.push(
            format!("{layer}.lora_B.weight"),
            vec![outputs, rank],
            rank,
            Initial::Constant(0.0),
        );
    }

    /// The tensors in order.
    pub fn tensors(&self) -> &[TensorSpec] {
        &self.tensors
    }

    /// Returns the total number of parameters.
    pub fn total(&self) -> usize {
        self.total
    }

    /// Returns the initial parameters, according to each tensor's [`Initial`]. They are bit-identical on every machine,
    /// because they come from SHA-256 in counter mode and exactly rounded operations.
    pub fn initial_parameters(&self, seed: u64) -> Vec<f32> {
        let mut out = Vec::with_capacity(self.total);
        for tensor in &self.tensors {
            match tensor.initial {
                Initial::Constant(value) => out.resize(out.len() + tensor.len(), value as f32),
                Initial::Listed => out.extend_from_slice(&tensor.listed),
                Initial::Sparse => {
                    let start = out.len();
                    out.resize(start + tensor.len(), 0.0);
                    let entries = tensor.positions.iter().zip(&*tensor.listed);
                    entries.for_each(|(position, value)| out[start + position] = *value);
                }
                Initial::Uniform => {
                    tensor.draw_uniform(seed, 1.0 / (tensor.fan_in.max(1) as f64).sqrt(), &mut out);
                }
                Initial::UniformWithin(bound) => tensor.draw_uniform(seed, bound, &mut out),
                Initial::Normal(deviation) => tensor.draw_normal(seed, deviation, &mut out),
            }
        }
        out
    }
}

impl TensorSpec {
    /// Appends uniform values within `bound` of 0, eight per hash block.
    fn draw_uniform(&self, seed: u64, bound: f64, out: &mut Vec<f32>) {
        for block in 0..self.len().div_ceil(8) {
            let remaining = self.len() - block * 8;
            for word in self.block(seed, block).chunks_exact(4).take(remaining) {
                let bits = u32::from_le_bytes([word[0], word[1], word[2], word[3]]);
                // Dividing by 2^31 and subtracting 1 maps a u32 to `[-1, 1)`.
                let uniform = f64::from(bits) / 2_147_483_648.0 - 1.0;
                out.push((uniform * bound) as f32);
            }
        }
    }

    /// Appends approximately normal values, one per hash block: a sum of twelve uniform numbers has a variance of 1 and
    /// is exact in f64.
    fn draw_normal(&self, seed: u64, deviation: f64, out: &mut Vec<f32>) {
        for block in 0..self.len() {
            let mut sum = 0;
            for word in self.block(seed, block).chunks_exact(2).take(12) {
                sum += u32::from(u16::from_le_bytes([word[0], word[1]]));
            }
            // Each integer k represents the uniform number `(k + 0.5) / 65536`, so the first 6.0 is twelve times 0.5.
            // The second 6.0 is the mean of the sum of twelve such numbers.
            let normal = (f64::from(sum) + 6.0) / 65_536.0 - 6.0;
            out.push((normal * deviation) as f32);
        }
    }

    /// Returns pseudorandom bytes derived from the seed and the tensor's name.
    fn block(&self, seed: u64, number: usize) -> [u8; 32] {
        let number = (number as u64).to_le_bytes();
        let parts: [&[u8]; 3] = [&seed.to_le_bytes(), self.name.as_bytes(), &number];
        tributary_secagg::hash("tributary/init/v1", &parts).0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::family::{self, ModelSpec};

    #[test]
    fn initial_values_depend_on_the_seed_alone_and_stay_in_bounds() {
        let layout =
            ParameterLayout::from_model(&ModelSpec::Mlp(family::Mlp { hidden: vec![5] }), 9, 1);
        let a = layout.initial_parameters(7);
        assert_eq!(a, layout.initial_parameters(7));
        assert_ne!(a, layout.initial_parameters(8));
        assert_eq!(a.len(), layout.total());
        // The first layer has 9 * 5 weights, each within `1 / sqrt(9)` of 0.
        assert!(a[..45].iter().all(|v| v.abs() <= 1.0 / 3.0));
    }
    /// All parties must start from identical bits. The expected first values come from a Python implementation of the
    /// same initialisers.
    #[test]
    fn custom_initialisers_have_the_expected_values_and_moments() {
        let mut layout = ParameterLayout::empty();
        let rules = [Initial::UniformWithin(0.25), Initial::Normal(2.0), Initial::Constant(-0.1)];
        for (name, initial) in ["a", "b", "c"].into_iter().zip(rules) {
            layout.push(name.into(), vec![100, 99], 1, initial);
        }
        let values = layout.initial_parameters(3);
        assert_eq!(values, layout.initial_parameters(3));
        let parts: Vec<&[f32]> = values.chunks(9900).collect();
        assert_eq!(parts[0][..3], [0.143_026_86, -0.146_963_95, -0.198_630_32]);
        assert_eq!(parts[1][..3], [-2.921_661_4, -1.296_325_7, 0.666_137_7]);
        let moments = |part: &[f32]| {
            let mean = |f: fn(f64) -> f64| {
                part.iter().map(|v| f(f64::from(*v))).sum::<f64>() / part.len() as f64
            };
            (mean(|v| v), mean(|v| v * v))
        };
        let near = |found: f64, wanted: f64, tolerance: f64| (found - wanted).abs() <= tolerance;
        let (mean, mean_square) = moments(parts[0]);
        assert!(near(mean, 0.0, 0.006) && near(mean_square, 0.25 * 0.25 / 3.0, 0.001));
        assert!(parts[0].iter().all(|v| v.abs() <= 0.25));
        let (mean, mean_square) = moments(parts[1]);
        assert!(near(mean, 0.0, 0.08) && near(mean_square, 4.0, 0.25), "{mean} {mean_square}");
        // About 4.5 % of a normal distribution lies beyond two standard deviations.
        let tail_fraction = parts[1].iter().filter(|v| v.abs() > 4.0).count() as f64 / 9900.0;
        assert!(near(tail_fraction, 0.0455, 0.01), "{tail_fraction}");
        assert!(parts[2].iter().all(|v| *v == -0.1));
    }
}
