//! A folder as a table, with one file per record. Its submodules describe and list folders, and read those of table files.
//!
//! The columns are `file` (the relative path, with `/`), those of the [`Pattern`]'s placeholders, and the content: `text`,
//! or the array `picture`. Without placeholders, `label` is the first subfolder. Files are read one at a
//! time in path order. An unusable entry gives a defective row, so that no single file can make reading the folder fail.

mod comparison;
mod copies;
mod file;
mod file_type;
mod image;
mod inventory;
mod listing;
pub(crate) mod markup;
mod parts;
mod pattern;
mod proposal;
mod transaction_log;
mod twins;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

pub use self::comparison::missing_key_warning;
pub use self::comparison::part_encoding_problem;
pub use self::copies::CopiedPair;
pub use self::copies::{find_copied_files, find_shared_rows, list_columns};
use self::file::read_file;
pub use self::image::{Appearance, Shape};
pub use self::inventory::Inventory;
use self::listing::Entry;
pub use self::listing::is_stray;
pub use self::listing::{CONVERSION_LOG, entry_paths};
pub use self::parts::part_files;
pub use self::parts::table_files;
pub(crate) use self::parts::{LINES_PER_PART, Parts};
pub use self::pattern::{LABEL, PERSON, Pattern};
pub use self::proposal::Description;
pub use self::transaction_log::TransactionLog;
use crate::error::DataError;
use crate::reader::decode;
use crate::row::{Defect, Row};
use crate::{Format, ReadOptions, Table};
use tributary_settings::nearest::nearest;
use tributary_value::array::{PICTURE, pixel_index};

/// The column with a file's name without its folders, which stays when the file is edited or gets another label. It serves
/// as the key, and is not among the table's names, so that nothing proposes it as a feature.
pub const FILE_NAME: &str = "file_name";

/// Number of files from which a folder's images are judged.
const SAMPLED_IMAGES: usize = 50;

/// A table of the text or image files in a folder.
pub struct Folder {
    root: PathBuf,
    content: Content,
    entries: Vec<Entry>,
    /// The columns that the pattern's placeholders fill.
    placeholders: Vec<&'static str>,
    columns: Vec<Column>,
    next: usize,
}

/// Earlier releases registered JSON files as texts, which would teach a model the fields that the card omits.
const RAW_JSON: &str =
    "holds JSON records: register the folder under another name, with --shares-budget-with";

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
    FirstSubfolder,
    Placeholder(&'static str),
    Text,
    Picture(Shape),
    /// The index of one pixel value. Released jobs select such columns, which are not among the table's names.
    Pixel(usize),
}

impl Folder {
    /// Lists the entries of a folder that has no pattern.
    ///
    /// # Errors
    /// [`DataError::Io`] if the folder cannot be listed.
    pub fn new(root: &Path, content: Content) -> Result<Self, DataError> {
        Self::with_options(
            root,
            content,
            &ReadOptions { format: Format::Texts, ..ReadOptions::from_path(root) },
        )
    }

    /// Lists the entries by the format and the pattern of `options`.
    ///
    /// # Errors
    /// As [`Folder::new`].
    pub fn with_options(
        root: &Path,
        content: Content,
        options: &ReadOptions,
    ) -> Result<Self, DataError> {
        let pattern = options.part.pattern.as_ref();
        let mut entries = listing::list_by(root, pattern, options.format)?;
        // An annotation may belong to another file's record, which would then count twice in the noisy row account. It is
        // therefore no row, and only the inventory counts it.
        entries.retain(|entry| {
            entry.problem.is_none() || !entry.file_type().may_annotate(options.format)
        });
        entries.retain(|entry| !options.omitted_files.contains(&entry.number));
        if pattern.is_none() && content == Content::Texts {
            let json = file_type::FileType::Table(Format::Jsonl);
            for entry in entries.iter_mut().filter(|entry| entry.file_type() == json) {
                entry.problem.get_or_insert(RAW_JSON);
            }
        }
        let mut placeholders = vec![LABEL, PERSON];
        placeholders.retain(|column| pattern.is_some_and(|pattern| pattern.has(column)));
        Ok(Self {
            root: root.to_owned(),
            content,
            entries,
            placeholders,
            columns: Vec::new(),
            next: 0,
        })
    }

    /// Returns the column that tells the files apart: their name, or their path if names repeat. The result depends on the
    /// records, so a node must not use it.
    pub fn distinct_column(&self) -> &'static str {
        let names: BTreeSet<_> = self.entries.iter().map(|entry| entry.path.file_name()).collect();
        if names.len() == self.entries.len() { FILE_NAME } else { "file" }
    }

    /// Returns the sizes of a sample of the images, smallest first. They depend on the records, so a node must not use them.
    pub fn sampled_shapes(&self) -> Vec<Shape> {
        let shape_of = |file: &PathBuf| Shape::from_image(&read_file(&self.root.join(file)).ok()?);
        let mut shapes: Vec<Shape> = self.sample().filter_map(shape_of).collect();
        shapes.sort_by_key(|shape| shape.width * shape.height);
        shapes
    }

    /// Returns those of a sample of the images that viewers show differently than their pixels are stored.
    pub fn images_with_two_appearances(&self) -> Vec<&PathBuf> {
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
        let files =
            self.entries.iter().filter(|entry| entry.problem.is_none()).map(|entry| &entry.path);
        let step = files.clone().count().div_ceil(SAMPLED_IMAGES).max(1);
        files.step_by(step)
    }

    fn column(&self, name: &str) -> Option<Column> {
        match (name.trim(), self.content) {
            ("file", _) => Some(Column::File),
            (FILE_NAME, _) => Some(Column::FileName),
            (LABEL, _) if self.placeholders.is_empty() => Some(Column::FirstSubfolder),
            (name @ (LABEL | PERSON), _) => self
                .placeholders
                .iter()
                .copied()
                .find(|column| *column == name)
                .map(Column::Placeholder),
            ("text", Content::Texts) => Some(Column::Text),
            (PICTURE, Content::Images(shape, _)) => Some(Column::Picture(shape)),
            (name, Content::Images(shape, _)) => {
                pixel_index(name).filter(|index| *index < shape.value_count()).map(Column::Pixel)
            }
            _ => None,
        }
    }

    /// Sets the cells that come from the path, even for an unusable file.
    fn set_path_cells(&self, entry: &Entry, row: &mut Row) {
        let name = &entry.name;
        for (at, column) in self.columns.iter().enumerate() {
            match column {
                Column::File => row.set_text(at, name.as_bytes()),
                Column::FileName => row.set_text(at, file_type::file_name(name).as_bytes()),
                Column::Placeholder(wanted) => {
                    if let Some((_, text)) =
                        entry.captures.iter().find(|(column, _)| column == wanted)
                    {
                        row.set_text(at, text.as_bytes());
                    }
                }
                Column::FirstSubfolder => {
                    let label = name.split_once('/').map(|(label, _)| label).unwrap_or_default();
                    row.set_text(at, label.as_bytes());
                }
                Column::Text | Column::Picture(_) | Column::Pixel(_) => {}
            }
        }
    }

    /// Reads a file's content into the selected columns.
    ///
    /// # Errors
    /// The problem, as a phrase that follows the file name: `is ...`, `cannot ...`.
    fn fill(&self, file: &Path, row: &mut Row) -> Result<(), &'static str> {
        let is_content_column = |column: &Column| {
            matches!(column, Column::Text | Column::Picture(_) | Column::Pixel(_))
        };
        let (mut bytes, needs_content) = (Vec::new(), self.columns.iter().any(is_content_column));
        if needs_content {
            bytes = read_file(&self.root.join(file))?;
        }
        if self.columns.iter().any(|column| matches!(column, Column::Text)) {
            bytes = decode::normalise_text(bytes);
            markup::check_plain(file, &bytes)?;
            if std::str::from_utf8(&bytes).is_err() {
                return Err(if bytes.contains(&0) {
                    "is not a text file"
                } else {
                    "is not UTF-8: save it as UTF-8"
                });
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
                Column::File
                | Column::FileName
                | Column::FirstSubfolder
                | Column::Placeholder(_) => {}
                Column::Text => row.set_text(at, &bytes),
                Column::Picture(shape) => {
                    row.set_array(
                        at,
                        &[shape.channels, shape.height, shape.width],
                        &shape.to_elements(&pixels),
                    );
                }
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
                let near = nearest(column.trim(), names.iter().map(String::as_str));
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
        let Some(entry) = self.entries.get(self.next) else { return Ok(false) };
        self.next += 1;
        row.start(entry.number, self.columns.len());
        self.set_path_cells(entry, row);
        if let Some(problem) = entry.problem.or_else(|| self.fill(&entry.path, row).err()) {
            row.set_defect(Defect::File(problem));
        }
        Ok(true)
    }

    fn file_path(&self) -> Option<&str> {
        Some(&self.entries.get(self.next.checked_sub(1)?)?.name)
    }

    fn names(&self) -> Option<Vec<String>> {
        let mut names = vec!["file".to_owned()];
        names.extend(self.placeholders.is_empty().then(|| LABEL.to_owned()));
        names.extend(self.placeholders.iter().map(|column| (*column).to_owned()));
        names.push(if self.content == Content::Texts { "text" } else { PICTURE }.to_owned());
        Some(names)
    }
}

/// Returns the relative path of the file that holds the row with this line, and for a table file the line within it.
pub(crate) fn locate_line(root: &Path, line: u64) -> Option<(String, Option<u64>)> {
    let (number, line) = match line / LINES_PER_PART {
        0 if !super::parquet::parquet_parts(root).is_empty() => return None,
        0 => (line, None),
        part => (part, Some(line % LINES_PER_PART).filter(|line| *line > 0)),
    };
    let entry = listing::list(root).ok()?.into_iter().find(|entry| entry.number == number)?;
    Some((entry.name, line))
}

#[cfg(test)]
mod tests;
