//! The report's sections, except those on privacy.

use maud::{Markup, PreEscaped, html};
use tributary_evidence::record::JobLog;
use tributary_render::Column::Number;
use tributary_render::{facts, table};

use super::charts;
use super::participation_chart::{self, Presence, presence_spans};
use super::sentences::{format_thousands, headline_parts, privacy_unit, result};
use crate::summary::Summary;

/// Renders the title and the summary of the result.
pub fn header(summary: &Summary) -> Markup {
    let mut rest = headline_parts(summary).into_iter();
    let title = rest.next().unwrap_or_default();
    let rest = Vec::from_iter(rest).join(" ");
    html! {
        header {
            p.kicker { "Tributary \u{b7} report of the job \u{201c}" (summary.job) "\u{201d}" }
            h1 { (title) }
            @if !rest.is_empty() { p.lead { b { (rest) } } }
            @if summary.simulated {
                p.banner {
                    b { "A simulation gives no real privacy." }
                    " Anyone can repeat it from its seed, so its noise protects nobody. Any privacy guarantee below is \
                     the one that real agencies would have with the same job."
                }
            }
        }
    }
}

/// Renders the result in words, and what was trained.
pub fn description(summary: &Summary) -> Markup {
    html! {
        p.lead { (result(summary)) }
        @if !summary.personal.is_empty() {
            p.lead {
                "Every agency keeps " (summary.personal.join(", ")) " as personalised parameters: the federation's metrics are means over the agencies' models."
            }
        }
        p.lead { "The job: " (summary.description) }
        @if !summary.scenario.is_empty() { p.lead { "The scenario: " (summary.scenario.join("; ")) "." } }
    }
}

/// Renders the headline numbers: the test metric, a classifier's gain or else the pooled baseline, epsilon and the number
/// of rounds.
pub fn figures(summary: &Summary) -> Markup {
    let figure =
        |value: String, text: String| html! { div.figure { b { (value) } span { (text) } } };
    let comparison = summary.shared_and_alone().filter(|_| summary.classification.is_some());
    let dropout_count: usize = summary.dropped.values().map(Vec::len).sum();
    let rounds_caption = match dropout_count {
        0 => "secure rounds, no dropouts".to_owned(),
        1 => "secure rounds; one agency dropped out once, and the round continued".to_owned(),
        n => format!("secure rounds; agencies dropped out {n} times, and the rounds continued"),
    };
    html! {
        div.figures {
            @if let Some((shared, alone)) = comparison {
                div.figure.main {
                    b { (format!("{:+.3}", shared - alone)) }
                    span { (summary.metric_name()) " gained over training alone" }
                }
            }
            div.figure.main {
                b { (format!("{:.3}", summary.quality())) }
                span { "test " (summary.metric_name()) " of the shared model" }
            }
            @if let Some(pooled) = summary.pooled_quality().filter(|_| comparison.is_none()) {
                (figure(
                    format!("{pooled:.3}"),
                    format!("test {} with pooled data, no privacy", summary.metric_name()),
                ))
            }
            (match (&summary.model_privacy, summary.epsilon) {
                (Some(model), _) => figure(
                    model.epsilon.map_or("no \u{3b5}".into(), |epsilon| format!("\u{3b5} {epsilon:.2}")),
                    format!("all stages: {}", model.all_stages),
                ),
                (None, Some(epsilon)) => figure(
                    format!("\u{3b5} {epsilon:.2}"),
                    format!("privacy spent per {}, at delta {:e}", privacy_unit(summary), summary.delta),
                ),
                (None, None) => figure("no \u{3b5}".into(), "secure aggregation only, no noise".into()),
            })
            (figure(summary.rounds.to_string(), rounds_caption))
        }
    }
}

/// Renders the warnings and notes.
pub fn remarks(summary: &Summary) -> Markup {
    html! {
        @for finding in summary.findings() {
            p.banner { (if finding.is_warning { "Warning: " } else { "Note: " }) (finding.text) }
        }
        @for warning in &summary.table_warnings {
            p.banner { "Warning: " (warning) }
        }
        @if let Some(account) = &summary.row_account { p.note { (account.summary()) } }
    }
}

/// Renders the learning curve as a chart and a table.
pub fn learning(s: &Summary) -> Markup {
    let metric_heading = format!("test {}", s.metric_name());
    let mut columns = vec![Number("round"), Number(&metric_heading)];
    // If the primary metric is the squared error, it equals the loss, so omit the separate loss column.
    columns.extend((!s.less_is_better()).then_some(Number(s.loss_name())));
    let rows: Vec<Vec<Markup>> = s
        .learning_curve
        .iter()
        .map(|p| {
            let figures =
                [s.quality_at(p), p.test_log_loss].map(|figure| html! { (format!("{figure:.4}")) });
            [html! { (p.round) }].into_iter().chain(figures).take(columns.len()).collect()
        })
        .collect();
    html! {
        section id="learning-curve" {
            h2 { "Learning curve" }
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
fn explain_metric(summary: &Summary) -> &'static str {
    match summary.test_auc {
        None if summary.amounts.as_ref().is_some_and(|amounts| amounts.counts) => {
            "Explained deviance is the fraction by which the model reduces the Poisson deviance of a constant rate: \
             1 is perfect, and a negative value is worse than predicting that constant rate."
        }
        None if summary.amounts.is_some() => {
            "R\u{b2} is the share of the label's variance that the model explains: 1 is perfect, and a negative value \
             is worse than predicting the mean."
        }
        None if summary.less_is_better() => {
            "The error is the mean squared error of the predicted features, scaled like the model's inputs (for \
             example, standardised). Lower is better."
        }
        Some(_) if summary.times_to_event => {
            "Concordance (Harrell's c) is the chance that, of two records, the model gives the higher \
             risk to the one whose event came first."
        }
        Some(_) => "AUC is the chance that the model ranks a positive record above a negative one.",
        None if summary.bits_per_token.is_some() => {
            "Accuracy is the fraction of tokens that the model ranked as most probable."
        }
        None => "Accuracy is the fraction of records whose class the model predicts correctly.",
    }
}

/// Renders the comparison with the single-agency and pooled baselines.
pub fn comparison(summary: &Summary) -> Markup {
    let Some(pooled) = summary.pooled_quality() else { return Markup::default() };
    let chart = charts::comparison(summary, pooled);
    html! {
        section id="comparison" {
            h2 { "Comparison with single-agency and pooled baselines" }
            p.note {
                "All models are evaluated on the same held-out records. The single-agency and pooled baselines are \
                 trained to convergence without privacy. A validation set of a tenth of their training records \
                 decides when their training stops, and which model family is shown." (pooled_models(summary)) (describe_trees(summary))
            }
            (PreEscaped(chart.html("comparison")))
            p.note { (chart.title) }
        }
    }
}

/// Describes the result of federated boosted trees, if they were trained.
fn describe_trees(summary: &Summary) -> String {
    let Some(trees) = summary.trees else { return String::new() };
    let privacy_phrase =
        if summary.epsilon.is_some() { "with the same privacy" } else { "also without noise" };
    format!(
        " Boosted trees (family = \"trees\") that the same agencies train together, {privacy_phrase}, reach {trees:.3}, and this \
         model {:.3}.",
        summary.quality()
    )
}

/// Describes the pooled baselines, best first.
fn pooled_models(summary: &Summary) -> String {
    let Some(models) = &summary.pooled_models else { return String::new() };
    let best_metric = models.tried.get(&models.best).map(|quality| format!("{quality:.3}"));
    let others = models.tried.iter().filter(|(name, _)| **name != models.best);
    let others = others.map(|(name, quality)| format!("{name} {quality:.3}"));
    let tried: Vec<String> = best_metric.into_iter().chain(others).collect();
    format!(" Best model on pooled data: {} ({}).", models.best, tried.join("; "))
}

/// Renders the participation chart and the list of incidents.
pub fn participation(summary: &Summary, job_log: &JobLog) -> Markup {
    let incidents = incidents(summary, job_log);
    let is_full_participation =
        summary.survivors.iter().all(|round| round.len() == summary.agencies.len());
    html! {
        section id="who" {
            h2 { "Who took part" }
            p.note {
                "Each line is an agency, each column a round."
                // Do not state a minimum number of survivors for a simulation that uses neither masks nor noise, which
                // may sum a smaller cohort or groups of agencies.
                @if !job_log.unmasked || summary.epsilon.is_some() {
                    " A sum is unmasked only with at least " (summary.min_survivors) " of " (summary.agencies.len()) " agencies in it."
                }
            }
            (PreEscaped(participation_chart::render(summary)))
            ul.legend {
                li { i."in" {} "in the sum" }
                li { i.lost {} "dropped out during the round" }
                li { i.away {} "offline or not invited" }
            }
            h3 { "Incidents" }
            @if incidents.is_empty() {
                p {
                    "No incidents: "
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
fn incidents(summary: &Summary, job_log: &JobLog) -> Vec<(u32, String)> {
    let mut incidents = Vec::new();
    for agency in &summary.agencies {
        let presence_spans = presence_spans(summary, agency);
        for (i, span) in presence_spans.iter().enumerate() {
            if span.presence != Presence::DroppedOut {
                continue;
            }
            let rejoined =
                presence_spans[i..].iter().find(|later| later.presence == Presence::Survived);
            let rejoined = match rejoined {
                Some(later) => format!(" It took part again from round {} on.", later.from),
                None if span.to == summary.rounds => String::new(),
                // Do not claim that the agency stayed away: it may have been invited again and dropped out again.
                None => " It contributed to no later round.".to_owned(),
            };
            let text = format!(
                "{agency} dropped out during round {}; the round was finished without it.{rejoined}",
                span.from
            );
            incidents.push((span.from, text));
        }
    }
    for abort in &job_log.aborts {
        let (round, attempt) = (abort.round, abort.attempt);
        let late = match abort.late.join(", ") {
            names if names.is_empty() => String::new(),
            names => format!(" ({names} missed a deadline)"),
        };
        let text =
            format!("Attempt {attempt} of round {round} was aborted: {}{late}.", abort.reason);
        incidents.push((round, text));
    }
    for entry in &job_log.incidents {
        let text =
            format!("{} in round {}: {}: {}", entry.agency, entry.round, entry.what, entry.text);
        incidents.push((entry.round, text));
    }
    incidents.sort();
    incidents
}

/// Renders the duration of each phase of the whole run, the round latency and the upload size.
pub fn time(summary: &Summary) -> Markup {
    let total = summary.seconds.get("total").copied().unwrap_or(0.0);
    html! {
        section id="time" {
            h2 { "Time by phase" }
            p { (charts::format_duration(total)) " in total." }
            (PreEscaped(charts::time(summary).html("time")))
            p.note {
                (format!(
                    "A secure round took {:.0} ms at the median and {:.0} ms at the 95th percentile. An agency sent {:.2} \
                     bytes per model parameter and training round ({} parameters). Trainer: {}.",
                    summary.round_millis.median,
                    summary.round_millis.p95,
                    summary.bytes_up_per_parameter,
                    format_thousands(summary.parameters),
                    summary.trainer
                ))
            }
        }
    }
}

/// Renders the verification instructions.
pub fn verification(summary: &Summary) -> Markup {
    let head = format!("{} ({} entries)", summary.record_head.hash, summary.record_head.length);
    html! {
        section id="verify" {
            h2 { "How to verify this report" }
            p {
                "Everything above follows from files beside this page. With the run's evidence anybody can recompute \
                 it: the job log's hash chain and signatures, the quorum's certificates, every state of the model \
                 from the published sums, and the privacy statement."
            }
            @if summary.simulated {
                pre { "tributary model verify ." }
                p.note { "Run this command in the report's folder, which contains the run's evidence." }
            } @else {
                pre { "tributary model verify --run RUN --statement privacy-statement.json" }
                p.note {
                    "RUN is the folder that " code { "tributary job export" } " wrote. An agency compares the job's hash with the one that it approved, and the job log's head \
                     with the one that the aggregator publishes."
                }
            }
            (facts(&[("job hash", &summary.job_hash), ("job log head", &head)]))
        }
    }
}

/// Renders the footer with the software version.
pub fn footer(summary: &Summary) -> Markup {
    html! { footer { "Written by Tributary " (summary.software_version) " from summary.json and rounds.jsonl." } }
}
