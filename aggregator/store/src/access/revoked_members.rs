//! The jobs and studies of revoked members. These jobs and studies are reassigned to a name that no member can have, so
//! that a later holder of the original name does not own them.
//!
//! This module does not parse job specifications or the texts of studies.

use time::OffsetDateTime;

use crate::model::{JobState, StoreError};
use crate::sql::{Transaction, array, map_rows, query};

/// The suffix after the name of a revoked member in stored rows. It is part of the stored format: never reword it.
const REVOKED_SUFFIX: &str = " (revoked ";

/// The jobs and studies of a member that had not ended when the member was revoked.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct OrphanedWork {
    /// The unfinished jobs and their states, oldest first.
    pub jobs: Vec<(String, JobState)>,
    /// Hashes of the studies that the revocation ended.
    pub studies: Vec<[u8; 32]>,
}

/// Detaches all data from a member's name and ends their studies. Also ends their unfinished jobs if `end_jobs` gives a
/// reason and its code.
pub(crate) async fn detach_member(
    tx: &mut Transaction,
    member: &str,
    end_jobs: Option<(&str, &str)>,
    now: i64,
) -> Result<OrphanedWork, StoreError> {
    // Lock the job rows to block concurrent transactions that store these jobs' progress (`Store::commit`), which take
    // no other lock on PostgreSQL.
    let lock =
        "UPDATE job SET state = state WHERE submitter = $1 AND state IN ('waiting', 'training')";
    query(lock).bind(member).execute(&mut *tx).await?;
    let unfinished_jobs =
        "SELECT id, state FROM job WHERE submitter = $1 AND state IN ('waiting', 'training')
         ORDER BY submitted_at, id";
    let unfinished_jobs = query(unfinished_jobs).bind(member).fetch_all(&mut *tx).await?;
    let jobs = map_rows(&unfinished_jobs, |(id, state): (_, String)| Ok((id, state.parse()?)))?;
    if let Some((reason, code)) = end_jobs {
        query(
            "UPDATE job SET state = 'failed', reason = $1, reason_code = $3
             WHERE submitter = $2 AND state IN ('waiting', 'training')",
        )
        .bind(reason)
        .bind(member)
        .bind(code)
        .execute(&mut *tx)
        .await?;
    }
    let studies =
        "SELECT hash FROM study WHERE submitter = $1 AND ended_at IS NULL ORDER BY at, hash";
    let studies = query(studies).bind(member).fetch_all(&mut *tx).await?;
    let studies = map_rows(&studies, |(hash,)| array(hash, "study.hash"))?;
    let end_studies = "UPDATE study SET ended_at = $1 WHERE submitter = $2 AND ended_at IS NULL";
    query(end_studies).bind(now).bind(member).execute(&mut *tx).await?;
    let revoked_name = detached_name(member, now);
    for rename in [
        "UPDATE study SET submitter = $1 WHERE submitter = $2",
        "UPDATE job SET submitter = $1 WHERE submitter = $2",
    ] {
        query(rename).bind(&revoked_name).bind(member).execute(&mut *tx).await?;
    }
    // Delete the personal details, because the next holder of the name may be a different person.
    let delete_details = "DELETE FROM person_details WHERE subject = $1";
    query(delete_details).bind(member).execute(&mut *tx).await?;
    crate::projects::remove_from_all_projects(tx, member).await?;
    crate::notifications::delete_for_member(tx, member).await?;
    Ok(OrphanedWork { jobs, studies })
}

/// Returns the name that replaces a submitter who loses access at the Unix time `now`.
pub(crate) fn detached_name(submitter: &str, now: i64) -> String {
    let day = OffsetDateTime::from_unix_timestamp(now).unwrap_or(OffsetDateTime::UNIX_EPOCH).date();
    format!("{}{REVOKED_SUFFIX}{day})", member_of(submitter))
}

/// Returns whether a submitter has lost access to the job or study.
#[must_use]
pub fn is_detached(submitter: &str) -> bool {
    submitter.contains(REVOKED_SUFFIX)
}

/// Returns the member name of a submitter, without the revocation suffix.
#[must_use]
pub fn member_of(submitter: &str) -> &str {
    submitter.split_once(REVOKED_SUFFIX).map_or(submitter, |(member, _)| member)
}

#[cfg(test)]
mod tests {
    use sqlx::sqlite::{SqliteConnectOptions, SqlitePoolOptions};

    use super::*;
    use crate::testing::{KEY, database};
    use crate::{Destination, Store, schema};

    #[tokio::test]
    async fn migration_detaches_only_the_work_of_revoked_members() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a.db");
        let options = SqliteConnectOptions::new().filename(&path).create_if_missing(true);
        let pool = SqlitePoolOptions::new().connect_with(options).await.unwrap();
        let mut old_migrator = tributary_daemon::database::migrator(schema::MIGRATIONS);
        // Migration 95 is the one under test.
        let old_migrations =
            old_migrator.migrations.iter().filter(|step| step.version < 95).cloned();
        old_migrator.migrations = old_migrations.collect::<Vec<_>>().into();
        old_migrator.run(&pool).await.unwrap();
        // The last column of `person` is the revocation time. Only Bob is revoked, at Unix time 90000 (1970-01-02).
        for statement in [
            "INSERT INTO person VALUES ('researcher/ada', 5, NULL), ('researcher/bob', 5, 90000)",
            "INSERT INTO study VALUES (zeroblob(32), '{}', 'researcher/ada', 7),
                 (x'0101010101010101010101010101010101010101010101010101010101010101', '{}', 'researcher/bob', 6)",
            "INSERT INTO job (id, name, specification, submitted_at, state, submitter) VALUES
                 ('a', 'toy', '', 1, 'training', 'researcher/ada'), ('b', 'toy', '', 2, 'training', 'researcher/bob'),
                 ('c', 'toy', '', 3, 'done', 'local')",
        ] {
            sqlx::query(statement).execute(&pool).await.unwrap();
        }
        pool.close().await;
        let store = Store::open(&path).await.unwrap();
        let jobs = store.jobs().await.unwrap();
        let jobs: Vec<_> = jobs.iter().map(|job| (job.submitter.as_str(), job.state)).collect();
        let revoked_name = "researcher/bob (revoked 1970-01-02)";
        let [training, done] = [JobState::Training, JobState::Done];
        assert_eq!(jobs, [("researcher/ada", training), (revoked_name, training), ("local", done)]);
        let studies = store.studies().await.unwrap();
        let studies = studies.iter().map(|study| (study.submitter.as_str(), study.ended_at));
        let expected = [("researcher/ada", None), (revoked_name, Some(90_000))];
        assert_eq!(studies.collect::<Vec<_>>(), expected);
        // The requests of such old studies did not say who receives the models.
        assert!(!store.study_names_recipients(&[0; 32]).await.unwrap());

        // Copying the database to PostgreSQL and back preserves its jobs, studies and persons.
        let Some(postgres) = tributary_launcher::Postgres::shared().unwrap() else { return };
        let (server, round_trip) = (database(&postgres), dir.path().join("back.db"));
        store.copy_to(&Destination::Server(server.clone()), None, &KEY).await.unwrap();
        let postgres_store = Store::connect(&server, dir.path(), &KEY).await.unwrap();
        postgres_store.copy_to(&Destination::File(round_trip.clone()), None, &KEY).await.unwrap();
        let round_trip = Store::open(&round_trip).await.unwrap();
        assert_eq!(round_trip.jobs().await.unwrap(), store.jobs().await.unwrap());
        assert_eq!(round_trip.studies().await.unwrap(), store.studies().await.unwrap());
        assert_eq!(round_trip.persons().await.unwrap(), store.persons().await.unwrap());
    }
}
