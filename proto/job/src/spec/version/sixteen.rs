//! The job features that need manifest version 16. Jobs that use none of them keep the version that release 0.6.0 gives
//! them.

use super::feature::Feature;

/// Every feature that version 16 introduced.
pub(super) static ALL: &[Feature] = &[
    Feature {
        is_used_by: |spec| spec.model.tensor_file().is_some(),
        field: "model.tensor_file",
        name: "tensors that travel with the job",
        outdated_message: "the installed version cannot receive the tensors of a custom network",
    },
    Feature {
        is_used_by: |spec| !spec.periods.is_empty(),
        field: "periods",
        name: "periods of a dataset",
        outdated_message: "the installed version cannot divide a dataset into periods",
    },
    Feature {
        is_used_by: |spec| spec.data.key_column.is_some(),
        field: "data.key_column",
        name: "a key that identifies records",
        outdated_message: "the installed version cannot hold out records by their key",
    },
    Feature {
        is_used_by: |spec| spec.data.refreshable,
        field: "data.refreshable",
        name: "tables that change during a job with an evaluation",
        outdated_message: "the installed version cannot evaluate a model if its table changes during the job",
    },
    Feature {
        is_used_by: |spec| spec.training.recount.is_some(),
        field: "training.recount",
        name: "counts of records in training rounds",
        outdated_message: "the installed version cannot count records in training rounds",
    },
    Feature {
        is_used_by: |spec| spec.continuation.is_some(),
        field: "continuation",
        name: "completing another job's plan",
        outdated_message: "the installed version cannot complete the plan of another job",
    },
    Feature {
        is_used_by: |spec| {
            spec.data.max_windows_per_text.is_some() && spec.data.person_column.is_some()
        },
        field: "data.max_windows_per_text",
        name: "a limit on the windows of a person",
        outdated_message: "the installed version cannot limit the windows of a person that a round uses",
    },
    Feature {
        is_used_by: |spec| spec.data.text_marks.is_some(),
        field: "data.text_marks",
        name: "message weights and special tokens in texts",
        outdated_message: "the installed version cannot honour message weights and special tokens in texts",
    },
    Feature {
        is_used_by: |spec| {
            let format = spec.data.text.as_ref().and_then(|text| text.conversation.as_ref());
            format.is_some_and(crate::spec::ChatFormat::needs_version_16)
        },
        field: "data.text.conversation",
        name: "a chat template that treats the last exchange differently",
        outdated_message: "the installed version cannot write conversations as the base model's chat template does",
    },
    Feature {
        is_used_by: |spec| spec.training.max_agency_weight.is_some(),
        field: "training.max_agency_weight",
        name: "a limit on the weight of large agencies",
        outdated_message: "the installed version cannot limit the weight of a large agency",
    },
    Feature {
        is_used_by: |spec| spec.training.count_unusable_files.is_some(),
        field: "training.count_unusable_files",
        name: "a count of unusable files",
        outdated_message: "the installed version cannot count the unusable files of a folder",
    },
    Feature {
        is_used_by: |spec| spec.model.has_stored_names(),
        field: "model",
        name: "the names of layers in a base model's weight files",
        outdated_message: "the installed version cannot find layers by their names in a base model's weight files",
    },
    Feature {
        is_used_by: |spec| {
            let network = spec.model.family().custom_network();
            network.and_then(|network| network.loss.as_ref()?.training).is_some()
        },
        field: "model.loss.training",
        name: "a network with separate steps for training",
        outdated_message: "the installed version cannot train a network that computes something else in evaluation",
    },
    Feature {
        is_used_by: |spec| spec.privacy.widens_clip_norm(),
        field: "privacy.adaptive_clip",
        name: "a growing clip norm without noise",
        outdated_message: "the installed version cannot raise the clip norm of a job without noise",
    },
    Feature {
        is_used_by: |spec| spec.data.arrays_as_pixels,
        field: "data.arrays_as_pixels",
        name: "pictures in one column",
        outdated_message: "the installed version reads pictures only from one column for each pixel",
    },
    Feature {
        is_used_by: |spec| !spec.data.class_names.is_empty(),
        field: "data.class_names",
        name: "named classes for a custom network",
        outdated_message: "the installed version cannot give named classes to a custom network",
    },
    Feature {
        is_used_by: |spec| spec.data.score_unlisted,
        field: "data.score_unlisted",
        name: "an evaluation of rows with unlisted labels",
        outdated_message: "the installed version cannot count unlisted labels as errors",
    },
    Feature {
        is_used_by: |spec| spec.evaluation.is_some() && spec.data.label.duration.is_some(),
        field: "evaluation",
        name: "the evaluation of a time-to-event model",
        outdated_message: "the installed version cannot evaluate a time-to-event model",
    },
    Feature {
        is_used_by: |spec| spec.model.text_features().is_some(),
        field: "model.text_features",
        name: "hashed words and label names in a text classifier",
        outdated_message: "the installed version cannot give a classifier hashed words and label names",
    },
];
