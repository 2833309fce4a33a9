//! Tests of each record's contribution to the sums of the descriptive analyses.

use super::*;
use crate::{Method, Sensitivity, Table, Variable, sum_units};

const NAN: f64 = f64::NAN;

/// Returns a context whose columns are the time, the event indicator, the trial arm and the survey weight.
fn context() -> Context {
    let number = |name: &str, max| Variable {
        name: name.into(),
        kind: VariableKind::Number { min: 0.0, max },
    };
    let arm = Variable {
        name: "arm".into(),
        kind: VariableKind::Category { values: vec!["a".into(), "b".into()] },
    };
    let variables = vec![number("time", 100.0), number("event", 1.0), arm, number("weight", 50.0)];
    Context {
        variables,
        agencies: vec!["north".into()],
        records_per_person: None,
        is_exact: false,
        methods: crate::Methods::Version14,
    }
}

fn factor(column: &str, numbers: &[f64]) -> Factor {
    Factor::new(column, numbers.to_vec())
}

fn survival() -> Survival {
    Survival {
        time: "time".into(),
        time_operations: Vec::new(),
        event: "event".into(),
        event_value: 1.0,
        groups: vec![factor("arm", &[])],
        intervals: Intervals::Regular { width: 10.0, count: 2 },
        weight: None,
    }
}

fn summary() -> Summary {
    let time = Characteristic::Number { column: "time".into(), min: 0.0, max: 40.0 };
    let characteristics = vec![time, Characteristic::Category(factor("event", &[0.0, 1.0]))];
    Summary {
        unweighted: false,
        groups: vec![factor("arm", &[])],
        characteristics,
        weight: None,
        quartiles: Vec::new(),
    }
}

/// Returns the unclipped sum.
fn sum(method: &dyn Method, units: &[&[f64]]) -> Vec<f64> {
    let (context, mut table) = (context(), Table::new(0, 4));
    units.iter().for_each(|unit| table.push_unit(unit));
    let length = method.shape(&context).unwrap().length;
    sum_units(&*method.round(&context, &[]), &table, length, Sensitivity::Unbounded)
}

#[test]
fn survival_counts_events_and_splits_censored_records() {
    let units: [&[f64]; 7] = [
        &[10.0, 1.0, 0.0, 1.0],
        &[12.5, 0.0, 0.0, 1.0],
        // An event after the last interval is censored at the end of that interval.
        &[21.0, 1.0, 1.0, 1.0],
        // A person with two usable records, which each count as half a record, and one record without a time.
        &[0.0, 1.0, 1.0, 1.0, 20.0, 1.0, 1.0, 1.0, NAN, 1.0, 1.0, 1.0],
        // Three unusable records: a missing event indicator, an unlisted arm and a negative time.
        &[5.0, NAN, 0.0, 1.0],
        &[5.0, 1.0, 2.0, 1.0],
        &[-1.0, 1.0, 0.0, 1.0],
    ];
    // Two arms with two intervals of three cells each (see `CELLS_PER_INTERVAL`), followed by the number of unusable
    // units. An event adds 1 to an interval's first cell; a record censored after the fraction `f` of the interval adds
    // `f` to the second and `1 - f` to the third.
    let expected = [1.0, 0.0, 0.0, 0.0, 0.25, 0.75, 0.5, 0.0, 0.0, 0.5, 1.0, 0.0, 3.0];
    assert_eq!(sum(&survival(), &units), expected);
}

#[test]
fn no_unit_needs_clipping_and_the_largest_norm_is_one() {
    let weight = Some("weight".to_owned());
    let weighted =
        (Survival { weight: weight.clone(), ..survival() }, Summary { weight, ..summary() });
    let balance = Summary { unweighted: true, ..weighted.1.clone() };
    let methods: [&dyn Method; 5] = [&survival(), &summary(), &weighted.0, &weighted.1, &balance];
    let mut rows = Vec::new();
    for time in (0..=100).map(f64::from).chain([NAN]) {
        for event in [0.0, 0.5, 1.0, NAN] {
            for arm in [0.0, 2.0, NAN] {
                rows.extend([0.0, 20.0, 50.0, NAN].map(|weight| [time, event, arm, weight]));
            }
        }
    }
    for method in methods {
        let squared_norm =
            |unit: &[f64]| sum(method, &[unit]).iter().map(|value| value * value).sum::<f64>();
        let complete =
            rows.iter().filter(|row| row[2] == 0.0 && row.iter().all(|cell| !cell.is_nan()));
        assert!(
            complete.map(|row| squared_norm(row)).fold(0.0, f64::max) > 1.0 - 1e-12,
            "{}",
            method.title()
        );
        for row in &rows {
            assert!(
                squared_norm(row) < 1.0 + 1e-12 && squared_norm(&row.repeat(9)) < 1.0 + 1e-12,
                "{row:?}"
            );
        }
        assert!(squared_norm(&rows.concat()) <= 1.0);
    }
}

#[test]
fn invalid_settings_are_refused() {
    let with_intervals = |intervals| Survival { intervals, ..survival() };
    let equal_bounds = Characteristic::Number { column: "time".into(), min: 1.0, max: 1.0 };
    let cases: [(&dyn Method, &str); 10] = [
        (&with_intervals(Intervals::Regular { width: 1.0, count: u32::MAX }), "choose 1 to 200"),
        (&with_intervals(Intervals::Regular { width: NAN, count: 1 }), "ascending"),
        (&with_intervals(Intervals::Ends(vec![2.0, 1.0])), "ascending"),
        (&Survival { time: "arm".into(), ..survival() }, "is categorical"),
        (&Survival { weight: Some("other".into()), ..survival() }, "not among its columns"),
        (&Survival { groups: vec![factor("arm", &[]); 6], ..survival() }, "the limit is 60"),
        (&Survival { groups: vec![factor("arm", &[]); 70], ..survival() }, "at most 6 columns"),
        (&Survival { groups: vec![factor("event", &[])], ..survival() }, "levels"),
        (&Summary { characteristics: Vec::new(), ..summary() }, "choose 1 to 200"),
        (&Summary { characteristics: vec![equal_bounds], ..summary() }, "lower bound"),
    ];
    for (method, expected) in cases {
        let error = method.shape(&context()).unwrap_err().0;
        assert!(error.contains(expected), "{error}");
    }
}
