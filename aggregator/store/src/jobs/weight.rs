//! The agencies without which a user has let a job go on.
//!
//! This module does not know the agencies' weights.

use super::queue::SET_HELD;
use crate::Store;
use crate::model::StoreError;
use crate::sql::{query, query_scalar};

impl Store {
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
