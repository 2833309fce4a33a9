//! Capabilities of jobs, such as queries, that need a minimum manifest version, with the messages that are shown if an
//! agency's software is too old for them.

use crate::spec::JobSpec;

/// A job feature that a manifest version introduced.
pub(crate) struct Feature {
    /// Whether a job uses the feature.
    pub(super) is_used_by: fn(&JobSpec) -> bool,
    /// The job field that enables the feature.
    pub(crate) field: &'static str,
    /// The feature's name in error messages.
    pub(crate) name: &'static str,
    /// The message shown while a job waits for an agency whose software lacks the feature.
    pub(super) outdated_message: &'static str,
}

pub(super) const QUERIES: Feature = Feature {
    is_used_by: JobSpec::is_query,
    field: "query",
    name: "queries",
    outdated_message: "the installed version cannot answer queries",
};

pub(super) const DATES: Feature = Feature {
    is_used_by: |spec| spec.query.as_ref().is_some_and(|query| query.reads_dates()),
    field: "query.columns",
    name: "date columns",
    outdated_message: "the installed version cannot answer queries on dates",
};

pub(super) const STUDIES: Feature = Feature {
    is_used_by: |spec| spec.study.is_some(),
    field: "study",
    name: "studies",
    outdated_message: "the installed version does not support studies",
};

pub(super) const GROUPS: Feature = Feature {
    is_used_by: JobSpec::names_groups,
    field: "data.groups",
    name: "groups for fairness checks",
    outdated_message: "the installed version cannot compare groups of people",
};

pub(super) const NETWORKS: Feature = Feature {
    is_used_by: |spec| spec.model.family().custom_network().is_some(),
    field: "model.family",
    name: "custom networks",
    outdated_message: "the installed version cannot train custom networks",
};
