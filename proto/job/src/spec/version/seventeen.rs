//! The job features that need manifest version 17. Jobs that use none of them keep the version that release 0.7.0 gives
//! them.

use super::feature::Feature;
use crate::data::MAX_CLASSES;

/// Every feature that version 17 introduced.
pub(super) static ALL: &[Feature] = &[
    Feature {
        is_used_by: |spec| spec.training.min_weight_share.is_some(),
        field: "training.min_weight_share",
        name: "a minimum share of the agencies' weight",
        outdated_message: "the installed version cannot read training.min_weight_share",
    },
    Feature {
        is_used_by: |spec| spec.data.label.has_targets(),
        field: "data.label.targets",
        name: "several targets",
        outdated_message: "the installed version cannot train a model with several targets",
    },
    Feature {
        is_used_by: |spec| !spec.data.optional_targets.is_empty(),
        field: "data.optional_targets",
        name: "targets that an agency may lack",
        outdated_message: "the installed version cannot train a network whose targets some agencies lack",
    },
    Feature {
        is_used_by: |spec| spec.training.shrinkage.is_some(),
        field: "training.shrinkage",
        name: "the shrinkage of steps",
        outdated_message: "the installed version cannot read training.shrinkage",
    },
    Feature {
        is_used_by: |spec| spec.evaluation.is_some_and(|section| section.score_start.is_some()),
        field: "evaluation.score_start",
        name: "the evaluation of the starting model",
        outdated_message: "the installed version cannot read evaluation.score_start",
    },
    Feature {
        is_used_by: |spec| spec.compared_with.is_some(),
        field: "compared_with",
        name: "the evaluation of two models",
        outdated_message: "the installed version cannot evaluate two models in one job",
    },
    Feature {
        is_used_by: |spec| {
            spec.training.pretrained_learning_rate.is_some() || spec.training.new_layers.is_some()
        },
        field: "training.pretrained_learning_rate",
        name: "smaller steps for pretrained layers",
        outdated_message: "the installed version cannot give pretrained layers their own learning rate",
    },
    Feature {
        is_used_by: |spec| spec.data.has_words(),
        field: "data.features",
        name: "texts as hashed words",
        outdated_message: "the installed version cannot read a text as hashed words",
    },
    Feature {
        is_used_by: |spec| spec.data.has_text_and_features(),
        field: "data.features",
        name: "features beside a text",
        outdated_message: "the installed version cannot read other columns beside an encoder's text",
    },
    Feature {
        is_used_by: |spec| !spec.data.label.titles.is_empty(),
        field: "data.label.titles",
        name: "titles of classes",
        outdated_message: "the installed version cannot read the titles of classes",
    },
    Feature {
        is_used_by: |spec| spec.data.class_count().is_some_and(|count| count > MAX_CLASSES),
        field: "data.label.classes",
        name: "more than 1,000 classes",
        outdated_message: "the installed version cannot train a model with more than 1,000 classes",
    },
];

#[cfg(test)]
mod tests {
    use crate::spec::LabelSpec;
    use crate::{JobSpec, Version};

    #[test]
    fn more_than_1000_classes_need_this_version() {
        let text = include_str!("../../../../../simulations/scenarios/toy-job.toml");
        let mut job = JobSpec::from_toml(text).unwrap();
        for (count, is_new) in [(1000, false), (1001, true)] {
            job.data.label = LabelSpec::classes("y", (0..count).map(|class| class.to_string()));
            assert_eq!(Version::minimum_for(&job) == Version::SEVENTEEN, is_new, "{count}");
        }
    }
}
