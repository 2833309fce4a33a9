//! A folder as a table, with one file per record and the sub-folder's name as the label.
//!
//! The columns are `file` (the relative path, with `/`), `label` (the first component of that path) and the content:
//! `text`, or an image's pixel values `p0`, `p1`, ... Files are read one at a time in path order. An invalid file gives
//! a defective row rather than an error, so that no single file can make reading the folder fail.

mod image;
pub(crate) mod markup;

use std::collections::BTreeSet;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

pub use self::image::{Appearance, Shape};
use crate::error::DataError;
use crate::source::row::{Defect, Row};
use crate::source::{Table, decode};
use tributary_settings::nearest::nearest;

/// The column with a file's name without its folders, which stays when the file is edited or gets another label. It serves
/// as the key, and is not among the table's names, so that nothing proposes it as a feature.
pub const FILE_NAME: &str = "file_name";

/// Maximum file size in bytes.
const MAX_FILE_BYTES: u64 = 64 << 20;

/// Maximum nesting depth of sub-folders. Deeper sub-folders are skipped without an error.
const MAX_DEPTH: usize = 16;

/// Number of files from which a folder's images are judged.
const SAMPLED_IMAGES: usize = 50;

/// A table of the text or image files in a folder.
pub struct Folder {
    root: PathBuf,
    content: Content,
    /// The sorted relative paths.
    files: Vec<PathBuf>,
    /// Those of `files` that are sub-folders which cannot be listed. Each gives one defective row.
    unlisted: BTreeSet<PathBuf>,
    columns: Vec<Column>,
    next: usize,
}

/// The type of the files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Content {
    /// Text in UTF-8.
    Texts,
    /// PNG or JPEG images, resized to one shape.
    Images(Shape, Appearance),
}

#[derive(Debug, Clone, Copy)]
enum Column {
    File,
    FileName,
    Label,
    Text,
    /// The index of one pixel value.
    Pixel(usize),
}

impl Folder {
    /// Lists the files. Symbolic links, and files and sub-folders whose names start with a dot, are left out.
    ///
    /// # Errors
    /// [`DataError::Io`] if the folder cannot be listed.
    pub fn new(root: &Path, content: Content) -> Result<Self, DataError> {
        let (mut files, mut unlisted) = (Vec::new(), BTreeSet::new());
        list_files(root, Path::new(""), 0, &mut files, &mut unlisted)?;
        files.extend(unlisted.iter().cloned());
        files.sort();
        Ok(Self { root: root.to_owned(), content, files, unlisted, columns: Vec::new(), next: 0 })
    }

    /// Returns the column that tells the files apart: their name, or their path if names repeat. The result depends on the
    /// records, so a node must not use it.
    pub fn distinct_column(&self) -> &'static str {
        let names: BTreeSet<_> = self.files.iter().map(|file| file.file_name()).collect();
        if names.len() == self.files.len() { FILE_NAME } else { "file" }
    }

    /// Whether a file is named like a document that needs conversion, such as a PDF or Word file.
    pub fn has_document_names(&self) -> bool {
        self.files.iter().any(|file| markup::has_document_name(file))
    }

    /// Whether most files are named as PNG or JPEG images.
    pub(crate) fn has_image_names(&self) -> bool {
        let is_image = |file: &&PathBuf| {
            let extension = file.extension().unwrap_or_default();
            ["png", "jpg", "jpeg"].iter().any(|known| extension.eq_ignore_ascii_case(known))
        };
        2 * self.files.iter().filter(is_image).count() > self.files.len()
    }

    /// Returns the median size of a sample of the images, with three channels if one of them has colours. Returns `None`
    /// if no sampled file is an image. The result depends on the records, so a node must not use it.
    pub fn typical_shape(&self) -> Option<Shape> {
        let shape_of = |file: &PathBuf| Shape::from_image(&read_file(&self.root.join(file)).ok()?);
        let mut shapes: Vec<Shape> = self.sample().filter_map(shape_of).collect();
        let channels = shapes.iter().map(|shape| shape.channels).max()?;
        shapes.sort_by_key(|shape| shape.width * shape.height);
        shapes.get(shapes.len() / 2).map(|median| Shape { channels, ..*median })
    }

    /// Returns those of a sample of the images that viewers show differently than their pixels are stored.
    pub(crate) fn images_with_two_appearances(&self) -> Vec<&PathBuf> {
        let differs = |file: &&PathBuf| {
            read_file(&self.root.join(file)).is_ok_and(|bytes| image::has_two_appearances(&bytes))
        };
        self.sample().filter(differs).collect()
    }

    /// Returns a warning if images of a sample have 16 bits but use at most 12. They are not stretched, because the depth
    /// of a scanner is not in the file, and no record may decide how another is read. The warning names no file.
    pub fn depth_warning(&self) -> Option<String> {
        let is_dark = |file: &&PathBuf| {
            read_file(&self.root.join(file)).is_ok_and(|bytes| image::uses_twelve_bits(&bytes))
        };
        let (dark, sampled) = (self.sample().filter(is_dark).count(), self.sample().count());
        (dark > 0).then(|| {
            format!(
                "{dark} of {sampled} sampled pictures are 16-bit files that use at most 12 bits, so they are read as \
                 almost black, with at most 17 of 256 levels. Export them with the full range, for example by \
                 multiplying 12-bit values by 16"
            )
        })
    }

    fn sample(&self) -> impl Iterator<Item = &PathBuf> {
        self.files.iter().step_by(self.files.len().div_ceil(SAMPLED_IMAGES).max(1))
    }

    fn column(&self, name: &str) -> Option<Column> {
        match (name.trim(), self.content) {
            ("file", _) => Some(Column::File),
            (FILE_NAME, _) => Some(Column::FileName),
            ("label", _) => Some(Column::Label),
            ("text", Content::Texts) => Some(Column::Text),
            (name, Content::Images(shape, _)) => {
                let digits = name.strip_prefix('p')?;
                let index: usize = digits.parse().ok()?;
                let is_canonical_index = index.to_string() == digits && index < shape.value_count();
                is_canonical_index.then_some(Column::Pixel(index))
            }
            _ => None,
        }
    }

    /// Sets the cells that come from the path, even for an unusable file.
    fn set_path_cells(&self, file: &Path, row: &mut Row) {
        let name = file.to_string_lossy().replace('\\', "/");
        for (at, column) in self.columns.iter().enumerate() {
            match column {
                Column::File => row.set_text(at, name.as_bytes()),
                Column::FileName => {
                    row.set_text(at, name.rsplit('/').next().unwrap_or_default().as_bytes())
                }
                Column::Label => {
                    let label = name.split_once('/').map(|(label, _)| label).unwrap_or_default();
                    row.set_text(at, label.as_bytes());
                }
                Column::Text | Column::Pixel(_) => {}
            }
        }
    }

    /// Reads a file's content into the selected columns.
    ///
    /// # Errors
    /// The problem, as a phrase that follows the file name: `is ...`, `cannot ...`.
    fn fill(&self, file: &Path, row: &mut Row) -> Result<(), &'static str> {
        if self.unlisted.contains(file) {
            return Err("is a folder that cannot be listed");
        }
        let is_content_column = |column: &Column| matches!(column, Column::Text | Column::Pixel(_));
        let (mut bytes, needs_content) = (Vec::new(), self.columns.iter().any(is_content_column));
        if needs_content {
            bytes = read_file(&self.root.join(file))?;
        }
        if self.columns.iter().any(|column| matches!(column, Column::Text)) {
            bytes = decode::normalise_text(bytes);
            markup::check_plain(file, &bytes)?;
            if bytes.contains(&0) && std::str::from_utf8(&bytes).is_err() {
                return Err("is not a text file");
            }
        }
        let pixels = match self.content {
            Content::Images(shape, appearance) if needs_content => {
                shape.pixels(&bytes, appearance)?
            }
            _ => Vec::new(),
        };
        for (at, column) in self.columns.iter().enumerate() {
            match column {
                Column::File | Column::FileName | Column::Label => {}
                Column::Text => row.set_text(at, &bytes),
                Column::Pixel(index) => {
                    if let Some(value) = pixels.get(*index) {
                        row.set_integer(at, i64::from(*value));
                    }
                }
            }
        }
        Ok(())
    }
}

impl Table for Folder {
    fn select(&mut self, columns: &[String]) -> Result<(), DataError> {
        let find = |column: &String| {
            self.column(column).ok_or_else(|| {
                let names = self.names().unwrap_or_default();
                // Only `file`, `label` and the first content column are suggested, not every pixel column.
                let near = nearest(column.trim(), names.iter().take(3).map(String::as_str));
                DataError::MissingColumn {
                    column: column.clone(),
                    nearest: near.map(str::to_owned),
                }
            })
        };
        self.columns = columns.iter().map(find).collect::<Result<_, _>>()?;
        Ok(())
    }

    fn next(&mut self, row: &mut Row) -> Result<bool, DataError> {
        let Some(file) = self.files.get(self.next) else { return Ok(false) };
        self.next += 1;
        row.start(self.next as u64, self.columns.len());
        self.set_path_cells(file, row);
        if let Err(problem) = self.fill(file, row) {
            row.set_defect(Defect::Malformed(problem));
        }
        Ok(true)
    }

    fn names(&self) -> Option<Vec<String>> {
        let mut names = vec!["file".to_owned(), "label".to_owned()];
        match self.content {
            Content::Texts => names.push("text".to_owned()),
            Content::Images(shape, _) => {
                names.extend((0..shape.value_count()).map(|index| format!("p{index}")));
            }
        }
        Some(names)
    }
}

/// Returns the file path, relative to `root`, of the record with this 1-based number, or `None` if there is no such
/// folder or record.
pub(crate) fn record_file_name(root: &Path, number: u64) -> Option<String> {
    let files = Folder::new(root, Content::Texts).ok()?.files;
    let file = files.get(usize::try_from(number).ok()?.checked_sub(1)?)?;
    Some(file.to_string_lossy().into_owned())
}

fn read_file(path: &Path) -> Result<Vec<u8>, &'static str> {
    if fs::metadata(path).is_ok_and(|meta| meta.len() > MAX_FILE_BYTES) {
        return Err("is larger than 64 MiB");
    }
    fs::read(path).map_err(|error| match error.kind() {
        ErrorKind::PermissionDenied => "cannot be read: permission denied",
        _ => "cannot be read",
    })
}

fn list_files(
    root: &Path,
    relative_dir: &Path,
    depth: usize,
    files: &mut Vec<PathBuf>,
    unlisted: &mut BTreeSet<PathBuf>,
) -> Result<(), DataError> {
    let dir = root.join(relative_dir);
    let io = |source| DataError::Io { path: dir.clone(), source };
    for entry in fs::read_dir(&dir).map_err(io)? {
        let entry = entry.map_err(io)?;
        // The type is unknown if the file has just been deleted.
        let (name, Ok(kind)) = (entry.file_name(), entry.file_type()) else { continue };
        // Skip hidden files and Windows metadata files.
        let windows_metadata_files = ["desktop.ini", "thumbs.db"];
        let lower = name.to_string_lossy().to_lowercase();
        if lower.starts_with('.') || windows_metadata_files.contains(&lower.as_str()) {
            continue;
        }
        let path = relative_dir.join(name);
        if kind.is_dir() && depth < MAX_DEPTH {
            if list_files(root, &path, depth + 1, files, unlisted).is_err() {
                unlisted.insert(path);
            }
        } else if kind.is_file() {
            files.push(path);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
