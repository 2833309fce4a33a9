//! Decodes an image and converts it to a fixed size and number of channels.

mod decode;
mod orientation;
mod resize;

use serde::{Deserialize, Serialize};

use decode::{decode, has_sixteen_bits};
use resize::resize;

/// Maximum number of values in an image: 2,048 pixels a side, in colour.
const MAX_VALUES: u64 = 3 << 22;

/// The level as which the largest 12-bit value is read from a 16-bit image.
const MAX_TWELVE_BIT_LEVEL: u8 = 16;

/// The shape to which every image of a folder is converted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Shape {
    /// The width in pixels.
    pub width: u32,
    /// The height in pixels.
    pub height: u32,
    /// The number of colour channels: 1 for greyscale, or 3 for RGB.
    #[serde(default = "one")]
    pub channels: u32,
}

/// How a picture's file is turned into pixels.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Appearance {
    /// As viewers show it: upright, and on white where it is transparent.
    Shown,
    /// As its pixels are stored, without orientation and transparency. Datasets that were registered before version 0.5.0
    /// are read in this way.
    Stored,
}

/// Whether the two appearances of an image differ.
pub(super) fn has_two_appearances(bytes: &[u8]) -> bool {
    decode(bytes, Appearance::Shown) != decode(bytes, Appearance::Stored)
}

/// Whether an image has 16 bits for each value, and no value above the range of 12 bits.
pub(super) fn uses_twelve_bits(bytes: &[u8]) -> bool {
    let is_dark = |image: Pixels| image.values.iter().all(|level| *level <= MAX_TWELVE_BIT_LEVEL);
    has_sixteen_bits(bytes) && decode(bytes, Appearance::Stored).is_ok_and(is_dark)
}

/// Returns why an image cannot be decoded.
pub(super) fn check(bytes: &[u8]) -> Result<(), &'static str> {
    decode(bytes, Appearance::Stored).map(drop)
}

fn one() -> u32 {
    1
}

impl Shape {
    /// Number of values: width times height times channels.
    pub fn value_count(self) -> usize {
        self.width as usize * self.height as usize * self.channels as usize
    }

    /// Converts the result of [`Self::pixels`] to the elements of an array, which has its channels first.
    pub(super) fn to_elements(self, pixels: &[u8]) -> Vec<f32> {
        if self.channels == 1 {
            return pixels.iter().copied().map(f32::from).collect();
        }
        let (colours, mut elements) = (pixels.as_chunks::<3>().0, Vec::with_capacity(pixels.len()));
        elements.extend(colours.iter().map(|[red, _, _]| f32::from(*red)));
        elements.extend(colours.iter().map(|[_, green, _]| f32::from(*green)));
        elements.extend(colours.iter().map(|[_, _, blue]| f32::from(*blue)));
        elements
    }

    /// Returns the shape of an image, or `None` if it cannot be decoded.
    pub(super) fn from_image(bytes: &[u8]) -> Option<Self> {
        let Pixels { width, height, channels, .. } = decode(bytes, Appearance::Shown).ok()?;
        Some(Self { width: width as u32, height: height as u32, channels: channels as u32 })
    }

    /// Validates the shape.
    ///
    /// # Errors
    /// A description of the allowed values.
    pub fn check(self) -> Result<(), String> {
        let pixels = u64::from(self.width).saturating_mul(u64::from(self.height));
        let values = pixels.saturating_mul(u64::from(self.channels));
        match (self.channels, values) {
            (1 | 3, 1..=MAX_VALUES) => Ok(()),
            (1 | 3, _) => Err(format!(
                "the product of width, height and channels must be between 1 and {MAX_VALUES}"
            )),
            _ => Err("channels must be 1 (grey) or 3 (red, green, blue)".into()),
        }
    }

    /// Decodes and resizes an image. Returns values from 0 to 255, row major with interleaved channels.
    ///
    /// # Errors
    /// The problem, as a phrase that follows the file name: `is ...`.
    pub(super) fn pixels(
        self,
        bytes: &[u8],
        appearance: Appearance,
    ) -> Result<Vec<u8>, &'static str> {
        let image = decode(bytes, appearance)?;
        let image = if self.channels == 1 { image.into_grey() } else { image.into_rgb() };
        let (width, height) = (self.width as usize, self.height as usize);
        Ok(if (image.width, image.height) == (width, height) {
            image.values
        } else {
            resize(&image, width, height).values
        })
    }
}

/// An image: 8 bits for each channel of each pixel, row by row.
#[derive(PartialEq, Eq)]
struct Pixels {
    width: usize,
    height: usize,
    /// 1 or 3.
    channels: usize,
    values: Vec<u8>,
}

impl Pixels {
    /// Converts to luma with the weights of ITU-R BT.601. The result is bit-identical to Pillow's `convert("L")`, so a
    /// model sees the same values here as in Python.
    fn into_grey(self) -> Self {
        if self.channels == 1 {
            return self;
        }
        let shade = |pixel: &[u8]| {
            let part = |i: usize| u32::from(pixel[i]);
            // The weights 0.299, 0.587 and 0.114 in 16-bit fixed point. Adding 32,768 rounds to the nearest level.
            ((19_595 * part(0) + 38_470 * part(1) + 7_471 * part(2) + 32_768) >> 16) as u8
        };
        let values = self.values.chunks_exact(3).map(shade).collect();
        Self { channels: 1, values, ..self }
    }

    fn into_rgb(self) -> Self {
        if self.channels == 3 {
            return self;
        }
        let values = self.values.iter().flat_map(|shade| [*shade; 3]).collect();
        Self { channels: 3, values, ..self }
    }
}
