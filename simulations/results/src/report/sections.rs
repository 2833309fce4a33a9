//! The report's sections, except those on privacy.

use maud::{Markup, PreEscaped, html};
use tributary_evidence::record::JobLog;
use tributary_render::Column::{Number, Text};
use tributary_render::{facts, table};

use super::charts;
use super::sentences::{format_gain, format_thousands, headline, privacy_unit, result};
use super::strip::{self, Presence, presence_spans};
use crate::summary::Summary;

/// Renders the title and the summary of the result.
pub fn head(s: &Summary) -> Markup {
    html! {
        header {
            p.kicker { "Tributary \u{b7} report of the job \u{201c}" (s.job) "\u{201d}" }
            h1 { (headline(s)) }
            p.lead { (result(s)) }
            @if !s.personal.is_empty() {
                p.lead {
                    "Every agency keeps " (s.personal.join(", ")) " as personalised parameters: the federation's metrics are means over the agencies' models."
                }
            }
            p.lead { "The job: " (s.description) }
            @if !s.scenario.is_empty() { p.lead { "The scenario: " (s.scenario.join("; ")) "." } }
            @if s.simulated {
                p.banner {
                    b { "A simulation." }
                    " All agencies ran in one process with the code that real nodes run. Sampling and noise follow \
                     from a known seed, so that the run can be repeated exactly: its noise protects nobody. The \
                     privacy guarantee shown is that of a real run of the same job."
                }
            }
        }
    }
}

/// Renders the four headline figures.
pub fn figures(s: &Summary) -> Markup {
    let figure =
        |value: String, text: String| html! { div.figure { b { (value) } span { (text) } } };
    let dropout_count: usize = s.dropped.values().map(Vec::len).sum();
    let incidents = match dropout_count {
        0 => "secure rounds, no dropouts".to_owned(),
        1 => "secure rounds; one agency dropped out once, and the round continued".to_owned(),
        n => format!("secure rounds; agencies dropped out {n} times, and the rounds continued"),
    };
    html! {
        div.figures {
            div.figure.main {
                b { (format!("{:.3}", s.quality())) }
                span { "test " (s.metric_name()) " of the shared model" }
            }
            @if let Some(pooled) = s.pooled_quality() {
                (figure(
                    format!("{pooled:.3}"),
                    format!("test {} if all data were in one place, no privacy", s.metric_name()),
                ))
            }
            (match s.epsilon {
                Some(epsilon) => figure(
                    format!("\u{3b5} {epsilon:.2}"),
                    format!("privacy spent per {}, at delta {:e}", privacy_unit(s), s.delta),
                ),
                None => figure("no \u{3b5}".into(), "secure sums only, no noise".into()),
            })
            (figure(s.rounds.to_string(), incidents))
        }
    }
}

/// Renders the warnings and notes.
pub fn remarks(s: &Summary) -> Markup {
    html! {
        @for (number, remark) in s.remarks.iter().enumerate() {
            p.banner { (if number < s.warning_count() { "Warning: " } else { "Note: " }) (remark) }
        }
    }
}

/// Learning curve.
pub fn learning(s: &Summary) -> Markup {
    let measure = format!("test {}", s.metric_name());
    let mut columns = vec![Number("round"), Number(&measure)];
    // A squared error is the loss itself.
    columns.extend((!s.less_is_better()).then_some(Number(s.loss_name())));
    let rows: Vec<Vec<Markup>> = s
        .learning_curve
        .iter()
        .map(|p| {
            let figures =
                [p.quality(), p.test_log_loss].map(|figure| html! { (format!("{figure:.4}")) });
            [html! { (p.round) }].into_iter().chain(figures).take(columns.len()).collect()
        })
        .collect();
    html! {
        section id="learning-curve" {
            h2 { "How the model learned" }
            p.note {
                "Quality on the test records, by number of secure rounds. " (explain_metric(s))
            }
            (PreEscaped(charts::learning_curve(s).html("learning")))
            details {
                summary { "Show as a table" }
                (table("Quality by round", &columns, &rows))
            }
        }
    }
}

/// Explains the primary metric.
fn explain_metric(s: &Summary) -> &'static str {
    match s.test_auc {
        None if s.amounts.as_ref().is_some_and(|amounts| amounts.counts) => {
            "Explained deviance is the fraction by which the model reduces the Poisson deviance of a constant rate: \
             1 is perfect, and below 0 the rate alone is better."
        }
        None if s.amounts.is_some() => {
            "R\u{b2} is the share of the label's variance that the model explains: 1 is perfect, and below 0 the mean alone is \
             better."
        }
        None if s.less_is_better() => {
            "The error is the mean squared difference over the predicted numbers, on the model's input scale. Less \
             is better."
        }
        Some(_) if s.times_to_event => {
            "Concordance (Harrell's c) is the chance that of two records the model gives the higher \
             risk to the one whose event came first."
        }
        Some(_) => "AUC is the chance that the model ranks a positive record above a negative one.",
        None if s.bits_per_token.is_some() => {
            "Accuracy is the fraction of tokens that the model ranked as most probable."
        }
        None => "Accuracy is the fraction of records whose class the model predicts correctly.",
    }
}

/// Renders the comparison with the single-agency and pooled baselines.
pub fn comparison(s: &Summary) -> Markup {
    let Some(pooled) = s.pooled_quality() else { return Markup::default() };
    let chart = charts::comparison(s, pooled);
    html! {
        section id="comparison" {
            h2 { "Alone, together, or all in one place" }
            p.note {
                "All models are evaluated on the same held-out records. The single-agency and pooled baselines are \
                 trained to convergence without privacy. A validation set of a tenth of their training records \
                 decides when to stop, and which model family is shown." (pooled_models(s)) (describe_trees(s))
            }
            (PreEscaped(chart.html("comparison")))
            p.note { (chart.title) }
        }
    }
}

/// Describes the result of federated boosted trees, if they were trained.
fn describe_trees(s: &Summary) -> String {
    let Some(trees) = s.trees else { return String::new() };
    let privacy_phrase =
        if s.epsilon.is_some() { "with the same privacy" } else { "also without noise" };
    format!(
        " Boosted trees (family = \"trees\") that the same agencies train together, {privacy_phrase}, reach {trees:.3}, and this \
         model {:.3}.",
        s.quality()
    )
}

/// Describes the pooled baselines, best first.
fn pooled_models(s: &Summary) -> String {
    let Some(models) = &s.pooled_models else { return String::new() };
    let best_metric = models.tried.get(&models.best).map(|quality| format!("{quality:.3}"));
    let others = models.tried.iter().filter(|(name, _)| **name != models.best);
    let others = others.map(|(name, quality)| format!("{name} {quality:.3}"));
    let tried: Vec<String> = best_metric.into_iter().chain(others).collect();
    format!(" With all data in one place: {} ({}).", models.best, tried.join("; "))
}

/// Renders the participation chart and the list of incidents.
pub fn participation(s: &Summary, record: &JobLog) -> Markup {
    let incidents = incidents(s, record);
    let is_full_participation = s.survivors.iter().all(|round| round.len() == s.agencies.len());
    html! {
        section id="who" {
            h2 { "Who took part" }
            p.note {
                "Each line is an agency, each column a round."
                // A simulation without noise may sum a smaller cohort or groups of agencies.
                @if !record.unmasked || s.epsilon.is_some() {
                    " A sum is unmasked only with at least " (s.min_survivors) " of " (s.agencies.len()) " agencies in it."
                }
            }
            (PreEscaped(strip::strip(s)))
            ul.legend {
                li { i."in" {} "in the sum" }
                li { i.lost {} "dropped out during the round" }
                li { i.away {} "offline or not invited" }
            }
            h3 { "Incidents" }
            @if incidents.is_empty() {
                p {
                    "Nothing happened: "
                    (if is_full_participation { "every agency took part in every round" } else { "every invited agency took part" })
                    "."
                }
            } @else {
                ul { @for (_, text) in &incidents { li { (text) } } }
            }
        }
    }
}

/// Lists dropouts, aborted attempts and other incidents by round.
fn incidents(s: &Summary, record: &JobLog) -> Vec<(u32, String)> {
    let mut incidents = Vec::new();
    for agency in &s.agencies {
        let presence_spans = presence_spans(s, agency);
        for (i, span) in presence_spans.iter().enumerate() {
            if span.presence != Presence::DroppedOut {
                continue;
            }
            let rejoined =
                presence_spans[i..].iter().find(|later| later.presence == Presence::Survived);
            let rejoined = match rejoined {
                Some(later) => format!(" It took part again from round {} on.", later.from),
                None if span.to == s.rounds => String::new(),
                // The agency may have been invited again, and dropped out again.
                None => " It contributed to no later round.".to_owned(),
            };
            let text = format!(
                "{agency} dropped out during round {}; the round was finished without it.{rejoined}",
                span.from
            );
            incidents.push((span.from, text));
        }
    }
    for abort in &record.aborts {
        let (round, attempt) = (abort.round, abort.attempt);
        let late = match abort.late.join(", ") {
            names if names.is_empty() => String::new(),
            names => format!(" ({names} missed a deadline)"),
        };
        let text =
            format!("Attempt {attempt} of round {round} was aborted: {}{late}.", abort.reason);
        incidents.push((round, text));
    }
    for entry in &record.incidents {
        let text =
            format!("{} in round {}: {}: {}", entry.agency, entry.round, entry.what, entry.text);
        incidents.push((entry.round, text));
    }
    incidents.sort();
    incidents
}

/// Renders a table with one row per agency.
pub fn agencies(s: &Summary) -> Markup {
    let silos = s.silo_quality();
    let (has_models, has_silos) = (!s.silo_models.is_empty(), !silos.is_empty());
    let alone = format!("test {} alone", s.metric_name());
    let columns = [
        (Text("agency"), true),
        (Number("declared records"), true),
        // These columns are omitted without baselines.
        (Text("model alone"), has_models && has_silos),
        (Number(&alone), has_silos),
        (Number("gained by joining"), has_silos),
        (Number("rounds in the sum"), true),
    ];
    let row = |agency: &String| {
        let alone = silos.get(agency).copied();
        let model = s.silo_models.get(agency).map_or("", |models| models.best.as_str());
        let cells = [
            agency.clone(),
            format_thousands(s.declared_records.get(agency).copied().unwrap_or(0)),
            model.to_owned(),
            alone.map(|alone| format!("{alone:.3}")).unwrap_or_default(),
            alone.map(|alone| format_gain(s, alone)).unwrap_or_default(),
            format!("{} of {}", s.rounds_survived(agency), s.rounds),
        ];
        let shown = cells.into_iter().zip(&columns).filter(|(_, (_, is_shown))| *is_shown);
        shown.map(|(text, _)| html! { (text) }).collect()
    };
    let rows: Vec<Vec<Markup>> = s.agencies.iter().map(row).collect();
    let columns: Vec<_> =
        columns.iter().filter(|(_, there)| *there).map(|(column, _)| *column).collect();
    html! {
        section id="agencies" { h2 { "The agencies" } (table("The agencies", &columns, &rows)) }
    }
}

/// Renders the duration of each phase, the round latency and the upload size.
pub fn time(s: &Summary) -> Markup {
    let total = s.seconds.get("total").copied().unwrap_or(0.0);
    html! {
        section id="time" {
            h2 { "Where the time went" }
            p { (charts::format_duration(total)) " in all." }
            (PreEscaped(charts::time(s).html("time")))
            p.note {
                (format!(
                    "A secure round took {:.0} ms at the median and {:.0} ms at the 95th percentile. An agency sent {:.2} \
                     bytes per model parameter and training round ({} parameters). Trainer: {}.",
                    s.round_millis.median,
                    s.round_millis.p95,
                    s.bytes_up_per_parameter,
                    format_thousands(s.parameters),
                    s.trainer
                ))
            }
        }
    }
}

/// Renders the verification instructions.
pub fn verification(s: &Summary) -> Markup {
    let head = format!("{} ({} entries)", s.record_head.hash, s.record_head.length);
    html! {
        section id="verify" {
            h2 { "How to verify this report" }
            p {
                "Everything above follows from files beside this page. With the run's evidence anybody can recompute \
                 it: the job log's hash chain and signatures, the quorum's certificates, every state of the model \
                 from the published sums, and the privacy statement."
            }
            @if s.simulated {
                pre { "simulate verify ." }
                p.note { "Run this command in the report's folder, which contains the run's evidence." }
            } @else {
                pre { "simulate verify --run RUN --statement privacy-statement.json" }
                p.note {
                    "RUN is the folder that " code { "aggregator job export" } " wrote. An agency compares the job's hash with the one that it approved, and the job log's head \
                     with the one that the aggregator publishes."
                }
            }
            (facts(&[("job hash", &s.job_hash), ("job log head", &head)]))
        }
    }
}

/// Renders the footer with the software version.
pub fn foot(s: &Summary) -> Markup {
    html! { footer { "Written by Tributary " (s.software_version) " from summary.json and rounds.jsonl." } }
}
