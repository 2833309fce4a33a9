//! The forward and the backward pass of one text through a block.

use super::attention::Head;
use super::base::Block;
use super::functions::{Normed, gelu, multiply};
use super::weights::Adapters;
use crate::reference::panels::Panels;
use crate::reference::product::{After, product};

/// Indices into [`MAPS`](super::base::MAPS).
const QUERY: usize = 0;
const KEY: usize = 1;
const VALUE: usize = 2;
const OUTPUT: usize = 3;
const UP: usize = 4;
const DOWN: usize = 5;

/// Activations of a text in a block, and gradients with respect to them; all `[tokens, ..]`.
#[derive(Default)]
pub(super) struct BlockPass {
    /// The block's input and output.
    pub(super) read: Panels<f32>,
    pub(super) given: Panels<f32>,
    /// Queries, keys and values; after the backward pass the gradients with respect to them.
    parts: [Panels<f32>; 3],
    heads: Vec<Head>,
    /// Inputs of the linear layers after attention.
    attended: Panels<f32>,
    middle: Panels<f32>,
    hidden: Panels<f32>,
    /// Each adapter's low-rank activations, between A and B.
    inner: [Panels<f32>; 6],
    /// Derivatives of GELU.
    slopes: Panels<f32>,
    norms: [Normed; 2],
    /// Gradients with respect to `hidden`, `middle` and `attended`.
    by_hidden: Panels<f32>,
    by_middle: Panels<f32>,
    by_attended: Panels<f32>,
}

impl BlockPass {
    /// Computes [`Self::given`] from [`Self::read`].
    pub(super) fn forward(&mut self, block: &Block, heads: usize, adapters: &Adapters) {
        let (tokens, width) = (self.read.rows(), self.read.width());
        let mut map = |number: usize, read: &Panels<f32>, out: &mut Panels<f32>| {
            let linear = &block.maps[number];
            out.fit(tokens, linear.forward.width());
            product(read, &linear.forward, Some(&linear.bias), After::Nothing, tokens, out);
            if let Some(adapter) = &adapters[number] {
                adapter.forward(read, &mut self.inner[number], out);
            }
        };
        for (number, part) in [QUERY, KEY, VALUE].into_iter().zip(&mut self.parts) {
            map(number, &self.read, part);
        }
        self.attended.fit(tokens, width);
        self.heads.resize_with(heads, Head::default);
        let [queries, keys, values] = &self.parts;
        for (number, head) in self.heads.iter_mut().enumerate() {
            head.forward(number, width / heads, [queries, keys, values], &mut self.attended);
        }
        let ([first, second], [before, after]) = (&block.norms, &mut self.norms);
        map(OUTPUT, &self.attended, &mut self.middle);
        self.middle.add_scaled(&self.read, 1.0);
        first.forward(&mut self.middle, before);
        map(UP, &self.middle, &mut self.hidden);
        self.slopes.fit(tokens, self.hidden.width());
        gelu(&mut self.hidden, &mut self.slopes);
        map(DOWN, &self.hidden, &mut self.given);
        self.given.add_scaled(&self.middle, 1.0);
        second.forward(&mut self.given, after);
    }

    /// Adds the gradients with respect to the adapters to `out`. `gradient` is the one with respect to [`Self::given`]; with
    /// `further` it is replaced by the one with respect to [`Self::read`]. Comes after [`Self::forward`].
    pub(super) fn backward(
        &mut self,
        block: &Block,
        adapters: &Adapters,
        gradient: &mut Panels<f32>,
        further: bool,
        out: &mut [Panels<f32>],
    ) {
        // Backpropagates through one linear layer and its adapter. The input gradient is computed only on request.
        let mut back = |number: usize,
                        [read, slopes]: [&Panels<f32>; 2],
                        mut by_read: Option<&mut Panels<f32>>| {
            if let Some(by_read) = &mut by_read {
                let weight = &block.maps[number].backward;
                by_read.fit(slopes.rows(), weight.width());
                product(slopes, weight, None, After::Nothing, slopes.rows(), by_read);
            }
            if let Some(adapter) = &adapters[number] {
                adapter.backward([read, &self.inner[number], slopes], by_read, out);
            }
        };
        let ([first, second], [before, after]) = (&block.norms, &self.norms);
        second.backward(after, gradient);
        back(DOWN, [&self.hidden, gradient], Some(&mut self.by_hidden));
        multiply(&mut self.by_hidden, &self.slopes);
        back(UP, [&self.middle, &self.by_hidden], Some(&mut self.by_middle));
        self.by_middle.add_scaled(gradient, 1.0);
        first.backward(before, &mut self.by_middle);
        back(OUTPUT, [&self.attended, &self.by_middle], Some(&mut self.by_attended));
        // The heads hold their own copies, so these buffers can receive the gradients.
        let [queries, keys, values] = &mut self.parts;
        let heads = self.heads.len().max(1);
        for (number, head) in self.heads.iter_mut().enumerate() {
            let width = self.by_attended.width() / heads;
            let parts = [&mut *queries, &mut *keys, &mut *values];
            head.backward(number, width, &self.by_attended, parts);
        }
        if further {
            gradient.copy_from(&self.by_middle);
        }
        for (number, part) in [QUERY, KEY, VALUE].into_iter().zip(&self.parts) {
            back(number, [&self.read, part], further.then_some(&mut self.by_attended));
            if further {
                gradient.add_scaled(&self.by_attended, 1.0);
            }
        }
    }
}
