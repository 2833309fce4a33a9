//! Job features that need a minimum manifest version, with the messages for older versions.

use crate::spec::JobSpec;

/// A job feature that a manifest version introduced.
pub(crate) struct Feature {
    /// Whether a job uses the feature.
    pub(super) is_in: fn(&JobSpec) -> bool,
    /// The job field that enables the feature.
    pub(crate) field: &'static str,
    /// The feature's name in error messages.
    pub(crate) what: &'static str,
    /// The wait message for an agency with older software.
    pub(super) lacks: &'static str,
}

pub(super) const QUESTIONS: Feature = Feature {
    is_in: JobSpec::is_question,
    field: "query",
    what: "questions",
    lacks: "the installed version cannot answer queries",
};

pub(super) const DAYS: Feature = Feature {
    is_in: |spec| spec.query.as_ref().is_some_and(|query| query.reads_days()),
    field: "query.columns",
    what: "date columns",
    lacks: "the installed version cannot answer queries on dates",
};

pub(super) const STUDIES: Feature = Feature {
    is_in: |spec| spec.study.is_some(),
    field: "study",
    what: "studies",
    lacks: "the installed version does not support studies",
};

pub(super) const GROUPS: Feature = Feature {
    is_in: JobSpec::names_groups,
    field: "data.groups",
    what: "groups of people",
    lacks: "the installed version cannot compare groups of people",
};

pub(super) const NETWORKS: Feature = Feature {
    is_in: |spec| spec.model.family().own_network().is_some(),
    field: "model.family",
    what: "networks that a job brings",
    lacks: "the installed version cannot train custom networks",
};
