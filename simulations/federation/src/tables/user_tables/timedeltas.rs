//! Chooses the unit in which a new job reads the time spans of a Parquet table.
//!
//! Files store them in different units, and data frames are read in days. A model can be applied to all of these only if it has
//! learned in days.

use std::path::Path;

use tributary_data::card_file::find_card;
use tributary_data::source::{ReadOptions, Timedeltas, table_files, timedelta_columns};

use super::TableFormat;

impl TableFormat {
    /// Reads the table's time spans in days, unless the settings name a unit, or a card states their bounds in the stored one.
    #[must_use]
    pub fn or_timedeltas_in_days(self, table: &Path) -> Self {
        let columns = self.find_timedeltas(table);
        // An invalid card is reported when its table is read.
        let card = find_card(table).ok().flatten().map(|card| card.codebook).unwrap_or_default();
        let is_described = |name: &String| card.column(name).is_some_and(|(_, own)| own.has_type());
        let suits_days = !columns.is_empty() && !columns.iter().any(is_described);
        Self { timedeltas: self.timedeltas.or(suits_days.then_some(Timedeltas::Days)), ..self }
    }

    /// Returns the table's columns that these settings convert to days.
    pub fn columns_in_days(&self, table: &Path) -> Vec<String> {
        if self.reads_days() { self.find_timedeltas(table) } else { Vec::new() }
    }

    pub(super) fn reads_days(&self) -> bool {
        self.timedeltas == Some(Timedeltas::Days)
    }

    fn find_timedeltas(&self, table: &Path) -> Vec<String> {
        let Ok(description) = self.describe(table) else { return Vec::new() };
        let mut options = ReadOptions::from_path(table);
        (options.format, options.part.pattern) = (description.format, description.pattern);
        let files = table_files(table, &options);
        let mut columns = Vec::from_iter(files.iter().flat_map(|file| timedelta_columns(file)));
        columns.sort();
        columns.dedup();
        columns
    }
}
