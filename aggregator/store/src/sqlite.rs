//! The embedded default: one SQLite file in WAL mode, every commit synced.
//!
//! The daemon and the operator's command line open the same file at the same time; SQLite's own
//! locks order them.

use std::path::{Path, PathBuf};
use std::time::Duration;

use sqlx::sqlite::{
    SqliteConnectOptions, SqliteJournalMode, SqlitePool, SqlitePoolOptions, SqliteRow,
    SqliteSynchronous,
};
use sqlx::{Connection as _, Row, Sqlite, Transaction};

use tributary_daemon::database;
use tributary_daemon::database::pieces;

use crate::former::Left;
use crate::model::{
    Agency, CertificateRefusal, CertifiedState, Commit, Job, JobHead, JobState, NewCertificate,
    StoreError, TokenRefusal,
};
use crate::piecewise::{self, PIECE, PiecewiseValue};
use crate::rows::{array, each};
use crate::{identity, origins, schema};

/// How long a write waits for another program's: a step of the largest model has some gigabytes.
const PATIENCE: Duration = Duration::from_secs(120);

/// A certified state among the values in pieces.
pub(crate) const STATE: &str = "state";

/// Everything the aggregator must not forget. Each call is one transaction: durable when it returns `Ok`, without effect
/// when it returns `Err`.
#[derive(Debug, Clone)]
pub struct Store {
    pub(crate) pool: SqlitePool,
    folder: PathBuf,
    /// Longest piece of a large value, bytes.
    piece: usize,
}

impl Store {
    /// Opens the file, makes it if absent, and brings its schema up to date.
    ///
    /// # Errors
    /// If the file cannot be opened or its schema is newer than this software.
    pub async fn open(path: &Path) -> Result<Self, StoreError> {
        Self::with(options(path)).await
    }

    async fn with(options: SqliteConnectOptions) -> Result<Self, StoreError> {
        let folder = options.get_filename().parent().unwrap_or(Path::new("")).to_owned();
        let pool = SqlitePoolOptions::new().max_connections(4).after_release(|connection, _| {
            Box::pin(async move {
                // On a full disk SQLite takes a transaction back by itself, and sqlx believes to be in it for ever.
                connection.ping().await?;
                Ok(!connection.is_in_transaction())
            })
        });
        let pool = pool.connect_with(options).await?;
        database::migrator(schema::STEPS).run(&pool).await?;
        Ok(Self { pool, folder, piece: PIECE })
    }

    /// Closes the file, checkpointing the log.
    pub async fn close(&self) {
        self.pool.close().await;
    }

    /// Writes a consistent copy of the whole state into a new file, whatever goes on meanwhile, and
    /// checks it.
    ///
    /// # Errors
    /// If there is such a file already, or it cannot be written.
    pub async fn snapshot(&self, path: &Path) -> Result<(), StoreError> {
        database::copy(&self.pool, path).await?;
        let copy = SqliteConnectOptions::new().filename(path).read_only(true);
        let pool = SqlitePoolOptions::new().max_connections(1).connect_with(copy).await?;
        let is_whole = database::is_whole(&pool).await?;
        pool.close().await;
        if is_whole { Ok(()) } else { Err(StoreError::Corrupt("the copy that was made")) }
    }

    /// A write transaction takes the write lock at once, so that it cannot fail halfway for it.
    async fn begin(&self) -> Result<Transaction<'static, Sqlite>, StoreError> {
        Ok(self.pool.begin_with("BEGIN IMMEDIATE").await?)
    }

    async fn write(
        &self,
        job: &str,
        commit: &Commit<impl PiecewiseValue>,
    ) -> Result<(), StoreError> {
        let mut tx = self.begin().await?;
        let (state, reason) = match &commit.state {
            Some((state, reason)) => (Some(state.to_string()), Some(reason.as_str())),
            None => (None, None),
        };
        let updated = sqlx::query(
            // What is over stays over: a cancellation is not overwritten by a step in flight.
            "UPDATE job SET
                 reason = CASE WHEN state IN ('done', 'failed') THEN reason
                               ELSE coalesce(?2, reason) END,
                 state = CASE WHEN state IN ('done', 'failed') THEN state
                              ELSE coalesce(?1, state) END,
                 progress = coalesce(?3, progress), manifest = coalesce(?4, manifest),
                 snapshot = coalesce(?5, snapshot) WHERE id = ?6",
        )
        .bind(state)
        .bind(reason)
        .bind(&commit.progress)
        .bind(&commit.manifest)
        .bind(&commit.snapshot)
        .bind(job)
        .execute(&mut *tx)
        .await?;
        if updated.rows_affected() == 0 {
            return Err(StoreError::UnknownJob(job.to_owned()));
        }
        for (sequence, line) in &commit.record {
            let sequence =
                i64::try_from(*sequence).map_err(|_| StoreError::Corrupt("record.sequence"))?;
            sqlx::query("INSERT INTO record (job, sequence, line) VALUES (?, ?, ?)")
                .bind(job)
                .bind(sequence)
                .bind(line)
                .execute(&mut *tx)
                .await?;
        }
        if let Some((round, lanes)) = &commit.sum {
            let first =
                piecewise::write(&mut tx, (job, &sum_of(*round)), lanes, self.piece).await?;
            sqlx::query("INSERT INTO published_sum (job, round, lanes) VALUES (?, ?, ?)")
                .bind(job)
                .bind(round)
                .bind(first)
                .execute(&mut *tx)
                .await?;
        }
        if let Some(CertifiedState { round, bytes, certificate }) = &commit.certified {
            let first = piecewise::write(&mut tx, (job, STATE), bytes, self.piece).await?;
            sqlx::query(
                "INSERT INTO state (job, round, bytes, certificate) VALUES (?, ?, ?, ?)
                 ON CONFLICT (job) DO UPDATE SET round = excluded.round,
                     bytes = excluded.bytes, certificate = excluded.certificate",
            )
            .bind(job)
            .bind(round)
            .bind(first)
            .bind(certificate)
            .execute(&mut *tx)
            .await?;
        }
        for source in &commit.sources {
            origins::insert(job, source).execute(&mut *tx).await?;
        }
        tx.commit().await?;
        Ok(())
    }

    async fn append<F>(&self, make: F) -> Result<(), StoreError>
    where
        F: FnOnce(Option<&str>) -> Result<(u64, String), StoreError> + Send,
    {
        let mut tx = self.begin().await?;
        let last = sqlx::query("SELECT line FROM own_record ORDER BY sequence DESC LIMIT 1")
            .fetch_optional(&mut *tx)
            .await?;
        let last: Option<String> = last.map(|row| row.try_get(0)).transpose()?;
        let (sequence, line) = make(last.as_deref())?;
        let sequence = i64::try_from(sequence).map_err(|_| StoreError::Corrupt("own_record"))?;
        sqlx::query("INSERT INTO own_record (sequence, line) VALUES (?, ?)")
            .bind(sequence)
            .bind(line)
            .execute(&mut *tx)
            .await?;
        Ok(tx.commit().await?)
    }
}

impl Store {
    /// Where it lies: what is wrong with that disk is wrong with the store.
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// Remembers a one-time token for a member by the hash of its secret.
    pub async fn put_token(
        &self,
        secret_hash: &[u8; 32],
        member: &str,
        expires_at: i64,
    ) -> Result<(), StoreError> {
        sqlx::query("INSERT INTO token (secret_hash, agency, expires_at) VALUES (?, ?, ?)")
            .bind(secret_hash.as_slice())
            .bind(member)
            .bind(expires_at)
            .execute(&self.pool)
            .await?;
        Ok(())
    }

    /// Uses a token up and enrols its member: an agency with a signing key, a person without;
    /// exactly one caller wins. Who enrols again with a fresh token is let in again with the new
    /// keys, and every certificate from before is refused for good.
    pub async fn enrol(
        &self,
        secret_hash: &[u8; 32],
        signing_key: Option<&[u8; 32]>,
        certificate: &NewCertificate,
        now: i64,
    ) -> Result<Result<String, TokenRefusal>, StoreError> {
        let mut tx = self.begin().await?;
        let enrolled = identity::enrol(&mut tx, secret_hash, signing_key, certificate, now).await?;
        if enrolled.is_ok() {
            tx.commit().await?;
        }
        Ok(enrolled)
    }

    /// Remembers a certificate that was renewed from another, before it is handed out.
    pub async fn renewed(
        &self,
        certificate: &NewCertificate,
        now: i64,
    ) -> Result<Result<(), CertificateRefusal>, StoreError> {
        let mut tx = self.begin().await?;
        let renewed = identity::renew(&mut tx, certificate, now).await?;
        if renewed.is_ok() {
            tx.commit().await?;
        }
        Ok(renewed)
    }

    /// All agencies by name.
    pub async fn agencies(&self) -> Result<Vec<Agency>, StoreError> {
        let rows = sqlx::query(
            "SELECT name, signing_key, enrolled_at, revoked_at FROM agency ORDER BY name",
        )
        .fetch_all(&self.pool)
        .await?;
        each(&rows, |(name, key, enrolled_at, revoked_at)| {
            let signing_key = array(key, "agency.signing_key")?;
            Ok(Agency { name, signing_key, enrolled_at, revoked_at })
        })
    }

    /// Revokes a member with every certificate and unused token; `None` if there is neither a member of that name nor
    /// such a token for one. What a person has submitted belongs to nobody from then on: see [`crate::former`]. Their jobs that
    /// are not over end, if `end_jobs` says why, else they go on.
    pub async fn revoke(
        &self,
        member: &str,
        end_jobs: Option<&str>,
        now: i64,
    ) -> Result<Option<Left>, StoreError> {
        let mut tx = self.begin().await?;
        let found = identity::revoke(&mut tx, member, end_jobs, now).await?;
        tx.commit().await?;
        Ok(found)
    }

    /// Revokes one certificate and those that were renewed from it, whoever did that; returns how
    /// many there are, none if the serial number is unknown.
    pub async fn revoke_certificate(&self, serial: &str, now: i64) -> Result<u64, StoreError> {
        let mut tx = self.begin().await?;
        let count = identity::revoke_certificate(&mut tx, serial, now).await?;
        tx.commit().await?;
        Ok(count)
    }

    /// Queues a job that somebody has submitted, with the job from whose model it goes on, if there is one. Nobody
    /// submits one whose access has ended.
    pub async fn submit(
        &self,
        id: &str,
        name: &str,
        specification: &str,
        submitter: &str,
        now: i64,
        from_job: Option<&str>,
    ) -> Result<(), StoreError> {
        let done = sqlx::query(
            "INSERT INTO job (id, name, specification, submitter, submitted_at, from_job, state)
             SELECT ?1, ?2, ?3, ?4, ?5, ?6, 'waiting'
             WHERE NOT EXISTS (SELECT 1 FROM person WHERE member = ?4 AND revoked_at IS NOT NULL)",
        )
        .bind(id)
        .bind(name)
        .bind(specification)
        .bind(submitter)
        .bind(now)
        .bind(from_job)
        .execute(&self.pool)
        .await?;
        match done.rows_affected() {
            0 => Err(StoreError::Gone(submitter.to_owned())),
            _ => Ok(()),
        }
    }

    /// All jobs, oldest first.
    pub async fn jobs(&self) -> Result<Vec<Job>, StoreError> {
        let rows = sqlx::query("SELECT * FROM job ORDER BY submitted_at, id")
            .fetch_all(&self.pool)
            .await?;
        rows.iter().map(job_of_row).collect()
    }

    /// Jobs that wait or train, oldest first, without what is large about them: cheap enough to
    /// ask all the time.
    pub async fn open_jobs(&self) -> Result<Vec<JobHead>, StoreError> {
        let rows = sqlx::query(
            "SELECT id, state FROM job WHERE state IN ('waiting', 'training')
             ORDER BY submitted_at, id",
        )
        .fetch_all(&self.pool)
        .await?;
        each(&rows, |(id, state): (_, String)| Ok(JobHead { id, state: state.parse()? }))
    }

    /// Where a job stands, and why; `None` if there is no such job. As cheap as
    /// [`Store::open_jobs`].
    pub async fn job_state(&self, id: &str) -> Result<Option<(JobState, String)>, StoreError> {
        let row = sqlx::query("SELECT state, reason FROM job WHERE id = ?")
            .bind(id)
            .fetch_optional(&self.pool)
            .await?;
        row.map(|row| Ok((row.try_get::<String, _>(0)?.parse()?, row.try_get(1)?))).transpose()
    }

    /// One job.
    pub async fn job(&self, id: &str) -> Result<Option<Job>, StoreError> {
        let row = sqlx::query("SELECT * FROM job WHERE id = ?")
            .bind(id)
            .fetch_optional(&self.pool)
            .await?;
        row.as_ref().map(job_of_row).transpose()
    }

    /// Everything one step of a job changes, at once.
    pub async fn commit(&self, job: &str, commit: &Commit) -> Result<(), StoreError> {
        self.commit_piecewise(job, commit).await
    }

    /// The same, of a sum and a state that are read piece by piece.
    pub async fn commit_piecewise(
        &self,
        job: &str,
        commit: &Commit<impl PiecewiseValue>,
    ) -> Result<(), StoreError> {
        self.write(job, commit).await.map_err(|error| error.in_folder(&self.folder))
    }

    /// The record's lines in order.
    pub async fn record(&self, job: &str) -> Result<Vec<String>, StoreError> {
        Ok(sqlx::query_scalar("SELECT line FROM record WHERE job = ? ORDER BY sequence")
            .bind(job)
            .fetch_all(&self.pool)
            .await?)
    }

    /// Appends a line to the aggregator's own record: `make` gets the newest line and returns the
    /// next one with its number. Nobody else appends meanwhile.
    pub async fn append_own<F>(&self, make: F) -> Result<(), StoreError>
    where
        F: FnOnce(Option<&str>) -> Result<(u64, String), StoreError> + Send,
    {
        self.append(make).await.map_err(|error| error.in_folder(&self.folder))
    }

    /// The lines of the aggregator's own record in order.
    pub async fn own_record(&self) -> Result<Vec<String>, StoreError> {
        Ok(sqlx::query_scalar("SELECT line FROM own_record ORDER BY sequence")
            .fetch_all(&self.pool)
            .await?)
    }

    /// The rounds that have a published sum, in order.
    pub async fn summed_rounds(&self, job: &str) -> Result<Vec<u32>, StoreError> {
        Ok(sqlx::query_scalar("SELECT round FROM published_sum WHERE job = ? ORDER BY round")
            .bind(job)
            .fetch_all(&self.pool)
            .await?)
    }

    /// The published sum of a round; `None` if there is none.
    pub async fn sum(&self, job: &str, round: u32) -> Result<Option<Vec<u8>>, StoreError> {
        let mut tx = self.pool.begin().await?;
        let row = sqlx::query("SELECT lanes FROM published_sum WHERE job = ? AND round = ?")
            .bind(job)
            .bind(round)
            .fetch_optional(&mut *tx)
            .await?;
        let Some(row) = row else { return Ok(None) };
        let first: Vec<u8> = row.try_get(0)?;
        Ok(Some(pieces::read(&mut tx, (job, &sum_of(round)), first).await?))
    }

    /// The published sums by round, all of them in memory: for large models take one [`Store::sum`] at a time, or
    /// [`Store::part`].
    pub async fn sums(&self, job: &str) -> Result<Vec<(u32, Vec<u8>)>, StoreError> {
        let mut sums = Vec::new();
        for round in self.summed_rounds(job).await? {
            sums.extend(self.sum(job, round).await?.map(|sum| (round, sum)));
        }
        Ok(sums)
    }

    /// The newest certified state.
    pub async fn state(&self, job: &str) -> Result<Option<CertifiedState>, StoreError> {
        // One moment: the next step takes the place of column and pieces.
        let mut tx = self.pool.begin().await?;
        let row = sqlx::query("SELECT round, bytes, certificate FROM state WHERE job = ?")
            .bind(job)
            .fetch_optional(&mut *tx)
            .await?;
        let Some(row) = row else { return Ok(None) };
        let (round, certificate) = (row.try_get(0)?, row.try_get(2)?);
        let first: Vec<u8> = row.try_get(1)?;
        let bytes = pieces::read(&mut tx, (job, STATE), first).await?;
        Ok(Some(CertifiedState { round, bytes, certificate }))
    }
}

fn options(path: &Path) -> SqliteConnectOptions {
    SqliteConnectOptions::new()
        .filename(path)
        .create_if_missing(true)
        .journal_mode(SqliteJournalMode::Wal)
        .synchronous(SqliteSynchronous::Full)
        .foreign_keys(true)
        .busy_timeout(PATIENCE)
}

/// A round's sum among the values in pieces.
pub(crate) fn sum_of(round: u32) -> String {
    format!("sum {round}")
}

pub(crate) fn job_of_row(row: &SqliteRow) -> Result<Job, StoreError> {
    Ok(Job {
        id: row.try_get("id")?,
        name: row.try_get("name")?,
        specification: row.try_get("specification")?,
        submitted_at: row.try_get("submitted_at")?,
        submitter: row.try_get("submitter")?,
        from_job: row.try_get("from_job")?,
        state: row.try_get::<String, _>("state")?.parse::<JobState>()?,
        reason: row.try_get("reason")?,
        progress: row.try_get("progress")?,
        manifest: row.try_get("manifest")?,
        snapshot: row.try_get("snapshot")?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::FailureCause;

    #[tokio::test]
    async fn sqlite_passes_the_conformance_suite() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(&dir.path().join("a.db")).await.unwrap();
        crate::conformance::suite(&store).await;
    }

    /// The same with every value above one byte in pieces.
    #[tokio::test]
    async fn values_in_pieces_pass_the_conformance_suite() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(&dir.path().join("a.db")).await.unwrap();
        crate::conformance::suite(&Store { piece: 1, ..store }).await;
    }

    #[tokio::test]
    async fn a_large_value_is_written_in_pieces_and_what_is_replaced_leaves_none() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a.db");
        let store = Store { piece: 4, ..Store::open(&path).await.unwrap() };
        store.submit("j", "n", "spec", "local", 5, None).await.unwrap();
        let value = |length: u8| (0..length).collect::<Vec<u8>>();
        for (round, length) in (0_u32..).zip([0_u8, 3, 4, 5, 8, 30, 9, 1]) {
            let certified =
                Some(CertifiedState { round, bytes: value(length), certificate: vec![1] });
            let sum = Some((round, value(length)));
            store.commit("j", &Commit { certified, sum, ..Commit::default() }).await.unwrap();
            assert_eq!(store.state("j").await.unwrap().unwrap().bytes, value(length));
            assert_eq!(store.sum("j", round).await.unwrap(), Some(value(length)));
            let pieces = sqlx::query("SELECT count(*) FROM piece WHERE what = 'state'");
            let pieces: i64 = pieces.fetch_one(&store.pool).await.unwrap().get(0);
            assert_eq!(pieces, i64::from(length.div_ceil(4).saturating_sub(1)), "{length}");
        }
        assert_eq!(store.summed_rounds("j").await.unwrap(), (0..8).collect::<Vec<_>>());
        assert_eq!(store.sum("j", 8).await.unwrap(), None);
        // Whatever the length of pieces was when they were written, and in a copy.
        let copy = dir.path().join("copy.db");
        store.snapshot(&copy).await.unwrap();
        let copy = Store::open(&copy).await.unwrap();
        assert_eq!(copy.sum("j", 5).await.unwrap(), Some(value(30)));
    }

    #[tokio::test]
    async fn a_full_disk_is_named_with_its_folder_and_passes_where_a_wrong_step_does_not() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a.db");
        let store = Store::open(&path).await.unwrap();
        store.submit("j", "n", "spec", "local", 5, None).await.unwrap();
        let small = options(&path).pragma("max_page_count", "100");
        let small = Store::with(small).await.unwrap();
        let sum = |bytes| Commit { sum: Some((0, vec![7; bytes])), ..Commit::default() };
        // More often than there are connections: none is stuck in a transaction that SQLite has taken back.
        for _ in 0..9 {
            let full = small.commit("j", &sum(1 << 20)).await.unwrap_err();
            assert_eq!(full.failure_cause(), FailureCause::Full, "{full}");
            assert!(full.failure_cause().is_temporary());
            let said = full.to_string();
            assert!(said.contains(dir.path().to_str().unwrap()), "{said}");
            assert!(said.contains("Free disk space") && !said.contains("backup"), "{said}");
        }
        small.commit("j", &Commit::default()).await.unwrap();
        store.commit("j", &sum(1 << 20)).await.unwrap();
        // The same round again is a defect of that job, and nobody else's trouble.
        let twice = store.commit("j", &sum(1)).await.unwrap_err();
        assert_eq!(twice.failure_cause(), FailureCause::Operation);
    }

    #[tokio::test]
    async fn everything_is_there_after_reopening() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a.db");
        let store = Store::open(&path).await.unwrap();
        store.submit("j", "n", "spec", "local", 5, None).await.unwrap();
        let commit = Commit { record: vec![(0, "line".into())], ..Commit::default() };
        store.commit("j", &commit).await.unwrap();
        store.close().await;
        let again = Store::open(&path).await.unwrap();
        assert_eq!(again.record("j").await.unwrap(), ["line"]);
    }

    #[tokio::test]
    async fn a_copy_is_whole_while_others_write() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(&dir.path().join("a.db")).await.unwrap();
        store.submit("j", "n", "spec", "local", 5, None).await.unwrap();
        let writer = store.clone();
        let writes = tokio::spawn(async move {
            for i in 0..200_u64 {
                let record = vec![(i, format!("line {i}"))];
                writer.commit("j", &Commit { record, ..Commit::default() }).await.unwrap();
            }
        });
        let copy = dir.path().join("copy.db");
        while store.record("j").await.unwrap().len() < 20 {}
        store.snapshot(&copy).await.unwrap();
        writes.await.unwrap();
        assert!(store.snapshot(&copy).await.is_err(), "nothing is overwritten");
        let copied = Store::open(&copy).await.unwrap().record("j").await.unwrap();
        assert!((20..=200).contains(&copied.len()), "{}", copied.len());
        for (i, line) in copied.iter().enumerate() {
            assert_eq!(*line, format!("line {i}"), "a record without a gap");
        }
    }

    /// The schema of version 0.1.0, filled, opened by this version.
    #[tokio::test]
    async fn a_database_of_the_previous_schema_is_brought_up_to_date_with_everything_in_it() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a.db");
        let options = SqliteConnectOptions::new().filename(&path).create_if_missing(true);
        let pool = SqlitePoolOptions::new().connect_with(options).await.unwrap();
        let mut previous = database::migrator(schema::STEPS);
        let old: Vec<_> = previous.migrations.iter().filter(|m| m.version <= 1).cloned().collect();
        assert_eq!(old.len(), 1);
        previous.migrations = old.into();
        previous.run(&pool).await.unwrap();
        for statement in [
            "INSERT INTO agency VALUES ('nih', x'0101010101010101010101010101010101010101010101010101010101010101', 7, NULL)",
            "INSERT INTO job VALUES ('j', 'toy', 'name = 1', 5, 'training', '', '{}', '{}', x'02')",
            "INSERT INTO record VALUES ('j', 0, 'line 0')",
            "INSERT INTO published_sum VALUES ('j', 0, x'03')",
            "INSERT INTO state VALUES ('j', 1, x'04', x'05')",
        ] {
            sqlx::query(statement).execute(&pool).await.unwrap();
        }
        pool.close().await;
        let store = Store::open(&path).await.unwrap();
        let agency = store.agencies().await.unwrap().remove(0);
        assert_eq!((agency.name.as_str(), agency.enrolled_at), ("nih", 7));
        let job = store.job("j").await.unwrap().unwrap();
        assert_eq!((job.state, job.submitter.as_str()), (JobState::Training, "local"));
        assert_eq!(job.from_job, None);
        assert_eq!(store.record("j").await.unwrap(), ["line 0"]);
        assert_eq!(store.sums("j").await.unwrap(), [(0, vec![3])]);
        assert_eq!(store.state("j").await.unwrap().unwrap().certificate, [5]);
        assert_eq!(store.own_record().await.unwrap(), [""; 0]);
    }

    #[tokio::test]
    async fn a_schema_from_the_future_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a.db");
        let store = Store::open(&path).await.unwrap();
        sqlx::query(
            "INSERT INTO _sqlx_migrations (version, description, success, checksum, execution_time)
             VALUES (9999, 'future', 1, x'00', 0)",
        )
        .execute(&store.pool)
        .await
        .unwrap();
        store.close().await;
        assert!(matches!(Store::open(&path).await, Err(StoreError::Migration(_))));
    }

    #[tokio::test]
    async fn a_file_that_is_no_database_is_an_error_and_stays_as_it_was() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a.db");
        std::fs::write(&path, b"something of somebody's that is not a database at all").unwrap();
        assert!(Store::open(&path).await.is_err());
        assert!(std::fs::read(&path).unwrap().starts_with(b"something"));
    }
}
