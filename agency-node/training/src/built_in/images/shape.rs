//! The dimensions of a convolutional network and its layout in the flat parameter vector.
//!
//! Images are channels-last here, as they are in a dataset's feature rows. The flat parameter vector has PyTorch's
//! channels-first order.

use std::ops::Range;

use tributary_job::family::{Cnn, Family as _};

use crate::trainer::TrainerError;

/// A linear map at each position of an image.
pub(super) struct LinearMap {
    /// Number of inputs per position.
    pub(super) inputs: usize,
    /// Number of outputs per position.
    pub(super) outputs: usize,
    /// The index ranges of the weights and the bias in the flat parameter vector.
    weight: Range<usize>,
    bias: Range<usize>,
    /// For each input in channels-last order, its channels-first index within a filter of the flat vector.
    order: Vec<usize>,
}

/// A convolution followed by max-pooling.
pub(super) struct Block {
    pub(super) map: LinearMap,
    /// Width of this block's input in pixels.
    pub(super) width: usize,
    pub(super) channels: usize,
    pub(super) kernel: usize,
    /// Height and width after the convolution.
    pub(super) convolved: [usize; 2],
    pub(super) pool: usize,
    /// Height and width after pooling.
    pub(super) pooled: [usize; 2],
}

/// The dimensions of the whole network.
pub(super) struct Shape {
    pub(super) blocks: Vec<Block>,
    pub(super) head: LinearMap,
    /// Number of parameters.
    pub(super) dimension: usize,
    /// Number of values per input image, over all pixels and channels.
    pub(super) inputs: usize,
}

impl Shape {
    pub(super) fn new(model: &Cnn, inputs: usize, outputs: usize) -> Result<Self, TrainerError> {
        let size = |value: u64| usize::try_from(value).unwrap_or(usize::MAX);
        let expected = size(model.image.value_count());
        if expected != inputs {
            return Err(TrainerError::FeatureWidth { expected, found: inputs });
        }
        let model_error = |message| TrainerError::Backend { trainer: super::NAME, message };
        let shape = model.shape().map_err(|error| model_error(error.to_string()))?;
        let layout = model.layout(inputs, outputs);
        let pairs: Vec<_> = layout.tensors().chunks_exact(2).collect();
        let tensor_ranges = |layer_index: usize| {
            let [weight, bias] = pairs.get(layer_index).copied()? else { return None };
            let flat_range = |tensor: &tributary_job::model::layout::TensorSpec| {
                tensor.offset..tensor.offset + tensor.len()
            };
            Some((flat_range(weight), flat_range(bias)))
        };
        let missing =
            || model_error("the job's parameter layout does not match the network".to_owned());
        let (kernel, pool) = (model.kernel as usize, model.pool as usize);
        let mut width = model.image.width as usize;
        let mut blocks = Vec::new();
        for (layer_index, block) in shape.blocks.iter().enumerate() {
            let (weight, bias) = tensor_ranges(layer_index).ok_or_else(missing)?;
            let channels = size(block.inputs);
            // A patch has the layout `[row, column, channel]`, so the channel varies fastest.
            let order = |input_index: usize| {
                input_index % channels * kernel * kernel + input_index / channels
            };
            let inputs = channels * kernel * kernel;
            let order = (0..inputs).map(order).collect();
            let map = LinearMap { inputs, outputs: size(block.filters), weight, bias, order };
            let (convolved, pooled) = (block.convolved.map(size), block.pooled.map(size));
            blocks.push(Block { map, width, channels, kernel, convolved, pool, pooled });
            width = pooled[1];
        }
        let (weight, bias) = tensor_ranges(blocks.len()).ok_or_else(missing)?;
        let (values, filters) =
            (size(shape.head_inputs), blocks.last().map_or(1, |block| block.map.outputs));
        let pixels = values / filters.max(1);
        let order = (0..values)
            .map(|input_index| input_index % filters * pixels + input_index / filters)
            .collect();
        let head = LinearMap { inputs: values, outputs, weight, bias, order };
        Ok(Self { blocks, head, dimension: layout.total(), inputs })
    }

    /// Returns the convolutions and then the head.
    pub(super) fn layers(&self) -> impl Iterator<Item = &LinearMap> {
        self.blocks.iter().map(|block| &block.map).chain([&self.head])
    }
}

impl Block {
    /// Returns the number of the convolution's output positions.
    pub(super) fn positions(&self) -> usize {
        self.convolved[0] * self.convolved[1]
    }

    /// Returns the number of values after pooling.
    pub(super) fn pooled_len(&self) -> usize {
        self.pooled[0] * self.pooled[1] * self.map.outputs
    }
}

impl LinearMap {
    /// Reads the filters into `ordered` as channels-last `[outputs, inputs]`, and returns the bias.
    pub(super) fn read<'a>(&self, flat: &'a [f32], ordered: &mut Vec<f32>) -> &'a [f32] {
        ordered.clear();
        for filter in flat[self.weight.clone()].chunks_exact(self.inputs) {
            ordered.extend(self.order.iter().map(|index| filter[*index]));
        }
        &flat[self.bias.clone()]
    }

    /// Writes channels-last filters, `[outputs, inputs]`, and a bias to the flat vector.
    pub(super) fn write<T: Copy>(&self, ordered: &[T], bias: &[T], flat: &mut [T]) {
        let filters = flat[self.weight.clone()].chunks_exact_mut(self.inputs);
        for (filter, ordered) in filters.zip(ordered.chunks_exact(self.inputs)) {
            for (index, value) in self.order.iter().zip(ordered) {
                filter[*index] = *value;
            }
        }
        flat[self.bias.clone()].copy_from_slice(bias);
    }
}
