//! The disk space of a training job at a node: its state, and its prepared records. Both follow from the job and a declared
//! count alone, so no record can affect where a node keeps a job's records or whether it accepts the job.

use serde::Serialize;

use super::{Plan, TableSize};
use crate::spec::{FeatureSpec, JobSpec, ModelSpec};

/// Bytes on disk per parameter. The parameter and its momentum take 8 bytes and are stored three times: in the
/// database, in its write-ahead log, and during the log's write-back.
const DISK_PER_PARAMETER: u64 = 3 * 8;

/// Bytes on disk per parameter for each additional state vector, which is stored three times, like the parameters.
const DISK_PER_EXTRA_VECTOR: u64 = 3 * 4;

/// Additional bytes on disk per parameter with SCAFFOLD: the shared control variate, this agency's variate and the
/// pending update of this agency's variate take 4 bytes each, and are stored three times.
const DISK_PER_SCAFFOLD_PARAMETER: u64 = 3 * 12;

/// Bytes of a prepared token or frozen feature.
const BYTES_PER_VALUE: u64 = 4;

/// Bytes of a prepared record's key and index entries.
const DATABASE_BYTES_PER_RECORD: u64 = 200;

/// Where a node keeps a job's prepared records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Placement {
    /// In the node's store, from which each round reads its sample.
    Disk,
    /// In main memory.
    Memory,
}

impl Placement {
    /// Places a job with these [`Plan::prepared_bytes`] at a node whose store has `limit_mib`, if it has a store. Other jobs
    /// have reserved `reserved_bytes` of it.
    #[must_use]
    pub fn choose(
        prepared_bytes: Option<u64>,
        limit_mib: Option<u64>,
        reserved_bytes: u64,
    ) -> Self {
        let fits = prepared_bytes.zip(limit_mib).is_some_and(|(bytes, limit)| {
            bytes.saturating_add(reserved_bytes).div_ceil(1 << 20) <= limit
        });
        if fits { Self::Disk } else { Self::Memory }
    }
}

impl Plan {
    /// Returns the bytes that the job's state takes on a node's disk.
    #[must_use]
    pub fn state_disk_bytes(&self, spec: &JobSpec) -> u64 {
        let scaffold_bytes = self.main().local_steps.map_or(0, |_| DISK_PER_SCAFFOLD_PARAMETER);
        let bytes_per_parameter = DISK_PER_PARAMETER
            + scaffold_bytes
            + self.extra_state_vectors(spec) * DISK_PER_EXTRA_VECTOR;
        (self.full_layout().total() as u64).saturating_mul(bytes_per_parameter)
    }

    /// Returns the bytes that a node reserves in its store for `declared` texts or arrays of the largest size, with their
    /// frozen features. Returns `None` for other records, which stay in memory.
    ///
    /// Nothing public limits the length of a document, so it counts with as many windows as in the estimate of memory. An
    /// array with the bounds 0 and 255 counts as a picture of bytes.
    #[must_use]
    pub fn prepared_bytes(&self, spec: &JobSpec, declared: u64) -> Option<u64> {
        let data = &spec.data;
        let has_texts = data.text.is_some() || data.has_words();
        if !has_texts && spec.model.image().is_none() && data.array_elements() == 0 {
            return None;
        }
        let pixels = data
            .features
            .iter()
            .filter(|feature| matches!(feature, FeatureSpec::Array { min: 0.0, max: 255.0, .. }));
        let pixels: u64 = pixels.map(|feature| feature.width() as u64).sum();
        let values = data.words().fold(data.input_width(), |values, (_, words)| {
            values - words.buckets as usize + words.stored_len()
        });
        let inputs = pixels + (values as u64 - pixels) * BYTES_PER_VALUE;
        // During a refresh, the old features are kept until the new ones are complete.
        let features = spec.model.text_features().map_or(0, |_| 2 * frozen_feature_bytes(spec));
        let contents = inputs.saturating_add(features);
        // The database's pages are not full, for which a quarter is added.
        let row = contents.saturating_add(contents / 4 + DATABASE_BYTES_PER_RECORD);
        Some(row.saturating_mul(self.stored_rows(spec, &TableSize::upper_bound(declared))))
    }
}

/// Returns the most bytes that the frozen part of a model produces for one row.
#[must_use]
pub fn frozen_feature_bytes(spec: &JobSpec) -> u64 {
    let embedding = match &spec.model {
        ModelSpec::Encoder(model) if model.trains_head_alone() && !model.pairs => model.width,
        ModelSpec::Transformers(model) if model.trains_head_alone() => {
            model.resolved.architecture.width
        }
        other => return other.family().memory(&spec.data).cached_per_record,
    };
    // Each bucket that a text's words fall into has an index and a weight.
    let buckets = spec.model.text_features().map_or(0, |features| features.buckets);
    let words = u64::from(buckets).min(spec.data.token_width() as u64);
    BYTES_PER_VALUE * (u64::from(embedding) + 2 * words)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::tests::{CLASSIFIER, JOB, planned};

    #[test]
    fn texts_reserve_their_tokens_and_features_and_tables_nothing() {
        let (spec, plan) = planned(CLASSIFIER, 1000);
        // A text has 128 tokens, an embedding of 384 values, and at most 128 buckets.
        let record = 4 * (128 + 2 * (384 + 2 * 128)) * 5 / 4 + 200;
        assert_eq!(plan.prepared_bytes(&spec, 1000), Some(1000 * record));
        assert_eq!(plan.prepared_bytes(&spec, u64::MAX), Some(u64::MAX));
        let (spec, plan) = planned(JOB, 1000);
        assert_eq!(plan.prepared_bytes(&spec, 1000), None);
    }

    #[test]
    fn a_job_goes_on_disk_only_if_it_fits_beside_the_reservations() {
        let mib = 1 << 20;
        assert_eq!(Placement::choose(Some(mib), Some(2), mib), Placement::Disk);
        assert_eq!(Placement::choose(Some(mib), Some(2), mib + 1), Placement::Memory);
        assert_eq!(Placement::choose(Some(mib), None, 0), Placement::Memory);
        assert_eq!(Placement::choose(None, Some(2), 0), Placement::Memory);
    }
}
