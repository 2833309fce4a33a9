//! The convolutional family, for images stored with one table column per pixel and channel. `shape` derives the block
//! dimensions; trainers implement the computation.

mod shape;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Family, Memory, TrainedBy};
use crate::data::{DataSpec, FeatureSpec};
use crate::family::layout::OutputLayer;
use crate::family::layout::{Initial, ParameterLayout};
use crate::serde_defaults::{is_number, number};
use crate::validation::{SpecError, require};

pub use shape::{CnnBlock, CnnShape, ImageShape};

/// Default number of images per microbatch.
const MICROBATCH: u32 = 64;

/// A convolutional network over images whose pixels are the features, row by row, with the channels of a pixel
/// adjacent. Each block consists of a convolution (stride 1, no padding), ReLU and max-pooling. One linear head follows
/// the last block (LeCun et al. 1998). Tensors are named and shaped as in PyTorch: `conv1.weight`
/// `[filters, channels, kernel, kernel]`, `conv1.bias`, ..., `fc.weight`, `fc.bias`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Cnn {
    /// Height, width and channels of an image; their product is the number of features.
    pub image: ImageShape,
    /// Number of filters (output channels), as a list with one entry per block.
    pub channels: Vec<u32>,
    /// Kernel size, the same in every block.
    pub kernel: u32,
    /// Size of the max-pooling window.
    #[serde(default = "number::<2>", skip_serializing_if = "is_number::<2>")]
    pub pool: u32,
    /// Images per microbatch on a CUDA device. It bounds memory use regardless of the batch size.
    #[serde(default = "number::<MICROBATCH>", skip_serializing_if = "is_number::<MICROBATCH>")]
    pub microbatch: u32,
}

impl Cnn {
    /// Returns the input and output dimensions of each block.
    ///
    /// # Errors
    /// As [`CnnShape::new`].
    pub fn shape(&self) -> Result<CnnShape, SpecError> {
        CnnShape::new(self.image, &self.channels, self.kernel, self.pool)
    }
}

impl Family for Cnn {
    fn name(&self) -> &'static str {
        "cnn"
    }

    fn validate(&self) -> Result<(), SpecError> {
        self.shape()?.check_memory(self.kernel, self.microbatch)
    }

    /// Checks that the features are exactly an image's pixel values.
    fn validate_for(&self, data: &DataSpec) -> Result<(), SpecError> {
        super::check_no_text(data, self.name(), "the pixels of images")?;
        for feature in &data.features {
            if let FeatureSpec::Category { column, .. } = feature {
                let problem = format!("{column} is categorical, but pixel columns must be numeric");
                return Err(SpecError::new("data.features", problem));
            }
        }
        let (expected, found) = (self.image.value_count(), data.input_width() as u64);
        let problem = format!(
            "an image with {} has {expected} values, but the features have {found}: list every pixel, row by row, \
             with the channels of a pixel adjacent",
            self.image.describe()
        );
        require(expected == found, "model.image", problem)
    }

    fn parameters(&self, _: u64, outputs: u64) -> Option<u64> {
        self.shape().ok()?.parameters(self.kernel, outputs)
    }

    /// The tensors are `convN.weight` `[filters, channels, kernel, kernel]` and `convN.bias` of each block, counted
    /// from 1, then `fc.weight` `[outputs, values]` and `fc.bias`. The inputs of `fc` are ordered by channel, then row,
    /// then column, as by `torch.flatten`. Initial values are PyTorch's: uniform between `-1 / sqrt(fan_in)` and
    /// `1 / sqrt(fan_in)`.
    fn layout(&self, _: usize, outputs: usize) -> ParameterLayout {
        let mut layout = ParameterLayout::empty();
        // Validation has already rejected inconsistent dimensions.
        let Ok(shape) = self.shape() else { return layout };
        let kernel_size = self.kernel as usize;
        for (number, block) in (1..).zip(&shape.blocks) {
            let (filters, inputs) = (block.filters as usize, block.inputs as usize);
            let fan_in = inputs * kernel_size * kernel_size;
            let weight = vec![filters, inputs, kernel_size, kernel_size];
            layout.push(format!("conv{number}.weight"), weight, fan_in, Initial::Uniform);
            layout.push(format!("conv{number}.bias"), vec![filters], fan_in, Initial::Uniform);
        }
        layout.push_linear("fc", shape.head_inputs as usize, outputs, Initial::Uniform);
        layout
    }

    fn output_layer(&self, data: &DataSpec) -> Option<OutputLayer> {
        OutputLayer::from_last_tensors(&self.layout(data.input_width(), data.output_width()))
    }

    fn trained_by(&self) -> TrainedBy<'_> {
        TrainedBy::Images(self)
    }

    /// Images are processed one at a time, except on a CUDA device, whose memory `CnnShape::check_memory` bounds.
    fn memory(&self, _: &DataSpec) -> Memory {
        Memory::from_microbatch(self.shape().map_or(0, |shape| shape.bytes_per_image(self.kernel)))
    }

    fn describe(&self, outputs: usize) -> String {
        let ImageShape { height, width, .. } = self.image;
        format!(
            "convolutional network of {} blocks for images of {height} x {width} pixels, with {outputs} \
             outputs",
            self.channels.len()
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec::LabelSpec;

    fn cnn(image: [u32; 3], channels: &[u32], kernel: u32) -> Cnn {
        let [height, width, depth] = image;
        let image = ImageShape { height, width, channels: depth };
        Cnn { image, channels: channels.to_vec(), kernel, pool: 2, microbatch: 8 }
    }

    #[test]
    fn names_and_shapes_are_those_of_pytorch() {
        let model = cnn([12, 11, 3], &[4, 5], 3);
        let layout = model.layout(396, 10);
        let tensors: Vec<_> =
            layout.tensors().iter().map(|t| (t.name.as_str(), t.shape.clone())).collect();
        let expected = [
            ("conv1.weight", vec![4, 3, 3, 3]),
            ("conv1.bias", vec![4]),
            ("conv2.weight", vec![5, 4, 3, 3]),
            ("conv2.bias", vec![5]),
            // The image shrinks with each convolution and pooling: 12 x 11, 10 x 9, 5 x 4, 3 x 2, 1 x 1.
            ("fc.weight", vec![10, 5]),
            ("fc.bias", vec![10]),
        ];
        assert_eq!(tensors, expected);
        assert_eq!(model.parameters(396, 10), Some(layout.total() as u64));
        let values = layout.initial_parameters(5);
        // `conv1.weight` has 4 * 27 = 108 values and a fan-in of 3 * 3 * 3 = 27.
        assert!(values[..108].iter().all(|v| v.abs() <= 1.0 / 27f32.sqrt() + 1e-6));
        assert_eq!(values, layout.initial_parameters(5));
        assert_ne!(values, layout.initial_parameters(6));
    }

    #[test]
    fn invalid_dimensions_give_no_layout_or_parameter_count() {
        let model = cnn([4, 4, 1], &[2], 5);
        assert_eq!(model.parameters(16, 2), None);
        assert_eq!(model.layout(16, 2).total(), 0);
    }

    #[test]
    fn features_must_be_exactly_the_pixels() {
        let digits = cnn([28, 28, 1], &[4], 3);
        let block = |count| FeatureSpec::Block { prefix: "p".into(), count, min: 0.0, max: 255.0 };
        let data = |features| DataSpec::new(LabelSpec::binary("y", "1", "0"), features);
        assert!(digits.validate_for(&data(vec![block(784)])).is_ok());
        let error = digits.validate_for(&data(vec![block(196)])).unwrap_err();
        assert_eq!(error.field, "model.image");
        assert!(error.problem.contains("784 values, but the features have 196"), "{error}");
        let colour = FeatureSpec::Category { column: "colour".into(), values: vec!["red".into()] };
        let error = digits.validate_for(&data(vec![block(783), colour])).unwrap_err();
        assert!(error.to_string().contains("colour is categorical"), "{error}");
    }
}
