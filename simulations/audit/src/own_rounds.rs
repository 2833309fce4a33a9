//! Sensitivity checks of a job's own rounds: statistics, training, recalibration, evaluation and fairness.
//!
//! The job runs on a small synthetic table without noise. Before its rounds, extreme records or persons are planted first,
//! last and among their copies, and the shift of the agency's vector is compared with the planned sensitivity.
//! Every record is sampled, so that none is missed. If the job has a key, all records get new values before each examined
//! round, and no unit may move both a training round and a round on held-out records. This module must not depend on what a round computes.

use std::collections::BTreeMap;

use tributary_data::Dataset;
use tributary_dp::{Part, Unit};
use tributary_engine::engine::audit;
use tributary_federation::error::SimulationError;
use tributary_federation::trainers::{self, TrainerKind};
use tributary_job::calibration::Statistic;
use tributary_job::manifest::{MANIFEST_VERSION, Manifest, RosterEntry};
use tributary_job::spec::{LabelSpec, ModelSpec, PrivacyMode};
use tributary_job::{Job, JobSpec, Measurement, ModelState, OperationPlan, WrittenJob, family};

use super::mechanism::Seed;
use super::records::{Record, norm, read_records};
use super::report::{Check, Report, Verdict};
use super::setting::{Subject, audit_rng};

/// Number of records or persons in the table without planted ones.
const TABLE_UNITS: u64 = 48;

/// Number of planted records or persons, enough for some to be held out.
const PLANTED_UNITS: u64 = 32;

/// The same two numbers for a job with a pretrained model, in which each record is costly.
const UNITS_WITH_BASE: (u64, u64) = (6, 6);

/// Maximum number of training rounds of a language model. All its training rounds compute the same function.
const MAX_LANGUAGE_ROUNDS: u32 = 25;

/// The same limit for a pretrained language model, whose first round gives half of its adapters no gradient.
const MAX_TUNING_ROUNDS: u32 = 2;

/// Maximum number of rows of most planted persons.
const MAX_PERSON_ROWS: u32 = 6;

/// Number of rows of every eighth planted person in a job without a limit. Training rounds sample such a person's rows.
const LARGE_PERSON_ROWS: u32 = 300;

/// The largest factor by which centred trees widen their clip.
const WIDEST_GRADIENT_SCALE: f32 = 32.0;

/// The random stream of these checks. The audit's other checks use other numbers.
const STREAM: u32 = 900;

/// Minimum fraction of the sensitivity that a planted unit must reach in the built-in calibration rounds. A smaller shift
/// means that planting failed.
const MIN_CALIBRATION_SHIFT: f64 = 0.5;

/// Fraction of the sensitivity above which a planted privacy unit (a row or a person) counts as included in a release.
/// The fraction is the L2 shift that the unit causes in the agency's vector, divided by the sensitivity. Shifts from
/// rounding alone, under the same seed, are below the threshold.
pub(crate) const DETECTION_THRESHOLD: f64 = 0.05;

/// The prefix of the names of calibration rounds.
const CALIBRATION: &str = "calibration";

/// The name of the check that counts the parts, training and held-out, that one unit with a key moves.
const PARTS: &str = "parts";

/// The largest shift, as a fraction of the sensitivity, by the name of the kind of round.
pub type Shifts = BTreeMap<String, f64>;

/// Audits every kind of round of a job, and adds the checks to the report as `rounds.NAME`.
///
/// # Errors
/// If the audit cannot run. A failed check is recorded in the report and is not an error.
pub fn add_own_rounds(report: &mut Report, subject: &Subject) -> Result<(), SimulationError> {
    add_checks(report, measure_rounds(subject.job().clone(), subject, report.seed)?, None);
    Ok(())
}

/// Returns the largest shifts in the rounds of a job, with the record counts, trainer and files of `subject`.
///
/// # Errors
/// If the job cannot run.
pub fn measure_rounds(
    spec: JobSpec,
    subject: &Subject,
    seed: u64,
) -> Result<Shifts, SimulationError> {
    let mut shifts = Shifts::new();
    measure(spec, subject, seed, &mut shifts)?;
    Ok(shifts)
}

/// Audits the calibration rounds of variants of a job, with each kind of label and privacy unit, and all rounds of trees
/// that balance exposures.
///
/// # Errors
/// As [`add_own_rounds`].
pub fn add_calibration(report: &mut Report, subject: &Subject) -> Result<(), SimulationError> {
    let mut shifts = Shifts::new();
    for variant in variants(subject.job()) {
        measure(variant, subject, report.seed, &mut shifts)?;
    }
    shifts.retain(|name, _| name.starts_with(CALIBRATION));
    add_checks(report, shifts, Some(MIN_CALIBRATION_SHIFT));
    let mut rates =
        WrittenJob::from_toml(include_str!("rates.toml")).map_err(SimulationError::settings)?;
    rates.agencies.clone_from(&subject.job().agencies);
    let mut shifts = Shifts::new();
    measure(rates.resolve(subject.declared()), subject, report.seed, &mut shifts)?;
    let shifts = shifts.into_iter().map(|(name, shift)| (format!("rates.{name}"), shift));
    add_checks(report, shifts.collect(), None);
    Ok(())
}

fn variants(job: &JobSpec) -> Vec<JobSpec> {
    let labels = [
        LabelSpec::binary("y", "1", "0"),
        LabelSpec::classes("y", ["a", "b", "c"]),
        LabelSpec::number("y", -5.0, 500.0),
        LabelSpec::count("y", 50.0),
        LabelSpec::time_to_event("y", "1", "0", "days"),
    ];
    let mut variants = Vec::new();
    for label in labels {
        let mut variant = job.clone();
        if label.duration.is_some() {
            variant.model = ModelSpec::Cox(family::Cox { intervals: vec![0.5, 2.0] });
        }
        if label.is_number() {
            variant.training.rounds = variant.training.rounds.max(14);
        }
        variant.training.tail_rounds = label.is_number().then_some(1);
        (variant.data.label, variant.training.calibration_rounds) = (label, 6);
        variants.push(variant.clone());
        (variant.privacy.mode, variant.data.person_column) =
            (PrivacyMode::Person, Some("who".into()));
        variants.push(variant);
    }
    variants
}

pub(super) fn add_checks(report: &mut Report, shifts: Shifts, at_least: Option<f64>) {
    for (name, shift) in shifts {
        let description = if name == PARTS {
            "sides of the held-out split that one record or person affects while its values change"
        } else {
            "largest L2 shift caused by one record or person, divided by the sensitivity"
        };
        let check =
            Check::within(format!("rounds.{name}"), shift, at_least, Some(1.0), description);
        report.passed &= check.verdict != Verdict::Fail;
        report.checks.push(check);
    }
}

/// Runs a job with the record counts and the trainer of `subject`, and raises `shifts` to those in its rounds.
fn measure(
    mut spec: JobSpec,
    subject: &Subject,
    seed: u64,
    shifts: &mut Shifts,
) -> Result<(), SimulationError> {
    let (privacy, noise_multiplier) =
        (&mut spec.privacy, subject.release().parameters.noise_multiplier);
    (privacy.epsilon, privacy.noise_multiplier, privacy.sampling_rate) =
        (None, Some(noise_multiplier), 1.0);
    // The clip norm must stay fixed, because each round is compared with the planned sensitivity.
    privacy.adaptive_clip = None;
    if spec.data.is_language_model() {
        let limit =
            if spec.model.tunes_language_model() { MAX_TUNING_ROUNDS } else { MAX_LANGUAGE_ROUNDS };
        spec.training.rounds = spec.training.rounds.min(limit);
    }
    // A large share lets both parts receive planted units.
    if let Some(evaluation) = spec.evaluation.as_mut().filter(|_| spec.data.text.is_some()) {
        evaluation.holdout = 0.5;
    }
    spec.from_job = None;
    let job = job_with_roster(spec, subject.declared())?;
    let (mut table, mut neighbours) = tables(job.spec(), subject, seed)?;
    let has_key =
        job.spec().data.key_column.is_some() && job.spec().charges_parts_separately(job.version());
    let mut moved_parts: Vec<Vec<Part>> = vec![Vec::new(); neighbours.len()];
    let (plan, agencies) = (job.plan(), subject.declared().len());
    let mut node = Node::new(&job, subject, seed)?;
    let mut state = job.initial_state();
    while let Some(planned) = plan.next(&state) {
        // Of the many ordinary training rounds, those whose number is a power of two are examined.
        let name = round_name(&job, planned, &state);
        if name != plan.main().operation.name()
            || state.completed.is_power_of_two()
            || state.completed == 0
        {
            if has_key {
                (table, neighbours) =
                    tables(job.spec(), subject, seed.wrapping_add(state.completed.into()))?;
            }
            let part = planned.operation.part();
            let sensitivity = planned.release().map_or(0.0, |release| release.sensitivity);
            // All vectors of a round have the same seed, so their noise cancels in the difference if it is not rounded.
            let unrounded =
                OperationPlan { mechanism: planned.mechanism.unrounded(), ..planned.clone() };
            let widened = with_widest_clip(&job, &state).filter(|_| state.completed == 4);
            let largest = shifts.entry(name).or_default();
            for state in std::iter::once(&state).chain(&widened) {
                let before = node.vector(&unrounded, &table, state)?;
                for (neighbour, parts) in neighbours.iter().zip(&mut moved_parts) {
                    let after = node.vector(&unrounded, neighbour, state)?;
                    let shift: Vec<f64> =
                        after.iter().zip(&before).map(|(a, b)| (a - b) as f64).collect();
                    let shift = norm(&shift) / sensitivity;
                    *largest = largest.max(shift);
                    if shift > DETECTION_THRESHOLD && !part.is_all() && !parts.contains(&part) {
                        parts.push(part);
                    }
                }
            }
        }
        // A plan without noise does not group windows by text, which a private job's row account needs.
        let counts_texts = planned.row_counts.is_some() && table.texts().is_some();
        let advancing = if counts_texts { planned.clone() } else { planned.without_noise() };
        let own = node.vector(&advancing, &table, &state)?;
        let mut sum: Vec<i64> = own.iter().map(|value| value * agencies as i64).collect();
        planned.round_to_steps(&mut sum);
        state = job.apply(&state, &sum, agencies).map_err(SimulationError::settings)?;
    }
    if has_key {
        let parts = moved_parts.iter().map(Vec::len).max().unwrap_or(0);
        shifts.insert(PARTS.to_owned(), parts as f64);
    }
    Ok(())
}

/// Returns the state of centred trees after they have widened their clip as far as possible, which only persons with many
/// rows or a long tail would cause; `None` for other models.
fn with_widest_clip(job: &Job, state: &ModelState) -> Option<ModelState> {
    let tuning =
        job.plan().full_layout().tensors().iter().find(|tensor| tensor.name == "tuning")?;
    let mut widened = state.clone();
    *widened.parameters.get_mut(tuning.offset)? = WIDEST_GRADIENT_SCALE;
    Some(widened)
}

/// Makes a job of the newest manifest version, whose agencies have placeholder keys.
pub(super) fn job_with_roster(spec: JobSpec, declared: &[u64]) -> Result<Job, SimulationError> {
    let entry = |(at, (agency, declared)): (usize, (&String, &u64))| RosterEntry {
        agency: agency.clone(),
        signing_key: format!("{:064x}", at + 1),
        declared_records: *declared,
    };
    let job = Job::new(Manifest {
        version: MANIFEST_VERSION,
        roster: spec.agencies.iter().zip(declared).enumerate().map(entry).collect(),
        spec,
        aggregator_key: format!("{:064x}", 0),
        nonce: "00".to_owned(),
        start: None,
    });
    job.map_err(SimulationError::settings)
}

/// Returns a table and its neighbours, each of which has one more record, or one more person with equal records. If the
/// privacy unit is the agency, the only neighbour is an empty table.
fn tables(
    spec: &JobSpec,
    subject: &Subject,
    seed: u64,
) -> Result<(Dataset, Vec<Dataset>), SimulationError> {
    let (data, mut rng) = (&spec.data, audit_rng(seed, STREAM));
    let read = |records: &[Record]| read_records(data, records, &subject.assets);
    let is_costly = data.text.is_some() && subject.assets.folder().is_some();
    let (units, planted) = if is_costly { UNITS_WITH_BASE } else { (TABLE_UNITS, PLANTED_UNITS) };
    let mut draw = |person| Record::extreme(data, &mut rng).with_person(person);
    let table: Vec<Record> = (0..units).map(&mut draw).collect();
    if spec.unit() == Unit::Silo {
        return Ok((read(&table)?, vec![read(&[])?]));
    }
    let rows = match data.person_column {
        Some(_) => data.max_records_per_person.unwrap_or(MAX_PERSON_ROWS).min(MAX_PERSON_ROWS),
        None => 1,
    };
    let has_large_persons =
        data.person_column.is_some() && data.person_limit().is_none() && data.text.is_none();
    let neighbours = (0..).zip(units..units + planted).map(|(index, person): (usize, u64)| {
        let rows = if has_large_persons && person % 8 == 0 { LARGE_PERSON_ROWS } else { rows };
        let (at, record) = match index % 3 {
            0 => (0, draw(person)),
            1 => (table.len(), draw(person)),
            _ => (index, table[index].clone().with_person(person)),
        };
        read(&[&table[..at], &vec![record; rows as usize], &table[at..]].concat())
    });
    Ok((read(&table)?, neighbours.collect::<Result<_, _>>()?))
}

fn round_name(job: &Job, planned: &OperationPlan, state: &ModelState) -> String {
    let round = job.plan().schedule.training_rounds_in(state.completed);
    let measurement = job.plan().measurement(round, state);
    match measurement.filter(|_| planned.operation.is_training()) {
        None => planned.operation.name().to_owned(),
        Some(Measurement::Embeddings(_)) => "centring".to_owned(),
        Some(Measurement::Scores(scores)) => match scores.statistic {
            Statistic::Totals => format!("{CALIBRATION}-totals"),
            Statistic::Slope => format!("{CALIBRATION}-slope"),
            Statistic::Tails => format!("{CALIBRATION}-tails"),
            Statistic::Residuals => format!("{CALIBRATION}-residuals"),
        },
    }
}

/// The first agency of a job.
pub(super) struct Node<'a> {
    pub(super) job: &'a Job,
    pub(super) trainer: Box<dyn tributary_training::Trainer>,
    pub(super) seed: u64,
}

impl<'a> Node<'a> {
    fn new(job: &'a Job, subject: &Subject, seed: u64) -> Result<Self, SimulationError> {
        // The audit's default trainer suits the probe model, but runs few text models.
        let is_unsuited =
            job.spec().data.text.is_some() && subject.trainer() == TrainerKind::Reference;
        let kind = if is_unsuited { TrainerKind::Auto } else { subject.trainer() };
        let trainer =
            trainers::make_as_node(kind, (&job.spec().model, &job.spec().data), &subject.assets)?;
        Ok(Self { job, trainer, seed })
    }

    pub(super) fn vector(
        &mut self,
        planned: &OperationPlan,
        data: &Dataset,
        state: &ModelState,
    ) -> Result<Vec<i64>, SimulationError> {
        let noise = planned.release().map(|release| release.sampler()).transpose();
        let noise = noise.map_err(SimulationError::settings)?;
        let round = u64::from(state.completed);
        let key = Seed { audit: self.seed, stream: STREAM, neighbour: 0, round, node: 0 }.key();
        let trainer = self.trainer.as_mut();
        let lanes = audit::vector_for_agency(
            (self.job, 0),
            planned,
            data,
            trainer,
            state,
            noise.as_ref(),
            key,
        );
        Ok(planned.from_lanes(&lanes.map_err(|error| SimulationError::Trainer(error.to_string()))?))
    }
}
