//! The meaning of a table's columns, merged from the codebooks of all agencies that have the table.
//!
//! Queries, analyses and drafted jobs all take their columns from here, on local files and at real agencies.

mod column_type;
pub mod derived;
mod disagreements;
mod merged;
mod schema;
mod sql;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use tributary_catalogue::{CategoryCard, Codebook, ColumnCard};

pub use self::column_type::find_bounds;
pub use self::disagreements::{Disagreement, Subject};
use self::merged::Description;
pub use self::merged::MergedColumn;
pub use self::schema::{ColumnInfo, ColumnKind, Schema, UnknownColumn};

/// The columns of a table, in order of first appearance in the codebooks. A column that every agency hides is included,
/// but no schema lists it.
#[derive(Debug, Clone, Default)]
pub struct Columns {
    merged: Vec<MergedColumn>,
    /// The person column of each agency whose codebook names one.
    persons: BTreeMap<String, String>,
    /// The most rows that one person has, if every codebook with a person column says so.
    pub rows_per_person: Option<u32>,
}

impl Columns {
    /// Merges the codebooks of these agencies. Where codebooks order a column's levels differently, an earlier agency
    /// takes precedence, so callers sort the agencies by name.
    pub fn merge<'a>(codebooks: impl IntoIterator<Item = (&'a str, &'a Codebook)>) -> Self {
        let codebooks: Vec<(&str, &Codebook)> = codebooks.into_iter().collect();
        let agencies: Vec<&str> = codebooks.iter().map(|(agency, _)| *agency).collect();
        let merged = group_by_name(&codebooks)
            .into_iter()
            .map(|(name, descriptions)| MergedColumn::new(name, descriptions, &agencies));
        let persons = codebooks.iter().filter_map(|(agency, codebook)| {
            Some(((*agency).to_owned(), codebook.person.clone()?))
        });
        let with_persons = codebooks.iter().filter(|(_, codebook)| codebook.person.is_some());
        let limits: Option<Vec<u32>> =
            with_persons.map(|(_, codebook)| codebook.max_records_per_person).collect();
        let rows_per_person = limits.and_then(|limits| limits.into_iter().max());
        Self { merged: merged.collect(), persons: persons.collect(), rows_per_person }
    }

    /// Adds a column with one description for all agencies, which was read from their rows.
    /// `values` has each agency's distinct texts, if they are few enough to compare.
    pub fn add_proposed<'a>(
        &mut self,
        name: &str,
        card: ColumnCard,
        values: impl IntoIterator<Item = (&'a str, Vec<String>)>,
    ) {
        let describe = |(agency, values)| {
            let category = Some(CategoryCard::from_values(values));
            Description::new(agency, &ColumnCard { category, ..ColumnCard::default() })
        };
        self.merged.push(MergedColumn::from_proposal(
            name,
            card,
            values.into_iter().map(describe).collect(),
        ));
    }

    /// Adds a derived variable. `is_proposed` says whether its description follows from proposed ones.
    pub fn add_derived(&mut self, name: &str, card: ColumnCard, is_proposed: bool) {
        self.merged.push(MergedColumn::from_expression(name, card, is_proposed));
    }

    /// Marks the columns whose descriptions were read from the rows, so that they are not public. They follow
    /// the other columns in the order of `names`.
    pub fn mark_proposed(&mut self, names: &[String]) {
        let positions: Vec<usize> = names.iter().filter_map(|name| self.position(name)).collect();
        let ranks: BTreeMap<usize, usize> = positions.into_iter().zip(0..).collect();
        let mut ranked: Vec<_> = std::mem::take(&mut self.merged).into_iter().enumerate().collect();
        ranked.sort_by_key(|(position, _)| ranks.get(position));
        for (position, mut column) in ranked {
            if ranks.contains_key(&position) {
                column.mark_proposed();
            }
            self.merged.push(column);
        }
    }

    /// Returns the columns in order.
    pub fn iter(&self) -> impl Iterator<Item = &MergedColumn> {
        self.merged.iter()
    }

    /// Finds a column by its exact name, or else by the only name that differs from it in case alone.
    #[must_use]
    pub fn find(&self, name: &str) -> Option<&MergedColumn> {
        self.merged.get(self.position(name)?)
    }

    /// Returns the column that identifies a person, unless no codebook names one or they name different ones.
    #[must_use]
    pub fn person(&self) -> Option<&str> {
        let first = self.persons.values().next()?;
        let is_shared =
            self.persons.values().all(|name| name.to_lowercase() == first.to_lowercase());
        is_shared.then_some(first.as_str())
    }

    /// Returns the merged descriptions of the columns that are not hidden.
    #[must_use]
    pub fn codebook(&self) -> Codebook {
        let columns =
            self.visible().map(|column| (column.name().to_owned(), column.card().clone()));
        let person = self.person().map(str::to_owned);
        Codebook {
            person,
            max_records_per_person: self.rows_per_person,
            columns: columns.collect(),
            ..Codebook::default()
        }
    }

    /// Returns the schema against which SQL is compiled.
    #[must_use]
    pub fn sql_schema(&self) -> tributary_sql::Schema {
        let kinds = self.visible().map(|column| {
            (column.name().to_owned(), sql::derive_kind(column.card(), column.is_proposed()))
        });
        let words = self.visible().flat_map(|column| sql::list_words(column.name(), column.card()));
        tributary_sql::Schema::new(kinds).with_words(words.collect())
    }

    /// Returns the reason, if any, why an agency cannot answer a query on the column `name`.
    #[must_use]
    pub fn exclusion_reason(&self, agency: &str, name: &str) -> Option<String> {
        match self.find(name) {
            Some(column) => column.exclusion_reason(agency),
            None => Some(format!("its card has no column {name}")),
        }
    }

    /// Returns the columns that at least one agency does not hide.
    pub fn visible(&self) -> impl Iterator<Item = &MergedColumn> {
        self.iter().filter(|column| !column.card().hidden)
    }

    fn position(&self, name: &str) -> Option<usize> {
        find_name(self.merged.iter().map(MergedColumn::name), name)
    }
}

/// Returns the position of `name` among `names`, or else that of the only name that differs from it in case alone. SQL
/// matches names in the same way.
fn find_name<'a>(names: impl Iterator<Item = &'a str> + Clone, name: &str) -> Option<usize> {
    names.clone().position(|known| known == name).or_else(|| {
        let lower = name.to_lowercase();
        let mut matches = names.enumerate().filter(|(_, known)| known.to_lowercase() == lower);
        matches.next().filter(|_| matches.next().is_none()).map(|(position, _)| position)
    })
}

/// Groups the descriptions by column name, ignoring case. Each column is spelled as in the first codebook that has it.
fn group_by_name(codebooks: &[(&str, &Codebook)]) -> Vec<(String, Vec<Description>)> {
    let mut groups: Vec<(String, Vec<Description>)> = Vec::new();
    let mut positions_by_key: BTreeMap<String, Vec<usize>> = BTreeMap::new();
    for (agency, codebook) in codebooks {
        for (name, card) in &codebook.columns {
            let positions = positions_by_key.entry(name.to_lowercase()).or_default();
            let name_at =
                |position: usize| groups.get(position).map_or("", |(name, _)| name.as_str());
            let exact_match = positions.iter().copied().find(|position| name_at(*position) == name);
            // One table may have two columns whose names differ only in case; these must not be merged.
            let is_free = |position: &usize| {
                let last = groups.get(*position).and_then(|(_, descriptions)| descriptions.last());
                !codebook.columns.contains_key(name_at(*position))
                    && last.is_none_or(|description| description.agency != *agency)
            };
            let known = exact_match.or_else(|| positions.iter().copied().find(is_free));
            let description = Description::new(agency, card);
            match known.and_then(|position| groups.get_mut(position)) {
                Some((_, descriptions)) => descriptions.push(description),
                None => {
                    positions.push(groups.len());
                    groups.push((name.clone(), vec![description]));
                }
            }
        }
    }
    groups
}
