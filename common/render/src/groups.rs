//! A bar chart of one metric by group, with confidence intervals.

use crate::chart::{Chart, Mark};
use crate::svg::escape;

/// One group's value and confidence interval.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Bar<'a> {
    /// The group's name.
    pub name: &'a str,
    /// The metric's value.
    pub value: f64,
    /// Lower end of the confidence interval.
    pub low: f64,
    /// Upper end of the confidence interval.
    pub high: f64,
}

/// Renders horizontal bars, or an empty string if there are none. `id` must be unique on the page, and `metric_name`
/// names the metric.
pub fn bars(id: &str, metric_name: &str, bars: &[Bar<'_>]) -> String {
    let mark = |bar: &Bar<'_>| Mark {
        bounds: Some((bar.low, bar.high)),
        interval_label: format!("between {:.3} and {:.3}", bar.low, bar.high),
        ..Mark::new(bar.name, bar.value, 3)
    };
    let marks = bars.iter().map(mark).collect();
    match (Chart { marks, ..Chart::new(metric_name, "") }).html(id) {
        empty if empty.is_empty() => empty,
        chart_html => format!("<p class=\"note\">{}</p>{chart_html}", escape(metric_name)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_group_has_a_bar_and_an_escaped_name() {
        assert_eq!(bars("a", "accuracy", &[]), "");
        let bar = |name, value: f64| Bar { name, value, low: value - 0.02, high: value + 0.02 };
        let long = "x".repeat(40);
        let all = [bar("<women>", 0.45), bar("men", 0.73), bar(&long, -0.05)];
        let svg = bars("a", "true positive rate", &all);
        assert_eq!(
            svg.matches("<rect").count(),
            2 * 3,
            "each bar appears in the wide and in the narrow drawing"
        );
        // The last string checks that the long name is shortened with an ellipsis (U+2026).
        for part in ["&lt;women&gt;: 0.450, between 0.430 and 0.470", ">0.730<", "x\u{2026}x"] {
            assert!(svg.contains(part), "{part}: {svg}");
        }
        assert!(!svg.contains("<women>") && !svg.contains("NaN"), "{svg}");
    }
}
