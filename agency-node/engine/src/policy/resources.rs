//! What a job may take of this machine: estimates from public numbers, to refuse a job before anything
//! is loaded. The service manager's limits (`MemoryMax=`, `CPUQuota=`) hold whatever happens.
//!
//! Knows the settings of the trainers, and no table: the answer to a job must not depend on a record.

use std::collections::BTreeSet;

use tributary_job::Job;
use tributary_job::evaluation::Keep;
use tributary_job::family::Memory;
use tributary_job::query::{Column, QuerySpec, Tally};
use tributary_job::spec::{FeatureSpec, JobSpec};
use tributary_training::ReferenceTrainer;
use tributary_training::trainer::KEPT_BYTES;

use super::Policy;

/// Bytes in memory per coordinate of a round's vector, all at once at the worst moment: parameters and
/// momentum of the state and of the next one (16), the clipped sum in f64 (8), the drawn noise (8), the
/// rounded vector (8), the masked one (4), the published sum (4), the encoded state and its copy on the
/// way to disk (16).
const PER_COORDINATE: u64 = 64;

/// Bytes per cell of a table in memory, counted twice for the time in which it is read.
const PER_CELL: u64 = 8;

/// Multiply-adds that a thread does in a second, about.
const MULTIPLY_ADDS: f64 = 4e9;

/// As many take the time in which one number is made by a simple function.
const PER_NUMBER: f64 = 4.0;

/// Seconds that an operation of libtorch takes even for a few numbers, about.
const PER_OPERATION: f64 = 1e-5;

/// What a process takes without a job, libtorch included, bytes.
const BASE: u64 = 256 << 20;

/// Bytes on disk per parameter: parameter and momentum, once in the database, once in its log, once
/// while the log is written back.
const DISK_PER_PARAMETER: u64 = 3 * 8;

/// Bytes in memory per parameter for each further vector of a state ([`further`]): in the state, in the next one,
/// encoded and its copy.
const PER_FURTHER: u64 = 16;

/// On disk three times, as the others.
const DISK_PER_FURTHER: u64 = 3 * 4;

/// With SCAFFOLD, what comes on top: the shared control variate, this agency's, and what the vector
/// under way would make of it.
const DISK_PER_CONTROL: u64 = 3 * 12;

/// The same in memory, and a copy of each on its way to disk; the correction of the steps in f64.
const MEMORY_PER_CONTROL: u64 = 40;

/// Distinct texts of a column that are remembered while a question is counted, with what they are.
const TEXTS: u64 = 4 << 20;

/// What one person takes while a question is counted: an entry of a hash table, which is less than half full after it has
/// grown, beside the smaller table that it grew from.
const PER_PERSON: u64 = 120;

/// The same for each row that may count, in each table of sums, and for each number that the table sums: 8 bytes, and as
/// many again while the list grows.
const PER_KEPT: u64 = 16;

/// Places that are made at most for each row of a person where several count: they double, and those before stay.
const PLACES: u64 = 4;

/// Mebibytes of memory that a job needs at a node which declares so many records, rounded up.
pub fn memory_mib(job: &Job, declared_records: u64, policy: &Policy) -> u64 {
    let (spec, plan) = (job.spec(), job.plan());
    if let Some(query) = &spec.query {
        // An analysis keeps the sum of every round, as integers and as real numbers, in two states at a time.
        let kept = if plan.is_analysis { 32 * u64::from(plan.rounds) } else { 0 };
        let sums = u64::from(plan.main().vector_len).saturating_mul(PER_COORDINATE + kept);
        return mib(sums.saturating_add(counting(query, declared_records)).saturating_add(BASE));
    }
    // Those of evaluations are short whatever the model.
    let long = plan.releases().filter(|planned| !planned.operation.measures());
    // What a round sums may be shorter than the model.
    let coordinates = long.map(|planned| u64::from(planned.vector_len)).max().unwrap_or(0);
    let coordinates = coordinates.max(plan.layout.total() as u64);
    let cells = columns(spec).saturating_mul(declared_records);
    let control = plan.main().local_steps.map_or(0, |_| MEMORY_PER_CONTROL);
    let each = PER_COORDINATE + control + further(job) * PER_FURTHER;
    // The tensors that stay here are in no vector, but in the model that is trained.
    let own = plan.personal.as_ref().map_or(0, |personal| personal.own().total() as u64);
    let vectors = (coordinates + own).saturating_mul(each);
    let cells = cells.saturating_mul(PER_CELL);
    mib(vectors
        .saturating_add(cells)
        .saturating_add(model(spec, declared_records, policy))
        .saturating_add(BASE))
}

/// The same at the agency of the job that declares most.
pub fn most_memory_mib(job: &Job, policy: &Policy) -> u64 {
    let declared = job.manifest().roster.iter().map(|entry| entry.declared_records).max();
    memory_mib(job, declared.unwrap_or(0), policy)
}

/// About how many seconds of one processor core a round of training takes a node which declares so many records; `None` of
/// models whose steps are not counted. A gradient takes twice as much as the answer that it is for.
/// What frozen tensors make of a record is computed once, so the first rounds are the longest, and the number is theirs.
pub fn seconds_a_round(job: &Job, declared_records: u64) -> Option<f64> {
    let spec = job.spec();
    let network = spec.model.family().own_network()?;
    let [effort, once] = network.efforts();
    let declared = declared_records as f64;
    let records = match (spec.training.local, job.plan().main().local_steps) {
        (Some(local), Some(steps)) => f64::from(steps) * f64::from(local.batch_size),
        (Some(local), None) => f64::from(local.epochs) * declared,
        (None, _) => spec.privacy.sampling_rate * declared,
    };
    let computed = effort.multiply_adds as f64 + PER_NUMBER * effort.numbers as f64;
    let begun = PER_OPERATION * effort.operations as f64 / f64::from(network.microbatch);
    let frozen = once.multiply_adds as f64 + PER_NUMBER * once.numbers as f64;
    let frozen = frozen / MULTIPLY_ADDS + PER_OPERATION * once.operations as f64;
    Some(3.0 * records * (computed / MULTIPLY_ADDS + begun) + records.min(declared) * frozen)
}

/// What counting takes besides the sums. A question in SQL reads rows one by one and does not keep them.
fn counting(query: &QuerySpec, declared_records: u64) -> u64 {
    let texts = query.columns.values().filter(|column| matches!(column, Column::Text { .. }));
    let texts = texts.count() as u64 * TEXTS;
    if query.analysis.is_some() {
        // An analysis keeps every row, and the end of each unit. With persons the rows are copied once more, and ranked.
        let row = (query.columns.len() as u64 + 2) * PER_KEPT;
        let row = if query.person.is_some() { 2 * row + PER_PERSON } else { row };
        return texts.saturating_add(declared_records.saturating_mul(row));
    }
    let Some(person) = &query.person else { return texts };
    let kept = |tally: &Tally| {
        let columns: BTreeSet<_> = tally.moments.iter().flat_map(|sums| &sums.columns).collect();
        (1 + columns.len() as u64) * PER_KEPT
    };
    let kept: u64 = query.tables.iter().map(kept).sum();
    // Every row may be somebody else's, or persons have several.
    let alone = PER_PERSON + kept;
    let each = if person.records == 1 { alone } else { alone.max(PER_PERSON / 2 + PLACES * kept) };
    texts.saturating_add(declared_records.saturating_mul(each))
}

/// What training takes besides, by what the model's family says of itself.
fn model(spec: &JobSpec, declared_records: u64, policy: &Policy) -> u64 {
    let Memory { microbatch, frozen, kept_per_record } =
        policy.machine.memory((&spec.model, &spec.data), Some(policy.allowed_model_types()));
    let microbatch = microbatch.unwrap_or_else(|| {
        let (inputs, outputs) = (spec.data.input_width(), spec.data.output_width());
        ReferenceTrainer::new(&spec.model, inputs, outputs).bytes_per_thread()
    });
    let kept = kept_per_record.saturating_mul(declared_records).min(KEPT_BYTES);
    microbatch.saturating_add(frozen).saturating_add(kept)
}

/// Mebibytes that a job's state takes on disk, rounded up.
pub fn disk_mib(job: &Job) -> u64 {
    let plan = job.plan();
    let control = plan.main().local_steps.map_or(0, |_| DISK_PER_CONTROL);
    let each = DISK_PER_PARAMETER + control + further(job) * DISK_PER_FURTHER;
    mib((plan.whole().total() as u64).saturating_mul(each))
}

/// Vectors as long as the model that a job's state holds besides parameters and momentum: the second moment of Adam and
/// its like, and the model of the best evaluation where the job keeps it.
fn further(job: &Job) -> u64 {
    let keeps = job.plan().rules.is_some_and(|rules| rules.keep == Keep::Best);
    u64::from(keeps) + u64::from(job.spec().training.has_second_moment())
}

/// Values that a job keeps of a row: features or the tokens of a text, label with its duration, person, groups.
fn columns(spec: &JobSpec) -> u64 {
    let width = |feature: &FeatureSpec| match feature {
        FeatureSpec::Block { count, .. } => u64::from(*count),
        FeatureSpec::Numeric { .. } | FeatureSpec::Category { .. } => 1,
    };
    let features: u64 = spec.data.features.iter().map(width).sum();
    let tokens = spec.data.text.as_ref().map_or(0, |text| u64::from(text.context) + 1);
    let beside = spec.data.label.column_beside();
    let optional = [beside, spec.data.person_column.as_ref()];
    let groups = spec.data.groups.len() as u64;
    features + tokens + 1 + optional.into_iter().flatten().count() as u64 + groups
}

fn mib(bytes: u64) -> u64 {
    bytes.div_ceil(1 << 20)
}
