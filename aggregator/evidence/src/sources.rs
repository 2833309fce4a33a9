//! The agencies' signed source statements in a job's evidence, one per line. A source statement names the dataset
//! version that an agency used for the job, and how the job was approved.
//!
//! Each is signed for this specific job, so it need not be in the job log's hash chain. An omission is detectable,
//! because each agency keeps a copy of its own statement in its audit log.

use std::collections::BTreeSet;

use tributary_job::source::{SignedSource, SourceStatement};
use tributary_job::{Job, Version};

use crate::error::EvidenceError;
use crate::files::RunDir;
use crate::replay::Replay;

/// The file name. The file is absent for jobs that ran before source statements were introduced.
pub const SOURCES: &str = "sources.jsonl";

/// Reads and verifies the source statements of a replayed run, in order.
///
/// # Errors
/// [`EvidenceError::Refused`] for a line that was not signed for this job by one of its agencies, and for a missing
/// statement if the manifest version requires one from every agency.
pub fn sources(run: &RunDir, replay: &Replay) -> Result<Vec<SignedSource>, EvidenceError> {
    let sources = read(&replay.job, &run.read_optional(SOURCES)?)?;
    let requires_all = replay.job.manifest().version().is_ok_and(Version::supports_studies);
    // An unmasked simulation has no signed statements.
    let requires_all = requires_all && !replay.job_log.unmasked;
    match missing_from(&survivors(replay), &sources).first() {
        Some(agency) if requires_all => {
            let problem = format!("{agency} took part, but its source statement is missing");
            Err(EvidenceError::refused(SOURCES, problem))
        }
        _ => Ok(sources),
    }
}

/// Returns the participating agencies without a source statement: either their nodes ran an older software version, or
/// their lines were omitted. As an exception, the result is empty if no participating agency has a statement.
#[must_use]
pub fn agencies_without_statement(replay: &Replay, sources: &[SignedSource]) -> Vec<String> {
    let survivors = survivors(replay);
    let missing = missing_from(&survivors, sources);
    let all_missing = missing.len() == survivors.len();
    missing.into_iter().filter(|_| !all_missing).map(str::to_owned).collect()
}

/// Agencies whose vectors are in the sum of at least one round.
fn survivors(replay: &Replay) -> BTreeSet<&str> {
    let rounds = replay.job_log.rounds.iter();
    rounds.flat_map(|round| round.entry.survivors.iter().map(String::as_str)).collect()
}

/// Returns the survivors without a statement. The statements were verified, so each names its agency.
fn missing_from<'a>(survivors: &BTreeSet<&'a str>, sources: &[SignedSource]) -> Vec<&'a str> {
    let agency = |source: &SignedSource| {
        let statement: SourceStatement = serde_json::from_str(&source.statement).ok()?;
        Some(statement.agency)
    };
    let signers: BTreeSet<String> = sources.iter().filter_map(agency).collect();
    survivors.iter().copied().filter(|agency| !signers.contains(*agency)).collect()
}

fn read(job: &Job, text: &str) -> Result<Vec<SignedSource>, EvidenceError> {
    let source = |(line, text): (usize, &str)| {
        let refuse = |problem: String| {
            EvidenceError::refused(SOURCES, format!("line {}: {problem}", line + 1))
        };
        let source: SignedSource = serde_json::from_str(text).map_err(|e| refuse(e.to_string()))?;
        source.verify_in(job).map_err(|e| refuse(e.to_string()))?;
        Ok(source)
    };
    text.lines().enumerate().map(source).collect()
}

#[cfg(test)]
pub(crate) mod tests {
    use tributary_job::source::ApprovalKind;
    use tributary_job::{JobSpec, Manifest, RosterEntry};
    use tributary_secagg::Identity;

    use super::*;

    const JOB: &str = include_str!("../../../simulations/scenarios/toy-job.toml");

    pub(crate) fn key(agency: usize) -> Identity {
        Identity::from_seed(&[agency as u8 + 1; 32]).unwrap()
    }

    pub(crate) fn job(nonce: &str) -> Job {
        let spec = JobSpec::from_toml(JOB).unwrap();
        let entry = |(i, agency): (usize, &String)| RosterEntry {
            agency: agency.clone(),
            signing_key: key(i).verifying_key().to_string(),
            declared_records: 100,
        };
        let roster = spec.agencies.iter().enumerate().map(entry).collect();
        let (aggregator_key, nonce) = ("63".repeat(32), nonce.to_owned());
        Job::new(Manifest { version: 3, roster, spec, aggregator_key, nonce, start: None }).unwrap()
    }

    /// Returns a line with the statement of `agency`, signed with the key of `signer`.
    fn statement_line(job: &Job, agency: usize, signer: usize) -> String {
        statement_line_for_study(None, job, agency, signer)
    }

    /// Like `statement_line`, but the statement names `study` as the study that was approved.
    fn statement_line_for_study(
        study: Option<String>,
        job: &Job,
        agency: usize,
        signer: usize,
    ) -> String {
        let statement = SourceStatement {
            version: SourceStatement::VERSION,
            job: job.hash().to_string(),
            agency: job.spec().agencies[agency].clone(),
            dataset: job.spec().dataset.clone(),
            card: None,
            dataset_version: "51c0e7aa".into(),
            approval: ApprovalKind::Steward,
            study,
            until: None,
            extensions: Default::default(),
            critical: Vec::new(),
        };
        let (statement, signature) = statement.sign(&key(signer)).unwrap();
        let signature = hex::encode(signature);
        let source = SignedSource { statement, signature, card: None, from_round: 0 };
        serde_json::to_string(&source).unwrap() + "\n"
    }

    #[test]
    fn survivor_without_a_source_statement_is_reported() {
        let job = job("00");
        let names = job.spec().agencies.clone();
        let survivors = names.iter().take(2).map(String::as_str).collect();
        // The third agency has a statement but is not a survivor.
        let sources =
            read(&job, &(statement_line(&job, 0, 0) + &statement_line(&job, 2, 2))).unwrap();
        assert_eq!(missing_from(&survivors, &sources), names[1..2]);
        let sources =
            read(&job, &(statement_line(&job, 0, 0) + &statement_line(&job, 1, 1))).unwrap();
        assert_eq!(missing_from(&survivors, &sources), [""; 0]);
    }

    #[test]
    fn a_line_that_is_forged_or_of_another_job_is_refused_with_its_number() {
        let (job, other) = (job("00"), job("01"));
        // This statement is invalid, because it names a study and the job does not.
        let with_study = statement_line_for_study(Some("77".repeat(32)), &job, 1, 1);
        for bad in [
            statement_line(&job, 1, 0),
            statement_line(&other, 1, 1),
            with_study,
            "{}\n".to_owned(),
        ] {
            let error = read(&job, &(statement_line(&job, 0, 0) + &bad)).unwrap_err().to_string();
            assert!(error.contains("sources.jsonl: line 2"), "{error}");
        }
    }
}
