//! The conversion of one variable (column) of a SAS, Stata or SPSS file: its type, decided from the metadata alone, and
//! the value of each cell.

use std::collections::{BTreeMap, HashMap};

use serde_json::Value;
use tributary_data::source::signature::StatisticalFormat;

use crate::cells::{Cells, Type};
use crate::dates::{self, Temporal};
use crate::reader::{Labels, Variable};

/// Names of SAS's built-in number and text formats. Any other non-date format is taken to be user-defined, and its
/// value labels must come from a SAS catalog file.
const SAS_PLAIN_FORMATS: [&str; 24] = [
    "", "$", "$CHAR", "$F", "$HEX", "$UPCASE", "BEST", "BESTD", "COMMA", "COMMAX", "D", "DOLLAR",
    "DOLLARX", "E", "EURO", "EUROX", "F", "HEX", "NEGPAREN", "NUMX", "PERCENT", "PERCENTN", "SSN",
    "Z",
];

/// The converter for one variable.
#[derive(Debug)]
pub(crate) struct Column {
    pub(crate) name: String,
    /// The type of the values as the input file stores them.
    storage_type: Type,
    temporal: Option<Temporal>,
    /// Value labels, keyed by their code as text. Labels of missing-value codes are omitted.
    labels: HashMap<String, String>,
    /// Inclusive `(low, high)` ranges of the values that the file declares missing. A bound is null if the range is
    /// unbounded on that side.
    missing_ranges: Vec<(Value, Value)>,
    /// A SAS format whose labels were not found.
    unknown_format: Option<String>,
    /// The number of cells so far that have a value label. `unlabelled` counts the non-missing cells without one in a
    /// column that has labels, and `invalid_dates` the dates outside the years 1 to 9999.
    labelled: u64,
    unlabelled: u64,
    invalid_dates: u64,
}

impl Column {
    /// Creates the converter. `catalog` holds the value labels of SAS formats; with `None`, no value labels are applied
    /// in any file format, so the column keeps its codes.
    pub(crate) fn new(
        variable: &Variable,
        format: StatisticalFormat,
        catalog: Option<&BTreeMap<String, Labels>>,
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
            storage_type,
            temporal,
            labels: HashMap::new(),
            missing_ranges: variable.missing.clone(),
            unknown_format: None,
            labelled: 0,
            unlabelled: 0,
            invalid_dates: 0,
        };
        let Some(catalog) = catalog.filter(|_| temporal.is_none()) else { return column };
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
        let is_value = |code: &Value| {
            code.is_string() == (storage_type == Type::Text) && !column.is_missing(code)
        };
        let usable =
            labels.iter().filter(|(code, label)| is_value(code) && !label.trim().is_empty());
        column.labels =
            usable.filter_map(|(code, label)| Some((column.text(code)?, label.clone()))).collect();
        column
    }

    /// Returns whether the column's codes are replaced by value labels.
    pub(crate) fn has_labels(&self) -> bool {
        !self.labels.is_empty()
    }

    /// The type of the converted cells.
    pub(crate) fn output_type(&self) -> Type {
        match self.temporal {
            Some(temporal) => temporal.output_type(),
            None if self.has_labels() => Type::Text,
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

    /// Returns the warnings to show after the last chunk of rows has been converted.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let Self { name, labelled, unlabelled, invalid_dates, .. } = self;
        let partly_labelled = (*unlabelled > 0).then(|| {
            format!(
                "column {name:?} has a value label in {labelled} cells and none in {unlabelled} cells, which keep their \
                 codes. If the column is continuous, keep its numeric values: convert with --codes {name}"
            )
        });
        let dates = (*invalid_dates > 0).then(|| {
            format!("column {name:?} has {invalid_dates} dates outside the years 1 to 9999, which are now missing")
        });
        let format = self.unknown_format.as_ref().map(|format| {
            format!("column {name:?} keeps its codes: no catalog defines its format {format}. Specify a SAS format \
                catalog with --catalog")
        });
        [partly_labelled, dates, format].into_iter().flatten().collect()
    }

    fn label_or_text(&mut self, value: &Value) -> Option<String> {
        let text = self.text(value)?;
        let label = self.labels.get(&text).cloned();
        self.labelled += u64::from(label.is_some());
        self.unlabelled += u64::from(label.is_none() && self.has_labels());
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
        let defaults = json!({ "name": "x", "storage": "double", "width": 8, "format": "", "labels": [], "missing": [] });
        for (key, value) in defaults.as_object().unwrap() {
            variable.as_object_mut().unwrap().entry(key).or_insert(value.clone());
        }
        Column::new(&from_value(variable).unwrap(), format, Some(&from_value(catalog).unwrap()))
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
    }

    #[test]
    fn sas_formats_are_looked_up_in_the_catalog_without_their_width() {
        let catalog =
            json!({ "SEXFMT.": [[1.0, "male"], [2.0, "female"]], "$ST": [["AK ", "Alaska"]] });
        let sas = |variable| column(StatisticalFormat::SasDataSet, variable, catalog.clone());
        let mut sex = sas(json!({ "format": "sexfmt8." }));
        let cells = sex.convert(vec![json!(2.0), json!(3.0), json!(null)]);
        assert_eq!(cells, texts([Some("female"), Some("3"), None]));
        assert!(sex.warnings()[0].contains("in 1 cells and none in 1"));
        let mut state = sas(json!({ "format": "$ST2", "storage": "string" }));
        assert_eq!(state.convert(vec![json!("AK"), json!("")]), texts([Some("Alaska"), None]));
        assert!(sas(json!({ "format": "RACE" })).warnings()[0].contains("--catalog"));
        assert!(sas(json!({ "format": "BEST12" })).warnings().is_empty());
    }
}
