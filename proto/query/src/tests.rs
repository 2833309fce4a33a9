//! Tests of query validation.

use proptest::prelude::*;

use super::*;
pub(crate) use crate::samples::{by_port, moments, output, selection, spec};
use tributary_ledger::canonical_json;

#[test]
fn query_round_trips_through_canonical_json() {
    for spec in [spec(), by_port()] {
        spec.validate().unwrap();
        let text = canonical_json(&spec).unwrap();
        let back: QuerySpec = serde_json::from_str(&text).unwrap();
        assert_eq!(back, spec);
        assert_eq!(canonical_json(&back).unwrap(), text);
        let with_unknown_field = text.replacen('{', "{\"more\":1,", 1);
        assert!(
            serde_json::from_str::<QuerySpec>(&with_unknown_field).is_err(),
            "unknown fields are refused"
        );
    }
}

#[test]
fn validation_reports_all_errors_together() {
    let problems = |change: &dyn Fn(&mut QuerySpec)| {
        let mut spec = by_port();
        change(&mut spec);
        spec.validate().unwrap_err().to_string()
    };
    let all = problems(&|spec| {
        spec.noise_multiplier = 0.0;
        spec.columns.insert("z".into(), Column::Number { min: 1.0, max: 1.0 });
        spec.person = Some(Person { column: " who".into(), records: 0 });
        spec.filter = Some(Filter::In { column: "port".into(), values: vec!["SFO".into()] });
        spec.groups.push(Key::Values { column: "nothing".into() });
        spec.tables.push(Tally::default());
    });
    for part in [
        "7 mistakes",
        "noise_multiplier",
        "columns.z",
        "person.column",
        "person.records",
        "filter",
        "groups.1",
        "tables.1",
    ] {
        assert!(all.contains(part), "{part}: {all}");
    }
    let compare_text_with_number =
        || Filter::Compare { column: "port".into(), is: Comparison::Less, to: 3.0 };
    let bands = |width| Key::Bands { column: "x".into(), width, first: 0, count: 40, times: 1.0 };
    for (part, found) in [
        ("texts with numbers", problems(&|spec| spec.filter = Some(compare_text_with_number()))),
        (
            "20 levels",
            problems(&|spec| {
                spec.filter = Some(
                    (0..30).fold(compare_text_with_number(), |all, _| Filter::Not(Box::new(all))),
                );
            }),
        ),
        (
            "more than 1,000 conditions",
            problems(&|spec| {
                let part = Filter::Missing { column: "port".into() };
                spec.filter = Some(Filter::Any(vec![part; 600]));
                spec.tables[0].filter = spec.filter.clone();
            }),
        ),
        (
            "more than 1,000 sums per row",
            problems(&|spec| {
                let names: Vec<String> = (0..60).map(|at| format!("c{at:02}")).collect();
                for (at, one) in names.iter().enumerate() {
                    let pairs = names[at + 1..].iter().map(|other| [one.as_str(), other.as_str()]);
                    let pairs = pairs.map(|pair| moments(&pair, &[[1, 1]]));
                    spec.tables[0].moments.extend(pairs);
                }
                let column = Column::Number { min: 0.0, max: 1.0 };
                spec.columns.extend(names.into_iter().map(|name| (name, column.clone())));
            }),
        ),
        (
            "10,000 steps",
            problems(&|spec| {
                let formula = Formula::Rows { table: 0 };
                let order = Order { formula, descending: true, missing_first: true };
                spec.answer.order = vec![order; 10_000];
            }),
        ),
        ("finite width", problems(&|spec| spec.groups = vec![bands(0.0)])),
        // Four grouping keys with 40 bands each give too many groups.
        ("more than", problems(&|spec| spec.groups = vec![bands(1.0); 4])),
        ("must include a row count", problems(&|spec| spec.tables[0].rows = false)),
        (
            "only numeric columns",
            problems(&|spec| {
                spec.tables[0].moments.push(moments(&["port"], &[[1, 0]]));
            }),
        ),
        (
            "sorted by name",
            problems(&|spec| {
                spec.tables[0].moments.push(moments(&["y", "x"], &[[1, 1]]));
            }),
        ),
        (
            "has no person column",
            problems(&|spec| {
                spec.tables.push(Tally { persons: true, rows: true, ..Tally::default() });
            }),
        ),
        (
            "duplicate column name",
            problems(&|spec| {
                // `n_low` is already the name of the lower confidence limit of the column `n`.
                spec.answer.columns.push(output("n_low", Formula::Rows { table: 0 }));
            }),
        ),
        (
            "refers to a sum that is not in `tables`",
            problems(&|spec| {
                let formula = Formula::Variance { table: 0, column: "x".into(), sample: true };
                spec.answer.columns.push(output("v", formula));
            }),
        ),
        (
            "refers to a sum that is not in `tables`",
            problems(&|spec| {
                spec.answer.columns.push(output("v", Formula::Rows { table: 7 }));
            }),
        ),
        ("between 1 and 64", problems(&|spec| spec.answer.columns.clear())),
    ] {
        assert!(found.contains(part), "{part}: {found}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    /// Validating and answering an arbitrary query never panics.
    #[test]
    fn arbitrary_queries_never_panic(
        first in any::<i64>(), count in any::<u32>(), width in any::<f64>(), table in 0..3_u32,
        limit in any::<Option<u64>>(), offset in any::<u64>(), total in prop::collection::vec(any::<i64>(), 0..40),
    ) {
        let mut spec = by_port();
        let count = count % 5;
        let bands = Key::Bands { column: "x".into(), width, first, count, times: 1.0 };
        spec.tables.push(Tally { rows: true, bands: Some(bands), ..Tally::default() });
        spec.answer.columns.push(output("q", Formula::Quantile { table, at: 0.5 }));
        (spec.answer.limit, spec.answer.offset) = (limit, offset);
        let _ = spec.validate();
        let grid = Grid::finest(1000);
        let _ = spec.answer(&total, Accuracy::exact(grid));
        if let Some(layout) = spec.layout() {
            let total = vec![total.first().copied().unwrap_or(7); layout.len()];
            let _ = spec.answer(&total, Accuracy::exact(grid));
        }
        spec.describe_query(tributary_dp::Wording::Standard);
    }
}
