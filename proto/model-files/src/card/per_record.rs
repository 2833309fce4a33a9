//! The metrics of a language model whose evaluation counts each text or person once, and their comparison with the
//! pretrained base.

use serde::{Deserialize, Serialize};
use tributary_job::Job;
use tributary_job::evaluation::{Interval, LOSS_CAP, PairedIntervals, ScoreSums, z_score};
use tributary_render::{Section, Table};

use super::metrics::{Figure, figure, format_with_margin, nats_to_bits, perplexity};

/// The names of the metrics that are also measured for the base.
pub(super) const BITS_PER_TOKEN: &str = "bits_per_token";
const EXACT_MATCH: &str = "exact_match";

/// A mean loss above this share of the cap suggests that the losses of many texts were clipped.
const NEAR_CAP: f64 = 0.75;

/// One metric of the pretrained base, measured on the same records as the model.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BaseFigure {
    /// The name of the model's [`Figure`].
    pub name: String,
    /// The value of the base without any adapters, with its 95 % interval.
    pub base: Interval,
    /// The model's value minus the base's, with its 95 % interval.
    pub difference: Interval,
}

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
    };
    let PairedIntervals { base, difference, .. } = sums.exact_match(z_score(1));
    let matches =
        has_answers(job).then(|| BaseFigure { name: EXACT_MATCH.into(), base, difference });
    [loss].into_iter().chain(matches).filter(|_| job.scores_base()).collect()
}

/// Returns the card's section that compares the model with its base; `None` if the base was not scored.
pub(super) fn base_section(figures: &[Figure], base: &[BaseFigure]) -> Option<Section> {
    let loss = base.iter().find(|figure| figure.name == BITS_PER_TOKEN)?.difference;
    let verdict = if loss.high < 0.0 {
        "Tuning lowered the loss."
    } else if loss.low > 0.0 {
        "Tuning raised the loss: the base is better on these records."
    } else {
        "The evaluation does not show that tuning changed the loss."
    };
    let row = |base: &BaseFigure| {
        let model = figures.iter().find(|figure| figure.name == base.name)?.interval;
        let [base_value, model, difference] =
            [base.base, model, base.difference].map(|interval| format_with_margin(&interval));
        Some([base.name.clone(), base_value, model, difference])
    };
    let title = "Comparison with the base model";
    let table = Table::new_numeric(title, ["metric", "base model", "this model", "difference"]);
    let intro = format!(
        "{verdict} The pretrained model without any adapters was evaluated on the same records. Margins are those of \
         95 % intervals."
    );
    let of_base = base.iter().find(|figure| figure.name == BITS_PER_TOKEN)?.base;
    let intro = match cap_warning("the base", of_base) {
        Some(warning) => format!("{intro} Note that {warning}."),
        None => intro,
    };
    Some(Section::new(title).paragraph(intro).table(table.rows(base.iter().filter_map(row))))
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
