//! Tests of the choice between line and bar charts.

use tributary_job::query::{Column, Order, Output, Selection, TimePart, TimeUnit};

use super::*;

fn values_key(column: &str) -> Key {
    Key::Values { column: column.to_owned() }
}

/// Builds a count query grouped by these keys, and an answer with one row per group.
fn count_query(groups: Vec<Key>) -> (QuerySpec, Answer) {
    let text = |values: &str| Column::Text { values: values.split(' ').map(Into::into).collect() };
    let part = TimePart::Unit(TimeUnit::Month);
    let columns = BTreeMap::from([
        ("port".to_owned(), text("EWR JFK LGA SWF")),
        ("hour".to_owned(), text("10 11 12 6 7 8 9")),
        ("ward".to_owned(), text("1 2 3 4")),
        ("zip".to_owned(), text("10001 10002 10007 10010 10011 10012 10013")),
        ("delay".to_owned(), Column::Number { min: -30.0, max: 44.0 }),
        ("month".to_owned(), Column::Time { column: "day".into(), part, min: 0.0, max: 4.0 }),
    ]);
    let output = |(number, key): (u32, &Key)| Output {
        name: key.column().to_owned(),
        formula: Formula::Group(number),
    };
    let mut outputs: Vec<Output> = (0..).zip(&groups).map(output).collect();
    outputs.push(Output { name: "n".into(), formula: Formula::Rows { table: 0 } });
    let mut rows = vec![Vec::new()];
    for key in &groups {
        let labels = (0..key.cells(&columns)).map(|cell| key.label(cell, &columns));
        let labels: Vec<Label> =
            labels.filter(|label| !matches!(label, Label::Others | Label::Missing)).collect();
        let extend_row = |row: &Vec<AnswerValue>| {
            let with_label =
                |label: &Label| [&row[..], &[AnswerValue::Group(label.clone())]].concat();
            labels.iter().map(with_label).collect::<Vec<_>>()
        };
        rows = rows.iter().flat_map(extend_row).collect();
    }
    let count = AnswerValue::Figure(Figure { value: Some(500.0), within: Some((430.0, 570.0)) });
    rows.iter_mut().for_each(|row| row.push(count.clone()));
    let answer = Answer {
        columns: outputs.iter().map(|one| one.name.clone()).collect(),
        rows,
        ..Answer::default()
    };
    let selection =
        Selection { columns: outputs, having: None, order: Vec::new(), limit: None, offset: 0 };
    let query = QuerySpec {
        columns,
        filter: None,
        groups,
        tables: Vec::new(),
        answer: selection,
        person: None,
        noise_multiplier: 1.0,
        analysis: None,
        methods: Default::default(),
        complete_lists: Default::default(),
        derived: Default::default(),
    };
    (query, answer)
}

fn only_chart((query, answer): &(QuerySpec, Answer)) -> Chart {
    let mut charts = build_charts(query, answer);
    assert_eq!(charts.len(), 1, "{charts:?}");
    charts.remove(0).1
}

#[test]
fn only_ordered_groups_get_axis_positions() {
    let bands =
        Key::Bands { column: "delay".into(), width: 15.0, first: -2, count: 5, times: 15.0 };
    let months = Key::Numbers { column: "month".into(), values: vec![0.0, 1.0, 2.0, 4.0] };
    let at = |rank, at| Some(AxisPosition { rank, at });
    // Each case is a grouping key, one of its groups, and that group's axis position. `port` is not numeric, `ward` has
    // too few values for an axis, and the values of `zip` are not evenly spaced.
    for (key, group, place) in [
        (bands, "-15", at(1, -15.0)),
        (months, "1970-05-01", at(3, 4.0)),
        (values_key("hour"), "10", at(4, 10.0)),
        (values_key("port"), "JFK", None),
        (values_key("ward"), "2", None),
        (values_key("zip"), "10007", None),
    ] {
        let chart = only_chart(&count_query(vec![key]));
        let mark = chart.marks.iter().find(|mark| mark.group == group).unwrap();
        assert_eq!(
            (mark.position, &*mark.interval_label),
            (place, "95 % interval 430 - 570"),
            "{group}"
        );
    }
}

#[test]
fn second_grouping_becomes_series_except_in_a_ranking() {
    let names = |chart: &Chart| (chart.marks[1].group.clone(), chart.marks[1].series.clone());
    let mut two_key_query = count_query(vec![values_key("port"), values_key("hour")]);
    let lines = only_chart(&two_key_query);
    assert_eq!((&*lines.title, &*lines.axis), ("n by port and hour", "hour"));
    assert_eq!(title(&two_key_query.0), lines.title);
    assert_eq!(names(&lines), ("11".into(), "EWR".into()));
    let bars = only_chart(&count_query(vec![values_key("port"), values_key("ward")]));
    assert_eq!(names(&bars), ("EWR".into(), "ward 2".into()));

    // Make the answer a ranking: order the query by its count, and swap two rows so that the groups are out of order.
    let formula = Formula::Rows { table: 0 };
    two_key_query.0.answer.order = vec![Order { formula, descending: true, missing_first: false }];
    two_key_query.1.rows.swap(0, 20);
    let ranking = only_chart(&two_key_query);
    assert!(ranking.marks.iter().all(|mark| mark.position.is_none()));
    assert_eq!(names(&ranking), ("EWR, hour 11".into(), String::new()));
}

#[test]
fn suppressed_figure_is_drawn_without_a_value() {
    let mut query_and_answer = count_query(vec![values_key("port"), values_key("hour")]);
    let others = AnswerValue::Group(Label::Others);
    for (within, shown) in [(Some((0.0, 116.0)), "fewer than 116"), (None, "no value")] {
        let hidden = AnswerValue::Figure(Figure { value: None, within });
        query_and_answer.1.rows.push(vec![others.clone(), others.clone(), hidden]);
        let last = only_chart(&query_and_answer).marks.pop().unwrap();
        assert_eq!((&*last.group, &*last.series, &*last.value_label), ("(other)", "", shown));
        assert_eq!((last.value, last.position), (None, None));
    }
}
