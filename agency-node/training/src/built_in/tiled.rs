//! The layers of a large network, read from the flat parameters one tile at a time.
//!
//! A [`Network`](super::network::Network) holds two copies of the weights in the layout of the SIMD kernels. This module
//! instead converts each tile when it is multiplied, once per microbatch. The results are bit-identical.

use std::ops::Range;

use super::network::Layers;
use super::panels::{LANES, Panels};
use super::product::{BlockOrigin, Epilogue, block_product};
use crate::numerics::mlp::{LinearShape, MlpShape};
use crate::numerics::target::Target;

/// The number of parameters above which a network's gradients are computed in tiles. The copies of a smaller network
/// take at most 32 MiB, and save the repeated conversion.
pub(super) const MAX_COPIED_PARAMETERS: usize = 1 << 22;

/// Number of rows and of columns in a tile, which then fits the L2 cache.
const SIDE: usize = 16 * LANES;

/// A network whose weights stay in the flat parameters.
pub(super) struct TiledNetwork<'a> {
    pub(super) shape: &'a MlpShape,
    pub(super) target: &'a Target,
    pub(super) parameters: &'a [f32],
}

impl TiledNetwork<'_> {
    /// Calls `multiply` with each tile of a layer's weights in row-major order: the tile's values, row major, its
    /// outputs and its inputs.
    fn for_each_tile(
        &self,
        layer: &LinearShape,
        mut multiply: impl FnMut(&[f32], &Range<usize>, &Range<usize>),
    ) {
        let ranges = |len: usize| (0..len).step_by(SIDE).map(move |at| at..len.min(at + SIDE));
        let (weight, mut values) = (&self.parameters[layer.weight.clone()], Vec::new());
        for outputs in ranges(layer.outputs) {
            for inputs in ranges(layer.inputs) {
                values.clear();
                for output in outputs.clone() {
                    values.extend_from_slice(&weight[output * layer.inputs..][inputs.clone()]);
                }
                multiply(&values, &outputs, &inputs);
            }
        }
    }
}

impl Layers for TiledNetwork<'_> {
    fn target(&self) -> &Target {
        self.target
    }

    fn forward(
        &self,
        index: usize,
        inputs: &Panels<f32>,
        epilogue: Epilogue<'_>,
        rows: usize,
        out: &mut Panels<f32>,
    ) {
        let layer = &self.shape.layers()[index];
        let (mut tile, mut bias) = (Panels::default(), Panels::new(1, layer.outputs));
        bias.fill(&self.parameters[layer.bias.clone()]);
        self.for_each_tile(layer, |values, columns, inner| {
            tile.resize(inner.len(), columns.len());
            tile.fill_transposed(values);
            let origin = BlockOrigin { row: inner.start, column: columns.start };
            let epilogue = if inner.end == layer.inputs { epilogue } else { Epilogue::Identity };
            block_product(inputs, (&tile, origin), Some(&bias), epilogue, rows, out);
        });
    }

    fn backward(
        &self,
        index: usize,
        gradients: &Panels<f32>,
        epilogue: Epilogue<'_>,
        rows: usize,
        out: &mut Panels<f32>,
    ) {
        let (layer, mut tile) = (&self.shape.layers()[index], Panels::default());
        self.for_each_tile(layer, |values, inner, columns| {
            tile.resize(inner.len(), columns.len());
            tile.fill(values);
            let origin = BlockOrigin { row: inner.start, column: columns.start };
            let epilogue = if inner.end == layer.outputs { epilogue } else { Epilogue::Identity };
            block_product(gradients, (&tile, origin), None, epilogue, rows, out);
        });
    }
}

#[cfg(test)]
mod tests {
    use tributary_job::ParameterLayout;
    use tributary_job::family::{Mlp, ModelSpec};

    use super::*;
    use crate::batch::Rows;
    use crate::built_in::network::Network;
    use crate::built_in::pass::Pass;

    #[test]
    fn tiles_give_the_same_bits_as_copied_weights() {
        // The widths are below, at and above one tile, and end inside a panel.
        let (inputs, outputs, rows) = (SIDE + 5, 3, 19);
        let hidden = [2 * SIDE + 17, SIDE + 1, SIDE, 7].map(|width| width as u32).to_vec();
        let model = ModelSpec::Mlp(Mlp { hidden });
        let (shape, target) = (MlpShape::new(&model, inputs, outputs), Target::classes(outputs));
        let mut parameters =
            ParameterLayout::from_model(&model, inputs, outputs).initial_parameters(3);
        for layer in shape.layers() {
            layer.bias.clone().for_each(|i| parameters[i] = 0.1 * (i as f32).sin());
        }
        let values: Vec<f32> = (0..rows * inputs).map(|i| (i as f32 * 0.37).sin() * 2.0).collect();
        let labels: Vec<f32> = (0..rows).map(|i| (i % outputs) as f32).collect();
        let bits = |network: &dyn Layers| {
            let mut pass = Pass::new(&shape, rows);
            // The second pass starts from used buffers.
            for _ in 0..2 {
                pass.gradients(network, Rows::new(&values, inputs).unwrap(), &labels);
            }
            let mut bits = Vec::new();
            for matrix in pass.layers.iter().flat_map(|layer| [&layer.inputs, &layer.gradients]) {
                let lanes: Vec<f32> = matrix.panels().flatten().flat_map(|lanes| lanes.0).collect();
                assert!(lanes.iter().any(|value| *value != 0.0));
                bits.extend(lanes.into_iter().map(f32::to_bits));
            }
            bits
        };
        let tiled = TiledNetwork { shape: &shape, target: &target, parameters: &parameters };
        assert!(bits(&tiled) == bits(&Network::new(&shape, &target, &parameters, true)));
    }
}
