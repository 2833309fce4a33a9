//! The withdrawals of datasets that a job has used, one signed agency statement per line.
//!
//! A verifier cannot tell from the evidence whether the aggregator omitted a withdrawal, but the agency also keeps its
//! signed statement in its own audit log.

use tributary_job::Job;
use tributary_job::source::SignedWithdrawal;

use crate::error::EvidenceError;
use crate::files::RunDir;

/// The file name. The file is absent if no dataset was withdrawn.
pub const WITHDRAWALS: &str = "withdrawals.jsonl";

/// Reads and verifies the dataset withdrawals in a job's evidence.
///
/// # Errors
/// [`EvidenceError::Refused`] for a line that is not about the job's dataset or not signed by one of its agencies.
pub fn withdrawals(run: &RunDir, job: &Job) -> Result<Vec<SignedWithdrawal>, EvidenceError> {
    let parse_line = |(line, text): (usize, &str)| {
        let refuse = |problem: String| {
            EvidenceError::refused(WITHDRAWALS, format!("line {}: {problem}", line + 1))
        };
        let withdrawal: SignedWithdrawal =
            serde_json::from_str(text).map_err(|e| refuse(e.to_string()))?;
        withdrawal.verify_in(job).map_err(refuse)?;
        Ok(withdrawal)
    };
    run.read_optional(WITHDRAWALS)?.lines().enumerate().map(parse_line).collect()
}

#[cfg(test)]
mod tests {
    use tributary_job::source::withdrawal_digest;

    use super::*;
    use crate::sources::tests::{job, key};

    #[test]
    fn only_an_agency_of_the_job_withdraws_its_dataset() {
        let job = job("00");
        let folder = tempfile::tempdir().unwrap();
        let read = |agency: &str, dataset: &str, signer: usize| {
            let signature = key(signer).sign(&withdrawal_digest(agency, dataset, 5).0);
            let withdrawal = SignedWithdrawal {
                agency: agency.into(),
                dataset: dataset.into(),
                at: 5,
                signature: hex::encode(signature),
            };
            let line = serde_json::to_string(&withdrawal).unwrap() + "\n";
            std::fs::write(folder.path().join(WITHDRAWALS), line).unwrap();
            withdrawals(&RunDir::new(folder.path()), &job)
        };
        assert_eq!(read("north", "toy", 0).unwrap().len(), 1);
        // A withdrawal is rejected if it is signed with another agency's key, names another dataset, or names an agency
        // outside the job.
        for (agency, dataset, signer) in
            [("north", "toy", 1), ("north", "t", 0), ("mars", "toy", 0)]
        {
            let error = read(agency, dataset, signer).unwrap_err().to_string();
            assert!(error.contains("withdrawals.jsonl: line 1"), "{error}");
        }
        std::fs::remove_file(folder.path().join(WITHDRAWALS)).unwrap();
        assert!(withdrawals(&RunDir::new(folder.path()), &job).unwrap().is_empty());
    }
}
