//! The job features that need manifest version 15. Jobs that use none of them keep the version that release 0.5.0 gives
//! them.

use super::feature::Feature;

/// Every feature that version 15 introduced.
pub(super) static ALL: &[Feature] = &[
    Feature {
        is_used_by: |spec| spec.data.secret_split,
        field: "data.secret_split",
        name: "a secret held-out split",
        outdated_message: "the installed version cannot keep secret which records are held out",
    },
    Feature {
        is_used_by: |spec| spec.data.skip_missing_targets,
        field: "data.skip_missing_targets",
        name: "a loss without missing targets",
        outdated_message: "the installed version cannot leave missing targets out of the loss",
    },
    Feature {
        is_used_by: |spec| spec.data.has_arrays(),
        field: "data.features",
        name: "a column of arrays",
        outdated_message: "the installed version cannot read a column of arrays",
    },
    Feature {
        is_used_by: |spec| spec.data.max_windows_per_text.is_some(),
        field: "data.max_windows_per_text",
        name: "a limit on the windows of a text",
        outdated_message: "the installed version cannot limit the windows of a text that a round uses",
    },
    Feature {
        is_used_by: |spec| {
            spec.model.family().custom_network().is_some_and(|network| network.loss.is_some())
        },
        field: "model.loss",
        name: "a network's own loss",
        outdated_message: "the installed version cannot train a network with its own loss",
    },
    Feature {
        is_used_by: |spec| {
            spec.model
                .family()
                .custom_network()
                .is_some_and(|network| network.uses_steps_of_version_15())
        },
        field: "model.steps",
        name: "random numbers, indexing, sorting, rounding and other new steps",
        outdated_message: "the installed version does not know all of the network's steps",
    },
    Feature {
        is_used_by: |spec| spec.training.weight_decay != 0.0,
        field: "training.weight_decay",
        name: "weight decay",
        outdated_message: "the installed version cannot apply weight decay; leave out weight_decay to continue without an update",
    },
    Feature {
        is_used_by: |spec| spec.training.weighting.is_some(),
        field: "training.weighting",
        name: "a weighting of model updates",
        outdated_message: "the installed version cannot weight a model update by the agency's records",
    },
    Feature {
        is_used_by: |spec| {
            let network = spec.model.family().custom_network();
            network.is_some_and(|n| n.tensors.iter().any(|t| !t.listed_values().is_empty()))
        },
        field: "model.tensors",
        name: "listed initial values",
        outdated_message: "the installed version cannot start a network from listed values",
    },
    Feature {
        is_used_by: |spec| spec.from_round.is_some(),
        field: "from_round",
        name: "the cost of an earlier job's completed rounds",
        outdated_message: "the installed version cannot count only the rounds that an earlier job ran",
    },
    Feature {
        is_used_by: |spec| !spec.base_stages.is_empty(),
        field: "base_stages",
        name: "weights from an earlier job",
        outdated_message: "the installed version cannot state the privacy cost of the base's weights",
    },
    Feature {
        is_used_by: |spec| !spec.model.companions().is_empty(),
        field: "model",
        name: "the list of a base model's companion files",
        outdated_message: "the installed version cannot fetch a base model's licence and tokenizer settings",
    },
    Feature {
        is_used_by: |spec| !spec.model.pooling().is_mean() || spec.model.normalises_embeddings(),
        field: "model.pooling",
        name: "an encoder's own pooling and normalisation",
        outdated_message: "the installed version cannot pool an encoder's outputs as the base model was published",
    },
    Feature {
        is_used_by: |spec| spec.data.text.as_ref().is_some_and(|text| text.has_prefix()),
        field: "data.text.prefix",
        name: "a prefix of labelled texts",
        outdated_message: "the installed version cannot put a prefix before an encoder's texts",
    },
    Feature {
        is_used_by: |spec| spec.data.omits_first_separator(),
        field: "data.text.omit_first_separator",
        name: "plain texts without a separator before them",
        outdated_message: "the installed version cannot begin a plain text without the separator",
    },
    Feature {
        is_used_by: |spec| {
            spec.query.as_ref().is_some_and(|query| query.methods.keeps_time_of_day())
        },
        field: "query.methods",
        name: "the statistical methods of release 0.6.0",
        outdated_message: "the installed version does not have the statistical methods of release 0.6.0",
    },
];
