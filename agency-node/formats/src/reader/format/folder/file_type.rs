//! What a file's name says about its content. It depends on no other file.

use std::path::Path;

use super::markup;
use crate::{Format, unpacked_name};

/// The type of a file, by its extension.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FileType {
    /// Plain text.
    Text,
    /// A document that needs conversion.
    Document,
    /// A picture, in a format that may be unsupported.
    Picture,
    Table(Format),
    /// A format in which programs describe other files.
    Annotation,
    Unknown,
}

impl FileType {
    pub(super) fn from_name(name: &str) -> Self {
        let path = Path::new(name);
        match (Format::from_path(path), extension(unpacked_name(path)).as_str()) {
            _ if markup::has_document_name(path) => Self::Document,
            (_, "txt" | "text" | "md" | "rst") => Self::Text,
            (
                _,
                "png" | "jpg" | "jpeg" | "gif" | "bmp" | "tif" | "tiff" | "webp" | "heic" | "dcm",
            ) => Self::Picture,
            (_, "ann" | "xml" | "xmp" | "yaml" | "yml" | "toml" | "md5" | "sha256") => {
                Self::Annotation
            }
            (_, "csv" | "tsv") => Self::Table(Format::Csv),
            (Format::Csv, _) => Self::Unknown,
            (format, _) => Self::Table(format),
        }
    }

    /// Returns the format of a folder of such files.
    pub(super) fn format(self) -> Format {
        match self {
            Self::Picture => Format::Images,
            Self::Table(format) => format,
            Self::Text | Self::Document | Self::Annotation | Self::Unknown => Format::Texts,
        }
    }

    /// Whether such a file may describe the records of a folder of texts or pictures, rather than be one.
    pub(super) fn may_annotate(self, format: Format) -> bool {
        matches!(self, Self::Table(_) | Self::Annotation)
            || (self == Self::Text && format == Format::Images)
    }
}

/// Returns a file's last extension in lower case.
pub(super) fn extension(path: &Path) -> String {
    path.extension().unwrap_or_default().to_string_lossy().to_ascii_lowercase()
}

/// Returns the last name of a relative path.
pub(super) fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or_default()
}

/// Whether a file is named like a description of the whole folder.
pub(super) fn is_documentation(path: &str) -> bool {
    let stem = Path::new(path).file_stem().unwrap_or_default().to_string_lossy().to_lowercase();
    match stem.as_str() {
        "readme" | "metadata" | "dataset_info" | "codebook" | "_success" => true,
        "license" | "licence" => {
            !matches!(FileType::from_name(path), FileType::Document | FileType::Picture)
        }
        _ => false,
    }
}
