//! The forward and backward pass of one image.
//!
//! A convolution is the matrix product of the unfolded patches (im2col) and the filters. Each image is computed
//! separately, so it cannot affect another's result.

use pulp::{Arch, Simd, WithSimd};

use super::shape::{Block, Shape};
use super::sparse::{PatchLines, add_patches, add_product};
use super::sparse_matrix::SparseMatrix;
use super::weights::Weights;
use crate::built_in::panels::{LANES, Lanes, Panels};
use crate::built_in::product::{Epilogue, product};
use crate::built_in::records::Gradient;
use crate::numerics::softmax;

/// Sentinel position for a pooling window whose maximum is not positive, so that ReLU outputs zero and passes no
/// gradient.
const NO_POSITION: u32 = u32::MAX;

/// Activations and gradients of one image.
pub(super) struct Pass {
    blocks: Vec<BlockPass>,
    /// The input and output of the final linear layer (the head), one row each.
    head_input: Panels<f32>,
    logits: Panels<f32>,
    /// Gradients with respect to a layer's output, `[outputs, positions]`, and their transpose.
    gradients: SparseMatrix,
    by_position: SparseMatrix,
    /// The values that pass between layers: activations in the forward pass, and their gradients in the backward pass.
    row: Vec<f32>,
    /// Scratch buffer for one patch.
    patch: Vec<f32>,
    /// The logits. The backward pass replaces each logit with the loss's derivative with respect to that logit.
    pub(super) output: Vec<f32>,
}

struct BlockPass {
    /// The block's input image.
    image: Vec<f32>,
    /// The unfolded patches of `image`, `[positions, inputs]`.
    patches: Panels<f32>,
    /// The convolution's output, `[positions, filters]`.
    convolved: Panels<f32>,
    /// For each pooling window and filter, the position of the window's largest value, or [`NO_POSITION`].
    argmax: Vec<[u32; LANES]>,
}

impl Pass {
    pub(super) fn new(shape: &Shape) -> Self {
        let block = |block: &Block| {
            let (positions, layer) = (block.positions(), &block.map);
            let panels = layer.outputs.div_ceil(LANES);
            let pixels = block.pooled[0] * block.pooled[1];
            BlockPass {
                image: Vec::new(),
                patches: Panels::new(positions, layer.inputs),
                convolved: Panels::new(positions, layer.outputs),
                argmax: vec![[NO_POSITION; LANES]; panels * pixels],
            }
        };
        Self {
            blocks: shape.blocks.iter().map(block).collect(),
            head_input: Panels::new(1, shape.head.inputs),
            logits: Panels::new(1, shape.head.outputs),
            gradients: SparseMatrix::default(),
            by_position: SparseMatrix::default(),
            row: Vec::new(),
            patch: Vec::new(),
            output: vec![0.0; shape.head.outputs],
        }
    }

    /// Computes the logits of an image into `output`.
    pub(super) fn forward(&mut self, shape: &Shape, layer_weights: &[Weights], image: &[f32]) {
        self.row.clear();
        self.row.extend_from_slice(image);
        for ((block, layer), block_pass) in
            shape.blocks.iter().zip(layer_weights).zip(&mut self.blocks)
        {
            std::mem::swap(&mut block_pass.image, &mut self.row);
            block.unfold(&block_pass.image, &mut self.patch, &mut block_pass.patches);
            let (bias, positions) = (Some(&layer.bias), block.positions());
            let (patches, filters) = (&block_pass.patches, &layer.forward);
            product(
                patches,
                filters,
                bias,
                Epilogue::Identity,
                positions,
                &mut block_pass.convolved,
            );
            block.pool(&block_pass.convolved, &mut block_pass.argmax, &mut self.row);
        }
        let Some(head) = layer_weights.last() else { return };
        self.head_input.write_row(0, &self.row);
        product(
            &self.head_input,
            &head.forward,
            Some(&head.bias),
            Epilogue::Identity,
            1,
            &mut self.logits,
        );
        self.logits.read_row(0, &mut self.output);
    }

    /// Adds the gradient of the image's loss to `out`. Call this after [`Self::forward`].
    pub(super) fn backward(
        &mut self,
        shape: &Shape,
        layer_weights: &[Weights],
        label: f32,
        out: &mut Gradient<f32>,
    ) {
        match &mut self.output[..] {
            [logit] => *logit = crate::numerics::target::sigmoid(*logit) - label,
            row => softmax::gradient(row, label),
        }
        let Self { blocks, gradients: output_gradients, by_position, row, .. } = self;
        let (Some(head), [.., weight, bias]) = (layer_weights.last(), &mut out.0[..]) else {
            return;
        };
        output_gradients.clear(self.output.len());
        self.output
            .iter()
            .for_each(|derivative| output_gradients.push([(Some(0), *derivative)].into_iter()));
        add_layer_gradient(output_gradients, &self.head_input, (weight, bias));
        by_position.transpose(output_gradients, 1);
        row.clear();
        row.resize(shape.head.inputs, 0.0);
        let whole_input = PatchLines { length: shape.head.inputs, count: 1, stride: 0 };
        add_patches(by_position, &head.filters, whole_input, |_| 0, row);
        let gradients = out.0.chunks_exact_mut(2);
        let blocks =
            shape.blocks.iter().zip(layer_weights).zip(blocks).zip(gradients).enumerate().rev();
        for (block_index, (((block, layer), block_pass), gradient)) in blocks {
            block.pool_backward(row, &block_pass.argmax, output_gradients);
            if let [weight, bias] = gradient {
                add_layer_gradient(output_gradients, &block_pass.patches, (weight, bias));
            }
            // The gradient with respect to the input image is not needed.
            if block_index > 0 {
                by_position.transpose(output_gradients, block.positions());
                row.clear();
                row.resize(block_pass.image.len(), 0.0);
                let patch_start = |position| block.patch_offset(position);
                add_patches(by_position, &layer.filters, block.lines(), patch_start, row);
            }
        }
    }
}

/// A SIMD kernel with its arguments, compiled for each instruction set.
enum Kernel<'a> {
    Unfold(&'a Block, &'a [f32], &'a mut Vec<f32>, &'a mut Panels<f32>),
    Pool(&'a Block, &'a Panels<f32>, &'a mut [[u32; LANES]], &'a mut Vec<f32>),
}

impl WithSimd for Kernel<'_> {
    type Output = ();

    #[inline(always)]
    fn with_simd<S: Simd>(self, simd: S) {
        match self {
            Self::Unfold(block, image, patch, out) => block.unfold_positions(image, patch, out),
            Self::Pool(block, convolved, argmax, image) => {
                block.pool_pixels(simd, convolved, argmax, image);
            }
        }
    }
}

impl Block {
    /// Returns the layout of a patch within the image's rows.
    fn lines(&self) -> PatchLines {
        let (length, stride) = (self.kernel * self.channels, self.width * self.channels);
        PatchLines { length, count: self.kernel, stride }
    }

    /// Extracts the patch of each output position (im2col). `patch` is a scratch buffer.
    fn unfold(&self, image: &[f32], patch: &mut Vec<f32>, out: &mut Panels<f32>) {
        Arch::new().dispatch(Kernel::Unfold(self, image, patch, out));
    }

    /// Applies max-pooling and ReLU. NaN propagates, so that a non-finite record is detected.
    fn pool(&self, convolved: &Panels<f32>, argmax: &mut [[u32; LANES]], image: &mut Vec<f32>) {
        Arch::new().dispatch(Kernel::Pool(self, convolved, argmax, image));
    }

    #[inline(always)]
    fn unfold_positions(&self, image: &[f32], patch: &mut Vec<f32>, out: &mut Panels<f32>) {
        let PatchLines { length, stride, .. } = self.lines();
        if length <= LANES {
            return self.unfold_elements(image, out);
        }
        patch.clear();
        patch.resize(out.panel_count() * LANES, 0.0);
        for position in 0..self.positions() {
            let first = self.patch_offset(position);
            for line in 0..self.kernel {
                let from = &image[first + line * stride..][..length];
                patch[line * length..][..length].copy_from_slice(from);
            }
            out.write_padded_row(position, patch);
        }
    }

    /// Unfolds one patch element at a time over all positions, which is faster than copying short segments of image
    /// rows.
    #[inline(always)]
    fn unfold_elements(&self, image: &[f32], out: &mut Panels<f32>) {
        let PatchLines { length, stride, .. } = self.lines();
        let [height, width] = self.convolved;
        for input in 0..self.map.inputs {
            let (panel, lane) = (out.panel_mut(input / LANES), input % LANES);
            for y in 0..height {
                let from = &image[(y + input / length) * stride + input % length..];
                let to = &mut panel[y * width..][..width];
                for x in 0..width {
                    to[x].0[lane] = from[x * self.channels];
                }
            }
        }
    }

    /// Returns the index in the block's input image at which the patch of an output position starts.
    fn patch_offset(&self, position: usize) -> usize {
        let (y, x) = (position / self.convolved[1], position % self.convolved[1]);
        (y * self.width + x) * self.channels
    }

    #[inline(always)]
    fn pool_pixels<S: Simd>(
        &self,
        simd: S,
        convolved: &Panels<f32>,
        argmax: &mut [[u32; LANES]],
        image: &mut Vec<f32>,
    ) {
        let (filters, pixels) = (self.map.outputs, self.pooled[0] * self.pooled[1]);
        image.clear();
        image.resize(self.pooled_len(), 0.0);
        for (panel_index, panel) in convolved.panels().enumerate() {
            let lanes = panel_index * LANES..filters.min((panel_index + 1) * LANES);
            for pixel in 0..pixels {
                let (y, x) = (pixel / self.pooled[1], pixel % self.pooled[1]);
                let first = (y * self.convolved[1] + x) * self.pool;
                let (mut best, mut best_positions) = ([0.0f32; LANES], [NO_POSITION; LANES]);
                for line in 0..self.pool {
                    let start = first + line * self.convolved[1];
                    for (column, Lanes(values)) in panel[start..][..self.pool].iter().enumerate() {
                        let position = simd.splat_u32s((start + column) as u32);
                        let (values, _) = S::as_simd_f32s(values);
                        let (best, _) = S::as_mut_simd_f32s(&mut best);
                        let (best_positions, _) = S::as_mut_simd_u32s(&mut best_positions);
                        for part in 0..values.len() {
                            let value = values[part];
                            let is_greater = simd.less_than_f32s(best[part], value);
                            // Only NaN differs from itself, and no value compares greater than NaN.
                            let is_not_nan = simd.equal_f32s(value, value);
                            let selected = simd.select_f32s(is_greater, value, best[part]);
                            best[part] = simd.select_f32s(is_not_nan, selected, value);
                            let selected =
                                simd.select_u32s(is_greater, position, best_positions[part]);
                            best_positions[part] = simd.select_u32s(is_not_nan, selected, position);
                        }
                    }
                }
                let to = &mut image[pixel * filters + lanes.start..pixel * filters + lanes.end];
                match to.first_chunk_mut::<LANES>() {
                    Some(to) => *to = best,
                    None => to.copy_from_slice(&best[..to.len()]),
                }
                argmax[panel_index * pixels + pixel] = best_positions;
            }
        }
    }

    /// Backpropagates through pooling. Each pooled gradient goes to the position of its window's maximum, provided that
    /// the maximum is positive. The result, `[filters, positions]`, replaces `output_gradients`.
    fn pool_backward(
        &self,
        pooled_gradients: &[f32],
        argmax: &[[u32; LANES]],
        output_gradients: &mut SparseMatrix,
    ) {
        let (filters, pixels) = (self.map.outputs, self.pooled[0] * self.pooled[1]);
        output_gradients.clear(pooled_gradients.len());
        for filter in 0..filters {
            let argmax = &argmax[filter / LANES * pixels..][..pixels];
            let pooled_gradients = pooled_gradients[filter..].iter().step_by(filters);
            output_gradients.push(argmax.iter().zip(pooled_gradients).map(
                |(positions, derivative)| {
                    let position = positions[filter % LANES];
                    ((position != NO_POSITION).then_some(position), *derivative)
                },
            ));
        }
    }
}

/// Accumulates a layer's weight and bias gradients from its output gradients, `[outputs, positions]`, and its inputs.
fn add_layer_gradient(
    output_gradients: &SparseMatrix,
    inputs: &Panels<f32>,
    (weight, bias): (&mut Panels<f32>, &mut Panels<f32>),
) {
    add_product(output_gradients, inputs, weight);
    for row in 0..output_gradients.rows() {
        let sum = &mut bias.lanes_mut(row / LANES, 0)[row % LANES];
        output_gradients.row(row).iter().for_each(|(_, derivative)| *sum += derivative);
    }
}
