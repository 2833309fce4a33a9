//! The conversion of one variable (column) of a SAS, Stata or SPSS file: its type, which is fixed before the first row is
//! converted, and the value of each cell.

use std::collections::BTreeMap;
use std::path::Path;

use serde_json::Value;
use tributary_data::source::signature::StatisticalFormat;

use crate::cells::{Cells, Type};
use crate::dates::{self, Temporal};
use crate::labels::{Coverage, Label, ValueLabels, join_first};
use crate::reader::{Labels, Variable};

/// Names of SAS's built-in number and text formats. Any other non-date format is taken to be user-defined, and its
/// value labels must come from a SAS catalog file.
const SAS_PLAIN_FORMATS: [&str; 24] = [
    "", "$", "$CHAR", "$F", "$HEX", "$UPCASE", "BEST", "BESTD", "COMMA", "COMMAX", "D", "DOLLAR",
    "DOLLARX", "E", "EURO", "EUROX", "F", "HEX", "NEGPAREN", "NUMX", "PERCENT", "PERCENTN", "SSN",
    "Z",
];

/// The widest range of missing-value codes whose whole numbers a card lists.
const MAX_LISTED_RANGE: f64 = 100.0;

/// What is written for a code that has a value label.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Written {
    /// The label.
    Labels,
    /// The code, because the user chose so.
    Codes,
    /// The code, because the labels name only special values of a number.
    Numbers,
}

/// The converter for one variable.
#[derive(Debug)]
pub(crate) struct Column {
    pub(crate) name: String,
    /// The variable label.
    pub(crate) about: String,
    pub(crate) written: Written,
    /// The type of the values as the input file stores them.
    storage_type: Type,
    temporal: Option<Temporal>,
    labels: ValueLabels,
    /// The codes that have a label and are declared missing.
    labelled_missing_codes: Vec<String>,
    /// Inclusive `(low, high)` ranges of the values that the file declares missing. A bound is null if the range is
    /// unbounded on that side.
    missing_ranges: Vec<(Value, Value)>,
    /// A SAS format whose labels were not found.
    unknown_format: Option<String>,
    /// The number of cells so far that have a value label. `unlabelled` counts the non-missing cells without one in a
    /// column that has labels, `invalid_dates` the dates outside the years 1 to 9999, and `dropped_dates` the times of
    /// day that also had a date.
    labelled: u64,
    unlabelled: u64,
    invalid_dates: u64,
    dropped_dates: u64,
}

impl Column {
    /// Creates the converter. `catalog` holds the value labels of SAS formats.
    pub(crate) fn new(
        variable: &Variable,
        format: StatisticalFormat,
        catalog: &BTreeMap<String, Labels>,
    ) -> Self {
        let storage_type = match variable.storage.as_str() {
            "string" => Type::Text,
            "int8" | "int16" | "int32" => Type::Integer,
            "float" => Type::Single,
            _ => Type::Double,
        };
        let temporal =
            Temporal::from_format(format, &variable.format).filter(|_| storage_type != Type::Text);
        let mut column = Self {
            name: variable.name.clone(),
            about: variable.about.clone(),
            written: Written::Labels,
            storage_type,
            temporal,
            labels: ValueLabels::default(),
            labelled_missing_codes: Vec::new(),
            missing_ranges: variable.missing.clone(),
            unknown_format: None,
            labelled: 0,
            unlabelled: 0,
            invalid_dates: 0,
            dropped_dates: 0,
        };
        if temporal.is_some() {
            return column;
        }
        let mut labels = &variable.labels;
        if matches!(format, StatisticalFormat::SasDataSet | StatisticalFormat::SasTransport) {
            let name = dates::format_name(&variable.format);
            match catalog.iter().find(|(known, _)| dates::format_name(known) == name) {
                Some((_, format_labels)) => labels = format_labels,
                None if SAS_PLAIN_FORMATS.contains(&name.as_str()) => {}
                None => column.unknown_format = Some(name),
            }
        }
        // In a numeric column, a letter code denotes a special missing value, such as `.a`, so its label is dropped.
        let (missing, values): (Vec<_>, Vec<_>) = labels
            .iter()
            .filter(|(code, _)| code.is_string() == (storage_type == Type::Text))
            .partition(|(code, _)| column.is_missing(code));
        let label = |(code, text): &(Value, String)| {
            Some(Label { code: column.text(code)?, text: text.clone() })
        };
        column.labels = ValueLabels::new(values.into_iter().filter_map(label).collect());
        column.labelled_missing_codes =
            missing.into_iter().filter_map(|(code, _)| column.text(code)).collect();
        column
    }

    /// The labels of the codes that are not missing.
    pub(crate) fn labels(&self) -> &ValueLabels {
        &self.labels
    }

    /// Returns whether the column's codes are replaced by value labels.
    pub(crate) fn writes_labels(&self) -> bool {
        self.written == Written::Labels && !self.labels.is_empty()
    }

    /// Judges the labels by the distinct values of the column's variable. Labels of texts are always categories.
    pub(crate) fn coverage(&self, variable: &Variable) -> Coverage {
        if self.labels.is_empty() || self.storage_type == Type::Text {
            return Coverage::Categories;
        }
        let counts = variable.counts.iter().filter(|(value, _)| !self.is_missing(value));
        self.labels.coverage(counts.filter_map(|(value, cells)| Some((self.text(value)?, *cells))))
    }

    /// Returns the codes that the file declares missing. Of a range, these are its ends and its labelled codes, and all
    /// its whole numbers if it is short.
    pub(crate) fn missing_codes(&self) -> Vec<String> {
        if self.temporal.is_some() {
            return Vec::new();
        }
        let mut codes = self.labelled_missing_codes.clone();
        for (low, high) in &self.missing_ranges {
            codes.extend([low, high].into_iter().filter_map(|end| self.text(end)));
            if let Some((low, high)) = low.as_f64().zip(high.as_f64())
                && high - low <= MAX_LISTED_RANGE
                && low.abs() < f64::from(i32::MAX)
            {
                codes.extend((low.ceil() as i64..=high.floor() as i64).map(|n| n.to_string()));
            }
        }
        let number = |code: &String| code.parse().unwrap_or(f64::INFINITY);
        codes.sort_by(|a, b| number(a).total_cmp(&number(b)).then_with(|| a.cmp(b)));
        codes.dedup();
        codes
    }

    /// The type of the converted cells.
    pub(crate) fn output_type(&self) -> Type {
        match self.temporal {
            Some(temporal) => temporal.output_type(),
            None if self.writes_labels() => Type::Text,
            None => self.storage_type,
        }
    }

    /// Converts raw values. pyreadstat has already made system and special missing values null.
    pub(crate) fn convert(&mut self, mut raw: Vec<Value>) -> Cells {
        raw.iter_mut()
            .filter(|value| self.is_missing(value))
            .for_each(|value| *value = Value::Null);
        let numbers = raw.iter().map(Value::as_f64);
        if let Some(temporal) = self.temporal {
            let has_date = |number: &f64| temporal.drops_date_of(*number);
            self.dropped_dates += numbers.clone().flatten().filter(has_date).count() as u64;
            let (cells, invalid) = temporal.convert(numbers);
            self.invalid_dates += invalid;
            return cells;
        }
        match self.output_type() {
            Type::Integer => Cells::Integers(numbers.map(|n| n.map(|n| n as i64)).collect()),
            Type::Single => Cells::Singles(numbers.map(|n| n.map(|n| n as f32)).collect()),
            Type::Text => Cells::Texts(raw.iter().map(|value| self.label_or_text(value)).collect()),
            _ => Cells::Doubles(numbers.collect()),
        }
    }

    /// Returns the warnings to show after the last chunk of rows has been converted. `card` is the table's card file.
    pub(crate) fn warnings(&self, card: &Path) -> Vec<String> {
        let Self { name, labelled, unlabelled, invalid_dates, dropped_dates, .. } = self;
        let partly_labelled = (*unlabelled > 0).then(|| {
            format!(
                "column {name:?} has a value label in {labelled} cells and none in {unlabelled} cells, which keep their \
                 codes. If the column is continuous, keep its numeric values: convert with --codes {name}"
            )
        });
        let special_values = (self.written == Written::Numbers).then(|| {
            format!(
                "column {name:?} stays numeric, because only some of its values have a label: {}. These count as \
                 numbers; list those that mean \"no answer\" under `missing` in {}. If the column holds categories, \
                 convert with --labels {name}",
                self.labels.quote(),
                card.display()
            )
        });
        let repeated = self.labels.repeated();
        let merged = (self.writes_labels() && !repeated.is_empty()).then(|| {
            let groups = repeated.iter().map(|(text, codes)| {
                format!("{text:?} for {}", join_first(codes.iter().map(|&code| code.to_owned())))
            });
            format!(
                "column {name:?} has the same label for several codes, which become one value: {}. To keep them \
                 apart, convert with --codes {name}",
                groups.collect::<Vec<_>>().join("; ")
            )
        });
        let dates = (*invalid_dates > 0).then(|| {
            format!("column {name:?} has {invalid_dates} dates outside the years 1 to 9999, which are now missing")
        });
        let times = (*dropped_dates > 0).then(|| {
            format!("column {name:?} has the format of a time of day, so {dropped_dates} cells lose their date. To \
                keep it, give the variable the format DATETIME")
        });
        let format = self.unknown_format.as_ref().filter(|_| self.written != Written::Codes);
        let format = format.map(|format| {
            format!("column {name:?} keeps its codes: no catalog defines its format {format}. Specify a SAS format \
                catalog with --catalog")
        });
        [partly_labelled, special_values, merged, dates, times, format]
            .into_iter()
            .flatten()
            .collect()
    }

    fn label_or_text(&mut self, value: &Value) -> Option<String> {
        let text = self.text(value)?;
        if !self.writes_labels() {
            return Some(text);
        }
        let label = self.labels.find(&text).map(str::to_owned);
        self.labelled += u64::from(label.is_some());
        self.unlabelled += u64::from(label.is_none());
        label.or(Some(text))
    }

    /// A raw value as text: a number in its shortest form, and a text without the blanks that pad it.
    fn text(&self, value: &Value) -> Option<String> {
        match (value, value.as_f64()) {
            (Value::String(text), _) => {
                Some(text.trim_end().to_owned()).filter(|text| !text.is_empty())
            }
            // Adding 0 turns -0 into 0.
            (_, Some(number)) if self.storage_type == Type::Single => {
                Some((number as f32 + 0.0).to_string())
            }
            (_, number) => number.map(|number| (number + 0.0).to_string()),
        }
    }

    /// Whether the file declares a value missing.
    fn is_missing(&self, value: &Value) -> bool {
        let is_at_most = |low: &Value, high: &Value| match (low, high) {
            (Value::Null, _) | (_, Value::Null) => true,
            (Value::String(low), Value::String(high)) => low.trim_end() <= high.trim_end(),
            _ => low.as_f64().zip(high.as_f64()).is_some_and(|(low, high)| low <= high),
        };
        self.missing_ranges
            .iter()
            .any(|(low, high)| is_at_most(low, value) && is_at_most(value, high))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    fn column(format: StatisticalFormat, mut variable: Value, catalog: Value) -> Column {
        let defaults = json!({ "name": "x", "about": "", "counts": [], "storage": "double", "width": 8, "format": "", "labels": [], "missing": [] });
        for (key, value) in defaults.as_object().unwrap() {
            variable.as_object_mut().unwrap().entry(key).or_insert(value.clone());
        }
        Column::new(&from_value(variable).unwrap(), format, &from_value(catalog).unwrap())
    }

    fn texts<const N: usize>(texts: [Option<&str>; N]) -> Cells {
        Cells::Texts(texts.map(|text| text.map(str::to_owned)).into())
    }

    #[test]
    fn labels_of_missing_codes_alone_leave_a_column_numeric() {
        let variable =
            json!({ "labels": [[99.0, "Refused"], ["a", "Not asked"]], "missing": [[97.0, null]] });
        let mut age = column(StatisticalFormat::Spss, variable, json!({}));
        let cells = age.convert(vec![json!(34.0), json!(99.0), json!(97.0), json!(null)]);
        assert_eq!(cells, Cells::Doubles(vec![Some(34.0), None, None, None]));
        assert_eq!(age.missing_codes(), ["97", "99"]);
    }

    #[test]
    fn sas_formats_are_looked_up_in_the_catalog_without_their_width() {
        let catalog =
            json!({ "SEXFMT.": [[1.0, "male"], [2.0, "female"]], "$ST": [["AK ", "Alaska"]] });
        let sas = |variable| column(StatisticalFormat::SasDataSet, variable, catalog.clone());
        let mut sex = sas(json!({ "format": "sexfmt8." }));
        let cells = sex.convert(vec![json!(2.0), json!(3.0), json!(null)]);
        assert_eq!(cells, texts([Some("female"), Some("3"), None]));
        assert!(sex.warnings(Path::new("card"))[0].contains("in 1 cells and none in 1"));
        let mut state = sas(json!({ "format": "$ST2", "storage": "string" }));
        assert_eq!(state.convert(vec![json!("AK"), json!("")]), texts([Some("Alaska"), None]));
        assert!(
            sas(json!({ "format": "RACE" })).warnings(Path::new("card"))[0].contains("--catalog")
        );
        assert!(sas(json!({ "format": "BEST12" })).warnings(Path::new("card")).is_empty());
    }
}
