//! The layout of fixed-width text: name and position of each field, as a codebook lists them.

use std::collections::HashSet;
use std::path::Path;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{ReadOptions, Row, column_key};

/// Maximum record length in bytes, which is also the last position that a field may have.
pub(super) const MAX_RECORD_BYTES: usize = 1 << 20;

/// Maximum number of implied decimal places.
const MAX_DECIMALS: usize = 15;

/// The unit of a layout's positions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Positions {
    /// Every letter takes one position.
    Characters,
    /// Every byte takes one position, so that `ñ` takes two in UTF-8.
    Bytes,
}

impl FromStr for Positions {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "characters" => Ok(Self::Characters),
            "bytes" => Ok(Self::Bytes),
            _ => Err("expected `characters` or `bytes`"),
        }
    }
}

/// One field of a fixed-width record.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Field {
    /// The name of the column.
    name: String,
    /// The 1-based position of the field's first character. By default, the field follows the previous one.
    #[serde(skip_serializing_if = "Option::is_none")]
    start: Option<usize>,
    /// The 1-based position of the field's last character. Set either this or `width`.
    #[serde(skip_serializing_if = "Option::is_none")]
    end: Option<usize>,
    /// The number of characters in the field.
    #[serde(skip_serializing_if = "Option::is_none")]
    width: Option<usize>,
    /// Number of implied decimal places: with `decimals = 2`, `01250` is read as 12.5. It does not apply to numbers
    /// that contain a decimal point.
    #[serde(skip_serializing_if = "Option::is_none")]
    decimals: Option<usize>,
}

/// A validated field.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Span {
    pub(super) name: String,
    /// The zero-based character range.
    pub(super) range: std::ops::Range<usize>,
    pub(super) decimals: usize,
}

/// A checked layout. Fields may overlap and leave gaps, as they do in codebooks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Vec<Field>", into = "Vec<Field>")]
pub struct Layout(pub(super) Vec<Span>);

impl Layout {
    /// Reads a layout from a table with a row for each field, whose columns are the keys of [`Field`]. Other columns
    /// are ignored.
    ///
    /// # Errors
    /// A description of the problem with the file or a field.
    pub fn from_file(path: impl AsRef<Path>) -> Result<Self, String> {
        const KEYS: [&str; 5] = ["name", "start", "end", "width", "decimals"];
        let path = path.as_ref();
        let mut table =
            crate::open(path, ReadOptions::from_path(path)).map_err(|e| e.to_string())?;
        let names: Vec<String> =
            table.names().into_iter().flatten().map(|n| column_key(&n)).collect();
        let has = |key: &str| names.iter().any(|name| name == key);
        if !has("name") || !(has("end") || has("width")) {
            let expected =
                "the header `name,start,end` or `name,start,width`, and a row for each field";
            return Err(format!("a layout is a CSV file with {expected}"));
        }
        let keys: Vec<String> = KEYS.into_iter().filter(|key| has(key)).map(String::from).collect();
        table.select(&keys).map_err(|e| e.to_string())?;
        let (mut row, mut fields) = (Row::default(), Vec::new());
        while table.next(&mut row).map_err(|e| e.to_string())? {
            if let Some(error) = crate::DataError::from_row(&row) {
                return Err(error.to_string());
            }
            let text = |key: &str| {
                let at = keys.iter().position(|selected_key| selected_key == key)?;
                let text = String::from_utf8_lossy(row.cell(at).text(&mut Vec::new())).into_owned();
                Some(text).filter(|text| !text.is_empty())
            };
            let number = |key: &str| {
                let parsed = text(key).map(|text| text.trim_end_matches(".0").parse()).transpose();
                parsed.map_err(|_| format!("line {}: {key} is not a whole number", row.line()))
            };
            fields.push(Field {
                name: text("name").unwrap_or_default(),
                start: number("start")?,
                end: number("end")?,
                width: number("width")?,
                decimals: number("decimals")?,
            });
        }
        fields.try_into()
    }

    /// Returns the length of a complete record in characters, which is the largest end position of any field.
    pub(super) fn record_length(&self) -> usize {
        self.0.iter().map(|span| span.range.end).max().unwrap_or(0)
    }
}

impl Field {
    /// Validates the field and resolves its range. `previous_end` is the last position of the preceding field.
    fn check(self, previous_end: usize) -> Result<Span, String> {
        let Self { name, start, end, width, decimals } = self;
        let problem = |text: &str| format!("field {name:?} of the layout: {text}");
        let first = start.unwrap_or(previous_end + 1).checked_sub(1);
        let first = first.ok_or_else(|| problem("`start` must be at least 1"))?;
        let end = match (end, width.map(|width| first.saturating_add(width))) {
            (Some(end), Some(by_width)) if end != by_width => {
                return Err(problem(
                    "`end` and `width` disagree; `end` is the field's last position",
                ));
            }
            (Some(end), _) | (_, Some(end)) => end,
            (None, None) => return Err(problem("`end` or `width` is required")),
        };
        if end <= first {
            return Err(problem("the field ends before it starts"));
        }
        if end > MAX_RECORD_BYTES {
            return Err(problem(&format!("the field ends after position {MAX_RECORD_BYTES}")));
        }
        let decimals = decimals.unwrap_or(0);
        if decimals > MAX_DECIMALS {
            return Err(problem(&format!("the field has more than {MAX_DECIMALS} decimals")));
        }
        if name.trim().is_empty() {
            return Err(problem("the field needs a name"));
        }
        Ok(Span { name: name.trim().to_owned(), range: first..end, decimals })
    }
}

impl TryFrom<Vec<Field>> for Layout {
    type Error = String;

    fn try_from(fields: Vec<Field>) -> Result<Self, String> {
        let (mut spans, mut names): (Vec<Span>, _) = (Vec::new(), HashSet::new());
        for field in fields {
            let span = field.check(spans.last().map_or(0, |previous| previous.range.end))?;
            if !names.insert(span.name.clone()) {
                return Err(format!(
                    "the layout has two fields named {:?}: rename or remove one",
                    span.name
                ));
            }
            spans.push(span);
        }
        if spans.is_empty() { Err("the layout has no fields".into()) } else { Ok(Self(spans)) }
    }
}

impl From<Layout> for Vec<Field> {
    fn from(layout: Layout) -> Self {
        let field = |Span { name, range, decimals }| Field {
            name,
            start: Some(range.start + 1),
            end: Some(range.end),
            width: None,
            decimals: Some(decimals).filter(|decimals| *decimals > 0),
        };
        layout.0.into_iter().map(field).collect()
    }
}
