//! The rules that treat all rows of a privacy unit together: only a record's last version counts, and a unit stays in the
//! period in which it was first read. This module knows neither budgets nor files.
//!
//! Both rules decide about a unit from its own rows and its own history, before any filter. Adding or removing a unit
//! therefore changes the rows of no other, and the sensitivity bounds hold. A first pass over the table takes a census, and
//! each later pass asks `Admitted` about every row.

mod admitted;
mod census;
mod counts;
mod extract;
mod first_months;
mod scanned;
#[cfg(test)]
mod tests;
mod versions;

use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tributary_value::matching::fold;

pub(super) use self::admitted::{Admitted, Pass};
use self::census::Census;
pub use self::counts::UnitCounts;
pub use self::first_months::{FirstMonths, Settlement};
pub(super) use self::scanned::{ScannedColumns, ScannedRow};
use super::Mapping;
use super::periods::PeriodFilter;
use crate::error::{DataError, MappingError};
use crate::identifier::IdentifierRule;
use crate::source::Table;

/// Begins the [scope](Identifier::scope) of exact identifiers, whose hashes cannot be compared with the others.
const EXACT_SCOPE: &str = "exact ";

/// The agency's statement about the column that identifies records.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct KeyRule {
    /// The key's column, by the name that jobs use.
    pub column: String,
    /// Whether rows with the same key are `versions` of one record, of which only the last counts, or `separate` records.
    pub repeats: Repeats,
    /// The column whose greatest number or date marks the last version. If left out, and among equal values, the last
    /// version is the last row of the last file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub order: Option<String>,
}

/// What rows with the same key are.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Repeats {
    /// Versions of one record.
    Versions,
    /// Separate records.
    Separate,
}

/// The column by which a table's rows are grouped.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identifier {
    /// The column, by the name that jobs use.
    pub column: String,
    /// What one of its values stands for.
    pub meaning: Meaning,
    /// How its values are compared.
    pub rule: IdentifierRule,
}

/// What an identifier stands for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Meaning {
    /// A person, all of whose rows count.
    Person,
    /// A record, whose rows are its versions.
    Record,
    /// Several separate records.
    Records,
    /// The agency has confirmed the key, but not said what its repeats are.
    Unstated,
}

/// A table that can be read several times.
#[derive(Clone, Copy)]
pub struct UnitSource<'a> {
    /// Opens the table without the mapping. It must give the versions of a record in the same order each time.
    pub open: &'a dyn Fn() -> Result<Box<dyn Table>, DataError>,
    /// Whether the order of the rows means something. In a database's answer, it can depend on any other row.
    pub is_ordered: bool,
    /// What the node remembers. A simulation has nothing, because it reads its tables once.
    pub first_months: Option<&'a dyn FirstMonths>,
}

impl Identifier {
    /// Whether a value stands for one privacy unit. Otherwise no row may affect another, so the values are only watched.
    pub fn names_units(&self) -> bool {
        matches!(self.meaning, Meaning::Person | Meaning::Record)
    }

    /// Returns the name under which the values are remembered. It is stored, so it must not change.
    pub fn scope(&self) -> String {
        // A new statement about a key must not lose the periods in which its records were read.
        let kind = if self.meaning == Meaning::Person { "person" } else { "key" };
        let rule = if self.rule == IdentifierRule::Exact { EXACT_SCOPE } else { "" };
        format!("{rule}{kind} {}", fold(&self.column))
    }

    /// Returns the identifier that has a [`Self::scope`]. A scope does not say what the repeats of a key are.
    pub fn from_scope(scope: &str) -> Option<Self> {
        let (rule, rest) = match scope.strip_prefix(EXACT_SCOPE) {
            Some(rest) => (IdentifierRule::Exact, rest),
            None => (IdentifierRule::Canonical, scope),
        };
        let (kind, column) = rest.split_once(' ')?;
        let meaning = if kind == "person" { Meaning::Person } else { Meaning::Unstated };
        Some(Self { column: column.to_owned(), meaning, rule })
    }
}

impl<'a> UnitSource<'a> {
    /// Describes a file that no node has read.
    pub fn from_file(open: &'a dyn Fn() -> Result<Box<dyn Table>, DataError>) -> Self {
        Self { open, is_ordered: true, first_months: None }
    }
}

impl Mapping {
    /// Sets the key that the dataset's card confirms.
    #[must_use]
    pub fn with_confirmed_key(self, confirmed_key: Option<String>) -> Self {
        Self { confirmed_key, ..self }
    }

    /// Returns `file.exact_identifiers`, if the mapping states it.
    pub fn exact_identifiers(&self) -> Option<bool> {
        self.exact_identifiers
    }

    /// Returns the rule by which the table's identifiers are compared.
    pub fn identifier_rule(&self) -> IdentifierRule {
        if self.exact_identifiers == Some(true) {
            IdentifierRule::Exact
        } else {
            IdentifierRule::Canonical
        }
    }

    /// Returns the statement under `[key]`.
    pub fn key_rule(&self) -> Option<&KeyRule> {
        self.key_rule.as_ref()
    }

    /// Removes the column that orders the versions.
    pub(crate) fn without_order(self) -> Self {
        Self { key_rule: self.key_rule.map(|rule| KeyRule { order: None, ..rule }), ..self }
    }

    /// Whether only the last row with each key counts.
    pub fn has_versions(&self) -> bool {
        self.key_rule().is_some_and(|rule| rule.repeats == Repeats::Versions)
    }

    /// Returns the column that groups the rows for a job in these periods, if there is one.
    pub fn identifier(&self, filter: Option<&PeriodFilter>) -> Option<Identifier> {
        let person = filter.and_then(|filter| filter.rule.person.as_ref());
        let (column, meaning) = match (person, self.key_rule()) {
            (Some(person), _) => (person, Meaning::Person),
            (None, Some(rule)) if self.has_versions() => (&rule.column, Meaning::Record),
            // An unconfirmed key may change with every export, so there is nothing to watch.
            (None, Some(_)) => (self.confirmed_key.as_ref()?, Meaning::Records),
            (None, None) => (self.confirmed_key.as_ref()?, Meaning::Unstated),
        };
        Some(Identifier { column: column.trim().to_owned(), meaning, rule: self.identifier_rule() })
    }

    /// Checks that the table can be read by person.
    ///
    /// # Errors
    /// If it has versions: a version that names another person would remove a row of the first.
    pub fn check_no_versions(&self) -> Result<(), MappingError> {
        if !self.has_versions() {
            return Ok(());
        }
        let problem = "rows cannot be versions of a record if the privacy unit is the person, because one person's row \
                       could replace another's: state that they are separate, and export only the last versions";
        Err(MappingError::new("key.repeats", problem))
    }

    /// Returns the mapping that passes on only the last versions, and only the rows of a filter's periods. The result is
    /// valid for the table's present rows. If they change, it still passes on at most one version of a record, and no unit
    /// outside its period.
    ///
    /// # Errors
    /// If the table cannot be read or lacks a column of the rules, or the list of first months fails. No error depends on a
    /// cell.
    pub fn select_units(
        &self,
        filter: Option<&PeriodFilter>,
        source: UnitSource<'_>,
    ) -> Result<Self, DataError> {
        let identifier = self.identifier(filter);
        if identifier.as_ref().is_some_and(Identifier::names_units) {
            return Ok(self.confine(filter, self.take_census(identifier, filter, source)?));
        }
        if identifier.is_some()
            && filter.is_some()
            && source.first_months.is_some_and(FirstMonths::is_storing)
        {
            // No job depends on a key that is only watched, so a failure must not stop one.
            _ = self.take_census(identifier, filter, source);
        }
        Ok(Self { periods: filter.cloned(), admitted: None, ..self.clone() })
    }

    /// Like [`Mapping::select_units`], and also counts what becomes of the rows.
    ///
    /// # Errors
    /// As [`Mapping::select_units`].
    pub fn count_units(
        &self,
        filter: Option<&PeriodFilter>,
        source: UnitSource<'_>,
    ) -> Result<(Self, UnitCounts), DataError> {
        let census = self.take_census(self.identifier(filter), filter, source)?;
        let counts = census.count();
        Ok((self.confine(filter, census), counts))
    }

    /// Counts the values of `identifier` that the `list` of another dataset has, or that dataset's table if it may be read.
    ///
    /// # Errors
    /// If this table cannot be read. The other one may be gone.
    pub fn count_known_units(
        &self,
        (identifier, source): (&Identifier, UnitSource<'_>),
        list: &dyn FirstMonths,
        other: Option<(&Self, UnitSource<'_>)>,
    ) -> Result<u64, DataError> {
        let mut census = Census::take(self, Some(identifier.clone()), None, source)?;
        list.settle(&identifier.scope(), None, &mut Settlement::new(&mut census))?;
        if let Some((mapping, source)) = other {
            census.mark_known(mapping, source);
        }
        Ok(census.count_known())
    }

    /// Whether the mapping passes on only the rows of some periods.
    pub fn has_periods(&self) -> bool {
        self.periods.is_some() || self.admitted.as_ref().is_some_and(|units| units.has_periods)
    }

    /// Whether the mapping comes from [`Mapping::select_units`], and may leave rows out for that reason.
    pub fn selects_units(&self) -> bool {
        self.periods.is_some() || self.admitted.is_some()
    }

    fn take_census(
        &self,
        identifier: Option<Identifier>,
        filter: Option<&PeriodFilter>,
        source: UnitSource<'_>,
    ) -> Result<Census, DataError> {
        if identifier.as_ref().is_some_and(|identifier| identifier.meaning == Meaning::Person) {
            self.check_no_versions()?;
        }
        let scope = identifier.as_ref().map(Identifier::scope);
        let mut census = Census::take(self, identifier, filter, source)?;
        if let (Some(scope), Some(filter), Some(list)) = (scope, filter, source.first_months) {
            list.settle(&scope, Some(&filter.budget), &mut Settlement::new(&mut census))?;
        }
        Ok(census)
    }

    fn confine(&self, filter: Option<&PeriodFilter>, census: Census) -> Self {
        let admitted = Admitted::new(census).map(Arc::new);
        let periods = filter.filter(|_| admitted.is_none()).cloned();
        Self { periods, admitted, ..self.clone() }
    }
}
