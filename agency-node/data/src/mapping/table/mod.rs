//! A table adapter that applies a mapping.

mod batches;
mod dated;
mod identified;

use std::collections::{BTreeMap, HashMap};

use self::batches::Batches;
use self::identified::{IdentifierReader, Locator};
use super::Mapping;
use super::card_rules::CellRule;
use super::elements;
use super::expression::Value;
use super::fields::Unmapped;
use super::identities::Pass;
use super::missing::MissingCodes;
use super::rule::Rule;
use crate::error::{DataError, MappingError};
use crate::identifier::IdentifierRule;
use crate::source::batch::CellLayout;
use crate::source::column_format::ColumnFormat;
use crate::source::{Batch, Cell, Defect, Notes, Row, Table, UnmappedCodes, Zone};
use tributary_settings::nearest::nearest;
use tributary_value::matching::fold;

/// Maximum number of distinct codes, among those missing from a rule's code table, that are recorded per column.
const MAX_RECORDED_CODES: usize = 200;

/// A table whose column names, codes and units are translated by a [`Mapping`].
pub struct MappedTable<'a> {
    inner: Box<dyn Table + 'a>,
    mapping: &'a Mapping,
    sources: Vec<ColumnSource<'a>>,
    /// The positions, in a source row, of the columns that the row filter reads.
    filter_positions: Vec<usize>,
    /// The position and format of each source column that the mapping's `[written]` section declares.
    formats: Vec<(usize, &'a ColumnFormat)>,
    /// The position and codes of each source column that has missing-value codes of its own.
    missing: Vec<(usize, MissingCodes)>,
    /// The columns whose empty cells are lists without codes, beside those of the mapping.
    empty_list_names: Vec<String>,
    /// The positions of all such columns in a mapped row.
    empty_lists: Vec<usize>,
    /// The selected columns for which the card has a rule.
    card_columns: Vec<CardColumn<'a>>,
    /// The positions, in a source row, of the columns from which an identifier is derived.
    person_inputs: Vec<usize>,
    /// The column that groups the rows into privacy units, and its reader once the columns are selected.
    identifier_column: Option<String>,
    identifier: Option<IdentifierReader<'a>>,
    locator: Locator,
    pass: Pass,
    input: Row,
    batches: Batches,
    zone: Zone,
    /// For each dictionary code of the date of first entry, whether its rows are read.
    is_in_periods: Vec<bool>,
    /// Number of rows that the row filter, the periods or later versions have excluded.
    filtered_rows: u64,
    records_unlisted_codes: bool,
    /// The person identifier column. Its cells are never reformatted, because that could merge two people.
    person_column: Option<String>,
}

/// A selected column with a rule of the dataset's card.
struct CardColumn<'a> {
    /// The column's position in a mapped row.
    position: usize,
    rule: &'a CellRule,
    is_person: bool,
}

impl CardColumn<'_> {
    fn apply(&self, cells: &mut Row, at: usize) {
        if self.is_person {
            self.rule.apply_to_person(cells, at)
        } else {
            self.rule.apply(cells, at)
        }
    }
}

/// The source of one selected column.
struct ColumnSource<'a> {
    /// The mapped column's name and rule, or `None` if a column of the file is passed through unchanged.
    rule: Option<(&'a str, &'a Rule)>,
    /// The positions of the column's inputs in a source row.
    positions: Vec<usize>,
    /// Number of cells whose code is not in the rule's code table.
    unlisted: u64,
    /// The number of cells with each unlisted code, if recording is enabled.
    codes: BTreeMap<String, u64>,
}

impl<'a> MappedTable<'a> {
    /// Wraps a table with a mapping.
    pub fn new(inner: Box<dyn Table + 'a>, mapping: &'a Mapping) -> Self {
        Self {
            inner,
            mapping,
            sources: Vec::new(),
            filter_positions: Vec::new(),
            formats: Vec::new(),
            missing: Vec::new(),
            empty_list_names: Vec::new(),
            empty_lists: Vec::new(),
            card_columns: Vec::new(),
            person_inputs: Vec::new(),
            identifier_column: mapping
                .admitted
                .as_ref()
                .map(|units| units.identifier.column.clone()),
            identifier: None,
            locator: Locator::default(),
            pass: Pass::default(),
            input: Row::default(),
            batches: Batches::default(),
            zone: mapping.zone(),
            is_in_periods: Vec::new(),
            filtered_rows: 0,
            records_unlisted_codes: false,
            person_column: None,
        }
    }

    /// Enables recording of the codes that no code table lists, for the local data report.
    pub fn recording_unlisted_codes(self) -> Self {
        Self { records_unlisted_codes: true, ..self }
    }

    /// Reads the empty cells of these columns as lists without codes, as the mapping's `empty_means_none` does.
    pub fn with_empty_lists(self, columns: &[String]) -> Self {
        Self { empty_list_names: columns.to_vec(), ..self }
    }

    /// Sets the job's person identifier column, or else its key.
    pub fn with_person_column(self, column: Option<&str>) -> Self {
        Self { person_column: column.map(|column| column.trim().to_owned()), ..self }
    }

    fn source(
        &self,
        column: &str,
        needed: &mut NeededColumns,
    ) -> Result<ColumnSource<'a>, DataError> {
        let mapping = self.mapping;
        let source =
            |rule, positions| ColumnSource { rule, positions, unlisted: 0, codes: BTreeMap::new() };
        if let Some((name, rule)) = mapping.rule(column) {
            self.check_name_collision(column.trim(), name, rule)?;
            let positions = rule.inputs().iter().map(|input| needed.position(input)).collect();
            return Ok(source(Some((name.as_str(), rule)), positions));
        }
        match mapping.unmapped {
            Unmapped::Keep => Ok(source(None, vec![needed.position(column.trim())])),
            Unmapped::Hide => {
                let near = nearest(column.trim(), mapping.columns()).map(str::to_owned);
                Err(DataError::MissingColumn { column: column.to_owned(), nearest: near })
            }
        }
    }

    /// Returns the card's rule for the column that is selected at `position`, if it has one.
    fn card_column(&self, position: usize, column: &str) -> Option<CardColumn<'a>> {
        let (mapping, column) = (self.mapping, column.trim());
        let (name, rule) = mapping.card_rules.rule(column)?;
        let has_both = |names: Vec<String>| {
            [name, column].iter().all(|wanted| names.iter().any(|name| name.trim() == *wanted))
        };
        // A table may have two columns whose names differ only in case.
        if name != column && self.names().is_some_and(has_both) {
            return None;
        }
        Some(CardColumn {
            position,
            rule,
            is_person: Some(column) == self.person_column.as_deref(),
        })
    }

    /// Rejects a rule that matched only by case-insensitive name comparison if the file has a distinct column of the
    /// requested name. Otherwise a label `y` would be confused with a feature `Y`.
    fn check_name_collision(
        &self,
        column: &str,
        name: &str,
        rule: &Rule,
    ) -> Result<(), MappingError> {
        if column == name {
            return Ok(());
        }
        let (names, key) = (self.inner.names().unwrap_or_default(), fold(column));
        let has = |wanted: &str| names.iter().any(|name| name.trim() == wanted);
        let is_read = |input: &String| input == column || (fold(input) == key && !has(input));
        if !has(column) || rule.inputs().iter().any(is_read) {
            return Ok(());
        }
        let problem = format!(
            "the file already has a column {column:?}, and spelling variants of a name refer to the same column. To \
             keep both, add an empty rule for the file's column: {column:?} = {{}} under columns"
        );
        Err(MappingError::new(format!("columns.{name}"), problem))
    }

    /// Applies missing-value codes, column formats and the time zone before rules and the filter read the cells.
    fn prepare(&self, input: &mut Row, cells: CellLayout) {
        self.mapping.missing.clear_matching_texts(input);
        self.clear_column_codes(input, cells, false);
        for (column, declared_format) in &self.formats {
            cells
                .column_cells(*column)
                .for_each(|at| declared_format.apply_in_zone(input, at, &self.zone));
        }
        self.mapping.missing.clear_matching_numbers(input);
        self.clear_column_codes(input, cells, true);
        if !self.mapping.missing.is_empty() {
            (0..input.len()).for_each(|at| elements::clear_codes(&self.mapping.missing, input, at));
        }
        let sources_with_rules = self.sources.iter().filter(|source| source.rule.is_some());
        let input_positions =
            sources_with_rules.flat_map(|source| &source.positions).chain(&self.filter_positions);
        for column in input_positions.filter(|column| !self.person_inputs.contains(column)) {
            cells.column_cells(*column).for_each(|at| localise(input, at, &self.zone));
        }
    }

    /// Clears the cells that are codes of their own column. Numbers can be compared once the formats have been applied.
    fn clear_column_codes(&self, input: &mut Row, cells: CellLayout, compares_numbers: bool) {
        let mut scratch = Vec::new();
        for (column, codes) in &self.missing {
            for at in cells.column_cells(*column) {
                if codes.matches_text(input.cell(at).text(&mut scratch))
                    || (compares_numbers && codes.matches_number(input, at))
                {
                    input.set_cell(at, Cell::Missing);
                } else if compares_numbers {
                    elements::clear_codes(codes, input, at);
                }
            }
        }
    }

    /// Reads the next row of any period.
    fn next_mapped(&mut self, row: &mut Row) -> Result<bool, DataError> {
        let mut input = std::mem::take(&mut self.input);
        let found = self.map_row(&mut input, row);
        self.input = input;
        found
    }

    /// Reads source rows into `input` until one passes the filter, and maps it to `row`. Returns false at the end of
    /// the table.
    fn map_row(&mut self, input: &mut Row, row: &mut Row) -> Result<bool, DataError> {
        while self.inner.next(input)? {
            let path = self.identifier.as_ref().and_then(|_| self.inner.file_path());
            let location = self.locator.locate(path, input.line());
            if !is_malformed(input) {
                // This comes first, because a marker of missing values leaves an empty cell too.
                let empty_lists = self.find_empty_lists(input);
                self.prepare(input, CellLayout::Row);
                if self.is_admitted(input, location) && self.apply_filter(input) == Some(true) {
                    self.write_row(input, row);
                    // The filter and other rules have seen the empty cell, whichever columns a job selects.
                    empty_lists.into_iter().for_each(|at| row.set_text(at, b"[]"));
                    return Ok(true);
                }
            } else if self.identifier.is_none() {
                // With an identifier, the row account would count a malformed row that may repeat a unit or lie in another period.
                row.start(input.line(), self.sources.len());
                input.defect().into_iter().for_each(|defect| row.set_defect(defect));
                return Ok(true);
            }
            self.filtered_rows += 1;
        }
        Ok(false)
    }

    /// Returns the positions, in a mapped row, of the lists without codes that a source row has as empty cells.
    fn find_empty_lists(&self, input: &Row) -> Vec<usize> {
        let is_empty = |position: &usize| input.codes_text(*position, &mut Vec::new()).is_empty();
        let has_no_codes = |at: &usize| {
            self.sources.get(*at).is_some_and(|source| source.positions.iter().all(is_empty))
        };
        self.empty_lists.iter().copied().filter(has_no_codes).collect()
    }

    /// Returns whether the row filter keeps a prepared source row, or `None` if a cell is missing or invalid.
    fn apply_filter(&self, input: &Row) -> Option<bool> {
        let Some(filter) = &self.mapping.row_filter else { return Some(true) };
        match filter.value(input, &self.filter_positions, &self.zone) {
            Value::Boolean(keeps) => Some(keeps),
            _ => None,
        }
    }

    /// Maps a prepared source row to `row`.
    fn write_row(&mut self, input: &Row, row: &mut Row) {
        row.start(input.line(), self.sources.len());
        for (i, source) in self.sources.iter_mut().enumerate() {
            let (codes, unlisted) = (&mut source.codes, &mut source.unlisted);
            let records_unlisted_codes = self.records_unlisted_codes;
            write_mapped_cell(source.rule, (input, &source.positions), (&mut *row, i), |code| {
                *unlisted += 1;
                if records_unlisted_codes
                    && (codes.len() < MAX_RECORDED_CODES || codes.contains_key(code))
                {
                    *codes.entry(code.to_owned()).or_default() += 1;
                }
            });
        }
        self.card_columns.iter().for_each(|column| column.apply(row, column.position));
        input.defect().into_iter().for_each(|defect| row.set_defect(defect));
    }

    /// Attributes an error about a source column to the rule that reads the column.
    fn attribute_to_rule(&self, error: DataError) -> DataError {
        let column = match &error {
            DataError::MissingColumn { column, .. }
            | DataError::HeaderBelow { column, .. }
            | DataError::AmbiguousColumn { column }
            | DataError::ColumnType { column, .. } => column,
            _ => return error,
        };
        let reads = |inputs: &[String]| inputs.iter().any(|input| input == column);
        let rules = self.sources.iter().filter_map(|source| source.rule);
        let mut rules = rules.filter(|(_, rule)| reads(rule.inputs()));
        let rule = match rules.next() {
            Some((name, _)) => format!("columns.{name}"),
            None if self
                .mapping
                .row_filter
                .as_ref()
                .is_some_and(|row_filter| reads(row_filter.columns())) =>
            {
                "rows".to_owned()
            }
            None => return error,
        };
        MappingError::new(rule, error.to_string()).into()
    }
}

impl Table for MappedTable<'_> {
    fn wrapped(&self) -> Option<&dyn Table> {
        Some(self.inner.as_ref())
    }

    fn zone(&self) -> Zone {
        self.zone.clone()
    }

    fn identifier_rule(&self) -> IdentifierRule {
        self.mapping.identifier_rule()
    }

    fn select(&mut self, columns: &[String]) -> Result<(), DataError> {
        let columns =
            &Vec::from_iter(columns.iter().cloned().chain(self.date_column().map(str::to_owned)));
        let mut needed = NeededColumns::default();
        self.select_identifier(&mut needed)?;
        for column in columns {
            let source = self.source(column, &mut needed)?;
            if self.empty_list_names.contains(column)
                || source.rule.is_some_and(|(_, rule)| rule.reads_empty_lists())
            {
                self.empty_lists.push(self.sources.len());
            }
            self.sources.push(source);
        }
        let card_columns = columns.iter().enumerate();
        self.card_columns =
            card_columns.filter_map(|(at, name)| self.card_column(at, name)).collect();
        let filter = self.mapping.row_filter.iter().flat_map(|row_filter| row_filter.columns());
        self.filter_positions = filter.map(|column| needed.position(column)).collect();
        let is_person_column =
            |column: &&String| Some(column.trim()) == self.person_column.as_deref();
        let person = columns.iter().position(|column| is_person_column(&column));
        let person =
            person.and_then(|at| self.sources.get(at)).map(|source| source.positions.as_slice());
        let identifier = self.identifier.as_ref().map(IdentifierReader::positions);
        self.person_inputs = [person.unwrap_or_default(), identifier.unwrap_or_default()].concat();
        self.isolate_date();
        let positions = needed.positions.iter().map(|(column, at)| (fold(column), *at));
        let positions: Vec<(String, usize)> = positions.collect();
        let declared_format = self.mapping.column_formats.iter();
        self.formats = declared_format
            .flat_map(|(name, declared_format)| {
                let key = fold(name);
                let positions = positions.iter().filter(move |(column, _)| *column == key);
                positions.map(move |(_, at)| (*at, declared_format))
            })
            .filter(|(at, _)| !self.person_inputs.contains(at))
            .collect();
        let header = self.inner.names().unwrap_or_default();
        let codes = needed.names.iter().map(|name| self.mapping.missing.of_column(name, &header));
        self.missing = codes.enumerate().filter(|(_, codes)| !codes.is_empty()).collect();
        self.inner.select(&needed.names).map_err(|error| self.attribute_to_rule(error))
    }

    fn next(&mut self, row: &mut Row) -> Result<bool, DataError> {
        match &self.mapping.periods {
            Some(filter) => self.next_in_periods(filter, row),
            None => self.next_mapped(row),
        }
    }

    fn next_batch(&mut self, batch: &mut Batch) -> Result<bool, DataError> {
        match &self.mapping.periods {
            _ if !self.empty_lists.is_empty() => Ok(false),
            Some(filter) => self.next_batch_in_periods(filter, batch),
            None if self.identifier.is_some() => Ok(false),
            None => self.map_batch(batch),
        }
    }

    fn names(&self) -> Option<Vec<String>> {
        let mut names: Vec<String> = self.mapping.columns().map(str::to_owned).collect();
        if self.mapping.unmapped == Unmapped::Keep {
            let inner = self.inner.names()?;
            names.extend(inner.into_iter().filter(|n| !self.mapping.columns.contains_key(n)));
        }
        Some(names)
    }

    fn notes(&self) -> Notes {
        let unmapped_of = |source: &ColumnSource<'_>| {
            let (name, rule) = source.rule?;
            rule.has_codes().then(|| UnmappedCodes {
                column: name.to_owned(),
                cells: source.unlisted,
                are_dropped: rule.drops_unlisted_codes(),
                codes: source.codes.iter().map(|(code, count)| (code.clone(), *count)).collect(),
            })
        };
        Notes {
            filtered: self.filtered_rows,
            unmapped: self.sources.iter().filter_map(unmapped_of).collect(),
            ..self.inner.notes()
        }
    }
}

/// Whether a row has no usable cell. An unusable file keeps those of its path, which the filter reads and which name its person.
fn is_malformed(input: &Row) -> bool {
    input.defect().is_some_and(|defect| !matches!(defect, Defect::File(_)))
}

/// Writes the cell that a rule derives from the given input positions, or copies the input cell if there is no rule.
fn write_mapped_cell(
    rule: Option<(&str, &Rule)>,
    (input, positions): (&Row, &[usize]),
    (row, at): (&mut Row, usize),
    mut on_unlisted: impl FnMut(&str),
) {
    let Some((_, rule)) = rule else {
        return positions.iter().for_each(|position| row.copy(at, input, *position));
    };
    if let Some((shape, converted)) = elements::convert(rule, (input, positions), &mut on_unlisted)
    {
        return row.set_array(at, &shape, &converted);
    }
    rule.apply(input, positions, (&mut *row, at), on_unlisted);
    if let [position] = positions {
        row.keep_precision(at, input, *position);
    }
}

/// Converts a timestamp with a UTC offset to the dataset's time zone.
fn localise(row: &mut Row, at: usize, zone: &Zone) {
    if let Cell::Text(text) = row.cell(at)
        && let Some(local) = zone.localised(text)
    {
        row.set_text(at, local.as_bytes());
    }
}

/// The source columns to read, without duplicates.
#[derive(Default)]
struct NeededColumns {
    names: Vec<String>,
    positions: HashMap<String, usize>,
}

impl NeededColumns {
    fn position(&mut self, column: &str) -> usize {
        let next = self.names.len();
        let index = *self.positions.entry(column.to_owned()).or_insert(next);
        if index == next {
            self.names.push(column.to_owned());
        }
        index
    }
}
