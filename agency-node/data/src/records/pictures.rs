//! Folders of pictures as datasets: the size and appearance in which their pictures are read.

use std::path::PathBuf;

use tributary_catalogue::{ArrayCard, PICTURE};
use tributary_job::spec::{DataSpec, FeatureSpec, ImageShape};

use super::Records;
use crate::mapping::MappingError;
use crate::source::{Appearance, Content, Folder, Format, Shape};

impl Records {
    /// Returns the size to which pictures are converted, if the records are a folder of pictures.
    pub fn picture_shape(&self) -> Option<Shape> {
        let options = self.read_options();
        options.shape.filter(|_| options.format == Format::Images && !self.is_external())
    }

    /// Returns the description of a column, if it holds a folder's pictures and no rule changes it.
    pub fn describe_pictures(&self, column: &str) -> Option<ArrayCard> {
        let is_plain = column == PICTURE && self.mapping.mapped_name(column).is_none();
        self.picture_shape()
            .filter(|_| is_plain)
            .map(|shape| ArrayCard::of_pictures(to_image_shape(shape)))
    }

    /// Whether the records are pictures that are read as viewers show them.
    pub fn reads_pictures_as_shown(&self) -> bool {
        self.picture_shape().is_some() && self.read_options().appearance == Appearance::Shown
    }

    /// Returns those of a sample of the pictures that are not read as viewers show them, because an earlier release
    /// registered the dataset. The names must not leave the agency.
    pub fn misread_pictures(&self) -> Vec<PathBuf> {
        if !self.lacks_appearance() {
            return Vec::new();
        }
        let Ok(folder) = Folder::with_options(&self.path, Content::Texts, &self.read_options())
        else {
            return Vec::new();
        };
        folder.images_with_two_appearances().into_iter().cloned().collect()
    }

    /// Returns a warning if the records are pictures that use too few of their 16 bits. It must not leave the agency.
    pub fn picture_depth_warning(&self) -> Option<String> {
        self.picture_shape()?;
        Folder::with_options(&self.path, Content::Texts, &self.read_options()).ok()?.depth_warning()
    }

    /// Returns the TOML that a registration appends to the mapping. It does not depend on any picture.
    pub(super) fn picture_settings(&self) -> &'static str {
        if self.lacks_appearance() { "[found]\npictures_as_shown = true\n" } else { "" }
    }

    fn lacks_appearance(&self) -> bool {
        self.picture_shape().is_some() && self.mapping.appearance().is_none()
    }

    /// Checks that a job reads all of a picture's pixels, and not its top rows. A block of pixels is checked only with
    /// `row_account`, so that stored models without it still predict.
    pub(super) fn check_pixel_count(&self, spec: &DataSpec) -> Result<(), MappingError> {
        let Some(shape) = self.picture_shape() else { return Ok(()) };
        let reads_other_count = |feature: &&FeatureSpec| match feature {
            FeatureSpec::Block { prefix, .. }
                if spec.row_account && prefix.eq_ignore_ascii_case("p") =>
            {
                feature.width() != shape.value_count()
            }
            FeatureSpec::Array { column, .. } if self.mapping.inputs(column) == [PICTURE] => {
                ImageShape::of_feature(feature) != Some(to_image_shape(shape))
            }
            _ => false,
        };
        let Some(pixels) = spec.features.iter().find(reads_other_count) else { return Ok(()) };
        let Shape { width, height, channels } = shape;
        let problem = format!(
            "the pictures are read as {width}x{height}x{channels}, but the job reads {}: state the job's size",
            match pixels {
                FeatureSpec::Array { shape, .. } =>
                    format!("the shape {shape:?} (channels, height, width)"),
                _ => format!("{} pixel values", pixels.width()),
            }
        );
        Err(MappingError::new("file.picture", problem))
    }
}

/// Returns a job's size of pictures as the reader of a folder takes it.
pub fn to_folder_shape(ImageShape { height, width, channels }: ImageShape) -> Shape {
    Shape { width, height, channels }
}

/// The inverse of [`to_folder_shape`].
pub fn to_image_shape(Shape { width, height, channels }: Shape) -> ImageShape {
    ImageShape { height, width, channels }
}
