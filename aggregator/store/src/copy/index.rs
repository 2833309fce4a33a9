//! The index of a backup's contents. An incremental backup compares the index of its base backup with the current
//! database to find the changes.
//!
//! Logs are append-only and hash-chained, so an equal last line proves an equal prefix. A round's published sum is
//! written once, together with its job log entry, and changes only when it is pruned.
//! In table and field names, `record` is a job log and `own_record` is
//! the audit log.

use std::collections::BTreeMap;

use aws_lc_rs::digest::{Context, SHA256};
use serde::{Deserialize, Serialize};

use super::tables::{Filter, Table};
use super::walk::hash_value;
use crate::jobs::prune::IS_PRUNED_SQL;
use crate::model::StoreError;
use crate::objects::object_name;
use crate::schema::MIGRATIONS;
use crate::sql::{ToValue, Transaction, Value, query, query_as, query_scalar};

/// The length in bytes to which the index truncates its digests.
const DIGEST_BYTES: usize = 12;

/// SQL expressions, on a row of `job`, for the length of the job's log and its number of rounds.
pub(super) const JOB_LENGTHS_SQL: &str =
    "(SELECT coalesce(max(sequence), -1) + 1 FROM record WHERE record.job = job.id),
     (SELECT coalesce(max(round), -1) + 1 FROM published_sum WHERE published_sum.job = job.id)";

/// A summary of the database contents that a backup restores, including the data in its base backups.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupIndex {
    /// The versions of the migrations that had been applied to the database.
    schema: Vec<i64>,
    pub(super) own_record: LogHead,
    pub(super) jobs: BTreeMap<String, JobIndex>,
    /// The contents of an incremental backup; `None` for a full one.
    pub(super) changes: Option<Changes>,
}

/// A log's length and the digest of its last line.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LogHead(pub(super) u64, String);

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct JobIndex {
    /// A digest of the job's row and of the sequence number of its latest source statement.
    row: String,
    pub(super) record: LogHead,
    pub(super) rounds: u64,
    /// The number of rounds whose sums are pruned.
    #[serde(default)]
    pruned: u64,
    /// A digest of the round certificate of the job's model.
    model: String,
    /// The hexadecimal hashes of the job's objects that were lost from the object store, and so could not be backed up.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) lost: Vec<String>,
}

/// The rows that an incremental backup contains. Tables other than the audit log and the per-job tables are included in
/// full.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Changes {
    /// Sequence number of the first included audit log entry.
    first_own_line: u64,
    jobs: BTreeMap<String, JobChange>,
}

/// The part of one job that an incremental backup contains: its log from `first_line`, its sums from `first_round`, and
/// its model if `has_model` is set.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct JobChange {
    first_line: u64,
    first_round: u64,
    has_model: bool,
}

const WHOLE_JOB: JobChange = JobChange { first_line: 0, first_round: 0, has_model: true };

impl BackupIndex {
    /// Returns whether the backup is incremental, and so cannot be restored without its base backup.
    #[must_use]
    pub fn is_incremental(&self) -> bool {
        self.changes.is_some()
    }

    /// Returns each job for which the backup lacks objects, with the number of missing objects.
    pub fn incomplete_jobs(&self) -> impl Iterator<Item = (&str, usize)> {
        let counts = self.jobs.iter().map(|(id, job)| (id.as_str(), job.lost.len()));
        counts.filter(|(_, count)| *count > 0)
    }

    /// Builds the index of a full backup of the transaction's snapshot. `jobs` describes the `job` table.
    pub(super) async fn read(tx: &mut Transaction, jobs: &Table) -> Result<Self, StoreError> {
        let last = "SELECT sequence + 1, line FROM own_record ORDER BY sequence DESC LIMIT 1";
        let last = query_as::<(u64, String)>(last).fetch_optional(&mut *tx).await?;
        let own_record = last.map(|(length, line)| LogHead(length, digest(line.as_bytes())));
        let mut index = Self {
            schema: MIGRATIONS.iter().map(|step| step.0).collect(),
            own_record: own_record.unwrap_or_default(),
            jobs: BTreeMap::new(),
            changes: None,
        };
        let select = format!(
            "SELECT id, {JOB_LENGTHS_SQL},
                 (SELECT line FROM record WHERE record.job = job.id ORDER BY sequence DESC LIMIT 1),
                 (SELECT certificate FROM state WHERE state.job = job.id),
                 (SELECT max(sequence) FROM source WHERE source.job = job.id),
                 (SELECT count(*) FROM published_sum WHERE published_sum.job = job.id AND {IS_PRUNED_SQL})
             FROM job WHERE rowid BETWEEN $1 AND $2 ORDER BY rowid"
        );
        let mut last_key = Vec::new();
        loop {
            let rows = jobs.rows(tx, &last_key, None).await?;
            let (Some(first), Some(last)) = (rows.first(), rows.last()) else { return Ok(index) };
            last_key = jobs.key_of(last);
            let range =
                query(select.clone()).bind_all(jobs.key_of(first)).bind_all(last_key.clone());
            for (row, details) in rows.iter().zip(range.fetch_all(&mut *tx).await?) {
                let mut hash = Context::new(&SHA256);
                // Skip the first value, the `rowid`, which may change when the database is copied.
                row.iter().skip(1).for_each(|value| hash_value(&mut hash, value));
                hash_value(&mut hash, &Value::Integer(details.try_get(5)?));
                let line: Option<String> = details.try_get(3)?;
                let line = line.map(|line| digest(line.as_bytes())).unwrap_or_default();
                let certificate: Option<Vec<u8>> = details.try_get(4)?;
                let job = JobIndex {
                    row: digest(hash.finish().as_ref()),
                    record: LogHead(details.try_get(1)?, line),
                    rounds: details.try_get(2)?,
                    pruned: details.try_get(6)?,
                    model: certificate.as_deref().map(digest).unwrap_or_default(),
                    lost: Vec::new(),
                };
                index.jobs.insert(details.try_get(0)?, job);
            }
        }
    }

    /// Turns this index into that of an incremental backup relative to `base`. The backup stays full if `base` has a
    /// different schema or its audit log is not a prefix of the current audit log.
    pub(super) async fn make_incremental(
        &mut self,
        base: &Self,
        tx: &mut Transaction,
    ) -> Result<(), StoreError> {
        if base.schema != self.schema || !base.own_record.is_prefix_of_log(None, tx).await? {
            return Ok(());
        }
        let lost = query_scalar::<Vec<u8>>("SELECT sha256 FROM lost_object ORDER BY 1");
        let lost: Vec<_> = lost.fetch_all(&mut *tx).await?.iter().map(hex::encode).collect();
        let removed = base.jobs.keys().filter(|id| !self.jobs.contains_key(*id));
        let mut jobs: BTreeMap<_, _> = removed.map(|id| (id.clone(), WHOLE_JOB)).collect();
        for (id, job) in &mut self.jobs {
            // Build on the base backup's copy of a job only if every object that the base backup lacks is still lost.
            // If such an object has been restored since, back up the whole job again.
            let is_usable = |base_job: &&JobIndex| {
                base_job.lost.iter().all(|name| lost.binary_search(name).is_ok())
            };
            let mut change = WHOLE_JOB;
            if let Some(base_job) = base.jobs.get(id).filter(is_usable) {
                job.lost.clone_from(&base_job.lost);
                if job == base_job {
                    continue;
                }
                if base_job.rounds <= job.rounds
                    && base_job.pruned == job.pruned
                    && base_job.record.is_prefix_of_log(Some(id), tx).await?
                {
                    let has_model = base_job.model != job.model;
                    change = JobChange {
                        first_line: base_job.record.0,
                        first_round: base_job.rounds,
                        has_model,
                    };
                } else {
                    job.lost.clear();
                }
            }
            jobs.insert(id.clone(), change);
        }
        self.changes = Some(Changes { first_own_line: base.own_record.0, jobs });
        Ok(())
    }
}

impl LogHead {
    /// Returns whether the log of `job` (the audit log if `job` is `None`) starts with the entries up to this head.
    async fn is_prefix_of_log(
        &self,
        job: Option<&str>,
        tx: &mut Transaction,
    ) -> Result<bool, StoreError> {
        let Some(last) = self.0.checked_sub(1) else { return Ok(true) };
        let select = match job {
            Some(job) => {
                query_scalar("SELECT line FROM record WHERE job = $1 AND sequence = $2").bind(job)
            }
            None => query_scalar("SELECT line FROM own_record WHERE sequence = $1"),
        };
        let line: Option<String> = select.bind(last).fetch_optional(tx).await?;
        Ok(line.is_some_and(|line| digest(line.as_bytes()) == self.1))
    }
}

impl Changes {
    /// Returns filters for the rows of a table that this incremental backup contains, and that replace those of its
    /// base backup on restore. `None` selects all rows.
    pub(super) fn filters(&self, table: &str) -> Vec<Option<Filter>> {
        let condition = match table {
            "own_record" => {
                let values = vec![self.first_own_line.into_value()];
                return vec![Some(Filter { condition: "sequence >= $1", values })];
            }
            "job" => "id = $1",
            "source" | "state" | "tensor_piece" => "job = $1",
            "record" => "job = $1 AND sequence >= $2",
            "published_sum" => "job = $1 AND round >= $2",
            // The `what` column holds "state", or "sum" followed by a round number.
            "piece" | "object" => {
                "job = $1 AND CASE WHEN what = 'state' THEN $3 = 1
                                   ELSE CAST(substr(what, 5) AS BIGINT) >= $2 END"
            }
            _ => return vec![None],
        };
        let filter = |(id, change): (&String, &JobChange)| {
            let numbers = match table {
                "state" if !change.has_model => return None,
                // A backup that has a line of the job's log has its tensor file, which never changes.
                "tensor_piece" if change.first_line > 0 => return None,
                "record" => vec![change.first_line],
                "published_sum" => vec![change.first_round],
                "piece" | "object" => vec![change.first_round, change.has_model.into()],
                _ => Vec::new(),
            };
            let mut values = vec![id.into_value()];
            values.extend(numbers.into_iter().map(ToValue::into_value));
            Some(Some(Filter { condition, values }))
        };
        self.jobs.iter().filter_map(filter).collect()
    }
}

fn digest(bytes: &[u8]) -> String {
    hex::encode(&object_name(bytes)[..DIGEST_BYTES])
}
