//! The rules with which a policy admits pretrained models. The preset `models`, `policy allow` and the set-up of a further
//! dataset share them.

use tributary_job::Operation;

use super::document::Document;
use crate::policy::Policy;

/// The epsilon of the jobs on pretrained models for which the set-up proposes its limits.
pub(crate) const JOB_EPSILON: f64 = 8.0;

/// The families of adapters and classifiers on a pretrained model.
pub(crate) const FAMILIES: [&str; 3] = ["pretrained", "encoder", "transformers"];

/// The model types that the transformers trainer has been tried with, and the types of their components.
pub(crate) const MODEL_TYPES: [&str; 31] = [
    "gpt2",
    "llama",
    "mistral",
    "mixtral",
    "qwen2",
    "qwen3",
    "qwen3_moe",
    "qwen3_5",
    "qwen3_5_text",
    "qwen3_5_vision",
    "gemma3_text",
    "vaultgemma",
    "phi3",
    "olmo2",
    "granite",
    "gpt_neox",
    "t5",
    "bart",
    "t5gemma",
    "t5_gemma_module",
    "bert",
    "roberta",
    "distilbert",
    "mpnet",
    "modernbert",
    "deberta-v2",
    "esm",
    "vit",
    "beit",
    "dinov2",
    "resnet",
];

/// Whether a policy allows any job on a pretrained model.
pub(crate) fn allows_pretrained(policy: &Policy) -> bool {
    policy.model_families.iter().any(|family| FAMILIES.contains(&family.as_str()))
}

impl Document {
    /// Allows the families of pretrained models, with the operations that their jobs need. A policy that already allows
    /// the transformers trainer keeps its own list of model types.
    pub(crate) fn allow_pretrained(&mut self) -> anyhow::Result<()> {
        if self.policy().allowed_model_types().is_empty() {
            self.add_model_types(&MODEL_TYPES)?;
        }
        self.allow_training(&FAMILIES)
    }

    /// Allows model families, with the operations that their jobs need.
    pub(crate) fn allow_training(&mut self, families: &[&str]) -> anyhow::Result<()> {
        self.add_names("model_families", |policy| &mut policy.model_families, families)?;
        let operations = Operation::ALL.into_iter();
        operations
            .filter(|operation| !operation.is_query() && !operation.compares_groups())
            .try_for_each(|operation| self.add_operation(operation))
    }

    /// Lets the daemon download the base models of approved jobs.
    pub(crate) fn allow_fetching_bases(&mut self) -> anyhow::Result<()> {
        if self.policy().fetch_bases {
            return Ok(());
        }
        self.set("fetch_bases", true.into(), Policy { fetch_bases: true, ..self.policy().clone() })
    }

    pub(super) fn add_model_types(&mut self, types: &[&str]) -> anyhow::Result<()> {
        let key = "transformers_model_types";
        self.add_names(key, |policy| &mut policy.transformers_model_types, types)
    }

    pub(crate) fn raise_epsilon_per_job(&mut self, epsilon: f64) -> anyhow::Result<()> {
        self.raise("max_epsilon_per_job", |policy| &mut policy.max_epsilon_per_job, epsilon)
    }

    pub(crate) fn raise_epsilon_per_year(&mut self, epsilon: f64) -> anyhow::Result<()> {
        self.raise("max_epsilon_per_year", |policy| &mut policy.max_epsilon_per_year, epsilon)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::policy::preset::{Preset, PresetValues};
    use crate::policy::EXAMPLE;

    #[test]
    fn any_policy_can_be_widened_once_and_the_preset_needs_no_widening() {
        let datasets = ["notes".to_owned()];
        let preset = |preset: Preset, epsilon_limit| {
            preset.policy(&PresetValues {
                datasets: &datasets,
                epsilon_limit,
                ..Default::default()
            })
        };
        for (text, is_changed) in [
            (EXAMPLE.to_owned(), true),
            (preset(Preset::Questions, 4.0), true),
            (preset(Preset::Standard, 4.0), true),
            (preset(Preset::Models, 14.0), false),
        ] {
            let mut document = Document::parse(text).unwrap();
            let mut widen = || {
                document.allow_pretrained().unwrap();
                document.allow_fetching_bases().unwrap();
                document.raise_epsilon_per_job(JOB_EPSILON).unwrap();
                document.raise_epsilon_per_year(12.0).unwrap();
                document.changes().len()
            };
            let changes = widen();
            assert_eq!((changes > 0, widen()), (is_changed, changes));
            let policy = document.policy();
            assert!(allows_pretrained(policy) && policy.operations.contains(&Operation::Training));
            assert!(policy.fetch_bases && policy.allowed_model_types() == MODEL_TYPES);
            assert!(policy.max_epsilon_per_job >= 8.0 && policy.max_epsilon_per_year >= 12.0);
        }
    }
}
