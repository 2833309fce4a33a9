//! Defaults for jobs that involve older software: an agency's node, the aggregator, or the job that is continued.
//!
//! Unless its file has a setting that requires newer software, a job runs with the defaults that all the software
//! involved supports. The submitter gets a note if the job loses a newer default, and a refusal if no choice of defaults
//! lets it run.

use std::collections::BTreeMap;

use tributary_job::spec::{Party, describe_lost_defaults};
use tributary_job::{JobSpec, Manifest, Version, WrittenJob};
use tributary_messages::{Diagnostic, Level, note};

use crate::jobs::StoredJob;
use crate::jobs::omitted_settings::short_list;

/// Downgrades a job for its agencies, and for its submitter, whose version is the job's [`WrittenJob::version_limit`].
/// `versions` has the newest manifest version of each agency that has connected.
pub fn downgrade(spec: &mut WrittenJob, versions: &BTreeMap<String, u32>) -> Vec<Diagnostic> {
    let names = spec.agencies.clone();
    let agencies = names.iter().map(|name| Party {
        name,
        version: versions.get(name).copied().map(Version::shared_with),
        can_be_awaited: true,
    });
    let client =
        Party { name: "this client", version: Some(spec.version_limit()), can_be_awaited: false };
    downgrade_for(spec, &std::iter::once(client).chain(agencies).collect::<Vec<_>>())
}

/// Downgrades a job at the client, for an aggregator whose newest manifest version is `version`.
pub fn downgrade_for_aggregator(spec: &mut WrittenJob, version: Version) -> Vec<Diagnostic> {
    let aggregator =
        Party { name: "the aggregator", version: Some(version), can_be_awaited: false };
    let messages = downgrade_for(spec, &[aggregator]);
    spec.secure_aggregation = spec.secure_aggregation.for_version(version);
    messages
}

fn downgrade_for(spec: &mut WrittenJob, parties: &[Party<'_>]) -> Vec<Diagnostic> {
    let describe =
        |(is_warning, text)| Diagnostic::new(Level::warning_if(is_warning), "older_software", text);
    spec.downgrade(parties, short_list).into_iter().map(describe).collect()
}

/// Returns a refusal if agencies could run the job, but cannot read the manifest of the job `parent`, from whose model it
/// starts. An agency that cannot run the job itself is not listed, because the job waits for its upgrade.
pub fn refuse_unreadable_parent(
    spec: &JobSpec,
    parent: &str,
    parent_version: Version,
    versions: &BTreeMap<String, u32>,
) -> Option<String> {
    let affected = Version::minimum_for(spec)..parent_version;
    let is_affected = |own: Version| own.supports_continuation() && affected.contains(&own);
    let older = list_agencies(is_affected, spec, versions)?;
    Some(format!(
        "the software of {older} is too old to read the model of job {parent}: choose other agencies, or try again \
         after an upgrade"
    ))
}

/// Lists the job's agencies that are known to have older software, if there are any.
fn list_agencies(
    is_older: impl Fn(Version) -> bool,
    spec: &JobSpec,
    versions: &BTreeMap<String, u32>,
) -> Option<String> {
    let is_older =
        |name: &&str| versions.get(*name).is_some_and(|v| is_older(Version::shared_with(*v)));
    let older: Vec<&str> = spec.agencies.iter().map(String::as_str).filter(is_older).collect();
    (!older.is_empty()).then(|| short_list(&older))
}

/// Returns a job's file without the settings that its manifest version does not support, so that older clients can read
/// it.
pub fn specification_as_run(job: &StoredJob) -> String {
    let as_run = || {
        let manifest = Manifest::from_canonical(job.manifest.as_ref()?).ok()?;
        let spec = job.spec().ok()?;
        let secure_aggregation = manifest.spec.secure_aggregation;
        let differs = secure_aggregation != spec.secure_aggregation;
        differs.then(|| JobSpec { secure_aggregation, ..spec.clone() }.to_full_toml().ok())?
    };
    as_run().unwrap_or_else(|| job.specification.clone())
}

/// Makes a job read its encoder as `parent_spec`, the job that it continues, if that one was pinned without the encoder's
/// own pooling and prompts.
pub fn inherit_pooling(spec: &mut WrittenJob, parent_spec: &JobSpec) -> Option<Diagnostic> {
    let parent = WrittenJob::from(parent_spec.clone());
    let mut unpinned_parent = parent.clone();
    unpinned_parent.unpin_version_15();
    if spec.model.tunes_language_model() || unpinned_parent != parent {
        return None;
    }
    let loss = spec.unpin_version_15()?;
    Some(note!("older_defaults", "like the job that it continues, this job {loss}"))
}

/// Fills in the tree settings that the job file omits, with the values of `parent_spec`, the job that is continued.
pub fn inherit(spec: &mut WrittenJob, parent_spec: &JobSpec) -> Option<Diagnostic> {
    let before = spec.clone();
    spec.inherit_defaults_from(parent_spec);
    let loss = describe_lost_defaults(&before, spec)?;
    Some(note!("older_defaults", "the starting model was trained with older defaults, so {loss}"))
}
