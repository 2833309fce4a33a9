//! One table file and how it is read.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};

use tributary_catalogue::{Codebook, PICTURE, pixel_index};
use tributary_data::card_file::CardFile;
use tributary_data::mapping::{MappedTable, Mapping};
use tributary_data::source::survey::{Ambiguity, Findings, Notation};
use tributary_data::source::{
    self, Container, CsvDialect, Format, Pattern, ReadOptions, Table, column_key,
};
use tributary_data::{Assets, DataError, Dataset};
use tributary_job::spec::{DataSpec, FeatureSpec, ImageShape, LabelSpec};
use tributary_value::calendar::Moment;

use crate::error::SimulationError;

/// The numeric columns of a job, or all columns if there is no job yet.
#[derive(Debug)]
pub struct NumberColumns {
    keys: Option<BTreeSet<String>>,
    /// The size in which the job reads a folder's pictures as arrays.
    pub(super) picture: Option<ImageShape>,
}

impl NumberColumns {
    /// Selects every column.
    pub fn every() -> Self {
        Self { keys: None, picture: None }
    }

    /// Selects no column.
    pub fn none() -> Self {
        Self { keys: Some(BTreeSet::new()), picture: None }
    }

    /// Selects the columns that a job reads as numbers or dates.
    pub fn from_spec(spec: &DataSpec) -> Self {
        let is_number = |feature: &&FeatureSpec| {
            (feature.has_numeric_cells() && !spec.class_names.contains_key(feature.name()))
                || lists_dates(feature)
        };
        let features = spec.features.iter().filter(is_number).flat_map(FeatureSpec::columns);
        // A fairness group column is numeric if its groups are defined by bin edges.
        let groups = spec.groups.iter().filter(|group| !group.edges.is_empty());
        let others = groups
            .map(|group| &group.column)
            .chain(spec.label.numeric_columns())
            .chain(&spec.dates);
        let all = features.chain(others.map(|column| Cow::Borrowed(column.as_str())));
        let picture = spec
            .features
            .iter()
            .find(|feature| feature.name() == PICTURE)
            .and_then(ImageShape::of_feature);
        Self { keys: Some(all.map(|column| column_key(&column)).collect()), picture }
    }

    /// Returns whether every column is selected, because there is no job yet.
    pub(super) fn is_every(&self) -> bool {
        self.keys.is_none()
    }

    /// Returns whether a job reads pictures from one column for each pixel.
    pub(super) fn has_pixels(&self) -> bool {
        self.keys.iter().flatten().any(|key| pixel_index(key).is_some())
    }

    /// Returns whether the column `name` is selected.
    pub(super) fn has(&self, name: &str) -> bool {
        self.keys.as_ref().is_none_or(|all| all.contains(&column_key(name)))
    }

    /// Returns the selected columns and `date` among those of a `header`, or `None` if every column is selected. Without a
    /// header, any of them may occur.
    pub(super) fn select(
        &self,
        header: Option<&[String]>,
        date: Option<&str>,
    ) -> Option<Vec<String>> {
        let mut keys = self.keys.clone()?;
        keys.extend(date.map(column_key));
        let Some(header) = header else { return Some(Vec::from_iter(keys)) };
        Some(header.iter().filter(|name| keys.contains(&column_key(name))).cloned().collect())
    }
}

/// A file, and how it is read.
#[derive(Debug, Clone)]
pub struct TableFile {
    pub(super) path: PathBuf,
    pub(super) read_options: ReadOptions,
    pub(super) mapping: Mapping,
    card: Option<CardFile>,
    is_plain: bool,
    /// Whether pictures have one column for each pixel, as jobs up to release 0.6.0 read them.
    pub(super) has_pixel_columns: bool,
    /// How the file writes the numbers and dates whose formats were detected.
    pub(crate) notation: Notation,
    /// The columns of dates that remain texts until a setting gives their format.
    pub unread_dates: Vec<Ambiguity>,
}

impl TableFile {
    /// A file in the default format for its name.
    pub(crate) fn plain(path: &Path) -> Self {
        let read_options = ReadOptions::from_path(path);
        let is_plain = read_options.format == Format::Csv
            && Container::detect(path).is_ok_and(|container| container == Container::Plain);
        Self { is_plain, ..Self::new(path, read_options, Mapping::default()) }
    }

    /// Describes a file that needs the given read options and mapping.
    pub(super) fn new(path: &Path, read_options: ReadOptions, mapping: Mapping) -> Self {
        Self {
            path: path.to_owned(),
            read_options,
            mapping,
            card: None,
            is_plain: false,
            has_pixel_columns: false,
            notation: Notation::default(),
            unread_dates: Vec::new(),
        }
    }

    /// Replaces the mapping, and keeps the card's rules.
    pub(super) fn with_mapping(self, mapping: Mapping) -> Self {
        Self { mapping: mapping.with_card_rules(self.mapping.card_rules().clone()), ..self }
    }

    /// Records the card that was found beside the file.
    pub(super) fn with_card(self, card: Option<CardFile>) -> Self {
        Self { card, ..self }
    }

    /// Returns the card beside the file, if there is one.
    pub fn card(&self) -> Option<&CardFile> {
        self.card.as_ref()
    }

    /// Reads the cells by these column descriptions, in place of the card beside the file.
    #[must_use]
    pub fn with_codebook(self, codebook: &Codebook) -> Self {
        let mapping = self.mapping.with_codebook(codebook);
        Self { is_plain: self.is_plain && mapping.card_rules().is_empty(), mapping, ..self }
    }

    /// Sets the detected CSV dialect. As during detection, a quoted cell extends to its closing quote, even across
    /// lines. A node's safeguard against stray quotes is disabled, because it would drop rows here.
    pub(crate) fn with_csv_dialect(mut self, dialect: Option<CsvDialect>) -> Self {
        if let Some(dialect) = dialect {
            self.read_options.csv = CsvDialect { multiline: None, text_rule: None, ..dialect };
        }
        self
    }

    /// Includes the rows whose cells are all empty, and those of a folder's unusable files.
    pub fn with_blank_rows(mut self) -> Self {
        self.read_options.keeps_blank_rows = true;
        self.read_options.omitted_files.clear();
        self
    }

    /// Returns the file's mapping.
    pub fn mapping(&self) -> &Mapping {
        &self.mapping
    }

    /// Returns whether the mapping changes any cell or filters rows.
    pub(crate) fn has_mapping_rules(&self) -> bool {
        let mapping = &self.mapping;
        let (has_no_formats, has_derived_columns) =
            (mapping.column_formats().is_empty(), mapping.columns().next().is_some());
        let has_rules = !has_no_formats
            || has_derived_columns
            || mapping.has_row_filter()
            || mapping.has_time_zone()
            || !mapping.card_rules().is_empty();
        has_rules || !mapping.missing().is_empty()
    }

    /// Describes each column that has numbers with a trailing minus, unless the card gives it a type. The card's bounds
    /// then either admit negative numbers, or have them reported.
    pub(crate) fn undeclared_signs(&self, found: &Findings) -> Vec<String> {
        let is_undeclared = |name: &&String| {
            let card = self.card().and_then(|card| card.codebook.column(name));
            card.is_none_or(|(_, card)| !card.has_type())
        };
        let describe =
            |name| format!("{}: column {name:?} {}", self.path.display(), Findings::TRAILING_MINUS);
        found.trailing_minus.iter().filter(is_undeclared).map(describe).collect()
    }

    /// Returns a warning for each column whose points may separate thousands.
    pub(crate) fn thousands_warnings(&self, found: &Findings) -> Vec<String> {
        let describe = |(name, doubt)| {
            format!("{}: column {name:?}: {doubt}, use --decimal ,", self.path.display())
        };
        found.possible_thousands.iter().map(describe).collect()
    }

    /// Returns whether the table is a folder in which each file is a row.
    pub fn has_file_per_row(&self) -> bool {
        self.read_options.format.has_file_per_record()
    }

    /// Returns the pattern by which a folder is read.
    pub fn pattern(&self) -> Option<&Pattern> {
        self.read_options.part.pattern.as_ref()
    }

    /// Returns the number of a folder's entries that are left out as unusable.
    pub(crate) fn unusable_files(&self) -> u64 {
        self.read_options.omitted_files.len() as u64
    }

    /// Returns this file, or each table file of this folder.
    pub(crate) fn parts(&self) -> impl Iterator<Item = Self> {
        source::table_files(&self.path, &self.read_options)
            .into_iter()
            .map(|path| Self { path, ..self.clone() })
    }

    /// Returns the file's path.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns whether the file is uncompressed CSV that can be read correctly without any setting.
    pub(crate) fn is_plain(&self) -> bool {
        self.is_plain
    }

    /// Returns the names of the derived columns, which are the columns that the mapping defines.
    pub fn derived_columns(&self) -> impl Iterator<Item = &str> {
        self.mapping.columns()
    }

    /// Returns the mapping's spelling of the name `column`, if that name matches a derived column.
    pub(crate) fn find_derived(&self, column: &str) -> Option<&str> {
        self.mapping.mapped_name(column)
    }

    /// Opens the table without applying the mapping.
    pub fn open(&self) -> Result<Box<dyn Table>, DataError> {
        source::open(&self.path, self.read_options.clone())
    }

    /// The bytes of the file, unpacked if it is compressed.
    pub fn bytes(&self) -> Result<impl BufRead + use<>, DataError> {
        source::open_unpacked(&self.path, &self.read_options.part)
            .map(|file| BufReader::new(file.bytes))
    }

    /// Wraps an open table so that this file's mapping is applied to each row.
    pub fn apply_mapping<'a>(&'a self, table: Box<dyn Table + 'a>) -> MappedTable<'a> {
        MappedTable::new(table, &self.mapping)
    }

    /// Checks every row against a job.
    ///
    /// # Errors
    /// If a row does not match the job's data specification.
    pub(crate) fn check(&self, spec: &DataSpec, assets: &Assets) -> Result<(), SimulationError> {
        // A test table needs no key.
        let spec = &DataSpec { key_column: None, ..spec.clone() };
        let read = |table: Box<dyn Table>| {
            let mut table =
                self.apply_mapping(table).with_person_column(spec.person_column.as_deref());
            Dataset::read_table(&mut table, spec, assets)
        };
        self.open().and_then(read).map(drop).map_err(|e| self.explain_error(&e))
    }

    /// Returns the line number and class of each labelled row. For a continuous or count target, the class is the
    /// value's decile, counted from 0.
    ///
    /// # Errors
    /// If the file cannot be read or has no such column.
    pub fn classes(&self, label: &LabelSpec) -> Result<Vec<(u64, u32)>, SimulationError> {
        let is_number = label.is_number();
        let label = LabelSpec { duration: None, exposure: None, ..label.clone() };
        let (spec, mut lines) = (DataSpec::new(label, Vec::new()), Vec::new());
        let read = self.open().and_then(|table| {
            let record_line = |row: &source::Row| lines.push(row.line());
            Dataset::read_table_with_extra_columns(
                &mut self.apply_mapping(table),
                &spec,
                &[],
                record_line,
            )
        });
        let (data, _) = read.map_err(|e| self.explain_error(&e))?;
        let labels = data.labels(&(0..data.len() as u32).collect::<Vec<_>>());
        let classes =
            if is_number { deciles(&labels) } else { labels.iter().map(|v| *v as u32).collect() };
        Ok(lines.into_iter().zip(classes).collect())
    }
}

/// Whether a category lists dates in the form to which other formats are converted.
fn lists_dates(feature: &FeatureSpec) -> bool {
    let is_date = |text: &String| Moment::parse(text).is_some_and(|date| date.to_string() == *text);
    matches!(feature, FeatureSpec::Category { values, .. } if values.iter().any(is_date))
}

/// Returns each value's decile, counted from 0. Equal values share a decile.
fn deciles(values: &[f32]) -> Vec<u32> {
    let mut sorted = values.to_vec();
    sorted.sort_by(f32::total_cmp);
    let decile = |value: &f32| {
        let below = sorted.partition_point(|other| other < value);
        (below * 10 / sorted.len().max(1)) as u32
    };
    values.iter().map(decile).collect()
}

#[cfg(test)]
mod tests {
    use super::deciles;

    #[test]
    fn deciles_rank_values_and_keep_ties_together() {
        let values: Vec<f32> = (0..40).rev().map(|i| i as f32).collect();
        let found = deciles(&values);
        assert_eq!((found[0], found[39], found[20]), (9, 0, 4));
        assert_eq!(deciles(&[0.0, 0.0, 0.0, 5.0]), [0, 0, 0, 7]);
        assert!(deciles(&[]).is_empty());
    }
}
