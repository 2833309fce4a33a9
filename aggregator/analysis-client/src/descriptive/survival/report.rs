//! The result of `survival` as tables, JSON, CSV and a plot.

use anyhow::Result;
use serde_json::json;
use tributary_analysis_rounds::account::{Change, Fate, Item};
use tributary_analysis_rounds::descriptive::{
    CELLS_PER_INTERVAL, Factor, MAX_NOISY_INTERVALS, Survival,
};
use tributary_analysis_rounds::{Method, Methods};
use tributary_render::svg::Scale;
use tributary_render::{Section, Table};

use super::curve::{Interval, Median, Point, estimate_curve, estimate_median};
use super::log_rank::{LogRank, log_rank};
use super::resolution::{
    Span, clamped_interval, coarse_median, coarse_survival, finer_breaks, is_test_fragile,
    median_after_end,
};
use crate::descriptive::display::{
    decimals_for, format_count, format_fixed, format_interval, into_fields, round_float_error,
};
use crate::descriptive::event::{decode_event, describe_event};
use crate::descriptive::groups::{GroupName, describe_persons, describe_weight, group_names};
use crate::descriptive::totals::{MIN_COUNT_DEVIATIONS, Totals};
use crate::plot::{SurvivalPlot, SurvivalSeries, survival_curves};
use crate::{Figure, Outcome, Report};

/// Approximate number of time points that the table and the plot label.
const LABELLED_TIMES: usize = 7;

const TOO_FEW_RECORDS: &str = "too few records for this much noise";
const TOO_WIDE: &str = "its time interval is too wide";

/// One group's survival curve. It has no points if it is withheld.
struct Curve {
    name: GroupName,
    intervals: Vec<Interval>,
    points: Vec<Point>,
    records: Option<f64>,
    events: Option<f64>,
    median: Median,
    /// The intervals that are too wide for the median, and for the survival probabilities from there on.
    coarse_median: Option<Span>,
    coarse_survival: Option<Span>,
}

/// All groups' results.
struct Estimates<'a> {
    survival: &'a Survival,
    curves: Vec<Curve>,
    ends: Vec<f64>,
    /// Whether figures that the intervals cannot resolve are withheld. Results of earlier versions keep their values, so
    /// they only get a warning.
    withholds_coarse: bool,
    /// The interval into which later events were clamped. The curves end before it.
    clamped: Option<Span>,
    log_rank_test: Option<LogRank>,
    is_test_fragile: bool,
    /// Whether curves are step functions. This requires that there is no noise. In addition, either every censoring
    /// time is the end point of an interval, or there are more than `MAX_NOISY_INTERVALS` intervals.
    is_step: bool,
    labelled_times: Vec<f64>,
}

/// Computes the curves and the log-rank test from the published sum.
pub(crate) fn report(survival: &Survival, outcome: &Outcome) -> Result<Report> {
    let context = &outcome.context;
    let totals = Totals::decode(&survival.encoding(context)?, outcome)?;
    let ends = survival.interval_ends(context)?;
    let estimates = Estimates::new(
        survival,
        &ends,
        clamped_interval(survival, outcome, &ends, &totals),
        group_names(&survival.groups, context),
        &totals,
        context.methods,
    );
    let coverage =
        if context.is_exact { "sampling error" } else { "sampling error and privacy noise" };
    let event_value = decode_event(&survival.event, survival.event_value, context);
    let section = Section::new("Survival")
        .with_subject(&survival.title())
        .table(estimates.summary_table())
        .paragraph(estimates.test_sentence())
        .paragraphs(describe_event(&survival.event, &event_value))
        .paragraphs(describe_weight(survival.weight.as_deref()));
    let over_time = Section::new("Survival over time")
        .table(estimates.time_table())
        .paragraph(format!("Confidence intervals are pointwise and cover {coverage}."))
        .paragraph(if context.is_exact {
            ""
        } else {
            "Counts include noise. A curve ends where the number at risk is too small relative to the noise."
        });
    let curves = estimates.curves.iter().map(|curve| {
        json!({
            "group": curve.name.levels, "n": curve.records, "events": curve.events, "median": curve.median,
            "withheld": curve.points.is_empty().then_some(if curve.records.is_none() { TOO_FEW_RECORDS } else { TOO_WIDE }),
            "points": curve.points,
        })
    });
    let group_columns: Vec<String> = survival.groups.iter().map(Factor::label).collect();
    let json = json!({
        "analysis": "survival", "time": survival.time_quantity().label(), "event": survival.event, "by": group_columns, "weight": survival.weight,
        "event_value": event_value, "formula": survival.title().split_once(": ").map(|(_, formula)| formula),
        "curves": curves.collect::<Vec<_>>(), "log_rank": estimates.log_rank_test, "left_out": totals.left_out,
    });
    Ok(Report {
        sections: vec![section, over_time],
        json: into_fields(json),
        csv: estimates.csv(),
        figure: estimates.figure(),
        warnings: estimates.warnings(&totals),
        notes: describe_persons(&outcome.context).into_iter().collect(),
        // Curves that end before the time's upper bound censor the later times anyway.
        harmless: Vec::from_iter(
            estimates
                .clamped
                .is_none()
                .then(|| Item::new(Fate::Changed(Change::Clamped), Some(&survival.time))),
        ),
        account_remedy: estimates.clamping_warning(),
        ..Report::default()
    })
}

impl<'a> Estimates<'a> {
    fn new(
        survival: &'a Survival,
        ends: &[f64],
        clamped: Option<Span>,
        names: Vec<GroupName>,
        totals: &Totals,
        methods: Methods,
    ) -> Self {
        let (noise, is_exact) = (totals.noise, totals.noise == 0.0);
        let groups: Vec<Vec<Interval>> = totals
            .cells
            .chunks(ends.len() * CELLS_PER_INTERVAL)
            .map(Interval::from_cells)
            .collect();
        // `unobserved` weights each censored record by the fraction of the interval after its censoring time, so it is
        // 0 if records are censored only at the ends of intervals.
        let is_on_grid = groups.iter().flatten().all(|interval| interval.unobserved.sum == 0.0);
        let is_step = is_exact && (is_on_grid || ends.len() > MAX_NOISY_INTERVALS);
        let withholds_coarse = methods.withholds_unresolved() && !is_step;
        let curve = |(name, intervals): (GroupName, Vec<Interval>)| {
            let mut points = estimate_curve(&intervals, ends, noise);
            let has_points = !points.is_empty();
            let is_unclamped = |time: f64| clamped.is_none_or(|span| time < span.end);
            points.retain(|point| is_unclamped(point.time));
            let coarse_survival = coarse_survival(&points, &intervals, ends).filter(|_| !is_step);
            let after_end = median_after_end(&points, &intervals, ends, noise)
                .filter(|span| !is_exact && is_unclamped(span.end));
            // A group whose follow-up all ends at the bound has no step before it, and keeps its last point.
            let flat_end = points.last().map(|point| point.time).filter(|_| clamped.is_some());
            points.retain(|point| {
                let is_jump = point.events != 0.0 || point.censored != 0.0;
                !is_step || is_jump || Some(point.time) == flat_end
            });
            let records = intervals
                .first()
                .map(|interval| round_float_error(interval.entering().sum))
                .filter(|_| has_points || (withholds_coarse && after_end.is_some()));
            let events: f64 = intervals.iter().map(|interval| interval.events.sum).sum();
            let exceeds_noise = events >= MIN_COUNT_DEVIATIONS * noise * (ends.len() as f64).sqrt();
            let events = records.filter(|_| exceeds_noise).map(|_| round_float_error(events));
            let mut median = estimate_median(&points, is_step);
            // A step's time is exact if the times are whole numbers and its interval holds only one of them.
            let coarse_median = coarse_median(&points, ends)
                .filter(|span| !is_step || span.end - span.start > 1.0)
                .or(coarse_survival.filter(|span| median.estimate > Some(span.start)))
                .or(after_end.filter(|span| !span.is_short()));
            if withholds_coarse {
                points.retain(|point| coarse_survival.is_none_or(|span| point.time < span.end));
                // The band beyond the curve's end cannot show that the median is reached.
                median.high = estimate_median(&points, is_step).high;
                if coarse_median.is_some() {
                    (median.estimate, median.withheld) = (None, Some(TOO_WIDE));
                }
                if let Some(span) = after_end {
                    (median.low, median.high) = (median.low.or(Some(span.start)), Some(span.end));
                    median.estimate = span.is_short().then_some(span.end);
                }
            }
            Curve {
                name,
                intervals,
                points,
                records,
                events,
                median,
                coarse_median,
                coarse_survival,
            }
        };
        // Without noise, a group that has no curve has no records.
        let curves: Vec<Curve> = names
            .into_iter()
            .zip(groups)
            .map(curve)
            .filter(|curve| !(is_exact && curve.records.is_none()))
            .collect();
        let tested = curves.iter().filter(|curve| curve.records.is_some());
        let tested: Vec<_> = tested.map(|curve| curve.intervals.as_slice()).collect();
        let is_weighted = survival.weight.is_some();
        let test = log_rank(&tested, noise, is_weighted);
        let is_test_fragile =
            !is_step && test.is_some_and(|test| is_test_fragile(test, &tested, noise, is_weighted));
        let last_time = curves
            .iter()
            .filter_map(|curve| curve.points.last())
            .map(|point| point.time)
            .fold(0.0, f64::max);
        let times = if is_step {
            Scale::new((0.0, last_time), (0.0, 1.0)).ticks(LABELLED_TIMES)
        } else {
            let later_ends = ends
                .iter()
                .copied()
                .filter(|end| *end > 0.0 && round_float_error(*end) <= last_time);
            let stride = later_ends.clone().count().div_ceil(LABELLED_TIMES).max(1);
            let times = std::iter::once(0.0).chain(later_ends);
            if stride > 1 && methods.has_uneven_survival_grid() {
                // The default grid's first intervals are shorter, so space the labels by time.
                let mut times: Vec<f64> = times.collect();
                times.dedup_by(|time, kept| {
                    (*time - *kept) * (LABELLED_TIMES as f64) < 0.999 * last_time
                });
                times
            } else {
                times.step_by(stride).collect()
            }
        };
        let labelled_times =
            times.into_iter().map(round_float_error).filter(|time| *time <= last_time).collect();
        Self {
            survival,
            curves,
            ends: ends.to_vec(),
            withholds_coarse,
            clamped,
            log_rank_test: test.filter(|_| !is_test_fragile),
            is_test_fragile,
            is_step,
            labelled_times,
        }
    }

    fn shown_curves(&self) -> impl Iterator<Item = &Curve> {
        self.curves.iter().filter(|curve| !curve.points.is_empty())
    }

    /// Returns the number at risk at a time, and the survival as `[estimate, low, high]`; `None` beyond the curve's
    /// end.
    fn at_time(&self, curve: &Curve, time: f64) -> Option<(f64, [f64; 3])> {
        let next = curve.points.iter().find(|point| point.time >= time)?;
        let last_point = curve.points.iter().take_while(|point| point.time <= time).last();
        // `at_risk` is the number at risk at the start of a point's interval, and `remaining` the number at its end.
        let at_risk = if self.is_step || time == 0.0 { next.at_risk } else { next.remaining };
        Some((
            at_risk,
            last_point.map_or([1.0; 3], |point| [point.survival, point.low, point.high]),
        ))
    }

    fn summary_table(&self) -> Table {
        let count = |count: Option<f64>| count.map_or("withheld".to_owned(), format_count);
        let rows = self.curves.iter().map(|curve| {
            let median = if curve.records.is_none() {
                "withheld".to_owned()
            } else {
                format_median(curve.median, self.is_step)
            };
            [curve.name.label.clone(), count(curve.records), count(curve.events), median]
        });
        Table::new_numeric(
            "Records, events and median survival",
            ["group", "n", "events", "median (95 % interval)"],
        )
        .rows(rows)
    }

    fn time_table(&self) -> Table {
        let mut rows = Vec::new();
        for curve in self.shown_curves() {
            for time in &self.labelled_times {
                rows.extend(self.at_time(curve, *time).map(|(at_risk, survival)| {
                    [
                        curve.name.label.clone(),
                        format_time(*time),
                        format_count(at_risk),
                        format_interval(survival, 3),
                    ]
                }));
            }
        }
        Table::new_numeric(
            "Survival over time",
            [
                "group",
                &self.survival.time_quantity().label(),
                "at risk",
                "survival (95 % interval)",
            ],
        )
        .rows(rows)
    }

    fn test_sentence(&self) -> String {
        self.log_rank_test.map_or_else(String::new, |LogRank { statistic, degrees_of_freedom, p_value }| {
            let p_value =
                if p_value < 0.001 { "p < 0.001".to_owned() } else { format!("p = {p_value:.3}") };
            format!(
                "Log-rank test: chi-square {statistic:.2} on {degrees_of_freedom} df, {p_value}."
            )
        })
    }

    fn csv(&self) -> Vec<Vec<String>> {
        let header = [
            "group",
            "time",
            "at_risk",
            "events",
            "censored",
            "survival",
            "std_error",
            "low",
            "high",
        ];
        let mut rows = vec![header.map(str::to_owned).to_vec()];
        for curve in &self.curves {
            for Point { time, at_risk, events, censored, survival, std_error, low, high, .. } in
                &curve.points
            {
                let numbers = [time, at_risk, events, censored, survival, std_error, low, high]
                    .map(f64::to_string);
                rows.push(std::iter::once(curve.name.levels.clone()).chain(numbers).collect());
            }
        }
        rows
    }

    fn figure(&self) -> Option<Figure> {
        let series = self.shown_curves().map(|curve| {
            let at_risk = |time: &f64| {
                self.at_time(curve, *time)
                    .map_or("–".to_owned(), |(count, _)| format_count(count))
            };
            SurvivalSeries {
                label: curve.name.label.clone(),
                points: curve
                    .points
                    .iter()
                    .map(|point| (point.time, [point.survival, point.low, point.high]))
                    .collect(),
                at_risk: self.labelled_times.iter().map(at_risk).collect(),
            }
        });
        let plot = SurvivalPlot {
            title: self.survival.title(),
            note: self.test_sentence(),
            time_label: self.survival.time_quantity().label(),
            ticks: self.labelled_times.iter().map(|time| (*time, format_time(*time))).collect(),
            is_step: self.is_step,
            series: series.collect(),
        };
        (!plot.series.is_empty()).then(|| survival_curves(&plot))
    }

    fn warnings(&self, totals: &Totals) -> Vec<String> {
        let mut warnings = Vec::new();
        let names = |is_selected: fn(&Curve) -> bool| {
            let labels: Vec<&str> = self
                .curves
                .iter()
                .filter(|curve| is_selected(curve))
                .map(|curve| curve.name.label.as_str())
                .collect();
            (!labels.is_empty()).then(|| labels.join("; "))
        };
        let remedy = "Fewer intervals, an earlier --until or a larger epsilon reduce the noise.";
        if let Some(names) = names(|curve| curve.records.is_none()) {
            warnings.push(format!(
                "No curve is shown or tested for {names}: {TOO_FEW_RECORDS}. {remedy}"
            ));
        }
        if let Some(names) = names(|curve| curve.records.is_some() && curve.events.is_none()) {
            warnings.push(format!(
                "The number of events is withheld for {names}: it is indistinguishable from noise. {remedy}"
            ));
        }
        warnings.extend(self.warn_about_intervals());
        if self.curves.is_empty() {
            warnings.push("There is no curve, because no record passes the filter and has all the needed values.".to_owned());
        }
        if self.log_rank_test.is_none() && !self.is_test_fragile && self.shown_curves().count() > 1
        {
            warnings.push("There is no log-rank test, because too few events occurred while two groups were at risk.".to_owned());
        }
        if let Some(count) = totals.unaccounted.filter(|count| *count > 0.0) {
            warnings.push(format!(
                "Records excluded for a missing value, a negative time or a group that is not listed: {}{}.",
                if totals.noise > 0.0 { "about " } else { "" },
                format_count(count)
            ));
        }
        warnings
    }

    /// Warns about the figures that the time intervals cannot resolve.
    fn warn_about_intervals(&self) -> Vec<String> {
        let verdict = if self.withholds_coarse {
            "withheld"
        } else if self.is_step {
            "unreliable, unless all times are ends of intervals,"
        } else {
            "unreliable"
        };
        let warn = |span_of: fn(&Curve) -> Option<Span>, figure: &str, reason: &str| {
            let mut spans: Vec<Span> = self.curves.iter().filter_map(span_of).collect();
            spans.sort_by(|a, b| a.end.total_cmp(&b.end));
            spans.dedup();
            let span = spans.iter().copied().reduce(Span::join)?;
            let curves = self.curves.iter().filter(|curve| span_of(curve).is_some());
            let names: Vec<&str> = curves.map(|curve| curve.name.label.as_str()).collect();
            Some(format!(
                "{figure} {verdict} for {}: {reason} between {} = {} and {}, where the time intervals are too wide. Use \
                 shorter ones there, as in --breaks {}",
                names.join("; "),
                self.survival.time_quantity().label(),
                format_time(span.start),
                format_time(span.end),
                finer_breaks(&spans, &self.ends)
            ))
        };
        let test = self.is_test_fragile.then(|| {
            "The log-rank test is withheld: it may be significant only because the groups are censored at different times within the \
             intervals. Use shorter intervals, or an --until before the first group's follow-up ends."
                .to_owned()
        });
        let median = warn(|curve| curve.coarse_median, "The median is", "it would lie");
        let survival = warn(
            |curve| curve.coarse_survival,
            "The rest of the curve is",
            "much of the follow-up ends",
        );
        [median, survival, self.clamping_warning(), test].into_iter().flatten().collect()
    }

    fn clamping_warning(&self) -> Option<String> {
        self.clamped.map(|span| {
            let remedy = if span.start > 0.0 {
                format!("to censor them, use --until {}", span.start)
            } else {
                "use more time intervals".to_owned()
            };
            format!(
                "The curves end at {} = {until}, because values of {} outside its bounds were clamped, which moves any later \
                 event to the upper bound. The numbers of events and the log-rank test include such events; {remedy}",
                self.survival.time_quantity().label(),
                self.survival.time,
                until = span.start
            )
        })
    }
}

/// Formats a time with at most five significant digits.
fn format_time(time: f64) -> String {
    format_fixed(time, decimals_for(time, 5)).parse().unwrap_or(time).to_string()
}

fn format_median(median: Median, is_step: bool) -> String {
    // Round the median according to the width of its confidence interval, because interpolation gives the median more
    // digits than are significant.
    let width = median.low.zip(median.high.or(median.estimate)).map(|(low, high)| high - low);
    let round = |time: f64| match width.filter(|_| !is_step) {
        Some(width) => format_fixed(time, decimals_for(width, 3)).parse().unwrap_or(time),
        None => time,
    };
    let [estimate, low, high] = [median.estimate.map(round), median.low, median.high]
        .map(|time| time.map_or("not reached".to_owned(), format_time));
    let estimate = if median.withheld.is_some() { "withheld".to_owned() } else { estimate };
    if median.low.is_none() { estimate } else { format!("{estimate} ({low} to {high})") }
}
