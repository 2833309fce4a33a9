//! Chooses the unit in which a new job reads the time spans of a Parquet table.
//!
//! Files store them in different units, and data frames are read in days. A model can be applied to all of these only if it has
//! learned in days.

use std::collections::BTreeSet;
use std::path::Path;

use tributary_data::card_file::find_card;
use tributary_data::source::{ReadOptions, Timedeltas, table_files, timedelta_columns};
use tributary_decisions::{Decision, Topic};

use super::TableFormat;

impl TableFormat {
    /// Reads the time spans of `tables` in days, unless the settings name a unit, or a card states their values in the stored one.
    /// Returns the settings, and a decision for each column of time spans whose unit was left open.
    #[must_use]
    pub fn or_timedeltas_in_days(self, tables: &[&Path]) -> (Self, Vec<Decision>) {
        if self.timedeltas.is_some() {
            return (self, Vec::new());
        }
        let (mut columns, mut described) = (BTreeSet::new(), None);
        for table in tables {
            let own = self.find_timedeltas(table);
            described = described.or_else(|| find_described(table, &own));
            columns.extend(own);
        }
        let decisions = columns.iter().map(|name| explain_unit(name, described.as_deref()));
        let suits_days = !columns.is_empty() && described.is_none();
        (Self { timedeltas: suits_days.then_some(Timedeltas::Days), ..self }, decisions.collect())
    }

    pub(super) fn reads_days(&self) -> bool {
        self.timedeltas == Some(Timedeltas::Days)
    }

    fn find_timedeltas(&self, table: &Path) -> BTreeSet<String> {
        let Ok(description) = self.describe(table) else { return BTreeSet::new() };
        let mut options = ReadOptions::from_path(table);
        (options.format, options.part.pattern) = (description.format, description.pattern);
        timedelta_columns(&table_files(table, &options))
    }
}

/// Returns one of `columns` whose bounds or values the table's card states. An invalid card is reported when its table is read.
fn find_described(table: &Path, columns: &BTreeSet<String>) -> Option<String> {
    if columns.is_empty() {
        return None;
    }
    let card = find_card(table).ok()??.codebook;
    let is_described =
        |name: &&String| card.column(name).is_some_and(|(_, own)| own.has_type() && !own.hidden);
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
