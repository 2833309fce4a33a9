//! Chooses the unit in which a new job reads the time spans of a Parquet table, and keeps a query from mixing units.
//!
//! Files store them in different units, and data frames are read in days. A model can be applied to all of these only if it has
//! learned in days.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use tributary_data::card_file::find_card;
use tributary_data::source::{ReadOptions, Timedeltas, column_key, table_files, timedelta_columns};
use tributary_decisions::{Decision, Topic};
use tributary_value::time_unit::seconds_in;

use super::TableFormat;
use crate::error::SimulationError;

impl TableFormat {
    /// Reads the time spans of `tables` in days, unless the settings name a unit, or a card states their values in the stored one.
    /// Returns the settings, and a decision for each column of time spans whose unit was left open.
    #[must_use]
    pub fn or_timedeltas_in_days(mut self, tables: &[&Path]) -> (Self, Vec<Decision>) {
        if self.options.file.timedeltas.is_some() {
            return (self, Vec::new());
        }
        let (mut columns, mut described) = (BTreeSet::new(), None);
        for table in tables {
            let own = BTreeSet::from_iter(self.find_timedeltas(table).into_keys());
            described = described.or_else(|| find_described(table, &own));
            columns.extend(own);
        }
        let decisions = columns.iter().map(|name| explain_unit(name, described.as_deref()));
        let unit = if described.is_some() { Timedeltas::Stored } else { Timedeltas::Days };
        self.options.file.timedeltas = (!columns.is_empty()).then_some(unit);
        (self, decisions.collect())
    }

    /// Checks that `tables` store the time spans in each of `columns` in one unit, unless the settings say how to read them.
    ///
    /// # Errors
    /// If the stored numbers of a column cannot be compared.
    pub(crate) fn check_timedeltas(
        &self,
        tables: &[&Path],
        columns: &[String],
    ) -> Result<(), SimulationError> {
        if self.options.file.timedeltas.is_some() {
            return Ok(());
        }
        let mut units = BTreeMap::<String, BTreeSet<i64>>::new();
        for (name, own) in tables.iter().flat_map(|table| self.find_timedeltas(table)) {
            units.entry(column_key(&name)).or_default().extend(own);
        }
        let is_mixed =
            |name: &&String| units.get(&column_key(name)).is_some_and(|all| all.len() > 1);
        match columns.iter().find(is_mixed) {
            None => Ok(()),
            Some(name) => Err(SimulationError::Data(format!(
                "the files store the time spans in column {name:?} in different units, such as seconds and nanoseconds: read \
                 them all in days with --timedeltas days"
            ))),
        }
    }

    /// Reads time spans in the units that the table's card states, as a node does, unless the settings name a unit.
    #[must_use]
    pub(crate) fn or_timedeltas_by_card(mut self) -> Self {
        self.options.file.timedeltas.get_or_insert(Timedeltas::Card);
        self
    }

    fn find_timedeltas(&self, table: &Path) -> BTreeMap<String, BTreeSet<i64>> {
        let Ok(description) = self.describe(table) else { return BTreeMap::new() };
        let mut options = ReadOptions::from_path(table);
        (options.format, options.part.pattern) = (description.format, description.pattern);
        timedelta_columns(&table_files(table, &options))
    }
}

/// Returns one of `columns` whose bounds or values the table's card states, and not in days.
/// An invalid card is reported when its table is read.
fn find_described(table: &Path, columns: &BTreeSet<String>) -> Option<String> {
    if columns.is_empty() {
        return None;
    }
    let card = find_card(table).ok()??.codebook;
    let is_described = |name: &&String| {
        card.column(name).is_some_and(|(_, own)| {
            let unit = own.number.as_ref().and_then(|number| seconds_in(&number.unit));
            own.has_type() && !own.hidden && unit != seconds_in("days")
        })
    };
    columns.iter().find(is_described).cloned()
}

fn explain_unit(column: &str, described: Option<&str>) -> Decision {
    let Some(described) = described else {
        let text = format!("The time spans in column {column:?} are read as days.");
        return Decision::new(Topic::Kind, column, text);
    };
    let text = format!(
        "The time spans in column {column:?} are read in the unit that each file stores, because a card describes {described:?}. \
         Data frames, and files with another unit, then give other numbers. Days avoid that, if the card is in days too."
    );
    Decision {
        option: Some("--timedeltas days".to_owned()),
        warning: true,
        ..Decision::new(Topic::Kind, column, text)
    }
}
