//! LoRA adapters on a frozen encoder (the base model), with a classification head, in plain Rust and one text at a
//! time.
//!
//! Activations have one row per token, so nothing is computed for padding. A valid record consists of tokens followed
//! by padding, and any other record contributes no gradient.

mod attention;
mod base;
mod block;
mod functions;
mod weights;

use std::num::NonZeroUsize;
use std::sync::Arc;

use tributary_job::Centre;
use tributary_job::family::{Encoder, Family as _, LoraSpec, Pooling};
use tributary_job::spec::scale_to_norm;

use super::outer::accumulate;
use super::panels::Panels;
use super::product::{Epilogue, product};
use super::records::{Gradient, Network, RecordTrainer, Sizes};
use crate::cache::CacheStatus;
use crate::numerics::softmax;
use crate::trainer::{Trainer, TrainerError};
use base::Base;
use block::BlockPass;
use tributary_data::PADDING;
use tributary_data::assets::Assets;
use weights::Weights;

const NAME: &str = "texts";

/// Creates a trainer for adapters and a classification head that map texts of `context` tokens to `outputs` logits.
/// Results are bit-identical for any number of `threads`.
///
/// # Errors
/// Fails if the encoder has no base model or no adapters, if it has fewer positions than `context`, or if the base
/// model is missing from `assets` or has tensor shapes that differ from those that `model` specifies.
pub fn text_trainer(
    model: &Encoder,
    context: usize,
    outputs: usize,
    assets: &Assets,
    threads: NonZeroUsize,
) -> Result<Box<dyn Trainer>, TrainerError> {
    let model_error = |message| TrainerError::Backend { trainer: NAME, message };
    let (Some(hash), Some(lora), None) = (&model.base, &model.lora, model.masking) else {
        let what = "train an encoder without a base model";
        return Err(TrainerError::Unsupported { trainer: NAME, what });
    };
    // The context length and position count may come from an exported model's description, which has not been
    // validated yet.
    if context > model.positions as usize {
        let positions = model.positions;
        return Err(model_error(format!(
            "the context length is {context} tokens, but the model has only {positions} positions"
        )));
    }
    let path = assets.find("base model", hash).map_err(|e| model_error(e.to_string()))?;
    let base = Base::load(hash, &path, model).map_err(model_error)?;
    let frozen_blocks = lora.blocks(model.layers).start as usize;
    let dimension = model.layout(context, outputs).total();
    let sizes = Sizes { inputs: context, outputs, dimension };
    let texts = TextClassifier {
        base,
        lora: lora.clone(),
        frozen_blocks,
        pooling: model.pooling,
        embedding_norm: model.head_input_norm(),
        sizes,
        writes_cache: true,
    };
    Ok(Box::new(RecordTrainer::new(texts, threads)))
}

/// A text classifier: a frozen encoder with adapters and a head.
struct TextClassifier {
    base: Arc<Base>,
    lora: LoraSpec,
    /// Number of leading blocks without adapters.
    frozen_blocks: usize,
    pooling: Pooling,
    /// The L2 norm to which the head's input is scaled.
    embedding_norm: Option<f64>,
    sizes: Sizes,
    /// Whether, after a cache miss, the frozen blocks' output for the text is added to the base model's cache.
    writes_cache: bool,
}

/// Activations and gradients of one text.
struct Pass {
    /// Empty if the record is not a valid text.
    tokens: Vec<u32>,
    blocks: Vec<BlockPass>,
    /// The pooled embedding. The next three fields hold the logits, the gradient with respect to this embedding,
    /// and the gradient with respect to the last block's output.
    mean: Panels<f32>,
    logits: Panels<f32>,
    mean_gradient: Panels<f32>,
    output_gradient: Panels<f32>,
    /// The L2 norm of the pooled embedding before it was scaled.
    unscaled_norm: f32,
    /// The logits as a flat vector. The backward pass overwrites them, and `logits`, with their gradient.
    output: Vec<f32>,
}

impl TextClassifier {
    /// Returns the output of the frozen blocks, `[tokens, width]`.
    fn frozen_states(&self, tokens: &[u32]) -> Panels<f32> {
        let mut pass = BlockPass::default();
        self.base.embed(tokens, &mut pass.input);
        for block in &self.base.blocks[..self.frozen_blocks] {
            // None of a frozen block's six linear layers has an adapter.
            pass.forward(block, self.base.heads, &[const { None }; 6]);
            std::mem::swap(&mut pass.input, &mut pass.output);
        }
        pass.input
    }

    /// Computes the input of the first block with adapters. If no block has adapters, computes the head's input
    /// instead: the last block's pooled output.
    fn run_frozen_blocks(&self, tokens: &[u32], out: &mut Panels<f32>) {
        if self.frozen_blocks == 0 {
            return self.base.embed(tokens, out);
        }
        let pooling = (self.frozen_blocks == self.base.blocks.len()).then_some(self.pooling);
        let cached = self.base.cached_output(
            (self.frozen_blocks, pooling, tokens),
            self.writes_cache,
            || {
                let states = self.frozen_states(tokens);
                if pooling.is_none() {
                    return states;
                }
                let mut mean = Panels::new(1, self.base.width);
                add_pooled(&states, self.pooling, &mut mean);
                mean
            },
        );
        out.copy_from(&cached);
    }

    /// Copies a gradient into the order of the flat parameter vector.
    fn flatten_gradient<T: Copy + Default>(&self, gradient: &Gradient<T>, out: &mut [T]) {
        let mut rest = out;
        // Each adapter's matrix B is stored transposed; its matrix A and the head are not.
        let head_start = gradient.0.len().saturating_sub(2);
        for (index, matrix) in gradient.0.iter().enumerate() {
            let (rows, width) = (matrix.rows(), matrix.width());
            let (matrix_values, after) = std::mem::take(&mut rest).split_at_mut(rows * width);
            if index < head_start && index % 2 == 1 {
                matrix.read_transposed(matrix_values);
            } else {
                let rows = matrix_values.chunks_exact_mut(width).enumerate();
                rows.for_each(|(row, out)| matrix.read_row(row, out));
            }
            rest = after;
        }
    }
}

impl Network for TextClassifier {
    const NAME: &'static str = NAME;

    const MIN_RECORDS_PER_THREAD: usize = 4;

    type Weights = Weights;

    type Pass = Pass;

    fn sizes(&self) -> Sizes {
        self.sizes
    }

    fn cache_status(&self) -> Option<CacheStatus> {
        (self.frozen_blocks > 0).then(|| self.base.cache.status())
    }

    fn token_states(&self, text: &[f32]) -> Option<Vec<f32>> {
        let tokens = read_text(text, self.base.vocabulary_size)?;
        let states = self.frozen_states(&tokens);
        let mut values = vec![0.0; tokens.len() * self.base.width];
        for (row, out) in values.chunks_exact_mut(self.base.width).enumerate() {
            states.read_row(row, out);
        }
        Some(values)
    }

    fn allow_cache_writes(&mut self, allowed: bool) {
        self.writes_cache = allowed;
    }

    /// Each adapter has two matrices: A, `[rank, inputs]`, and the transpose of B, `[rank, outputs]`. The head's
    /// weights and bias come last.
    fn matrices(&self) -> Vec<[usize; 2]> {
        let (width, rank) = (self.base.width, self.lora.rank as usize);
        // Layer 4 is the first feed-forward layer, whose output width `hidden` is the feed-forward size (BERT's
        // `intermediate_size`).
        let hidden =
            self.base.blocks.first().map_or(0, |block| block.linear_layers[4].forward.width());
        let adapter_shapes = self.lora.targets.iter().flat_map(|target| {
            let (_, inputs, outputs) = target.linear_layer(width, hidden);
            [[rank, inputs], [rank, outputs]]
        });
        let block_shapes: Vec<_> = adapter_shapes.collect();
        let blocks =
            self.base.blocks[self.frozen_blocks..].iter().flat_map(|_| block_shapes.clone());
        blocks.chain([[self.sizes.outputs, width], [1, self.sizes.outputs]]).collect()
    }

    fn weights(&self, parameters: &[f32]) -> Weights {
        let mut weights =
            Weights::new(&self.base, &self.lora, self.frozen_blocks, self.sizes.outputs);
        weights.flat = parameters.to_vec();
        weights.refresh();
        weights
    }

    fn set_centre(weights: &mut Weights, centre: Option<&Centre>) {
        weights.centre = centre.cloned();
    }

    fn pass(&self) -> Pass {
        let (width, outputs) = (self.base.width, self.sizes.outputs);
        Pass {
            tokens: Vec::new(),
            blocks: self.base.blocks[self.frozen_blocks..]
                .iter()
                .map(|_| BlockPass::default())
                .collect(),
            mean: Panels::new(1, width),
            logits: Panels::new(1, outputs),
            mean_gradient: Panels::new(1, width),
            output_gradient: Panels::default(),
            unscaled_norm: 0.0,
            output: vec![0.0; outputs],
        }
    }

    fn forward<'a>(&self, weights: &Weights, pass: &'a mut Pass, text: &[f32]) -> &'a [f32] {
        pass.tokens = read_text(text, self.base.vocabulary_size).unwrap_or_default();
        pass.mean.clear_row(0);
        if !pass.tokens.is_empty() {
            // Reuse the gradient buffer for the activations. That also gives the buffer the shape that the backward
            // pass needs.
            let mut activations = std::mem::take(&mut pass.output_gradient);
            self.run_frozen_blocks(&pass.tokens, &mut activations);
            let blocks = self.base.blocks[self.frozen_blocks..].iter().zip(&weights.blocks);
            for ((block, adapters), block_pass) in blocks.zip(&mut pass.blocks) {
                block_pass.input.copy_from(&activations);
                block_pass.forward(block, self.base.heads, adapters);
                activations.copy_from(&block_pass.output);
            }
            add_pooled(&activations, self.pooling, &mut pass.mean);
            pass.output_gradient = activations;
            if let Some(norm) = self.embedding_norm {
                let mut embedding = vec![0.0; self.base.width];
                pass.mean.read_row(0, &mut embedding);
                pass.unscaled_norm = embedding.iter().map(|v| v * v).sum::<f32>().sqrt();
                scale_to_norm(&mut embedding, norm);
                if let Some(centre) = &weights.centre {
                    centre.apply(&mut embedding);
                }
                pass.mean.write_row(0, &embedding);
            }
        }
        let (head, bias) = (&weights.head.forward, Some(&weights.head.bias));
        product(&pass.mean, head, bias, Epilogue::Identity, 1, &mut pass.logits);
        pass.logits.read_row(0, &mut pass.output);
        &pass.output
    }

    fn backward(&self, weights: &Weights, pass: &mut Pass, label: f32, out: &mut Gradient<f32>) {
        if pass.tokens.is_empty() || softmax::class(label, self.sizes.outputs.max(2)).is_none() {
            return out.mark_non_finite();
        }
        match &mut pass.output[..] {
            [logit] => *logit = crate::numerics::target::sigmoid(*logit) - label,
            row => softmax::gradient(row, label),
        }
        pass.logits.write_row(0, &pass.output);
        let head_start = out.0.len().saturating_sub(2);
        let (adapters, head) = out.0.split_at_mut(head_start);
        if let [weight, bias] = head {
            accumulate(&pass.logits, &pass.mean, 1, weight);
            bias.add_scaled(&pass.logits, 1.0);
        }
        if pass.blocks.is_empty() {
            return;
        }
        let head_weights = &weights.head.backward;
        product(&pass.logits, head_weights, None, Epilogue::Identity, 1, &mut pass.mean_gradient);
        if let Some(norm) = self.embedding_norm {
            pass.undo_scaling(norm as f32);
        }
        let pooled_rows = count_pooled_rows(pass.tokens.len(), self.pooling);
        let inverse_count = 1.0 / pooled_rows as f32;
        let mut gradient = std::mem::take(&mut pass.output_gradient);
        for panel in 0..gradient.panel_count() {
            let mean =
                pass.mean_gradient.lanes(panel, 0).map(|derivative| derivative * inverse_count);
            (0..pooled_rows).for_each(|row| *gradient.lanes_mut(panel, row) = mean);
        }
        (pooled_rows..gradient.rows()).for_each(|row| gradient.clear_row(row));
        let blocks = self.base.blocks[self.frozen_blocks..].iter().zip(&weights.blocks);
        let blocks = blocks.zip(&mut pass.blocks).enumerate().rev();
        for (index, ((block, block_adapters), block_pass)) in blocks {
            block_pass.backward(block, block_adapters, &mut gradient, index > 0, adapters);
        }
        pass.output_gradient = gradient;
    }

    fn step(&self, weights: &mut Weights, gradient: &Gradient<f32>, factor: f32) {
        let mut flat_gradient = vec![0.0; weights.flat.len()];
        self.flatten_gradient(gradient, &mut flat_gradient);
        let updates = weights.flat.iter_mut().zip(&flat_gradient);
        updates.for_each(|(value, derivative)| *value += factor * derivative);
        weights.refresh();
    }

    fn write(&self, weights: &Weights, parameters: &mut [f32]) {
        parameters.copy_from_slice(&weights.flat);
    }

    fn flatten(&self, sum: &Gradient<f64>, out: &mut [f64]) {
        self.flatten_gradient(sum, out);
    }
}

/// Returns the number of leading rows whose mean is the embedding of a text.
fn count_pooled_rows(rows: usize, pooling: Pooling) -> usize {
    match pooling {
        Pooling::Mean => rows,
        Pooling::First => rows.min(1),
    }
}

/// Adds the pooled value of `rows` to the single row of `out`.
fn add_pooled(rows: &Panels<f32>, pooling: Pooling, out: &mut Panels<f32>) {
    let pooled_rows = count_pooled_rows(rows.rows(), pooling);
    let inverse_count = 1.0 / pooled_rows as f32;
    for panel in 0..rows.panel_count() {
        for row in 0..pooled_rows {
            let sums = out.lanes_mut(panel, 0).iter_mut();
            sums.zip(rows.lanes(panel, row)).for_each(|(sum, value)| *sum += inverse_count * value);
        }
    }
}

impl Pass {
    /// Turns the gradient with respect to the scaled embedding into that with respect to the pooled one. The component
    /// along the embedding vanishes, because scaling removes any change of length.
    fn undo_scaling(&mut self, norm: f32) {
        let width = self.mean.width();
        let (mut scaled, mut gradient) = (vec![0.0; width], vec![0.0; width]);
        self.mean.read_row(0, &mut scaled);
        self.mean_gradient.read_row(0, &mut gradient);
        let along = scaled.iter().zip(&gradient).map(|(y, g)| y * g).sum::<f32>() / (norm * norm);
        let factor = if self.unscaled_norm > 0.0 { norm / self.unscaled_norm } else { 0.0 };
        gradient.iter_mut().zip(&scaled).for_each(|(g, y)| *g = factor * (*g - along * y));
        self.mean_gradient.write_row(0, &gradient);
    }
}

/// Returns the tokens of a row, if it consists of at least one token of the vocabulary, followed only by padding.
pub(crate) fn read_text(row: &[f32], vocabulary_size: usize) -> Option<Vec<u32>> {
    let is_token = |v: &&f32| **v >= 0.0 && v.fract() == 0.0 && (**v as usize) < vocabulary_size;
    let tokens: Vec<u32> = row.iter().take_while(is_token).map(|token| *token as u32).collect();
    (!tokens.is_empty() && row[tokens.len()..].iter().all(|value| *value == PADDING))
        .then_some(tokens)
}

#[cfg(test)]
mod tests;
