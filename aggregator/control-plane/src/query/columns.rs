//! A table's public schema, merged from the dataset cards of all agencies that have it. Hidden columns are omitted.

use std::collections::{BTreeMap, BTreeSet};

use tributary_job::catalogue::{ColumnCard, DatasetCard};
use tributary_job::query::{MAX_VALUES, TimeUnit};
use tributary_sql::{Kind, Schema, TimeDomain};
use tributary_value::calendar::Moment;
use tributary_value::matching::{ValueIndex, exact_number};
use tributary_value::number::{NumberFormat, detect_format};
use tributary_value::spellings::merge_value_lists;

/// Maximum length in bytes of a category value that a query can distinguish.
const MAX_VALUE_BYTES: usize = 256;

/// The columns of a table, in order of first appearance on the dataset cards.
#[derive(Debug, Default)]
pub struct Columns {
    merged: Vec<MergedColumn>,
    /// Indices into `merged` by lowercase column name, because SQL is case-insensitive.
    indices: BTreeMap<String, Vec<usize>>,
}

/// The merged description of one column.
#[derive(Debug, Default)]
struct MergedColumn {
    name: String,
    /// The lowest minimum and the highest maximum on any card.
    bounds: Option<(f64, f64)>,
    /// The earliest and the latest date on any card.
    days: Option<(Moment, Moment)>,
    /// Whether any card has dates without a time of day.
    lacks_time: bool,
    /// The values that each card lists.
    value_lists: Vec<Vec<String>>,
    /// Whether a card lists different codes with the same numeric value, such as 01001 and 1001.
    has_equal_codes: bool,
    /// The number of cards that give each column type.
    type_counts: BTreeMap<ColumnType, usize>,
}

/// A column's type according to one card.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum ColumnType {
    Numbers,
    Texts,
    Days,
    /// A list of numeric codes, which is compatible with both numbers and text.
    Codes,
    /// Numeric codes, some with leading zeros. They are text unless other cards describe them as numbers.
    ZeroPaddedCodes,
    /// The card gives no type.
    Unknown,
}

impl ColumnType {
    fn from_card(column: &ColumnCard) -> Self {
        if column.number.is_some() {
            return Self::Numbers;
        }
        if column.date.is_some() {
            return Self::Days;
        }
        let Some(category) = &column.category else { return Self::Unknown };
        let values =
            normalise_decimal_commas(category.values.iter().map(|value| value.trim()).collect());
        let all_values = |predicate: fn(&str) -> bool| values.iter().all(|value| predicate(value));
        match () {
            () if all_values(|value| parse_code(value).is_some()) => Self::Codes,
            () if all_values(|value| exact_number(value).is_some()) => Self::ZeroPaddedCodes,
            () if all_values(|value| Moment::parse(value).is_some()) => Self::Days,
            () => Self::Texts,
        }
    }

    /// Returns the type's name for the message that explains an agency's exclusion.
    fn label(self) -> &'static str {
        match self {
            Self::Numbers | Self::Codes => "numbers",
            Self::Days => "dates",
            Self::Texts | Self::ZeroPaddedCodes | Self::Unknown => "text",
        }
    }
}

/// Replaces decimal commas, as in `0,5`, with points if the list uses them consistently.
fn normalise_decimal_commas(values: Vec<&str>) -> Vec<String> {
    let formats = || values.iter().map(|value| detect_format(value.as_bytes()));
    let is_number = |number_format: NumberFormat| {
        matches!(number_format, NumberFormat::Comma | NumberFormat::Ambiguous | NumberFormat::Plain)
    };
    let have_commas = formats().any(|number_format| number_format == NumberFormat::Comma)
        && formats().all(is_number)
        && !values.iter().any(|value| value.contains('.'));
    let value = |value: &str| if have_commas { value.replace(',', ".") } else { value.to_owned() };
    values.into_iter().map(value).collect()
}

/// Parses a value that is a number in canonical form. `007` counts as text.
fn parse_code(value: &str) -> Option<f64> {
    value.parse().ok().filter(|number: &f64| number.is_finite() && number.to_string() == value)
}

impl Columns {
    /// Merges the columns of these cards.
    pub fn from_cards<'a>(cards: impl IntoIterator<Item = &'a DatasetCard>) -> Self {
        let mut columns = Self::default();
        cards.into_iter().for_each(|card| columns.add(card));
        columns
    }

    fn add(&mut self, card: &DatasetCard) {
        for (name, column) in card.columns.iter().filter(|(_, column)| !column.hidden) {
            let indices = self.indices.entry(name.to_lowercase()).or_default();
            let name_at = |position: usize| {
                self.merged.get(position).map_or("", |merged_column| merged_column.name.as_str())
            };
            let exact_match = indices.iter().find(|position| name_at(**position) == name);
            // One table may have two columns whose names differ only in case; these must not be merged.
            let is_absent_from_card =
                |position: &&usize| !card.columns.contains_key(name_at(**position));
            let case_variant = || indices.iter().find(is_absent_from_card);
            let position = exact_match.or_else(case_variant).copied().unwrap_or_else(|| {
                indices.push(self.merged.len());
                self.merged.len()
            });
            if position == self.merged.len() {
                self.merged.push(MergedColumn { name: name.clone(), ..MergedColumn::default() });
            }
            if let Some(merged_column) = self.merged.get_mut(position) {
                merged_column.add(column);
            }
        }
    }

    /// Returns the schema against which queries are compiled.
    pub fn schema(&self) -> Schema {
        Schema::new(
            self.merged
                .iter()
                .map(|merged_column| (merged_column.name.clone(), merged_column.kind())),
        )
    }

    /// Returns the reason, if any, why the agency with this card cannot answer a query on the column `name`.
    pub fn exclusion_reason(&self, card: &DatasetCard, name: &str) -> Option<String> {
        let Some(column) = find_visible_column(card, name) else {
            return Some(format!("its card has no column {name}"));
        };
        let merged_column = self.merged.iter().find(|merged_column| merged_column.name == name)?;
        let (majority, on_card) = (merged_column.majority_type(), ColumnType::from_card(column));
        let is_compatible = match (majority, on_card) {
            (_, ColumnType::Unknown) => true,
            (ColumnType::Numbers, ColumnType::Codes | ColumnType::ZeroPaddedCodes) => true,
            (ColumnType::Texts, ColumnType::Codes | ColumnType::ZeroPaddedCodes) => true,
            (majority, on_card) => majority == on_card,
        };
        if !is_compatible {
            let (on_card, majority) = (on_card.label(), majority.label());
            return Some(format!(
                "its column {name} holds {on_card}, but {majority} at other agencies"
            ));
        }
        if majority != ColumnType::Texts {
            return None;
        }
        // Exclude the agency if its card lists a category value that matches several values of the merged column,
        // because that value could not be assigned to exactly one of them.
        let values = merged_column.values();
        let index = ValueIndex::new((0..).zip(values.iter().copied()));
        let listed = column.category.iter().flat_map(|category| &category.values);
        let listed =
            listed.map(|value| value.trim()).filter(|value| value.len() <= MAX_VALUE_BYTES);
        let mut listed = normalise_decimal_commas(listed.collect()).into_iter();
        let ambiguous = listed.find(|value| index.find(value.as_bytes()).is_none())?;
        Some(format!(
            "its card lists {ambiguous:?} in {name}, which may match several values at other agencies"
        ))
    }
}

/// Finds a column that is not hidden, preferring an exact match to a case-insensitive one.
fn find_visible_column<'a>(card: &'a DatasetCard, name: &str) -> Option<&'a ColumnCard> {
    let visible = || card.columns.iter().filter(|(_, column)| !column.hidden);
    let lower = name.to_lowercase();
    let exact_match = visible().find(|(on_card, _)| *on_card == name);
    let column =
        exact_match.or_else(|| visible().find(|(on_card, _)| on_card.to_lowercase() == lower));
    column.map(|(_, column)| column)
}

/// Returns a numeric column's unit of measurement, if the card states one.
pub fn unit_of<'a>(card: &'a DatasetCard, name: &str) -> Option<&'a str> {
    let unit = find_visible_column(card, name)?.number.as_ref()?.unit.trim();
    (!unit.is_empty()).then_some(unit)
}

/// Returns a column's minimum and maximum according to a card, if the column holds numbers or dates. Dates are given in
/// days since 1970-01-01.
pub fn bounds(card: &DatasetCard, name: &str) -> Option<(f64, f64)> {
    let column = find_visible_column(card, name)?;
    match (ColumnType::from_card(column), &column.number) {
        (ColumnType::Numbers, Some(number)) => Some((number.min, number.max)),
        (ColumnType::Codes, _) => {
            let values = column.category.iter().flat_map(|category| &category.values);
            let values = normalise_decimal_commas(values.map(|value| value.trim()).collect());
            min_max(values.iter().filter_map(|value| parse_code(value)))
        }
        (ColumnType::Days, _) => {
            days(column).map(|(first, last)| (first.days as f64, last.days as f64))
        }
        _ => None,
    }
}

fn min_max<T: PartialOrd + Copy>(values: impl Iterator<Item = T>) -> Option<(T, T)> {
    values.map(|value| (value, value)).reduce(|(low, high), (value, _)| {
        (if value < low { value } else { low }, if value > high { value } else { high })
    })
}

/// Returns the earliest and latest date of a column according to its card.
fn days(column: &ColumnCard) -> Option<(Moment, Moment)> {
    let listed = column.category.iter().flat_map(|category| &category.values);
    match &column.date {
        Some(date) => date.days(),
        None => min_max(listed.filter_map(|value| Moment::parse(value))),
    }
}

impl MergedColumn {
    fn add(&mut self, column: &ColumnCard) {
        let column_type = ColumnType::from_card(column);
        *self.type_counts.entry(column_type).or_default() += 1;
        if let Some(number) = &column.number {
            self.widen(number.min, number.max);
        }
        // Keep each card's list separately, because `merge_value_lists` must know which spellings share a card: `male`
        // on one card and `Male` on another are one value.
        let values = column.category.iter().flat_map(|category| &category.values);
        let values =
            values.map(|value| value.trim()).filter(|value| value.len() <= MAX_VALUE_BYTES);
        let values = normalise_decimal_commas(values.collect());
        if column_type == ColumnType::Days
            && let Some((first, last)) = days(column)
        {
            let (low, high) = self.days.unwrap_or((first, last));
            self.days = Some((low.min(first), high.max(last)));
            let has_time = |value: &String| {
                Moment::parse(value).is_some_and(|moment| moment.seconds.is_some_and(|s| s > 0))
            };
            self.lacks_time |= match &column.date {
                Some(date) => !date.time,
                None => !values.iter().any(has_time),
            };
        }
        let numbers = values.iter().filter_map(|value| exact_number(value)).map(|n| n.to_string());
        let distinct: BTreeSet<String> = numbers.clone().collect();
        self.has_equal_codes |= distinct.len() < numbers.count();
        self.value_lists.extend((!values.is_empty()).then_some(values));
    }

    fn widen(&mut self, min: f64, max: f64) {
        let (low, high) = self.bounds.unwrap_or((min, max));
        self.bounds = Some((low.min(min), high.max(max)));
    }

    fn values(&self) -> Vec<&str> {
        merge_value_lists(self.value_lists.iter().map(|list| list.iter().map(String::as_str)))
    }

    /// Returns the type that most cards give. Numeric codes count as numbers, unless leading zeros, different codes
    /// with the same numeric value, or other cards that list text suggest a text column.
    fn majority_type(&self) -> ColumnType {
        let count = |column_type| self.type_counts.get(&column_type).copied().unwrap_or(0);
        let (numbers, texts, days) =
            (count(ColumnType::Numbers), count(ColumnType::Texts), count(ColumnType::Days));
        let (codes, padded) = (count(ColumnType::Codes), count(ColumnType::ZeroPaddedCodes));
        match () {
            () if days > numbers.max(texts).max(codes + padded) => ColumnType::Days,
            // The column is text if more cards list zero-padded codes than give numbers or unpadded codes.
            () if texts == 0 && padded > numbers + codes => ColumnType::Texts,
            () if self.has_equal_codes && numbers < codes + padded => ColumnType::Texts,
            () if texts > numbers => ColumnType::Texts,
            () if numbers + codes > 0 => ColumnType::Numbers,
            () => ColumnType::Texts,
        }
    }

    fn kind(&self) -> Kind {
        match self.majority_type() {
            ColumnType::Numbers => self.numeric_kind(),
            ColumnType::Days => self.date_span().map_or(Kind::texts(None), Kind::Time),
            _ => {
                let values: Vec<String> = self.values().into_iter().map(str::to_owned).collect();
                let sorted: BTreeSet<&str> = values.iter().map(String::as_str).collect();
                let is_boolean = sorted.into_iter().eq(["false", "true"]);
                // The schema lists no values for a column with more than `MAX_VALUES` distinct values, but queries can
                // still filter on it.
                let values = (1..=MAX_VALUES).contains(&values.len()).then_some(values);
                if is_boolean { Kind::Boolean } else { Kind::texts(values) }
            }
        }
    }

    fn date_span(&self) -> Option<TimeDomain> {
        let (first, last) = self.days?;
        let unit = if self.lacks_time { TimeUnit::Day } else { TimeUnit::Second };
        // The list of dates is complete only if every card lists its values instead of giving only bounds.
        let is_fully_listed =
            self.value_lists.len() == self.type_counts.get(&ColumnType::Days).copied().unwrap_or(0);
        let values = is_fully_listed.then(|| {
            let values = self.value_lists.iter().flatten().filter_map(|value| Moment::parse(value));
            values.collect::<BTreeSet<Moment>>().into_iter().collect()
        });
        Some(TimeDomain { first, last, unit, values })
    }

    fn numeric_kind(&self) -> Kind {
        // Adding 0.0 turns -0.0 into 0.0.
        let codes =
            self.value_lists.iter().flatten().filter_map(|value| Some(exact_number(value)? + 0.0));
        let mut codes: Vec<f64> = codes.collect();
        codes.sort_by(f64::total_cmp);
        codes.dedup();
        let code_range = codes.first().copied().zip(codes.last().copied());
        let (low, high) = self.bounds.or(code_range).unwrap_or((0.0, 1.0));
        let (min, max) = code_range.map_or((low, high), |(a, b)| (low.min(a), high.max(b)));
        let max = if max > min { max } else { min + 1.0 };
        // The column keeps a list of values only if more cards list values than give only bounds.
        let cards_with_bounds = self.type_counts.get(&ColumnType::Numbers).copied().unwrap_or(0);
        let values = (self.value_lists.len() > cards_with_bounds).then_some(codes);
        Kind::Number { min, max, values }
    }
}
