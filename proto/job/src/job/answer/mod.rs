//! Decodes a query's answer from its published sum.

use super::Job;
use crate::plan::attempt::Summands;
use crate::query::{Accuracy, Answer};
use crate::spec::SpecError;

impl Job {
    /// Computes the query's answer from the published sum (a packed integer vector).
    ///
    /// # Errors
    /// If the job is not a query, or the sum has the wrong size.
    pub fn answer(&self, sum: &[u8], summands: impl Into<Summands>) -> Result<Answer, SpecError> {
        let Summands { kind, survivors, .. } = summands.into();
        let operation = self.plan.main().for_attempt(kind, survivors);
        let query_and_release = self.spec().query.as_ref().zip(operation.release());
        let (query, release) = query_and_release
            .ok_or_else(|| SpecError::new("query", "this job trains a model and is not a query"))?;
        let lanes = operation.unpack(sum).ok_or_else(|| {
            let (bytes, sums) = (sum.len(), operation.vector_len);
            SpecError::new(
                "answer",
                format!("the result ({bytes} bytes) cannot be decoded as the query's {sums} sums"),
            )
        })?;
        query.answer(&operation.from_lanes(&lanes), Accuracy::from_release(release, survivors))
    }
}

#[cfg(test)]
mod tests;
