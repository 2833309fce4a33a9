//! Folders of pictures in simulations: the size to which their pictures are converted.
//!
//! A node takes that size from its mapping. A simulation may also read it from the job or from the pictures.

use std::path::Path;

use tributary_catalogue::{ArrayCard, Codebook, PICTURE};
use tributary_data::records::{to_folder_shape, to_image_shape};
use tributary_data::source::{Content, Folder, ReadOptions, Shape};
use tributary_job::spec::{ImageShape, ModelSpec};

use super::{LocalRecords, NumberColumns, TableFormat};
use crate::error::SimulationError;

/// The first of the pixel columns, which cards up to release 0.6.0 describe.
const FIRST_PIXEL: &str = "p0";

/// The kind of model for which pictures are read.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum PictureReader {
    /// A regression, whose noise grows with the number of pixels.
    #[default]
    Regression,
    /// The researcher's own network.
    Network,
    /// An encoder that was published for this size.
    Encoder(ImageShape),
}

impl PictureReader {
    /// Chooses a size for pictures, of which `sample` has some sizes in ascending order.
    fn choose_shape(self, sample: &[Shape]) -> Option<Shape> {
        let channels = sample.iter().map(|shape| shape.channels).max()?;
        let Shape { width, height, .. } = *sample.get(sample.len() / 2)?;
        let max_side = match self {
            Self::Regression => 96,
            Self::Network => 256,
            Self::Encoder(published) => {
                // The trainer enlarges small pictures one at a time, which saves memory and loses nothing.
                let are_alike = sample.iter().all(|own| (own.width, own.height) == (width, height));
                let are_small = are_alike && width <= published.width && height <= published.height;
                let (width, height) =
                    if are_small { (width, height) } else { (published.width, published.height) };
                return Some(Shape { width, height, channels: channels.min(published.channels) });
            }
        };
        let longer = width.max(height).max(max_side);
        let reduce = |side: u32| (side * max_side / longer).max(1);
        Some(Shape { width: reduce(width), height: reduce(height), channels })
    }
}

impl TableFormat {
    /// Converts pictures to the size that a model reads, unless the settings state a size.
    #[must_use]
    pub fn with_picture_of(self, model: &ModelSpec) -> Self {
        self.or_picture(model.image())
    }

    /// Converts pictures to `size`, unless the settings state a size.
    #[must_use]
    pub fn or_picture(mut self, size: Option<ImageShape>) -> Self {
        let of_model = size.map(to_folder_shape).filter(|shape| shape.check().is_ok());
        self.options.file.picture = self.options.file.picture.or(of_model);
        self
    }

    /// Records the size with which a folder of pictures is read, so that later commands use the same.
    #[must_use]
    pub fn with_picture_of_file(mut self, file: &LocalRecords) -> Self {
        self.options.file.picture = file.picture_shape().or(self.options.file.picture);
        self
    }

    /// Returns the size for a folder of pictures: that of the settings, of its card, or of its typical picture.
    pub(super) fn picture_shape(
        &self,
        folder: &Path,
        options: &ReadOptions,
        card: Option<&Codebook>,
    ) -> Result<Shape, SimulationError> {
        let of_column =
            |name: &str| Some(to_folder_shape(card?.column(name)?.1.as_pictures(name)?.0));
        let of_card = || of_column(PICTURE).or_else(|| of_column(FIRST_PIXEL));
        let typical = || {
            let folder = Folder::with_options(folder, Content::Texts, options).ok()?;
            self.picture_reader.choose_shape(&folder.sampled_shapes())
        };
        let shape = self.options.file.picture.or_else(of_card).or_else(typical);
        let shape = shape.ok_or_else(|| {
            "its files are named as pictures, but are links, damaged, or neither PNG nor JPEG"
                .to_owned()
        });
        let shape = shape.and_then(|shape| shape.check().map(|()| shape));
        shape.map_err(|problem| SimulationError::Data(format!("{}: {problem}", folder.display())))
    }
}

impl LocalRecords {
    /// Returns the size of the pictures, if the table is a folder of pictures.
    pub fn picture(&self) -> Option<ImageShape> {
        self.picture_shape().map(to_image_shape)
    }

    /// Describes a folder's pictures on a card, in the size and the columns in which they are read.
    pub fn add_pictures_to(&self, card: &mut Codebook) {
        let Some(shape) = self.picture() else { return };
        let mut column =
            card.columns.remove(PICTURE).or(card.columns.remove(FIRST_PIXEL)).unwrap_or_default();
        column.picture = self.has_pixel_columns.then_some(shape);
        column.array = (!self.has_pixel_columns).then(|| ArrayCard::of_pictures(shape));
        let name = if self.has_pixel_columns { FIRST_PIXEL } else { PICTURE };
        card.columns.insert(name.to_owned(), column);
    }

    /// Replaces the column of pictures by those of their pixels, if the job reads these.
    pub(crate) fn with_pixel_names(&self, mut names: Vec<String>) -> Vec<String> {
        if let Some(shape) = self.read_options().shape.filter(|_| self.has_pixel_columns) {
            names.retain(|name| name != PICTURE);
            names.extend((0..shape.value_count()).map(|index| format!("p{index}")));
        }
        names
    }

    /// Checks that a job which reads pixels reads exactly one picture's, because others would be a different image.
    pub(super) fn check_pixel_count(
        &self,
        shape: Shape,
        numbers: &NumberColumns,
    ) -> Result<(), SimulationError> {
        let has = |index: usize| numbers.has(&format!("p{index}"));
        let (count, Shape { width, height, channels }) = (shape.value_count(), shape);
        if numbers.is_every() || !has(0) || (has(count - 1) && !has(count)) {
            return Ok(());
        }
        Err(SimulationError::table_setting(format!(
            "{}: the pictures are read as {width}x{height}x{channels}, which gives {count} pixel values, but the job reads \
             another number: state the job's size with --picture or, in a scenario, under [tables]: picture = \
             {{ width = 28, height = 28, channels = 1 }}",
            self.path().display()
        )))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_encoder_gets_its_published_size_unless_all_pictures_have_one_smaller_size() {
        let square = |side| Shape { width: side, height: side, channels: 3 };
        let encoder = PictureReader::Encoder(to_image_shape(square(384)));
        for (sides, expected) in [([500, 500, 500], 384), ([32, 32, 500], 384), ([32, 32, 32], 32)]
        {
            assert_eq!(encoder.choose_shape(&sides.map(square)), Some(square(expected)));
        }
        assert_eq!(PictureReader::Network.choose_shape(&[square(224)]), Some(square(224)));
    }
}
