//! Folders of pictures in simulations: the size to which their pictures are converted.
//!
//! A node takes that size from its mapping. A simulation may also read it from the job or from the pictures.

use std::path::Path;

use tributary_data::source::{Content, Folder, Format, ReadOptions, Shape};
use tributary_job::catalogue::Codebook;
use tributary_job::spec::{ImageShape, ModelSpec};

use super::{NumberColumns, TableFile, TableFormat};
use crate::error::SimulationError;

/// The first column of the pixels in a folder of pictures.
pub const FIRST_PIXEL: &str = "p0";

/// Larger pictures are reduced to this side by default, because a simulation keeps every pixel in memory and on disk.
const MAX_DEFAULT_SIDE: u32 = 96;

/// Parses `WIDTHxHEIGHT` or `WIDTHxHEIGHTxCHANNELS`.
pub(super) fn parse_shape(text: &str) -> Result<Shape, String> {
    let sizes: Option<Vec<u32>> = text.split('x').map(|size| size.trim().parse().ok()).collect();
    let shape = match sizes.as_deref() {
        Some(&[width, height]) => Shape { width, height, channels: 1 },
        Some(&[width, height, channels]) => Shape { width, height, channels },
        _ => return Err("must be a size such as 28x28, or 224x224x3 for colour".into()),
    };
    shape.check().map(|()| shape)
}

fn to_shape(ImageShape { height, width, channels }: ImageShape) -> Shape {
    Shape { width, height, channels }
}

impl TableFormat {
    /// Converts pictures to the size that a model reads, unless the settings state a size.
    #[must_use]
    pub fn with_picture_of(self, model: &ModelSpec) -> Self {
        let of_model = model.image().map(to_shape).filter(|shape| shape.check().is_ok());
        Self { picture: self.picture.or(of_model), ..self }
    }

    /// Records the size with which a folder of pictures is read, so that later commands use the same.
    #[must_use]
    pub fn with_picture_of_file(self, file: &TableFile) -> Self {
        Self { picture: file.picture().map(to_shape).or(self.picture), ..self }
    }

    /// Returns the size for a folder of pictures: that of the settings, of its card, or of its typical picture.
    pub(super) fn picture_shape(
        &self,
        folder: &Path,
        options: &ReadOptions,
        card: Option<&Codebook>,
    ) -> Result<Shape, SimulationError> {
        let of_card = || Some(to_shape(card?.column(FIRST_PIXEL)?.1.picture?));
        let typical = || {
            let Shape { width, height, channels } =
                Folder::with_options(folder, Content::Texts, options).ok()?.typical_shape()?;
            let longer = width.max(height).max(MAX_DEFAULT_SIDE);
            let reduce = |side: u32| (side * MAX_DEFAULT_SIDE / longer).max(1);
            Some(Shape { width: reduce(width), height: reduce(height), channels })
        };
        let shape = self.picture.or_else(of_card).or_else(typical);
        let shape = shape.ok_or_else(|| {
            "its files are named as pictures, but are links, damaged, or neither PNG nor JPEG"
                .to_owned()
        });
        let shape = shape.and_then(|shape| shape.check().map(|()| shape));
        shape.map_err(|problem| SimulationError::Data(format!("{}: {problem}", folder.display())))
    }
}

impl TableFile {
    /// Returns the size of the pictures, if the table is a folder of pictures.
    pub fn picture(&self) -> Option<ImageShape> {
        let shape = self.read_options.shape.filter(|_| self.read_options.format == Format::Images);
        shape.map(|Shape { width, height, channels }| ImageShape { height, width, channels })
    }

    /// Returns a warning if the table is a folder of pictures that use too few of their 16 bits.
    pub fn picture_depth_warning(&self) -> Option<String> {
        self.picture()?;
        Folder::with_options(&self.path, Content::Texts, &self.read_options).ok()?.depth_warning()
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
        Err(SimulationError::Data(format!(
            "{}: the pictures are read as {width}x{height}x{channels}, which gives {count} pixel values, but the job reads \
             another number: state the job's size with --picture or, in a scenario, under [tables]: picture = \
             {{ width = 28, height = 28, channels = 1 }}",
            self.path.display()
        )))
    }
}
