//! The report's section on feature importance and partial dependence.

use maud::{Markup, PreEscaped, html};
use tributary_model_assessment::effects::{Curve, Effects, Importance, Point, Value};
use tributary_render::Table;
use tributary_render::chart::{AxisPosition, Chart, Mark};

use super::charts::min_max;
use super::sentences::format_thousands;
use crate::summary::Summary;

/// Maximum columns named in the text.
const MAX_NAMED_COLUMNS: usize = 5;
/// Maximum number of feature columns that get a bar in the importance chart.
const MAX_BARS: usize = 15;
/// Number of curves that are always visible. The others are in a collapsed `details` element.
const VISIBLE_CURVES: usize = 4;

/// Renders the section, which is empty for models without tabular features.
pub fn section(s: &Summary) -> Markup {
    let Some(effects) = s.effects.as_ref().filter(|effects| !effects.importance.is_empty()) else {
        return Markup::default();
    };
    let (loss, all) = (s.loss_name(), &effects.importance);
    let bar = |importance: &Importance| mark(&importance.column, importance.loss_rise);
    let marks = all.iter().take(MAX_BARS).map(bar).collect();
    let bars = Chart {
        marks,
        ..Chart::new(format!("Increase in {loss} when each column is shuffled"), "")
    };
    let rows = all
        .iter()
        .map(|importance| [importance.column.clone(), format_significant(importance.loss_rise)]);
    let table = Table::new_numeric("Importance", ["column", &format!("increase in {loss}")]);
    let render_curve = |(number, curve): (usize, &Curve)| {
        let chart = partial_dependence_chart(effects, curve).html(&format!("effect-{number}"));
        html! { h3 { (curve.column) } (PreEscaped(chart)) }
    };
    let curves: Vec<Markup> = effects.curves.iter().enumerate().map(render_curve).collect();
    let (visible, others) = curves.split_at(curves.len().min(VISIBLE_CURVES));
    html! {
        section id="effects" {
            h2 { "Feature importance" }
            p { (describe_importance(effects)) }
            p.note {
                "The " (loss) " on " (format_thousands(effects.rows)) " rows of the test table is "
                (format_significant(effects.loss)) ". A column's permutation importance is the rise in this loss when \
                    the column's values are shuffled among these rows. Correlated columns share their importance. \
                    Importance describes the model, not causation. It needs a central test table, as in a simulation; \
                    a real federation has none, and would not show these figures."
            }
            (PreEscaped(bars.html("importance")))
            @if all.len() > MAX_BARS {
                details { summary { "All " (all.len()) " columns" } (table.rows(rows)) }
            }
            @if !curves.is_empty() {
                h3 { "How predictions depend on each column" }
                p.note {
                    "The mean " (effects.answers.join(", ")) " if all of these rows had the given value in the column, with the other columns unchanged \
                     (partial dependence). Dots are quantiles of the column, or all its values if they are few. All \
                     charts have the same vertical scale."
                }
            }
            @for curve in visible { (curve) }
            @if !others.is_empty() {
                details {
                    summary { @if others.len() == 1 { "One more column" } @else { (others.len()) " more columns" } }
                    @for curve in others { (curve) }
                }
            }
        }
    }
}

/// Charts a column's partial dependence: a line for numbers, or a dot per category.
fn partial_dependence_chart(effects: &Effects, Curve { column, points }: &Curve) -> Chart {
    let all = effects.curves.iter().flat_map(|curve| &curve.points);
    let range = Some(min_max(all.flat_map(|point| point.means.iter().copied())));
    let title = format!("Mean {} by {column}", effects.answers.join(", "));
    let mut chart = Chart { range, has_numeric_axis: true, ..Chart::new(title, column) };
    for (rank, Point { value, means }) in points.iter().enumerate() {
        let (group, place) = match value {
            Value::Number(at) => (at.to_string(), Some(AxisPosition { rank, at: *at })),
            Value::Category(name) => (name.clone(), None),
        };
        for (answer, mean) in effects.answers.iter().zip(means) {
            let series = if means.len() > 1 { answer.clone() } else { String::new() };
            chart.marks.push(Mark { series, position: place, ..mark(&group, *mean) });
        }
    }
    chart
}

fn mark(group: &str, value: f64) -> Mark {
    Mark { value_label: format_significant(value), ..Mark::new(group, value, 0) }
}

/// Returns a sentence that names the most important columns.
fn describe_importance(effects: &Effects) -> String {
    let important = effects
        .importance
        .iter()
        .filter(|importance| importance.loss_rise > 0.0)
        .take(MAX_NAMED_COLUMNS);
    let names: Vec<&str> = important.map(|importance| importance.column.as_str()).collect();
    match names.as_slice() {
        [] => {
            "Shuffling a single column never makes the model's test predictions worse.".to_owned()
        }
        [only] => format!("The model relies on one column: {only}."),
        [first @ .., last] => {
            format!("The model relies on these columns most: {} and {last}.", first.join(", "))
        }
    }
}

/// Formats a number with four significant digits, but with all of its integer digits and at most nine decimals.
fn format_significant(value: f64) -> String {
    let integer_digits = if value == 0.0 { 0.0 } else { value.abs().log10().floor() + 1.0 };
    format!("{value:.*}", (4.0 - integer_digits).clamp(0.0, 9.0) as usize)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::tests::example;

    fn effects() -> Effects {
        let number =
            |value: f64, mean: f64| Point { value: Value::Number(value), means: vec![mean] };
        let category =
            |value: &str, mean| Point { value: Value::Category(value.into()), means: vec![mean] };
        let rises = [("<age>", 0.125), ("city", 0.01), ("noise", -0.002)];
        let importance =
            rises.map(|(column, loss_rise)| Importance { column: column.to_owned(), loss_rise });
        Effects {
            rows: 2000,
            loss: 0.5,
            importance: importance.into(),
            answers: vec!["probability that y is 1".into()],
            curves: vec![
                Curve {
                    column: "<age>".into(),
                    points: vec![number(17.5, 0.2), number(80.0, 0.7)],
                },
                Curve {
                    column: "city".into(),
                    points: vec![category("a&b", 0.4), category("c", 0.5)],
                },
            ],
        }
    }

    #[test]
    fn the_section_names_columns_and_draws_their_effects() {
        assert_eq!(section(&example()).into_string(), "");
        let page = section(&Summary { effects: Some(effects()), ..example() }).into_string();
        for part in [
            "relies on these columns most: &lt;age&gt; and city.",
            "log loss on 2,000 rows of the test table is 0.5000",
            "a real federation has none",
            "<title>&lt;age&gt;: 0.1250</title>",
            "17.5: 0.2000; 80: 0.7000.",
            "a&amp;b: 0.4000",
            "mean probability that y is 1",
        ] {
            assert!(page.contains(part), "{part}: {page}");
        }
        assert!(!page.contains("<age>") && !page.contains("NaN") && !page.contains("<details"));
        // Each of the three charts is drawn twice, for wide and for narrow screens.
        assert_eq!((page.matches("role=\"img\"").count(), page.matches("<desc").count()), (6, 6));
    }

    #[test]
    fn constant_model_has_no_important_feature() {
        let mut constant_effects = effects();
        constant_effects.importance.iter_mut().for_each(|importance| importance.loss_rise = 0.0);
        let points = constant_effects.curves.iter_mut().flat_map(|curve| &mut curve.points);
        points.for_each(|point| point.means = vec![0.3]);
        let page = section(&Summary { effects: Some(constant_effects), ..example() }).into_string();
        assert!(page.contains("Shuffling a single column never makes") && !page.contains("NaN"));
    }

    #[test]
    fn numbers_are_formatted_with_at_least_four_significant_digits() {
        assert_eq!(
            [0.0, 0.01234, 2.34567, 81234.4].map(format_significant),
            ["0.0000", "0.01234", "2.346", "81234"]
        );
    }
}
