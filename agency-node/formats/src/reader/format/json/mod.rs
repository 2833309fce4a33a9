//! The JSON reader: one object per line, whose keys are the columns. If the file is one array of objects, each element
//! counts as a line.
//!
//! If a line lacks a column's key, that cell is missing. A key that occurs in no line causes no error either, because
//! such an error would reveal whether any record has that key. Nested keys are addressed with a dot (`visit.date`). An
//! array reads as a missing cell. The array's JSON text is available through `Row::list`, for conversations, arrays and
//! lists of codes.

mod array;
mod texts;

use std::cell::RefCell;
use std::collections::HashMap;
use std::fmt;
use std::io::{BufRead, BufReader, Read};

use serde::de::{self, DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value as Json};

use self::array::{Position, begins_array, read_element};
use crate::error::{DataError, NOT_UTF8};
use crate::reader::decode::Utf8Reader;
use crate::row::{Cell, Defect, Row};
use crate::{Notes, Table, WholeRow};
use tributary_value::matching::fold;

/// Maximum line length in bytes.
const MAX_LINE_BYTES: u64 = 64 << 20;

/// Maximum length in bytes of a line whose arrays are kept. A parsed array needs many times as much memory as its JSON
/// text.
const MAX_LINE_WITH_LISTS: usize = 4 << 20;

/// Maximum allowed nesting depth of objects.
const MAX_DEPTH: usize = 16;

/// 2^63, the smallest positive floating-point number that does not fit in an `i64`.
const I64_LIMIT: f64 = 9_223_372_036_854_775_808.0;

/// The message for column-oriented JSON, which pandas writes by default.
const BY_COLUMNS: &str = "column-oriented JSON (one object with whole columns) is not supported: JSON lines have an \
    object per record, as pandas' `to_json(orient=\"records\", lines=True)` writes them";

/// A table of JSON lines, or a JSON array of records.
pub struct JsonLines<R> {
    source: BufReader<Utf8Reader<R>>,
    columns: Columns,
    text: Vec<u8>,
    line: u64,
    /// Whether exactly one line has been read and it is column-oriented JSON; `None` before the first line.
    by_columns: Option<bool>,
    /// Whether the file is one array; `None` until its first bytes decide.
    is_array: Option<bool>,
    position: Position,
}

/// Maximum number of keys whose column lookup is cached.
const MAX_CACHED_KEYS: usize = 10_000;

/// Maps JSON keys to cell positions.
#[derive(Default)]
struct Columns {
    width: usize,
    /// The cell positions of each selected column, by exact name.
    exact: HashMap<String, Vec<usize>>,
    /// The exact name for each name as normalised by `fold`, or `None` if two selected names fold to it.
    folded: HashMap<String, Option<String>>,
    /// Cached lookups of keys that are not exact names.
    cache: RefCell<HashMap<String, Option<String>>>,
    /// Whether any selected column is nested in an object.
    nested: bool,
    /// Whether the arrays of the current line are kept.
    keeps_lists: std::cell::Cell<bool>,
}

impl Columns {
    /// Returns a key's cell positions, and whether the name matched exactly.
    fn find(&self, key: &str) -> Option<(&Vec<usize>, bool)> {
        if let Some(positions) = self.exact.get(key) {
            return Some((positions, true));
        }
        let mut cache = self.cache.borrow_mut();
        let name = match cache.get(key) {
            Some(name) => name.clone(),
            None => {
                let name = self.folded.get(&fold(key)).cloned().flatten();
                if cache.len() < MAX_CACHED_KEYS {
                    cache.insert(key.to_owned(), name.clone());
                }
                name
            }
        };
        self.exact.get(&name?).map(|positions| (positions, false))
    }
}

impl<R: Read> JsonLines<R> {
    /// Creates a reader that detects the encoding.
    pub fn new(source: R) -> Self {
        Self::with_encoding(source, None)
    }

    /// Like [`JsonLines::new`], with the encoding to use if there is no byte order mark.
    pub fn with_encoding(source: R, encoding: Option<&'static encoding_rs::Encoding>) -> Self {
        let source = BufReader::with_capacity(1 << 18, Utf8Reader::new(source, encoding));
        let (columns, text) = (Columns::default(), Vec::new());
        Self {
            source,
            columns,
            text,
            line: 0,
            by_columns: None,
            is_array: None,
            position: Position::BeforeArray,
        }
    }

    /// Forces the encoding that the file had at registration, if one is given. With `None`, the encoding is detected
    /// from the first bytes, so the first row can affect how all others are read.
    #[must_use]
    pub fn fixed_encoding(mut self, encoding: Option<&'static encoding_rs::Encoding>) -> Self {
        encoding.into_iter().for_each(|encoding| self.source.get_mut().fix_encoding(encoding));
        self
    }

    /// Sets whether the file was one array at registration. With `None`, its first bytes decide.
    #[must_use]
    pub fn fixed_framing(self, is_array: Option<bool>) -> Self {
        Self { is_array, ..self }
    }

    /// Returns the text of the next record, which need not be valid JSON, or `None` after the last.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub fn next_record(&mut self) -> std::io::Result<Option<&[u8]>> {
        while self.read_line()?.is_some() {
            if !self.text.trim_ascii().is_empty() {
                return Ok(Some(self.text.trim_ascii()));
            }
        }
        Ok(None)
    }

    /// Reads the next line into `text`. Returns `None` at the end, and `Some(false)` if the line was too long and was
    /// skipped.
    fn read_line(&mut self) -> std::io::Result<Option<bool>> {
        self.text.clear();
        if self.is_array.is_none() {
            self.is_array = Some(begins_array(self.source.fill_buf()?));
        }
        if self.is_array == Some(true) {
            return read_element(
                &mut self.source,
                &mut self.position,
                MAX_LINE_BYTES as usize,
                &mut self.text,
            );
        }
        let read = (&mut self.source).take(MAX_LINE_BYTES).read_until(b'\n', &mut self.text)?;
        if read as u64 == MAX_LINE_BYTES && self.text.last() != Some(&b'\n') {
            while self.text.last() != Some(&b'\n') && !self.text.is_empty() {
                self.text.clear();
                (&mut self.source).take(MAX_LINE_BYTES).read_until(b'\n', &mut self.text)?;
            }
            return Ok(Some(false));
        }
        Ok((read > 0).then_some(true))
    }

    /// Reads the next non-empty line, with the same result as [`Self::read_line`].
    fn next_line(&mut self) -> Result<Option<bool>, DataError> {
        loop {
            let read = self.read_line();
            let read = read.map_err(|source| DataError::Io { path: Default::default(), source })?;
            self.line += u64::from(read.is_some());
            if read != Some(true) || !self.text.trim_ascii().is_empty() {
                return Ok(read);
            }
        }
    }
}

impl<R: Read> Table for JsonLines<R> {
    fn has_typed_texts(&self) -> bool {
        true
    }

    fn select(&mut self, columns: &[String]) -> Result<(), DataError> {
        let mut by_name: HashMap<String, Vec<usize>> = HashMap::new();
        for (at, column) in columns.iter().enumerate() {
            by_name.entry(column.trim().to_owned()).or_default().push(at);
        }
        let nested = columns.iter().any(|column| column.contains('.'));
        let mut folded = HashMap::new();
        for name in by_name.keys() {
            let entry = folded.entry(fold(name));
            entry.and_modify(|other| *other = None).or_insert(Some(name.clone()));
        }
        self.columns =
            Columns { width: columns.len(), exact: by_name, folded, nested, ..Columns::default() };
        Ok(())
    }

    fn next(&mut self, row: &mut Row) -> Result<bool, DataError> {
        let Some(is_within_limit) = self.next_line()? else { return Ok(false) };
        let text = self.text.trim_ascii();
        let is_parsed = is_within_limit
            && (parse(text, self.line, &self.columns, row)
                || replace_non_finite(text)
                    .is_some_and(|text| parse(&text, self.line, &self.columns, row)));
        if !is_parsed {
            row.start(self.line, self.columns.width);
            row.set_defect(Defect::Malformed(match text {
_ if self.position == Position::Ended => {
                    "the file is not one complete JSON array: export it again, and if it has become JSON lines, register it again"
                }
                _ if std::str::from_utf8(text).is_err() => NOT_UTF8,
                _ if self.is_array == Some(true) => "the array's element with this number is not a JSON object with unique keys",
                [b'['] | [b'[', b' ' | b'{', ..] | [b'{'] => {
                    "JSON lines have one whole object per line, as `jq -c` writes them; if the file has become one array of \
                     objects, register it again"
                }
                _ => "not a JSON object with unique keys",
            }));
        }
        Ok(true)
    }

    fn next_texts(
        &mut self,
        on_text: &mut dyn FnMut(&str, &[u8]),
    ) -> Result<Option<bool>, DataError> {
        let Some(is_within_limit) = self.next_line()? else {
            return match self.by_columns {
                Some(true) => Err(DataError::Malformed(BY_COLUMNS.to_owned())),
                _ => Ok(None),
            };
        };
        let text = self.text.trim_ascii();
        let is_first_line = self.by_columns.is_none() && self.is_array != Some(true);
        self.by_columns = Some(is_first_line && texts::is_column_oriented(text));
        // If the line is parsed again after `NaN` and `Infinity` are replaced, `on_text` receives some texts twice, but
        // the survey (the scan that infers the table's format) counts each key once per row.
        let is_parsed = is_within_limit
            && (texts::visit(text, on_text)
                || replace_non_finite(text).is_some_and(|text| texts::visit(&text, on_text)));
        Ok(Some(is_parsed))
    }

    fn whole_row(&self, whole: &mut WholeRow) {
        let text = self.text.trim_ascii();
        if !text.starts_with(b"{") && !text.starts_with(b"[") {
            return whole.set_undivided(self.line, text);
        }
        whole.cells.start(self.line, 0);
        if text.len() > MAX_LINE_WITH_LISTS {
            return;
        }
        let parse = |text: &[u8]| serde_json::from_slice::<Map<String, Json>>(text).ok();
        let object = parse(text).or_else(|| parse(&replace_non_finite(text)?));
        for (key, value) in object.into_iter().flatten() {
            let at = whole.cells.push();
            match value {
                Json::Null => {}
                Json::String(text) => whole.cells.set_text(at, text.as_bytes()),
                Json::Number(number) => whole.cells.set_real(at, number.as_f64().unwrap_or(0.0)),
                // These values are no caption and no note, so any number can stand for them.
                Json::Bool(_) | Json::Array(_) | Json::Object(_) => whole.cells.set_integer(at, 0),
            }
            whole.keys.push(key);
        }
    }

    fn names(&self) -> Option<Vec<String>> {
        None
    }

    fn notes(&self) -> Notes {
        let mut notes = self.source.get_ref().notes();
        notes.structure.is_json_array = self.is_array == Some(true);
        notes
    }
}

/// Reads a line into a row; `false` if the line is not a valid JSON object, is nested too deeply, or has ambiguous keys
/// for a column.
fn parse(text: &[u8], line: u64, columns: &Columns, row: &mut Row) -> bool {
    let mut attempt = |keeps_lists: bool| {
        columns.keeps_lists.set(keeps_lists);
        row.start(line, columns.width);
        let mut reader = serde_json::Deserializer::from_slice(text);
        let object = Object { columns, row: &mut *row, prefix: "", depth: 0 };
        object.deserialize(&mut reader).and_then(|()| reader.end()).is_ok()
    };
    // An array that cannot be parsed, such as one with an unpaired surrogate, must not invalidate the row's other
    // cells.
    (text.len() <= MAX_LINE_WITH_LISTS && attempt(true)) || attempt(false)
}

/// Rewrites `NaN` and `Infinity`, which Python and others emit, as valid JSON. Returns `None` if the line has neither.
fn replace_non_finite(text: &[u8]) -> Option<Vec<u8>> {
    const WORDS: [(&[u8], &[u8]); 3] =
        [(b"-Infinity", b"\"-inf\""), (b"Infinity", b"\"inf\""), (b"NaN", b"null")];
    let (mut out, mut rest, mut in_string, mut found) = (Vec::new(), text, false, false);
    while let [first, tail @ ..] = rest {
        let word = WORDS.iter().find(|(word, _)| !in_string && rest.starts_with(word));
        if let Some((word, json)) = word {
            out.extend_from_slice(json);
            (rest, found) = (rest.get(word.len()..)?, true);
            continue;
        }
        out.push(*first);
        rest = tail;
        match first {
            b'"' => in_string = !in_string,
            // An escaped character does not end the string.
            b'\\' if in_string => {
                out.extend(rest.first());
                rest = rest.get(1..).unwrap_or_default();
            }
            _ => {}
        }
    }
    found.then_some(out)
}

/// An object whose keys are columns.
struct Object<'a> {
    columns: &'a Columns,
    row: &'a mut Row,
    /// The dotted path of this object's key; empty for the line's top-level object.
    prefix: &'a str,
    depth: usize,
}

impl<'de> DeserializeSeed<'de> for Object<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<(), D::Error> {
        from.deserialize_map(self)
    }
}

impl<'de> Visitor<'de> for Object<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        // The columns that a key has already set, each with whether that key matched the column's name exactly.
        let mut seen: Vec<(&Vec<usize>, bool)> = Vec::new();
        let mut path = String::new();
        while let Some(key) = map.next_key::<std::borrow::Cow<'de, str>>()? {
            let name = match self.prefix {
                "" => key.trim(),
                prefix => {
                    path.clear();
                    path.extend([prefix, ".", key.trim()]);
                    &path
                }
            };
            let found = self.columns.find(name);
            let is_same_column = |(other, _): &&mut (&Vec<usize>, bool)| {
                found.is_some_and(|(positions, _)| std::ptr::eq(*other, positions))
            };
            let exact = found.is_some_and(|(_, exact)| exact);
            let mut positions = found.map(|(positions, _)| positions);
            match seen.iter_mut().find(is_same_column) {
                // Two keys for one column are ambiguous unless exactly one of them is the exact name.
                Some((_, true)) if exact => return Err(de::Error::custom("duplicate key")),
                Some((_, false)) if !exact => return Err(de::Error::custom("duplicate key")),
                Some((_, true)) => positions = None,
                Some(other) => {
                    other.1 = true;
                    other.0.iter().for_each(|at| self.row.set_cell(*at, Cell::Missing));
                }
                None => seen.extend(found),
            }
            if positions.is_none() && !self.columns.nested {
                map.next_value::<IgnoredAny>()?;
                continue;
            }
            map.next_value_seed(Value {
                columns: self.columns,
                row: &mut *self.row,
                positions: positions.map_or(&[], Vec::as_slice),
                name,
                depth: self.depth,
            })?;
        }
        Ok(())
    }
}

/// A visitor for a value, which is a cell or a nested object.
struct Value<'a> {
    columns: &'a Columns,
    row: &'a mut Row,
    positions: &'a [usize],
    name: &'a str,
    depth: usize,
}

impl<'de> DeserializeSeed<'de> for Value<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<(), D::Error> {
        from.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Value<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value")
    }

    fn visit_unit<E>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_bool<E>(self, value: bool) -> Result<(), E> {
        let text: &[u8] = if value { b"true" } else { b"false" };
        self.positions.iter().for_each(|at| self.row.set_text(*at, text));
        Ok(())
    }

    fn visit_i64<E>(self, value: i64) -> Result<(), E> {
        self.positions.iter().for_each(|at| self.row.set_integer(*at, value));
        Ok(())
    }

    fn visit_u64<E>(self, value: u64) -> Result<(), E> {
        match i64::try_from(value) {
            Ok(value) => self.positions.iter().for_each(|at| self.row.set_integer(*at, value)),
            Err(_) => {
                let text = value.to_string();
                self.positions.iter().for_each(|at| self.row.set_text(*at, text.as_bytes()));
            }
        }
        Ok(())
    }

    fn visit_f64<E>(self, value: f64) -> Result<(), E> {
        // One missing value makes exporters write a whole column as floats. `7.0` is therefore read as the integer 7,
        // so that `7.0` and `7` identify the same person. An identifier that is too large for a float to hold exactly
        // stays valid, because the exporter has rounded all identifiers of the column in the same way.
        let is_whole = value.fract() == 0.0 && value.abs() < I64_LIMIT;
        self.positions.iter().for_each(|at| {
            if is_whole {
                self.row.set_integer(*at, value as i64)
            } else {
                self.row.set_real(*at, value)
            }
        });
        Ok(())
    }

    fn visit_str<E>(self, text: &str) -> Result<(), E> {
        self.positions.iter().for_each(|at| self.row.set_text(*at, text.as_bytes()));
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<(), A::Error> {
        if self.depth >= MAX_DEPTH {
            return Err(de::Error::custom("nested too deeply"));
        }
        let Self { columns, row, name, depth, .. } = self;
        Object { columns, row, prefix: name, depth: depth + 1 }.visit_map(map)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<(), A::Error> {
        if self.positions.is_empty() || !self.columns.keeps_lists.get() {
            while seq.next_element::<IgnoredAny>()?.is_some() {}
            return Ok(());
        }
        let mut items = Vec::new();
        while let Some(item) = seq.next_element()? {
            items.push(item);
        }
        let json = Json::Array(items).to_string();
        self.positions.iter().for_each(|at| self.row.set_list(*at, json.as_bytes()));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the column `a`, with `!` for an unreadable row.
    fn read(text: &str, is_array: Option<bool>) -> Vec<String> {
        let mut table = JsonLines::new(text.as_bytes()).fixed_framing(is_array);
        table.select(&["a".to_owned()]).unwrap();
        let (mut row, mut cells) = (Row::default(), Vec::new());
        while table.next(&mut row).unwrap() {
            let cell = String::from_utf8_lossy(row.cell(0).text(&mut Vec::new())).into_owned();
            cells.push(if row.defect().is_some() { "!".to_owned() } else { cell });
        }
        cells
    }

    #[test]
    fn each_element_of_an_array_is_a_row_and_damage_is_reported() {
        let long = "x".repeat(300_000);
        let elements = r#"{"a": "\"}],\\", "b": [{}, 1]}, 7, {"a": tru}"#;
        let text = format!("\u{feff} [\r\n{elements},\n{{\n\"a\": \"{long}\"}}\n]\n");
        assert_eq!(read(&text, None), ["\"}],\\", "!", "!", long.as_str()]);
        assert!(read("[ ]", None).is_empty());
        for damaged in [r#"[{"a": 1},"#, r#"[{"a": 1}, {"a": 2"#, r#"[{"a": 1}] [{"a": 2}]"#] {
            assert_eq!(read(damaged, None), ["1", "!"], "{damaged}");
        }
    }

    #[test]
    fn a_first_line_cannot_turn_registered_lines_into_an_array() {
        assert_eq!(read("[{\n{\"a\": 1}\n", Some(false)), ["!", "1"]);
    }

    #[test]
    fn an_array_is_always_a_missing_cell_and_is_also_kept_as_a_list_if_it_can_be_parsed() {
        let text = "{\"a\": [1, \"x\"], \"b\": 1}\n{\"a\": [\"\\ud83d\", 1e999], \"b\": 1}\n";
        let (mut table, mut row) = (JsonLines::new(text.as_bytes()), Row::default());
        table.select(&["a".to_owned(), "b".to_owned()]).unwrap();
        for list in [Some(&b"[1,\"x\"]"[..]), None] {
            assert!(table.next(&mut row).unwrap());
            assert_eq!(
                (row.cell(0), row.cell(1), row.list(0)),
                (Cell::Missing, Cell::Integer(1), list)
            );
        }
    }
}
