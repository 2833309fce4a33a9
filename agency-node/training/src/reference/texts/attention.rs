//! Scaled dot-product attention (Vaswani et al. 2017) over one text, head by head.

use super::functions::{scale, softmax, softmax_backward};
use crate::reference::outer::accumulate;
use crate::reference::panels::{LANES, Panels};
use crate::reference::product::{Epilogue, product};

/// One head, with what its backward pass needs.
#[derive(Default)]
pub(super) struct Head {
    /// Queries (divided by the square root of the head's width), keys and values, `[tokens, width]` each.
    parts: [Panels<f32>; 3],
    /// Attention weights, `[tokens, tokens]`.
    weights: Panels<f32>,
    /// Buffers: the transpose of keys or values, the head's output, and gradients.
    transposed: Panels<f32>,
    output: Panels<f32>,
    score_gradients: Panels<f32>,
}

impl Head {
    /// Writes this head's output to its columns of `out`. `projections` holds the queries, keys and values of all
    /// heads.
    pub(super) fn forward(
        &mut self,
        number: usize,
        width: usize,
        projections: [&Panels<f32>; 3],
        out: &mut Panels<f32>,
    ) {
        let (first, tokens) = (number * width, out.rows());
        for (part, projections) in self.parts.iter_mut().zip(projections) {
            extract_columns(projections, first, width, part);
        }
        let [queries, keys, values] = &mut self.parts;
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
        number: usize,
        width: usize,
        gradient: &Panels<f32>,
        out: [&mut Panels<f32>; 3],
    ) {
        let (first, tokens) = (number * width, gradient.rows());
        let [queries, keys, values] = &self.parts;
        extract_columns(gradient, first, width, &mut self.output);
        let [query_gradients, key_gradients, value_gradients] = out;
        let sum = |weights: &Panels<f32>, with: &Panels<f32>, out: &mut Panels<f32>| {
            let mut all = Panels::new(tokens, width);
            accumulate(weights, with, tokens, &mut all);
            insert_columns(&all, first, out);
        };
        sum(&self.weights, &self.output, value_gradients);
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
        sum(&self.score_gradients, queries, key_gradients);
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

/// Copies all columns into those of `to`, starting at `first`.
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

/// Replaces `to` by the transpose.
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
            let all = 3 * width;
            let values: Vec<f32> = (1..=TOKENS * all).map(|v| v as f32).collect();
            let (mut projections, mut back) = (Panels::new(TOKENS, all), Panels::new(TOKENS, all));
            projections.fill(&values);
            let (mut head, mut transposed) = (Panels::default(), Panels::default());
            let (mut row, mut whole) = (vec![0.0; width], vec![0.0; all]);
            for number in 0..3 {
                extract_columns(&projections, number * width, width, &mut head);
                transpose(&head, &mut transposed);
                insert_columns(&head, number * width, &mut back);
                for (token, wanted) in values.chunks(all).enumerate() {
                    head.read_row(token, &mut row);
                    assert_eq!(row, wanted[number * width..][..width], "{width}");
                    let column = |at| transposed.lanes(token / LANES, at)[token % LANES];
                    assert!(row.iter().enumerate().all(|(at, value)| column(at) == *value));
                }
                for matrix in [&head, &transposed] {
                    let lanes = matrix.panels().flatten().flat_map(|lanes| lanes.0);
                    let nonzero_count = lanes.filter(|value| *value != 0.0).count();
                    assert_eq!(nonzero_count, TOKENS * width, "what fills registers up is zero");
                }
            }
            for (token, wanted) in values.chunks(all).enumerate() {
                back.read_row(token, &mut whole);
                assert_eq!(whole, wanted);
            }
        }
    }
}
