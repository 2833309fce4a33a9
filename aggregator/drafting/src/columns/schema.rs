//! The public description of a dataset against which a statistical analysis is compiled.

use std::fmt;

use tributary_catalogue::ColumnCard;
use tributary_job::query::{MAX_VALUES, TimePart, TimeUnit};
use tributary_settings::nearest::nearest;
use tributary_sql::Kind;

use super::column_type::{has_time_of_day, list_numbers};
use super::{find_name, sql};

/// The columns and agencies of a dataset, and how an analysis will run on it.
#[derive(Debug, Clone, PartialEq)]
pub struct Schema {
    /// The dataset's name.
    pub dataset: String,
    /// The columns that may be used. Hidden columns and the person identifier are not among them.
    pub columns: Vec<ColumnInfo>,
    /// The agencies that have the dataset, each with the number of rows that it declares.
    pub agencies: Vec<(String, u64)>,
    /// The column that identifies a person, if persons are the privacy unit.
    pub person_column: Option<String>,
    /// Whether the analysis will run without noise.
    pub is_exact: bool,
    /// Whether the analysis runs on local files, whose exact row counts may be in `agencies`.
    pub is_local: bool,
    /// The `--seed` of a run on local files.
    pub seed: Option<u64>,
}

/// One usable column.
#[derive(Debug, Clone, PartialEq)]
pub struct ColumnInfo {
    /// The column's name.
    pub name: String,
    /// The column's type and public range.
    pub kind: ColumnKind,
    /// The merged description from which `kind` is derived.
    pub card: ColumnCard,
    /// Whether the description was proposed from the rows of local files, so that it is not public.
    pub is_proposed: bool,
    /// Whether it is a derived variable, whose bounds follow from its expression and may be far too wide.
    pub is_derived: bool,
}

/// The type and public range of a column.
#[derive(Debug, Clone, PartialEq)]
pub enum ColumnKind {
    /// Numbers.
    Number {
        /// Public lower bound.
        min: f64,
        /// Public upper bound.
        max: f64,
        /// Whether all values are whole numbers; `None` if the cards do not say.
        is_whole: Option<bool>,
        /// The distinct values in ascending order, if the cards list few.
        values: Option<Vec<f64>>,
    },
    /// Dates, as days since 1970-01-01.
    Date {
        /// The lower bound of the dates.
        min: f64,
        /// The upper bound of the dates.
        max: f64,
    },
    /// Categories from a public list. A boolean column lists `false` and `true`.
    Category {
        /// The levels, beginning with the reference level.
        values: Vec<String>,
    },
}

/// The error for a column that a dataset lacks. It suggests the most similar name, or else lists all names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnknownColumn(String);

impl Schema {
    /// Finds a column by its exact name, or else by the only name that differs from it in case alone.
    ///
    /// # Errors
    /// If there is no such column.
    pub fn column(&self, name: &str) -> Result<&ColumnInfo, UnknownColumn> {
        let names = self.columns.iter().map(|column| column.name.as_str());
        find_name(names.clone(), name)
            .and_then(|position| self.columns.get(position))
            .ok_or_else(|| UnknownColumn::new(&self.dataset, name, names))
    }

    /// Returns a column's name as the schema spells it, or `name` if there is no such column.
    #[must_use]
    pub fn spelling(&self, name: &str) -> String {
        self.column(name).map_or(name, |column| &column.name).to_owned()
    }
}

impl ColumnInfo {
    /// Derives a column from its description. A list of more than `max_listed` numbers is reduced to its bounds. Returns
    /// `None` if the description has neither bounds nor a list of values that is short enough.
    #[must_use]
    pub fn from_card(
        name: &str,
        card: &ColumnCard,
        is_proposed: bool,
        max_listed: usize,
    ) -> Option<Self> {
        let kind = match sql::derive_kind(card, is_proposed) {
            Kind::Number { min, max, values } => {
                let is_stated_whole = card.number.as_ref().is_some_and(|number| number.whole);
                let is_whole = match &values {
                    Some(values) => Some(values.iter().all(|value| value.fract() == 0.0)),
                    // A card may omit `whole` for whole numbers, but a proposal never does.
                    None => (is_stated_whole || is_proposed).then_some(is_stated_whole),
                };
                let values = values.filter(|values| values.len() <= max_listed);
                ColumnKind::Number { min, max, is_whole, values }
            }
            Kind::Boolean => {
                ColumnKind::Category { values: ["false", "true"].map(str::to_owned).into() }
            }
            Kind::Time(days) => {
                let (min, max) = TimePart::Unit(TimeUnit::Day).bounds(days.first, days.last);
                ColumnKind::Date { min: min as f64, max: max.max(min + 1) as f64 }
            }
            // Numbers with leading zeros that are too many for a category may be amounts of a fixed width.
            Kind::Text { numbers: Some((min, max)), values: None, .. } => {
                ColumnKind::Number { min, max, is_whole: None, values: None }
            }
            Kind::Text { values, .. } => ColumnKind::Category {
                values: values.filter(|values| (1..=MAX_VALUES).contains(&values.len()))?,
            },
        };
        Some(Self {
            name: name.to_owned(),
            kind,
            card: card.clone(),
            is_proposed,
            is_derived: false,
        })
    }

    /// Whether the column holds dates with a time of day.
    #[must_use]
    pub fn is_timestamp(&self) -> bool {
        matches!(self.kind, ColumnKind::Date { .. }) && has_time_of_day(&self.card)
    }

    /// Returns the listed values of a numeric column in the card's order, which begins with the reference level.
    #[must_use]
    pub fn numeric_levels(&self) -> Option<Vec<f64>> {
        let ColumnKind::Number { values: Some(values), .. } = &self.kind else { return None };
        Some(if self.is_proposed { values.clone() } else { list_numbers(&self.card) })
    }

    /// Whether a card lists the column as a category of more than two numeric codes, whose mean means nothing. With two
    /// codes, using the column as a number is equivalent to using it as a category.
    #[must_use]
    pub fn holds_codes(&self) -> bool {
        let has_codes =
            self.card.category.as_ref().is_some_and(|category| category.values.len() > 2);
        has_codes && !self.is_proposed && matches!(self.kind, ColumnKind::Number { .. })
    }
}

impl UnknownColumn {
    /// Creates the error for the column `name` of a dataset that has `column_names`.
    pub fn new<'a>(
        dataset: &str,
        name: &str,
        column_names: impl Iterator<Item = &'a str> + Clone,
    ) -> Self {
        Self(match nearest(name, column_names.clone()) {
            Some(suggestion) => {
                format!("{dataset} has no column {name}; did you mean {suggestion}?")
            }
            None => format!(
                "{dataset} has no column {name}; its columns are: {}",
                column_names.collect::<Vec<_>>().join(", ")
            ),
        })
    }
}

impl fmt::Display for UnknownColumn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for UnknownColumn {}
