//! Named policies from which `tributary node setup` writes the policy file.

use std::collections::BTreeMap;

use clap::ValueEnum;
use tributary_engine::policy::ROSTER_CORRUPT_FRACTION;
use tributary_job::Operation;
use tributary_job::spec::{DEFAULT_JOB_EPSILON, PrivacyMode};

use super::models;

/// The most epsilon that the preset `models` lets small queries spend in a year, so that the budget remains for models.
const MAX_AUTOMATIC_EPSILON_BESIDE_MODELS: f64 = 2.0;

/// A named policy. All presets require pinned keys for the other agencies, differential privacy, and a
/// steward's approval for anything but small queries. A small query has one round and an epsilon of at most 0.5.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, ValueEnum, serde::Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Preset {
    /// Allows queries and statistical analyses, but no model training. Small queries (epsilon at most 0.5) need no
    /// steward's approval.
    Questions,
    /// Allows queries, statistical analyses and the model families `trees`, `mlp` and `cox`. Small queries (epsilon at
    /// most 0.5) need no steward's approval.
    Standard,
    /// Like standard, but small queries need a steward's approval too.
    Strict,
    /// For synthetic or public data. Like standard, but it also allows fairness checks and sums over as few as four
    /// agencies instead of five, and does not enforce the datasets' terms of use.
    Trial,
    /// Like standard, but it also allows tuning pretrained models on texts and pictures, at an epsilon of up to 8 for
    /// each job that a steward approves. The node downloads an approved job's pretrained model from the model hub.
    Models,
}

/// The values that are inserted into a preset.
#[derive(Default)]
pub(crate) struct PresetValues<'a> {
    pub(crate) datasets: &'a [String],
    pub(crate) stewards: &'a [String],
    /// The epsilon of the largest privacy budget among the datasets.
    pub(crate) epsilon_limit: f64,
    /// Whether researchers can see the policy's limits.
    pub(crate) publish_limits: bool,
    /// The privacy modes that the datasets' budgets need. The mode `record` is always allowed.
    pub(crate) modes: &'a [PrivacyMode],
    /// The column that identifies a person, by dataset.
    pub(crate) person_columns: BTreeMap<String, String>,
    /// The fewest agencies in a sum, if the agency has chosen another number than the preset's.
    pub(crate) min_survivors: Option<u16>,
    /// Whether the preset `models` lets the daemon download base models; true if `None`.
    pub(crate) fetch_bases: Option<bool>,
}

impl Preset {
    pub(crate) fn name(self) -> String {
        self.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
    }

    /// Describes what the preset allows.
    pub(crate) fn help(self) -> String {
        let value = self.to_possible_value();
        value.and_then(|value| value.get_help().map(ToString::to_string)).unwrap_or_default()
    }

    /// Returns the fewest agencies in a sum.
    pub(crate) fn min_survivors(self) -> u16 {
        if self == Self::Trial { 4 } else { 5 }
    }

    /// Returns the most epsilon that one job may spend of a budget.
    pub(crate) fn epsilon_per_job(self, epsilon_limit: f64) -> f64 {
        epsilon_limit.min(if self == Self::Models {
            models::JOB_EPSILON
        } else {
            DEFAULT_JOB_EPSILON
        })
    }

    /// The text of `policy.toml`.
    pub(crate) fn policy(self, values: &PresetValues<'_>) -> String {
        let PresetValues { epsilon_limit, publish_limits, .. } = *values;
        let datasets = toml::Value::from(values.datasets.to_vec());
        let stewards = values.stewards.iter().map(|name| (name.clone(), datasets.clone()));
        let stewards = toml::Value::Table(stewards.collect());
        let is_needed =
            |mode: &PrivacyMode| *mode == PrivacyMode::Record || values.modes.contains(mode);
        let modes = PrivacyMode::ALL.into_iter().filter(is_needed).map(PrivacyMode::name);
        let modes = toml::Value::from(modes.collect::<Vec<_>>());
        let persons = if values.person_columns.is_empty() {
            String::new()
        } else {
            format!("person_columns = {}\n", toml::Value::from(values.person_columns.clone()))
        };
        let allows = |operation: &Operation| match self {
            Self::Questions => operation.is_query(),
            Self::Standard | Self::Strict | Self::Models => !operation.compares_groups(),
            Self::Trial => true,
        };
        let operations = Operation::ALL.into_iter().filter(allows).map(Operation::name);
        let operations = toml::Value::from(operations.collect::<Vec<_>>());
        let mut families =
            if self == Self::Questions { Vec::new() } else { vec!["trees", "mlp", "cox"] };
        let (mut pretrained, mut automatic) = (String::new(), epsilon_limit / 2.0);
        if self == Self::Models {
            families.extend(models::FAMILIES);
            let types = toml::Value::from(models::MODEL_TYPES.to_vec());
            let fetches = values.fetch_bases.unwrap_or(true);
            pretrained = format!("transformers_model_types = {types}\nfetch_bases = {fetches}\n");
            automatic = automatic.min(MAX_AUTOMATIC_EPSILON_BESIDE_MODELS);
        }
        let families = toml::Value::from(families);
        let survivors = values.min_survivors.unwrap_or(self.min_survivors());
        let terms = if self == Self::Trial { "advise" } else { "enforce" };
        let (name, per_job) = (self.name(), self.epsilon_per_job(epsilon_limit));
        let mut text = format!(
            "# What may run at this agency, from the preset \"{name}\". A change applies as soon as it is saved.\n\
             # `tributary node policy example` explains every rule.\n\
             datasets = {datasets}\n\
             modes = {modes}\n\
             {persons}\
             model_families = {families}\n\
             {pretrained}\
             require_sandbox = true\n\
             operations = {operations}\n\
             max_epsilon_per_job = {per_job:?}\n\
             max_epsilon_per_year = {epsilon_limit:?}\n\
             max_delta = 1e-6\n\
             min_survivors = {survivors}\n\
             min_colluders = 1\n\
             max_rounds = 1000\n\
             roster = \"pinned\"\n\
             terms = \"{terms}\"\n\n\
             # publish_limits shows researchers these limits, so that their jobs fit.\n\
             # publish_budget also shows researchers the remaining budget.\n\
             publish_limits = {publish_limits}\n\
             # publish_budget = true\n\n\
             [approval]\n\
             required = true\n\
             # A steward may approve a study for its whole duration, up to three years.\n\
             max_study_days = 1096\n\
             stewards = {stewards}\n\
             # A steward sees every job that tolerates fewer colluders than this fraction of the pinned roster.\n\
             roster_corrupt_fraction = {ROSTER_CORRUPT_FRACTION}\n"
        );
        if self != Self::Strict {
            text += &format!(
                "\n# Small queries need no steward, until a year's spending reaches the limit below.\n\
                 [approval.auto]\n\
                 datasets = {datasets}\n\
                 modes = {modes}\n\
                 operations = [\"query\"]\n\
                 max_epsilon = 0.5\n\
                 max_rounds = 1\n\
                 max_epsilon_per_year = {automatic:?}\n"
            );
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::policy::{EXAMPLE, Policy, RosterTrust, TermsRule};

    #[test]
    fn presets_are_laxer_than_the_example_policy_only_where_they_say_so() {
        let example = Policy::parse(EXAMPLE).unwrap();
        let (datasets, stewards) = (["visits".to_owned()], ["jane.doe".to_owned()]);
        let values = PresetValues {
            datasets: &datasets,
            stewards: &stewards,
            epsilon_limit: 4.0,
            publish_limits: true,
            ..PresetValues::default()
        };
        for preset in Preset::value_variants() {
            let policy = Policy::parse(&preset.policy(&values)).unwrap();
            assert!(policy.approval.required && policy.approval.may_approve("jane.doe", "visits"));
            assert!(policy.operations.contains(&Operation::Query) && policy.warnings().is_empty());
            assert_eq!(
                policy.operations.contains(&Operation::Training),
                *preset != Preset::Questions
            );
            assert_eq!(policy.approval.auto.is_none(), *preset == Preset::Strict);
            assert_eq!((policy.roster, &policy.modes), (RosterTrust::Pinned, &example.modes));
            assert!(policy.require_sandbox && example.require_sandbox);
            let colluders = [4, 5, 9, 14].map(|peers| policy.approval.unreviewed_colluders(peers));
            assert_eq!(colluders, [1, 2, 2, 3]);
            let is_for_models = *preset == Preset::Models;
            assert_eq!(policy.max_epsilon_per_job > example.max_epsilon_per_job, is_for_models);
            assert_eq!(policy.fetch_bases, is_for_models);
            assert_eq!(models::allows_pretrained(&policy), is_for_models);
            if *preset != Preset::Trial {
                assert_eq!(
                    (policy.min_survivors, policy.terms),
                    (example.min_survivors, TermsRule::Enforce)
                );
                assert!(!policy.operations.iter().any(|operation| operation.compares_groups()));
            }
        }
    }
}
