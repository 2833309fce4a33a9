//! What a job may have from some version of the manifest on, and what is said where that version is lacking.

use crate::spec::JobSpec;

/// Something that came with a version.
pub(crate) struct Feature {
    /// Whether a job has it.
    pub(super) is_in: fn(&JobSpec) -> bool,
    /// The field where it stands.
    pub(crate) field: &'static str,
    /// What earlier manifests do not know.
    pub(crate) what: &'static str,
    /// What an agency with older software is said to lack.
    pub(super) lacks: &'static str,
}

pub(super) const QUESTIONS: Feature = Feature {
    is_in: JobSpec::is_question,
    field: "query",
    what: "questions",
    lacks: "the one there cannot answer questions",
};

pub(super) const DAYS: Feature = Feature {
    is_in: |spec| spec.query.as_ref().is_some_and(|query| query.reads_days()),
    field: "query.columns",
    what: "columns of days",
    lacks: "the one there cannot answer questions about days",
};

pub(super) const STUDIES: Feature = Feature {
    is_in: |spec| spec.study.is_some(),
    field: "study",
    what: "studies",
    lacks: "the one there knows no studies",
};

pub(super) const GROUPS: Feature = Feature {
    is_in: JobSpec::names_groups,
    field: "data.groups",
    what: "groups of people",
    lacks: "the one there cannot compare groups of people",
};

pub(super) const NETWORKS: Feature = Feature {
    is_in: |spec| spec.model.family().own_network().is_some(),
    field: "model.family",
    what: "networks that a job brings",
    lacks: "the one there cannot train networks that a job brings",
};
