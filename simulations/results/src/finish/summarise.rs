//! Builds the summary of a run from its verified replay and its evaluations. This module does no I/O.

use std::collections::BTreeMap;
use std::f64::consts::LN_2;

use tributary_evidence::charges::{Charges, epsilon_by_round};
use tributary_evidence::replay::Replay;
use tributary_federation::error::SimulationError;
use tributary_federation::python;
use tributary_job::evaluation::{Calibration, Keep, Quality};
use tributary_job::spec::{DataSpec, LabelValues};
use tributary_model_assessment::baselines::{BaselineResult, Baselines, RankedBaselines};
use tributary_model_files::card::Fairness;
use tributary_scenario_loader::scenario::Scenario;
use tributary_training::{Evaluation, trainers};

use super::remarks::{default_training, remarks, trains_at_least_as_much};
use super::{FinishTask, accuracy, auc, explained_fraction, require_defined, tree_comparison};
use crate::statement;
use crate::summary::{
    AgainstAdversary, CurvePoint, MetricByModel, Models, RecordHead, RegressionMetrics,
    ReleasedModelChoice, RoundMillis, Summary,
};

/// Builds the summary of a verified run. The caller adds the `finish` and `total` timings, the backdoor success rate,
/// the feature effects, the canaries and the tree comparison.
pub(super) fn summarise(
    task: &FinishTask<'_>,
    replayed: &Replay,
    curve: &[CurvePoint],
    (final_evaluation, calibration): (&Evaluation, Option<Calibration>),
    baselines: &Baselines,
) -> Result<Summary, SimulationError> {
    let Replay { job, job_log, .. } = replayed;
    let (spec, plan) = (job.spec(), job.plan());
    let refuse = |e: tributary_dp::DpError| SimulationError::evidence("privacy", e);
    let statement = statement::build(replayed)?;
    let charges = Charges::from_log(job_log, plan);
    let claims = statement.claims.as_ref();
    let adversary_claims = claims.map(|c| &c.adversaries[..]).unwrap_or_default();
    let entries = || job_log.rounds.iter().map(|r| &r.entry);
    let data = &spec.data;
    let best = |ranked: &RankedBaselines| {
        ranked.first().and_then(|best| best.evaluations.first()).copied()
    };
    let silos = baselines.silos.iter();
    let silos: Vec<_> =
        silos.filter_map(|(name, ranked)| Some((name.clone(), best(ranked)?))).collect();
    let pooled = best(&baselines.pooled);
    let best_baselines = (pooled, &silos[..]);
    let (pooled_test_auc, silo_test_auc) = metric_for_baselines(best_baselines, |e| auc(data, e))?;
    let (pooled_test_accuracy, silo_test_accuracy) =
        metric_for_baselines(best_baselines, |e| accuracy(spec, e))?;
    let finite_loss = |e: &Evaluation| Ok(e.log_loss.filter(|loss| loss.is_finite()));
    let (pooled_test_log_loss, silo_test_log_loss) =
        metric_for_baselines(best_baselines, finite_loss)?;
    let single_agency_models = baselines.silos.iter();
    let single_agency_models = single_agency_models
        .filter_map(|(name, ranked)| Some((name.clone(), baseline_metrics(ranked)?)));
    let millis = entries().map(|r| r.millis as f64).collect();
    let defaults = default_training(job);
    let mut summary = Summary {
        job: spec.name.clone(),
        description: spec.description.clone(),
        job_hash: job.hash().to_string(),
        agencies: spec.agencies.clone(),
        declared_records: job
            .manifest()
            .roster
            .iter()
            .map(|r| (r.agency.clone(), r.declared_records))
            .collect(),
        rounds: job_log.rounds.len() as u32,
        training_rounds: training_rounds(replayed).count() as u32,
        default_training: defaults
            .as_ref()
            .is_some_and(|default_spec| trains_at_least_as_much(&spec.training, default_spec)),
        attempts: charges.total(),
        survivors: entries().map(|r| r.survivors.clone()).collect(),
        dropped: job_log.dropouts(),
        min_survivors: plan.thresholds.u_min,
        colluders: plan.thresholds.corrupt,
        times_to_event: spec.data.label.duration.is_some(),
        test_auc: auc(data, final_evaluation)?,
        test_accuracy: accuracy(spec, final_evaluation)?,
        test_log_loss: require_defined("log-loss", final_evaluation.log_loss)?,
        test_records: final_evaluation.records as u64,
        learning_curve: curve.to_vec(),
        held_out: held_out_quality(replayed),
        evaluations: replayed.evaluation_points(),
        released: released_model_choice(replayed),
        fairness: Fairness::from_state(job, &replayed.state),
        effects: None,
        pooled_test_auc,
        silo_test_auc,
        pooled_test_accuracy,
        silo_test_accuracy,
        pooled_test_log_loss,
        silo_test_log_loss,
        trees: None,
        pooled_models: baseline_metrics(&baselines.pooled),
        silo_models: single_agency_models.collect(),
        backdoor_success: None,
        canaries: Vec::new(),
        // Bits are nats divided by ln 2.
        bits_per_token: data
            .is_language_model()
            .then(|| losses(final_evaluation, best_baselines, LN_2))
            .transpose()?,
        metrics: final_evaluation.own_metrics_by_name(&spec.model),
        targets: Vec::new(),
        own_loss: spec
            .model
            .has_own_loss()
            .then(|| losses(final_evaluation, best_baselines, 1.0))
            .transpose()?,
        squared_error: (data.targets_are_features() && !spec.model.has_own_loss())
            .then(|| losses(final_evaluation, best_baselines, 1.0))
            .transpose()?,
        amounts: data
            .label
            .is_number()
            .then(|| regression_metrics(data, final_evaluation, best_baselines))
            .transpose()?,
        mode: spec.privacy.mode.name().into(),
        protects_persons: spec.unit() == tributary_dp::Unit::Person,
        epsilon: claims.map(|c| c.epsilon),
        delta: spec.privacy.delta,
        model_privacy: statement.model.clone(),
        planned_epsilon: plan
            .epsilon()
            .map_err(|e| SimulationError::evidence("plan", e))?
            .map(|e| e.epsilon),
        epsilon_against: adversary_claims
            .iter()
            .map(|a| AgainstAdversary {
                adversary: a.adversary,
                honest_shares: a.honest_shares,
                epsilon: a.guarantee.as_ref().map(|g| g.epsilon.epsilon),
            })
            .collect(),
        epsilon_by_round: epsilon_by_round(job_log, plan).map_err(refuse)?,
        noise_multiplier: plan.main().release().map(|release| release.parameters.noise_multiplier),
        sampling_rate: spec.privacy.sampling_rate,
        clip_norm: spec.privacy.clip_norm * replayed.state.clip_factor(),
        parameters: plan.full_layout().total() as u64,
        personal: plan.personal_names(),
        tables: task.scenario.and_then(Scenario::table_format),
        scenario: task.scenario.map(Scenario::describe).unwrap_or_default(),
        bytes_up_per_parameter: bytes_up_per_parameter(replayed),
        round_millis: RoundMillis::from_durations(task.round_millis.clone().unwrap_or(millis)),
        strategy: spec.training.strategy.clone(),
        module_in_python: python::describe(spec),
        needs_python: spec.refusal_at_nodes().is_some(),
        agency_scores: BTreeMap::new(),
        stopped_by_callback: job.manifest().is_simulated() && plan.next(&replayed.state).is_some(),
        trainer: trainers::trainer_name(&spec.model).into(),
        seconds: task.timings.clone(),
        record_head: RecordHead { length: job_log.head.length, hash: job_log.head.hash.clone() },
        simulated: job.manifest().is_simulated(),
        not_covered: job.spec().data.bounds_from.warning().map(str::to_owned),
        remarks: Vec::new(),
        warnings: Vec::new(),
        table_warnings: Vec::new(),
        row_account: plan.row_account(spec, &replayed.state),
        sites: None,
        start: None,
        gains: BTreeMap::new(),
        classification: None,
        calibration,
        software_version: env!("CARGO_PKG_VERSION").into(),
    };
    summary.scenario.extend(summary.describe_strategy().map(|text| format!("strategy: {text}")));
    summary.scenario.extend(summary.module_in_python.clone().map(|text| format!("module: {text}")));
    Ok(Summary { remarks: remarks(replayed, &summary, defaults.as_ref()), ..summary })
}

/// Returns the primary metric of each baseline in `ranked`, and the name of the best one.
fn baseline_metrics(ranked: &RankedBaselines) -> Option<Models> {
    let quality = |model: &BaselineResult| {
        Some((model.name.to_owned(), tree_comparison::primary_metric(model.evaluations.first()?)?))
    };
    let best = ranked.first()?.name.to_owned();
    Some(Models { best, tried: ranked.iter().filter_map(quality).collect() })
}

/// Returns the released model's metrics on the agencies' held-out records.
fn held_out_quality(replayed: &Replay) -> Option<Quality> {
    let chosen = replayed.job.plan().model_selection(&replayed.state).evaluation?;
    let (round, sum) = replayed.sums().nth(chosen as usize)?;
    let entries = replayed.job_log.rounds.iter().map(|r| &r.entry);
    let survivors =
        entries.filter(|entry| entry.round == round).map(|e| e.survivors.len()).next()?;
    replayed.job.quality(sum, survivors)
}

/// How the released parameters were chosen; absent unless the job evaluates during training.
fn released_model_choice(replayed: &Replay) -> Option<ReleasedModelChoice> {
    let rules = replayed.job.plan().rules?;
    let choice = replayed.job.plan().model_selection(&replayed.state);
    Some(ReleasedModelChoice {
        trained: choice.trained,
        evaluation: choice.evaluation,
        metric: rules.metric_name().into(),
        best: rules.keep == Keep::Best,
        stopped_early: choice.stopped,
    })
}

/// The best baselines: the pooled one and each agency's.
type BestBaselines<'a> = (Option<Evaluation>, &'a [(String, Evaluation)]);

/// Returns the error metrics of all models, for a numeric or count label.
fn regression_metrics(
    data: &DataSpec,
    final_evaluation: &Evaluation,
    best_baselines: BestBaselines<'_>,
) -> Result<RegressionMetrics, SimulationError> {
    let error = |e: &Evaluation| require_defined("error", e.errors.map(|errors| errors.absolute));
    Ok(RegressionMetrics {
        counts: matches!(data.label.values, LabelValues::Count { .. }),
        explained: metric_for_all(final_evaluation, best_baselines, explained_fraction)?,
        loss: losses(final_evaluation, best_baselines, 1.0)?,
        absolute_error: metric_for_all(final_evaluation, best_baselines, error)?,
    })
}

/// Returns the losses of all models, divided by `divisor`.
fn losses(
    final_evaluation: &Evaluation,
    best_baselines: BestBaselines<'_>,
    divisor: f64,
) -> Result<MetricByModel, SimulationError> {
    metric_for_all(final_evaluation, best_baselines, |e| {
        Ok(require_defined("loss", e.log_loss)? / divisor)
    })
}

/// Computes a metric for the federated model, the best pooled baseline and each agency's best baseline.
fn metric_for_all(
    final_evaluation: &Evaluation,
    best_baselines: BestBaselines<'_>,
    metric: impl Fn(&Evaluation) -> Result<f64, SimulationError>,
) -> Result<MetricByModel, SimulationError> {
    let (pooled, silos) = metric_for_baselines(best_baselines, |e| metric(e).map(Some))?;
    Ok(MetricByModel { federated: metric(final_evaluation)?, pooled, silos })
}

/// Computes a metric for the pooled and single-agency baselines, where it is defined.
fn metric_for_baselines(
    (pooled, silos): BestBaselines<'_>,
    metric: impl Fn(&Evaluation) -> Result<Option<f64>, SimulationError>,
) -> Result<(Option<f64>, BTreeMap<String, f64>), SimulationError> {
    let mut by_agency = BTreeMap::new();
    for (name, evaluation) in silos {
        by_agency.extend(metric(evaluation)?.map(|figure| (name.clone(), figure)));
    }
    Ok((pooled.as_ref().map_or(Ok(None), metric)?, by_agency))
}

/// Returns the survivor count of each training round, and the bytes that all agencies together uploaded in that round.
fn training_rounds(replayed: &Replay) -> impl Iterator<Item = (usize, u64)> {
    let plan = replayed.job.plan();
    let rounds = replayed.job_log.rounds.iter().map(|r| &r.entry);
    let trains = |round| plan.operation(round).is_some_and(|o| o.operation.is_training());
    rounds.filter(move |r| trains(r.round)).map(|r| (r.survivors.len(), r.bytes_up))
}

fn bytes_up_per_parameter(replayed: &Replay) -> f64 {
    let parameter_count = replayed.job.plan().layout.total() as f64;
    let per_round =
        training_rounds(replayed).map(|(n, bytes)| bytes as f64 / (n as f64 * parameter_count));
    let values: Vec<f64> = per_round.collect();
    if values.is_empty() { 0.0 } else { values.iter().sum::<f64>() / values.len() as f64 }
}
