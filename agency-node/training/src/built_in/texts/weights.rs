//! Adapters (Hu et al. 2022, "LoRA") and the classification head, which hold the trainable parameters.
//!
//! An adapted layer computes `W x + B (s A x)` with `s = alpha / rank`, so all trainers share the frozen `W` without
//! copying it.

use tributary_job::Centre;
use tributary_job::family::LoraSpec;

use super::base::{Base, LINEAR_LAYERS, Linear};
use crate::built_in::outer::accumulate;
use crate::built_in::panels::Panels;
use crate::built_in::product::{Epilogue, add_product, product};

/// The trainable low-rank part of a linear layer.
pub(super) struct Adapter {
    /// Index among the adapters of all transformer blocks.
    index: usize,
    /// A and the transpose of B, `[rank, inputs]` and `[rank, outputs]`.
    a: Panels<f32>,
    b: Panels<f32>,
    /// The transposes of the fields `a` and `b`, each multiplied by `scale`: `[inputs, rank]` and `[outputs, rank]`.
    a_transposed: Panels<f32>,
    b_transposed: Panels<f32>,
    scale: f32,
}

/// The adapters of a block, in the order of [`LINEAR_LAYERS`].
pub(super) type Adapters = [Option<Adapter>; 6];

/// All trainable parameters, laid out for the forward and backward passes.
pub(super) struct Weights {
    pub(super) blocks: Vec<Adapters>,
    pub(super) head: Linear,
    /// The map from a scaled embedding to the head's input.
    pub(super) centre: Option<Centre>,
    /// The parameters in the order of the flat vector.
    pub(super) flat: Vec<f32>,
}

impl Adapter {
    fn new(index: usize, base: &Linear, rank: usize, scale: f32) -> Self {
        let (inputs, outputs) = (base.forward.rows(), base.forward.width());
        Self {
            index,
            a: Panels::new(rank, inputs),
            b: Panels::new(rank, outputs),
            a_transposed: Panels::new(inputs, rank),
            b_transposed: Panels::new(outputs, rank),
            scale,
        }
    }

    /// Reads A and B from the start of `flat`, and returns the rest of the slice.
    fn fill<'a>(&mut self, flat: &'a [f32]) -> &'a [f32] {
        let (rank, inputs, outputs) = (self.a.rows(), self.a.width(), self.b.width());
        let (a, rest) = flat.split_at(rank * inputs);
        let (b, rest) = rest.split_at(rank * outputs);
        let scaled = |values: &[f32]| values.iter().map(|v| v * self.scale).collect::<Vec<f32>>();
        let (scaled_a, scaled_b) = (scaled(a), scaled(b));
        self.a.fill(a);
        self.a_transposed.fill_transposed(&scaled_a);
        self.b.fill_transposed(b);
        self.b_transposed.fill(&scaled_b);
        rest
    }

    /// Adds the adapter's term to the frozen layer's outputs, and stores `s A x`, `[tokens, rank]`, in `low_rank`.
    pub(super) fn forward(
        &self,
        input: &Panels<f32>,
        low_rank: &mut Panels<f32>,
        out: &mut Panels<f32>,
    ) {
        low_rank.resize(input.rows(), self.a.rows());
        product(input, &self.a_transposed, None, Epilogue::Identity, input.rows(), low_rank);
        add_product(low_rank, &self.b, out);
    }

    /// Adds the gradients of A, `[rank, inputs]`, and of the transpose of B, `[rank, outputs]`, to this adapter's
    /// matrices in `out`. Also adds the adapter's term to `input_gradient`, if given. `input` and `low_rank` come from
    /// [`Adapter::forward`], and `output_gradient` is the gradient with respect to the layer's output.
    pub(super) fn backward(
        &self,
        [input, low_rank, output_gradient]: [&Panels<f32>; 3],
        input_gradient: Option<&mut Panels<f32>>,
        out: &mut [Panels<f32>],
    ) {
        let Some([a, b]) = out.get_mut(self.index * 2..self.index * 2 + 2) else { return };
        let tokens = input.rows();
        let mut low_rank_gradient = Panels::new(tokens, self.a.rows());
        product(
            output_gradient,
            &self.b_transposed,
            None,
            Epilogue::Identity,
            tokens,
            &mut low_rank_gradient,
        );
        accumulate(&low_rank_gradient, input, tokens, a);
        accumulate(low_rank, output_gradient, tokens, b);
        if let Some(input_gradient) = input_gradient {
            add_product(&low_rank_gradient, &self.a, input_gradient);
        }
    }
}

impl Weights {
    /// Allocates the head, and the adapters of every block whose index is at least `frozen_blocks`.
    pub(super) fn new(base: &Base, lora: &LoraSpec, frozen_blocks: usize, outputs: usize) -> Self {
        let scale = (lora.alpha / f64::from(lora.rank)) as f32;
        let mut count = 0;
        let blocks = base.blocks[frozen_blocks..].iter().map(|block| {
            let mut adapters = [const { None }; 6];
            for target in &lora.targets {
                let Some(layer) = LINEAR_LAYERS.iter().position(|layer| layer == target) else {
                    continue;
                };
                adapters[layer] = Some(Adapter::new(
                    count,
                    &block.linear_layers[layer],
                    lora.rank as usize,
                    scale,
                ));
                count += 1;
            }
            adapters
        });
        let blocks = blocks.collect();
        let head = Linear {
            forward: Panels::new(base.width, outputs),
            backward: Panels::new(outputs, base.width),
            bias: Panels::new(1, outputs),
        };
        Self { blocks, head, centre: None, flat: Vec::new() }
    }

    /// Updates adapters and head from `flat`.
    pub(super) fn refresh(&mut self) {
        let mut rest = &self.flat[..];
        for block in &mut self.blocks {
            let mut adapters: Vec<_> = block.iter_mut().flatten().collect();
            adapters.sort_by_key(|adapter| adapter.index);
            for adapter in adapters {
                rest = adapter.fill(rest);
            }
        }
        let (weight, bias) = rest.split_at(self.head.backward.rows() * self.head.backward.width());
        self.head.forward.fill_transposed(weight);
        self.head.backward.fill(weight);
        self.head.bias.fill(bias);
    }
}
