//! A model card's metrics with their confidence intervals, units and methods, taken from the evaluation of the released
//! parameters.

use super::calibration::has_constant_baseline;
use super::figure::{Figure, figure};
use super::second_model::{self, BaseFigure, SecondModel};
use super::{per_record, regression};
use serde::{Deserialize, Serialize};
use tributary_job::evaluation::{
    Interval, Keep, Metric, OWN_LOSS, ScoreSums, SelectionRules, optimism, z_score,
};
use tributary_job::spec::PrivacyMode;
use tributary_job::{EvaluationPoint, ModelSelection};
use tributary_job::{Job, LabelScale, ModelState, Normalisation};

use crate::stored;

/// [`SQUARED_ERROR`](tributary_job::evaluation::SQUARED_ERROR) as the name of a metric.
const MEAN_SQUARED_ERROR: &str = "mean_squared_error";

/// How the interval of a mean of bounded values is computed.
const BOUNDED_METHOD: &str = "maximum variance of a value within its bounds with this mean (Bhatia and Davis 2000), plus the noise \
    variance; conservative";

/// All metric names under which a loss can appear.
pub(super) const LOSSES: [&str; 5] =
    [OWN_LOSS, "log_loss", "bits_per_token", MEAN_SQUARED_ERROR, regression::MEAN_DEVIANCE];

/// A model's metrics on the agencies' held-out records.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Quality {
    /// Number of training rounds that produced the measured parameters.
    pub measured_after: u32,
    /// Whether the measured parameters are the released ones. If not, the job ended between two evaluations.
    pub of_released: bool,
    /// Noisy count of held-out records. For a language model, the count of what `counted` names, or else the token count
    /// divided by the context length.
    pub records: f64,
    /// For a language model whose evaluation counts each once: `texts`, `persons` or `agencies`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub counted: Option<String>,
    /// The largest agency's share of the declared records, in whole percent. Present from manifest version 16 on, for a
    /// language model whose metrics give larger agencies more weight.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub largest_agency_percent: Option<u8>,
    /// Standard deviation of the noise in each count, in units of records.
    pub noise: f64,
    /// Number of evaluations that the job planned, including any that did not run.
    pub readings: u32,
    /// The metrics.
    pub figures: Vec<Figure>,
    /// The comparison with a second model, if the evaluation scored one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub base: Vec<BaseFigure>,
    /// That model, unless it is a tuned language model's pretrained base.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub second_model: Option<SecondModel>,
    /// Upper bound on the expected selection bias, as the metric's name and an amount in its unit. Absent if no
    /// evaluation influenced the selection.
    pub optimism: Option<(String, f64)>,
}

/// Returns the metrics of the released parameters, or those of the latest evaluation if no evaluation measured the
/// released parameters.
pub(super) fn quality(
    (job, state): (&Job, &ModelState),
    choice: &ModelSelection,
    evaluations: &[EvaluationPoint],
    sums: &[(u32, &[u8])],
) -> Option<Quality> {
    let chosen = choice.evaluation.and_then(|e| evaluations.get(e as usize));
    let point = chosen.or(evaluations.last())?;
    let sum = sums.iter().find(|(round, _)| *round == point.round).map(|(_, sum)| *sum);
    let scores = sum.and_then(|sum| job.score_sums(sum));
    let figures = figures_of(job, &state.normalisation, point, sum, choice.planned_evaluations)?;
    let optimism =
        job.plan().rules.filter(|rules| influences_selection(rules, choice)).and_then(|rules| {
            let selection_metric = match rules.metric {
                Metric::LogLoss => {
                    figures.iter().find(|figure| LOSSES.contains(&figure.name.as_str()))
                }
                metric => figures.iter().find(|figure| figure.name == metric.name()),
            };
            let Figure { name, interval, .. } = selection_metric?;
            // The margin is 1.96 standard deviations.
            Some((name.clone(), optimism(interval.margin() / 1.96, choice.planned_evaluations)))
        });
    let source = job.evaluation_source()?;
    Some(Quality {
        measured_after: point.trained,
        of_released: chosen.is_some(),
        records: point.measured?.records,
        counted: per_record::counted_units(job).map(str::to_owned),
        largest_agency_percent: largest_agency_percent(job),
        noise: match scores {
            Some(_) => ScoreSums::count_noise(source.sigma),
            None => source.sigma * job.plan().rows_per_count(state),
        },
        readings: choice.planned_evaluations,
        base: match (scores, sum) {
            (Some(scores), _) => per_record::base_figures(job, &scores),
            (None, Some(sum)) => {
                second_model::paired_figures((job, state), &figures, (point.round, sum))
            }
            (None, None) => Vec::new(),
        },
        second_model: SecondModel::from_job(job),
        figures,
        optimism,
    })
}

/// Returns the metrics that one of `evaluations` evaluations has measured on a model with this normalisation.
pub(super) fn figures_of(
    job: &Job,
    normalisation: &Normalisation,
    point: &EvaluationPoint,
    sum: Option<&[u8]>,
    evaluations: u32,
) -> Option<Vec<Figure>> {
    let (pointwise, simultaneous) = (point.measured?, point.among_all?);
    let wording = job.wording();
    let data = &job.spec().data;
    let (is_language_model, targets_are_features) =
        (data.is_language_model(), data.targets_are_features());
    let losses = (pointwise.log_loss, simultaneous.log_loss);
    let scale = LabelScale::from_data(data, normalisation);
    let regression_figures =
        regression::figures((job.spec(), normalisation), (&pointwise, &simultaneous), wording);
    let loss = if is_language_model {
        figure(
            "bits_per_token",
            wording
                .pick("bits per token; each window's mean is clipped at 11.5", stored::BITS_UNIT),
            wording.pick(
                "maximum variance of a window's loss with this mean (Bhatia and Davis 2000), \
                 treating each window as one observation, plus the noise variance; conservative",
                stored::BITS_METHOD,
            ),
            (nats_to_bits(&losses.0), nats_to_bits(&losses.1)),
        )
    } else if targets_are_features {
        figure(
            MEAN_SQUARED_ERROR,
            wording.pick(
                "squared units of the scaled targets; each record's mean is clipped at 8",
                stored::SCALED_ERROR_UNIT,
            ),
            wording.pick(
                "maximum variance of an error between 0 and 8 with this mean (Bhatia and Davis \
                 2000), plus the noise variance; conservative",
                stored::SCALED_ERROR_METHOD,
            ),
            losses,
        )
    } else {
        figure(
            "log_loss",
            wording.pick("nats per record; each loss is clipped at 8", stored::LOG_LOSS_UNIT),
            wording.pick(
                "maximum variance of a loss between 0 and 8 with this mean (Bhatia and Davis \
                 2000), plus the noise variance; conservative",
                stored::LOG_LOSS_METHOD,
            ),
            losses,
        )
    };
    let perplexity = is_language_model.then(|| {
        let method = wording
            .pick("transformed from the interval of bits per token", stored::PERPLEXITY_METHOD);
        let intervals = (perplexity(&losses.0), perplexity(&losses.1));
        figure(
            "perplexity",
            wording.pick("effective number of equally likely tokens", stored::PERPLEXITY_UNIT),
            method,
            intervals,
        )
    });
    let unit = if is_language_model { "share of tokens" } else { "share of records" };
    let accuracy = pointwise.accuracy.zip(simultaneous.accuracy).map(|intervals| {
        let method = wording.pick(
            "adjusted binomial interval (Agresti and Coull 1998), plus the noise variance",
            stored::ACCURACY_METHOD,
        );
        figure("accuracy", unit, method, intervals)
    });
    let auc = pointwise.auc.zip(simultaneous.auc).map(|intervals| {
        if data.label.duration.is_some() {
            let method = "Harrell's C on grouped times and risks, with sampling error and noise by the delta method";
            return figure("concordance", "probability", method, intervals);
        }
        let method = wording.pick(
            "Hanley and McNeil 1982 on binned scores, with noise propagated by the delta method",
            stored::AUC_METHOD,
        );
        figure("auc", "probability", method, intervals)
    });
    let calibration =
        pointwise.calibration_error.zip(simultaneous.calibration_error).map(|intervals| {
            let method = wording.pick(
                "bound on noise and sampling error (triangle inequality); a lower limit of 0 \
                 means that the measured error may be noise alone",
                stored::CALIBRATION_METHOD,
            );
            figure("calibration_error", "probability", method, intervals)
        });
    let scores = sum.and_then(|sum| job.score_sums(sum));
    let figures: Vec<Figure> = match (&scores, &scale) {
        (Some(scores), _) => per_record::figures(job, scores, evaluations),
        (None, Some(_)) => regression_figures,
        (None, None) if pointwise.averages_tasks => task_figures(auc, accuracy, loss),
        (None, None) => {
            sum.and_then(|sum| network_figures(job, sum, losses)).unwrap_or_else(|| {
                [accuracy, Some(loss), perplexity, auc, calibration].into_iter().flatten().collect()
            })
        }
    };
    Some(figures)
}

/// Describes the metrics of a model with several targets as the means that they are.
fn task_figures(auc: Option<Figure>, accuracy: Option<Figure>, loss: Figure) -> Vec<Figure> {
    let method = "mean of the tasks' intervals, in which only the noise averages out; conservative";
    let mean = |figure: Option<Figure>, unit: &str| {
        Some(Figure { unit: unit.to_owned(), method: method.to_owned(), ..figure? })
    };
    let unit = "nats per label, averaged within each record; each loss is clipped at 8".to_owned();
    let figures = [
        mean(auc, "mean over the measured yes-or-no tasks"),
        mean(accuracy, "mean over the measured tasks with classes"),
        Some(Figure { unit, ..loss }),
    ];
    figures.into_iter().flatten().collect()
}

/// See [`Quality::largest_agency_percent`].
pub(super) fn largest_agency_percent(job: &Job) -> Option<u8> {
    let spec = job.spec();
    let is_pooled = spec.data.is_language_model() && spec.privacy.mode != PrivacyMode::Silo;
    let largest = job.manifest().roster.iter().map(|entry| entry.declared_records).max()?;
    let percent = 100.0 * largest as f64 / job.declared_records().max(1) as f64;
    (is_pooled && job.version().states_largest_share()).then_some(percent.round() as u8)
}

/// Returns the loss of a custom network without a label, that of a constant prediction, and the network's own metrics;
/// `None` for other jobs. `losses` has the model's pointwise and simultaneous intervals.
fn network_figures(job: &Job, sum: &[u8], losses: (Interval, Interval)) -> Option<Vec<Figure>> {
    let (min, max) = job.network_scoring()?.loss_bounds();
    let (name, unit) = if job.spec().model.has_own_loss() {
        (OWN_LOSS, "the network's own loss")
    } else {
        (MEAN_SQUARED_ERROR, "squared units of the scaled targets")
    };
    let unit = format!("{unit}; each record's value is clipped to between {min} and {max}");
    let mut figures = vec![figure(name, &unit, BOUNDED_METHOD, losses)];
    let results = |readings| job.network_results(sum, z_score(readings));
    if let Some((pointwise, simultaneous)) =
        results(1).zip(results(job.plan().schedule.evaluations))
    {
        if has_constant_baseline(job.spec()) {
            let constants = (pointwise.constant, simultaneous.constant);
            figures.push(figure(
                &format!("{name}_of_a_constant"),
                &unit,
                BOUNDED_METHOD,
                constants,
            ));
        }
        for ((name, one), (_, all)) in pointwise.metrics.into_iter().zip(simultaneous.metrics) {
            figures.push(figure(
                &name,
                "the network's own metric, as a mean over records",
                BOUNDED_METHOD,
                (one, all),
            ));
        }
    }
    Some(figures)
}

/// Converts nats to bits.
pub(super) fn nats_to_bits(nats: &Interval) -> Interval {
    let bits = |nats: f64| nats / std::f64::consts::LN_2;
    Interval { value: bits(nats.value), low: bits(nats.low), high: bits(nats.high) }
}

/// Converts nats per token to perplexity.
pub(super) fn perplexity(nats: &Interval) -> Interval {
    Interval { value: nats.value.exp(), low: nats.low.exp(), high: nats.high.exp() }
}

/// Whether the job plans several evaluations and uses them to select the best model or to stop early.
fn influences_selection(rules: &SelectionRules, choice: &ModelSelection) -> bool {
    choice.planned_evaluations > 1 && (rules.keep == Keep::Best || rules.patience.is_some())
}

/// Formats an estimate with its margin of error, which is the distance to the farther end of its interval.
pub(super) fn format_with_margin(interval: &Interval) -> String {
    format!("{:.4} ± {:.4}", interval.value, interval.margin())
}
