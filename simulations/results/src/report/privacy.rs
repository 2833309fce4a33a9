//! The sections on privacy: the epsilon spent, the guarantee against each adversary, and its limits.

use maud::{Markup, PreEscaped, html};
use tributary_dp::Adversary;
use tributary_render::Column::{Number, Text};
use tributary_render::{rounds, table};

use super::sentences::{describe_odds, privacy_unit};
use crate::summary::Summary;

/// Renders the section that charts epsilon by round.
pub fn spent(s: &Summary) -> Markup {
    let Some(epsilon) = s.epsilon else {
        return html! {
            section id="privacy-spent" {
                h2 { "Privacy spent" }
                p {
                    b { "This run has no differential privacy guarantee." }
                    // Claim secure aggregation only for a real run: a simulation may use no masks, and one of its sums
                    // may hold a single agency's vector.
                    @if !s.simulated { " Secure aggregation hid each agency's vector within a sum, but no" } @else { " No" }
                    " noise hides what the sums and the model say about a record."
                }
            }
        };
    };
    let planned_epsilon = s.planned_epsilon.unwrap_or(epsilon);
    let logged_epsilon = s.epsilon_by_round.last().copied().unwrap_or_default();
    let reason = if s.stopped_by_callback {
        "a callback chose when to stop, and the smaller figure would hold only for a number of rounds fixed in advance"
    } else {
        "the aggregator writes the job log, and the agencies need not trust it"
    };
    html! {
        section id="privacy-spent" {
            h2 { "Privacy spent" }
            @if let Some(warning) = &s.not_covered { p { b { (warning) } } }
            p.note {
                "Every agency charges its budget ledger before it sends a vector. The curve is the epsilon per "
                (privacy_unit(s))
                " after each round, according to the job log; the dashed line is the largest epsilon that the \
                 approved plan allows."
            }
            (PreEscaped(rounds::spent_chart(&s.epsilon_by_round, planned_epsilon).html("privacy")))
            p {
                (format!(
                    "According to the job log, the {} rounds and retries that ran cost epsilon {logged_epsilon:.2}. The privacy statement \
                     reports epsilon {planned_epsilon:.2}, which the agencies set aside for the job and its possible retries, because {reason}.",
                    s.attempts
                ))
            }
        }
    }
}

/// Renders the section that explains the privacy statement. It is empty without differential privacy.
pub fn guarantees(s: &Summary) -> Markup {
    if s.epsilon.is_none() {
        return Markup::default();
    }
    let unit = privacy_unit(s);
    let hidden_fact = if unit == "agency" {
        "whether it contributed its model update or zeros, with the same noise"
    } else {
        "whether or not its data were in an agency's table"
    };
    let columns = [
        Text("adversary"),
        Number("noise shares unknown to the adversary"),
        Number("epsilon"),
        Text("interpretation"),
    ];
    let rows: Vec<Vec<Markup>> = s
        .epsilon_against
        .iter()
        .map(|line| {
            let (epsilon, meaning) = match line.epsilon {
                Some(epsilon) => (format!("{epsilon:.2}"), describe_odds(epsilon)),
                None => ("none stated".to_owned(), "no guarantee".to_owned()),
            };
            let adversary = line.adversary.description();
            let adversary = match line.adversary {
                Adversary::Colluders => html! { b { (adversary) } },
                _ => html! { (adversary) },
            };
            vec![
                adversary,
                html! { (line.honest_shares) },
                html! { (epsilon) },
                html! { (meaning) },
            ]
        })
        .collect();
    html! {
        section id="privacy-statement" {
            h2 { "Who is protected against whom" }
            p {
                (format!(
                    "The guarantee is about one {unit}: {hidden_fact}. An adversary who \
                     sees everything that this job released, and knows all other data, learns little about that \
                     {unit}: the odds of the two cases change by a bounded factor, except with probability {:e}. The \
                     factor depends on the adversary, because a colluding agency knows its own share of the noise.",
                    s.delta
                ))
            }
            @if unit == "agency" {
                p {
                    "An agency's participation is public. Changing one record replaces one contribution with another, \
                     which counts as two units, so a record has the larger epsilon that group privacy gives for two \
                     agencies."
                }
            }
            (table("Epsilon by adversary", &columns, &rows))
            h3 { "Mechanism" }
            ul {
                @if s.sampling_rate < 1.0 {
                    li {
                        "In each training round every " (unit) " is sampled with probability " (s.sampling_rate)
                        ", independently and in secret."
                    }
                }
                li { "Each " (unit) "'s contribution is clipped to norm " (s.clip_norm) ", which limits its influence." }
                li {
                    "Every agency adds its own share of discrete Gaussian noise before its vector is masked; the \
                     noise multiplier of a training round, counting only the noise on which the guarantee relies, is " @if let Some(z) = s.noise_multiplier { (format!("{z:.3}")) } "."
                }
                li { "The aggregator only ever sees sums over at least " (s.min_survivors) " agencies." }
                @if s.rounds > s.training_rounds {
                    li { "The job's rounds other than training rounds also used noisy sums, and are included in its \
                        epsilon." }
                }
            }
            h3 { "What is not covered" }
            ul {
                li { "Choosing hyperparameters on the same records outside this job." }
                li {
                    "What is public by design: column names, categories, bounds, declared record counts, who took part when."
                }
                li { "A person with records at several agencies: each agency's data are protected separately." }
                @if unit == "record" {
                    li { "A person with several records at one agency: each record is protected separately." }
                }
                li { "Other jobs on the same data: the agency's budget ledger adds them up." }
                li {
                    "The comparison on this page: the metrics of the pooled model and of each agency alone were computed from \
                     the raw tables, and are not part of the release."
                }
            }
            p.note {
                "The full statement with every parameter, assumption and component of delta is \
                 privacy-statement.json; epsilon is a proven bound, not an estimate."
            }
        }
    }
}
