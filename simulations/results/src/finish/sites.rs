//! Scores each agency's own test rows, and warns if the shared model serves some agencies badly.

use std::collections::BTreeMap;

use tributary_data::Dataset;
use tributary_evidence::replay::Replay;
use tributary_federation::error::{SimulationError, join_truncated};
use tributary_federation::rounds::AgencyScores;
use tributary_federation::tables::data::Tables;
use tributary_federation::tables::partition::{Partition, PartitionRule};
use tributary_federation::trainers;
use tributary_job::spec::DataSpec;
use tributary_model_assessment::baselines::Baselines;
use tributary_model_assessment::personal;
use tributary_scenario_loader::scenario::DataSource;
use tributary_training::Evaluation;
use tributary_training::scoring::classes::Decision;
use tributary_training::scoring::gain::Gain;
use tributary_training::scoring::parts::Scores;

use super::FinishTask;
use super::harm::Reference;
use super::model_evaluator::ModelEvaluator;
use super::tasks::on_own_tasks;
use crate::summary::Summary;
use crate::summary::sites::{Site, Sites};

/// What the released model achieves at each agency.
#[derive(Default)]
pub(super) struct SiteResults {
    /// The results on the agencies' own test rows, if there are any.
    pub(super) sites: Option<Sites>,
    /// A classifier's decisions on each agency's rows.
    pub(super) decisions: Vec<Vec<Decision>>,
    /// [`Summary::gains`].
    pub(super) gains: BTreeMap<String, Gain>,
    /// [`Summary::agency_scores`].
    pub(super) scores: AgencyScores,
}

/// Scores the released model on `own_tests`, each agency's test rows in roster order. If there are none, it is compared with
/// the agencies' own models on the common test table.
pub(super) fn measure(
    task: &FinishTask<'_>,
    replayed: &Replay,
    evaluator: &mut ModelEvaluator,
    (tables, own_tests): (&Tables, &[Option<Dataset>]),
    baselines: &Baselines,
) -> Result<SiteResults, SimulationError> {
    let (spec, normalisation) = (replayed.job.spec(), &replayed.state.normalisation);
    let personal_models = personal::load_models(task.run, replayed)?;
    let parameters_of = |agency: &String| {
        let shared = personal_models.is_empty().then(|| replayed.state.released_parameters());
        shared.or(personal_models.get(agency).map(Vec::as_slice))
    };
    let mut results =
        SiteResults { decisions: vec![Vec::new(); own_tests.len()], ..SiteResults::default() };
    let mut add_gain = |agency: &String, shared: &Scores, alone: &Scores| {
        let gain = Gain::in_primary_metric(&spec.data, shared, alone);
        results.gains.extend(gain.map(|gain| (agency.clone(), gain)));
    };
    if own_tests.iter().all(Option::is_none) {
        let mut shared = None;
        for (index, agency) in spec.agencies.iter().enumerate() {
            let Some((alone, parameters)) = baselines.on_test(index).zip(parameters_of(agency))
            else {
                continue;
            };
            let scores = match shared.take().filter(|_| personal_models.is_empty()) {
                Some(scores) => scores,
                None => evaluator.score(&spec.data, &tables.test, (parameters, normalisation))?,
            };
            let own_tasks = |scores: &Scores| on_own_tasks(scores, tables, index);
            add_gain(agency, &own_tasks(shared.insert(scores)), &own_tasks(alone));
        }
        return Ok(results);
    }
    let (mut agencies, mut shared_scores, mut own_scores) = (Vec::new(), Vec::new(), Vec::new());
    for (index, (agency, test)) in spec.agencies.iter().zip(own_tests).enumerate() {
        let (Some(test), Some(parameters)) = (test, parameters_of(agency)) else { continue };
        let model = (parameters, normalisation);
        let scores = on_own_tasks(&evaluator.score(&spec.data, test, model)?, tables, index);
        let shared = scores.whole;
        let mut mean = None;
        if spec.data.has_single_label() {
            let predictions = trainers::with_all_cores(|| evaluator.predict(test, model))?;
            let found = tributary_model_assessment::calibration::measure(
                spec,
                (test, normalisation),
                &predictions,
                &shared,
            );
            let means = found.into_iter().flat_map(|calibration| calibration.means);
            mean = means.max_by(|a, b| a.overall.gap().total_cmp(&b.overall.gap()));
        }
        let own = baselines.on_own_test(index).map(|alone| on_own_tasks(alone, tables, index));
        let own = own.as_ref();
        let reference = match own {
            Some(alone) => Reference::from_model(&spec.data, alone),
            None => Reference::from_guessing(&spec.data, test),
        };
        let is_harmed = reference.is_some_and(|reference| {
            reference.is_far_above(&spec.data, &shared)
                && reference.is_surely_above(&spec.data, &scores.parts, spec.agencies.len())
        });
        own.into_iter().for_each(|alone| add_gain(agency, &scores, alone));
        let alone = own.map(|alone| alone.whole);
        let (mut base_perplexity, mut gain_on_base) = (None, None);
        if spec.model.tunes_language_model() && !spec.only_evaluates() {
            // Adapters of zeros leave the base unchanged.
            let zeros = vec![0.0; parameters.len()];
            let base = evaluator.score(&spec.data, test, (&zeros, normalisation))?;
            (base_perplexity, gain_on_base) =
                (perplexity(&base.whole), Gain::in_loss(&scores, &base));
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
            gain_on_base,
        });
        results.scores.insert(agency.clone(), shared.by_name(spec));
        results.decisions[index] = scores.decisions;
        shared_scores.push(shared);
        own_scores.extend(alone);
    }
    let (shared, alone) = (within(&spec.data, &shared_scores), within(&spec.data, &own_scores));
    results.sites = (!agencies.is_empty()).then_some(Sites { shared, alone, agencies });
    Ok(results)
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
