//! Scores each agency's own test rows, and warns if the shared model serves some agencies badly.

use tributary_data::Dataset;
use tributary_diagnostics::baselines::Baselines;
use tributary_diagnostics::personal;
use tributary_evidence::replay::Replay;
use tributary_federation::error::{SimulationError, join_truncated};
use tributary_federation::tables::partition::{Partition, PartitionRule};
use tributary_federation::trainers;
use tributary_job::spec::DataSpec;
use tributary_scenario_loader::scenario::DataSource;
use tributary_training::Evaluation;
use tributary_training::scoring::classes::Decision;

use super::FinishTask;
use super::harm::Reference;
use super::model_evaluator::{ModelEvaluator, to_decisions};
use crate::summary::Summary;
use crate::summary::sites::{Site, Sites};

/// Scores the released model on `own_tests`, each agency's test rows in roster order. Returns `None` if there are none.
/// Also returns a classifier's decisions on each agency's rows.
pub(super) fn measure(
    task: &FinishTask<'_>,
    replayed: &Replay,
    evaluator: &mut ModelEvaluator,
    own_tests: &[Option<Dataset>],
    baselines: &Baselines,
) -> Result<(Option<Sites>, Vec<Vec<Decision>>), SimulationError> {
    let (spec, normalisation) = (replayed.job.spec(), &replayed.state.normalisation);
    let personal_models = personal::load_models(task.run, replayed)?;
    let (mut agencies, mut shared_scores, mut own_scores) = (Vec::new(), Vec::new(), Vec::new());
    let mut decisions = vec![Vec::new(); own_tests.len()];
    for (index, (agency, test)) in spec.agencies.iter().zip(own_tests).enumerate() {
        let shared_parameters =
            personal_models.is_empty().then(|| replayed.state.released_parameters());
        let parameters = shared_parameters.or(personal_models.get(agency).map(Vec::as_slice));
        let (Some(test), Some(parameters)) = (test, parameters) else { continue };
        let model = (parameters, normalisation);
        let shared = trainers::with_all_cores(|| evaluator.measure_on(test, model, &mut |_| {}))?;
        let mut mean = None;
        if test.has_labels() {
            let predictions = trainers::with_all_cores(|| evaluator.predict(test, model))?;
            decisions[index] = to_decisions(&spec.data, test, &predictions);
            let found = tributary_diagnostics::calibration::measure(
                spec,
                (test, normalisation),
                &predictions,
                &shared,
            );
            let means = found.into_iter().flat_map(|calibration| calibration.means);
            mean = means.max_by(|a, b| a.overall.gap().total_cmp(&b.overall.gap()));
        }
        let own = baselines.on_own_test(index);
        let reference = match own {
            Some((alone, parts)) => Reference::from_model(&spec.data, &alone, parts),
            None => Reference::from_guessing(&spec.data, test),
        };
        let mut is_harmed = false;
        if let Some(reference) = reference.filter(|found| found.is_far_above(&spec.data, &shared)) {
            let parts = trainers::with_all_cores(|| evaluator.measure_parts(test, model))?;
            is_harmed = reference.is_surely_above(&spec.data, &parts, spec.agencies.len());
        }
        let alone = own.map(|(alone, _)| alone);
        let mut base_perplexity = None;
        if spec.model.tunes_language_model() && !spec.only_evaluates() {
            // Adapters of zeros leave the base unchanged.
            let zeros = vec![0.0; parameters.len()];
            let base = (zeros.as_slice(), normalisation);
            let scores =
                trainers::with_all_cores(|| evaluator.measure_on(test, base, &mut |_| {}))?;
            base_perplexity = perplexity(&scores);
        }
        agencies.push(Site {
            agency: agency.clone(),
            test_records: test.len() as u64,
            shared: shared.primary_metric(&spec.data),
            alone: alone.and_then(|alone| alone.primary_metric(&spec.data)),
            is_harmed,
            mean,
            base_perplexity,
            shared_perplexity: base_perplexity.and(perplexity(&shared)),
        });
        shared_scores.push(shared);
        own_scores.extend(alone);
    }
    let (shared, alone) = (within(&spec.data, &shared_scores), within(&spec.data, &own_scores));
    Ok(((!agencies.is_empty()).then_some(Sites { shared, alone, agencies }), decisions))
}

/// Returns a language model's perplexity. That of a diverged model stays finite, because JSON has no infinity.
fn perplexity(evaluation: &Evaluation) -> Option<f64> {
    evaluation.log_loss.filter(|loss| !loss.is_nan()).map(|loss| loss.exp().min(f64::MAX))
}

/// Returns the mean of the agencies' metrics, weighted by their records. The share of explained variation is also
/// weighted by the variation, so that an agency whose few labels are nearly equal cannot dominate it.
fn within(data: &DataSpec, scores: &[Evaluation]) -> Option<f64> {
    let weighted = scores.iter().filter_map(|score| {
        let variation = score
            .errors
            .filter(|_| data.label.is_number())
            .map_or(1.0, |errors| errors.constant_loss);
        Some((score.primary_metric(data)?, score.records as f64 * variation))
    });
    let (sum, weight) = weighted
        .fold((0.0, 0.0), |(sum, total), (value, weight)| (sum + value * weight, total + weight));
    Some(sum / weight).filter(|mean: &f64| mean.is_finite())
}

/// Returns a warning if the model is no better than guessing within the agencies, harms some of them, or its mean is off
/// at some of them.
pub(super) fn warning(task: &FinishTask<'_>, summary: &Summary) -> Option<String> {
    let within = summary.sites.as_ref()?.shared.filter(|_| summary.only_tells_sites_apart());
    let no_better = within.map(|within| {
        format!(
            "within the agencies the model is no better than guessing: its {} is {within:.3} there, and {:.3} overall \
             only because it tells the agencies apart",
            summary.metric_name(),
            summary.quality()
        )
    });
    let scores = |site: &&Site| {
        let reference = site
            .alone
            .map_or("worse than guessing".into(), |alone| format!("against {alone:.3} alone"));
        Some(format!(
            "{} ({} {:.3}, {reference})",
            site.agency,
            summary.metric_name(),
            site.shared?
        ))
    };
    let harmed = summary.harmed_sites();
    let harms = (!harmed.is_empty()).then(|| {
        format!("the shared model harms {}", join_truncated(harmed.iter().filter_map(scores), ", "))
    });
    let describe = |site: &&Site| {
        let [predicted, observed] = summary.site_means(site)?;
        Some(format!("{} ({predicted} predicted, {observed} observed)", site.agency))
    };
    // A mean that is off everywhere has its own warning, and another remedy.
    let is_off_overall = summary
        .calibration
        .as_ref()
        .is_some_and(|found| found.means.iter().any(|mean| mean.is_biased));
    let sites = if is_off_overall { Vec::new() } else { summary.miscalibrated_sites() };
    let is_off = (!sites.is_empty()).then(|| {
        format!(
            "the mean prediction is off at {}",
            join_truncated(sites.iter().filter_map(describe), ", ")
        )
    });
    let findings: Vec<String> = no_better.into_iter().chain(harms).chain(is_off).collect();
    (!findings.is_empty()).then(|| findings.join("; ") + &remedy(task))
}

/// Returns how to make the site a feature, or nothing if it is one already or the model reads no table.
fn remedy(task: &FinishTask<'_>) -> String {
    let features = &task.job.data.features;
    match task.scenario.map(|scenario| &scenario.source) {
        _ if features.is_empty() => String::new(),
        Some(DataSource::Partition(Partition { by: PartitionRule::Column { column }, .. })) => {
            if features.iter().any(|feature| feature.name().eq_ignore_ascii_case(column)) {
                return String::new();
            }
            format!(". To let the model tell the agencies apart, make the site a feature: draft the job with --keep {column:?}")
        }
        _ => ". Unless the site is a feature already, add a column with each agency's name, and make it one".to_owned(),
    }
}
