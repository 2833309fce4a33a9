//! Classifies a job's features as model inputs or as regression targets, which a custom network can predict instead of
//! a label.

use std::collections::BTreeSet;
use std::ops::Range;

use super::{DataSpec, FeatureSpec, JobSpec, ModelSpec, SpecError, require};
use crate::data::NO_LABEL;
use crate::family::Graph;

/// A feature, or a part of a block (a feature that spans numbered columns, such as `s0` to `s7`), that a model either
/// reads or predicts.
#[derive(Debug, Clone, PartialEq)]
pub struct FeatureUse<'a> {
    /// The feature.
    pub feature: &'a FeatureSpec,
    /// The indices of this part within the feature's encoded values. For a block, these are the numbers in the columns'
    /// names, such as 5 for `s5`.
    pub numbers: Range<usize>,
    /// Whether these values are targets rather than inputs.
    pub is_target: bool,
}

impl FeatureUse<'_> {
    /// Returns the column's name, or for a part of a block the names of its first and last columns, as in `s0 to s5`.
    #[must_use]
    pub fn name(&self) -> String {
        let (name, Range { start, end }) = (self.feature.name(), &self.numbers);
        match self.feature {
            FeatureSpec::Block { .. } => {
                format!("{name}{start} to {name}{}", end.saturating_sub(1))
            }
            _ => name.to_owned(),
        }
    }
}

impl JobSpec {
    /// Whether the sums can reveal a single record's numeric targets, because there is no noise. If a feature is
    /// nonzero in only one record, the summed gradient of that feature's weights comes from that record alone, in any
    /// network.
    #[must_use]
    pub fn may_reveal_targets(&self) -> bool {
        self.data.has_numeric_predictions() && !self.privacy.mode.is_private()
    }

    /// Whether the sums can reveal a single record's label, because there is no noise. A job's author can define a
    /// feature that is nonzero in only one record, and the sign of the gradient of that feature's weights then gives
    /// that record's label.
    #[must_use]
    pub fn may_reveal_labels(&self) -> bool {
        self.query.is_none() && !self.privacy.mode.is_private()
    }

    /// Returns the job's features in order, each marked as input or target: see [`DataSpec::used_by`].
    #[must_use]
    pub fn feature_uses(&self) -> Vec<FeatureUse<'_>> {
        self.data.used_by(&self.model)
    }

    /// Returns, for each feature, whether any of its values is a target. A network with separate targets reads the
    /// first `input_len` encoded values, and the remaining values are targets. For a self-supervised network, such as an
    /// autoencoder, all values are targets.
    #[must_use]
    pub fn target_feature_mask(&self) -> Vec<bool> {
        self.data.target_mask(&self.model)
    }

    /// Returns, for each feature, whether the model learns the imputed values of its missing cells as targets.
    #[must_use]
    pub fn imputed_target_mask(&self) -> Vec<bool> {
        let imputes =
            |feature: &FeatureSpec| !self.data.skip_missing_targets && !feature.is_array();
        let features = self.data.features.iter().zip(self.target_feature_mask());
        features.map(|(feature, is_target)| is_target && imputes(feature)).collect()
    }

    /// Checks that only targets of a network's own loss may be absent. They must be arrays, because the missing cells of
    /// other features are imputed.
    pub(super) fn check_optional_targets(&self) -> Result<(), SpecError> {
        let data = &self.data;
        let optional: BTreeSet<&str> = data.optional_columns().collect();
        let are_absent = |names: &Vec<String>| {
            !names.is_empty() && names.iter().all(|name| optional.contains(name.as_str()))
        };
        let problem =
            "must name some of several targets: remove this setting, which a submission sets";
        require(data.absent_targets.values().all(are_absent), "data.absent_targets", problem)?;
        let is_valid = data.unoffered_targets.is_empty()
            || (data.label.has_targets() && are_absent(&data.unoffered_targets));
        require(is_valid, "data.unoffered_targets", "must name columns of data.label.targets")?;
        let inputs = self.model.family().custom_network().map_or(&[][..], |graph| &graph.inputs);
        let is_target = |name: &String| {
            inputs.iter().any(|input| input.target && input.column.as_ref() == Some(name))
                && self.data.features.iter().any(|one| one.is_array() && one.name() == name)
        };
        match self.data.optional_targets.iter().find(|name| !is_target(name)) {
            Some(name) => {
                let problem = format!(
                    "{name:?} must be a feature of the kind \"array\", and a target among `model.inputs`"
                );
                Err(SpecError::new("data.optional_targets", problem))
            }
            None => Ok(()),
        }
    }
}

impl DataSpec {
    /// Returns [`JobSpec::target_feature_mask`] for a model of these data.
    #[must_use]
    pub fn target_mask(&self, model: &ModelSpec) -> Vec<bool> {
        let network = model.family().custom_network();
        let first_target =
            network.filter(|_| model.family().targets_are_features()).and_then(|network| {
                if network.has_separate_targets() {
                    usize::try_from(network.input_len()?).ok()
                } else {
                    Some(0)
                }
            });
        let mut end = 0usize;
        let is_predicted = |feature: &FeatureSpec| {
            end = end.saturating_add(feature.width());
            first_target.is_some_and(|first_target| end > first_target)
        };
        self.features.iter().map(is_predicted).collect()
    }

    /// Checks that a job on an unlabelled table has a model that predicts features instead of a label, such as an
    /// autoencoder.
    pub(super) fn check_label_for(&self, model: &ModelSpec) -> Result<(), SpecError> {
        if !self.targets_are_features() || model.family().targets_are_features() {
            return Ok(());
        }
        let problem = match model.family().custom_network() {
            Some(_) => format!("{NO_LABEL}; a network that predicts features needs `model.loss`"),
            None => NO_LABEL.to_owned(),
        };
        Err(SpecError::new("data.label", problem))
    }

    /// Returns the features in order, each marked as input or target. A block appears twice if the model reads its
    /// first columns and predicts the others.
    #[must_use]
    pub fn used_by(&self, model: &ModelSpec) -> Vec<FeatureUse<'_>> {
        let network = model.family().custom_network();
        let network = network.filter(|network| network.has_separate_targets());
        let input_count = network
            .and_then(Graph::input_len)
            .and_then(|input_count| usize::try_from(input_count).ok());
        // All other models use every feature as an input.
        let mut remaining_inputs = input_count.unwrap_or(usize::MAX);
        let mut uses = Vec::with_capacity(self.features.len());
        for feature in &self.features {
            let width = feature.width();
            let input_count = remaining_inputs.min(width);
            remaining_inputs -= input_count;
            let parts = [(0..input_count, false), (input_count..width, true)];
            let parts = parts.into_iter().filter(|(numbers, _)| !numbers.is_empty());
            uses.extend(parts.map(|(numbers, is_predicted)| FeatureUse {
                feature,
                numbers,
                is_target: is_predicted,
            }));
        }
        uses
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::WrittenJob;
    use crate::family::graph::Target;
    use crate::family::graph::tests::forecast;
    use crate::spec::PrivacyMode;

    #[test]
    fn block_is_split_into_input_and_target_parts() {
        let (mut job, network) = forecast();
        let uses: Vec<_> = job.feature_uses().iter().map(|u| (u.name(), u.is_target)).collect();
        let wanted = [("day", false), ("s0 to s5", false), ("s6 to s7", true), ("cost", true)];
        assert_eq!(uses, wanted.map(|(name, is_predicted)| (name.to_owned(), is_predicted)));
        assert_eq!(job.target_feature_mask(), [false, true, true]);
        job.model = ModelSpec::Graph(Graph { target: Some(Target::Inputs), ..network });
        assert_eq!(job.target_feature_mask(), [true; 3], "an autoencoder predicts every feature");
        let toy = JobSpec::from_toml(crate::fixtures::JOB).unwrap();
        assert!(toy.feature_uses().iter().all(|each| !each.is_target));
        assert_eq!(toy.feature_uses().len(), toy.data.features.len());
    }

    #[test]
    fn only_a_new_job_skips_missing_targets() {
        let text = forecast().0.to_full_toml().unwrap().replace("clip_norm = 1.0\n", "");
        let job = WrittenJob::from_toml(&text).unwrap();
        let imputed = |job: &WrittenJob| job.resolve(&[1000; 3]).imputed_target_mask();
        assert_eq!(imputed(&job), [false; 3]);
        let before_counting = job.outline_for_reading();
        assert_eq!(before_counting.imputed_target_mask(), [false; 3]);
        let mut continued = job.clone();
        continued.inherit_split_from(Some(&job.data));
        assert_eq!(imputed(&continued), [false, true, true]);
        let mut toy = JobSpec::from_toml(crate::fixtures::JOB).unwrap();
        toy.data.skip_missing_targets = true;
        assert!(toy.validate().unwrap_err().to_string().contains("data.skip_missing_targets"));
    }

    #[test]
    fn jobs_without_noise_may_reveal_targets_and_labels() {
        let (mut job, _) = forecast();
        let mut toy = JobSpec::from_toml(crate::fixtures::JOB).unwrap();
        assert!(!job.may_reveal_targets());
        job.privacy.mode = PrivacyMode::None;
        toy.privacy.mode = PrivacyMode::None;
        assert!(job.may_reveal_targets() && !toy.may_reveal_targets());
        assert!(job.may_reveal_labels() && toy.may_reveal_labels());
        toy.privacy.mode = PrivacyMode::Record;
        assert!(!toy.may_reveal_labels());
    }
}
