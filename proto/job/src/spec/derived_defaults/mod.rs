//! Derived defaults. A job file may omit the rounds, optimiser, clip norm, sampling rate and measurement noise (the
//! noise multipliers of rounds that do not train, such as evaluation). Omitted settings, called *open*, are chosen from
//! epsilon, the declared records and the model.
//!
//! A file is read before the record counts are known. Until [`JobSpec::resolve_defaults`], the job holds the values for
//! [`PLACEHOLDER_RECORDS`], so every setting always has a value. Manifests and older nodes see only explicit values.

mod edition;
#[cfg(test)]
mod edition_tests;
mod fifteen;
mod fourteen;
pub(super) mod heads;
mod key;
mod measurements;
mod networks;
mod sixteen;
mod tree_sizes;
mod trees;

use super::training::calibration;
use super::{
    JobSpec, ModelSpec, OptimiserKind, PLACEHOLDER_RECORDS, PrivacySpec, TrainingSpec, recipe,
};
use crate::family::TextFeatures;
use crate::family::trees::Method;
use crate::version::Version;
use measurements::OpenNoise;
pub(crate) use measurements::concentrated_mu;
pub use measurements::epsilon_per_evaluation;
use trees::OpenTreeSettings;

/// The default clip norm in privacy mode `none`. It is large enough to clip few records, and small enough for fine
/// quantisation.
pub(super) const CLIP_NORM: f64 = 10.0;

/// The default sampling rate in mode `none`. Without noise, sampling only makes gradients less accurate.
pub(super) const SAMPLING_RATE: f64 = 1.0;

/// The default hyperparameters of a job.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct DefaultSettings {
    pub rounds: u32,
    pub learning_rate: f32,
    pub final_learning_rate: Option<f32>,
    pub momentum: f32,
    pub optimiser: OptimiserKind,
    pub clip_norm: f64,
    pub sampling_rate: f64,
}

impl DefaultSettings {
    /// Replaces the first learning rate, and keeps the final one in proportion.
    fn with_rate(self, learning_rate: f32) -> Self {
        let factor = learning_rate / self.learning_rate;
        let scale = |rate: f32| round_to_two_digits(f64::from(rate * factor)) as f32;
        // An invalid rate is reported by itself, when the job is validated.
        let is_scaled = factor != 1.0 && factor > 0.0 && factor.is_finite();
        let final_learning_rate =
            self.final_learning_rate.map(|rate| if is_scaled { scale(rate) } else { rate });
        Self { learning_rate, final_learning_rate, ..self }
    }

    /// Valid placeholder values, for validating one section of a job file alone.
    pub const PLACEHOLDER: Self = Self {
        rounds: 1,
        learning_rate: 1.0,
        final_learning_rate: None,
        momentum: 0.0,
        optimiser: OptimiserKind::Sgd,
        clip_norm: 1.0,
        sampling_rate: 1.0,
    };
}

/// The settings that a job file omits and that get derived defaults.
#[derive(Debug, Clone, Copy, Default)]
pub struct OmittedSettings {
    rounds: bool,
    learning_rate: bool,
    /// Whether the job has `defaults = 2`.
    is_independent: bool,
    /// Whether the job gets its family's optimiser and a falling learning rate. It then has neither `server` nor `local`. In
    /// edition 1 it also omits the optimiser, the momentum and both learning rates.
    has_usual_steps: bool,
    optimiser: bool,
    momentum: bool,
    final_learning_rate: bool,
    clip_norm: bool,
    sampling_rate: bool,
    /// Whether the number of rounds that recalibrate predictions is open. In edition 1, a stated clip norm closes it.
    calibration_rounds: bool,
    /// Whether the job has `passes`, which must be resolved even if the file omits nothing.
    has_recipe: bool,
    /// Present if the job gets the recipe for documents.
    pub(super) corpus: Option<recipe::Corpus>,
    trees: OpenTreeSettings,
    noise: OpenNoise,
    /// Whether the job omits `data.row_account`, and without it would use only the start of a person's rows or of a text.
    unit_rows: bool,
    /// Whether the job continues a head, whose inputs must stay as they are.
    continues_head: bool,
    /// The newest manifest version that the defaults may need, if a party has older software.
    version_limit: Option<Version>,
    /// Whether an earlier job has decided how records are held out. By default, the job in `from_job` has.
    inherits_split: Option<bool>,
    /// The hash of that job's `data.key_column`, which keeps this type `Copy`.
    earlier_key: Option<[u8; 32]>,
}

/// The comparison is always true, so that jobs with equal settings are equal, whether the settings were explicit or
/// defaults.
impl PartialEq for OmittedSettings {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl OmittedSettings {
    /// Finds the open settings. `lacks` reports whether the file omits a (section, key).
    pub(super) fn from_model(model: &ModelSpec, lacks: impl Fn(&str, &str) -> bool) -> Self {
        let optimiser_keys = ["final_learning_rate", "momentum", "optimiser", "optimizer"];
        let forest = model.family().forest();
        let update_rule_keys = ["learning_rate", "server", "local"];
        let optimiser =
            optimiser_keys.into_iter().chain(update_rule_keys).all(|key| lacks("training", key));
        Self {
            rounds: lacks("training", "rounds"),
            learning_rate: lacks("training", "learning_rate"),
            optimiser,
            is_independent: false,
            has_usual_steps: optimiser,
            momentum: optimiser,
            final_learning_rate: optimiser,
            clip_norm: lacks("privacy", "clip_norm"),
            sampling_rate: lacks("privacy", "sampling_rate"),
            calibration_rounds: lacks("training", "calibration_rounds")
                && lacks("privacy", "clip_norm"),
            has_recipe: false,
            corpus: None,
            trees: forest.map(|trees| OpenTreeSettings::new(trees, &lacks)).unwrap_or_default(),
            noise: OpenNoise::default(),
            unit_rows: false,
            continues_head: false,
            version_limit: None,
            inherits_split: None,
            earlier_key: None,
        }
    }

    /// Finds the open settings of a whole job, including measurement noise.
    pub(super) fn from_job(job: &JobSpec, lacks: impl Fn(&str, &str) -> bool) -> Self {
        let mut open = Self {
            noise: OpenNoise::new(job, &lacks),
            unit_rows: job.first_records_limit().is_some(),
            has_recipe: job.passes.is_some(),
            ..Self::from_model(&job.model, &lacks)
        };
        if job.has_independent_defaults() {
            open.make_independent(job, &lacks);
        }
        if recipe::passes(job).is_some() {
            // Open rounds are still 0 here.
            let trains = open.rounds || !job.only_evaluates();
            open.corpus = recipe::Corpus::from_job(job).filter(|_| trains);
            // A server rule replaces the optimiser and its momentum.
            let lacks_all = |keys: &[&str]| keys.iter().all(|key| lacks("training", key));
            open.optimiser = lacks_all(&["optimiser", "optimizer", "server"]);
            open.momentum = lacks_all(&["momentum", "server"]);
            open.final_learning_rate = lacks_all(&["final_learning_rate"]);
        }
        open
    }

    /// Whether the optimiser is open.
    pub(super) fn lacks_optimiser(self) -> bool {
        self.optimiser
    }

    /// Returns the job's rounds, unless they are open.
    pub(super) fn explicit_rounds(self, job: &JobSpec) -> Option<u32> {
        (!self.rounds).then_some(job.training.rounds)
    }

    /// Returns the job's clip norm, unless it is open.
    pub(super) fn explicit_clip_norm(self, job: &JobSpec) -> Option<f64> {
        (!self.clip_norm).then_some(job.privacy.clip_norm)
    }

    /// Returns the job's sampling rate, unless it is open.
    pub(super) fn explicit_sampling_rate(self, job: &JobSpec) -> Option<f64> {
        (!self.sampling_rate).then_some(job.privacy.sampling_rate)
    }

    /// Whether any default has yet to be derived.
    #[must_use]
    pub fn any(self) -> bool {
        let Self { rounds, learning_rate, optimiser, clip_norm, sampling_rate, trees, .. } = self;
        let training = rounds || learning_rate || optimiser || clip_norm || sampling_rate;
        let others = trees.histogram_bins || self.noise.is_pending() || self.unit_rows;
        training || others || self.has_recipe || self.is_independent
    }

    /// Whether the learning rate is open.
    #[must_use]
    pub fn learning_rate(self) -> bool {
        self.learning_rate
    }

    /// Returns the open settings as (section, key).
    #[must_use]
    pub fn names(self) -> Vec<(&'static str, &'static str)> {
        let names = [
            (self.rounds, "training", "rounds"),
            (self.calibration_rounds, "training", "calibration_rounds"),
            (self.learning_rate, "training", "learning_rate"),
            (self.final_learning_rate, "training", "final_learning_rate"),
            (self.momentum, "training", "momentum"),
            (self.optimiser, "training", "optimiser"),
            (self.clip_norm, "privacy", "clip_norm"),
            (self.sampling_rate, "privacy", "sampling_rate"),
        ];
        names
            .into_iter()
            .filter(|(open, ..)| *open)
            .map(|(_, section, name)| (section, name))
            .collect()
    }

    /// Fills the open settings of the training section.
    pub(super) fn fill_training(self, training: &mut TrainingSpec, defaults: &DefaultSettings) {
        if self.rounds {
            training.rounds = defaults.rounds;
        }
        if self.learning_rate {
            training.learning_rate = defaults.learning_rate;
        }
        if self.final_learning_rate {
            training.final_learning_rate = defaults.final_learning_rate;
        }
        if self.momentum {
            training.momentum = defaults.momentum;
        }
        if self.optimiser {
            training.optimiser = defaults.optimiser;
        }
    }

    /// Fills the open settings of the privacy section.
    pub(super) fn fill_privacy(self, privacy: &mut PrivacySpec, defaults: &DefaultSettings) {
        if self.clip_norm {
            privacy.clip_norm = defaults.clip_norm;
        }
        if self.sampling_rate {
            privacy.sampling_rate = defaults.sampling_rate;
        }
    }
}

impl JobSpec {
    /// Chooses the open settings from the declared records and returns a description of the choices. Explicit settings
    /// are unchanged.
    pub fn resolve_defaults(&mut self, declared: &[u64]) -> Option<String> {
        let omits_centring = self.training.centring_rounds.is_none();
        let omits_weight = self.training.max_agency_weight.is_none();
        let records = declared.iter().fold(0u64, |sum, records| sum.saturating_add(*records));
        if self.open.is_independent {
            // The search for a clip norm depends on the rounds.
            self.fill_open(records);
        }
        if self.gets_defaults_of_version_14() {
            self.fill_text_features(self.default_text_features());
            fourteen::fill(self);
            fifteen::fill(self, declared);
            sixteen::allow_refreshes(self);
            self.privacy.adaptive_clip = self.privacy.adaptive_clip.or(self.default_widening());
        }
        recipe::weight_agencies(self, declared);
        self.fill_open(records);
        if self.gets_defaults_of_version_14() {
            fourteen::fill_dependent(self);
            self.fill_recount();
            sixteen::count_unusable_files(self);
        }
        let chosen = self.describe_defaults(omits_centring, omits_weight);
        (self.open, self.passes, self.defaults) = (OmittedSettings::default(), None, None);
        chosen
    }

    /// Serialises the job without its open settings.
    ///
    /// # Errors
    /// If it cannot be expressed in TOML.
    pub fn to_toml(&self) -> Result<String, toml::ser::Error> {
        let text = self.to_full_toml()?;
        let Ok(mut file) = toml::from_str::<toml::Table>(&text) else { return Ok(text) };
        for (name, key) in self.open.names() {
            section(&mut file, name).map(|section| section.remove(key));
        }
        self.open.trees.leave_out(self, &mut file);
        self.open.noise.leave_out(&mut file);
        // Serialisation omits `calibration_rounds = 0`. Write an explicit 0 back, or it would be read as unset and get
        // a default.
        let was_explicit =
            (self.open.clip_norm || self.open.is_independent) && !self.open.calibration_rounds;
        if let Some(training) = section(&mut file, "training").filter(|_| was_explicit) {
            training.entry("calibration_rounds").or_insert(0.into());
        }
        // The same holds for `optimiser = "sgd"`, in whose place the defaults may choose Adam.
        let is_sgd = (self.open.has_recipe || self.open.has_usual_steps)
            && !self.open.optimiser
            && self.training.server.is_none();
        if let Some(training) = section(&mut file, "training").filter(|_| is_sgd) {
            training.entry("optimiser").or_insert("sgd".into());
        }
        toml::to_string(&file)
    }

    /// Restricts [`Self::resolve_defaults`] to settings that this manifest version supports. Explicit settings are
    /// kept, even if they need a newer version.
    pub fn limit_version(&mut self, version: Version) {
        self.open.version_limit = Some(version.min(self.version_limit()));
    }

    /// Returns the newest manifest version that the job's defaults may need.
    #[must_use]
    pub fn version_limit(&self) -> Version {
        self.open.version_limit.unwrap_or(Version::NEWEST)
    }

    /// Like [`Self::limit_version`], and also replaces the provisional values of the open settings.
    pub fn limit_defaults_to(&mut self, version: u32) {
        self.limit_version(Version::shared_with(version));
        self.fill_open(PLACEHOLDER_RECORDS.saturating_mul(self.agencies.len() as u64));
    }

    /// Makes [`Self::resolve_defaults`] leave most of the job's epsilon to training, for a job that may run under a
    /// manifest version before 12. Those versions add the costs of evaluation and training, whereas later ones charge
    /// only the larger.
    pub fn assume_sequential_composition(&mut self) {
        self.limit_version(Version::OF_RELEASE_0_4);
        self.open.noise.composes_sequentially = true;
        self.open.noise.fill(self);
    }

    /// For boosted trees, copies the tree-building method and the tree shape from the job whose model this job
    /// continues to train, unless the job file sets them. Defaults differ between manifest versions, and a model can
    /// only be continued with the tree settings with which it was trained. The same holds for the scaling of a head's
    /// input.
    pub fn inherit_defaults_from(&mut self, earlier: &Self) {
        self.fill_text_features(earlier.model.text_features());
        if let Some(norm) = self.model.embedding_norm_mut() {
            *norm = norm.or(earlier.model.embedding_norm());
            self.open.continues_head = true;
        }
        if self.privacy.mode.is_private() == earlier.privacy.mode.is_private() {
            self.open.trees.inherit(&mut self.model, &earlier.model);
            self.fill_open(PLACEHOLDER_RECORDS.saturating_mul(self.agencies.len() as u64));
        }
    }

    /// Adds the trees of the model that this job continues to `model.trees`, if that covers only the job's own trees, as it
    /// does by default. Call it after [`Self::resolve_defaults`].
    pub fn make_room_for_trees_of(&mut self, earlier: &Self) {
        if let (ModelSpec::Trees(own), ModelSpec::Trees(kept)) = (&mut self.model, &earlier.model)
            && self.continuation.is_none()
            && own.trees == self.training.rounds.saturating_mul(own.trees_per_round)
        {
            own.trees = own.trees.saturating_add(kept.trees);
        }
    }

    /// Serialises the job with every setting, including open ones. The function is not generic, so that other crates do
    /// not compile the serialiser again.
    ///
    /// # Errors
    /// If it cannot be expressed in TOML.
    pub fn to_full_toml(&self) -> Result<String, toml::ser::Error> {
        toml::to_string(self)
    }

    /// Returns a copy with its defaults resolved.
    #[must_use]
    pub fn with_resolved_defaults(&self, declared: &[u64]) -> Self {
        let mut job = self.clone();
        job.resolve_defaults(declared);
        job
    }

    /// Overrides the number of rounds and updates the defaults that depend on it.
    pub fn choose_rounds(&mut self, rounds: u32) {
        self.training.rounds = rounds;
        self.open.rounds = false;
        if let ModelSpec::Trees(model) = &mut self.model {
            model.trees = model.trees.max(rounds.saturating_mul(model.trees_per_round));
        }
        if self.passes.is_some() {
            self.fill_open(PLACEHOLDER_RECORDS.saturating_mul(self.agencies.len() as u64));
        }
        self.fill_calibration();
        self.open.noise.fill(self);
    }

    /// Fills this job's open settings with the values from `resolved`, the specification with which this job was run.
    pub fn take_open_from(&mut self, resolved: &Self) {
        let (training, privacy) = (&resolved.training, &resolved.privacy);
        let chosen = DefaultSettings {
            rounds: training.rounds,
            learning_rate: training.learning_rate,
            final_learning_rate: training.final_learning_rate,
            momentum: training.momentum,
            optimiser: training.optimiser,
            clip_norm: privacy.clip_norm,
            sampling_rate: privacy.sampling_rate,
        };
        if self.open.clip_norm && (self.model.has_own_loss() || privacy.widens_clip_norm()) {
            self.privacy.adaptive_clip = self.privacy.adaptive_clip.or(privacy.adaptive_clip);
        }
        self.data.key_column =
            self.data.key_column.take().or_else(|| resolved.data.key_column.clone());
        self.data.secret_split |= resolved.data.secret_split;
        self.data.text_marks = self.data.text_marks.or(resolved.data.text_marks);
        self.data.refreshable |= resolved.data.refreshable;
        self.data.skip_missing_targets |= resolved.data.skip_missing_targets;
        self.training.weighting = self.training.weighting.or(training.weighting);
        self.training.max_agency_weight =
            self.training.max_agency_weight.or(training.max_agency_weight);
        self.training.recount = self.training.recount.or(training.recount);
        self.training.count_unusable_files =
            self.training.count_unusable_files.or(training.count_unusable_files);
        self.data.max_windows_per_text =
            self.data.max_windows_per_text.or(resolved.data.max_windows_per_text);
        if self.open.any() {
            self.fill_text_features(resolved.model.text_features());
            fourteen::take_from(self, resolved);
        }
        self.fill(&chosen);
        if self.open.calibration_rounds {
            self.training.calibration_rounds = training.calibration_rounds;
        }
        self.open.trees.take_from(self, resolved);
        self.open.noise.take_from(self, resolved);
        (self.open, self.passes, self.defaults) = (OmittedSettings::default(), None, None);
    }

    /// Describes the chosen defaults in job file syntax.
    fn describe_defaults(&self, omits_centring: bool, omits_weight: bool) -> Option<String> {
        let (training, privacy) = (&self.training, &self.privacy);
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
        let samples = self.model.family().custom_network().is_some() && privacy.sampling_rate < 1.0;
        let is_listed = |(section, name): &(&str, &str)| {
            *section == "training"
                || privacy.mode.is_private()
                || (samples && *name == "sampling_rate")
        };
        let mut values: Vec<String> =
            self.open.names().into_iter().filter(is_listed).filter_map(value).collect();
        // The learning rate and the clip norm suit only this norm.
        let norm = self.model.embedding_norm().filter(|_| self.open.has_usual_steps);
        values.extend(norm.map(|norm| format!("embedding_norm = {norm:?}")));
        let features = self
            .model
            .text_features()
            .filter(|features| self.open.has_usual_steps && *features == TextFeatures::default());
        values.extend(
            features
                .map(|features| format!("text_features = {{ buckets = {} }}", features.buckets)),
        );
        let centring = training.centring_rounds.filter(|_| omits_centring);
        values.extend(centring.map(|rounds| format!("centring_rounds = {rounds}")));
        let windows = self.data.max_windows_per_text.filter(|_| self.open.has_recipe);
        values.extend(windows.map(|windows| format!("max_windows_per_text = {windows}")));
        let weight = training.max_agency_weight.filter(|_| omits_weight);
        values.extend(weight.map(|weight| format!("max_agency_weight = {weight}")));
        let reason = "(chosen by default for this model, privacy setting and number of records)";
        (!values.is_empty()).then(|| format!("{} {reason}", values.join(", ")))
    }

    /// Fills in the open settings for a total of `records` records over all agencies, but does not clear their flags in
    /// `open`.
    pub(super) fn fill_open(&mut self, records: u64) {
        trees::fill_model(self, records);
        if self.open.any() {
            let defaults = match (&self.model, recipe::passes(self)) {
                (ModelSpec::None, _) => return,
                (ModelSpec::Trees(model), _) => trees::default_settings(self, model, records),
                (_, Some(passes)) => recipe::default_settings(self, passes, records),
                _ => networks::default_settings(self, records),
            };
            self.fill(&defaults);
            self.fill_calibration();
            if recipe::passes(self).is_none() {
                let widened = networks::widen_clip_norm(self, defaults);
                self.fill(&networks::follow_stated_settings(self, widened));
            }
        }
        self.open.noise.fill(self);
    }

    fn fill_calibration(&mut self) {
        if self.open.calibration_rounds {
            let is_random =
                self.model.family().forest().is_some_and(|t| t.method == Method::Random);
            let is_wanted = !self.version_limit().predates_release_0_4() && !is_random;
            self.training.calibration_rounds =
                if is_wanted { calibration::default_rounds(self) } else { 0 };
        }
    }

    fn fill(&mut self, defaults: &DefaultSettings) {
        self.open.fill_training(&mut self.training, defaults);
        self.open.fill_privacy(&mut self.privacy, defaults);
    }
}

/// Rounds to two significant digits, for readability.
pub(super) fn round_to_two_digits(value: f64) -> f64 {
    let text = format!("{value:.1e}");
    text.parse().unwrap_or(value)
}

fn section<'a>(file: &'a mut toml::Table, name: &str) -> Option<&'a mut toml::Table> {
    file.get_mut(name).and_then(toml::Value::as_table_mut)
}

#[cfg(test)]
mod tests;
