//! Writes a job in the syntax of job files, and describes how its resolved form differs.

use toml::{Table, Value};

use super::{ExplicitKeys, WrittenJob};
use crate::family::TextFeatures;
use crate::spec::{JobSpec, OptimiserKind};

/// The value of the key `defaults` that names today's defaults.
const DEFAULTS_KEY: u32 = 3;

impl JobSpec {
    /// Serialises the job with every setting. The function is not generic, so that other crates do not compile the serialiser
    /// again.
    ///
    /// # Errors
    /// If it cannot be expressed in TOML.
    pub fn to_full_toml(&self) -> Result<String, toml::ser::Error> {
        toml::to_string(self)
    }
}

impl WrittenJob {
    /// Serialises the job without its derived settings.
    ///
    /// # Errors
    /// If it cannot be expressed in TOML.
    pub fn to_toml(&self) -> Result<String, toml::ser::Error> {
        let job = self.outline();
        let text = job.to_full_toml()?;
        if self.is_complete {
            return Ok(text);
        }
        let Ok(mut file) = toml::from_str::<Table>(&text) else { return Ok(text) };
        for (name, key) in self.derived_keys(&job) {
            section(&mut file, name).map(|section| section.remove(key));
        }
        for (name, key, value) in self.unserialised_values(&job) {
            section(&mut file, name).map(|section| section.entry(key).or_insert(value));
        }
        let text = toml::to_string(&file)?;
        if self.has_omissions() && ExplicitKeys::parse(&text).states_every_setting(&job) {
            // The file would otherwise be read as a saved job.
            file.entry("defaults").or_insert(DEFAULTS_KEY.into());
            return toml::to_string(&file);
        }
        Ok(text)
    }

    /// Returns the settings of the outline `job` that a reader of the file derives again, as (section, key).
    fn derived_keys(&self, job: &JobSpec) -> Vec<(&'static str, &'static str)> {
        let mut keys = vec![
            (self.stated.statistics_noise.is_none(), "privacy", "statistics_noise_multiplier"),
            (self.derives_evaluation_noise(), "evaluation", "noise_multiplier"),
            (self.derives_fairness_noise(), "fairness", "noise_multiplier"),
        ];
        if let Some((stated, trees)) = self.model.family().forest().zip(job.model.family().forest())
        {
            // If the method is derived, `trees_per_round` may still change, so a capacity (`model.trees`) equal to
            // `rounds * trees_per_round` is a coincidence.
            let is_capacity_derived = !self.derives_tree_method()
                && job.training.rounds.checked_mul(trees.trees_per_round) == Some(trees.trees);
            keys.extend([
                (self.derives_tree_method(), "model", "method"),
                (stated.depth == 0, "model", "depth"),
                (stated.trees_per_round == 0, "model", "trees_per_round"),
                (stated.candidates == 0, "model", "candidates"),
                (stated.trees == 0 || is_capacity_derived, "model", "trees"),
                (stated.histogram_bins == 0, "model", "histogram_bins"),
                (true, "model", "columns"),
            ]);
        }
        let derived = keys.into_iter().filter(|(is_derived, ..)| *is_derived);
        derived.map(|(_, section, key)| (section, key)).chain(self.derived_steps()).collect()
    }

    /// Returns the stated settings that [`JobSpec::to_full_toml`] leaves out because they are off, as `section.key`. A job file
    /// must keep them, or they would get their defaults.
    #[must_use]
    pub fn settings_turned_off(&self) -> Vec<String> {
        let values = self.unserialised_values(&self.outline());
        values.into_iter().map(|(section, key, _)| format!("{section}.{key}")).collect()
    }

    /// Returns the values that serialisation leaves out, for the stated settings that would then get another default.
    fn unserialised_values(&self, job: &JobSpec) -> Vec<(&'static str, &'static str, Value)> {
        let mut values = Vec::new();
        if self.stated.calibration_rounds.is_some() {
            values.push(("training", "calibration_rounds", 0.into()));
        }
        let may_get_adam = self.passes.is_some() || self.has_usual_steps();
        if may_get_adam && !self.derives_optimiser() && self.training.server.is_none() {
            values.push(("training", "optimiser", "sgd".into()));
        }
        if self.stated.tree_method.is_some() {
            values.push(("model", "method", "random".into()));
        }
        for (key, _) in self.stated.switches_turned_off(job) {
            values.push(("data", key, false.into()));
        }
        values
    }

    /// Returns a warning for each stated setting that has no effect on `job`, this job's resolved form.
    #[must_use]
    pub fn describe_ignored_settings(&self, job: &JobSpec) -> Vec<String> {
        let edition = self.defaults.filter(|number| *number < DEFAULTS_KEY).map(|number| {
            format!(
                "the job ignores defaults = {number}, because there is one set of defaults: remove that line, and state the \
                 settings that should differ"
            )
        });
        let switches = self.stated.switches_turned_off(job).into_iter().filter(|(_, is_on)| *is_on);
        let switches = switches.map(|(key, _)| {
            format!(
                "the job ignores data.{key} = false, because it must split its records like the job that it builds on"
            )
        });
        edition.into_iter().chain(switches).collect()
    }

    /// Describes the defaults that this job has in its resolved form `job`, in job file syntax.
    #[must_use]
    pub fn describe_defaults(&self, job: &JobSpec) -> Option<String> {
        let (training, privacy) = (&job.training, &job.privacy);
        let value = |(_, name): (&str, &str)| match name {
            "rounds" => Some(format!("rounds = {}", training.rounds)),
            "calibration_rounds" => (training.calibration_rounds > 0)
                .then(|| format!("calibration_rounds = {}", training.calibration_rounds)),
            "learning_rate" => Some(format!("learning_rate = {:?}", training.learning_rate)),
            "final_learning_rate" => {
                training.final_learning_rate.map(|rate| format!("final_learning_rate = {rate:?}"))
            }
            "momentum" => {
                (training.momentum > 0.0).then(|| format!("momentum = {:?}", training.momentum))
            }
            "optimiser" => (training.optimiser == OptimiserKind::Adam)
                .then(|| "optimiser = \"adam\"".to_owned()),
            "clip_norm" => Some(match privacy.adaptive_clip.and_then(|rule| rule.fixed_multiple) {
                Some(multiple) => format!("adaptive_clip = {{ fixed_multiple = {multiple:?} }}"),
                None => format!("clip_norm = {:?}", privacy.clip_norm),
            }),
            _ => Some(format!("sampling_rate = {:?}", privacy.sampling_rate)),
        };
        // Without noise, most privacy defaults are constants and not worth listing.
        let samples = privacy.sampling_rate < 1.0;
        let is_listed = |(section, name): &(&str, &str)| {
            *section == "training"
                || privacy.mode.is_private()
                || (samples && *name == "sampling_rate")
        };
        let mut values: Vec<String> =
            self.derived_steps().into_iter().filter(is_listed).filter_map(value).collect();
        let pretrained = training.pretrained_learning_rate;
        let pretrained = pretrained.filter(|_| self.training.pretrained_learning_rate.is_none());
        values.extend(pretrained.map(|rate| format!("pretrained_learning_rate = {rate:?}")));
        // The learning rate and the clip norm suit only this norm.
        let norm = job.model.embedding_norm().filter(|_| self.has_usual_steps());
        values.extend(norm.map(|norm| format!("embedding_norm = {norm:?}")));
        let features = job
            .model
            .text_features()
            .filter(|features| self.has_usual_steps() && *features == TextFeatures::default());
        values.extend(
            features
                .map(|features| format!("text_features = {{ buckets = {} }}", features.buckets)),
        );
        let centring = training.centring_rounds.filter(|_| self.training.centring_rounds.is_none());
        values.extend(centring.map(|rounds| format!("centring_rounds = {rounds}")));
        let windows = job.data.max_windows_per_text.filter(|_| self.passes.is_some());
        values.extend(windows.map(|windows| format!("max_windows_per_text = {windows}")));
        let weight =
            training.max_agency_weight.filter(|_| self.training.max_agency_weight.is_none());
        values.extend(weight.map(|weight| format!("max_agency_weight = {weight}")));
        let reason = "(chosen by default for this model, privacy setting and number of records)";
        (!values.is_empty()).then(|| format!("{} {reason}", values.join(", ")))
    }
}

fn section<'a>(file: &'a mut Table, name: &str) -> Option<&'a mut Table> {
    file.get_mut(name).and_then(Value::as_table_mut)
}
