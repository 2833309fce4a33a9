//! The main memory of a training job at a node. Nodes refuse jobs by this estimate, and plans foresee that with it.

use serde::{Deserialize, Serialize};
use tributary_dp::Unit;

use super::footprint::Footprint;
use super::workload::TableSize;
use super::{Placement, Plan};
use crate::evaluation::Keep;
use crate::family::Memory;
use crate::family::precision::Precision;
use crate::spec::{FeatureSpec, JobSpec, ModelSpec};

/// The `max_memory_mib` of a policy that does not set it.
pub const DEFAULT_MAX_MEMORY_MIB: u64 = 8192;

/// Maximum total size in bytes of the per-record caches of a process's trainers.
pub const MAX_CACHE_BYTES: u64 = 1 << 29;

/// Peak bytes in memory per coordinate of a round's vector: parameters and momentum of the current and the next model
/// state (16), the clipped sum in f64 (8), the drawn noise (8), the rounded vector (8), the masked one (4), the
/// published sum (4), the encoded state and its copy on the way to disk (16).
pub const BYTES_PER_COORDINATE: u64 = 64;

/// Bytes per table cell in memory: 4 bytes, doubled for the temporary copy while the table is read.
const BYTES_PER_CELL: u64 = 8;

/// Bytes per element of an array. It is an upper bound, because the type of the elements is not public.
pub const BYTES_PER_ELEMENT: u64 = 4;

/// Bytes that stay in memory for each row whose inputs are on disk.
const BYTES_PER_ROW_ON_DISK: u64 = 32;

/// Memory of an idle process, including libtorch, in bytes.
pub const BASE_BYTES: u64 = 256 << 20;

/// Bytes in memory per parameter for each additional state vector ([`Plan::extra_state_vectors`]). There are four f32 copies:
/// the current state, the next state, the encoded state and its copy for writing.
const MEMORY_PER_EXTRA_VECTOR: u64 = 16;

/// Additional bytes in memory per parameter with SCAFFOLD: the same three vectors as on disk, a copy of each for
/// writing, and the step correction in f64.
const MEMORY_PER_SCAFFOLD_PARAMETER: u64 = 40;

/// Bytes per token of a window. Unlike [`BYTES_PER_CELL`] it has no margin, because it applies to a count or to the limit on windows.
const BYTES_PER_TOKEN: u64 = 4;

/// The most windows that are assumed of an average text. A higher limit on windows usually serves a few long texts.
const MAX_ASSUMED_WINDOWS: u64 = 8;

/// The room that a node has for training jobs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeCapacity {
    /// The policy's `max_memory_mib`.
    pub memory_mib: u64,
    /// The limit of the node's store of prepared records, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prepared_mib: Option<u64>,
}

impl Plan {
    /// Estimates the bytes of a training job at a node whose trainer needs `trainer`.
    #[must_use]
    pub fn memory_bytes(
        &self,
        spec: &JobSpec,
        table: &TableSize,
        trainer: &Memory,
        placement: Placement,
    ) -> u64 {
        // Evaluation rounds are left out of the estimate, because their vectors are short for every model.
        let non_evaluation_releases =
            self.releases().filter(|planned| !planned.operation.is_evaluation());
        // Count at least the model's parameters, because the rounds' vectors may all be shorter than the model.
        let coordinates =
            non_evaluation_releases.map(|planned| u64::from(planned.vector_len)).max().unwrap_or(0);
        let coordinates = coordinates.max(self.layout.total() as u64);
        let scaffold_bytes = self.main().local_steps.map_or(0, |_| MEMORY_PER_SCAFFOLD_PARAMETER);
        let bytes_per_coordinate = BYTES_PER_COORDINATE
            + scaffold_bytes
            + self.extra_state_vectors(spec) * MEMORY_PER_EXTRA_VECTOR;
        // Personalised tensors are not part of any aggregated vector, but are part of the trained model.
        let personalised_parameters =
            self.personal.as_ref().map_or(0, |personal| personal.personalised().total() as u64);
        let vector_bytes =
            (coordinates + personalised_parameters).saturating_mul(bytes_per_coordinate);
        vector_bytes
            .saturating_add(self.record_bytes(spec, table, trainer, placement))
            .saturating_add(trainer.microbatch.unwrap_or(0))
            .saturating_add(trainer.frozen)
            .saturating_add(BASE_BYTES)
    }

    /// Estimates the bytes in memory of the records and their frozen features.
    fn record_bytes(
        &self,
        spec: &JobSpec,
        table: &TableSize,
        trainer: &Memory,
        placement: Placement,
    ) -> u64 {
        let (declared, rows) = (table.declared(), self.stored_rows(spec, table));
        let column_bytes =
            declared.saturating_mul(BYTES_PER_CELL).max(rows.saturating_mul(BYTES_PER_TOKEN));
        let elements = (spec.data.array_elements() as u64).saturating_mul(declared);
        let in_memory = values_per_row(spec)
            .saturating_mul(column_bytes)
            .saturating_add(elements.saturating_mul(BYTES_PER_ELEMENT))
            .saturating_add(self.cache_bytes(spec, table, trainer));
        // The documents of each person are joined in memory before they are stored.
        if placement == Placement::Memory
            || (spec.data.has_documents() && spec.data.person_column.is_some())
        {
            return in_memory;
        }
        // Numbers and categories stay in memory, and so do the outputs of frozen layers other than text features.
        let row_bytes = BYTES_PER_ROW_ON_DISK
            + BYTES_PER_CELL * (spec.data.features.len() as u64 + task_values(spec));
        let cache = if spec.model.text_features().is_some() {
            0
        } else {
            self.cache_bytes(spec, table, trainer)
        };
        // A store must never make a node refuse a job that it would accept without one.
        rows.saturating_mul(row_bytes).saturating_add(cache).min(in_memory)
    }

    /// Estimates the bytes to which the trainer's cache of frozen outputs grows.
    #[must_use]
    pub fn cache_bytes(&self, spec: &JobSpec, table: &TableSize, trainer: &Memory) -> u64 {
        trainer.cached_per_record.saturating_mul(self.stored_rows(spec, table)).min(MAX_CACHE_BYTES)
    }

    /// Returns the rows that a node keeps. A text of unknown length is assumed to reach `data.max_windows_per_text`. That
    /// limit says little about a declared record if it applies to persons, or if the job does not set it.
    pub(super) fn stored_rows(&self, spec: &JobSpec, table: &TableSize) -> u64 {
        let main = self.main();
        let counts_windows = main.version.counts_memory_of_windows()
            && main.unit == Unit::Record
            && spec.data.max_windows_per_text.is_some();
        if counts_windows {
            let assumed = table.declared().saturating_mul(MAX_ASSUMED_WINDOWS);
            table.rows().max(main.drawable_rows(spec, table).min(assumed))
        } else {
            table.rows()
        }
    }

    /// Estimates the MiB of a training job at a node without a GPU, with the most demanding trainer that it may choose.
    /// Agencies do not publish their trainers.
    #[must_use]
    pub fn cpu_memory_mib(&self, spec: &JobSpec, table: &TableSize, placement: Placement) -> u64 {
        let usual = spec.model.family().memory(&spec.data);
        let transformers = Footprint::new((&spec.model, &spec.data), Precision::Full, None)
            .map(|footprint| Memory { microbatch: None, frozen: footprint.total_bytes(), ..usual });
        let mib = |trainer| self.memory_bytes(spec, table, &trainer, placement).div_ceil(1 << 20);
        match (&spec.model, transformers) {
            (ModelSpec::Transformers(_), Some(transformers)) => mib(transformers),
            (ModelSpec::Pretrained(model), Some(transformers))
                if model.prefers_transformers(&spec.data) =>
            {
                mib(usual).max(mib(transformers))
            }
            _ => mib(usual),
        }
    }

    /// Returns a warning if a node with `declared` records and without a GPU would refuse a training job for its memory.
    /// If its capacity is unknown, the node is assumed to have the default limit and no store.
    #[must_use]
    pub fn memory_warning(
        &self,
        spec: &JobSpec,
        declared: u64,
        capacity: Option<NodeCapacity>,
    ) -> Option<String> {
        if spec.is_query() {
            return None;
        }
        let (origin, limit, store) = match capacity {
            Some(capacity) => ("now", capacity.memory_mib, capacity.prepared_mib),
            None => ("default", DEFAULT_MAX_MEMORY_MIB, None),
        };
        let (table, prepared) =
            (TableSize::upper_bound(declared), self.prepared_bytes(spec, declared));
        let needed = self.cpu_memory_mib(spec, &table, Placement::choose(prepared, store, 0));
        if needed <= limit {
            return None;
        }
        let alternative = match prepared {
            Some(bytes) if self.cpu_memory_mib(spec, &table, Placement::Disk) <= limit => {
                format!("to allow {} MiB of prepared records on disk", bytes.div_ceil(1 << 20))
            }
            _ => "use a smaller model or smaller inputs".to_owned(),
        };
        Some(format!(
            "without a GPU a node needs {needed} MiB of memory: ask its agency to raise max_memory_mib \
             ({origin} {limit}), or {alternative}"
        ))
    }

    /// Returns the number of model-sized vectors in a state besides parameters and momentum: the second moment of Adam-like
    /// optimisers, the best model so far if the job keeps it, and a second model that evaluations score.
    #[must_use]
    pub fn extra_state_vectors(&self, spec: &JobSpec) -> u64 {
        let keeps_best = self.rules.is_some_and(|rules| rules.keep == Keep::Best);
        let compared = self.compared.size().div_ceil(self.layout.total().max(1)) as u64;
        u64::from(keeps_best) + u64::from(spec.training.has_third_vector()) + compared
    }
}

/// Returns the further values per row that the labels of several tasks take. Each has at most two bytes, or half a value.
fn task_values(spec: &JobSpec) -> u64 {
    spec.data.label.tasks().len() as u64 / 2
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
        FeatureSpec::Words { .. } => feature.words().map_or(0, |words| words.stored_len() as u64),
    };
    let features: u64 = spec.data.features.iter().map(width).sum();
    let tokens = spec.data.text.as_ref().map_or(0, |text| u64::from(text.context) + 1);
    let auxiliary_column = spec.data.label.auxiliary_column();
    let optional = [auxiliary_column, spec.data.person_column.as_ref()];
    let groups = spec.data.groups.len() as u64;
    features
        + tokens
        + 1
        + task_values(spec)
        + optional.into_iter().flatten().count() as u64
        + groups
}
