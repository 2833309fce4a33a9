//! Named algorithms, such as FedAvg, as presets of `[training]` settings.
//!
//! A preset is expanded into ordinary settings before a job is parsed. Manifests therefore hold no algorithm's name, and
//! agencies approve the settings themselves. This module works on raw TOML, which the job parser then validates.

use toml::{Table, Value};
use tributary_settings::edit::{self, Setting};
use tributary_settings::nearest::nearest;

use super::server_rule::Rule;
use super::{OptimiserKind, TrainingSpec};
use crate::spec::written::ExplicitKeys;
use crate::spec::{SpecError, require};

/// The `[training]` settings of each algorithm, by name.
const PRESETS: &str = include_str!("algorithms.toml");

/// The settings that every algorithm has, unless its preset lists them.
const COMMON_SETTINGS: &str = "exact_mean = true\noptimiser = \"sgd\"\nmomentum = 0.0";

const FIELD: &str = "training.algorithm";

/// The `[training]` settings that decide how a round's step is computed, and that a preset therefore replaces.
const OPTIMISER_KEYS: [&str; 16] = [
    "learning_rate",
    "final_learning_rate",
    "pretrained_learning_rate",
    "new_layers",
    "momentum",
    "optimiser",
    "optimizer",
    "server",
    "local",
    "weighting",
    "max_agency_weight",
    "weight_decay",
    "shrinkage",
    "calibration_rounds",
    "tail_rounds",
    "centring_rounds",
];

/// The settings of one named algorithm.
#[derive(Debug, Clone, PartialEq)]
pub struct Preset(Table);

impl Preset {
    /// Looks up an algorithm.
    ///
    /// # Errors
    /// If there is none of this name. The message suggests the nearest name, or lists all.
    pub fn from_name(name: &str) -> Result<Self, String> {
        let parse = |text: &str| text.parse::<Table>().map_err(|error| error.to_string());
        let (presets, mut settings) = (parse(PRESETS)?, parse(COMMON_SETTINGS)?);
        if let Some(Value::Table(own)) = presets.get(name) {
            settings.extend(own.clone());
            return Ok(Self(settings));
        }
        let names: Vec<&str> = presets.keys().map(String::as_str).collect();
        Err(match nearest(name, names.iter().copied()) {
            Some(nearest) => format!("unknown algorithm `{name}`; did you mean `{nearest}`?"),
            None => format!("unknown algorithm `{name}`; expected one of {}", names.join(", ")),
        })
    }

    /// Replaces all optimiser settings of a job file by those of the preset.
    pub fn replace_optimiser(self, job: &mut Table) {
        let training = job.entry("training").or_insert_with(|| Table::new().into());
        if let Value::Table(training) = training {
            training.retain(|key, _| !OPTIMISER_KEYS.contains(&key));
            training.extend(self.0);
        }
    }

    /// Returns the text of a job file in which `training.algorithm` is replaced by the settings that it stands for. Settings
    /// that the file states are kept. A file without that key, or that is not TOML, is returned unchanged.
    ///
    /// # Errors
    /// If the algorithm is unknown, or the file is a saved job.
    pub fn expand(text: &str) -> Result<String, SpecError> {
        // Most files name no algorithm, and a custom network makes them slow to parse.
        let file = text.contains("algorithm").then(|| text.trim_start_matches('\u{feff}').parse());
        let file: Table = file.and_then(Result::ok).unwrap_or_default();
        let training = file.get("training");
        let Some(name) = training.and_then(|section| section.get("algorithm")) else {
            return Ok(text.to_owned());
        };
        let name = name.as_str().map_or_else(|| name.to_string(), str::to_owned);
        let preset = Self::from_name(&name).map_err(|problem| SpecError::new(FIELD, problem))?;
        // A job that a run has saved states every setting, and so would override the whole preset.
        let problem = "has no effect on a job that states every setting, as a saved one does. Remove the optimiser, learning \
             rates, momentum, clip norm and sampling rate unless you want to keep them";
        let is_saved =
            !file.contains_key("defaults") && ExplicitKeys::parse(text).states_usual_settings();
        require(!is_saved, FIELD, problem)?;
        let mut omitted = Vec::new();
        list_omitted("training", preset.0, training, &mut omitted);
        edit::apply(text, &omitted, &[FIELD.to_owned()])
            .map_err(|error| SpecError::new(FIELD, error.to_string()))
    }
}

/// Appends the settings of `preset` that `stated`, the section `prefix` of a file, lacks.
fn list_omitted(prefix: &str, preset: Table, stated: Option<&Value>, omitted: &mut Vec<Setting>) {
    for (name, value) in preset {
        let alias = name.replace("optimiser", "optimizer");
        let own = stated.and_then(|section| section.get(&name).or_else(|| section.get(alias)));
        let key = format!("{prefix}.{name}");
        match (value, own) {
            (value, None) => omitted.push(Setting { key, value }),
            (Value::Table(inner), Some(Value::Table(_))) => list_omitted(&key, inner, own, omitted),
            _ => {}
        }
    }
}

impl TrainingSpec {
    /// Returns the name of the algorithm that these settings amount to, or `default` for the gradient steps or boosting that
    /// a job takes if it names no algorithm.
    #[must_use]
    pub fn algorithm_name(&self) -> &'static str {
        let Some(local) = &self.local else {
            return if self.exact_mean { "fedsgd" } else { "default" };
        };
        match self.server.map(|server| server.rule) {
            Some(Rule::Adagrad) => "fedadagrad",
            Some(Rule::Yogi) => "fedyogi",
            Some(Rule::Adam) => "fedadam",
            None if self.optimiser == OptimiserKind::Adam => "fedadam",
            None if local.scaffold => "scaffold",
            None if local.proximal > 0.0 => "fedprox",
            None if self.momentum > 0.0 => "fedavgm",
            None => "fedavg",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::JOB;
    use crate::spec::training::Weighting;
    use crate::{JobSpec, WrittenJob};

    fn file(training: &str, privacy: &str) -> String {
        let mut file: Table = JOB.parse().unwrap();
        file.insert("training".into(), Value::Table(training.parse().unwrap()));
        file.insert("privacy".into(), Value::Table(privacy.parse().unwrap()));
        file.to_string()
    }

    fn resolve(training: &str, privacy: &str) -> JobSpec {
        WrittenJob::from_toml(&file(training, privacy)).unwrap().resolve(&[1000; 5])
    }

    const NO_PRIVACY: &str = "mode = 'none'";

    #[test]
    fn every_preset_has_its_name_and_no_schedule() {
        for name in PRESETS.parse::<Table>().unwrap().keys() {
            let job = resolve(&format!("algorithm = '{name}'"), NO_PRIVACY);
            let training = &job.training;
            assert_eq!(training.algorithm_name(), name.replace("own-intercept", "fedavg"));
            assert_eq!(training.final_learning_rate, None, "{name}");
            assert_eq!((job.privacy.clip_norm, job.privacy.sampling_rate), (1e6, 1.0), "{name}");
            let is_weighted = training.weighting == Some(Weighting::Records);
            assert_eq!(is_weighted, !["fedsgd", "scaffold"].contains(&name.as_str()), "{name}");
        }
    }

    #[test]
    fn stated_settings_override_the_preset_and_survive_a_rewrite() {
        let training = "algorithm = 'fedprox'\nlocal = { epochs = 2, proximal = 0.0 }";
        let written = WrittenJob::from_toml(&file(training, "mode = 'none'\nclip_norm = 3.0"));
        let rewritten = WrittenJob::from_toml(&written.unwrap().to_toml().unwrap()).unwrap();
        let job = rewritten.resolve(&[1000; 5]);
        let local = job.training.local.unwrap();
        assert_eq!((local.epochs, local.batch_size, local.proximal), (2, 32, 0.0));
        assert_eq!(job.privacy.clip_norm, 3.0);
    }

    #[test]
    fn private_presets_clip_and_have_only_plain_steps() {
        let silo = resolve("algorithm = 'fedavg'", "mode = 'silo'\nepsilon = 2.0\ndelta = 1e-6");
        assert_eq!((silo.privacy.clip_norm, silo.training.weighting), (1.0, None));
        let record = "mode = 'record'\nepsilon = 2.0\ndelta = 1e-6";
        let JobSpec { training, privacy, .. } = resolve("algorithm = 'fedsgd'", record);
        assert_eq!((privacy.clip_norm, training.fitting_rounds()), (1.0, training.rounds));
        assert_eq!((training.learning_rate, training.final_learning_rate), (0.3, None));
    }

    #[test]
    fn a_preset_is_refused_where_it_would_not_be_what_its_name_says() {
        let problem = |text: &str| WrittenJob::from_toml(text).unwrap_err().to_string();
        let saved = JobSpec::from_toml(JOB).unwrap().to_full_toml().unwrap();
        let saved = saved.replace("[training]", "[training]\nalgorithm = 'fedsgd'");
        assert!(problem(&saved).contains("states every setting"));
        let misspelt = problem(&file("algorithm = 'fedavgg'", NO_PRIVACY));
        assert!(misspelt.contains("did you mean `fedavg"), "{misspelt}");
    }

    #[test]
    fn a_preset_replaces_a_saved_optimiser() {
        let saved = "rounds = 7\noptimiser = 'adam'\nfinal_learning_rate = 0.1\nmomentum = 0.9";
        let mut job: Table = file(saved, NO_PRIVACY).parse().unwrap();
        Preset::from_name("fedavg").unwrap().replace_optimiser(&mut job);
        let replaced = WrittenJob::from_toml(&job.to_string()).unwrap().resolve(&[1000; 5]);
        assert_eq!(replaced, resolve("rounds = 7\nalgorithm = 'fedavg'", NO_PRIVACY));
    }
}
