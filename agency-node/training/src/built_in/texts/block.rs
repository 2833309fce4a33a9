//! The forward and the backward pass of one text through a transformer encoder block with LoRA adapters.

use super::attention::Head;
use super::base::Block;
use super::functions::{NormState, gelu, multiply};
use super::weights::Adapters;
use crate::built_in::panels::Panels;
use crate::built_in::product::{Epilogue, product};

/// Indices into a block's `linear_layers`.
const QUERY: usize = 0;
const KEY: usize = 1;
const VALUE: usize = 2;
const OUTPUT: usize = 3;
/// `UP` and `DOWN` are the first and second feed-forward layers. `OUTPUT` is the attention output projection.
const UP: usize = 4;
const DOWN: usize = 5;

/// Activations of a text in a block, and gradients with respect to them; all `[tokens, ..]`.
#[derive(Default)]
pub(super) struct BlockPass {
    /// The block's input and output.
    pub(super) input: Panels<f32>,
    pub(super) output: Panels<f32>,
    /// The queries, keys and values. The backward pass overwrites them with their gradients.
    projections: [Panels<f32>; 3],
    heads: Vec<Head>,
    /// The inputs of the attention output projection (`attended`) and of the two feed-forward layers (`middle`,
    /// `hidden`).
    attended: Panels<f32>,
    middle: Panels<f32>,
    hidden: Panels<f32>,
    /// Each adapter's low-rank activations: the output of its matrix A, which is the input of its matrix B.
    low_rank: [Panels<f32>; 6],
    /// Derivatives of GELU.
    gelu_derivatives: Panels<f32>,
    norms: [NormState; 2],
    /// Gradients with respect to `hidden`, `middle` and `attended`.
    hidden_gradient: Panels<f32>,
    middle_gradient: Panels<f32>,
    attended_gradient: Panels<f32>,
}

impl BlockPass {
    /// Computes [`Self::output`] from [`Self::input`].
    pub(super) fn forward(&mut self, block: &Block, heads: usize, adapters: &Adapters) {
        let (tokens, width) = (self.input.rows(), self.input.width());
        let mut apply_layer = |index: usize, input: &Panels<f32>, out: &mut Panels<f32>| {
            let linear = &block.linear_layers[index];
            out.resize(tokens, linear.forward.width());
            product(input, &linear.forward, Some(&linear.bias), Epilogue::Identity, tokens, out);
            if let Some(adapter) = &adapters[index] {
                adapter.forward(input, &mut self.low_rank[index], out);
            }
        };
        for (index, part) in [QUERY, KEY, VALUE].into_iter().zip(&mut self.projections) {
            apply_layer(index, &self.input, part);
        }
        self.attended.resize(tokens, width);
        self.heads.resize_with(heads, Head::default);
        let [queries, keys, values] = &self.projections;
        for (index, head) in self.heads.iter_mut().enumerate() {
            head.forward(index, width / heads, [queries, keys, values], &mut self.attended);
        }
        let ([first_norm, second_norm], [first_state, second_state]) =
            (&block.norms, &mut self.norms);
        apply_layer(OUTPUT, &self.attended, &mut self.middle);
        self.middle.add_scaled(&self.input, 1.0);
        first_norm.forward(&mut self.middle, first_state);
        apply_layer(UP, &self.middle, &mut self.hidden);
        self.gelu_derivatives.resize(tokens, self.hidden.width());
        gelu(&mut self.hidden, &mut self.gelu_derivatives);
        apply_layer(DOWN, &self.hidden, &mut self.output);
        self.output.add_scaled(&self.middle, 1.0);
        second_norm.forward(&mut self.output, second_state);
    }

    /// Adds the adapters' gradients to `out`. On entry, `gradient` is the gradient with respect to [`Self::output`]. If
    /// `needs_input_gradient` is set, `gradient` is replaced by the gradient with respect to [`Self::input`]. Call this
    /// after [`Self::forward`].
    pub(super) fn backward(
        &mut self,
        block: &Block,
        adapters: &Adapters,
        gradient: &mut Panels<f32>,
        needs_input_gradient: bool,
        out: &mut [Panels<f32>],
    ) {
        // Backpropagates through one linear layer and its adapter. The input gradient is computed only if
        // `input_gradient` is given.
        let mut backward_layer =
            |index: usize,
             [input, output_gradient]: [&Panels<f32>; 2],
             mut input_gradient: Option<&mut Panels<f32>>| {
                if let Some(input_gradient) = &mut input_gradient {
                    let weight = &block.linear_layers[index].backward;
                    input_gradient.resize(output_gradient.rows(), weight.width());
                    product(
                        output_gradient,
                        weight,
                        None,
                        Epilogue::Identity,
                        output_gradient.rows(),
                        input_gradient,
                    );
                }
                if let Some(adapter) = &adapters[index] {
                    adapter.backward(
                        [input, &self.low_rank[index], output_gradient],
                        input_gradient,
                        out,
                    );
                }
            };
        let ([first_norm, second_norm], [first_state, second_state]) = (&block.norms, &self.norms);
        second_norm.backward(second_state, gradient);
        backward_layer(DOWN, [&self.hidden, gradient], Some(&mut self.hidden_gradient));
        multiply(&mut self.hidden_gradient, &self.gelu_derivatives);
        backward_layer(UP, [&self.middle, &self.hidden_gradient], Some(&mut self.middle_gradient));
        self.middle_gradient.add_scaled(gradient, 1.0);
        first_norm.backward(first_state, &mut self.middle_gradient);
        backward_layer(
            OUTPUT,
            [&self.attended, &self.middle_gradient],
            Some(&mut self.attended_gradient),
        );
        // The attention heads hold their own copies of the queries, keys and values, so these buffers can be
        // overwritten with the gradients.
        let [queries, keys, values] = &mut self.projections;
        let heads = self.heads.len().max(1);
        for (index, head) in self.heads.iter_mut().enumerate() {
            let head_width = self.attended_gradient.width() / heads;
            let parts = [&mut *queries, &mut *keys, &mut *values];
            head.backward(index, head_width, &self.attended_gradient, parts);
        }
        if needs_input_gradient {
            gradient.copy_from(&self.middle_gradient);
        }
        // `attended_gradient` is reused as the buffer for each projection's input gradient.
        for (index, part) in [QUERY, KEY, VALUE].into_iter().zip(&self.projections) {
            backward_layer(
                index,
                [&self.input, part],
                needs_input_gradient.then_some(&mut self.attended_gradient),
            );
            if needs_input_gradient {
                gradient.add_scaled(&self.attended_gradient, 1.0);
            }
        }
    }
}
