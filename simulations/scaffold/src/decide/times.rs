//! Reads the event times from a user's table.

use tributary_data::source::Number;
use tributary_drafting::Target;
use tributary_value::matching::canonical_key;

use tributary_federation::error::SimulationError;
use tributary_federation::tables::text_table::TextTable;
use tributary_federation::tables::user_tables::TableFile;

/// Returns the durations of all rows with the positive label. The list is empty unless the target is binary.
///
/// # Errors
/// If the table cannot be read, or no row with the positive label has a duration above 0.
pub(crate) fn read_event_times(
    file: &TableFile,
    (column, target): (&str, &Target),
    duration: &str,
) -> Result<Vec<f64>, SimulationError> {
    let Target::Pair { positive, .. } = target else { return Ok(Vec::new()) };
    let mut reader = TextTable::open_columns(file, &[column, duration])?;
    // Compare values as a job does: 1 equals 1.0, and Yes equals yes.
    let event_key = canonical_key(positive);
    let (mut times, mut scratch) = (Vec::new(), Vec::new());
    while let Some(row) = reader.next()? {
        let label = row.cell(0).text(&mut scratch);
        let is_event =
            std::str::from_utf8(label).is_ok_and(|label| canonical_key(label) == event_key);
        if let (true, Number::Finite(time)) = (is_event, row.number(1)) {
            times.push(time);
        }
    }
    if times.iter().any(|time| *time > 0.0) {
        return Ok(times);
    }
    Err(SimulationError::Data(format!(
        "{}: column {duration:?} has no number above 0 in any row where {column:?} is {positive:?}: {duration:?} must \
         hold the time until the event",
        file.path().display()
    )))
}
