//! The manifest version that a job's settings require. Each version lists the features that it introduced in a file of
//! this folder; [`Version`] describes what each version computes.

mod downgrade;
mod eighteen;
mod feature;
mod fifteen;
mod fourteen;
mod seventeen;
mod sixteen;
mod thirteen;
mod twelve;

use tributary_dp::Unit;

use self::downgrade::GENERATIONS;
use self::feature::Feature;
use super::{JobSpec, LabelValues};
use crate::version::Version;

pub use downgrade::{Party, describe_lost_defaults};
pub(crate) use twelve::has_holdout_split;

impl Version {
    /// Returns a job's fallback version, based on the features that the job uses. [`Self::known_for`] may select a
    /// later version that all agencies support, for example because the job has noise or needs headroom.
    #[must_use]
    pub fn default_for(spec: &JobSpec, is_continuation: bool) -> Self {
        if let Some(row) = GENERATIONS.iter().rfind(|row| needs(spec, row.version)) {
            return row.version;
        }
        match (&spec.query, is_continuation) {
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
            Self::FRESH
        } else if protects_whole_texts || colluders < 1e-6 {
            Self::WITH_COLLUDER
        } else {
            Self::FIRST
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
    let later = GENERATIONS
        .iter()
        .flat_map(|row| row.features.iter().map(|feature| (row.version, feature)));
    let all = FEATURES_BEFORE_12.into_iter().chain(later);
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

/// Whether the label is one-versus-rest.
fn is_one_versus_rest(spec: &JobSpec) -> bool {
    matches!(spec.data.label.values, LabelValues::Binary { negative: None, .. })
}

#[cfg(test)]
mod tests {
    use tributary_dp::Accountant;

    use super::*;
    use crate::plan::tests::JOB;

    fn version(number: u32) -> Version {
        Version::new(number).unwrap()
    }

    #[test]
    fn one_versus_rest_label_needs_version_3() {
        let spec = JobSpec::from_toml(JOB).unwrap();
        assert_eq!(Version::minimum_for(&spec), version(1));
        assert!(Version::outdated_message(&spec).contains("weaker privacy guarantee"));
        let one_versus_rest = JobSpec::from_toml(&JOB.replace(", negative = \"0\"", "")).unwrap();
        assert_eq!(Version::minimum_for(&one_versus_rest), version(3));
        assert!(Version::outdated_message(&one_versus_rest).contains("negative"));
    }

    #[test]
    fn only_fairness_jobs_need_version_7() {
        let fair = crate::fairness::tests::job("");
        let spec = fair.spec();
        assert_eq!((Version::minimum_for(spec), Version::WITH_GROUPS.number()), (version(7), 7));
        let newest = |is_continuation| Version::known_for(spec, &[1000; 5], is_continuation, 10);
        assert_eq!([newest(false), newest(true)], [version(8); 2]);
        assert!(
            !version(7).attribution_accounts_for_clipping()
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
        let versions = |text: &str, known| {
            let spec = JobSpec::from_toml(text).unwrap();
            (
                Version::known_for(&spec, &[1000; 5], false, known).number(),
                Version::minimum_for(&spec).number(),
            )
        };
        assert_eq!([10, 11].map(|known| versions(JOB, known)), [(3, 1), (11, 1)]);
        let fixed_noise_job = JOB.replace("epsilon = 2.0", "noise_multiplier = 2.0");
        let noiseless_job = JOB.replace("mode = \"record\"\nepsilon = 2.0", "mode = \"none\"");
        assert_eq!([fixed_noise_job, noiseless_job].map(|text| versions(&text, 11)), [(3, 1); 2]);
        assert_eq!(version(10).accountant(), Accountant::Renyi);
        assert_eq!(Version::WITH_LOSS_ACCOUNTANT.accountant(), Accountant::Losses);
    }

    #[test]
    fn custom_networks_need_version_8() {
        let job = crate::plan::tests::job(crate::family::graph::tests::TABLE);
        let spec = job.spec();
        assert_eq!((Version::minimum_for(spec), Version::WITH_NETWORK.number()), (version(8), 8));
        assert_eq!(Version::known_for(spec, &[1000; 5], false, 10), Version::WITH_NETWORK);
        assert!(Version::outdated_message(spec).contains("custom networks"));
        let older = crate::Manifest { version: 7, ..job.manifest().clone() };
        let error = older.validate().unwrap_err().to_string();
        let wanted = "model.family: version 7 of the manifest does not support custom networks";
        assert!(error.contains(wanted), "{error}");
    }
}
