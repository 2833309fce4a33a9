//! The metrics of a language model whose evaluation counts each text or person once, and their comparison with the
//! second model, which is called the base here.

use tributary_job::Job;
use tributary_job::evaluation::{Interval, LOSS_CAP, PairedIntervals, ScoreSums, z_score};

use super::figure::{Figure, figure};
use super::metrics::{nats_to_bits, perplexity};
use super::second_model::BaseFigure;

/// The names of the metrics that are also measured for the base.
pub(super) const BITS_PER_TOKEN: &str = "bits_per_token";
const EXACT_MATCH: &str = "exact_match";

/// A mean loss above this share of the cap suggests that the losses of many texts were clipped.
const NEAR_CAP: f64 = 0.75;

/// Returns the plural of what a job's evaluation counts; `None` unless it counts each text or person once.
pub(super) fn counted_units(job: &Job) -> Option<&'static str> {
    let spec = job.spec();
    spec.evaluation.filter(|evaluation| evaluation.is_per_record())?;
    Some(if spec.privacy.mode == tributary_job::spec::PrivacyMode::Silo {
        "agencies"
    } else if spec.data.person_column.is_some() {
        "persons"
    } else {
        "texts"
    })
}

/// Returns the model's metrics. `evaluations` is the number for which the simultaneous intervals hold.
pub(super) fn figures(job: &Job, sums: &ScoreSums, evaluations: u32) -> Vec<Figure> {
    let (single, all) = (z_score(1), z_score(evaluations));
    let binomial = "binomial variance, plus the noise variance";
    let losses = (sums.loss(single).model, sums.loss(all).model);
    let accuracy = sums.metrics(single).accuracy.zip(sums.metrics(all).accuracy);
    let matches = (sums.exact_match(single).model, sums.exact_match(all).model);
    let figures = [
        accuracy.map(|accuracy| {
            figure("accuracy", "mean share of a text's tokens", binomial, accuracy)
        }),
        Some(figure(
            BITS_PER_TOKEN,
            "mean of the texts' bits per token, each clipped at 11.5",
            "measured variance between texts, plus the noise variance",
            (nats_to_bits(&losses.0), nats_to_bits(&losses.1)),
        )),
        Some(figure(
            "perplexity",
            "effective number of equally likely tokens",
            "transformed from the interval of bits per token",
            (perplexity(&losses.0), perplexity(&losses.1)),
        )),
        has_answers(job).then(|| {
            figure(
                EXACT_MATCH,
                "share of answers that greedy decoding reproduces",
                binomial,
                matches,
            )
        }),
    ];
    figures.into_iter().flatten().collect()
}

/// Returns the metrics of the base; empty if the job does not score it.
pub(super) fn base_figures(job: &Job, sums: &ScoreSums) -> Vec<BaseFigure> {
    let PairedIntervals { base, difference, .. } = sums.loss(z_score(1));
    let loss = BaseFigure {
        name: BITS_PER_TOKEN.into(),
        base: nats_to_bits(&base),
        difference: nats_to_bits(&difference),
        cautious_difference: None,
    };
    let PairedIntervals { base, difference, .. } = sums.exact_match(z_score(1));
    let matches = has_answers(job).then(|| BaseFigure {
        name: EXACT_MATCH.into(),
        base,
        difference,
        cautious_difference: None,
    });
    [loss].into_iter().chain(matches).filter(|_| job.scores_base()).collect()
}

/// Returns a warning if a model's bits per token are near the value at which each text's loss is clipped.
pub(super) fn cap_warning(model: &str, bits: Interval) -> Option<String> {
    let cap = LOSS_CAP / std::f64::consts::LN_2;
    (bits.value > NEAR_CAP * cap).then(|| {
        format!(
            "the loss of {model} is near the {cap:.1} bits per token at which each text's loss is clipped, so it may be \
             much larger, and so may a gain over it"
        )
    })
}

/// Whether the job's records have answers that a model can reproduce, unlike windows of plain text.
fn has_answers(job: &Job) -> bool {
    !job.spec().data.has_documents()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_loss_near_the_cap_is_warned_of() {
        let warning = |value| cap_warning("it", Interval { value, low: value, high: value });
        assert!(warning(11.5).unwrap().contains("11.5 bits") && warning(8.0).is_none());
    }
}
