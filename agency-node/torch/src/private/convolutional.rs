//! The network of the `cnn` family: blocks of a convolution, ReLU and max-pooling, then one
//! linear head.
//!
//! The inputs are two tensors: the flattened images and their labels. This module is independent of clipping and files.

use tch::Tensor;
use tributary_job::spec::CnnShape;

use super::nn::{Linear, label_loss};
use super::ops::conv::Geometry;
use super::{Init, Network, ParameterId, Parameters, PerSampleError, Tape, expect_inputs};

/// Stride 1 without padding, so filters cover only real pixels.
const GEOMETRY: Geometry = Geometry { stride: 1, padding: 0 };

/// Dimensions of the images and layers.
#[derive(Debug, Clone, Copy)]
pub struct ConvolutionalOptions {
    /// Height, width and channels of an image.
    pub image: [i64; 3],
    /// Side length of the square convolution kernels.
    pub kernel: i64,
    /// Side length of the square pooling window.
    pub pool: i64,
    /// Number of logits.
    pub outputs: i64,
}

/// A convolutional image classifier.
#[derive(Debug)]
pub struct Convolutional {
    /// The weight and bias of each block's convolution.
    convolutions: Vec<(ParameterId, ParameterId)>,
    head: Linear,
    options: ConvolutionalOptions,
}

impl Convolutional {
    /// Builds the network, and adds its tensors to `parameters`: `convN.weight` and `convN.bias` for each block `N`,
    /// counted from 1, then `fc.weight` and `fc.bias`.
    ///
    /// # Errors
    /// Duplicate parameter names, or a failure of libtorch.
    pub fn new(
        parameters: &mut Parameters,
        shape: &CnnShape,
        options: ConvolutionalOptions,
    ) -> Result<Self, PerSampleError> {
        let side = options.kernel;
        let mut convolutions = Vec::with_capacity(shape.blocks.len());
        for (number, block) in (1..).zip(&shape.blocks) {
            let (inputs, filters) = (block.inputs as i64, block.filters as i64);
            let init = Init::Uniform(1.0 / ((inputs * side * side) as f64).sqrt());
            let size = [filters, inputs, side, side];
            let weight = parameters.add(&format!("conv{number}.weight"), &size, init)?;
            let bias = parameters.add(&format!("conv{number}.bias"), &[filters], init)?;
            convolutions.push((weight, bias));
        }
        let inputs = shape.head_inputs as i64;
        let head = Linear::new(parameters, "fc", inputs, options.outputs, true)?;
        Ok(Self { convolutions, head, options })
    }

    /// Maps flattened images `[B, height * width * channels]`, row major with interleaved channels, to logits
    /// `[B, outputs]`.
    ///
    /// # Errors
    /// Rows whose length differs from `height * width * channels`, or a failure of libtorch.
    pub fn logits(&self, tape: &mut Tape<'_>, rows: &Tensor) -> Result<Tensor, PerSampleError> {
        let ConvolutionalOptions { image: [height, width, channels], pool, .. } = self.options;
        let value = rows.f_view([-1, height, width, channels])?;
        let mut value = value.f_permute([0, 3, 1, 2])?.f_contiguous()?;
        for &(weight, bias) in &self.convolutions {
            value = tape.conv2d(&value, weight, Some(bias), GEOMETRY)?.f_relu()?;
            value = value.f_max_pool2d([pool; 2], [pool; 2], [0, 0], [1, 1], false)?;
        }
        self.head.forward(tape, &value.f_flatten(1, -1)?)
    }
}

impl Network for Convolutional {
    /// Inputs are rows `[B, pixels]` and labels `[B]` (i64, -100 for ignored rows).
    fn losses(&self, tape: &mut Tape<'_>, inputs: &[Tensor]) -> Result<Tensor, PerSampleError> {
        let [rows, labels] = expect_inputs(inputs)?;
        label_loss(&self.logits(tape, rows)?, labels)
    }
}
