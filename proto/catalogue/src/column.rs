//! Column descriptions in a dataset card, with the public bounds or values that queries use.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use tributary_value::calendar::Moment;
use tributary_value::number::format_thousands;

use super::checks::{MAX_NAME_CHARS, check_list, check_required_line, is_iso_date};
use super::codes_column::CodesCard;
use super::wide_column::{ArrayCard, VectorCard, collect_picture_mistakes, pixel_feature};
use tributary_job::spec::PICTURE;
use tributary_job::spec::{DatePart, FeatureSpec, ImageShape};
use tributary_settings::validation::{ErrorCollector, check_line};

/// Maximum number of columns in a card.
pub const MAX_COLUMNS: usize = 500;

/// Maximum number of values of a categorical column.
pub const MAX_VALUES: usize = 1000;

/// Maximum characters in a column description.
const MAX_ABOUT_CHARS: usize = 500;

/// Maximum characters in a unit name.
const MAX_UNIT_CHARS: usize = 32;

/// Maximum number of values that [`ColumnCard::describe_range`] lists.
const MAX_SHOWN_VALUES: usize = 5;

/// The description of one column. Set at most one of `number`, `date`, `category`, `codes`, `messages`, `array`, `vector`,
/// `picture` and `hidden`. If none is set, jobs can read the column only as text.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ColumnCard {
    /// A short description of the column.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub about: String,
    /// For a column of numbers: `{ min = -30, max = 180, unit = "min" }`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub number: Option<NumberCard>,
    /// For a date column: `{ min = "2013-01-01", max = "2013-12-31" }`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub date: Option<DateCard>,
    /// For a categorical column: `{ values = ["EWR", "JFK", "LGA"] }`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub category: Option<CategoryCard>,
    /// For a column whose cells list any number of codes, such as diagnoses: `{}`, or with the valid codes, as in
    /// `{ values = ["R50.9", "R21"] }`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub codes: Option<CodesCard>,
    /// Whether each cell is a list of chat messages, for fine-tuning a language model.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub messages: bool,
    /// For texts or conversations: the number of characters that about 95 % of them do not exceed. A page has about 3,000.
    /// Take it from public knowledge, never from the records. Drafted jobs derive their context and windows from it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub characters: Option<u32>,
    /// For a column of arrays, such as scans or series: `{ shape = [3, 256, 256], min = 0, max = 255 }`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub array: Option<ArrayCard>,
    /// For a column of equally long lists of numbers, such as embeddings: `{ length = 384 }`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub vector: Option<VectorCard>,
    /// For a table with one column for each pixel value from 0 to 255, on the first of them, such as `p0`:
    /// `{ height = 32, width = 32, channels = 3 }`. Describe a folder's column `picture` with `array` instead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub picture: Option<ImageShape>,
    /// Cell values that mean "missing" in this column, such as `["-9", "Unknown"]`. Empty cells are always missing, and
    /// so are conventional markers such as `NA`, unless the column lists them as values.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing: Vec<String>,
    /// For an outcome, the value that means that the event happened, such as `"Died"` or `"2"`. It is also the positive
    /// class of a classifier.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub event: Option<String>,
    /// Whether use of the column is restricted. Its name is still published, but no query may read it. A training job
    /// may read it only if a data steward approves that job itself; approval of the job's study is not enough.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub hidden: bool,
}

/// Public bounds of a numeric column. Take them from public knowledge, never from the records.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NumberCard {
    /// Lower bound. Smaller values are clamped to it.
    pub min: f64,
    /// Upper bound. Larger values are clamped to it.
    pub max: f64,
    /// The unit of measurement, such as `min` (minutes), `kg` or `USD`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub unit: String,
    /// Whether every value is a whole number.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub whole: bool,
    /// The only numbers that occur, in ascending order, if there are few. The column can then also be used as a
    /// category.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub values: Vec<f64>,
    /// Texts that stand for a number, such as the top-coded age `{ "90+" = 90 }`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub coded: BTreeMap<String, f64>,
}

/// Public bounds of a date column. Take them from public knowledge, never from the records.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DateCard {
    /// The earliest date, as `YYYY-MM-DD`.
    pub min: String,
    /// The latest date, as `YYYY-MM-DD`.
    pub max: String,
    /// Whether values include a time of day that queries and features may use.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub time: bool,
}

/// Public values of a categorical column. Take them from a code book (the dataset's documentation of its codes), never
/// from the records.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CategoryCard {
    /// Up to 1000 distinct values. Their order is the order of the levels, and the first is the reference level.
    pub values: Vec<String>,
    /// The code of each value, in the same order, as in `values = ["Survived", "Died"], codes = ["0", "1"]`. A cell that
    /// holds a code is read as its value.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub codes: Vec<String>,
}

impl ColumnCard {
    /// Returns a short description of the column's bounds or values, or an empty string if it has neither. A hidden
    /// column is described as `hidden`.
    pub fn describe_range(&self) -> String {
        if self.hidden {
            return "hidden".to_owned();
        }
        if let Some(characters) = self.characters {
            let kind = if self.messages { "lists of messages" } else { "texts" };
            return format!("{kind} of up to {} characters", format_thousands(characters));
        }
        if self.messages {
            return "lists of messages".to_owned();
        }
        if let Some(codes) = &self.codes {
            return codes.describe();
        }
        if let Some(array) = &self.array {
            return array.to_string();
        }
        if let Some(vector) = &self.vector {
            return vector.to_string();
        }
        if let Some(ImageShape { height, width, channels }) = self.picture {
            return format!("pictures of height {height}, width {width} and {channels} channels");
        }
        if let Some(NumberCard { min, max, unit, .. }) = &self.number {
            let unit = if unit.is_empty() { String::new() } else { format!("{unit}, ") };
            return format!("{unit}{min} to {max}");
        }
        if let Some(DateCard { min, max, time }) = &self.date {
            let time_note = if *time { ", with the time of day" } else { "" };
            return format!("{min} to {max}{time_note}");
        }
        let Some(CategoryCard { values, .. }) = &self.category else { return String::new() };
        let shown: Vec<&str> = values.iter().take(MAX_SHOWN_VALUES).map(String::as_str).collect();
        match values.len().saturating_sub(MAX_SHOWN_VALUES) {
            0 => shown.join(", "),
            omitted => format!("{} and {omitted} more", shown.join(", ")),
        }
    }

    /// Whether the card says more about the column than a description does: its type, or that it is hidden.
    #[must_use]
    pub fn has_type(&self) -> bool {
        !self.may_hold_texts() || self.messages || self.hidden
    }

    /// Whether the card leaves open that the cells are free texts or conversations.
    #[must_use]
    pub fn may_hold_texts(&self) -> bool {
        self.number.is_none()
            && self.date.is_none()
            && self.category.is_none()
            && self.codes.is_none()
            && !self.is_wide()
    }

    /// Whether the column stands for many numbers in each row: an array, a vector, or the pixels of a picture.
    #[must_use]
    pub fn is_wide(&self) -> bool {
        self.array.is_some() || self.vector.is_some() || self.picture.is_some()
    }

    /// Returns the size and the feature with which the column can be read as pictures.
    #[must_use]
    pub fn as_pictures(&self, column: &str) -> Option<(ImageShape, FeatureSpec)> {
        match &self.array {
            Some(array) => Some((ImageShape::of_array(&array.shape)?, array.feature(column))),
            None => self.picture.map(|shape| (shape, pixel_feature(column, shape))),
        }
    }

    /// Whether the column is known to hold pictures. An array with another name may be a grid or a mask.
    #[must_use]
    pub fn holds_pictures(&self, column: &str) -> bool {
        self.picture.is_some() || (column == PICTURE && self.as_pictures(column).is_some())
    }

    /// Returns the feature with which a network reads a column of arrays or numbers in its own units.
    #[must_use]
    pub fn array_feature(&self, column: &str) -> Option<FeatureSpec> {
        let number = self.number.as_ref();
        let scalar =
            number.map(|&NumberCard { min, max, .. }| ArrayCard { shape: vec![], min, max });
        Some(self.array.as_ref().or(scalar.as_ref())?.feature(column))
    }

    /// Converts the description to its published form: see [`ArrayCard::append_to`].
    pub(crate) fn fold_array(&mut self) {
        if let Some(array) = self.array.take() {
            self.about = array.append_to(&self.about);
        }
    }

    /// Inverts [`Self::fold_array`].
    pub(crate) fn unfold_array(&mut self) {
        if let Some((about, array)) =
            ArrayCard::split_from(&self.about).filter(|_| !self.has_type())
        {
            (self.about, self.array) = (about.to_owned(), Some(array));
        }
    }

    /// Returns the values of a category, the listed numbers, or up to 1000 whole numbers within the bounds.
    #[must_use]
    pub fn levels(&self) -> Option<Vec<String>> {
        if let Some(category) = &self.category {
            return Some(category.values.clone());
        }
        let number = self.number.as_ref()?;
        if !number.values.is_empty() {
            return Some(number.values.iter().map(f64::to_string).collect());
        }
        let wholes = number.min.ceil() as i64..=number.max.floor() as i64;
        let are_few = number.whole && number.max - number.min < MAX_VALUES as f64;
        are_few.then(|| wholes.map(|whole| whole.to_string()).collect())
    }

    pub(crate) fn collect_mistakes(&self, name: &str, mistakes: &mut ErrorCollector) {
        let field = |part: &str| format!("columns.{name}{part}");
        check_required_line(mistakes, "columns", name, MAX_NAME_CHARS);
        let reserved = self.array.as_ref().map_or(0, |array| array.append_to("").len() + 1);
        let max_about_chars = MAX_ABOUT_CHARS.saturating_sub(reserved);
        mistakes.check(check_line(&field(".about"), &self.about, max_about_chars));
        let kinds = [
            self.number.is_some(),
            self.date.is_some(),
            self.category.is_some(),
            self.codes.is_some(),
            self.messages,
            self.array.is_some(),
            self.vector.is_some(),
            self.picture.is_some(),
            self.hidden,
        ];
        let has_at_most_one_kind = kinds.into_iter().filter(|kind| *kind).count() <= 1;
        mistakes.require(
            has_at_most_one_kind,
            &field(""),
            "set at most one of number, date, category, codes, messages, array, vector, picture and hidden",
        );
        if let Some(characters) = self.characters {
            mistakes.require(characters > 0, &field(".characters"), "must be at least 1");
            let problem = "applies only to texts and lists of messages: remove it";
            mistakes.require(self.may_hold_texts(), &field(".characters"), problem);
        }
        if let Some(array) = &self.array {
            array.collect_mistakes(&field(".array"), mistakes);
        }
        if let Some(vector) = &self.vector {
            vector.collect_mistakes(&field(".vector"), mistakes);
        }
        if let Some(shape) = self.picture {
            collect_picture_mistakes(name, shape, mistakes);
        }
        if let Some(number) = &self.number {
            number.collect_mistakes(&field(".number"), mistakes);
        }
        if let Some(date) = &self.date {
            let problem =
                "min and max must be dates such as \"2013-01-31\", and min must not be after max";
            mistakes.require(date.days().is_some(), &field(".date"), problem);
        }
        if let Some(category) = &self.category {
            category.collect_mistakes(&field(".category"), mistakes);
        }
        if let Some(codes) = &self.codes {
            codes.collect_mistakes(&field(".codes"), mistakes);
        }
        if !self.missing.is_empty() {
            check_values(&field(".missing"), &self.missing, mistakes);
            let is_also_value = self.missing.iter().any(|marker| self.lists(marker));
            let problem =
                "a marker of missing values must not also be one of the column's values or codes";
            mistakes.require(!is_also_value, &field(".missing"), problem);
        }
        if let Some(event) = &self.event {
            let problem = "must be one of the column's values, or a number within its bounds";
            // A card beside a table may leave the type to be proposed.
            mistakes.require(!self.has_type() || self.admits(event), &field(".event"), problem);
        }
    }

    /// Whether the card lists a text as a value, a code or a coded number.
    fn lists(&self, text: &str) -> bool {
        let levels = self.category.iter().flat_map(|card| card.values.iter().chain(&card.codes));
        let coded = self.number.iter().flat_map(|card| card.coded.keys());
        let codes = self.codes.iter().flat_map(|card| &card.values);
        levels.chain(coded).chain(codes).any(|listed| listed.trim() == text.trim())
    }

    /// Whether a text is one of the column's values, or a number within its bounds.
    fn admits(&self, text: &str) -> bool {
        let is_level = |card: &CategoryCard| card.values.iter().any(|value| value == text);
        let is_number = |card: &NumberCard| text.parse().is_ok_and(|number| card.contains(number));
        self.category.as_ref().is_some_and(is_level) || self.number.as_ref().is_some_and(is_number)
    }
}

impl NumberCard {
    /// Creates a description that has only bounds.
    #[must_use]
    pub fn from_bounds(min: f64, max: f64) -> Self {
        Self { min, max, ..Self::default() }
    }

    /// Whether a number lies within the bounds.
    #[must_use]
    pub fn contains(&self, number: f64) -> bool {
        (self.min..=self.max).contains(&number)
    }

    fn collect_mistakes(&self, field: &str, mistakes: &mut ErrorCollector) {
        let is_valid = self.min.is_finite() && self.max.is_finite() && self.min < self.max;
        mistakes.require(is_valid, field, "min must be less than max, both finite");
        mistakes.check(check_line(&format!("{field}.unit"), &self.unit, MAX_UNIT_CHARS));
        let are_values_valid = self.values.len() <= MAX_VALUES
            && self.values.is_sorted_by(|a, b| a < b)
            && self.values.iter().all(|value| self.contains(*value));
        let problem =
            "must list at most 1000 distinct numbers between min and max, in ascending order";
        mistakes.require(are_values_valid, &format!("{field}.values"), problem);
        if !self.coded.is_empty() {
            let field = format!("{field}.coded");
            check_values(&field, &Vec::from_iter(self.coded.keys().cloned()), mistakes);
            let are_in_bounds = self.coded.values().all(|number| self.contains(*number));
            mistakes.require(are_in_bounds, &field, "every number must be between min and max");
        }
    }
}

impl CategoryCard {
    /// Creates a description of values that have no codes.
    #[must_use]
    pub fn from_values(values: Vec<String>) -> Self {
        Self { values, codes: Vec::new() }
    }

    fn collect_mistakes(&self, field: &str, mistakes: &mut ErrorCollector) {
        check_values(&format!("{field}.values"), &self.values, mistakes);
        if self.codes.is_empty() {
            return;
        }
        let field = format!("{field}.codes");
        check_values(&field, &self.codes, mistakes);
        let problem = "must list one code for each value, in the same order";
        mistakes.require(self.codes.len() == self.values.len(), &field, problem);
        // A cell that is one level's code and another level's value would have two meanings.
        let levels: BTreeSet<&str> = self.values.iter().map(|value| value.trim()).collect();
        let is_ambiguous = |(code, value): (&String, &String)| {
            code.trim() != value.trim() && levels.contains(code.trim())
        };
        let has_ambiguous_code = self.codes.iter().zip(&self.values).any(is_ambiguous);
        mistakes.require(
            !has_ambiguous_code,
            &field,
            "a code must not be the value of another level",
        );
    }
}

impl DateCard {
    /// Parses the bounds; `None` if they are not dates or are in the wrong order.
    #[must_use]
    pub fn days(&self) -> Option<(Moment, Moment)> {
        let day = |text: &str| is_iso_date(text).then(|| Moment::parse(text))?;
        let (min, max) = (day(&self.min)?, day(&self.max)?);
        (min <= max).then_some((min, max))
    }

    /// Returns the usual features of a date column: its time in years, month and weekday, and its hour if it has a time
    /// of day. The job must also list the column in `data.dates`. The result is empty if the bounds are invalid.
    #[must_use]
    pub fn features(&self, column: &str) -> Vec<FeatureSpec> {
        let Some((first, last)) = self.days() else { return Vec::new() };
        let parts = DatePart::ALL.into_iter().filter(|part| self.time || *part != DatePart::Hour);
        parts.map(|part| part.feature(column, first, last)).collect()
    }
}

/// Checks a list of cell values: its length, and that the values are distinct printable lines.
fn check_values(field: &str, values: &[String], mistakes: &mut ErrorCollector) {
    check_list(field, values, MAX_VALUES, mistakes);
}
