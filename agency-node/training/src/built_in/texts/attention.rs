//! Scaled dot-product attention (Vaswani et al. 2017) over one text, head by head.

use super::functions::{scale, softmax, softmax_backward};
use crate::built_in::outer::accumulate;
use crate::built_in::panels::{LANES, Panels};
use crate::built_in::product::{Epilogue, product};

/// The activations of one attention head, which are kept for its backward pass.
#[derive(Default)]
pub(super) struct Head {
    /// Queries (divided by the square root of the head's width), keys and values, `[tokens, width]` each.
    qkv: [Panels<f32>; 3],
    /// Attention weights, `[tokens, tokens]`.
    weights: Panels<f32>,
    /// Scratch buffers for the transposed keys or values (`transposed`), the head's output or, in the backward pass,
    /// the gradients of its output and then of its queries (`output`), and the gradients of the attention scores
    /// (`score_gradients`).
    transposed: Panels<f32>,
    output: Panels<f32>,
    score_gradients: Panels<f32>,
}

impl Head {
    /// Writes this head's output to its columns of `out`. `projections` holds the queries, keys and values of all
    /// heads.
    pub(super) fn forward(
        &mut self,
        head_index: usize,
        width: usize,
        projections: [&Panels<f32>; 3],
        out: &mut Panels<f32>,
    ) {
        let (first, tokens) = (head_index * width, out.rows());
        for (part, projections) in self.qkv.iter_mut().zip(projections) {
            extract_columns(projections, first, width, part);
        }
        let [queries, keys, values] = &mut self.qkv;
        scale(queries, 1.0 / (width as f32).sqrt());
        transpose(keys, &mut self.transposed);
        self.weights.resize(tokens, tokens);
        product(queries, &self.transposed, None, Epilogue::Identity, tokens, &mut self.weights);
        softmax(&mut self.weights);
        self.output.resize(tokens, width);
        product(&self.weights, values, None, Epilogue::Identity, tokens, &mut self.output);
        insert_columns(&self.output, first, out);
    }

    /// Backpropagates this head's columns of `gradient` to its columns of the query, key and value gradients.
    pub(super) fn backward(
        &mut self,
        head_index: usize,
        width: usize,
        gradient: &Panels<f32>,
        out: [&mut Panels<f32>; 3],
    ) {
        let (first, tokens) = (head_index * width, gradient.rows());
        let [queries, keys, values] = &self.qkv;
        extract_columns(gradient, first, width, &mut self.output);
        let [query_gradients, key_gradients, value_gradients] = out;
        // Writes `transpose(weights) * right` to this head's columns of `out`.
        let insert_product = |weights: &Panels<f32>, right: &Panels<f32>, out: &mut Panels<f32>| {
            let mut products = Panels::new(tokens, width);
            accumulate(weights, right, tokens, &mut products);
            insert_columns(&products, first, out);
        };
        insert_product(&self.weights, &self.output, value_gradients);
        transpose(values, &mut self.transposed);
        self.score_gradients.resize(tokens, tokens);
        product(
            &self.output,
            &self.transposed,
            None,
            Epilogue::Identity,
            tokens,
            &mut self.score_gradients,
        );
        softmax_backward(&self.weights, &mut self.score_gradients);
        insert_product(&self.score_gradients, queries, key_gradients);
        product(&self.score_gradients, keys, None, Epilogue::Identity, tokens, &mut self.output);
        scale(&mut self.output, 1.0 / (width as f32).sqrt());
        insert_columns(&self.output, first, query_gradients);
    }
}

/// Copies `width` columns of `from`, starting at `first`.
fn extract_columns(from: &Panels<f32>, first: usize, width: usize, to: &mut Panels<f32>) {
    to.resize(from.rows(), width);
    for panel in 0..to.panel_count() {
        let (start, count) = (first + panel * LANES, LANES.min(width - panel * LANES));
        for row in 0..from.rows() {
            let out = to.lanes_mut(panel, row);
            if start % LANES == 0 && count == LANES {
                *out = *from.lanes(start / LANES, row);
                continue;
            }
            for (column, out) in (start..).zip(&mut out[..count]) {
                *out = from.lanes(column / LANES, row)[column % LANES];
            }
        }
    }
}

/// Copies all columns of `from` into `to`, starting at column `first` of `to`.
fn insert_columns(from: &Panels<f32>, first: usize, to: &mut Panels<f32>) {
    for panel in 0..from.panel_count() {
        let (start, count) = (first + panel * LANES, LANES.min(from.width() - panel * LANES));
        for row in 0..from.rows() {
            let values = from.lanes(panel, row);
            if start % LANES == 0 && count == LANES {
                *to.lanes_mut(start / LANES, row) = *values;
                continue;
            }
            for (column, value) in (start..).zip(&values[..count]) {
                to.lanes_mut(column / LANES, row)[column % LANES] = *value;
            }
        }
    }
}

/// Replaces `to` with the transpose of `from`.
fn transpose(from: &Panels<f32>, to: &mut Panels<f32>) {
    to.resize(from.width(), from.rows());
    for panel in 0..from.panel_count() {
        let count = LANES.min(from.width() - panel * LANES);
        for row in 0..from.rows() {
            let values = from.lanes(panel, row);
            for (column, value) in (panel * LANES..).zip(&values[..count]) {
                to.lanes_mut(row / LANES, column)[row % LANES] = *value;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn head_columns_round_trip_for_any_head_width() {
        const TOKENS: usize = 18;
        for width in [1, 4, 15, 16, 17, 20, 26, 32, 40] {
            let total_width = 3 * width;
            let values: Vec<f32> = (1..=TOKENS * total_width).map(|v| v as f32).collect();
            let (mut projections, mut reassembled) =
                (Panels::new(TOKENS, total_width), Panels::new(TOKENS, total_width));
            projections.fill(&values);
            let (mut head, mut transposed) = (Panels::default(), Panels::default());
            let (mut row, mut full_row) = (vec![0.0; width], vec![0.0; total_width]);
            for head_index in 0..3 {
                extract_columns(&projections, head_index * width, width, &mut head);
                transpose(&head, &mut transposed);
                insert_columns(&head, head_index * width, &mut reassembled);
                for (token, expected) in values.chunks(total_width).enumerate() {
                    head.read_row(token, &mut row);
                    assert_eq!(row, expected[head_index * width..][..width], "{width}");
                    let column = |at| transposed.lanes(token / LANES, at)[token % LANES];
                    assert!(row.iter().enumerate().all(|(at, value)| column(at) == *value));
                }
                for matrix in [&head, &transposed] {
                    let lanes = matrix.panels().flatten().flat_map(|lanes| lanes.0);
                    let nonzero_count = lanes.filter(|value| *value != 0.0).count();
                    assert_eq!(nonzero_count, TOKENS * width, "padding lanes must be zero");
                }
            }
            for (token, expected) in values.chunks(total_width).enumerate() {
                reassembled.read_row(token, &mut full_row);
                assert_eq!(full_row, expected);
            }
        }
    }
}
