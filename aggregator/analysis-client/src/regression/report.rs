//! A fitted regression as a table, JSON, CSV and a plot.

use anyhow::Result;
use serde_json::{Map, Value, json};
use tributary_analysis_rounds::Method;
use tributary_analysis_rounds::regression::{
    Bias, Factor, Family, Fit, INTERCEPT, Regression, Withheld,
};
use tributary_render::{Section, Table};

use super::{bias, cox};
use crate::descriptive::display::{format_count, into_fields};
use crate::estimates::{CSV_FIELDS, Estimate, describe_withheld, to_csv};
use crate::plot::{Forest, ForestRow, forest};
use crate::stored_fit::{self, StoredColumn, StoredFit, Unjudged};
use crate::{Outcome, Report};

/// The report warns if the number of events per term is below this many standard deviations of one round's noise. The
/// normal approximation is unreliable below that.
const EVENTS_PER_TERM_AND_NOISE: f64 = 4.5;

fn fitted_terms(fit: &Fit) -> Vec<Estimate> {
    let terms = fit.terms.iter().enumerate().map(|(index, term)| {
        let std_error = fit.covariance[(index, index)].max(0.0).sqrt();
        let result = match term.withheld {
            None if term.value.is_finite() && std_error.is_finite() => Ok((term.value, std_error)),
            reason => Err(describe_withheld(reason.unwrap_or(Withheld::NotConverged))),
        };
        let bias = term.bias.map(|bias| bias::code(bias).to_owned());
        Estimate { name: term.name.clone(), result, bias }
    });
    terms.collect()
}

pub(crate) fn report(model: &Regression, outcome: &Outcome) -> Result<Report> {
    let fit = model.fit(&outcome.context, &outcome.sums)?;
    let (family, context) = (model.response.family(), &outcome.context);
    let ratio_name = match family {
        Family::Linear => None,
        Family::Logistic => Some("odds ratio"),
        Family::Poisson => Some("rate ratio"),
        Family::Cox => Some("hazard ratio"),
    };
    let (heading, is_ratio) = (ratio_name.unwrap_or("coefficient"), ratio_name.is_some());
    let terms = fitted_terms(&fit);
    let categories = model
        .inputs
        .iter()
        .filter_map(|input| Some((input.quantity.label(), input.levels.first()?)));
    let agency = context
        .agencies
        .first()
        .filter(|_| model.agency_effects)
        .map(|name| ("agency".to_owned(), name));
    let has_no_term = |(column, level): &(String, &String)| {
        terms.iter().all(|term| term.name != format!("{column}={level}"))
    };
    // The first level of a categorical column is its reference level, unless the model has a term for that level.
    let references: Vec<(String, &String)> = categories.chain(agency).filter(has_no_term).collect();
    let persons = context.records_per_person.map(|_| fit.counts.units);

    let count = |value: Option<f64>| {
        value
            .map(|value| {
                format!("{}{}", if context.is_exact { "" } else { "about " }, format_count(value))
            })
            .unwrap_or_default()
    };
    let std_error_description = format!(
        "robust{}{}",
        if persons.is_some() { ", clustered by person" } else { "" },
        if context.is_exact { "" } else { "; they cover sampling error and noise" }
    );
    // With noise, events are counted as a share of each person's rows, which does not give their number. A stratified
    // model counts them in a round of its own.
    let averages_rows =
        !context.is_exact && context.records_per_person > Some(1) && !model.cox.is_stratified();
    let shows_events = family == Family::Cox && !averages_rows;
    let events = if family == Family::Cox && averages_rows {
        "not counted, because this model averages each person's rows; `rates` counts them"
            .to_owned()
    } else {
        count(fit.counts.events.filter(|_| shows_events))
    };
    let facts = [
        ("records used", count(fit.counts.records)),
        ("persons", count(persons)),
        ("rows of a person", bias::describe_row_limit(context).unwrap_or_default()),
        ("events", events),
        ("strata", if fit.strata.len() > 1 { fit.strata.len().to_string() } else { String::new() }),
        (
            "reference",
            references
                .iter()
                .map(|(column, level)| format!("{column}={level}"))
                .collect::<Vec<_>>()
                .join(", "),
        ),
        ("weight", model.weight.clone().unwrap_or_default()),
        ("standard errors", std_error_description),
    ];
    let table = Table::new_numeric("Estimates", ["term", heading, "95 % interval", "p-value"]);
    let section = Section::new("Regression")
        .with_subject(&model.title())
        .table(table.rows(terms.iter().map(|term| term.cells(is_ratio))))
        .facts(facts);

    let row = |term: &Estimate| ForestRow {
        label: term.name.clone(),
        interval: term.interval(is_ratio),
        note: "withheld".to_owned(),
    };
    // A spline gets a plot of its curve instead of rows for its coefficients.
    let has_spline =
        |term: &Vec<Factor>| term.iter().any(|factor| model.inputs[factor.input].spline.is_some());
    let first_term = usize::from(terms.len() > 1 && terms[0].name == INTERCEPT);
    let drawn = terms.iter().skip(first_term).enumerate();
    let drawn = drawn.filter(|(index, term)| {
        term.result.is_err() || !model.terms.get(*index).is_some_and(has_spline)
    });
    let rows: Vec<ForestRow> = drawn.map(|(_, term)| row(term)).collect();
    let figure = (!rows.is_empty()).then(|| {
        forest(&Forest { title: model.title(), axis_label: heading.to_string(), is_ratio, rows })
    });

    let objects: Vec<Value> =
        terms.iter().map(|term| Value::Object(term.to_json("term", is_ratio))).collect();
    let entry = |a: usize, b: usize| {
        (terms[a].result.is_ok() && terms[b].result.is_ok()).then(|| fit.covariance[(a, b)])
    };
    let covariance: Vec<Vec<Option<f64>>> =
        (0..terms.len()).map(|a| (0..terms.len()).map(|b| entry(a, b)).collect()).collect();
    let round_count = |value: Option<f64>| value.map(|value| value.max(0.0).round() as u64);
    let json = json!({
        "analysis": "regression",
        "family": family.name(),
        "formula": model.formula(),
        "ratio_name": ratio_name,
        "records": round_count(fit.counts.records),
        "persons": round_count(persons),
        "events": round_count(fit.counts.events.filter(|_| shows_events)),
        "terms": objects,
        "covariance": covariance,
        "unjudged": Unjudged::from_fit(&fit),
        "model": model.with_knots(&fit.splines),
        "columns": context.variables.iter().cloned().map(StoredColumn::from_variable).collect::<Vec<_>>(),
        "references": references.into_iter().map(|(column, level)| (column, json!(level))).collect::<Map<_, _>>(),
    });
    let mut report = Report {
        sections: vec![section],
        json: into_fields(json),
        csv: to_csv(&[&["term"], &CSV_FIELDS[..]].concat(), &objects),
        figure,
        warnings: warnings(family, &terms, &fit, outcome),
        doubts: doubt_time_bins(&fit, outcome).into_iter().collect(),
        ..Report::default()
    };
    if family == Family::Cox {
        let noise = outcome.sums.first().map_or(0.0, |sum| sum.noise);
        cox::add_to_report(&mut report, model, &fit, context, noise);
    }
    outcome.variables.add_to_json(&mut report.json);
    let mut stored = StoredFit::from_json(&Value::Object(report.json.clone()))?;
    stored.agencies.clone_from(&context.agencies);
    stored_fit::against_largest::add_to_report(&mut report, &stored, &fit.largest_levels)?;
    stored_fit::splines::add_to_report(&mut report, stored, &fit.splines)?;
    let shows_others = report.json["against_largest"] != json!([]);
    let shown =
        fit.terms.iter().zip(&terms).filter(|(_, term)| shows_others || term.result.is_ok());
    let biased: Vec<(&str, Bias)> =
        shown.filter_map(|(term, _)| Some((term.name.as_str(), term.bias?))).collect();
    Ok(report.with_cautions(bias::warnings(model, context, &biased)))
}

/// Returns a doubt about a Cox model whose intervals do not allow for its coarse bins of time. Only a noisy fit with strata does.
fn doubt_time_bins(fit: &Fit, outcome: &Outcome) -> Option<String> {
    let remedy = if outcome.context.is_exact {
        "Use fewer strata or terms."
    } else if outcome.context.methods.has_adaptive_time_bins() {
        "Unless these times are tied, use a larger epsilon, or bounds of the time column that are closer to its values."
    } else {
        "Repeat the fit, because the bins now follow the events."
    };
    (fit.has_coarse_times && (fit.strata.is_empty() || outcome.context.is_exact)).then(|| {
        format!(
            "The hazard ratios may be biased by more than their intervals allow for, because the bins of follow-up time \
             are too coarse: many records leave observation within one bin. {remedy}"
        )
    })
}

fn warnings(family: Family, terms: &[Estimate], fit: &Fit, outcome: &Outcome) -> Vec<String> {
    let counts = fit.counts;
    let noise = outcome.sums.first().map_or(0.0, |sum| sum.noise);
    let mut warnings = Vec::new();
    let reasons: std::collections::BTreeSet<&String> =
        terms.iter().filter_map(|term| term.result.as_ref().err()).collect();
    for reason in reasons {
        let withheld = terms.iter().filter(|term| term.result.as_ref().err() == Some(reason));
        let names: Vec<&str> = withheld.map(|term| term.name.as_str()).collect();
        warnings.push(format!(
            "Withheld: {}. A term in this list is not reported because {reason}.",
            names.join(", ")
        ));
    }
    if fit.has_long_tail {
        warnings.push(
            "A few records may have an extreme influence, so the intervals were widened by an estimate of that \
             influence. For narrower and more reliable intervals, use a larger epsilon, or the logarithm of a \
             long-tailed column, as in a linear model of log(cost + 1)."
                .to_owned(),
        );
    }
    if fit.has_coarse_times && !fit.strata.is_empty() && !outcome.context.is_exact {
        warnings.push(
            "The hazard ratios may be biased, because the rows at risk change much within a bin of time. The intervals were \
             widened by an estimate of that bias. Use a larger epsilon, or remove terms that follow the time scale closely, \
             such as the age at entry where age is the time."
                .to_owned(),
        );
    } else if family == Family::Cox
        && !outcome.context.is_exact
        && !outcome.context.methods.has_adaptive_time_bins()
    {
        warnings.push(
            "This fit used the fixed time bins of release 0.4.0, which can bias hazard ratios if follow-up differs \
             between groups or agencies. Repeat the fit."
                .to_owned(),
        );
    }
    // Report the number of omitted rows only if it exceeds five standard deviations of its noise. The warning is part
    // of the JSON output, so its wording is fixed. An "unlisted" value is a category that is not among the levels of
    // its column, and a person counts as left out only if none of their rows is usable.
    if outcome.row_account.is_none() && counts.left_out > 5.0 * noise {
        warnings.push(format!(
            "Left out for a missing, unlisted or invalid value: {}{} {}.",
            if outcome.context.is_exact { "" } else { "about " },
            format_count(counts.left_out),
            if counts.records.is_some() { "of the rows" } else { "of the persons" }
        ));
    }
    if counts.events.unwrap_or(counts.units)
        < EVENTS_PER_TERM_AND_NOISE * noise * terms.len() as f64
    {
        let scarce_unit = if counts.events.is_some() { "events" } else { "records" };
        warnings.push(format!(
            "There are few {scarce_unit} for this many terms at this epsilon, so the coverage of the confidence \
             intervals may be below 95 %."
        ));
    }
    warnings
}
