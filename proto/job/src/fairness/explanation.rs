//! Explains the verdict on a criterion of the fairness gate. The text is stored in model cards, so never reword it.

use super::gate::Criterion;
use super::pair::{Pair, Remedy, Verdict};
use crate::Wording;

/// A conclusive verdict is reported as infeasible if it needs more than this multiple of the held-out records.
const MAX_FEASIBLE_FACTOR: f64 = 1000.0;

/// Returns the explanation as a sentence without a full stop. `name` maps a group's index to its name; `noise` is the
/// fairness round's noise multiplier.
pub(super) fn explain_verdict(
    criterion: &Criterion<'_>,
    name: &dyn Fn(usize) -> String,
    noise: f64,
    wording: Wording,
) -> String {
    let verdict = criterion.verdict();

    match (&criterion.worst, verdict) {
        (Some(pair), Verdict::Fail) => {
            let (low, high) = (name(pair.low), name(pair.high));
            wording.pick(
                format!(
                    "the gap between {low} and {high} exceeds the limit, even allowing for \
                    noise and sampling error"
                ),
                Verdict::legacy_failure(&low, &high),
            )
        }
        (Some(_), Verdict::Pass) => wording
            .pick(
                "every gap between groups is within the limit, even allowing for noise and \
                 sampling error",
                Verdict::LEGACY_PASS,
            )
            .to_owned(),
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
            let inconclusive =
                inconclusive.map(|pair| explain_inconclusive(&pair, name, noise, wording));
            let reasons: Vec<String> = too_few.into_iter().chain(inconclusive).collect();
            reasons.join("; ")
        }
    }
}

fn explain_inconclusive(
    pair: &Pair,
    name: &dyn Fn(usize) -> String,
    noise: f64,
    wording: Wording,
) -> String {
    let (low, high) = (name(pair.low), name(pair.high));
    let Remedy { records: records_factor, noise: noise_factor } = pair.remedy();
    if !records_factor.is_finite() || records_factor > MAX_FEASIBLE_FACTOR {
        return wording.pick(
            format!(
                "the gap between {low} and {high} is so close to the limit that no feasible \
                number of records would give a conclusive verdict"
            ),
            Verdict::legacy_tie(&low, &high),
        );
    }
    // Round up the factor by which the number of records must grow, and round down the noise multiplier, so that the
    // suggested values still give a conclusive verdict.
    let records_factor = (records_factor * 10.0).ceil() / 10.0;
    let reduced_noise = noise_factor
        .map(|noise_factor| (noise_factor * noise * 10.0).floor() / 10.0)
        .filter(|reduced_noise| *reduced_noise > 0.0);
    let alternative = reduced_noise
        .map(|reduced_noise| format!(", or a noise multiplier of {reduced_noise:.1}"))
        .unwrap_or_default();
    wording.pick(
        format!(
            "at the current estimates, a conclusive verdict on {low} and {high} needs \
            {records_factor:.1} times as many held-out records{alternative}"
        ),
        Verdict::legacy_remedy(&low, &high, records_factor, &alternative),
    )
}
