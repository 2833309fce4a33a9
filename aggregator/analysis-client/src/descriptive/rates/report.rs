//! The result and the plan of `rates` as tables, JSON and CSV.

use anyhow::Result;
use serde::Serialize;
use serde_json::json;
use tributary_analysis_rounds::account::RowAccount;
use tributary_analysis_rounds::descriptive::{Factor, Noisy, Rate, RateEstimates, Rates};
use tributary_analysis_rounds::distributions::Z_95;
use tributary_analysis_rounds::{Context, Method};
use tributary_render::{Section, Table};

use super::unit::RateUnit;
use crate::descriptive::display::{
    decimals_for, format_count, format_fixed, into_fields, round_float_error,
};
use crate::descriptive::event::{decode_event, describe_event};
use crate::descriptive::groups::{GroupName, assumed_weight, describe_weight, group_names};
use crate::descriptive::totals::MIN_COUNT_DEVIATIONS;
use crate::{Forecast, Outcome, Report};

const TOO_FEW_EVENTS: &str = "too few events for this much noise";
const TOO_LITTLE_TIME: &str = "too little person-time for this much noise";
const NO_TIME: &str = "there is no person-time";

/// The numbers of events for which a plan gives the precision.
const PLANNED_EVENTS: [f64; 4] = [30.0, 100.0, 1000.0, 10_000.0];

/// One group's figures, in the unit of the result. A rate with too few events keeps its interval.
#[derive(Serialize)]
struct Line {
    #[serde(skip)]
    label: String,
    group: String,
    events: Option<f64>,
    time: Option<f64>,
    rate: Option<f64>,
    std_error: Option<f64>,
    low: Option<f64>,
    high: Option<f64>,
    withheld: Option<&'static str>,
}

impl Line {
    fn new(name: GroupName, rate: Rate, unit: RateUnit) -> Self {
        let above_noise = |Noisy { value, noise }: Noisy| {
            (value >= MIN_COUNT_DEVIATIONS * noise).then(|| round_float_error(value))
        };
        let (events, time) = (above_noise(rate.events), above_noise(rate.time));
        let withheld = match (rate.interval, events) {
            (None, _) if rate.time.value == 0.0 => Some(NO_TIME),
            (None, _) => Some(TOO_LITTLE_TIME),
            (_, None) => Some(TOO_FEW_EVENTS),
            _ => None,
        };
        let shown = |value: Option<f64>| {
            value
                .filter(|_| withheld.is_none())
                .map(|value| round_float_error(unit.convert_rate(value)))
        };
        Self {
            label: name.label,
            group: name.levels,
            events,
            time: time.map(|time| time * unit.time_factor),
            rate: shown(Some(rate.events.value / rate.time.value)),
            std_error: shown(rate.std_error),
            low: rate.interval.map(|(low, _)| unit.convert_rate(low)),
            high: rate.interval.map(|(_, high)| unit.convert_rate(high)),
            withheld,
        }
    }

    fn cells(&self) -> [String; 4] {
        let or_withheld = |text: Option<String>| text.unwrap_or_else(|| "withheld".to_owned());
        let rate = self.low.zip(self.high).map(|(low, high)| {
            let format = |value: f64| format_fixed(value, decimals_for(high - low, 2));
            format!("{} ({} to {})", or_withheld(self.rate.map(format)), format(low), format(high))
        });
        let [events, time] = [self.events, self.time].map(|sum| or_withheld(sum.map(format_sum)));
        [self.label.clone(), events, time, or_withheld(rate)]
    }

    fn csv(&self) -> Vec<String> {
        let numbers = [self.events, self.time, self.rate, self.std_error, self.low, self.high];
        let numbers =
            numbers.map(|number| number.map(|number| number.to_string()).unwrap_or_default());
        std::iter::once(self.group.clone()).chain(numbers).collect()
    }
}

/// Computes the rates from the published sum.
pub(super) fn result(
    rates: &Rates,
    outcome: &Outcome,
    unit: RateUnit,
    max_events: Option<u32>,
) -> Result<Report> {
    let context = &outcome.context;
    let estimates = rates.estimate(context, &outcome.sums, max_events.unwrap_or(1))?;
    let groups =
        group_names(&rates.groups, context).into_iter().zip(estimates.groups.iter().copied());
    // Without noise, a group that has neither time nor events has no records.
    let groups = groups.filter(|(_, rate)| rate.time.value != 0.0 || rate.events.value != 0.0);
    let overall = estimates.overall.map(|rate| (GroupName::overall(), rate));
    let lines: Vec<Line> =
        groups.chain(overall).map(|(name, rate)| Line::new(name, rate, unit)).collect();

    let rate_heading = format!("rate {} (95 % interval)", unit.rate_label());
    let table = Table::new_numeric("Rates", ["group", "events", &unit.time_label(), &rate_heading]);
    let event_value = decode_event(&rates.event, rates.event_value, context);
    let section = Section::new("Rates")
        .with_subject(&rates.title())
        .table(table.rows(lines.iter().map(Line::cells)))
        .paragraphs(describe_event(&rates.event, &event_value))
        .paragraphs(describe_weight(rates.weight.as_deref()));
    let group_columns: Vec<String> = rates.groups.iter().map(Factor::label).collect();
    let json = json!({
        "analysis": "rates", "formula": rates.formula(), "event": rates.event, "event_value": event_value,
        "by": group_columns, "weight": rates.weight, "per": unit.per, "unit": unit.name(), "label": unit.rate_label(),
        "rates": lines, "event_limit": estimates.event_limit,
        "time_limit": estimates.time_limit.map(|limit| limit * unit.time_factor),
    });
    let header = ["group", "events", "time", "rate", "std_error", "low", "high"];
    let report = Report {
        sections: vec![section],
        json: into_fields(json),
        csv: std::iter::once(header.map(str::to_owned).to_vec())
            .chain(lines.iter().map(Line::csv))
            .collect(),
        warnings: warnings(&lines),
        notes: notes(rates, context, unit),
        limits: describe_limits(rates, context, &estimates, unit).into_iter().collect(),
        ..Report::default()
    };
    // Only local files, whose account is exact, can show whether anybody is beyond the limit.
    let is_local = outcome.row_account.as_ref().is_some_and(RowAccount::is_exact);
    let may_recur = rates.entry.is_some() && context.records_per_person > Some(2);
    let limit = estimates.event_limit.filter(|_| may_recur && !is_local && max_events.is_none());
    let caution = limit.map(|limit| {
        format!(
            "The rates are too low if some persons have more than {} events: noise can hide a few such persons, and \
             their events are limited. Give the most events that a person can have as --max-events.",
            format_sum(limit)
        )
    });
    Ok(report.with_cautions(caution.into_iter().collect()))
}

/// Predicts the precision of a rate from its number of events, for `--plan`.
pub(super) fn forecast(rates: &Rates, forecast: &Forecast, unit: RateUnit) -> Result<Report> {
    let [event_noise, time_noise] = rates.expected_noise(&forecast.context, forecast.noise)?;
    let (weight, weight_note) = assumed_weight(rates.weight.as_deref(), &forecast.context);
    let widths = PLANNED_EVENTS.map(|events| {
        let percent = |noise: f64| 100.0 * Z_95 * (events + noise * noise).sqrt() / events;
        [events, percent(event_noise / weight), percent(0.0)]
    });
    let rows = widths.map(|[events, noisy, exact]| {
        [format_count(events), format!("±{noisy:.1} %"), format!("±{exact:.1} %")]
    });
    let headings = ["events in a group", "95 % interval", "without noise"];
    let time_margin = Z_95 * time_noise * unit.time_factor;
    let section = Section::new("Expected precision")
        .table(Table::new_numeric("Half-width of a rate's interval", headings).rows(rows))
        .paragraph(format!(
            "The widths are for a Poisson count, and leave out the noise in a group's time. That noise is about ±{} {} \
             if follow-up reaches the longest time that the bounds allow, and less if it is far shorter.",
            format_sum(time_margin),
            unit.time_label()
        ))
        .paragraph(weight_note);
    let header = ["events", "half_width_percent", "half_width_percent_without_noise"];
    let objects = widths.map(|row| {
        header
            .map(str::to_owned)
            .into_iter()
            .zip(row.map(|value| json!(value)))
            .collect::<serde_json::Map<_, _>>()
    });
    let cells = widths.map(|row| row.map(|value| value.to_string()).to_vec());
    Ok(Report {
        sections: vec![section],
        json: into_fields(
            json!({"analysis": "rates", "widths": objects, "time_noise_half_width": time_margin}),
        ),
        csv: std::iter::once(header.map(str::to_owned).to_vec()).chain(cells).collect(),
        ..Report::default()
    })
}

/// Formats a sum as a whole number, unless it is small and has a fraction.
fn format_sum(sum: f64) -> String {
    if sum >= 10.0 || sum.fract() == 0.0 {
        format_count(sum)
    } else {
        format_fixed(sum, decimals_for(sum, 2))
    }
}

fn warnings(lines: &[Line]) -> Vec<String> {
    let warning = |reason: &'static str| {
        let lines = lines.iter().filter(|line| line.withheld == Some(reason));
        let names: Vec<&str> = lines.map(|line| line.label.as_str()).collect();
        let remedy = if reason == NO_TIME { "" } else { " Wider groups or a larger epsilon help." };
        (!names.is_empty())
            .then(|| format!("The rate is withheld for {}: {reason}.{remedy}", names.join("; ")))
    };
    let no_rate = lines.is_empty().then(|| {
        "There is no rate, because no record passes the filter and has all the needed values."
            .to_owned()
    });
    [TOO_FEW_EVENTS, TOO_LITTLE_TIME, NO_TIME]
        .into_iter()
        .filter_map(warning)
        .chain(no_rate)
        .collect()
}

fn notes(rates: &Rates, context: &Context, unit: RateUnit) -> Vec<String> {
    let has_persons = context.records_per_person.is_some();
    let mut notes = vec![format!(
        "Rates are {}, and their intervals cover sampling error{}{}.",
        unit.rate_label(),
        if context.is_exact { "" } else { " and privacy noise" },
        if has_persons { ", with a person's rows as one cluster" } else { "" }
    )];
    if unit.name().is_none() {
        notes.push(format!(
            "The unit of time is that of {}; --time-in names it.",
            rates.exit.label()
        ));
    }
    notes
}

/// Returns the limits on a privacy unit's events and time, for the row account.
fn describe_limits(
    rates: &Rates,
    context: &Context,
    estimates: &RateEstimates,
    unit: RateUnit,
) -> Option<String> {
    let events =
        estimates.event_limit.map(|limit| format!("{} events (--max-events)", format_sum(limit)));
    let time = estimates
        .time_limit
        .map(|limit| format!("{} {}", format_sum(limit * unit.time_factor), unit.time_label()));
    let limits: Vec<String> = events.into_iter().chain(time).collect();
    let owner = if context.records_per_person.is_some() { "person" } else { "record" };
    let weighted = if rates.weight.is_some() { " after weighting" } else { "" };
    (!limits.is_empty())
        .then(|| format!("each {owner} to at most {}{weighted}", limits.join(" and ")))
}
