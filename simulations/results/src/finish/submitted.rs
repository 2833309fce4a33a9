//! Reconstructs a run's job from its job file. `tributary job submit` may override some settings, and chooses those
//! that the file leaves unset.

use tributary_job::{Job, JobSpec, WrittenJob};

use tributary_federation::evidence::RunDir;

/// Returns the file's job with two kinds of values taken from the evidence: those that `job submit` may override
/// (rounds and number of agencies), and those that it filled in for settings that the file leaves unset, including the
/// study. Other settings of the file are unchanged.
#[must_use]
pub fn as_submitted(file: WrittenJob, run: &RunDir) -> JobSpec {
    // Ignore a missing or invalid manifest here, because the later verification of the evidence reports it.
    let manifest = run.read_manifest().ok();
    let job = manifest.and_then(|text| Job::from_canonical(text.trim_end()).ok());
    let Some(job) = job else { return file.outline() };
    let submitted_spec = job.spec();
    let mut spec = file;
    if spec.agencies.starts_with(&submitted_spec.agencies) {
        spec.agencies.clone_from(&submitted_spec.agencies);
    }
    spec.pin_as_in(job.version());
    spec.data.inherit_first_separator(&submitted_spec.data);
    let mut spec = spec.complete_from(submitted_spec);
    spec.training.rounds = submitted_spec.training.rounds;
    spec.study = spec.study.or_else(|| submitted_spec.study.clone());
    spec.from_job = spec.from_job.or_else(|| submitted_spec.from_job.clone());
    spec.periods.clone_from(&submitted_spec.periods);
    spec.from_round = submitted_spec.from_round;
    spec.model.set_tensor_file(submitted_spec.model.tensor_file().cloned());
    spec.base_stages.clone_from(&submitted_spec.base_stages);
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
    fn submit_overrides_are_taken_from_the_evidence() {
        let file = JobSpec::from_toml(TOY).unwrap();
        let mut submitted_spec = file.clone();
        submitted_spec.study = Some("77".repeat(32));
        submitted_spec.training.rounds += 1;
        let key = || Identity::generate().unwrap().verifying_key().to_string();
        let entry = |agency: &String| RosterEntry {
            agency: agency.clone(),
            signing_key: key(),
            declared_records: 100,
        };
        let manifest = Manifest {
            version: 6,
            roster: submitted_spec.agencies.iter().map(entry).collect(),
            spec: submitted_spec.clone(),
            aggregator_key: key(),
            nonce: "00".into(),
            start: None,
        };
        let dir = tempfile::tempdir().unwrap();
        let manifest = manifest.to_canonical().unwrap();
        let run = Evidence { manifest, ..Evidence::default() }.write(dir.path()).unwrap();
        assert_eq!(as_submitted(file.clone().into(), &run), submitted_spec);
        let mut other = file.clone();
        other.study = Some("88".repeat(32));
        assert_ne!(
            as_submitted(other.into(), &run),
            submitted_spec,
            "a different study in the file is not overridden"
        );
        let mut other = file;
        other.privacy.clip_norm *= 2.0;
        assert_ne!(
            as_submitted(other.into(), &run),
            submitted_spec,
            "a different clip norm in the file is not overridden"
        );
    }
}
