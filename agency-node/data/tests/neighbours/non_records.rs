//! The rules that skip totals, notes and headers, and the unit of fixed-width positions, must not let one row decide
//! how another is read.

use super::columns::{CaseGenerator, KINDS, Row};
use super::formats::FORMATS;
use super::{RULES, Vectors, register};

const SKIP_ROWS: &str = "skip_rows = 'totals,notes,headers,x=kg,x=All *,port=&dose='\n";

/// Rows that the rules skip, and rows that come close to it, as cells of [`Row::NAMES`].
const ODD_ROWS: [[&str; 4]; 9] = [
    ["a", "Total", "12", ""],
    ["b", "All wards", "3", "sum"],
    ["", "9999", "", ""],
    ["", "", "", "Source: registry"],
    ["a", "kg", "mg", "text"],
    ["b", "", "", ""],
    ["a", "Total knee", "2", "x"],
    ["b", "Größe", "4", "ñ"],
    Row::NAMES,
];

#[test]
fn a_row_that_is_or_resembles_a_total_or_note_changes_no_other_row() {
    let (mut random, mut skipped_rows) = (CaseGenerator::new(0), 0);
    for format in FORMATS {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join(format.file);
        let file = if format.mapping.is_empty() { "[file]\n" } else { format.mapping };
        for owner_mapping in [format!("{file}{SKIP_ROWS}{RULES}"), format!("{file}{RULES}")] {
            let mut rows: Vec<Row> =
                (0..20).map(|_| Row::typical(&KINDS[0], false, &mut random)).collect();
            (format.write)(&path, &rows);
            let first_mapping = register(&path, &owner_mapping).unwrap();
            let read = || {
                let registered =
                    register(&path, &owner_mapping).map(|mapping| Vectors::read(&path, &mapping));
                (Vectors::read(&path, &first_mapping).unwrap(), registered.transpose().unwrap())
            };
            let mut before = read();
            for cells @ [port, x, dose, note] in [ODD_ROWS; 2].concat() {
                // Detection looks hardest at the top and the bottom.
                let at = [0, rows.len(), random.below(rows.len())][random.below(3)];
                rows.insert(at, Row { port, x, dose, note: note.into() });
                (format.write)(&path, &rows);
                let after = read();
                let context = format!("{}, {cells:?} at {at}, {owner_mapping}", format.file);
                assert_eq!(after.0.check_against(&before.0), Ok(()), "{context}");
                if let (Some(before), Some(after)) = (&before.1, &after.1) {
                    assert_eq!(after.check_against(before), Ok(()), "{context}");
                }
                skipped_rows += usize::from(x == "Total" && after.0.records == before.0.records);
                before = after;
            }
        }
    }
    assert_eq!(
        skipped_rows,
        2 * FORMATS.len(),
        "the totals are skipped with the setting, and only with it"
    );
}
