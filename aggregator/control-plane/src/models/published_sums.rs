//! The published sums of a job's evaluation and fairness rounds, and the partial model state that they determine.

use tributary_job::account::RowAccount;
use tributary_job::calibration::MeanCheck;
use tributary_job::evaluation::Keep;
use tributary_job::model::history::{BestEvaluation, Evaluations};
use tributary_job::source::{SignedSource, Withheld};
use tributary_job::{Job, ModelState, Normalisation, Operation, Plan};
use tributary_model_files::card::Tasks;
use tributary_store::{Store, StoreError};

/// Builds the state after `completed` rounds, without parameters. A model card needs only the state's round count,
/// evaluations and fairness sums. `sums` are those of the evaluation rounds and `fairness_round_sums` those of the fairness
/// rounds, each with its round number.
pub fn state_without_parameters(
    plan: &Plan,
    completed: u32,
    sums: &[(u32, Vec<u8>)],
    fairness_round_sums: &[(u32, Vec<u8>)],
) -> ModelState {
    let evaluations = plan.rules.map(|rules| {
        let sums = decode_sums(plan, sums);
        let best = rules.evaluate(&sums).best.filter(|_| rules.keep == Keep::Best);
        let best =
            best.map(|best| BestEvaluation { evaluation: best as u32, parameters: Vec::new() });
        Evaluations { sums, best }
    });
    ModelState {
        completed,
        parameters: Vec::new(),
        momentum: Vec::new(),
        second_moment: None,
        control: None,
        normalisation: Normalisation::identity(0),
        clip_factor: None,
        evaluations,
        kept_sums: plan.gate.as_ref().map(|_| decode_sums(plan, fairness_round_sums)),
        row_counts: None,
        centring_sums: None,
        recounts: None,
        label_watches: None,
        compared: std::sync::Arc::default(),
    }
}

/// Decodes published sums, given as round number and bit-packed modular integers, into the signed fixed-point values
/// that the model state stores.
pub fn decode_sums(plan: &Plan, sums: &[(u32, Vec<u8>)]) -> Vec<Vec<i64>> {
    let decode = |(round, sum): &(u32, Vec<u8>)| {
        let operation = plan.operation(*round)?;
        Some(operation.from_lanes(&operation.unpack(sum)?))
    };
    sums.iter().filter_map(decode).collect()
}

/// Adds what a job's row account and its warnings need to a state without parameters: the counts of the statistics
/// round and of training rounds, and the parameters of a forest that weights persons, which hold its clip.
///
/// # Errors
/// From the store.
pub async fn load_row_counts(
    store: &Store,
    job: &str,
    plan: &Plan,
    state: &mut ModelState,
) -> Result<(), StoreError> {
    let mut needs_state = plan.main().recount.is_some();
    if let Some(operation) = plan.operation(0).filter(|first| first.row_counts.is_some()) {
        let lanes = store.sum(job, 0).await?.and_then(|sum| operation.unpack(&sum));
        state.row_counts =
            lanes.and_then(|lanes| plan.row_counts_in(&operation.from_lanes(&lanes)));
        // If a restore has lost the first round's sum, only the certified state has the counts.
        needs_state |= state.row_counts.is_none()
            || (plan.grows_trees() && plan.person_scale(state).is_some());
    }
    if needs_state {
        let certified =
            store.state(job).await?.and_then(|found| plan.read_state(&found.bytes).ok());
        if let Some(certified) = certified {
            state.row_counts = state.row_counts.take().or(certified.row_counts);
            (state.recounts, state.label_watches) = (certified.recounts, certified.label_watches);
            if plan.grows_trees() {
                state.parameters = certified.parameters;
            }
        }
    }
    Ok(())
}

/// What a training job says about its rows.
#[derive(Debug, Default)]
pub struct CountedRows {
    /// The row account, once the agencies have counted their rows.
    pub account: Option<RowAccount>,
    /// The warnings about rows that were left out, changed or weighted down.
    pub warnings: Vec<String>,
}

/// Loads a training job's row account and its warnings.
///
/// # Errors
/// From the store.
pub async fn counted_rows(store: &Store, id: &str, job: &Job) -> Result<CountedRows, StoreError> {
    let mut state = state_without_parameters(job.plan(), 1, &[], &[]);
    load_row_counts(store, id, job.plan(), &mut state).await?;
    let (plan, spec) = (job.plan(), job.spec());
    let (account, mut warnings) = (
        plan.row_account(spec, &state),
        plan.row_warnings(spec, &state, tributary_job::DeclaredCounts::RoundedUp),
    );
    if state.recounts.is_some() {
        let sums = evaluation_sums(store, id, plan).await?;
        warnings.extend(
            job.evaluation_count_warning(
                &state,
                sums.iter().map(|(round, sum)| (*round, &sum[..])),
            ),
        );
    }
    Ok(CountedRows { account, warnings })
}

/// Loads the figures on each task of a job with several targets. `sources` are the job's source statements.
///
/// # Errors
/// From the store.
pub async fn tasks(
    store: &Store,
    id: &str,
    job: &Job,
    sources: &[SignedSource],
) -> Result<Option<Tasks>, StoreError> {
    let sums = evaluation_sums(store, id, job.plan()).await?;
    let completed = sums.last().map_or(1, |(round, _)| round + 1);
    let mut state = state_without_parameters(job.plan(), completed, &sums, &[]);
    load_row_counts(store, id, job.plan(), &mut state).await?;
    let sums = sums.iter().map(|(round, sum)| (*round, &sum[..]));
    Ok(Tasks::new(job, &state, &Withheld::reportable_sums(job, sources, sums)))
}

/// Returns the warning that a job's model does not predict means, or that this was not measured.
///
/// # Errors
/// From the store.
pub async fn mean_warning(
    store: &Store,
    id: &str,
    job: &Job,
) -> Result<Option<String>, StoreError> {
    let state = regression_state(store, id, job).await?;
    let check = job.plan().mean_check(job.spec(), state.as_ref());
    Ok(check.filter(|check| *check != MeanCheck::Passed).map(|check| check.describe(job.spec())))
}

/// Loads the certified state of a job with a numeric or count label; `None` for other jobs. Only this state has the label's
/// scale and the histograms of the tail rounds.
///
/// # Errors
/// From the store.
pub async fn regression_state(
    store: &Store,
    id: &str,
    job: &Job,
) -> Result<Option<ModelState>, StoreError> {
    if !job.spec().data.label.is_number() {
        return Ok(None);
    }
    Ok(store.state(id).await?.and_then(|state| job.plan().read_state(&state.bytes).ok()))
}

/// Published sums of a job's evaluation rounds so far.
///
/// # Errors
/// From the store.
pub async fn evaluation_sums(
    store: &Store,
    job: &str,
    plan: &Plan,
) -> Result<Vec<(u32, Vec<u8>)>, StoreError> {
    load_sums(store, job, plan, Operation::is_evaluation).await
}

/// Loads the published sums of a job's fairness rounds so far.
///
/// # Errors
/// From the store.
pub async fn fairness_sums(
    store: &Store,
    job: &str,
    plan: &Plan,
) -> Result<Vec<(u32, Vec<u8>)>, StoreError> {
    load_sums(store, job, plan, Operation::compares_groups).await
}

/// Loads the published sums of a job's rounds whose operation satisfies `is_selected`.
///
/// # Errors
/// From the store.
pub async fn load_sums(
    store: &Store,
    job: &str,
    plan: &Plan,
    is_selected: fn(Operation) -> bool,
) -> Result<Vec<(u32, Vec<u8>)>, StoreError> {
    let is_selected =
        |round: &u32| plan.operation(*round).is_some_and(|o| is_selected(o.operation));
    let mut sums = Vec::new();
    // Only the state has the sums of the jobs whose plan this job completes.
    if (0..plan.first_round).any(|round| is_selected(&round))
        && let Some(Ok(state)) = store.state(job).await?.map(|found| plan.read_state(&found.bytes))
    {
        let inherited = plan.sums_in_state(&state, 0..plan.first_round);
        sums.extend(inherited.into_iter().filter(|(round, _)| is_selected(round)));
    }
    for round in store.summed_rounds(job).await?.into_iter().filter(is_selected) {
        // The place of a lost round's sum may hold a state.
        let is_sum = |sum: &Vec<u8>| plan.operation(round).and_then(|o| o.unpack(sum)).is_some();
        sums.extend(store.sum(job, round).await?.filter(is_sum).map(|sum| (round, sum)));
    }
    Ok(sums)
}
