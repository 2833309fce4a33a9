//! Estimates a job's memory, disk and time from public numbers, so that it can be refused before anything is loaded.
//! The service manager's limits (`MemoryMax=`, `CPUQuota=`) apply regardless.
//!
//! The estimates use the trainer settings but never read a dataset, because the node's reply to the aggregator's job
//! offer must not depend on any record.

use std::collections::BTreeSet;

use tributary_data::sums::{MICROBATCH, rows_per_call};
use tributary_job::Job;
use tributary_job::evaluation::Keep;
use tributary_job::family::Memory;
use tributary_job::query::{Column, QuerySpec, Tally};
use tributary_job::spec::{FeatureSpec, JobSpec};
use tributary_training::BuiltInTrainer;
use tributary_training::cache::MAX_CACHE_BYTES;

use super::Policy;

/// Peak bytes in memory per coordinate of a round's vector: parameters and momentum of the current and the next model
/// state (16), the clipped sum in f64 (8), the drawn noise (8), the rounded vector (8), the masked one (4), the
/// published sum (4), the encoded state and its copy on the way to disk (16).
const BYTES_PER_COORDINATE: u64 = 64;

/// Bytes per table cell in memory: 4 bytes, doubled for the temporary copy while the table is read.
const BYTES_PER_CELL: u64 = 8;

/// Bytes per element of an array. It is an upper bound, because the type of the elements is not public.
const BYTES_PER_ELEMENT: u64 = 4;

/// Copies of the rows in one call to the trainer: the node's, the message, the trainer's and its tensors.
const COPIES_OF_A_CALL: u64 = 4;

/// Approximate multiply-adds per second of one thread.
const MULTIPLY_ADDS_PER_SECOND: f64 = 4e9;

/// Cost of computing one activation (an output or intermediate value of a network operation), in multiply-adds.
const MULTIPLY_ADDS_PER_ACTIVATION: f64 = 4.0;

/// Approximate fixed overhead of one libtorch operation, in seconds.
const SECONDS_PER_OPERATION: f64 = 1e-5;

/// Memory of an idle process, including libtorch, in bytes.
const BASE_BYTES: u64 = 256 << 20;

/// Bytes on disk per parameter. The parameter and its momentum take 8 bytes and are stored three times: in the
/// database, in its write-ahead log, and during the log's write-back.
const DISK_PER_PARAMETER: u64 = 3 * 8;

/// Bytes in memory per parameter for each additional state vector ([`extra_state_vectors`]). There are four f32 copies:
/// the current state, the next state, the encoded state and its copy for writing.
const MEMORY_PER_EXTRA_VECTOR: u64 = 16;

/// Bytes on disk per parameter for each additional state vector, which is stored three times, like the parameters.
const DISK_PER_EXTRA_VECTOR: u64 = 3 * 4;

/// Additional bytes on disk per parameter with SCAFFOLD: the shared control variate, this agency's variate and the
/// pending update of this agency's variate take 4 bytes each, and are stored three times.
const DISK_PER_SCAFFOLD_PARAMETER: u64 = 3 * 12;

/// Additional bytes in memory per parameter with SCAFFOLD: the same three vectors as on disk, a copy of each for
/// writing, and the step correction in f64.
const MEMORY_PER_SCAFFOLD_PARAMETER: u64 = 40;

/// Bytes per text column for the cache of distinct values while a query is computed.
const TEXT_CACHE_BYTES: u64 = 4 << 20;

/// Bytes per person while a query is computed: an entry in a hash table that is less than half full after growing, plus
/// an entry in the old, smaller table, which is still allocated during the growth.
const BYTES_PER_PERSON: u64 = 120;

/// Bytes for each value that a query retains per row: 8 bytes, doubled for the spare capacity of a growing list.
const BYTES_PER_RETAINED_VALUE: u64 = 16;

/// Maximum number of storage slots allocated per row when a query uses several rows of each person. Capacity grows by
/// doubling, and earlier allocations are not freed.
const SLOTS_PER_ROW: u64 = 4;

/// Estimates a job's memory in MiB, rounded up, at a node with `declared_records` records.
pub fn memory_mib(job: &Job, declared_records: u64, policy: &Policy) -> u64 {
    let (spec, plan) = (job.spec(), job.plan());
    if let Some(query) = &spec.query {
        // An analysis keeps the sum of every round, as integers and as real numbers (8 bytes each), in both the current
        // and the next state.
        let retained_bytes = if plan.is_analysis { 32 * u64::from(plan.rounds) } else { 0 };
        let sum_bytes =
            u64::from(plan.main().vector_len).saturating_mul(BYTES_PER_COORDINATE + retained_bytes);
        return mib(sum_bytes
            .saturating_add(query_bytes(query, declared_records))
            .saturating_add(BASE_BYTES));
    }
    // Evaluation rounds are left out of the estimate, because their vectors are short for every model.
    let non_evaluation_releases =
        plan.releases().filter(|planned| !planned.operation.is_evaluation());
    // Count at least the model's parameters, because the rounds' vectors may all be shorter than the model.
    let coordinates =
        non_evaluation_releases.map(|planned| u64::from(planned.vector_len)).max().unwrap_or(0);
    let coordinates = coordinates.max(plan.layout.total() as u64);
    let cells = values_per_row(spec).saturating_mul(declared_records);
    let scaffold_bytes = plan.main().local_steps.map_or(0, |_| MEMORY_PER_SCAFFOLD_PARAMETER);
    let bytes_per_coordinate =
        BYTES_PER_COORDINATE + scaffold_bytes + extra_state_vectors(job) * MEMORY_PER_EXTRA_VECTOR;
    // Personalised tensors are not part of any aggregated vector, but are part of the trained model.
    let personalised_parameters =
        plan.personal.as_ref().map_or(0, |personal| personal.personalised().total() as u64);
    let vector_bytes = (coordinates + personalised_parameters).saturating_mul(bytes_per_coordinate);
    let min_rows = spec.data.person_column.as_ref().map_or(1, |_| MICROBATCH);
    let call_rows = rows_per_call(spec.data.array_elements()).max(min_rows) as u64;
    let array_rows =
        declared_records.saturating_add(COPIES_OF_A_CALL * call_rows.min(declared_records));
    let elements = (spec.data.array_elements() as u64).saturating_mul(array_rows);
    let table_bytes = cells
        .saturating_mul(BYTES_PER_CELL)
        .saturating_add(elements.saturating_mul(BYTES_PER_ELEMENT));
    mib(vector_bytes
        .saturating_add(table_bytes)
        .saturating_add(training_bytes(spec, declared_records, policy))
        .saturating_add(BASE_BYTES))
}

/// Estimates a job's memory at the agency that declares the most records.
pub fn peak_memory_mib(job: &Job, policy: &Policy) -> u64 {
    let declared = job.manifest().roster.iter().map(|entry| entry.declared_records).max();
    memory_mib(job, declared.unwrap_or(0), policy)
}

/// Estimates the single-core seconds of one training round at a node with `declared_records` records. Returns `None`
/// unless the model is a custom network, because operations are counted only for those. The estimate assumes that the
/// backward pass costs twice as much as the forward pass. The outputs of frozen layers are computed when a record is
/// first used and are then cached, so the estimate is for the first rounds, which are the slowest.
pub fn seconds_per_round(job: &Job, declared_records: u64) -> Option<f64> {
    let spec = job.spec();
    let network = spec.model.family().custom_network()?;
    let [trained_cost, frozen_cost] = network.record_costs();
    let declared = declared_records as f64;
    let records = match (spec.training.local, job.plan().main().local_steps) {
        (Some(local), Some(steps)) => f64::from(steps) * f64::from(local.batch_size),
        (Some(local), None) => f64::from(local.epochs) * declared,
        (None, _) => spec.privacy.sampling_rate * declared,
    };
    let multiply_adds = trained_cost.multiply_adds as f64
        + MULTIPLY_ADDS_PER_ACTIVATION * trained_cost.activations as f64;
    let overhead =
        SECONDS_PER_OPERATION * trained_cost.operations as f64 / f64::from(network.microbatch);
    let frozen_multiply_adds = frozen_cost.multiply_adds as f64
        + MULTIPLY_ADDS_PER_ACTIVATION * frozen_cost.activations as f64;
    let frozen_seconds = frozen_multiply_adds / MULTIPLY_ADDS_PER_SECOND
        + SECONDS_PER_OPERATION * frozen_cost.operations as f64;
    Some(
        3.0 * records * (multiply_adds / MULTIPLY_ADDS_PER_SECOND + overhead)
            + records.min(declared) * frozen_seconds,
    )
}

/// Returns the memory for computing a query, apart from its sums. An SQL query streams rows without keeping them.
fn query_bytes(query: &QuerySpec, declared_records: u64) -> u64 {
    let text_columns =
        query.columns.values().filter(|column| matches!(column, Column::Text { .. }));
    let text_cache_bytes = text_columns.count() as u64 * TEXT_CACHE_BYTES;
    if query.analysis.is_some() {
        // An analysis keeps every row, and the index at which each privacy unit ends. With a person column, the rows
        // are copied once more and sorted by person.
        let row_bytes = (query.columns.len() as u64 + 2) * BYTES_PER_RETAINED_VALUE;
        let row_bytes =
            if query.person.is_some() { 2 * row_bytes + BYTES_PER_PERSON } else { row_bytes };
        return text_cache_bytes.saturating_add(declared_records.saturating_mul(row_bytes));
    }
    let Some(person) = &query.person else { return text_cache_bytes };
    let retained_bytes = |tally: &Tally| {
        let columns: BTreeSet<_> = tally.moments.iter().flat_map(|sums| &sums.columns).collect();
        // A sampled row has its rank, its values, and what the row account needs.
        (2 + u64::from(tally.persons) + columns.len() as u64) * BYTES_PER_RETAINED_VALUE
    };
    let retained_bytes: u64 = query.tables.iter().map(retained_bytes).sum();
    // Take the worse case: one row per person, or at least two rows per person, which share that person's
    // `BYTES_PER_PERSON`.
    let single_row_bytes = BYTES_PER_PERSON + retained_bytes;
    let bytes_per_record = if person.records == 1 {
        single_row_bytes
    } else {
        single_row_bytes.max(BYTES_PER_PERSON / 2 + SLOTS_PER_ROW * retained_bytes)
    };
    text_cache_bytes.saturating_add(declared_records.saturating_mul(bytes_per_record))
}

/// Returns the additional memory for training, as the model family reports it.
fn training_bytes(spec: &JobSpec, declared_records: u64, policy: &Policy) -> u64 {
    let Memory { microbatch, frozen, cached_per_record: cached_bytes_per_record } =
        policy.machine.memory((&spec.model, &spec.data), Some(policy.allowed_model_types()));
    let microbatch = microbatch.unwrap_or_else(|| {
        let (inputs, outputs) = (spec.data.input_width(), spec.data.output_width());
        BuiltInTrainer::new(&spec.model, inputs, outputs).bytes_per_thread()
    });
    let cache_bytes = cached_bytes_per_record.saturating_mul(declared_records).min(MAX_CACHE_BYTES);
    microbatch.saturating_add(frozen).saturating_add(cache_bytes)
}

/// Mebibytes that a job's state takes on disk, rounded up.
pub fn disk_mib(job: &Job) -> u64 {
    let plan = job.plan();
    let scaffold_bytes = plan.main().local_steps.map_or(0, |_| DISK_PER_SCAFFOLD_PARAMETER);
    let bytes_per_parameter =
        DISK_PER_PARAMETER + scaffold_bytes + extra_state_vectors(job) * DISK_PER_EXTRA_VECTOR;
    mib((plan.full_layout().total() as u64).saturating_mul(bytes_per_parameter))
}

/// Returns the number of model-sized vectors in a state besides parameters and momentum: the second moment of Adam-like
/// optimisers, and the best model so far if the job keeps it.
fn extra_state_vectors(job: &Job) -> u64 {
    let keeps_best = job.plan().rules.is_some_and(|rules| rules.keep == Keep::Best);
    u64::from(keeps_best) + u64::from(job.spec().training.has_second_moment())
}

/// Returns the number of values per dataset row that a node keeps in memory for a job: the features or text tokens, the
/// label and its duration or exposure, the person identifier, and the fairness group columns. Arrays are counted apart.
fn values_per_row(spec: &JobSpec) -> u64 {
    let width = |feature: &FeatureSpec| match feature {
        FeatureSpec::Block { count, .. } | FeatureSpec::Vector { length: count, .. } => {
            u64::from(*count)
        }
        FeatureSpec::Numeric { .. } | FeatureSpec::Category { .. } => 1,
        FeatureSpec::Array { .. } => 0,
    };
    let features: u64 = spec.data.features.iter().map(width).sum();
    let tokens = spec.data.text.as_ref().map_or(0, |text| u64::from(text.context) + 1);
    let auxiliary_column = spec.data.label.auxiliary_column();
    let optional = [auxiliary_column, spec.data.person_column.as_ref()];
    let groups = spec.data.groups.len() as u64;
    features + tokens + 1 + optional.into_iter().flatten().count() as u64 + groups
}

fn mib(bytes: u64) -> u64 {
    bytes.div_ceil(1 << 20)
}
