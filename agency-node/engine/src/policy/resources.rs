//! Estimates a job's memory, disk and time from public numbers, so that it can be refused before anything is loaded.
//! The service manager's limits (`MemoryMax=`, `CPUQuota=`) apply regardless.
//!
//! The estimates use the trainer settings but never read a dataset, because the node's reply to the aggregator's job
//! offer must not depend on any record.

use std::collections::BTreeSet;

use tributary_data::sums::{MICROBATCH, rows_per_call};
use tributary_job::family::Memory;
use tributary_job::plan::memory::{BASE_BYTES, BYTES_PER_COORDINATE, BYTES_PER_ELEMENT};
use tributary_job::plan::{JobTime, Needs, TableSize};
use tributary_job::query::{Column, QuerySpec, Tally};
use tributary_job::spec::JobSpec;
use tributary_job::{Job, Operation, Placement};
use tributary_training::BuiltInTrainer;

use super::Policy;

/// Copies of the rows in one call to the trainer: the node's, the message, the trainer's and its tensors.
const COPIES_OF_A_CALL: u64 = 4;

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

/// Returns where a node with `declared_records` records would keep them for a job, if it had no other job.
pub fn placement(job: &Job, declared_records: u64, policy: &Policy) -> Placement {
    let prepared = job.plan().prepared_bytes(job.spec(), declared_records);
    Placement::choose(prepared, policy.prepared_limit_mib, 0)
}

/// Estimates a job's memory in MiB, rounded up, at a node with `declared_records` records and no other job.
pub fn memory_mib(job: &Job, declared_records: u64, policy: &Policy) -> u64 {
    let table = TableSize::upper_bound(declared_records);
    placed_memory_mib(job, &table, placement(job, declared_records, policy), policy)
}

/// Like [`memory_mib`], for a given placement. If the table was measured, the result must stay at the agency, and decide no
/// reply.
pub fn placed_memory_mib(
    job: &Job,
    table: &TableSize,
    placement: Placement,
    policy: &Policy,
) -> u64 {
    let (spec, plan, declared_records) = (job.spec(), job.plan(), table.declared());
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
    let min_rows = spec.data.person_column.as_ref().map_or(1, |_| MICROBATCH);
    let call_rows = rows_per_call(spec.data.array_elements()).max(min_rows) as u64;
    let array_rows = COPIES_OF_A_CALL * call_rows.min(declared_records);
    let elements = (spec.data.array_elements() as u64).saturating_mul(array_rows);
    let bytes = plan.memory_bytes(spec, table, &trainer_memory(spec, policy), placement);
    mib(bytes.saturating_add(elements.saturating_mul(BYTES_PER_ELEMENT)))
}

/// Estimates a training job's time, memory and disk at this node, if it has no other job. `trial_seconds` is the node's measured
/// time for a row of full length. If the table was measured, the result must stay at the agency.
pub fn needs(
    job: &Job,
    table: &TableSize,
    policy: &Policy,
    trial_seconds: Option<f64>,
) -> Option<Needs> {
    let placement = placement(job, table.declared(), policy);
    let mut needs = Needs::new(job.spec(), job.plan(), table, placement, trial_seconds)?;
    needs.memory_mib = placed_memory_mib(job, table, placement, policy);
    Some(needs)
}

/// Like [`needs`], for the seconds of one round of the first operation of a kind.
pub fn round_seconds(
    job: &Job,
    is_wanted: fn(Operation) -> bool,
    table: &TableSize,
    policy: &Policy,
    trial_seconds: Option<f64>,
) -> Option<f64> {
    let operation = job.plan().releases().find(|planned| is_wanted(planned.operation))?;
    let time = JobTime::new(job.spec(), job.plan())?
        .at_node(placement(job, table.declared(), policy), trial_seconds);
    Some(time.round_seconds(operation, table))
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
fn trainer_memory(spec: &JobSpec, policy: &Policy) -> Memory {
    let memory =
        policy.machine.memory((&spec.model, &spec.data), Some(policy.allowed_model_types()));
    let microbatch = memory.microbatch.unwrap_or_else(|| {
        let (inputs, outputs) = (spec.data.input_width(), spec.data.output_width());
        BuiltInTrainer::new(&spec.model, inputs, outputs).bytes_per_thread()
    });
    Memory { microbatch: Some(microbatch), ..memory }
}

/// Mebibytes that a job's state takes on disk, rounded up.
pub fn disk_mib(job: &Job) -> u64 {
    mib(job.plan().state_disk_bytes(job.spec()))
}

fn mib(bytes: u64) -> u64 {
    bytes.div_ceil(1 << 20)
}
