//! Tests of the rows that an analysis reads: encoding, filtering, and independence of each person's sampled rows from
//! other persons' rows.

use rand_core::SeedableRng as _;
use serde_json::json;
use tributary_job::analyses::{Contribution, RoundProgram, Sensitivity, Unit, sum_units};
use tributary_job::query::QuerySpec;

use super::read_analysis_table;
use crate::source::{CsvDialect, CsvTable};

/// A round program that counts units and rows, and sums the first cell of each row unless that cell is missing.
struct Totals;

impl RoundProgram for Totals {
    fn contribute(&self, unit: Unit<'_>, out: &mut Contribution) {
        out.add(0, 1.0);
        for row in unit.rows() {
            out.add(1, 1.0);
            out.add(2, if row[0].is_nan() { 0.0 } else { row[0] });
        }
    }
}

/// Returns the number of privacy units, the number of rows and the sum of `x`, over the rows with `keep` above 0.
fn totals(rows: &str, records_per_person: Option<u32>) -> Vec<f64> {
    let spec: QuerySpec = serde_json::from_value(json!({
        "columns": { "x": { "number": { "min": 0.0, "max": 1000.0 } }, "keep": { "number": { "min": 0.0, "max": 1.0 } } },
        "filter": { "compare": { "column": "keep", "is": "greater", "to": 0.0 } },
        "tables": [],
        "answer": { "columns": [] },
        "person": records_per_person.map(|records| json!({ "column": "id", "records": records })),
        "noise_multiplier": 1.0,
        "analysis": { "summary": { "characteristics": [{ "number": { "column": "x", "min": 0.0, "max": 1000.0 } }] } },
    }))
    .unwrap();
    let text = format!("id,x,keep\n{rows}");
    let mut table = CsvTable::with_dialect(text.as_bytes(), CsvDialect::default(), None).unwrap();
    let (units, _) =
        read_analysis_table(&mut table, &spec, &mut rand_chacha::ChaCha20Rng::from_seed([7; 32]))
            .unwrap();
    sum_units(&Totals, &units, 3, Sensitivity::Unbounded)
}

#[test]
fn numbers_are_clamped_and_rows_that_fail_the_filter_add_nothing() {
    let rows = "a,5,1\na,1e9,1\nb,,1\nb,70,0\nc,80,\n";
    assert_eq!(totals(rows, None), [3.0, 3.0, 1005.0]);
    assert_eq!(totals(rows, Some(u32::MAX)), [2.0, 3.0, 1005.0]);
}

#[test]
fn sampling_prefers_matching_rows_and_is_independent_across_persons() {
    let rows: String =
        (0..300).map(|row| format!("p{},{row},{}\n", row % 30, u8::from(row >= 150))).collect();
    let before = totals(&rows, Some(2));
    assert_eq!(before[..2], [30.0, 60.0]);
    // All 60 sampled rows match the filter, and matching rows have an `x` of at least 150.
    assert!(before[2] >= 60.0 * 150.0);
    // The person `new` adds two of their three rows, with `x = 7` each. The row without an identifier adds nothing.
    let after = totals(&format!("new,7,1\nnew,7,1\nnew,7,1\n,7,1\n{rows}"), Some(2));
    assert_eq!(after, [31.0, 62.0, before[2] + 14.0]);
}
