//! A table's public schema, merged from the dataset cards of all agencies that have it. Hidden columns are omitted.

use std::collections::{BTreeMap, BTreeSet};

use tributary_job::catalogue::{ColumnCard, DatasetCard};
use tributary_job::query::{MAX_VALUES, TimeUnit};
use tributary_sql::{Days, Kind, Schema};
use tributary_value::calendar::Moment;
use tributary_value::matching::{ValueIndex, exact_number};
use tributary_value::number::{Shape, shape_of};
use tributary_value::spellings::merged;

/// Maximum length in bytes of a category value that a query can distinguish.
const LONGEST_VALUE: usize = 256;

/// The columns of a table, in the order in which cards name them first.
#[derive(Debug, Default)]
pub struct Columns {
    known: Vec<Known>,
    /// Column indices by lowercase name, because SQL is case-insensitive.
    places: BTreeMap<String, Vec<usize>>,
}

/// The merged description of one column.
#[derive(Debug, Default)]
struct Known {
    name: String,
    /// The widest bounds.
    bounds: Option<(f64, f64)>,
    /// The first and last date. `lacks_time` is set if any card has dates without a time of day.
    days: Option<(Moment, Moment)>,
    lacks_time: bool,
    /// The values that each card lists.
    lists: Vec<Vec<String>>,
    /// Whether a card lists different codes with the same numeric value, such as 01001 and 1001.
    has_twins: bool,
    /// The number of cards that give each column type.
    cards: BTreeMap<Content, usize>,
}

/// A column's type according to one card.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Content {
    Numbers,
    Texts,
    Days,
    /// A list of numeric codes, which is compatible with both numbers and text.
    Codes,
    /// Numeric codes, some with leading zeros. They are text unless other cards describe them as numbers.
    Padded,
    /// The card gives no type.
    Unknown,
}

impl Content {
    fn of(column: &ColumnCard) -> Self {
        if column.number.is_some() {
            return Self::Numbers;
        }
        if column.date.is_some() {
            return Self::Days;
        }
        let Some(category) = &column.category else { return Self::Unknown };
        let values = with_points(category.values.iter().map(|value| value.trim()).collect());
        let all = |is: fn(&str) -> bool| values.iter().all(|value| is(value));
        match () {
            () if all(|value| code(value).is_some()) => Self::Codes,
            () if all(|value| exact_number(value).is_some()) => Self::Padded,
            () if all(|value| Moment::parse(value).is_some()) => Self::Days,
            () => Self::Texts,
        }
    }

    /// Returns the type's name for the message that explains an agency's exclusion.
    fn in_words(self) -> &'static str {
        match self {
            Self::Numbers | Self::Codes => "numbers",
            Self::Days => "days",
            Self::Texts | Self::Padded | Self::Unknown => "texts",
        }
    }
}

/// Replaces decimal commas, as in `0,5`, with points if the list uses them consistently.
fn with_points(values: Vec<&str>) -> Vec<String> {
    let shapes = || values.iter().map(|value| shape_of(value.as_bytes()));
    let is_number = |shape: Shape| matches!(shape, Shape::Comma | Shape::Either | Shape::Plain);
    let have_commas = shapes().any(|shape| shape == Shape::Comma)
        && shapes().all(is_number)
        && !values.iter().any(|value| value.contains('.'));
    let value = |value: &str| if have_commas { value.replace(',', ".") } else { value.to_owned() };
    values.into_iter().map(value).collect()
}

/// Parses a value that is a number in canonical form. `007` counts as text.
fn code(value: &str) -> Option<f64> {
    value.parse().ok().filter(|number: &f64| number.is_finite() && number.to_string() == value)
}

impl Columns {
    /// Merges the columns of these cards.
    pub fn of<'a>(cards: impl IntoIterator<Item = &'a DatasetCard>) -> Self {
        let mut columns = Self::default();
        cards.into_iter().for_each(|card| columns.add(card));
        columns
    }

    fn add(&mut self, card: &DatasetCard) {
        for (name, column) in card.columns.iter().filter(|(_, column)| !column.hidden) {
            let places = self.places.entry(name.to_lowercase()).or_default();
            let called =
                |place: usize| self.known.get(place).map_or("", |known| known.name.as_str());
            let same = places.iter().find(|place| called(**place) == name);
            // Two columns of one table may differ in the case of their letters alone.
            let other = |place: &&usize| !card.columns.contains_key(called(**place));
            let alike = || places.iter().find(other);
            let place = same.or_else(alike).copied().unwrap_or_else(|| {
                places.push(self.known.len());
                self.known.len()
            });
            if place == self.known.len() {
                self.known.push(Known { name: name.clone(), ..Known::default() });
            }
            if let Some(known) = self.known.get_mut(place) {
                known.add(column);
            }
        }
    }

    /// Returns the schema against which queries are compiled.
    pub fn schema(&self) -> Schema {
        Schema::new(self.known.iter().map(|known| (known.name.clone(), known.kind())))
    }

    /// Returns the reason, if any, why the agency with this card cannot answer a query on the column `name`.
    pub fn lacks(&self, card: &DatasetCard, name: &str) -> Option<String> {
        let Some(column) = visible(card, name) else {
            return Some(format!("its card has no column {name}"));
        };
        let known = self.known.iter().find(|known| known.name == name)?;
        let (usual, own) = (known.content(), Content::of(column));
        let fits = match (usual, own) {
            (_, Content::Unknown) => true,
            (Content::Numbers, Content::Codes | Content::Padded) => true,
            (Content::Texts, Content::Codes | Content::Padded) => true,
            (usual, own) => usual == own,
        };
        if !fits {
            let (own, usual) = (own.in_words(), usual.in_words());
            return Some(format!("{name} holds {own} there, and {usual} elsewhere"));
        }
        if usual != Content::Texts {
            return None;
        }
        // A value that matches several of the merged values would be lost.
        let values = known.values();
        let index = ValueIndex::new((0..).zip(values.iter().copied()));
        let listed = column.category.iter().flat_map(|category| &category.values);
        let listed = listed.map(|value| value.trim()).filter(|value| value.len() <= LONGEST_VALUE);
        let mut listed = with_points(listed.collect()).into_iter();
        let lost = listed.find(|value| index.find(value.as_bytes()).is_none())?;
        Some(format!(
            "its card lists {lost:?} in {name}, which may match several values at other agencies"
        ))
    }
}

/// Finds a column that is not hidden, preferring an exact match to a case-insensitive one.
fn visible<'a>(card: &'a DatasetCard, name: &str) -> Option<&'a ColumnCard> {
    let visible = || card.columns.iter().filter(|(_, column)| !column.hidden);
    let lower = name.to_lowercase();
    let same = visible().find(|(own, _)| *own == name);
    let column = same.or_else(|| visible().find(|(own, _)| own.to_lowercase() == lower));
    column.map(|(_, column)| column)
}

/// Returns a numeric column's unit, if the card states one.
pub fn unit_of<'a>(card: &'a DatasetCard, name: &str) -> Option<&'a str> {
    let unit = visible(card, name)?.number.as_ref()?.unit.trim();
    (!unit.is_empty()).then_some(unit)
}

/// Returns a column's minimum and maximum according to a card, if it holds numbers or dates.
pub fn bounds(card: &DatasetCard, name: &str) -> Option<(f64, f64)> {
    let column = visible(card, name)?;
    match (Content::of(column), &column.number) {
        (Content::Numbers, Some(number)) => Some((number.min, number.max)),
        (Content::Codes, _) => {
            let values = column.category.iter().flat_map(|category| &category.values);
            ends(values.filter_map(|value| code(value)))
        }
        (Content::Days, _) => {
            days(column).map(|(first, last)| (first.days as f64, last.days as f64))
        }
        _ => None,
    }
}

fn ends<T: PartialOrd + Copy>(values: impl Iterator<Item = T>) -> Option<(T, T)> {
    values.map(|value| (value, value)).reduce(|(low, high), (value, _)| {
        (if value < low { value } else { low }, if value > high { value } else { high })
    })
}

/// The first and the last day that a card has for a column.
fn days(column: &ColumnCard) -> Option<(Moment, Moment)> {
    let listed = column.category.iter().flat_map(|category| &category.values);
    match &column.date {
        Some(date) => date.days(),
        None => ends(listed.filter_map(|value| Moment::parse(value))),
    }
}

impl Known {
    fn add(&mut self, column: &ColumnCard) {
        let content = Content::of(column);
        *self.cards.entry(content).or_default() += 1;
        if let Some(number) = &column.number {
            self.widen(number.min, number.max);
        }
        // Keep each card's list separately, so that a new agency's spelling does not change the others' values.
        let values = column.category.iter().flat_map(|category| &category.values);
        let values = values.map(|value| value.trim()).filter(|value| value.len() <= LONGEST_VALUE);
        let values = with_points(values.collect());
        if content == Content::Days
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
        self.has_twins |= distinct.len() < numbers.count();
        self.lists.extend((!values.is_empty()).then_some(values));
    }

    fn widen(&mut self, min: f64, max: f64) {
        let (low, high) = self.bounds.unwrap_or((min, max));
        self.bounds = Some((low.min(min), high.max(max)));
    }

    fn values(&self) -> Vec<&str> {
        merged(self.lists.iter().map(|list| list.iter().map(String::as_str)))
    }

    /// Returns the type that most cards give. Numeric codes count as numbers unless a card contradicts that.
    fn content(&self) -> Content {
        let count = |content| self.cards.get(&content).copied().unwrap_or(0);
        let (numbers, texts, days) =
            (count(Content::Numbers), count(Content::Texts), count(Content::Days));
        let (codes, padded) = (count(Content::Codes), count(Content::Padded));
        match () {
            () if days > numbers.max(texts).max(codes + padded) => Content::Days,
            // Zero-padded codes are text unless most cards treat the column as numeric.
            () if texts == 0 && padded > numbers + codes => Content::Texts,
            () if self.has_twins && numbers < codes + padded => Content::Texts,
            () if texts > numbers => Content::Texts,
            () if numbers + codes > 0 => Content::Numbers,
            () => Content::Texts,
        }
    }

    fn kind(&self) -> Kind {
        match self.content() {
            Content::Numbers => self.numbers(),
            Content::Days => self.span().map_or(Kind::texts(None), Kind::Days),
            _ => {
                let values: Vec<String> = self.values().into_iter().map(str::to_owned).collect();
                let sorted: BTreeSet<&str> = values.iter().map(String::as_str).collect();
                let truth = sorted.into_iter().eq(["false", "true"]);
                // A column with too many values has no list, but queries can still filter on it.
                let values = (1..=MAX_VALUES).contains(&values.len()).then_some(values);
                if truth { Kind::Truth } else { Kind::texts(values) }
            }
        }
    }

    fn span(&self) -> Option<Days> {
        let (first, last) = self.days?;
        let unit = if self.lacks_time { TimeUnit::Day } else { TimeUnit::Second };
        // Where a card has bounds alone, not every day is listed.
        let listed = self.lists.len() == self.cards.get(&Content::Days).copied().unwrap_or(0);
        let values = listed.then(|| {
            let values = self.lists.iter().flatten().filter_map(|value| Moment::parse(value));
            values.collect::<BTreeSet<Moment>>().into_iter().collect()
        });
        Some(Days { first, last, unit, values })
    }

    fn numbers(&self) -> Kind {
        // Adding 0.0 turns -0.0 into 0.0.
        let codes =
            self.lists.iter().flatten().filter_map(|value| Some(exact_number(value)? + 0.0));
        let mut codes: Vec<f64> = codes.collect();
        codes.sort_by(f64::total_cmp);
        codes.dedup();
        let ends = codes.first().copied().zip(codes.last().copied());
        let (low, high) = self.bounds.or(ends).unwrap_or((0.0, 1.0));
        let (min, max) = ends.map_or((low, high), |(a, b)| (low.min(a), high.max(b)));
        let max = if max > min { max } else { min + 1.0 };
        // Where most cards have bounds alone, not every number is listed.
        let bounded = self.cards.get(&Content::Numbers).copied().unwrap_or(0);
        let values = (self.lists.len() > bounded).then_some(codes);
        Kind::Number { min, max, values }
    }
}
