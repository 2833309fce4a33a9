//! The forward and backward pass of one microbatch, and the weight (clip factor) of each record.
//!
//! Buffers are reused between microbatches, but stale values are never read. Threading and sums over microbatches are
//! left to the caller.
#![expect(
    clippy::manual_memcpy,
    reason = "a memcpy call between loops would spill the sums from registers"
)]

use std::convert::Infallible;
use std::ops::Range;

use pulp::{Arch, Simd, WithSimd};

use super::network::{Layers, Network};
use super::norms::{ROW_BLOCK, add_squared_norms, squared_sum};
use super::panels::{LANES, Lanes, Panels};
use super::product::{Epilogue, finish_rows};
use super::sparse_layer::SparseLayer;
use super::sums::{WIDTH, store_wide};
use crate::batch::{Batch, Rows};
use crate::numerics::clipping::Weighting;
use crate::numerics::mlp::{LinearShape, MlpShape};
use crate::numerics::units::{Weights, weights};

/// Activations and gradients of a microbatch.
pub(super) struct Pass {
    capacity: usize,
    /// Number of records in the current microbatch.
    pub(super) rows: usize,
    /// Number of privacy units with a non-finite gradient.
    pub(super) non_finite: usize,
    /// Number of privacy units that were not clipped.
    pub(super) unclipped: usize,
    pub(super) layers: Vec<LayerPass>,
    outputs: usize,
    /// One row of logits.
    logits: Vec<f32>,
}

/// Activations and gradients of a microbatch in one layer.
pub(super) struct LayerPass {
    /// The layer's input, `[rows, inputs]`; zeros for a record that has no clip factor because its privacy unit's
    /// gradient is not finite.
    pub(super) inputs: Panels<f32>,
    /// Gradient of each record's loss with respect to the layer's output, `[rows, outputs]`.
    pub(super) gradients: Panels<f32>,
    /// `gradients` times each record's clip factor.
    pub(super) weighted: Panels<f64>,
    /// The bias gradient: `weighted` summed over the records.
    pub(super) bias: Vec<Lanes<f64>>,
}

impl Pass {
    /// Allocates buffers for microbatches of up to `rows` records.
    pub(super) fn new(shape: &MlpShape, rows: usize) -> Self {
        // The buffers have `ROW_BLOCK` rows of padding, which the field `capacity` does not count.
        let capacity = rows + ROW_BLOCK;
        let layer = |layer: &LinearShape| LayerPass {
            inputs: Panels::new(capacity, layer.inputs),
            gradients: Panels::new(capacity, layer.outputs),
            weighted: Panels::new(capacity, layer.outputs),
            bias: vec![Lanes([0.0; LANES]); layer.outputs.div_ceil(LANES)],
        };
        Self {
            capacity: rows,
            rows: 0,
            non_finite: 0,
            unclipped: 0,
            layers: shape.layers().iter().map(layer).collect(),
            outputs: shape.outputs(),
            logits: vec![0.0; shape.outputs()],
        }
    }

    /// Maximum number of records per microbatch.
    pub(super) fn capacity(&self) -> usize {
        self.capacity
    }

    /// Approximate size of the buffers in bytes.
    pub(super) fn bytes(shape: &MlpShape, rows: usize) -> usize {
        let padded = |width: usize| width.next_multiple_of(LANES);
        let layer = |layer: &LinearShape| {
            padded(layer.inputs) * size_of::<f32>()
                + padded(layer.outputs) * (size_of::<f32>() + size_of::<f64>())
        };
        (rows + ROW_BLOCK) * shape.layers().iter().map(layer).sum::<usize>()
    }

    /// Writes the predictions, row major: see
    /// [`Target::convert_to_predictions`](crate::Target::convert_to_predictions).
    pub(super) fn predict(&mut self, network: &Network, rows: Rows<'_>, out: &mut [f32]) {
        self.forward(network, rows);
        self.write_predictions(network, out);
    }

    fn write_predictions(&self, network: &Network, out: &mut [f32]) {
        let Some(LayerPass { gradients: logits, .. }) = self.layers.last() else { return };
        for (row, out) in out.chunks_exact_mut(self.outputs).enumerate() {
            logits.read_row(row, out);
            network.target.convert_to_predictions(out);
        }
    }

    /// Computes each record's gradients, before clipping, with respect to each layer's outputs.
    pub(super) fn gradients(&mut self, network: &dyn Layers, rows: Rows<'_>, labels: &[f32]) {
        self.forward(network, rows);
        self.backward(network, labels);
    }

    /// As [`Pass::gradients`], for sparse input rows, which the first layer `first` already holds.
    pub(super) fn sparse_gradients(
        &mut self,
        first: &SparseLayer,
        network: &Network,
        labels: &[f32],
    ) {
        self.sparse_forward(first, network);
        self.backward(network, labels);
    }

    /// As [`Pass::compute_weighted_gradients`], for sparse input rows, which the first layer `first` already holds. The first
    /// layer of `network` and of this pass has no inputs, and only the labels and units of `batch` are read.
    pub(super) fn compute_sparse_weighted_gradients(
        &mut self,
        first: &SparseLayer,
        network: &Network,
        batch: &Batch<'_>,
        weighting: Weighting,
    ) {
        self.sparse_gradients(first, network, batch.labels());
        let weights = self.weights(batch, weighting, Some(first));
        self.apply_weights(&weights);
    }

    /// As [`Pass::predict`], for the sparse rows that the first layer `first` holds.
    pub(super) fn sparse_predict(
        &mut self,
        first: &SparseLayer,
        network: &Network,
        out: &mut [f32],
    ) {
        self.sparse_forward(first, network);
        self.write_predictions(network, out);
    }

    fn sparse_forward(&mut self, first: &SparseLayer, network: &Network) {
        self.rows = first.inputs.len();
        if let ([current, above @ ..], [layer, ..]) = (&mut self.layers[..], &network.layers[..]) {
            let (epilogue, out) = outputs(current, above);
            first.forward(&layer.bias, out);
            finish_rows(epilogue, self.rows, out);
        }
        self.forward_from(1, network);
    }

    /// Computes the gradients of a microbatch and multiplies them by the records' clip factors.
    pub(super) fn compute_weighted_gradients(
        &mut self,
        network: &dyn Layers,
        batch: &Batch<'_>,
        weighting: Weighting,
    ) {
        self.gradients(network, batch.rows(), batch.labels());
        let weights = self.weights(batch, weighting, None);
        self.apply_weights(&weights);
    }

    fn apply_weights(&mut self, weights: &Weights) {
        (self.non_finite, self.unclipped) = (weights.non_finite, weights.unclipped);
        self.layers.iter_mut().for_each(|layer| layer.apply_weights(&weights.rows));
    }

    /// Computes every layer's inputs, and stores the logits in the last layer's gradient buffer.
    fn forward(&mut self, network: &dyn Layers, rows: Rows<'_>) {
        self.rows = rows.len();
        if let Some(first) = self.layers.first_mut() {
            first.inputs.fill(rows.values());
        }
        self.forward_from(0, network);
    }

    /// Continues the forward pass from layer `first`, whose inputs are already set.
    fn forward_from(&mut self, first: usize, network: &dyn Layers) {
        for layer_index in first..self.layers.len() {
            let [current, above @ ..] = &mut self.layers[layer_index..] else { break };
            let inputs = std::mem::take(&mut current.inputs);
            let (epilogue, out) = outputs(current, above);
            network.forward(layer_index, &inputs, epilogue, self.rows, out);
            current.inputs = inputs;
        }
    }

    /// Replaces the logits with their loss gradients, and backpropagates through all layers.
    fn backward(&mut self, network: &dyn Layers, labels: &[f32]) {
        let (target, mut layers) = (network.target(), self.layers.as_mut_slice());
        if let Some(LayerPass { gradients: logits, .. }) = layers.last_mut() {
            let labels = labels.chunks_exact(target.label_width());
            if self.outputs == 1 {
                for (logit, label) in logits.panel_mut(0).iter_mut().zip(labels) {
                    target.gradient(&mut logit.0[..1], label);
                }
            } else {
                for (row, label) in labels.enumerate() {
                    logits.read_row(row, &mut self.logits);
                    target.gradient(&mut self.logits, label);
                    logits.write_row(row, &self.logits);
                }
            }
        }
        while let Some((current, below)) = layers.split_last_mut() {
            let index = below.len();
            if let Some(below) = below.last_mut() {
                let (epilogue, out) =
                    (Epilogue::ReluBackward(&current.inputs), &mut below.gradients);
                network.backward(index, &current.gradients, epilogue, self.rows, out);
            }
            layers = below;
        }
    }

    /// Returns each record's clip factor, from the gradient norm of its privacy unit over all layers. `sparse` holds the
    /// first layer's inputs if they are sparse.
    fn weights(
        &self,
        batch: &Batch<'_>,
        weighting: Weighting,
        sparse: Option<&SparseLayer>,
    ) -> Weights {
        let mut squared_norms = vec![0.0; self.rows];
        for layer in &self.layers {
            add_squared_norms(&layer.inputs, &layer.gradients, &mut squared_norms);
        }
        let sparse_squares = |rows: Range<usize>| {
            let first = sparse.zip(self.layers.first());
            first.map_or(0.0, |(sparse, first)| sparse.squared_sum(&first.gradients, rows))
        };
        for (row, squared_norm) in squared_norms.iter_mut().enumerate() {
            *squared_norm += sparse_squares(row..row + 1);
        }
        let Ok(weights) = weights(batch, weighting, &squared_norms, |unit| {
            let layers = self.layers.iter();
            let squares = layers.map(|l| squared_sum(&l.inputs, &l.gradients, unit.clone()));
            Ok::<_, Infallible>(squares.sum::<f64>() + sparse_squares(unit))
        });
        weights
    }
}

/// Returns a layer's activation function and the buffer for its outputs. That buffer is the next layer's inputs or, for
/// the last layer, its own gradient buffer.
fn outputs<'a>(
    current: &'a mut LayerPass,
    above: &'a mut [LayerPass],
) -> (Epilogue<'a>, &'a mut Panels<f32>) {
    match above.first_mut() {
        Some(above) => (Epilogue::Relu, &mut above.inputs),
        None => (Epilogue::Identity, &mut current.gradients),
    }
}

impl LayerPass {
    /// Multiplies each record's gradient by its weight (clip factor). A record whose weight is `None` contributes exact
    /// zeros.
    fn apply_weights(&mut self, weights: &[Option<f64>]) {
        for (row, _) in weights.iter().enumerate().filter(|(_, weight)| weight.is_none()) {
            // Clear both the inputs and the gradients, because zero times NaN is NaN.
            self.inputs.clear_row(row);
            self.gradients.clear_row(row);
        }
        Arch::new().dispatch(ApplyWeights { layer: self, weights });
    }
}

struct ApplyWeights<'a> {
    layer: &'a mut LayerPass,
    weights: &'a [Option<f64>],
}

impl WithSimd for ApplyWeights<'_> {
    type Output = ();

    #[inline(always)]
    fn with_simd<S: Simd>(self, simd: S) {
        let LayerPass { gradients, weighted, bias, .. } = self.layer;
        for panel in 0..gradients.panel_count() {
            let (from, to) = (gradients.panel(panel), weighted.panel_mut(panel));
            for half in 0..LANES / WIDTH {
                let mut sums = [simd.splat_f64s(0.0); WIDTH];
                for row in 0..self.weights.len() {
                    let from = from[row].0[half * WIDTH..].first_chunk::<WIDTH>();
                    let to = to[row].0[half * WIDTH..].first_chunk_mut::<WIDTH>();
                    let (Some(from), Some(to)) = (from, to) else { break };
                    store_wide(simd, from, self.weights[row].unwrap_or(0.0), to);
                    let (to, _) = S::as_simd_f64s(to);
                    for part in 0..to.len() {
                        sums[part] = simd.add_f64s(sums[part], to[part]);
                    }
                }
                let bias = &mut bias[panel].0[half * WIDTH..(half + 1) * WIDTH];
                let (bias, _) = S::as_mut_simd_f64s(bias);
                for part in 0..bias.len() {
                    bias[part] = sums[part];
                }
            }
        }
    }
}
