//! Profiles the columns of a researcher's own files: their types, bounds and distinct values.
//!
//! Profiling is only for users who may see every record. Bounds and values that are read from records would themselves
//! leak data, so a query to real agencies takes its bounds and values from public knowledge. This module reads texts as
//! the table provides them, and applies no column mapping.

use super::profile::ProfileContext;
pub use super::profile::{DistinctLimits, Kind, Profile, Span};
use crate::error::DataError;
use crate::source::{Row, Table};

/// The profile of a table.
#[derive(Debug, Clone)]
pub struct Survey {
    /// Number of rows, including malformed rows, which are not profiled.
    pub rows: u64,
    /// The profiles of the requested columns, in order.
    pub columns: Vec<Profile>,
}

/// Scans the whole table and profiles the given columns.
///
/// # Errors
/// As [`Table::select`], or if reading the file fails.
pub fn survey(
    table: &mut dyn Table,
    columns: &[String],
    limits: DistinctLimits,
) -> Result<Survey, DataError> {
    table.select(columns)?;
    let (mut profiles, mut row) = (vec![Profile::new(limits); columns.len()], Row::default());
    let (mut rows, mut context) = (0, ProfileContext::from_table(table));
    while table.next(&mut row)? {
        rows += 1;
        if row.defect().is_some() || !row.is_utf8() {
            continue;
        }
        for (at, profile) in profiles.iter_mut().enumerate() {
            profile.observe(&row, at, &mut context);
        }
    }
    Ok(Survey { rows, columns: profiles })
}

#[cfg(test)]
mod tests {
    use tributary_value::calendar::Moment;

    use super::*;
    use crate::source::{CsvDialect, CsvTable, JsonLines};

    const LIMITS: DistinctLimits = DistinctLimits { numbers: 3, texts: 3 };

    fn profiles(text: &str, columns: &[&str]) -> Vec<Profile> {
        let columns: Vec<String> = columns.iter().map(|column| (*column).to_owned()).collect();
        let mut table =
            CsvTable::with_dialect(text.as_bytes(), CsvDialect::default(), None).unwrap();
        survey(&mut table, &columns, LIMITS).unwrap().columns
    }

    #[test]
    fn column_type_is_inferred_from_all_cells() {
        let text = "n,t,s,m,e,long\n1,true,b,1,,1\n-2.5,FALSE,a,x,,2\nNA,,,,,3\n1.0,true,b,2,,4\n";
        let found = profiles(text, &["n", "t", "s", "m", "e", "long"]);
        let found: Vec<Kind> = found.iter().map(Profile::kind).collect();
        let texts = |values: &[&str]| Kind::Texts {
            values: Some(values.iter().map(|value| (*value).to_owned()).collect()),
            numbers: None,
            days: None,
        };
        let numbers = Kind::Numbers { min: -2.5, max: 1.0, values: Some(vec![-2.5, 1.0]) };
        // The column `long` has four distinct values, more than `LIMITS` allows, so they are not listed.
        let long = Kind::Numbers { min: 1.0, max: 4.0, values: None };
        let mixed = Kind::Texts {
            values: Some(["1", "2", "x"].map(str::to_owned).to_vec()),
            numbers: Some((1.0, 2.0)),
            days: None,
        };
        assert_eq!(found, [numbers, Kind::Boolean, texts(&["a", "b"]), mixed, Kind::Empty, long]);
    }

    #[test]
    fn merged_profiles_cover_all_tables() {
        let (first, second) = ("x,y\n1,5\n2,6\n", "x,y\nb,7\n2,8\n");
        let mut all = profiles(first, &["x", "y"]);
        for (profile, other) in all.iter_mut().zip(profiles(second, &["x", "y"])) {
            profile.merge(other);
        }
        let values = ["1", "2", "b"].map(str::to_owned).to_vec();
        let numbers = Some((1.0, 2.0));
        assert_eq!(all[0].kind(), Kind::Texts { values: Some(values), numbers, days: None });
        assert_eq!(all[1].kind(), Kind::Numbers { min: 5.0, max: 8.0, values: None });
    }

    /// Returns the type that is inferred for one column across several tables.
    fn merged_kind(tables: &[&str]) -> Kind {
        let mut all = tables.iter().map(|text| profiles(text, &["x"]).remove(0));
        let first = all.next().unwrap();
        let profile = all.fold(first, |mut all, other| {
            all.merge(other);
            all
        });
        profile.kind()
    }

    #[test]
    fn spelling_variants_are_merged_across_tables() {
        let values = |kind: Kind| match kind {
            Kind::Texts { values, .. } => values.unwrap(),
            other => panic!("{other:?}"),
        };
        let tables = ["x\nmale\n", "x\nMale\nfemale\n", "x\nMALE\nmale\n"];
        assert_eq!(values(merged_kind(&tables)), ["female", "male"]);
        // 01001 is a code rather than a number, and is distinct from 1001.
        assert_eq!(values(merged_kind(&["x\n01001\n1001\n", "x\n1001\n"])), ["01001", "1001"]);
        assert_eq!(values(merged_kind(&["x\nNA\nEU\n", "x\nEU\nAS\n"])), ["AS", "EU", "NA"]);
        assert_eq!(merged_kind(&["x\nyes\nno\n", "x\nTRUE\nFALSE\n"]), Kind::Boolean);
    }

    #[test]
    fn dates_are_recognised_in_different_formats() {
        let day = |text: &str| Moment::parse(text).unwrap();
        let tables = ["x\n2013-02-10\n", "x\n2013-02-12T00:00:00\nNA\n", "x\n11.2.2013\n"];
        let values = ["2013-02-10", "2013-02-11", "2013-02-12"].map(day).to_vec();
        let span = Span { first: values[0], last: values[2], times: false, values: Some(values) };
        assert_eq!(merged_kind(&tables), Kind::Dates(span));
        let Kind::Dates(span) = merged_kind(&["x\n2013-02-10\n", "x\n2013-02-10 08:30\n"]) else {
            panic!()
        };
        assert!(span.times && span.last == day("2013-02-10 08:30"));
        // Most cells are dates, so the column can be queried as dates.
        let mixed = merged_kind(&["x\n2013-02-10\n2013-02-11\n", "x\nunknown\n"]);
        assert!(matches!(mixed, Kind::Texts { days: Some(_), numbers: None, .. }), "{mixed:?}");
    }

    /// In a file that is sorted by date, all missing values may come first.
    #[test]
    fn inferred_type_is_independent_of_row_order() {
        let (gaps, days) = ("unknown\n".repeat(1200), "2013-02-10\n".repeat(1300));
        let [first, last] =
            [[&gaps, &days], [&days, &gaps]].map(|[a, b]| merged_kind(&[&format!("x\n{a}{b}")]));
        assert_eq!(first, last);
        assert!(matches!(first, Kind::Texts { days: Some(_), .. }), "{first:?}");
    }

    #[test]
    fn dates_are_recognised_even_if_another_table_writes_them_as_numbers() {
        let digits = merged_kind(&["x\n20130210\n20130211\n20130212\n", "x\n2013-02-10\n"]);
        assert!(matches!(&digits, Kind::Dates(span) if span.values.as_ref().unwrap().len() == 3));
        // These numbers are Excel's serial day numbers for the same dates.
        let serial = merged_kind(&["x\n41315\n41316\n41317\n", "x\n2013-02-10\n"]);
        assert!(matches!(serial, Kind::Texts { days: Some(_), .. }), "{serial:?}");
        assert!(matches!(merged_kind(&["x\n20130210\n5\n"]), Kind::Numbers { .. }));
    }

    #[test]
    fn json_cells_are_codes_if_reading_them_as_numbers_would_merge_values() {
        for (cells, is_code) in [
            (["\"01001\"", "\"1001\""], true),
            (["\"1E2\"", "\"100\""], true),
            (["\"1.10\"", "\"1.1\""], true),
            (["\"100\"", "\"1.5\""], false),
            // 2^53 + 1 and 2^53 are the same number in f64.
            (["9007199254740993", "9007199254740992"], true),
            (["1.10", "1.1"], false),
        ] {
            let text = cells.map(|cell| format!("{{\"x\": {cell}}}\n")).concat();
            let found = survey(&mut JsonLines::new(text.as_bytes()), &["x".to_owned()], LIMITS);
            let kind = found.unwrap().columns[0].kind();
            assert_eq!(
                matches!(kind, Kind::Texts { numbers: Some(_), .. }),
                is_code,
                "{text}{kind:?}"
            );
        }
    }

    #[test]
    fn json_numbers_and_booleans_keep_their_types() {
        let mut table = JsonLines::new(&b"{\"x\": 3, \"b\": true}\n{\"x\": 0.5}\n"[..]);
        let found = survey(&mut table, &["x".to_owned(), "b".to_owned()], LIMITS).unwrap();
        let numbers = Kind::Numbers { min: 0.5, max: 3.0, values: Some(vec![0.5, 3.0]) };
        assert_eq!((found.rows, found.columns[0].kind()), (2, numbers));
        assert_eq!(found.columns[1].kind(), Kind::Boolean);
    }
}
