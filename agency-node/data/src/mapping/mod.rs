//! Mappings, which translate an agency's table to the one that a job describes: names, units, codes, dates, missing
//! values, derived columns and a row filter.
//!
//! Agencies have different conventions, while a job is the same for all. The data's owner writes the mapping, which
//! never leaves the agency. A mapping transforms each row independently, and selects rows by [their own unit](identities),
//! so adding or removing a record affects no other and sensitivity bounds still hold. This module knows nothing about a job
//! except its column names, and does no file access.

mod card_rules;
mod code_lists;
mod declared;
mod elements;
mod expression;
mod fields;
mod file_settings;
pub mod identities;
mod missing;
mod missing_option;
pub mod periods;
mod rule;
mod sql_settings;
mod table;
mod unchanged;
mod units;

#[cfg(test)]
mod card_tests;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use encoding_rs::Encoding;
use tributary_catalogue::Codebook;
use tributary_job::spec::DataSpec;
use tributary_value::time_unit::seconds_in;

pub use self::card_rules::CardRules;
use self::expression::Expression;
pub use self::fields::Unmapped;
use self::fields::{DetectedFormat, DetectedPart, Fields};
pub use self::file_settings::{FileSettings, FormatOptions};
use self::missing::MissingCodes;
pub use self::missing_option::MissingOption;
use self::rule::Rule;
pub use self::sql_settings::{DateOrder, SqlSettings};
pub use self::table::MappedTable;
pub use crate::error::MappingError;
use crate::source::column_format::ColumnFormat;
use crate::source::non_records::ListedValues;
use crate::source::{
    Appearance, ColumnTypes, CsvDialect, Format, Part, Quoting, ReadOptions, Shape, SpanUnits,
    Timedeltas, Zone, column_key,
};
use tributary_value::matching::fold;

/// Maximum size of a mapping file in bytes.
const MAX_MAPPING_BYTES: usize = 4 << 20;

/// A validated mapping.
#[derive(Debug, Clone, Default)]
pub struct Mapping {
    format: Option<Format>,
    delimiter: Option<u8>,
    /// The table's declared location within the file, such as a sheet or an archive member.
    part: Part,
    quoting: Option<Quoting>,
    folder_columns: Option<Vec<String>>,
    equal_records_are_separate: bool,
    exact_identifiers: Option<bool>,
    infer_formats: Option<bool>,
    detected: DetectedFormat,
    /// The encoding that was detected at registration (`found.encoding`). The field `encoding` below holds the encoding
    /// that the data's owner declared (`file.encoding`).
    stored_encoding: Option<&'static Encoding>,
    types: ColumnTypes,
    encoding: Option<&'static Encoding>,
    /// The time zone to which timestamps with a UTC offset are converted, if one is declared.
    zone: Option<Zone>,
    timedeltas: Option<Timedeltas>,
    stated_sql_settings: SqlSettings,
    image_shape: Option<Shape>,
    /// The format that `[file]` states for all columns. Detection turns it into `column_formats`.
    stated_format: ColumnFormat,
    column_formats: BTreeMap<String, ColumnFormat>,
    unmapped: Unmapped,
    missing: MissingCodes,
    row_filter: Option<Expression>,
    columns: BTreeMap<String, Rule>,
    /// The rules of the dataset's card, which apply to the mapped cells.
    card_rules: CardRules,
    key_rule: Option<identities::KeyRule>,
    accepted_misfits: Vec<String>,
    /// The key that the dataset's card confirms.
    confirmed_key: Option<String>,
    /// The periods to which a job is confined, if each row counts by its own date. No mapping file sets them.
    periods: Option<periods::PeriodFilter>,
    /// The units to which a job is confined otherwise.
    admitted: Option<Arc<identities::Admitted>>,
}

impl Mapping {
    /// Returns the JSON schema of a mapping file.
    pub fn schema() -> schemars::Schema {
        schemars::schema_for!(Fields)
    }

    /// Returns the top-level keys of a mapping file.
    pub fn keys() -> &'static [&'static str] {
        tributary_settings::keys_of::<Fields>()
    }

    /// Parses and validates a mapping.
    ///
    /// # Errors
    /// An error that names the invalid rule and the problem.
    pub fn parse(text: &str) -> Result<Self, MappingError> {
        if text.len() > MAX_MAPPING_BYTES {
            return Err(MappingError::new(
                MappingError::WHOLE_FILE,
                format!("exceeds the limit of {MAX_MAPPING_BYTES} bytes"),
            ));
        }
        let fields: Fields = toml::from_str(text).map_err(|e| {
            MappingError::new(MappingError::WHOLE_FILE, e.to_string().trim().to_owned())
        })?;
        let delimiter = fields.file.delimiter.map(single_byte).transpose()?;
        if delimiter.is_some() && fields.file.format.is_some_and(|f| f != Format::Csv) {
            let problem = "a delimiter requires format = \"csv\"";
            return Err(MappingError::new("file.delimiter", problem));
        }
        if fields.file.layout.is_some() && fields.file.format.is_some_and(|f| f != Format::Fixed) {
            let problem = "a layout requires format = \"fixed\"";
            return Err(MappingError::new("file.layout", problem));
        }
        if fields.file.decimal.is_some_and(|mark| !matches!(mark, '.' | ',')) {
            return Err(MappingError::new("file.decimal", "must be \".\" or \",\""));
        }
        let part = fields.file.part();
        let stated_format = fields.file.stated_format();
        stated_format.check().map_err(|problem| MappingError::new("file", problem))?;
        if let Some(shape) = fields.file.picture {
            shape.check().map_err(|problem| MappingError::new("file.picture", problem))?;
        }
        let stored_encoding = fields.found.encoding.as_deref().map(encoding).transpose()?;
        let encoding = fields.file.encoding.as_deref().map(encoding).transpose()?;
        let zone = match fields.file.timezone.as_deref().map(Zone::new) {
            Some(zone) => {
                Some(zone.map_err(|problem| MappingError::new("file.timezone", problem))?)
            }
            None => fields.database.or(&fields.found.database).default_zone()?,
        };
        for (name, column_format) in &fields.written {
            let error = |problem| MappingError::new(format!("written.{name}"), problem);
            column_format.check().map_err(error)?;
        }
        // For datasets registered before column types were stored, the string functions of expressions receive dates
        // in the file's original notation.
        let normalises_dates = fields.found.types.is_some();
        let mut rows = fields.rows.as_deref().map(Expression::parse).transpose();
        if let Ok(Some(rows)) = &mut rows {
            rows.set_date_normalisation(normalises_dates);
        }
        let date_columns =
            fields.written.iter().filter(|(_, column_format)| column_format.date.is_some());
        let date_columns: BTreeSet<String> =
            date_columns.map(|(column, _)| column_key(column)).collect();
        let mut columns = BTreeMap::new();
        for (name, rule) in fields.columns {
            let error = |problem| MappingError::new(format!("columns.{name}"), problem);
            if name.trim() != name || name.is_empty() {
                return Err(error(
                    "a column's name must not be empty, or begin or end with whitespace".into(),
                ));
            }
            let mut rule = Rule::from_fields(&name, rule).map_err(error)?;
            rule.zone = zone.clone().unwrap_or_default();
            rule.set_date_normalisation(normalises_dates);
            rule.has_dates =
                rule.inputs().iter().any(|column| date_columns.contains(&column_key(column)));
            columns.insert(name.clone(), rule);
        }
        let mut mapping = Self {
            format: fields.file.format,
            delimiter,
            part,
            quoting: fields.file.quoting,
            folder_columns: fields.file.columns,
            equal_records_are_separate: fields.file.equal_records_are_separate,
            exact_identifiers: fields.file.exact_identifiers,
            infer_formats: fields.file.infer_formats,
            types: ColumnTypes::default(),
            stored_encoding,
            detected: fields.found,
            encoding,
            zone,
            timedeltas: fields.file.timedeltas,
            stated_sql_settings: fields.database,
            image_shape: fields.file.picture,
            stated_format,
            column_formats: fields.written,
            unmapped: fields.unmapped,
            missing: MissingCodes::new(fields.missing),
            row_filter: rows.map_err(|problem| MappingError::new("rows", problem))?,
            columns,
            card_rules: CardRules::default(),
            key_rule: fields.key,
            accepted_misfits: fields.accepted_misfits,
            confirmed_key: None,
            periods: None,
            admitted: None,
        };
        if let Some(rule) = &mapping.key_rule {
            mapping.check_person(&rule.column)?;
            if rule.order.is_some() && !mapping.has_versions() {
                return Err(MappingError::new("key.order", "only versions have an order"));
            }
        }
        mapping.types = mapping.effective_types();
        Ok(mapping)
    }

    /// Applies a dataset card after the mapping's own rules, in place of any earlier card.
    #[must_use]
    pub fn with_codebook(self, codebook: &Codebook) -> Self {
        self.with_card_rules(CardRules::new(codebook))
    }

    /// Like [`Mapping::with_codebook`], for rules that have been extracted already.
    #[must_use]
    pub fn with_card_rules(mut self, card_rules: CardRules) -> Self {
        for (name, rule) in &mut self.columns {
            rule.is_list_on_card =
                card_rules.rule(name).is_some_and(|(_, card)| card.holds_lists());
        }
        Self { card_rules, ..self }
    }

    /// Returns the rules of the dataset's card.
    pub fn card_rules(&self) -> &CardRules {
        &self.card_rules
    }

    /// Returns the options for reading a file. If the mapping does not determine the file format, the format is
    /// inferred from the file name.
    pub fn read_options(&self, path: &Path) -> ReadOptions {
        let from_file_name = ReadOptions::from_path(path);
        let by_layout = self.part.layout.as_ref().map(|_| Format::Fixed);
        let DetectedPart { sheet, member } = self.detected.part.clone();
        ReadOptions {
            format: self.format.or(by_layout).unwrap_or(from_file_name.format),
            part: self.part.clone().or(Part {
                sheet,
                member,
                positions: self.detected.positions,
                ..Part::default()
            }),
            csv: CsvDialect {
                delimiter: self.delimiter,
                // Defaults for datasets that were registered before these settings were stored: the first non-empty
                // line is the header, and quoted cells may span any number of lines.
                lines_above: Some(self.detected.lines_above.unwrap_or(0)),
                header_lines: self.detected.header_lines,
                multiline: Some(self.detected.multiline.unwrap_or(true)),
                text_rule: self.detected.texts,
                quoting: self.quoting.or(self.detected.quoting),
            },
            encoding: self.encoding,
            zone: self.zone(),
            timedeltas: self.span_units(),
            shape: self.image_shape,
            appearance: self.appearance().unwrap_or(Appearance::Stored),
            types: self.types.clone(),
            stored_encoding: self.stored_encoding,
            is_json_array: self.stored_encoding.map(|_| self.detected.json_array),
            folder_columns: self.folder_columns.clone().or_else(|| self.detected.columns.clone()),
            listed: ListedValues::new(self.listed_values()),
            // A workbook that an earlier release registered is read as it was then.
            skips_declared_rows: self.detected.skip_declared_rows || !self.has_detected_format(),
            ..from_file_name
        }
    }

    /// Returns the card's category values with their columns, as the file writes both.
    fn listed_values(&self) -> impl Iterator<Item = (&str, &str)> {
        self.card_rules.listed().flat_map(|(column, value)| {
            let Some((_, rule)) = self.rule(column) else { return vec![(column, value)] };
            let spellings: Vec<&str> = rule.codes_of(value).chain([value]).collect();
            let inputs = rule.inputs().iter();
            inputs
                .flat_map(|input| spellings.iter().map(move |text| (input.as_str(), *text)))
                .collect()
        })
    }

    /// Returns the card's values, with their columns, that may keep a row from being skipped by `skip_rows`.
    pub fn spared_values(&self) -> BTreeSet<(&str, &str)> {
        let Some(rules) = &self.part.skip_rows else { return BTreeSet::new() };
        self.listed_values().filter(|(column, value)| rules.may_skip_for(column, value)).collect()
    }

    /// Returns a warning if the `skip_rows` of `part` names values that the card lists.
    pub fn excluded_values_warning(&self, part: &Part) -> Option<String> {
        let rules = part.skip_rows.as_ref()?;
        let excluded = self.listed_values().filter(|(column, value)| rules.excludes(column, value));
        let names: BTreeSet<String> =
            excluded.map(|(column, value)| format!("{value:?} in column {column:?}")).collect();
        let names = names.into_iter().reduce(|all, name| format!("{all}, {name}"))?;
        Some(format!(
            "the card lists {names}, but --skip-rows skips such rows. Remove that rule if they belong in the results"
        ))
    }

    /// Returns the unit in which `[file]` says that time spans are read.
    pub fn timedeltas(&self) -> Option<Timedeltas> {
        self.timedeltas
    }

    /// Returns the units of time spans. A card's unit says nothing about the source of a rule that converts numbers.
    pub fn span_units(&self) -> SpanUnits {
        let of_source = |(name, seconds): (&String, &u32)| {
            let is_converted = self.rule(name).is_some_and(|(_, rule)| rule.converts_numbers());
            let source = self.inputs(name).pop().filter(|_| !is_converted)?;
            Some((column_key(&source), *seconds))
        };
        match self.timedeltas.unwrap_or_default() {
            Timedeltas::Stored => SpanUnits::default(),
            Timedeltas::Days => SpanUnits { all: seconds_in("days"), ..SpanUnits::default() },
            Timedeltas::Card => {
                let by_column = self.card_rules.time_units.iter().filter_map(of_source).collect();
                SpanUnits { all: None, by_column }
            }
        }
    }

    /// Returns the columns that the agency publishes although they do not fit the card.
    pub fn accepted_misfits(&self) -> &[String] {
        &self.accepted_misfits
    }

    /// Returns the table's location within the file (sheet, archive member, layout and lines to skip), as declared
    /// under `[file]`.
    pub fn part(&self) -> &Part {
        &self.part
    }

    /// Makes the pattern match the same types of files in any layout.
    pub(crate) fn ignore_folder_layout(&mut self) {
        self.part.pattern = self.part.pattern.take().and_then(|pattern| pattern.at_any_depth());
    }

    /// Whether the agency states that a folder's equal rows, texts or pictures are no copies.
    pub(crate) fn has_separate_equal_records(&self) -> bool {
        self.equal_records_are_separate
    }

    /// Returns a copy of the mapping that gives every column of the source, in all rows that the row filter keeps.
    pub(crate) fn for_source_columns(&self) -> Self {
        let (columns, card_rules, periods, admitted) = Default::default();
        Self { unmapped: Unmapped::Keep, columns, card_rules, periods, admitted, ..self.clone() }
    }

    /// Whether `[file]` names the format.
    pub fn declares_format(&self) -> bool {
        self.format.is_some()
    }

    /// Checks that the mapping keeps distinct values of the job's person column and key distinct.
    ///
    /// # Errors
    /// If the rule for the person column could give two people the same identifier. They would then be bounded as one
    /// privacy unit, and each could change a sum by twice the sensitivity.
    pub fn check(&self, spec: &DataSpec) -> Result<(), MappingError> {
        spec.person_column.iter().try_for_each(|_| self.check_no_versions())?;
        spec.person_column
            .iter()
            .chain(&spec.key_column)
            .try_for_each(|column| self.check_person(column))
    }

    /// Like [`Mapping::check`], for the given person column or key.
    ///
    /// # Errors
    /// As [`Mapping::check`].
    pub fn check_person(&self, person: &str) -> Result<(), MappingError> {
        match self.rule(person).map(|(_, rule)| rule) {
            Some(rule) if rule.may_merge_values() => Err(MappingError::new(
                format!("columns.{person}"),
                "this column identifies persons or records, and `values`, `unit`, `date`, `decimal` or an `expr` other than a \
                 column name could give two people the same identifier: use only `from`",
            )),
            _ => Ok(()),
        }
    }

    /// Returns the column formats declared under `[written]`.
    pub fn column_formats(&self) -> &BTreeMap<String, ColumnFormat> {
        &self.column_formats
    }

    /// Returns the decimal mark and the date pattern that `[file]` states for the whole file.
    pub fn stated_format(&self) -> &ColumnFormat {
        &self.stated_format
    }

    /// Returns whether jobs can read a column of this name.
    pub fn offers(&self, column: &str) -> bool {
        self.unmapped == Unmapped::Keep || self.rule(column).is_some()
    }

    /// Returns the source columns from which a job's column is derived.
    pub fn inputs(&self, column: &str) -> Vec<String> {
        let rule = self.rule(column).map(|(_, rule)| rule.inputs().to_vec());
        rule.unwrap_or_else(|| vec![column.to_owned()])
    }

    /// Returns whether an expression computes a column.
    pub fn is_computed(&self, column: &str) -> bool {
        self.rule(column).is_some_and(|(_, rule)| rule.is_computed())
    }

    /// Returns whether a column's rule reads the codes that its code table does not list as missing values.
    pub fn drops_unlisted_codes(&self, column: &str) -> bool {
        self.rule(column).is_some_and(|(_, rule)| rule.drops_unlisted_codes())
    }

    /// Returns all missing-value codes, both global and per column, and the texts that the card reads as missing or as
    /// numbers. Format detection ignores them.
    pub fn missing(&self) -> Vec<String> {
        let from_rules = self.columns.values().flat_map(Rule::missing);
        let declared = self.missing.all_texts().chain(from_rules.cloned());
        declared.chain(self.card_rules.special_texts()).collect()
    }

    /// Returns whether the mapping declares a time zone.
    pub fn has_time_zone(&self) -> bool {
        self.zone.is_some()
    }

    fn zone(&self) -> Zone {
        self.zone.clone().unwrap_or_default()
    }

    /// Returns whether a rule or the row filter reads the timestamp column `column` although no time zone is declared.
    pub fn lacks_time_zone(&self, column: &str) -> bool {
        let key = fold(column);
        let reads = |inputs: &[String]| inputs.iter().any(|input| fold(input) == key);
        let from_rules = || self.columns.values().any(|rule| reads(rule.inputs()));
        let from_filter = || self.row_filter.as_ref().is_some_and(|rows| reads(rows.columns()));
        self.zone.is_none() && (from_rules() || from_filter())
    }

    /// Returns whether the mapping has a row filter, or passes on only some periods or versions.
    pub fn has_row_filter(&self) -> bool {
        self.row_filter.is_some() || self.selects_units()
    }

    /// Returns whether the CSV dialect, the text encoding or a folder's column list was detected and stored at
    /// registration.
    pub fn has_detected_format(&self) -> bool {
        let DetectedFormat { lines_above, multiline, quoting, encoding, columns, .. } =
            &self.detected;
        let has_csv_dialect = lines_above.is_some() || multiline.is_some() || quoting.is_some();
        has_csv_dialect || encoding.is_some() || columns.is_some()
    }

    /// Returns how pictures are decoded, if that was stored at registration.
    pub(crate) fn appearance(&self) -> Option<Appearance> {
        let is_shown = self.detected.pictures_as_shown?;
        Some(if is_shown { Appearance::Shown } else { Appearance::Stored })
    }

    /// Returns whether the column types were stored at registration.
    pub fn has_column_types(&self) -> bool {
        self.detected.types.is_some()
    }

    /// Finds a column's rule by the same case-insensitive name matching as for columns, so that a job cannot bypass the
    /// rule for `zip` by writing `ZIP`.
    fn rule(&self, column: &str) -> Option<(&String, &Rule)> {
        let by_folded_name = || {
            let key = fold(column);
            self.columns.iter().find(|(name, _)| fold(name) == key)
        };
        self.columns.get_key_value(column.trim()).or_else(by_folded_name)
    }

    /// Returns the name of the mapped column that `column` refers to, if a rule matches.
    pub fn mapped_name(&self, column: &str) -> Option<&str> {
        self.rule(column).map(|(name, _)| name.as_str())
    }

    /// Returns the names of the columns that rules define.
    pub fn columns(&self) -> impl Iterator<Item = &str> {
        self.columns.keys().map(String::as_str)
    }
}

/// Looks up a text encoding by its label, such as `windows-1252`.
fn encoding(label: &str) -> Result<&'static Encoding, MappingError> {
    // A stateful encoding would let one record change how all later ones are decoded.
    let stateless = |encoding: &&Encoding| *encoding != encoding_rs::ISO_2022_JP;
    Encoding::for_label(label.as_bytes()).filter(stateless).ok_or_else(|| {
        let problem = format!(
            "unknown encoding {label:?}: use a name such as \"windows-1252\" or \"utf-16le\""
        );
        MappingError::new("file.encoding", problem)
    })
}

/// Validates a CSV delimiter and returns it as a byte.
fn single_byte(delimiter: char) -> Result<u8, MappingError> {
    match u8::try_from(delimiter) {
        Ok(byte) if byte.is_ascii() && !matches!(byte, b'"' | b'\r' | b'\n') => Ok(byte),
        _ => Err(MappingError::new(
            "file.delimiter",
            "must be one ASCII character other than a double quote or a line break",
        )),
    }
}
