//! Defaults for jobs that involve older software: an agency's node, the aggregator, or the job that is continued.
//!
//! Unless its file has a setting that requires newer software, a job runs with the defaults that all the software
//! involved supports. The submitter gets a note if the job loses a newer default, and a refusal if no choice of defaults
//! lets it run.

use std::collections::BTreeMap;

use tributary_job::spec::PLACEHOLDER_RECORDS;
use tributary_job::{JobSpec, Manifest, Version};

use crate::jobs::StoredJob;
use crate::jobs::omitted_settings::short_list;

/// Limits the defaults to those that all of the job's agencies support. `versions` maps each agency to the newest
/// manifest version that its node supports. An agency without an entry has not connected yet and is assumed to be up to
/// date.
pub fn limit_to_agencies(spec: &mut JobSpec, versions: &BTreeMap<String, u32>) -> Option<String> {
    let required_version = Version::minimum_for(spec).number();
    let known_versions =
        spec.agencies.iter().filter_map(|name| Some((name.as_str(), *versions.get(name)?)));
    let (older_agencies, versions): (Vec<&str>, Vec<u32>) =
        known_versions.filter(|(_, version)| *version < required_version).unzip();
    let mut limited_spec = spec.clone();
    limited_spec.limit_defaults_to(versions.into_iter().min()?);
    // If an explicit setting in the job file needs the newer version, the job waits for the older nodes to be upgraded
    // and can keep its defaults.
    if Version::minimum_for(&limited_spec).number() == required_version {
        return None;
    }
    let note = downgrade_note(
        &format!("the software of {} is older", short_list(&older_agencies)),
        spec,
        &limited_spec,
    );
    *spec = limited_spec;
    note
}

/// Avoids the optional settings of manifest version 15 if one of the job's agencies lacks that version. An agency that has
/// not connected yet is assumed to be up to date.
pub fn limit_to_version_14(spec: &mut JobSpec, versions: &BTreeMap<String, u32>) -> Vec<String> {
    let Some(older) = list_agencies(Version::predates_release_0_6, spec, versions) else {
        return Vec::new();
    };
    spec.avoid_version_15();
    remove_base_settings(spec, &format!("the software of {older}"))
}

/// Removes what a job states about its base under manifest version 15, and returns warnings for the submitter. `party`
/// names the older software.
pub fn remove_base_settings(spec: &mut JobSpec, party: &str) -> Vec<String> {
    let unpinned =
        spec.unpin_version_15().map(|loss| warn_of_loss(party, &format!("the job {loss}")));
    unpinned.into_iter().chain(remove_base_stages(spec, party)).collect()
}

/// Like [`remove_base_settings`], for the base's stages alone.
pub fn remove_base_stages(spec: &mut JobSpec, party: &str) -> Option<String> {
    let base = std::mem::take(&mut spec.base_stages).pop().filter(|_| !spec.only_evaluates())?;
    let loss = format!(
        "the model's card will omit the privacy cost of job {:.12}, which trained the base, and its terms and withdrawals",
        base.job_hash
    );
    Some(warn_of_loss(party, &loss))
}

fn warn_of_loss(party: &str, loss: &str) -> String {
    format!("warning: {party} is older than release 0.6.0, so {loss}")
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

/// Avoids the defaults of manifest version 14 if one of the job's agencies lacks that version, unless an explicit setting
/// needs it anyway. An agency that has not connected yet is assumed to be up to date.
pub fn limit_to_version_13(spec: &mut JobSpec, versions: &BTreeMap<String, u32>) -> Option<String> {
    let older_agencies = list_agencies(Version::predates_release_0_5, spec, versions)?;
    if !Version::minimum_for(spec).predates_release_0_5() {
        return None;
    }
    let preferred = spec.with_resolved_defaults(&[PLACEHOLDER_RECORDS]);
    spec.avoid_version_14();
    let first_rows = spec.first_rows_warning().map(|text| format!(". {text}")).unwrap_or_default();
    (!Version::minimum_for(&preferred).predates_release_0_5()).then(|| {
        format!(
            "note: the software of {older_agencies} is older than release 0.5.0, so the job does not measure what its \
             privacy limits change, and its evaluation has more noise{first_rows}"
        )
    })
}

/// Adds more noise to evaluations if the job may get a manifest version before 12. Under those versions the privacy
/// costs of evaluations and of training add up, and the extra noise leaves most of the job's epsilon to training. Here
/// an agency that has not connected yet is assumed to run older software, because a job that can run under an older
/// version does so instead of waiting for an upgrade.
pub fn limit_evaluations(spec: &mut JobSpec, versions: &BTreeMap<String, u32>) -> Option<String> {
    let composes_in_parallel = |name: &&str| {
        versions.get(*name).is_some_and(|v| Version::shared_with(*v).composes_in_parallel())
    };
    let agencies = spec.agencies.iter().map(String::as_str);
    let older_agencies: Vec<&str> = agencies.filter(|name| !composes_in_parallel(name)).collect();
    if older_agencies.is_empty() || Version::minimum_for(spec).composes_in_parallel() {
        return None;
    }
    let (before, older_agencies) = (spec.clone(), short_list(&older_agencies));
    spec.assume_sequential_composition();
    (*spec != before).then(|| {
        format!(
            "note: the software of {older_agencies} is older or has not connected yet, so evaluations share the budget with training \
             and have more noise"
        )
    })
}

/// Applies the rules of manifest versions before 13 if one of the job's agencies supports only those versions: the job
/// reserves privacy budget for spare attempts (retries of failed rounds), and always calibrates its noise for dropouts.
/// The plan shown to the submitter is then the one that runs. A job that needs version 13 or later anyway is unchanged.
pub fn limit_attempts(spec: &mut JobSpec, versions: &BTreeMap<String, u32>) {
    let mut known_versions = spec.agencies.iter().filter_map(|name| versions.get(name));
    let needs_upgrade = Version::minimum_for(spec).adapts_attempts();
    if !needs_upgrade
        && known_versions.any(|version| !Version::shared_with(*version).adapts_attempts())
    {
        spec.secure_aggregation.keep_attempts_of_version_12();
    }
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

/// Limits the defaults to manifest version 12, for an older aggregator that does not choose defaults itself.
pub fn limit_to_older_aggregator(spec: &mut JobSpec) -> Option<String> {
    let before = spec.clone();
    spec.limit_defaults_to(Version::OF_RELEASE_0_3.number());
    // An older aggregator does not report the manifest versions that it and its agencies support. Assume a version
    // before 12, under which the privacy costs of evaluations and training add up.
    spec.assume_sequential_composition();
    downgrade_note("the aggregator's software is older than this client", &before, spec)
}

/// Makes a job read its encoder as `parent_spec`, the job that it continues, if that one was pinned without the encoder's
/// own pooling and prompts.
pub fn inherit_pooling(spec: &mut JobSpec, parent_spec: &JobSpec) -> Option<String> {
    let mut unpinned_parent = parent_spec.clone();
    unpinned_parent.unpin_version_15();
    if spec.model.tunes_language_model() || unpinned_parent != *parent_spec {
        return None;
    }
    let loss = spec.unpin_version_15()?;
    Some(format!("note: like the job that it continues, this job {loss}"))
}

/// Fills in the tree settings that the job file omits, with the values of `parent_spec`, the job that is continued.
pub fn inherit(spec: &mut JobSpec, parent_spec: &JobSpec) -> Option<String> {
    let before = spec.clone();
    spec.inherit_defaults_from(parent_spec);
    downgrade_note("the starting model was trained with older defaults", &before, spec)
}

/// Returns a note on the defaults that the job lost between `before` and `after`, or `None` if it lost none.
fn downgrade_note(reason: &str, before: &JobSpec, after: &JobSpec) -> Option<String> {
    let method = |spec: &JobSpec| spec.model.family().forest().map(|trees| trees.method);
    let changes_method = method(before) != method(after);
    let drops_calibration =
        before.training.calibration_rounds > 0 && after.training.calibration_rounds == 0;
    let trees = "grows trees with model.method = \"random\", which are usually less accurate";
    let consequence = match (changes_method, drops_calibration) {
        (true, true) => format!("{trees}, and does not recalibrate its predictions"),
        (true, false) => trees.to_owned(),
        (false, true) => "does not recalibrate its predictions".to_owned(),
        (false, false) => return None,
    };
    Some(format!("note: {reason}, so the job {consequence}"))
}
