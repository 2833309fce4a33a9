//! Examines a user's file as registration does, for rows that are not records and for what else would be misread.
//!
//! Every local command opens its tables through this module, some of them several times. A file is therefore examined
//! once per process, and the remarks on it are printed here, to standard error, so that no output format lacks them.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use tributary_data::records::{Adjustments, Records};
use tributary_data::source::{Format, Inventory, PositionEvidence, Positions};
use tributary_messages::{note, warning};

use super::TableFormat;
use crate::error::{SimulationError, join_truncated};

/// Where the settings belong for commands that read a scenario.
const SECTION: &str = "in a scenario, under [tables]";

/// The verdict on each file, by its path, size, modification time and settings.
static VERDICTS: Mutex<BTreeMap<String, Result<Adjustments, String>>> = Mutex::new(BTreeMap::new());

impl TableFormat {
    /// Returns the format for a command that treats each row on its own, and so warns of totals and notes instead of
    /// refusing the table. No row then decides against a model's notations how another is read.
    #[must_use]
    pub fn isolating_rows(self) -> Self {
        Self { isolates_rows: true, ..self }
    }

    /// Returns the format of a list in which every row is an entry, even one that looks like a header or a total.
    #[must_use]
    pub fn reading_every_row(mut self) -> Self {
        self.options.file.skip_rows = "none".parse().ok();
        self
    }

    /// Examines a file and adjusts how it is read.
    ///
    /// # Errors
    /// If the file has rows that are not records, or needs a setting to be read correctly.
    pub(super) fn examine(&self, records: Records) -> Result<Records, SimulationError> {
        let path = records.path();
        let options = records.read_options();
        let version = path.metadata().map(|file| (file.len(), file.modified().ok())).ok();
        let key = format!(
            "{path:?} {version:?} {:?} {:?} {:?}",
            (&options.part, &options.listed),
            options.encoding,
            (options.format, options.csv, &self.rows, self.isolates_rows)
        );
        let verdicts = || VERDICTS.lock().unwrap_or_else(PoisonError::into_inner);
        let known = verdicts().get(&key).cloned();
        let verdict = known.unwrap_or_else(|| judge(&records, self));
        verdicts().insert(key, verdict.clone());
        let adjustments = verdict.map_err(|problem| {
            SimulationError::table_setting(format!("{}: {problem}", path.display()))
        })?;
        Ok(records.with_adjustments(adjustments))
    }
}

/// A file that cannot be read passes, because the command explains that error when it reads the file.
fn judge(records: &Records, format: &TableFormat) -> Result<Adjustments, String> {
    let path = records.path();
    let mut options = records.read_options();
    // A prediction names the unusable pictures as it reads them, which saves decoding all of them twice.
    let is_deferred = format.isolates_rows && options.format == Format::Images;
    let files = if is_deferred {
        Inventory::from_names(path, &options)
    } else {
        Inventory::new(path, &options)
    };
    let files = files.unwrap_or_default().require_usable().map_err(|error| error.to_string())?;
    if !files.unusable.is_empty() {
        let problems = files.unusable.values().map(|(file, problem)| format!("{file:?} {problem}"));
        warning!(
            "files_unusable",
            "{}: {}. {}",
            path.display(),
            files.summary(),
            join_truncated(problems, "; ")
        )
        .emit();
    } else if files.excluded > 0 || files.persons > 0 {
        note!("files_read", "{}: {}", path.display(), files.summary()).emit();
    }
    if options.part.positions.is_none() {
        match PositionEvidence::collect(path, &options) {
            Ok(PositionEvidence::Clear(Positions::Bytes)) => {
                note!(
                    "layout_positions",
                    "{}: the positions of the layout count bytes",
                    path.display()
                )
                .emit();
                options.part.positions = Some(Positions::Bytes);
            }
            Ok(PositionEvidence::Unclear { line }) => {
                return Err(format!(
                    "{}: use --positions bytes or --positions characters ({SECTION}: positions = \"bytes\")",
                    PositionEvidence::problem(line)
                ));
            }
            _ => {}
        }
    }
    let positions = options.part.positions;
    let records =
        records.clone().with_adjustments(Adjustments { positions, ..Adjustments::default() });
    let (rows, warnings) = records.examine_ends();
    for warning in warnings {
        warning!("table_layout", "{}: {warning}", path.display()).emit();
    }
    // A table for predictions may lack columns of the run whose settings it is read with.
    if !format.isolates_rows && !format.options.missing.is_empty() {
        let header = records.open().ok().and_then(|table| table.names()).unwrap_or_default();
        for warning in records.mapping().missing_column_warnings(&header) {
            warning!("table_layout", "{}: {warning}", path.display()).emit();
        }
    }
    match rows.found {
        Some(found) if !format.isolates_rows => {
            return Err(found.message(SECTION));
        }
        Some(found) => {
            warning!("non_records", "{}: {}", path.display(), found.message(SECTION)).emit()
        }
        None => {}
    }
    rows.skipped
        .iter()
        .for_each(|skipped| note!("rows_skipped", "{}: {skipped}", path.display()).emit());
    Ok(Adjustments {
        positions,
        uncalculated: rows.uncalculated,
        omitted_files: files.unusable.into_keys().collect(),
    })
}
