//! A chart of the spent and reserved privacy budget by day, compared with its limit.

use crate::chart::{Chart, Mark};

/// The state of a budget at the end of a day.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct DailyBudget {
    /// The day number, from an arbitrary origin.
    pub day: i32,
    /// The total spent.
    pub spent: f64,
    /// The total spent or reserved.
    pub committed: f64,
}

/// Renders the chart from `levels` in chronological order, or an empty string if there are none. `id` must be unique on
/// the page, and `name` formats a day number.
pub fn budget_chart(
    id: &str,
    levels: &[DailyBudget],
    limit: f64,
    name: impl Fn(i32) -> String,
) -> String {
    let line = |value: fn(&DailyBudget) -> f64| {
        let point =
            |day: i32, of: &DailyBudget| (f64::from(day), Mark::new(name(day), value(of), 3));
        let mut points: Vec<_> =
            levels.iter().take(1).map(|first| point(first.day, first)).collect();
        for (before, level) in levels.iter().zip(levels.iter().skip(1)) {
            // The values stay constant between recorded days.
            points.extend((before.day + 1 < level.day).then(|| point(level.day - 1, before)));
            points.push(point(level.day, level));
        }
        points
    };
    let mut chart = Chart::new("Privacy spent by day", "day");
    chart.reference_lines.push(Mark::new("limit", limit, 2));
    chart.line("spent", line(|level| level.spent));
    if levels.iter().any(|level| level.committed > level.spent) {
        chart.line("with reservations", line(|level| level.committed));
    }
    chart.html(id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn budget_chart_renders_one_day_or_several_years() {
        let name = |day: i32| format!("<day {day}>");
        assert_eq!(budget_chart("b", &[], 4.0, name), "");
        let level = |day, spent, committed| DailyBudget { day, spent, committed };
        let one = budget_chart("b", &[level(7, 0.5, 0.5)], 4.0, name);
        assert!(one.contains("spent: 0.500") && one.contains("4.00 limit"), "{one}");
        assert!(!one.contains("reservations") && !one.contains("NaN"), "{one}");
        let small = budget_chart("b", &[level(7, 0.5, 0.5)], 1.0, name);
        assert!(small.contains(">0.25</text>") && small.contains(">0.75</text>"), "{small}");
        let years = [level(0, 0.0, 0.0), level(400, 1.0, 3.5), level(2000, 2.5, 2.5)];
        let years = budget_chart("b", &years, 4.0, name);
        assert!(years.contains("with reservations"), "{years}");
        for part in [">&lt;day 0&gt;</text>", "&lt;day 1999&gt;, spent: 1.000"] {
            assert!(years.contains(part), "{part}: {years}");
        }
    }
}
