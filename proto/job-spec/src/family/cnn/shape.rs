//! Shape inference and size limits for convolutional networks. This module is independent of tensors and trainers.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::data::{FeatureSpec, MAX_INPUTS};
use crate::family::check_bounded;
use crate::serde_defaults::{is_number, number};
use crate::validation::{SpecError, require};

/// Maximum number of blocks.
const MAX_BLOCKS: usize = 6;

/// Maximum values per microbatch in one block: half a gigabyte in f64.
const MAX_MICROBATCH_VALUES: u64 = 1 << 26;

/// Height, width and channels of an image.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ImageShape {
    /// Rows of pixels.
    pub height: u32,
    /// Pixels in a row.
    pub width: u32,
    /// Channels per pixel: 1 for greyscale, 3 for RGB.
    #[serde(default = "number::<1>", skip_serializing_if = "is_number::<1>")]
    pub channels: u32,
}

/// The validated dimensions of a network's blocks and head.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CnnShape {
    /// The blocks, first to last, at least one.
    pub blocks: Vec<CnnBlock>,
    /// Input width of the linear output layer: filters times pixels after the last block.
    pub head_inputs: u64,
}

/// One block: a convolution of stride 1 without padding, ReLU, and max-pooling.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CnnBlock {
    /// Input channels.
    pub inputs: u64,
    /// Output channels.
    pub filters: u64,
    /// Height and width after the convolution.
    pub convolved: [u64; 2],
    /// Height and width after pooling.
    pub pooled: [u64; 2],
}

impl ImageShape {
    /// Returns the size of the pictures that arrays of this shape can be.
    #[must_use]
    pub fn of_array(shape: &[u32]) -> Option<Self> {
        let &[channels @ (1 | 3), height, width] = shape else { return None };
        Some(Self { height, width, channels })
    }

    /// Like [`Self::of_array`], for a feature.
    #[must_use]
    pub fn of_feature(feature: &FeatureSpec) -> Option<Self> {
        let FeatureSpec::Array { shape, .. } = feature else { return None };
        Self::of_array(shape)
    }

    /// Returns the number of values in an image.
    pub fn value_count(self) -> u64 {
        u64::from(self.height)
            .saturating_mul(u64::from(self.width))
            .saturating_mul(u64::from(self.channels))
    }

    fn validate(self) -> Result<(), SpecError> {
        check_bounded("model.image.height", self.height, 1024)?;
        check_bounded("model.image.width", self.width, 1024)?;
        check_bounded("model.image.channels", self.channels, 64)?;
        let problem =
            format!("an image has {} values; the maximum is {MAX_INPUTS}", self.value_count());
        require(self.value_count() <= MAX_INPUTS as u64, "model.image", problem)
    }

    /// Describes the shape for error messages.
    pub(super) fn describe(self) -> String {
        format!("{} x {} pixels of {} channel(s)", self.height, self.width, self.channels)
    }
}

impl CnnShape {
    /// Derives the dimensions from the image shape, the filters per block, and the square kernel and pooling sizes.
    ///
    /// # Errors
    /// Fails if a size is out of range or the image becomes too small for a block. The error names the field and the
    /// block.
    pub fn new(
        image: ImageShape,
        channels: &[u32],
        kernel: u32,
        pool: u32,
    ) -> Result<Self, SpecError> {
        image.validate()?;
        check_bounded("model.kernel", kernel, 31)?;
        check_bounded("model.pool", pool, 16)?;
        let problem =
            format!("has {} blocks; the number must be between 1 and {MAX_BLOCKS}", channels.len());
        require((1..=MAX_BLOCKS).contains(&channels.len()), "model.channels", problem)?;
        let (kernel, pool) = (u64::from(kernel), u64::from(pool));
        let (mut inputs, mut input_size) =
            (u64::from(image.channels), [u64::from(image.height), u64::from(image.width)]);
        let mut blocks = Vec::with_capacity(channels.len());
        for (number, filters) in (1..).zip(channels) {
            check_bounded("model.channels", *filters, 4096)?;
            let [height, width] = input_size;
            if kernel > height.min(width) {
                let problem = format!(
                    "a kernel of {kernel} x {kernel} does not fit into the {height} x {width} pixels \
                     that block {number} reads: use a smaller kernel, or leave out blocks"
                );
                return Err(SpecError::new("model.kernel", problem));
            }
            let convolved = input_size.map(|side| side - kernel + 1);
            let pooled = convolved.map(|side| side / pool);
            if pooled.contains(&0) {
                let [height, width] = convolved;
                let problem = format!(
                    "a pooling window of {pool} x {pool} is larger than the {height} x {width} pixels of block \
                     {number}: use a smaller window, or leave out blocks"
                );
                return Err(SpecError::new("model.pool", problem));
            }
            let filters = u64::from(*filters);
            blocks.push(CnnBlock { inputs, filters, convolved, pooled });
            (inputs, input_size) = (filters, pooled);
        }
        Ok(Self { blocks, head_inputs: inputs * input_size[0] * input_size[1] })
    }

    /// Counts the parameters, including an output layer of `outputs` logits. Returns `None` on overflow.
    pub(super) fn parameters(&self, kernel: u32, outputs: u64) -> Option<u64> {
        let mut total = self.head_inputs.checked_add(1)?.checked_mul(outputs)?;
        for block in &self.blocks {
            let block_parameters = (block.patch_len(kernel) + 1).checked_mul(block.filters)?;
            total = total.checked_add(block_parameters)?;
        }
        Some(total)
    }

    /// Returns the bytes of working memory that one thread of the pure Rust trainer needs for one image: each block's
    /// patches and outputs, and six values per pooled output. Matrix rows are padded to a multiple of 16 values.
    pub fn bytes_per_image(&self, kernel: u32) -> u64 {
        let padded = |numbers: u64| numbers.next_multiple_of(16);
        let block = |block: &CnnBlock| {
            let (filters, [height, width]) = (padded(block.filters), block.pooled);
            block.positions() * (padded(block.patch_len(kernel)) + filters)
                + 6 * height * width * filters
        };
        4 * self.blocks.iter().map(block).sum::<u64>()
    }

    /// Checks a microbatch's size before anything is allocated.
    pub(super) fn check_memory(&self, kernel: u32, microbatch: u32) -> Result<(), SpecError> {
        check_bounded("model.microbatch", microbatch, 256)?;
        for (number, block) in (1..).zip(&self.blocks) {
            let patch = block.patch_len(kernel);
            // The larger of the unfolded patches and the per-image filter gradient.
            let values = patch.saturating_mul(block.positions().max(block.filters));
            if values.saturating_mul(u64::from(microbatch)) > MAX_MICROBATCH_VALUES {
                let problem = format!(
                    "{microbatch} images take {values} values each at block {number}, more than \
                     {MAX_MICROBATCH_VALUES} in total: use a smaller microbatch"
                );
                return Err(SpecError::new("model.microbatch", problem));
            }
        }
        Ok(())
    }
}

impl CnnBlock {
    /// Returns the number of output positions of the convolution.
    pub fn positions(&self) -> u64 {
        self.convolved[0] * self.convolved[1]
    }

    /// Returns the number of input values per output position.
    pub fn patch_len(&self, kernel: u32) -> u64 {
        self.inputs * u64::from(kernel) * u64::from(kernel)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DIGIT: ImageShape = ImageShape { height: 28, width: 28, channels: 1 };

    #[test]
    fn digit_network_has_the_expected_shapes_and_parameters() {
        let shape = CnnShape::new(DIGIT, &[8, 16], 5, 2).unwrap();
        let sides: Vec<_> = shape.blocks.iter().map(|b| (b.convolved, b.pooled)).collect();
        assert_eq!(sides, [([24, 24], [12, 12]), ([8, 8], [4, 4])]);
        assert_eq!(shape.head_inputs, 16 * 4 * 4);
        let expected = 8 * (25 + 1) + 16 * (8 * 25 + 1) + 10 * (256 + 1);
        assert_eq!(shape.parameters(5, 10), Some(expected));
        assert!(shape.check_memory(5, 64).is_ok());
    }

    /// A 1 x 1 kernel has tiny patches but can have a large output.
    #[test]
    fn memory_estimate_includes_convolution_outputs() {
        let image = ImageShape { height: 300, width: 300, channels: 1 };
        let shape = CnnShape::new(image, &[4096], 1, 16).unwrap();
        assert!(shape.check_memory(1, 1).is_ok());
        assert!(shape.bytes_per_image(1) > 4 * 300 * 300 * 4096);
        let digits = CnnShape::new(DIGIT, &[8, 16], 5, 2).unwrap();
        // Per block: positions * (padded patch length + padded filters) + 6 * pooled positions * padded filters.
        let [first, second] = [576 * (32 + 16) + 6 * 144 * 16, 64 * (208 + 16) + 6 * 16 * 16];
        assert_eq!(digits.bytes_per_image(5), 4 * (first + second));
    }

    #[test]
    fn shape_errors_name_the_field_and_block() {
        let shape_error = |image, channels: &[u32], kernel, pool| {
            let error = CnnShape::new(image, channels, kernel, pool).unwrap_err();
            (error.field, error.problem)
        };
        let (field, problem) = shape_error(DIGIT, &[4], 29, 2);
        assert_eq!(field, "model.kernel");
        assert!(problem.contains("29 x 29 does not fit into the 28 x 28 pixels that block 1"));
        let (field, problem) = shape_error(DIGIT, &[4, 4, 4], 5, 2);
        assert_eq!(field, "model.kernel");
        assert!(problem.contains("4 x 4 pixels that block 3 reads"), "{problem}");
        let (field, problem) = shape_error(DIGIT, &[4, 4], 12, 16);
        assert_eq!(field, "model.kernel");
        assert!(problem.contains("block 2"), "{problem}");
        assert_eq!(shape_error(DIGIT, &[4], 20, 10).0, "model.pool");
        for (channels, kernel, pool, field) in [
            (&[][..], 3, 2, "model.channels"),
            (&[1; 7], 1, 1, "model.channels"),
            (&[0], 3, 2, "model.channels"),
            (&[4], 0, 2, "model.kernel"),
            (&[4], 3, 0, "model.pool"),
        ] {
            assert_eq!(shape_error(DIGIT, channels, kernel, pool).0, field, "{channels:?}");
        }
        let flat = ImageShape { height: 0, ..DIGIT };
        assert_eq!(shape_error(flat, &[4], 1, 1).0, "model.image.height");
        let huge = ImageShape { height: 1000, width: 1000, channels: 1 };
        assert_eq!(shape_error(huge, &[4], 3, 2).0, "model.image");
        let wide = CnnShape::new(ImageShape { height: 256, width: 256, channels: 1 }, &[4], 31, 2);
        assert_eq!(wide.unwrap().check_memory(31, 64).unwrap_err().field, "model.microbatch");
    }
}
