//! Tests of chart layout, which inspect the generated SVG. The class `reach` marks the confidence interval of a bar,
//! and `whisker` that of an isolated point in a line chart. The class `bound` marks a reference line, or the outline of
//! a mark that has bounds but no value. The classes `c0` to `c5` are the six series colours.

use super::*;

fn mark(group: &str, value: f64) -> Mark {
    Mark {
        group: group.to_owned(),
        value: Some(value),
        bounds: Some((value - 1.0, value + 1.0)),
        value_label: value.to_string(),
        interval_label: "give or take 1".to_owned(),
        ..Mark::default()
    }
}

fn line_mark(rank: usize, series: &str, value: f64) -> Mark {
    let place = Some(AxisPosition { rank, at: rank as f64 });
    Mark { position: place, series: series.to_owned(), ..mark(&format!("day {rank}"), value) }
}

fn chart(marks: impl IntoIterator<Item = Mark>) -> Chart {
    Chart { marks: marks.into_iter().collect(), ..Chart::new("n by day", "day") }
}

/// Returns a numeric attribute of every element that starts with `element`.
fn attribute_values(svg: &str, element: &str, attribute: &str) -> Vec<f64> {
    let value = |rest: &str| {
        let after = rest.split(&format!(" {attribute}=\"")).nth(1).unwrap();
        after.split('"').next().unwrap().parse().unwrap()
    };
    svg.split(element).skip(1).map(value).collect()
}

#[test]
fn bar_lengths_are_proportional_to_positive_and_negative_values() {
    let svg = chart([mark("up", 20.0), mark("down", -10.0)]).to_svg_file(&[]);
    let [x, lengths] = ["x", "width"].map(|name| attribute_values(&svg, "<rect class=\"bar", name));
    let zero = attribute_values(&svg, "<line class=\"zero", "x1")[0];
    assert!((x[0] - zero).abs() < 0.1 && (x[1] + lengths[1] - zero).abs() < 0.1, "{svg}");
    assert!((lengths[0] / lengths[1] - 2.0).abs() < 0.01, "{lengths:?}");
    let [from, to] =
        ["x1", "x2"].map(|name| attribute_values(&svg, "<line class=\"reach", name)[0]);
    let pixels_per_unit = lengths[0] / 20.0;
    assert!(
        (from - zero - 19.0 * pixels_per_unit).abs() < 0.2
            && (to - zero - 21.0 * pixels_per_unit).abs() < 0.2
    );
    assert!(svg.contains("<desc>up: 20, give or take 1; down: -10, give or take 1.</desc>"));
}

#[test]
fn mark_without_a_value_has_no_bar() {
    let mark_without_value = |bounds, label: &str| Mark {
        group: "rare".into(),
        bounds,
        value_label: label.into(),
        ..Mark::default()
    };
    let marks = [
        mark("a", 500.0),
        mark_without_value(Some((0.0, 116.0)), "fewer than 116"),
        mark_without_value(None, "none"),
    ];
    let svg = chart(marks).to_svg_file(&[]);
    assert_eq!((svg.matches("class=\"bar").count(), svg.matches("class=\"bound").count()), (1, 1));
    assert!(svg.contains(">fewer than 116</text>") && svg.contains(">none</text>"), "{svg}");
    assert_eq!(chart([mark_without_value(None, "none")]).html("a") + &chart([]).html("a"), "");
}

#[test]
fn truncated_chart_states_how_many_groups_are_drawn() {
    let svg = chart((0..500).map(|i| mark(&format!("g{i}"), f64::from(i)))).to_svg_file(&[]);
    assert_eq!(svg.matches("class=\"bar").count(), bars::MAX_BARS);
    for part in ["The first 40 of 500 groups", "500 groups. Lowest is g0: 0", "Highest is g499"] {
        assert!(svg.contains(part), "{part}: {svg}");
    }
    let lines =
        (0..30).flat_map(|series| (0..5).map(move |i| line_mark(i, &format!("s{series}"), 1.0)));
    let svg = chart(lines).to_svg_file(&[]);
    assert!(svg.contains("The first 24 of 30 lines") && !svg.contains("c6\""), "{svg}");
    assert_eq!(svg.matches("class=\"band").count(), 24);
}

#[test]
fn bars_are_grouped_and_coloured_by_series() {
    let series_mark = |group, series: &str| Mark { series: series.into(), ..mark(group, 3.0) };
    let svg = chart([
        series_mark("JFK", "late"),
        series_mark("JFK", "early"),
        series_mark("LGA", "early"),
    ])
    .to_svg_file(&[]);
    let count = |part: &str| svg.matches(part).count();
    assert_eq!([">JFK</text>", ">early</text>", "bar c0", "bar c1"].map(count), [1, 2, 1, 2]);
}

#[test]
fn a_line_breaks_where_a_group_is_missing() {
    let points = [(2, 30.0), (0, 10.0), (1, 20.0), (4, -5.0), (6, 1.0), (7, 2.0)];
    let marks = points.map(|(rank, value)| line_mark(rank, "", value));
    let svg = chart(marks.into_iter().chain([mark("(other)", 9.0)])).to_svg_file(&[]);
    let count = |class: &str| svg.matches(&format!("class=\"{class} c0")).count();
    // Ranks 3 and 5 are missing, which leaves three segments: 0 to 2, the isolated point 4, and 6 to 7.
    assert_eq!(["line", "band", "whisker", "dot"].map(count), [3, 2, 1, 6], "{svg}");
    let [x, y] = ["cx", "cy"].map(|name| attribute_values(&svg, "<circle", name));
    assert!(x.is_sorted() && ((x[3] - x[2]) / (x[1] - x[0]) - 2.0).abs() < 0.01, "{x:?}");
    let zero = attribute_values(&svg, "<line class=\"zero", "y1")[0];
    assert!(y[2] < y[1] && y[0] < zero && zero < y[3], "{y:?}, {zero}");
    assert!(svg.contains("Not drawn: (other): 9, give or take 1."), "{svg}");
}

#[test]
fn bars_start_at_the_origin_and_become_dots_if_the_value_range_is_restricted() {
    let marks =
        || [Mark::new("a", 0.7, 1), Mark { is_highlighted: true, ..Mark::new("b", 0.4, 1) }];
    let svg = Chart { origin: 0.5, ..chart(marks()) }.to_svg_file(&[]);
    let lengths = attribute_values(&svg, "<rect class=\"bar", "width");
    assert!((lengths[0] / lengths[1] - 2.0).abs() < 0.01 && svg.contains("bar c1"), "{svg}");
    let many = marks().into_iter().cycle().take(50);
    let svg = Chart { range: Some((0.3, 0.8)), ..chart(many) }.to_svg_file(&[]);
    assert_eq!(["class=\"bar", "class=\"dot"].map(|part| svg.matches(part).count()), [0, 50]);
}

#[test]
fn reference_lines_are_labelled_and_clipped_points_listed() {
    let reference_marks = vec![Mark::new("best", 0.8, 2)];
    let mut chart = Chart {
        reference_lines: reference_marks,
        has_numeric_axis: true,
        range: Some((0.6, 0.8)),
        ..chart([])
    };
    let point = |(at, value): (f64, f64)| (at, Mark::new(format!("day {at}"), value, 1));
    chart.line("", [(0.0, 0.1), (3.0, 0.7), (47.0, 0.8)].map(point));
    let page = chart.html("a");
    let (wide, narrow) = page.split_once("fit narrow").unwrap();
    assert!(wide.contains(">0.80 best</text>") && narrow.contains("Dashed: best: 0.80."), "{page}");
    assert!(wide.contains("Not drawn: day 0: 0.1.") && wide.contains(">20</text>"), "{wide}");
    let (reference_y, dot_y) =
        (attribute_values(wide, "class=\"bound", "y1"), attribute_values(wide, "<circle", "cy"));
    assert!(
        dot_y.len() == 2 && dot_y[1] == reference_y[0] && dot_y[0] > reference_y[0],
        "{dot_y:?}, {reference_y:?}"
    );
}

#[test]
fn dense_line_chart_has_few_labels_and_no_dots() {
    let page = chart((0..3650).map(|day| line_mark(day, "", day as f64))).html("a");
    assert!(!page.contains("<circle") && page.matches(">day ").count() < 16, "{page}");
}

#[test]
fn hostile_labels_and_extreme_values_stay_inside_the_chart() {
    let hostile_text =
        format!("</text><script>\u{0}\u{ffff}\u{202e}&{}end", "W\u{4e16}".repeat(200));
    for value in [0.0, -1e-9, 1e17, f64::NAN, f64::INFINITY, f64::MAX] {
        for place in [None, Some(AxisPosition { rank: 0, at: 0.0 })] {
            let (series, label) = (hostile_text.clone(), hostile_text.clone());
            let hostile_mark = Mark {
                series,
                value_label: label,
                position: place,
                bounds: None,
                ..mark(&hostile_text, value)
            };
            let marks = vec![hostile_mark, Mark { position: place, ..mark("plain", 0.0) }];
            let reference_marks =
                vec![Mark { value_label: hostile_text.clone(), ..mark(&hostile_text, value) }];
            let chart = Chart {
                marks,
                reference_lines: reference_marks,
                ..Chart::new(&hostile_text, &hostile_text)
            };
            let page = chart.html("a");
            let (wide, narrow) = page.split_once("fit narrow").unwrap();
            let file = chart.to_svg_file(std::slice::from_ref(&hostile_text));
            for (svg, chart_width) in [(wide, WIDE), (narrow, NARROW), (&file, WIDE)] {
                for forbidden in ["<script", "\u{0}", "\u{ffff}", "\u{202e}", "NaN", "\"inf"] {
                    assert!(!svg.contains(forbidden), "{forbidden:?}: {svg}");
                }
                assert!(
                    svg.contains("\u{4e16}end</text>"),
                    "truncation keeps the end of a name: {svg}"
                );
                assert!(
                    attribute_values(svg, "<text", "x")
                        .iter()
                        .all(|x| (0.0..=chart_width).contains(x))
                );
            }
        }
    }
    assert!(width(&truncate_to_width(&hostile_text, 100.0)) <= 100.0);
    assert!(wrap_to_width(&"a word ".repeat(999), 200.0).iter().all(|line| width(line) <= 200.0));
}

#[test]
fn web_pages_and_svg_files_have_a_css_rule_for_every_class() {
    for class in ["bar", "bound", "reach", "zero", "grid", "line", "band", "whisker", "c0", "c5"] {
        let rule = format!(".{class} {{");
        assert!(PICTURE_STYLE.contains(&rule) && crate::STYLE.contains(&rule), "{class}");
    }
    assert!(!PICTURE_STYLE.contains(['<', '&']) && !PICTURE_STYLE.contains("var("));
}
