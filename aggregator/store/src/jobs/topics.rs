//! Job summaries for lists: the `job` table's small columns, such as name and state, and each job's topic (its dataset
//! and purpose).
//!
//! Callers derive the dataset and purpose from the specification.

use crate::Store;
use crate::model::{JobState, StoreError};
use crate::sql::{map_rows, query, query_as};

/// Selects all jobs, newest first. Insertion order breaks ties within one second.
const SELECT_JOB_LIST: &str =
    "SELECT job.id, job.name, job.submitter, job.submitted_at, job.state, coalesce(topic.dataset, ''), coalesce(topic.purpose, ''),
         coalesce(topic.sql_text, ''), arrangement.retired_at IS NOT NULL, project_job.project
     FROM job LEFT JOIN topic ON topic.job = job.id LEFT JOIN arrangement ON arrangement.job = job.id
     LEFT JOIN project_job ON project_job.job = job.id
     ORDER BY job.submitted_at DESC, job.rowid DESC";

/// A job's dataset and purpose.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Topic {
    /// The dataset.
    pub dataset: String,
    /// For a query, a description in words that is generated from the compiled query. For any other job, the
    /// `description` in its specification.
    pub purpose: String,
    /// The SQL of a query, if its submitter has sent it. The specification has only the compiled query.
    pub sql: String,
}

/// A job in a list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListedJob {
    /// The job's identifier.
    pub id: String,
    /// The job's name.
    pub name: String,
    /// The submitter.
    pub submitter: String,
    /// Submission time, in Unix seconds.
    pub submitted_at: i64,
    /// The lifecycle state.
    pub state: JobState,
    /// Whether the job is retired, which hides it from default lists.
    pub retired: bool,
    /// The dataset and purpose; empty until [`Store::put_topics`] has stored them.
    pub topic: Topic,
    /// The project that it belongs to.
    pub project: Option<String>,
}

impl Store {
    /// All jobs, the newest first.
    pub async fn list_jobs(&self) -> Result<Vec<ListedJob>, StoreError> {
        let rows = query(SELECT_JOB_LIST).fetch_all(&self.pool).await?;
        map_rows(
            &rows,
            |(
                id,
                name,
                submitter,
                submitted_at,
                state,
                dataset,
                purpose,
                sql,
                retired,
                project,
            )| {
                let (state, topic) =
                    (String::as_str(&state).parse()?, Topic { dataset, purpose, sql });
                Ok(ListedJob { id, name, submitter, submitted_at, state, retired, topic, project })
            },
        )
    }

    /// Returns the identifier and specification of up to `limit` jobs without a stored topic.
    pub async fn jobs_without_topic(
        &self,
        limit: u32,
    ) -> Result<Vec<(String, String)>, StoreError> {
        let select =
            "SELECT id, specification FROM job WHERE id NOT IN (SELECT job FROM topic) LIMIT $1";
        query_as(select).bind(limit).fetch_all(&self.pool).await
    }

    /// Returns the SQL of a query, or an empty string.
    pub async fn sql_of(&self, job: &str) -> Result<String, StoreError> {
        let select = query_as::<(String,)>("SELECT sql_text FROM topic WHERE job = $1");
        Ok(select.bind(job).fetch_optional(&self.pool).await?.unwrap_or_default().0)
    }

    /// Stores the topics of these jobs. A stored topic only gains its SQL.
    pub async fn put_topics(&self, topics: &[(String, Topic)]) -> Result<(), StoreError> {
        let mut tx = self.pool.begin().await?;
        for (job, Topic { dataset, purpose, sql }) in topics {
            let insert = "INSERT INTO topic (job, dataset, purpose, sql_text) VALUES ($1, $2, $3, $4)
                 ON CONFLICT (job) DO UPDATE SET sql_text = excluded.sql_text WHERE topic.sql_text = ''";
            let insert = query(insert).bind(job).bind(dataset).bind(purpose).bind(sql);
            insert.execute(&mut tx).await?;
        }
        tx.commit().await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Store;

    #[tokio::test]
    async fn job_list_is_newest_first_and_uses_a_covering_index() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(&dir.path().join("a.db")).await.unwrap();
        for (id, at) in [("b", 1), ("a", 2), ("z", 2), ("c", 2)] {
            store.submit(id, "toy", "spec", "local", at, None).await.unwrap();
        }
        let topic = Topic {
            sql: String::new(),
            dataset: "flights".to_owned(),
            purpose: "How many?".to_owned(),
        };
        assert_eq!(store.jobs_without_topic(9).await.unwrap().len(), 4);
        store.put_topics(&[("z".to_owned(), topic.clone())]).await.unwrap();
        let mut without_topic = store.jobs_without_topic(9).await.unwrap();
        without_topic.sort();
        assert_eq!(without_topic[0], ("a".to_owned(), "spec".to_owned()));
        assert_eq!((without_topic.len(), store.jobs_without_topic(2).await.unwrap().len()), (3, 2));
        let done_state = Some((JobState::Done, String::new()));
        store
            .commit("a", &crate::Commit { state: done_state, ..Default::default() })
            .await
            .unwrap();
        store.retire("a", 5).await.unwrap();
        let listed = store.list_jobs().await.unwrap();
        let ids: Vec<_> = listed.iter().map(|job| job.id.as_str()).collect();
        assert_eq!(ids, ["c", "z", "a", "b"]);
        assert_eq!((&listed[1].topic, listed[2].retired, listed[3].retired), (&topic, true, false));

        let plan = query(format!("EXPLAIN QUERY PLAN {SELECT_JOB_LIST}"));
        let steps = plan.fetch_all(&store.pool).await.unwrap();
        let steps: Vec<String> = steps.iter().map(|step| step.try_get("detail").unwrap()).collect();
        let index = "COVERING INDEX job_listed";
        assert!(steps.iter().any(|step| step.contains(index)), "{steps:?}");
    }
}
