//! Manifest versions, which fix every computation that the parties of a job must agree on.
//!
//! Agencies upgrade at different times. A job keeps its version until it ends, and evidence is verified under the
//! version that it names. Shared behaviour may therefore change only through a version defined here.
//!
//! - 2: fixes guarantees that version 1 did not meet; see the methods of [`Version`].
//! - 3: one-versus-rest labels. No computation changes.
//! - 4: jobs that continue another job's model.
//! - 5: queries.
//! - 6: jobs that name a study.
//! - 7: jobs that compare groups.
//! - 8: custom networks, and fairness attribution that accounts for clipping.
//! - 9: headroom for the counts of large tables, for any job that needs it.
//! - 10: queries with dates, random sampling of a person's rows, and tight sensitivity.
//! - 11: any job with a target epsilon, whose noise is calibrated by its privacy loss distribution.
//! - 12: the features in `version/twelve.rs`, and any job with evaluation, whose held-out and training records are
//!   charged separately.
//! - 13: all jobs and queries with noise, which pay for dropouts and retries (in noise or privacy budget) only when
//!   those happen; also the features in `version/thirteen.rs`.
//!
//! All other jobs have at most version 3. If an agency's software is older, a job can fall back to an earlier version
//! that supports the job's features: see [`Version::known_for`].

mod feature;
pub(crate) mod legacy;
pub(crate) mod selection;
mod thirteen;
mod twelve;

use tributary_dp::{Accountant, Unit};

use self::feature::Feature;
use crate::spec::{JobSpec, LabelValues};
pub(crate) use twelve::has_holdout_split;

/// The newest supported manifest version.
pub const MANIFEST_VERSION: u32 = 14;

/// The version number that [`Version::FRESH`] has in manifests.
pub const FRESH_VERSION: u32 = 3;

/// A supported manifest version.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version(u32);

impl Version {
    /// The newest version.
    pub const NEWEST: Self = Self(MANIFEST_VERSION);

    /// The version of a job that trains from scratch, unless [`Self::known_for`] selects a later one for the job's
    /// features, noise, evaluation or table sizes.
    pub const FRESH: Self = Self(FRESH_VERSION);

    /// The first version that can continue another job's model.
    pub const WITH_CONTINUATION: Self = Self(4);

    /// The first version with queries.
    pub const WITH_QUERIES: Self = Self(5);

    /// The first version with studies.
    pub const WITH_STUDY: Self = Self(6);

    /// The first version with fairness gates and with `[repair]`, the subsampling that reduces a fairness gap.
    pub const WITH_GROUPS: Self = Self(7);

    /// The version for jobs that compare groups for fairness, unless they need a later one; see
    /// [`Self::attribution_accounts_for_clipping`].
    pub const NEWEST_WITH_GROUPS: Self = Self(8);

    /// The first version with custom networks.
    pub const WITH_NETWORK: Self = Self(8);

    /// The first version in which counts are never clamped; see [`Self::has_headroom`].
    pub const WITH_HEADROOM: Self = Self(9);

    /// The first version whose queries can read dates and have tight sensitivity; see
    /// [`Self::has_tight_query_sensitivity`].
    pub const WITH_DATES: Self = Self(10);

    /// The first version whose software can read a study that lists its columns. Jobs under such a study need no later
    /// version than other jobs.
    pub const WITH_STUDY_COLUMNS: Self = Self(10);

    /// The version for jobs with a target epsilon; see [`Self::accountant`].
    pub const WITH_LOSS_ACCOUNTANT: Self = Self(11);

    /// The version for jobs that use a feature in `version/twelve.rs`.
    pub const TWELVE: Self = Self(12);

    /// The version of a job with noise, a prompt or a pretrained decoder, and of one that uses a feature listed in `version/thirteen.rs`.
    pub const THIRTEEN: Self = Self(13);

    /// The message shown while a job waits for an agency whose software predates [`Self::WITH_CONTINUATION`].
    pub const LACKS_CONTINUATION: &'static str =
        "the installed version cannot continue from another job's model";

    /// The message shown while a job waits for an upgrade of software that predates [`Self::WITH_HEADROOM`], if a job
    /// [needs](Self::needs_headroom) that version. Such software would clamp the counts, which corrupts the model or
    /// its fairness verdict.
    pub const LACKS_HEADROOM: &'static str = "the installed version cannot represent the counts of tables this large, \
        and clamping them would corrupt the model or its fairness verdict";

    /// `None` for a version that this software does not know.
    #[must_use]
    pub fn new(version: u32) -> Option<Self> {
        (1..=MANIFEST_VERSION).contains(&version).then_some(Self(version))
    }

    /// Returns the number used in manifests.
    #[must_use]
    pub fn number(self) -> u32 {
        self.0
    }

    /// Returns a job's fallback version, based on the features that the job uses. [`Self::known_for`] may select a
    /// later version that all agencies support, for example because the job has noise or needs headroom.
    #[must_use]
    pub fn default_for(spec: &JobSpec, is_continuation: bool) -> Self {
        match (&spec.query, is_continuation) {
            _ if needs(spec, Self::THIRTEEN) => Self::THIRTEEN,
            _ if needs(spec, Self::TWELVE) => Self::TWELVE,
            _ if (feature::NETWORKS.is_used_by)(spec) => Self::WITH_NETWORK,
            _ if spec.names_groups() => Self::NEWEST_WITH_GROUPS,
            _ if spec.study.is_some() => Self::WITH_STUDY,
            (Some(_), _) => Self::WITH_QUERIES,
            (None, true) => Self::WITH_CONTINUATION,
            (None, false) => Self::FRESH,
        }
    }

    /// Returns the oldest version that can express the job and meets its guarantee.
    #[must_use]
    pub fn minimum_for(spec: &JobSpec) -> Self {
        if let Some((since, _)) = newest_feature(spec) {
            return since;
        }
        let protects_whole_texts = spec.privacy.mode.is_private()
            && spec.data.is_language_model()
            && spec.unit() == Unit::Record;
        let colluders = spec.secure_aggregation.corrupt_fraction * spec.agencies.len() as f64;
        if is_one_versus_rest(spec) {
            Self(3)
        } else if protects_whole_texts || colluders < 1e-6 {
            Self(2)
        } else {
            Self(1)
        }
    }

    /// Returns the message shown while a job waits for an agency whose software is too old for the job.
    #[must_use]
    pub fn outdated_message(spec: &JobSpec) -> &'static str {
        if let Some((_, feature)) = newest_feature(spec) {
            feature.outdated_message
        } else if is_one_versus_rest(spec) {
            "the installed version cannot read a label without `negative`; set data.label.negative to continue \
             without an update"
        } else {
            "the installed version would give a weaker privacy guarantee than this job states"
        }
    }

    /// Whether attempts may be of every [`AttemptKind`](crate::AttemptKind). Up to version 12 all noise was calibrated
    /// for the minimum number of survivors (`u_min`), and all spare attempts were charged in advance.
    #[must_use]
    pub fn adapts_attempts(self) -> bool {
        self >= Self::THIRTEEN
    }

    /// Whether the accuracy's interval in a model file allows for correlated records of one person. Up to version 12 it
    /// treats all records as independent, and verification must reproduce the stored value.
    #[must_use]
    pub fn has_clustered_accuracy_interval(self) -> bool {
        self >= Self::THIRTEEN
    }

    /// Whether a query may exceed the limit on records per agency that applies to training. A query's sums are
    /// integers, so the floating-point error that limits training does not apply; they only have to fit into the
    /// vector's elements.
    #[must_use]
    pub fn counts_large_tables(self) -> bool {
        self >= Self::TWELVE
    }

    /// Whether a job may continue another job's model.
    #[must_use]
    pub fn supports_continuation(self) -> bool {
        self >= Self::WITH_CONTINUATION
    }

    /// Whether a job may name a study.
    #[must_use]
    pub fn supports_studies(self) -> bool {
        self >= Self::WITH_STUDY
    }

    /// Whether attribution accounts for gradient clipping, and its intervals for approximation error. Version 7 used
    /// unclipped gradients, which underestimated changes in the fairness gap by a quarter if most gradients were
    /// clipped in training. The intervals of version 7 accounted only for the privacy noise.
    #[must_use]
    pub fn attribution_accounts_for_clipping(self) -> bool {
        self >= Self::NEWEST_WITH_GROUPS
    }

    /// Whether the sums of measurements (all operations except training and queries) are scaled so that all counts fit
    /// for any number of agencies. Up to version 8, large counts were clamped (`release/headroom.rs`).
    #[must_use]
    pub fn has_headroom(self) -> bool {
        self >= Self::WITH_HEADROOM
    }

    /// Whether a query's sensitivity is bounded jointly over all tables of sums (`Tally`) that the query computes. Up
    /// to version 9, the per-table bounds were added.
    #[must_use]
    pub fn has_tight_query_sensitivity(self) -> bool {
        self >= Self::WITH_DATES
    }

    /// Whether every agency randomly samples the rows that it uses for each person. A job of version 9 or earlier may
    /// include nodes that have not been upgraded, and those nodes take each person's first rows.
    #[must_use]
    pub fn draws_rows_of_persons(self) -> bool {
        self >= Self::WITH_DATES
    }

    /// Returns the privacy accountant. Versions up to 10 use only the Renyi divergence, which needs about 10 % more
    /// noise for the same guarantee.
    #[must_use]
    pub fn accountant(self) -> Accountant {
        if self >= Self::WITH_LOSS_ACCOUNTANT { Accountant::Losses } else { Accountant::Renyi }
    }

    /// Whether held-out and training units are charged separately (parallel composition). Each node then uses one
    /// unchanged version of its table for the whole job, so that no unit moves between the two parts. Up to version 11,
    /// a table could change during a job.
    #[must_use]
    pub fn composes_in_parallel(self) -> bool {
        self >= Self::TWELVE
    }

    /// Whether training sums are independent, bit for bit, of the held-out records, and the sums that evaluate a given
    /// model are independent of the training records. Up to version 10, one part could affect the other through the
    /// order of equal records.
    #[must_use]
    pub fn isolates_holdout(self) -> bool {
        self >= Self::WITH_LOSS_ACCOUNTANT
    }

    /// Whether evaluations count each person once, as the mean of their records, if at least
    /// `MIN_PERSONS_TO_COUNT_ONCE` persons are held out. Up to version 10, a person's records were always summed and
    /// clipped, which gave more weight to a person whose predictions fell into different bins.
    #[must_use]
    pub fn counts_persons_once(self) -> bool {
        self >= Self::WITH_LOSS_ACCOUNTANT
    }

    /// Whether the thresholds tolerate at least one colluder, as a job's epsilon assumes. In version 1,
    /// `corrupt_fraction = 0` gave thresholds that tolerated no colluder.
    #[must_use]
    pub fn expects_a_colluder(self) -> bool {
        self.0 >= 2
    }

    /// Whether a whole text is one privacy unit. In version 1, each of its token windows was a separate unit.
    #[must_use]
    pub fn protects_texts(self) -> bool {
        self.0 >= 2
    }

    /// Whether duplicate records are numbered so that they are held out independently. In version 1, duplicates were
    /// held out together.
    #[must_use]
    pub fn numbers_equal_records(self) -> bool {
        self.0 >= 2
    }

    /// Whether an evaluation bins a binary model's records by log-odds. Version 1 bins by probability, which cannot
    /// resolve rare outcomes.
    #[must_use]
    pub fn counts_by_log_odds(self) -> bool {
        self.0 >= 2
    }

    /// Whether the minimum standard deviation of a standardised column follows from the noise of its sums. In version 1
    /// that minimum was `(max - min) / 200`, for the column's bounds `min` and `max`.
    #[must_use]
    pub fn scales_by_noise(self) -> bool {
        self.0 >= 2
    }

    /// Whether a job without noise waits for all of its agencies and may repeat a round. In version 1 its sums were
    /// unmasked even if agencies had dropped out, so no round could be repeated.
    #[must_use]
    pub fn repeats_exact_rounds(self) -> bool {
        self.0 >= 2
    }
}

/// The features introduced before version 12.
const FEATURES_BEFORE_12: [(Version, &Feature); 5] = [
    (Version::WITH_QUERIES, &feature::QUERIES),
    (Version::WITH_DATES, &feature::DATES),
    (Version::WITH_STUDY, &feature::STUDIES),
    (Version::WITH_GROUPS, &feature::GROUPS),
    (Version::WITH_NETWORK, &feature::NETWORKS),
];

/// Returns the versioned features that a job uses, each with the version that introduced it.
pub(crate) fn features(spec: &JobSpec) -> impl Iterator<Item = (Version, &'static Feature)> {
    let twelve = twelve::ALL.iter().map(|feature| (Version::TWELVE, feature));
    let thirteen = thirteen::ALL.iter().map(|feature| (Version::THIRTEEN, feature));
    let all = FEATURES_BEFORE_12.into_iter().chain(twelve).chain(thirteen);
    all.filter(move |(_, feature)| (feature.is_used_by)(spec))
}

/// Returns the job's feature that needs the highest version, or the first such feature if there are several.
fn newest_feature(spec: &JobSpec) -> Option<(Version, &'static Feature)> {
    features(spec).min_by_key(|(since, _)| std::cmp::Reverse(*since))
}

/// Whether a job uses a feature that `version` introduced.
pub(crate) fn needs(spec: &JobSpec, version: Version) -> bool {
    features(spec).any(|(since, _)| since == version)
}

/// Whether the training noise is calibrated to a target epsilon.
pub(crate) fn has_target_epsilon(spec: &JobSpec) -> bool {
    let privacy = &spec.privacy;
    privacy.mode.is_private() && privacy.epsilon.is_some() && privacy.noise_multiplier.is_none()
}

/// Whether the label is one-versus-rest.
fn is_one_versus_rest(spec: &JobSpec) -> bool {
    matches!(spec.data.label.values, LabelValues::Binary { negative: None, .. })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::tests::JOB;

    #[test]
    fn unknown_version_numbers_are_rejected() {
        assert_eq!(Version::new(MANIFEST_VERSION), Some(Version::NEWEST));
        assert!(Version::new(1).is_some_and(|first| !first.protects_texts()));
        assert_eq!((Version::new(0), Version::new(MANIFEST_VERSION + 1)), (None, None));
    }

    #[test]
    fn one_versus_rest_label_needs_version_3() {
        let spec = JobSpec::from_toml(JOB).unwrap();
        assert_eq!(Version::minimum_for(&spec), Version(1));
        assert!(Version::outdated_message(&spec).contains("weaker privacy guarantee"));
        let one_versus_rest = JobSpec::from_toml(&JOB.replace(", negative = \"0\"", "")).unwrap();
        assert_eq!(Version::minimum_for(&one_versus_rest), Version(3));
        assert!(Version::outdated_message(&one_versus_rest).contains("negative"));
    }

    #[test]
    fn only_fairness_jobs_need_version_7() {
        let fair = crate::fairness::tests::job("");
        let spec = fair.spec();
        assert_eq!((Version::minimum_for(spec), Version::WITH_GROUPS.number()), (Version(7), 7));
        let newest = |is_continuation| Version::known_for(spec, &[1000; 5], is_continuation, 10);
        assert_eq!([newest(false), newest(true)], [Version(8); 2]);
        assert!(
            !Version(7).attribution_accounts_for_clipping()
                && newest(false).attribution_accounts_for_clipping()
        );
        assert!(Version::outdated_message(spec).contains("groups"));
        let older = crate::Manifest { version: 6, ..fair.manifest().clone() };
        let error = older.validate().unwrap_err().to_string();
        assert!(error.contains("version 6 of the manifest does not support groups"), "{error}");
        let plain = JobSpec::from_toml(JOB).unwrap();
        assert_eq!(Version::known_for(&plain, &[1000; 5], false, 10), Version::FRESH);
    }

    #[test]
    fn target_epsilon_selects_the_version_with_the_pld_accountant() {
        // Returns the version that is selected if all agencies support versions up to `known`, and the job's minimum
        // version.
        let version = |text: &str, known| {
            let spec = JobSpec::from_toml(text).unwrap();
            (Version::known_for(&spec, &[1000; 5], false, known).0, Version::minimum_for(&spec).0)
        };
        assert_eq!([10, 11].map(|known| version(JOB, known)), [(3, 1), (11, 1)]);
        let fixed_noise_job = JOB.replace("epsilon = 2.0", "noise_multiplier = 2.0");
        let noiseless_job = JOB.replace("mode = \"record\"\nepsilon = 2.0", "mode = \"none\"");
        assert_eq!([fixed_noise_job, noiseless_job].map(|text| version(&text, 11)), [(3, 1); 2]);
        assert_eq!(Version(10).accountant(), Accountant::Renyi);
        assert_eq!(Version::WITH_LOSS_ACCOUNTANT.accountant(), Accountant::Losses);
    }

    #[test]
    fn custom_networks_need_version_8() {
        let job = crate::plan::tests::job(crate::family::graph::tests::TABLE);
        let spec = job.spec();
        assert_eq!((Version::minimum_for(spec), Version::WITH_NETWORK.number()), (Version(8), 8));
        assert_eq!(Version::known_for(spec, &[1000; 5], false, 10), Version::WITH_NETWORK);
        assert!(Version::outdated_message(spec).contains("custom networks"));
        let older = crate::Manifest { version: 7, ..job.manifest().clone() };
        let error = older.validate().unwrap_err().to_string();
        let wanted = "model.family: version 7 of the manifest does not support custom networks";
        assert!(error.contains(wanted), "{error}");
    }
}
