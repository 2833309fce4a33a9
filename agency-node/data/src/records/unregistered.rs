//! Opens a table that no node has registered, as simulations and the other local commands do.
//!
//! Its mapping means the same as at a node. But nothing was stored at a registration, and no privacy guarantee forbids one
//! row to influence the others, so the table is read differently in these respects:
//!
//! - The header and multi-line cells of a CSV file are detected at each reading.
//! - One mapping may serve several agencies' files. Its encoding does not apply to a file that is valid UTF-8, nor its
//!   fixed-width layout to a file whose name indicates another format.
//! - The total row of a workbook's declared table is skipped, and so are the unusable files of a folder.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader};
use std::path::Path;

use super::non_records::{examine_rows, layout_warnings};
use super::utf8::is_utf8;
use super::{Records, Source};
use crate::DataError;
use crate::mapping::Mapping;
use crate::source::non_records::{Depth, Examination};
use crate::source::{
    Appearance, CsvDialect, Description, Format, Positions, ReadOptions, Shape, open_unpacked,
    table_files, unpacked_name,
};

/// What an examination of an unregistered table has found that changes how it is read.
#[derive(Debug, Clone, Default)]
pub struct Adjustments {
    /// The unit of a layout's positions.
    pub positions: Option<Positions>,
    /// See [`ReadOptions::uncalculated`].
    pub uncalculated: Vec<String>,
    /// See [`ReadOptions::omitted_files`].
    pub omitted_files: BTreeSet<u64>,
}

impl Records {
    /// Describes an unregistered file that is in the default format for its name.
    pub fn plain(path: &Path) -> Self {
        Self::with_options(path, Mapping::default(), ReadOptions::from_path(path))
    }

    /// Describes an unregistered file or folder. A folder without a pattern in its mapping gets a proposed one.
    ///
    /// # Errors
    /// If the file cannot be read, or a folder needs a pattern or another one.
    pub fn unregistered(path: &Path, mapping: Mapping) -> Result<Self, DataError> {
        let mut options = mapping.read_options(path);
        let Description { format, pattern, .. } =
            Description::new(path, options.part.pattern.as_ref())?;
        if !mapping.declares_format() {
            let extension = unpacked_name(path).extension().unwrap_or_default();
            let is_delimited =
                ["csv", "tsv"].iter().any(|name| extension.eq_ignore_ascii_case(name));
            let is_fixed = options.part.layout.is_some() && format == Format::Csv && !is_delimited;
            options.format = if is_fixed { Format::Fixed } else { format };
        }
        options.part.pattern = pattern;
        let CsvDialect { delimiter, quoting, .. } = options.csv;
        options.csv = CsvDialect { delimiter, quoting, ..CsvDialect::default() };
        options.appearance = Appearance::Shown;
        if options.encoding.is_some() {
            spare_utf8_files(path, &mut options)?;
        }
        Ok(Self::with_options(path, mapping, options))
    }

    /// Replaces the mapping's rules for cells and rows. The card's rules and the file's format stay.
    #[must_use]
    pub fn with_rules_of(self, mapping: Mapping) -> Self {
        Self { mapping: mapping.with_card_rules(self.mapping.card_rules().clone()), ..self }
    }

    /// Converts the pictures of an unregistered folder to this size.
    #[must_use]
    pub fn with_picture_shape(self, shape: Shape) -> Self {
        self.changing_options(|options| options.shape = Some(shape))
    }

    /// Applies the result of examining an unregistered table.
    #[must_use]
    pub fn with_adjustments(self, adjustments: Adjustments) -> Self {
        self.changing_options(|options| {
            options.part.positions = adjustments.positions;
            options.uncalculated = adjustments.uncalculated;
            options.omitted_files = adjustments.omitted_files;
        })
    }

    /// Sets the detected CSV dialect of an unregistered file. As during detection, a quoted cell extends to its closing quote,
    /// even across lines. A node's safeguard against stray quotes is disabled, because it would drop rows here.
    #[must_use]
    pub fn with_csv_dialect(self, dialect: CsvDialect) -> Self {
        self.changing_options(|options| {
            options.csv = CsvDialect { multiline: None, text_rule: None, ..dialect }
        })
    }

    /// Includes the rows of an unregistered table whose cells are all empty, and those of its unusable files.
    #[must_use]
    pub fn with_blank_rows(self) -> Self {
        self.changing_options(|options| {
            options.keeps_blank_rows = true;
            options.omitted_files.clear();
        })
    }

    /// Looks for rows that are not records at the ends of the table. Also returns the warnings about other rows. A table that
    /// cannot be read gives no findings, because every other operation reports that.
    pub fn examine_ends(&self) -> (Examination, Vec<String>) {
        let options = self.read_options();
        let rows =
            examine_rows(&self.path, &options, &self.mapping, Depth::Bounded).unwrap_or_default();
        let mut warnings = layout_warnings(&self.path, &options, &rows);
        warnings.extend(rows.skipped.and(self.mapping.excluded_values_warning(&options.part)));
        (rows, warnings)
    }

    /// Returns the bytes of this file, or of each table file of this folder, unpacked if they are compressed.
    pub fn file_contents(
        &self,
    ) -> impl Iterator<Item = Result<impl BufRead + use<>, DataError>> + use<> {
        let options = self.read_options();
        let files = table_files(&self.path, &options).into_iter();
        files.map(move |path| {
            open_unpacked(&path, &options.part).map(|file| BufReader::new(file.bytes))
        })
    }

    fn with_options(path: &Path, mapping: Mapping, options: ReadOptions) -> Self {
        Self {
            path: path.to_owned(),
            source: Source::Format(options.format),
            mapping,
            omitted_files: BTreeSet::new(),
            first_months: None,
            unregistered: Some(Box::new(options)),
        }
    }

    /// A registered table has no such options, because only its mapping says how it is read.
    fn changing_options(mut self, change: impl FnOnce(&mut ReadOptions)) -> Self {
        if let Some(options) = &mut self.unregistered {
            change(options);
        }
        self
    }
}

/// Exempts the files that are valid UTF-8 from the stated encoding.
fn spare_utf8_files(path: &Path, options: &mut ReadOptions) -> Result<(), DataError> {
    if path.is_file() {
        let file = open_unpacked(path, &options.part)?;
        if is_utf8(file.bytes).map_err(|source| DataError::Io { path: path.to_owned(), source })? {
            options.encoding = None;
        }
    } else if path.is_dir() && !options.format.has_file_per_record() {
        for part in table_files(path, options) {
            // A part that cannot be read is reported with the table's rows.
            let file = open_unpacked(&part, &options.part);
            if file.is_ok_and(|file| is_utf8(file.bytes).unwrap_or(false)) {
                options.utf8_parts.insert(part);
            }
        }
    }
    Ok(())
}
