//! Reconstructs a run's job from its job file. `aggregator job submit` may override some settings, and chooses those
//! that the file leaves unset.

use tributary_job::{Job, JobSpec};

use tributary_federation::evidence::RunDir;

/// Returns the file's job with the overrides of `job submit` (study, rounds and number of agencies) taken from the
/// evidence. Other settings of the file are unchanged.
#[must_use]
pub fn as_submitted(file: JobSpec, run: &RunDir) -> JobSpec {
    // Verification reports invalid evidence later.
    let manifest = run.read_manifest().ok();
    let job = manifest.and_then(|text| Job::from_canonical(text.trim_end()).ok());
    let Some(job) = job else { return file };
    let ran = job.spec();
    let mut spec = file;
    if spec.agencies.starts_with(&ran.agencies) {
        spec.agencies.clone_from(&ran.agencies);
    }
    spec.take_open_from(ran);
    spec.training.rounds = ran.training.rounds;
    spec.study = spec.study.or_else(|| ran.study.clone());
    spec
}

#[cfg(test)]
mod tests {
    use tributary_federation::evidence::Evidence;
    use tributary_job::{Manifest, RosterEntry};
    use tributary_secagg::Identity;

    use super::*;

    const TOY: &str = include_str!("../../../scenarios/toy-job.toml");

    #[test]
    fn what_the_command_line_said_comes_from_the_evidence() {
        let file = JobSpec::from_toml(TOY).unwrap();
        let mut ran = file.clone();
        ran.study = Some("77".repeat(32));
        ran.training.rounds += 1;
        let key = || Identity::generate().unwrap().verifying_key().to_string();
        let entry = |agency: &String| RosterEntry {
            agency: agency.clone(),
            signing_key: key(),
            declared_records: 100,
        };
        let manifest = Manifest {
            version: 6,
            roster: ran.agencies.iter().map(entry).collect(),
            spec: ran.clone(),
            aggregator_key: key(),
            nonce: "00".into(),
            start: None,
        };
        let dir = tempfile::tempdir().unwrap();
        let manifest = manifest.to_canonical().unwrap();
        let run = Evidence { manifest, ..Evidence::default() }.write(dir.path()).unwrap();
        assert_eq!(as_submitted(file.clone(), &run), ran);
        let mut other = file.clone();
        other.study = Some("88".repeat(32));
        assert_ne!(as_submitted(other, &run), ran, "it names another study");
        let mut other = file;
        other.privacy.clip_norm *= 2.0;
        assert_ne!(as_submitted(other, &run), ran, "it is another job");
    }
}
