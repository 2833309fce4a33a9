//! Explains the verdict on a gate criterion. The text is stored in model cards, so never reword it.

use super::gate::Criterion;
use super::pair::{Pair, Remedy, Verdict};

/// Needing more than this multiple of the records counts as infeasible.
const MAX_FEASIBLE_FACTOR: f64 = 1000.0;

/// Returns the explanation as a sentence without a full stop. `name` maps a group's index to its name; `noise` is the
/// job's noise multiplier.
pub(super) fn explain_verdict(
    criterion: &Criterion<'_>,
    name: &dyn Fn(usize) -> String,
    noise: f64,
) -> String {
    let verdict = criterion.verdict();
    let certain = "whatever noise and the choice of records have done";
    match (&criterion.worst, verdict) {
        (Some(pair), Verdict::Fail) => {
            format!("{} and {} are too far apart, {certain}", name(pair.low), name(pair.high))
        }
        (Some(_), Verdict::Pass) => format!("no two groups are too far apart, {certain}"),
        (worst, _) => {
            let too_few = criterion.small_groups.iter().map(|(group, too_few)| {
                let (name, records) = (name(*group), too_few.records.max(0.0).floor());
                format!("{name} (about {records:.0}, {:.0} are needed)", too_few.needed.ceil())
            });
            let too_few: Vec<String> = too_few.collect();
            // The records to which the metric applies.
            let kind = match criterion.spec.metric.label() {
                Some(true) => "positive ",
                Some(false) => "negative ",
                None => "",
            };
            let too_few = (!too_few.is_empty())
                .then(|| format!("too few {kind}records of {}", too_few.join(", ")));
            let inconclusive = worst.filter(|pair| pair.verdict == Verdict::Inconclusive);
            let inconclusive = inconclusive.map(|pair| explain_inconclusive(&pair, name, noise));
            let reasons: Vec<String> = too_few.into_iter().chain(inconclusive).collect();
            reasons.join("; ")
        }
    }
}

fn explain_inconclusive(pair: &Pair, name: &dyn Fn(usize) -> String, noise: f64) -> String {
    let (low, high) = (name(pair.low), name(pair.high));
    let Remedy { records, noise: reduced_noise } = pair.remedy();
    if !records.is_finite() || records > MAX_FEASIBLE_FACTOR {
        return format!(
            "{low} and {high} are just as far apart as they may be: no number of records decides that"
        );
    }
    // Round in the direction that makes the verdict conclusive.
    let records = (records * 10.0).ceil() / 10.0;
    let reduced_noise = reduced_noise
        .map(|reduced_noise| (reduced_noise * noise * 10.0).floor() / 10.0)
        .filter(|reduced_noise| *reduced_noise > 0.0);
    let alternative =
        reduced_noise.map(|reduced_noise| format!(", or a noise multiplier of {reduced_noise:.1}"));
    format!(
        "if the figures stay, {records:.1} times as many held-out records would decide about {low} and {high}{}",
        alternative.unwrap_or_default()
    )
}
