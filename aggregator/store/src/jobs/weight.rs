//! The share of its weight that a job's rounds need, and the agencies without which a user has let it go on.
//!
//! This module does not know the agencies' weights.

use super::queue::SET_HELD;
use crate::Store;
use crate::model::StoreError;
use crate::sql::{query, query_scalar};

impl Store {
    /// Stores the share for a job that is about to be queued.
    pub async fn put_min_weight_share(&self, job: &str, share: f64) -> Result<(), StoreError> {
        let insert = query("INSERT INTO required_weight (job, min_share) VALUES ($1, $2)");
        insert.bind(job).bind(share.to_string().as_str()).execute(&self.pool).await?;
        Ok(())
    }

    /// Returns a job's share, or `None` if its rounds need none.
    pub async fn min_weight_share(&self, job: &str) -> Result<Option<f64>, StoreError> {
        let select = "SELECT min_share FROM required_weight WHERE job = $1";
        let share: Option<String> =
            query_scalar(select).bind(job).fetch_optional(&self.pool).await?;
        let share = share.map(|share| share.parse()).transpose();
        share.map_err(|_| StoreError::Corrupt("required_weight.min_share"))
    }

    /// Releases a job's hold, and lets it go on without these agencies. Returns false if the job has ended.
    pub async fn excuse_agencies(
        &self,
        job: &str,
        agencies: &[String],
    ) -> Result<bool, StoreError> {
        let mut tx = self.pool.begin().await?;
        let released = query(SET_HELD).bind(false).bind(job).execute(&mut tx).await?;
        for agency in agencies {
            let insert =
                "INSERT INTO excused_agency (job, agency) VALUES ($1, $2) ON CONFLICT DO NOTHING";
            query(insert).bind(job).bind(agency).execute(&mut tx).await?;
        }
        tx.commit().await?;
        Ok(released.rows_affected() > 0)
    }

    /// Returns the agencies of all calls of [`Self::excuse_agencies`] for a job.
    pub async fn excused_agencies(&self, job: &str) -> Result<Vec<String>, StoreError> {
        let select = "SELECT agency FROM excused_agency WHERE job = $1 ORDER BY agency";
        query_scalar(select).bind(job).fetch_all(&self.pool).await
    }
}
