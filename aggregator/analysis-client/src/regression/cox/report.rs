//! Adds a Cox model's strata and its test of proportional hazards to a report.

use serde_json::{Value, json};
use tributary_analysis_rounds::Context;
use tributary_analysis_rounds::distributions::chi_square_p_value;
use tributary_analysis_rounds::regression::{Fit, Regression, ScoreTest, Stratum};
use tributary_render::{Section, Table};

use crate::descriptive::display::{format_count, format_fixed};
use crate::estimates::format_p_value;
use crate::{Forecast, Report};

/// Maximum number of strata that one sentence names.
const MAX_NAMED_STRATA: usize = 6;

/// A stratum is reported as small if its weight is below this.
const SMALL_WEIGHT: f64 = 0.5;

/// The report warns if the events of the small strata exceed this many standard deviations of their noise.
const MIN_LOST_DEVIATIONS: f64 = 4.0;

/// A stratum needs about this many standard deviations of a round's noise as its number of events to have half its weight.
const HALF_WEIGHT_EVENTS_PER_NOISE: f64 = 5.0;

/// Adds the fields `strata` and `ph_test`, which are `null` unless the model has them, and their text.
pub(in crate::regression) fn add_to_report(
    report: &mut Report,
    model: &Regression,
    fit: &Fit,
    context: &Context,
    noise: f64,
) {
    let has_strata = !model.cox.strata.is_empty() || model.cox.agency_strata;
    let strata = has_strata.then(|| add_strata(report, model, fit, context, noise));
    let test = fit.ph_test.as_ref().map(|test| add_test(report, model, fit, test, context));
    if model.cox.ph_test && test.is_none() {
        report.warnings.push(
            "The test of proportional hazards is missing, because the fit converged slowly and used the test's rounds. \
             The estimates are not affected. Merge rare levels or remove terms, and run the model again."
                .to_owned(),
        );
    }
    report.json.insert("strata".to_owned(), json!(strata));
    report.json.insert("ph_test".to_owned(), json!(test));
}

/// Says what the options cost in precision.
pub(in crate::regression) fn add_to_forecast(
    report: &mut Report,
    model: &Regression,
    forecast: &Forecast,
) {
    if forecast.context.is_exact {
        return;
    }
    if !model.cox.strata.is_empty() || model.cox.agency_strata {
        report.notes.push(format!(
            "At this epsilon, a stratum with fewer than about {} events gets little or no weight.",
            format_count((HALF_WEIGHT_EVENTS_PER_NOISE * forecast.noise).max(1.0))
        ));
    }
    if model.cox.ph_test {
        report.notes.push(
            "The test of proportional hazards takes four rounds within the same epsilon, which raises the noise in the \
             other rounds by about 9 %."
                .to_owned(),
        );
    }
}

fn add_strata(
    report: &mut Report,
    model: &Regression,
    fit: &Fit,
    context: &Context,
    noise: f64,
) -> Vec<Value> {
    let names = model.cox.stratum_names(&context.agencies);
    let strata = || names.iter().zip(&fit.strata);
    let list = |is_meant: fn(&Stratum) -> bool| {
        let meant: Vec<&str> = strata()
            .filter(|(_, stratum)| is_meant(stratum))
            .map(|(name, _)| name.as_str())
            .collect();
        let more = meant.len().saturating_sub(MAX_NAMED_STRATA);
        let named = meant[..meant.len() - more].join("; ");
        let rest = if more > 0 { format!("; and {more} more") } else { String::new() };
        (!meant.is_empty()).then(|| format!("{} of {} ({named}{rest})", meant.len(), names.len()))
    };
    if context.is_exact {
        let empty = list(|stratum| stratum.records == Some(0.0));
        let eventless = list(|stratum| stratum.records != Some(0.0) && stratum.events == 0.0);
        report
            .notes
            .extend(empty.map(|list| format!("Empty strata, which have no usable row: {list}.")));
        report.notes.extend(eventless.map(|list| {
            format!("Strata without an event, which add nothing to the estimates: {list}.")
        }));
    } else if let Some(list) = list(|stratum| stratum.weight < SMALL_WEIGHT) {
        // The counts of empty strata are noise with a mean of 0, so they are added with their signs.
        let small = || fit.strata.iter().filter(|stratum| stratum.weight < SMALL_WEIGHT);
        let lost: f64 = small().map(|stratum| stratum.events).sum();
        let all: f64 = fit.strata.iter().map(|stratum| stratum.events).sum();
        report.limits.push(format!("the weight of small or empty strata, which are {list}"));
        if lost > MIN_LOST_DEVIATIONS * noise * (small().count() as f64).sqrt() {
            report.warnings.push(format!(
                "The estimates describe mainly the larger strata: {list} have too few events for this epsilon and got \
                 little or no weight, although they hold about {:.0} % of the events. Merge levels, or use a larger \
                 epsilon.",
                100.0 * lost / all.max(lost)
            ));
        }
    }
    let round = |count: f64| count.max(0.0).round() as u64;
    let object = |(name, stratum): (&String, &Stratum)| {
        json!({
            "stratum": name,
            "records": stratum.records.map(round),
            "events": round(stratum.events),
            "weight": stratum.weight,
        })
    };
    strata().map(object).collect()
}

/// The test of one effect, such as all levels of a column, or of all effects together.
struct Row {
    name: String,
    terms: Vec<usize>,
    statistic: Option<f64>,
}

impl Row {
    fn p_value(&self) -> Option<f64> {
        self.statistic.map(|statistic| chi_square_p_value(statistic, self.terms.len()))
    }

    fn to_json(&self) -> Value {
        json!({
            "term": self.name,
            "statistic": self.statistic,
            "degrees_of_freedom": self.terms.len(),
            "p_value": self.p_value(),
        })
    }

    fn cells(&self) -> [String; 4] {
        [
            self.name.clone(),
            self.statistic.map_or_else(|| "withheld".to_owned(), |value| format_fixed(value, 2)),
            self.terms.len().to_string(),
            self.p_value().map(format_p_value).unwrap_or_default(),
        ]
    }
}

fn add_test(
    report: &mut Report,
    model: &Regression,
    fit: &Fit,
    test: &ScoreTest,
    context: &Context,
) -> Value {
    let mut rows: Vec<Row> = Vec::new();
    for term in 0..fit.terms.len() {
        // The agencies' terms follow those of the formula.
        let name = model.terms.get(term).map_or_else(
            || "agency".to_owned(),
            |factors| {
                let inputs = factors.iter().filter_map(|factor| model.inputs.get(factor.input));
                inputs.map(|input| input.label()).collect::<Vec<_>>().join(":")
            },
        );
        match rows.iter_mut().find(|row| row.name == name) {
            Some(row) => row.terms.push(term),
            None => rows.push(Row { name, terms: vec![term], statistic: None }),
        }
    }
    let mut global = Row { name: "GLOBAL".to_owned(), terms: Vec::new(), statistic: None };
    for row in &mut rows {
        if row.terms.iter().all(|term| fit.terms[*term].withheld.is_none()) {
            row.statistic = test.statistic(&row.terms);
            global.terms.extend(&row.terms);
        }
    }
    global.statistic = test.statistic(&global.terms);

    let (transform, scale) = if context.is_exact {
        ("km", "1 minus the Kaplan-Meier estimate")
    } else {
        ("event-rank", "the share of earlier events")
    };
    let (variance, wording) = match (test.is_robust, context.is_exact) {
        (true, false) => ("robust", "a robust variance that includes the noise"),
        (true, true) => ("robust", "a robust variance"),
        (false, _) => ("model", "the model's variance, as in R's cox.zph"),
    };
    let table = Table::new_numeric("Proportional hazards", ["term", "chi-square", "df", "p-value"]);
    report.sections.push(
        Section::new("Test of proportional hazards")
            .table(table.rows(rows.iter().chain([&global]).map(Row::cells)))
            .paragraph(format!(
                "This is the score test of Grambsch and Therneau for each term's product with {scale}, with {wording}. \
                 A small p-value means that the hazard ratio changes over time."
            )),
    );
    json!({
        "method": "grambsch-therneau",
        "transform": transform,
        "variance": variance,
        "terms": rows.iter().map(Row::to_json).collect::<Vec<_>>(),
        "global": global.to_json(),
    })
}
