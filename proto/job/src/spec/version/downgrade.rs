//! The table of the manifest versions from 12 on, and the loop that downgrades a job for older software.
//!
//! This module does not know how a party's version is found out.

use super::feature::Feature;
use super::{eighteen, fifteen, fourteen, seventeen, sixteen, thirteen, twelve};
use crate::spec::derived_defaults::sixteen::{default_text_features, default_widening, text_marks};
use crate::spec::recipe::document_length;
use crate::spec::{JobSpec, PLACEHOLDER_RECORDS, WrittenJob};
use crate::version::Version;

/// Software that must be able to read a job.
#[derive(Debug, Clone, Copy)]
pub struct Party<'a> {
    /// The name in messages.
    pub name: &'a str,
    /// Its newest manifest version, or `None` for an agency that has not connected yet.
    pub version: Option<Version>,
    /// Whether a queued job can wait for the party's upgrade, as it can for an agency's.
    pub can_be_awaited: bool,
}

/// A manifest version with its features, and what a job does without it.
pub(super) struct Generation {
    pub(super) version: Version,
    pub(super) features: &'static [Feature],
    /// Removes the optional uses of the version from the second job, which is a copy of the first with a lower
    /// [`WrittenJob::version_limit`]. Returns what the job loses, as clauses.
    fall_back: fn(&WrittenJob, &mut WrittenJob) -> Vec<String>,
    /// Whether those losses deserve a warning.
    is_warning: bool,
    /// What those messages say about the software.
    cause: &'static str,
    /// Whether an agency that has not connected yet is assumed to have the version.
    is_assumed: bool,
}

/// Oldest first.
pub(super) static GENERATIONS: [Generation; 7] = [
    Generation {
        version: Version::TWELVE,
        features: &twelve::ALL,
        fall_back: share_budget_with_evaluations,
        is_warning: false,
        cause: "is older or has not connected yet",
        // A job that can run under an older version does so instead of waiting, and its noise must allow for that.
        is_assumed: false,
    },
    Generation {
        version: Version::THIRTEEN,
        features: thirteen::ALL,
        fall_back: use_earlier_training,
        is_warning: false,
        cause: "is older",
        is_assumed: true,
    },
    Generation {
        version: Version::FOURTEEN,
        features: fourteen::ALL,
        fall_back: omit_row_account,
        is_warning: false,
        cause: "is older than release 0.5.0",
        is_assumed: true,
    },
    Generation {
        version: Version::FIFTEEN,
        features: fifteen::ALL,
        fall_back: omit_base_details,
        is_warning: true,
        cause: "is older than release 0.6.0",
        is_assumed: true,
    },
    Generation {
        version: Version::SIXTEEN,
        features: sixteen::ALL,
        fall_back: |before, job| {
            job.model.clear_stored_names();
            [
                assume_unchanged_tables(before, job),
                ignore_text_marks(before, job),
                lift_limit_of_persons(job),
                omit_unlisted_labels(job),
                omit_text_features(before),
                omit_unusable_files(before),
                weight_all_records(before),
                keep_clip_norm(before),
            ]
            .concat()
        },
        is_warning: true,
        cause: "is older than release 0.7.0",
        is_assumed: true,
    },
    Generation {
        version: Version::SEVENTEEN,
        features: seventeen::ALL,
        fall_back: |before, _| use_one_learning_rate(before),
        is_warning: true,
        cause: "is older than release 0.8.0",
        is_assumed: true,
    },
    Generation {
        version: Version::EIGHTEEN,
        features: eighteen::ALL,
        fall_back: |before, job| {
            [
                eighteen::cut_words_to_stems(job),
                eighteen::omit_target_account(before),
                eighteen::omit_least_noise(before),
            ]
            .concat()
        },
        is_warning: true,
        cause: "is older than release 0.9.0",
        is_assumed: true,
    },
];

impl WrittenJob {
    /// Gives up the defaults and optional settings that one of the `parties` lacks, and returns messages about what the job
    /// loses, each with whether it is a warning. `list` joins the parties' names.
    ///
    /// A job whose own settings need a version waits for the older agencies anyway, and so keeps that version's defaults.
    pub fn downgrade(
        &mut self,
        parties: &[Party<'_>],
        list: fn(&[&str]) -> String,
    ) -> Vec<(bool, String)> {
        let mut messages = Vec::new();
        for row in GENERATIONS.iter().rev() {
            let is_older =
                |party: &&Party<'_>| party.version.map_or(!row.is_assumed, |own| own < row.version);
            let older: Vec<_> = parties.iter().filter(is_older).collect();
            if older.is_empty() {
                continue;
            }
            let mut limited = self.clone();
            limited.limit_version(Version::shared_with(row.version.number() - 1));
            let losses = (row.fall_back)(self, &mut limited);
            // An agency that has merely not connected must not cost the defaults that the newer rows have kept.
            let needs = if row.is_assumed { limited.outline() } else { self.outline() };
            if Version::minimum_for(&needs) >= row.version
                && older.iter().all(|party| party.can_be_awaited)
            {
                break;
            }
            *self = limited;
            let names = list(&older.iter().map(|party| party.name).collect::<Vec<_>>());
            let Generation { is_warning, cause, .. } = row;
            let describe = |loss: &String| {
                (*is_warning, format!("the software of {names} {cause}, so {loss}"))
            };
            messages.extend(losses.iter().map(describe));
        }
        messages
    }
}

/// Returns a clause on the defaults of manifest version 13 that `after` lacks, if `before` has any.
#[must_use]
pub fn describe_lost_defaults(before: &WrittenJob, after: &WrittenJob) -> Option<String> {
    let (before, after) = (&before.outline(), &after.outline());
    let method = |spec: &JobSpec| spec.model.family().forest().map(|trees| trees.method);
    let trees = (method(before) != method(after))
        .then_some("grows trees with model.method = \"random\", which are usually less accurate");
    let calibration = (before.training.calibration_rounds > 0
        && after.training.calibration_rounds == 0)
        .then_some("does not recalibrate its predictions");
    let losses: Vec<_> = trees.into_iter().chain(calibration).collect();
    (!losses.is_empty()).then(|| format!("the job {}", losses.join(", and ")))
}

fn assume_unchanged_tables(before: &WrittenJob, job: &mut WrittenJob) -> Vec<String> {
    let job = job.outline();
    let would_recount =
        || before.resolve(&[PLACEHOLDER_RECORDS]).training.recount != job.training.recount;
    if job.needs_unchanged_tables(Version::OF_RELEASE_0_6) {
        vec![
            "a job with an evaluation needs unchanged tables: ask agencies not to refresh them"
                .to_owned(),
        ]
    } else if before.has_omissions() && would_recount() {
        vec!["the job does not notice if tables lose their records while it runs".to_owned()]
    } else {
        Vec::new()
    }
}

fn use_one_learning_rate(before: &WrittenJob) -> Vec<String> {
    let loss = "pretrained layers take steps as large as new ones, which may damage them: freeze them, or lower training.learning_rate";
    let rate = before.resolve(&[PLACEHOLDER_RECORDS]).training.pretrained_learning_rate;
    Vec::from_iter(rate.map(|_| loss.to_owned()))
}

fn omit_text_features(before: &WrittenJob) -> Vec<String> {
    let loss = "the classifier reads neither hashed words nor label names, and may be several points less accurate";
    Vec::from_iter(default_text_features(&before.outline(), before).map(|_| loss.to_owned()))
}

fn omit_unusable_files(before: &WrittenJob) -> Vec<String> {
    let is_lost = before.data.may_read_files()
        && before.resolve(&[PLACEHOLDER_RECORDS]).training.count_unusable_files
            != before.outline().training.count_unusable_files;
    Vec::from_iter(
        is_lost.then(|| "the job does not count the files that agencies cannot use".to_owned()),
    )
}

fn ignore_text_marks(before: &WrittenJob, job: &mut WrittenJob) -> Vec<String> {
    // An evaluation has the setting from its model, whereas a training job that asks for it waits.
    if job.only_evaluates() || !job.data.honours_text_marks() {
        job.data.text_marks = None;
    }
    let is_lost =
        text_marks(&before.outline(), before) == Some(true) && job.data.text_marks.is_none();
    let marks = is_lost.then_some(
        "the job ignores any weights of messages, and reads the names of special tokens as plain text",
    );
    marks.into_iter().chain(job.unpin_chat_traits()).map(str::to_owned).collect()
}

fn omit_unlisted_labels(job: &mut WrittenJob) -> Vec<String> {
    let loss =
        "rows whose label is none of the model's classes are left out, and do not count as errors";
    Vec::from_iter(std::mem::take(&mut job.data.score_unlisted).then(|| loss.to_owned()))
}

fn keep_clip_norm(before: &WrittenJob) -> Vec<String> {
    let loss = "gradients are clipped at 10 even without noise, which may bias the model: set a larger privacy.clip_norm";
    Vec::from_iter(default_widening(&before.outline(), before).map(|_| loss.to_owned()))
}

fn weight_all_records(before: &WrittenJob) -> Vec<String> {
    let is_lost = document_length(before).is_some() && before.allows_version_16();
    let loss =
        "the job cannot limit the weight of a large agency, and smaller agencies may gain less";
    Vec::from_iter(is_lost.then(|| loss.to_owned()))
}

fn lift_limit_of_persons(job: &mut WrittenJob) -> Vec<String> {
    let limit = job.data.max_windows_per_text.take_if(|_| job.data.person_column.is_some());
    job.older_software.lifted_windows = limit.or(job.older_software.lifted_windows);
    Vec::from_iter(limit.map(|windows| {
        format!("a round uses up to {} windows of a person instead of {windows}, and may take far longer", job.data.windows_per_text())
    }))
}

fn omit_base_details(_: &WrittenJob, job: &mut WrittenJob) -> Vec<String> {
    job.from_round = None;
    let unpinned = job.unpin_version_15().map(|loss| format!("the job {loss}"));
    let base = std::mem::take(&mut job.base_stages).pop().filter(|_| !job.only_evaluates());
    let cost = base.map(|base| {
        format!(
            "the model's card will omit the privacy cost of job {:.12}, which trained the base, and its terms and withdrawals",
            base.job_hash
        )
    });
    unpinned.into_iter().chain(cost).collect()
}

fn omit_row_account(before: &WrittenJob, job: &mut WrittenJob) -> Vec<String> {
    let preferred = before.resolve(&[PLACEHOLDER_RECORDS]);
    if Version::minimum_for(&preferred) < Version::FOURTEEN {
        return Vec::new();
    }
    let first_rows =
        job.outline().first_rows_warning().map(|text| format!(". {text}")).unwrap_or_default();
    vec![format!(
        "the job does not measure what its privacy limits change, and its evaluation has more noise{first_rows}"
    )]
}

/// Also states how attempts are charged before version 13, so that the submitter sees the plan that runs.
fn use_earlier_training(before: &WrittenJob, job: &mut WrittenJob) -> Vec<String> {
    job.secure_aggregation.keep_attempts_of_version_12();
    Vec::from_iter(describe_lost_defaults(before, job))
}

fn share_budget_with_evaluations(before: &WrittenJob, job: &mut WrittenJob) -> Vec<String> {
    if job.has_omissions() {
        job.assume_sequential_composition();
    }
    let loss = "evaluations share the budget with training and have more noise";
    Vec::from_iter((job.outline() != before.outline()).then(|| loss.to_owned()))
}
