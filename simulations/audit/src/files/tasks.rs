//! The releases (noisy sums) whose sensitivity is audited by planting extra rows in a file: queries, row accounts,
//! evaluations, persons' calibration and fairness rounds.
//!
//! Each release's plan is derived from an SQL query or a job, exactly as in a real federation.

use std::path::Path;

use tributary_data::Assets;
use tributary_data::records::{Records, Source};
use tributary_dp::{DiscreteGaussian, Part, Release};
use tributary_engine::engine::audit;
use tributary_federation::error::SimulationError;
use tributary_job::query::{Person, QuerySpec};
use tributary_job::{Job, JobSpec, ModelState, Operation, OperationPlan, Plan};
use tributary_sql::{Kind as Column, Options, ParsedQuery, Schema};
use tributary_training::BuiltInTrainer;

use super::super::mechanism::Seed;
use super::super::own_rounds::job_with_roster;
use super::{FIRST_RNG_STREAM, OUTGROWN};

/// Agencies that have the table.
const AGENCIES: [&str; 5] = ["a", "b", "c", "d", "e"];

/// Records that each agency declares.
const DECLARED: u64 = 240;

/// The sizes that agencies declare for the query on an outgrown table. Sixteen agencies share the range of a sum, which gives each a cap of
/// about 125 rows.
const OUTGROWN_DECLARED: [u64; 16] = [5; 16];

/// Maximum rows per person in queries.
const MAX_ROWS_PER_PERSON: u32 = 3;

/// The audited queries: name, SQL, and whether the privacy unit is the person.
const QUERIES: [(&str, &str, bool); 6] = [
    ("count", "SELECT ward, COUNT(*) FROM visits GROUP BY ward", false),
    ("mean", "SELECT AVG(x) FROM visits", false),
    ("median", "SELECT MEDIAN(x) FROM visits", false),
    ("persons", "SELECT COUNT(DISTINCT who) FROM visits", true),
    ("person-count", "SELECT ward, COUNT(*) FROM visits GROUP BY ward", true),
    ("person-mean", "SELECT AVG(x) FROM visits", true),
];

/// A job with evaluation, a fairness comparison by sex, and attribution. Its hidden layer makes the update vector long
/// enough for the statistics of calibration.
const JOB: &str = r#"
name = "planted"
description = "A small job for the privacy audit."
agencies = ["a", "b", "c", "d", "e"]
dataset = "visits"

[data]
label = { column = "y", positive = "1", negative = "0" }
groups = [{ column = "sex", values = ["f", "m"] }]
features = [{ kind = "numeric", column = "x", min = 0.0, max = 10.0 }]

[model]
family = "mlp"
hidden = [8]

[training]
rounds = 10
learning_rate = 2.0

[privacy]
mode = "record"
noise_multiplier = 4.0
delta = 1e-6
clip_norm = 1.0
sampling_rate = 0.5

[secure_aggregation]
min_survivors = 4
max_attempts = 1

[evaluation]
holdout = 0.5
bins = 4

[fairness]
noise_multiplier = 1.5
gate = [{ metric = "selection_rate", by = "sex", difference = 0.5 }]
attribution = true
"#;

/// A release to audit.
pub struct Task {
    /// Name in the report.
    pub name: String,
    /// Whether the privacy unit is the person rather than the row.
    pub protects_persons: bool,
    /// The plan of the release.
    pub operation: OperationPlan,
    /// The computation to run.
    pub work: ReleaseInputs,
    /// The sampler of an agency's noise share.
    pub(super) noise: DiscreteGaussian,
    release: Release,
}

/// The inputs of a release other than the table.
pub enum ReleaseInputs {
    /// The sums of a query.
    Query(Box<QuerySpec>),
    /// A round of a job.
    Round {
        /// The job.
        job: Box<Job>,
        /// The job's model state before the round.
        state: Box<ModelState>,
    },
}

impl Task {
    fn new(
        name: String,
        protects_persons: bool,
        operation: OperationPlan,
        work: ReleaseInputs,
    ) -> Result<Self, SimulationError> {
        let release = operation.release().cloned();
        let release =
            release.ok_or_else(|| SimulationError::settings("the release has no noise"))?;
        let noise = release.sampler().map_err(SimulationError::settings)?;
        Ok(Self { name, protects_persons, operation, work, noise, release })
    }

    /// Returns the parameters of the privacy mechanism, as planned in `operation`.
    #[must_use]
    pub fn release(&self) -> &Release {
        &self.release
    }

    /// Returns 0 if the release covers held-out units, 1 for training units, and `None` for all units.
    pub(super) fn part(&self) -> Option<usize> {
        match self.operation.operation.part() {
            Part::All => None,
            Part::HeldOut => Some(0),
            Part::Trained => Some(1),
        }
    }
}

/// Returns all tasks for the table in `file`.
///
/// # Errors
/// If no plan can be derived, or the table cannot be read.
pub(super) fn all(file: &Path, mapping: &str) -> Result<Vec<Task>, SimulationError> {
    let mut tasks = Vec::new();
    for (name, sql, protects_persons) in QUERIES {
        tasks.push(query_task(name, sql, protects_persons, &[DECLARED; AGENCIES.len()])?);
    }
    let untidy = "SELECT COUNT(*) FROM visits WHERE ward <> 'skin' OR x > 3";
    tasks.push(query_task(OUTGROWN, untidy, false, &OUTGROWN_DECLARED)?);
    for protects_persons in [false, true] {
        let name = |_: &Job, _: &ModelState, kind: Operation| {
            (kind.is_evaluation() || kind.compares_groups()).then(|| kind.name())
        };
        add_round_tasks(file, mapping, JOB, protects_persons, name, &mut tasks)?;
    }
    let (counting, _) = JOB.split_once("[fairness]").unwrap_or_default();
    let counting = counting
        .replace(r#"groups = [{ column = "sex", values = ["f", "m"] }]"#, "row_account = true");
    // Without a feature to standardise, the first round only counts rows, so the counts have the whole sensitivity.
    let counting_alone = counting.replace("max = 10.0", "max = 10.0, scaling = \"unit\"");
    for protects_persons in [false, true] {
        let first =
            |name| move |_: &Job, state: &ModelState, _| (state.completed == 0).then_some(name);
        add_round_tasks(
            file,
            mapping,
            &counting,
            protects_persons,
            first("statistics"),
            &mut tasks,
        )?;
        add_round_tasks(
            file,
            mapping,
            &counting_alone,
            protects_persons,
            first("row-account"),
            &mut tasks,
        )?;
    }
    // The rounds in which a person's rows are weighted by the measured number of rows per person.
    let weighted = counting
        .replace("rounds = 10", "rounds = 10\ncalibration_rounds = 2")
        .replace("sampling_rate = 0.5", "sampling_rate = 1.0");
    let name = |job: &Job, state: &ModelState, kind: Operation| {
        let round = job.plan().schedule.training_rounds_in(state.completed);
        let counts_labels = kind.is_training() && round == job.spec().training.fitting_rounds();
        counts_labels
            .then_some("weighted-calibration")
            .or(kind.is_evaluation().then_some("weighted-evaluation"))
    };
    add_round_tasks(file, mapping, &weighted, true, name, &mut tasks)?;
    Ok(tasks)
}

fn query_task(
    name: &str,
    sql: &str,
    protects_persons: bool,
    declared: &[u64],
) -> Result<Task, SimulationError> {
    // The table's values of `x` are 2, 8 and 5 (the schema's bounds and their midpoint), which convert to integers
    // exactly at any quantisation scale, so that nothing is rounded.
    let texts = |values: &[&str]| {
        let values = values.iter().map(|value| (*value).to_owned()).collect();
        Column::texts(Some(values))
    };
    let schema = Schema::new([
        ("x".to_owned(), Column::Number { min: 2.0, max: 8.0, values: None }),
        ("ward".to_owned(), texts(&["heart", "lung", "skin"])),
        ("who".to_owned(), Column::texts(None)),
    ]);
    let person =
        protects_persons.then(|| Person { column: "who".to_owned(), records: MAX_ROWS_PER_PERSON });
    let options = Options { noise_multiplier: 4.0, person, ..Options::default() };
    let compiled = ParsedQuery::parse(sql).and_then(|query| query.compile(&schema, &options));
    let query = compiled.map_err(SimulationError::settings)?;
    let agencies: Vec<String> = (0..declared.len()).map(|at| format!("agency{at}")).collect();
    let spec = JobSpec::from_query(query.clone(), "visits", &agencies, 1e-6);
    let spec = spec.map_err(SimulationError::settings)?;
    let plan = Plan::expected(&spec, declared, false).map_err(SimulationError::settings)?;
    Task::new(
        name.to_owned(),
        protects_persons,
        plan.main().clone(),
        ReleaseInputs::Query(Box::new(query)),
    )
}

/// Runs a job without noise, and adds to `tasks` each round for which `name_of` returns a name.
fn add_round_tasks(
    file: &Path,
    mapping: &str,
    job: &str,
    protects_persons: bool,
    name_of: impl Fn(&Job, &ModelState, Operation) -> Option<&'static str>,
    tasks: &mut Vec<Task>,
) -> Result<(), SimulationError> {
    let text = if protects_persons {
        job.replace("mode = \"record\"", "mode = \"person\"")
            .replace("[data]\n", "[data]\nperson_column = \"who\"\n")
    } else {
        job.to_owned()
    };
    let spec = JobSpec::from_toml(&text).map_err(SimulationError::settings)?;
    let job = job_with_roster(spec, &[DECLARED; AGENCIES.len()])?;
    let spec = job.spec();
    let mapping = Some(mapping).filter(|mapping| !mapping.is_empty());
    let records = Records::new(file.to_owned(), Source::default(), mapping);
    let records = records.map_err(SimulationError::Data)?.last_versions()?;
    let (data, _) = records.load(&spec.data, &Assets::none())?;
    let mut trainer = BuiltInTrainer::new(&spec.model, spec.data.input_width(), 1);
    let mut state = job.initial_state();
    while let Some(planned) = job.plan().next(&state) {
        if let Some(name) = name_of(&job, &state, planned.operation) {
            let name_prefix = if protects_persons { "person-" } else { "" };
            let work =
                ReleaseInputs::Round { job: Box::new(job.clone()), state: Box::new(state.clone()) };
            let name = format!("{name_prefix}{name}");
            tasks.push(Task::new(name, protects_persons, planned.clone(), work)?);
        }
        let noiseless_plan = planned.without_noise();
        let mut sum = vec![0; planned.vector_len as usize];
        for agency_index in 0..AGENCIES.len() {
            let round = u64::from(state.completed);
            let seed = Seed {
                audit: 0,
                stream: FIRST_RNG_STREAM,
                neighbour: 1,
                round,
                node: agency_index as u32,
            };
            let job_and_agency = (&job, agency_index);
            let contribution = audit::vector_for_agency(
                job_and_agency,
                &noiseless_plan,
                &data,
                &mut trainer,
                &state,
                None,
                seed.key(),
            );
            let contribution = noiseless_plan.from_lanes(
                &contribution.map_err(|error| SimulationError::Trainer(error.to_string()))?,
            );
            sum.iter_mut().zip(contribution).for_each(|(sum, value)| *sum += value);
        }
        planned.round_to_steps(&mut sum);
        state = job.apply(&state, &sum, AGENCIES.len()).map_err(SimulationError::settings)?;
    }
    Ok(())
}
