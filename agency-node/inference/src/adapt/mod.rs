//! Adapts a shared model to one agency's own records, without noise, and compares the result with that agency's alternatives.
//! A tuned language model is trained further, and a classifier gets a regression on top.
//!
//! This module runs no federation, spends no privacy budget and sends nothing.

mod absent_cases;
mod classifier;
mod request;
mod scores;
mod split;
mod strength;
mod target_cells;
mod targets;
mod texts;

use std::path::Path;

use tributary_job::Normalisation;
use tributary_job::spec::recipe::local_learning_rate;
use tributary_model_files::adapted::{self, AdaptedCard, Effort, Report, Scores, Strength};
use tributary_model_files::adapted_classifier::ClassifierCard;
use tributary_model_files::export::read_with_metadata;
use tributary_model_files::provenance::MODEL;
use tributary_model_files::release_list::Release;
use tributary_training::Trainer;
use tributary_training::alone::FEDERATED_BASE_WARNING;
use tributary_training::local::Source;
use tributary_training::local::validated::{self, AveragedSteps, Records, Settings, Training};

pub use self::request::{DEFAULT_FOLDER, Request};
use self::scores::TestLosses;
use self::strength::Adapters;
use self::texts::Texts;
use crate::classifier::SharedModel;
use crate::error::InferenceError;
use crate::held_out::HeldOut;
use crate::host::Host;
use crate::learning::has_federated_base;

/// Adapters that are already trained are tried at the learning rate of new ones, and at this share of it. Below full
/// strength, the share rises linearly to 1.
const ADAPTATION_RATE_SHARE: f32 = 1.0 / 3.0;

/// The card of an adapted model.
#[derive(Debug)]
pub enum Card {
    /// That of a language model.
    Language(Box<AdaptedCard>),
    /// That of a classifier.
    Classifier(Box<ClassifierCard>),
}

/// Adapts the model in the file `path` to the records of `table`, writes it into `options.folder()`, and returns its card.
/// `held_out` has the records that no job has trained on, or the reason why they are unknown.
///
/// # Errors
/// If the model cannot be adapted, the tables lack its columns or have too few records, the output folder has files, or the
/// trainer is unavailable.
pub fn run(
    host: &dyn Host,
    path: &Path,
    (table, held_out): (&Path, Result<&HeldOut<'_>, &str>),
    options: &Request,
    on_status: &dyn Fn(&str),
) -> Result<Card, InferenceError> {
    let refuse = |problem: &str| Err(InferenceError::file(path, problem));
    let (model, file) =
        &read_with_metadata(path).map_err(|error| InferenceError::file(path, error))?;
    if model.data.is_language_model() {
        if !model.model.tunes_language_model() || !model.personal.is_empty() {
            return refuse(
                "a language model can be adapted only if it was tuned from a pretrained base, without personalised layers",
            );
        }
        if !options.target.is_empty() {
            return refuse("is a language model, which has no targets: omit --target");
        }
    } else if !model.personal.is_empty() && model.agency.is_none() {
        return refuse(
            "lacks the personalised parameters, which stay at each agency: use `tributary node model adapt`",
        );
    } else if options.learning_rate.is_some() || options.passes != request::DEFAULT_PASSES {
        return refuse(
            "is no language model, and a regression adapts it: omit --learning-rate and --passes",
        );
    }
    let shared = SharedModel {
        host,
        path,
        model,
        file,
        assets: &host.find_assets(model)?,
        empty_lists: &[],
    };
    let card = if model.data.is_language_model() {
        Card::Language(Box::new(adapt_language_model(
            shared,
            (table, held_out.ok()),
            options,
            on_status,
        )?))
    } else {
        Card::Classifier(Box::new(classifier::run(shared, (table, held_out), options, on_status)?))
    };
    // What was known about the shared model at its export holds for its adaptation too.
    let job = adapted::released_job(&file.metadata);
    if let Some(release) = job.and_then(|job| Release::read_beside(path, job)) {
        let out = options.folder();
        release.save_beside(&out.join(MODEL)).map_err(InferenceError::io(out))?;
    }
    Ok(card)
}

/// As [`run`]. Without `options.test`, the model is scored on the texts that are `held_out`, if a node knows them.
fn adapt_language_model(
    SharedModel { host, path, model, file: shared, assets, .. }: SharedModel<'_>,
    (table, held_out): (&Path, Option<&HeldOut<'_>>),
    options: &Request,
    on_status: &dyn Fn(&str),
) -> Result<AdaptedCard, InferenceError> {
    on_status("reading the texts");
    let texts = Texts::read(
        host,
        (table, options),
        (model, shared),
        assets,
        held_out.filter(|_| options.test.is_none()),
    )?;
    adapted::create_folder(options.folder()).map_err(InferenceError::Settings)?;
    on_status("loading the base model");
    let trainer = host.create_trainer(model, assets)?;
    let mut warnings = texts.warnings.clone();
    if !options.no_alone && has_federated_base(&model.model, assets) {
        warnings.push(FEDERATED_BASE_WARNING.to_owned());
    }
    let mut comparison = Comparison { trainer, texts: &texts, options, on_status, warnings };
    let layout = model.layout();
    let new_adapters = layout.initial_parameters(options.seed);
    let adapters = Adapters { layout: &layout, shared: &shared.parameters, new: &new_adapters };
    let strength = comparison.choose_strength(&adapters)?;
    let (parameters, scores) =
        comparison.run(&adapters, strength.value, local_learning_rate(&model.model))?;
    let report = Report {
        texts: texts.counts(),
        row_account: texts.row_account.clone(),
        strength,
        scores,
        warnings: comparison.warnings,
    };
    // Another command may have written into the folder during the training.
    adapted::create_folder(options.folder()).map_err(InferenceError::Settings)?;
    host.record_assets(options.folder(), assets)?;
    let caveat = if texts.is_test_held_out { adapted::HELD_OUT_TEXTS } else { adapted::SEEN_TEXTS };
    adapted::write(options.folder(), (path, model, shared), &parameters, (report, caveat))
        .map_err(|error| InferenceError::Settings(error.to_string()))
}

/// Returns the warning that a node has to draw its own test texts, for this reason.
pub fn describe_seen_texts(reason: &str) -> String {
    format!(
        "The shared model may have learned from the test texts, because {reason}. For fair scores, name other texts with --test."
    )
}

impl Card {
    /// Returns the warnings about the records and the training.
    pub fn warnings(&self) -> &[String] {
        match self {
            Self::Language(card) => &card.report.warnings,
            Self::Classifier(card) => &card.report.warnings,
        }
    }

    /// Returns what a command prints for the adapted model in the folder `out`: its card as JSON, or its scores in brief.
    ///
    /// # Errors
    /// If the card cannot be written as JSON.
    pub fn format(&self, out: &Path, is_json: bool) -> Result<String, InferenceError> {
        let explain = |error| InferenceError::file(out, error);
        let text = match self {
            Self::Language(card) if is_json => return card.to_json().map_err(explain),
            Self::Classifier(card) if is_json => return card.to_json().map_err(explain),
            Self::Language(card) => {
                let Report { row_account, texts, strength, scores, .. } = &card.report;
                let account = row_account
                    .as_ref()
                    .map(|account| account.summary() + "\n")
                    .unwrap_or_default();
                let table = scores.table().lines().join("\n");
                format!(
                    "{account}{texts}\n{strength}\n\n{table}\n\n{}\n{}",
                    card.caveat, card.warning
                )
            }
            Self::Classifier(card) => {
                let (report, table) = (&card.report, card.report.scores.to_text());
                format!("{}\n{}\n\n{table}\n\n{}", report.records, report.strength, card.warning)
            }
        };
        Ok(format!("{text}\nresults    {}\n", out.display()))
    }
}

/// Trains and scores the models on the same texts.
struct Comparison<'a> {
    trainer: Box<dyn Trainer>,
    texts: &'a Texts,
    options: &'a Request,
    on_status: &'a dyn Fn(&str),
    warnings: Vec<String>,
}

impl Comparison<'_> {
    fn choose_strength(&mut self, adapters: &Adapters<'_>) -> Result<Strength, InferenceError> {
        let part = &self.texts.validation;
        let rows = part.side.groups.concat();
        Ok(strength::choose(self.options.strength, |strength| {
            (self.on_status)(&format!("scoring the strength {strength} on the validation texts"));
            let texts = Source { dataset: &part.dataset, rows: &rows };
            validated::mean_loss(
                self.trainer.as_mut(),
                &adapters.scale(strength),
                &[texts],
                &Normalisation::identity(0),
            )
        })?)
    }

    /// Returns the adapted parameters and all scores. `rate` is the default learning rate of new adapters.
    fn run(
        &mut self,
        adapters: &Adapters<'_>,
        strength: f32,
        rate: f32,
    ) -> Result<(Vec<f32>, Scores), InferenceError> {
        let (base_losses, shared_losses) =
            (self.measure("base", adapters.new)?, self.measure("shared", adapters.shared)?);
        let share = strength * ADAPTATION_RATE_SHARE + (1.0 - strength);
        let (adapted, effort) =
            self.train("adapted", &adapters.scale(strength), &[share * rate, rate])?;
        let adapted_losses = self.measure("adapted", &adapted)?;
        let (mut alone_losses, mut alone_effort) = (None, None);
        if !self.options.no_alone {
            // At strength 0, both trainings are the same.
            let (alone, effort) = if strength == 0.0 {
                (adapted.clone(), effort)
            } else {
                self.train("alone", adapters.new, &[rate])?
            };
            (alone_losses, alone_effort) = (Some(self.measure("alone", &alone)?), Some(effort));
        }
        let alone = alone_losses.as_ref();
        let scores = Scores {
            base: base_losses.score(alone, None),
            alone: alone.map(|losses| losses.score(None, alone_effort)),
            shared: shared_losses.score(alone, None),
            adapted: adapted_losses.score(alone, Some(effort)),
        };
        Ok((adapted, scores))
    }

    /// Trains at each of the default rates, or at the user's, and keeps the result that is best on the validation texts.
    fn train(
        &mut self,
        name: &str,
        initial: &[f32],
        default_rates: &[f32],
    ) -> Result<(Vec<f32>, Effort), InferenceError> {
        let mut rates =
            self.options.learning_rate.map_or_else(|| default_rates.to_vec(), |rate| vec![rate]);
        rates.dedup();
        let mut learning_rate = rates[0];
        let mut best = self.train_at(name, initial, learning_rate)?;
        for rate in &rates[1..] {
            let training = self.train_at(name, initial, *rate)?;
            if training.loss < best.loss {
                (best, learning_rate) = (training, *rate);
            }
        }
        let Training { parameters, loss, initial_loss, passes, has_converged } = best;
        if loss >= initial_loss {
            self.warnings.push(format!(
                "Training did not improve the model \"{name}\" on the validation texts, so it keeps its initial \
                 parameters. More texts or a lower --learning-rate may help."
            ));
        } else if !has_converged {
            self.warnings.push(format!(
                "The model \"{name}\" reached the limit on passes, and may improve with a higher --passes."
            ));
        }
        let effort = Effort {
            learning_rate,
            passes,
            initial_validation_perplexity: initial_loss.exp(),
            validation_perplexity: loss.exp(),
        };
        Ok((parameters, effort))
    }

    fn train_at(
        &mut self,
        name: &str,
        initial: &[f32],
        learning_rate: f32,
    ) -> Result<Training, InferenceError> {
        let Request { passes: max_passes, seed, .. } = *self.options;
        let settings = Settings { learning_rate, max_passes: max_passes.into(), seed };
        let parts = [&self.texts.training, &self.texts.validation];
        let rows = parts.map(|part| part.side.groups.concat());
        let source = |at: usize| Source { dataset: &parts[at].dataset, rows: &rows[at] };
        let records = Records {
            training: &[source(0)],
            validation: &[source(1)],
            normalisation: &Normalisation::identity(0),
            is_cyclic: false,
        };
        let on_status = self.on_status;
        let mut report_step = |Training { passes, loss, initial_loss, .. }: &Training| {
            on_status(&format!(
                "training \"{name}\" at the rate {learning_rate:.1e}: {passes:.1} passes, validation loss {loss:.3} (from {initial_loss:.3})"
            ));
        };
        Ok(validated::train(
            self.trainer.as_mut(),
            records,
            initial.to_vec(),
            &mut AveragedSteps::new(records, initial, &settings),
            &mut report_step,
        )?)
    }

    fn measure(&mut self, name: &str, parameters: &[f32]) -> Result<TestLosses, InferenceError> {
        (self.on_status)(&format!("scoring \"{name}\" on the test texts"));
        let test = &self.texts.test;
        let losses = TestLosses::measure(
            self.trainer.as_mut(),
            parameters,
            &test.dataset,
            &test.side.groups,
        )?;
        if losses.mean().is_finite() {
            return Ok(losses);
        }
        Err(InferenceError::Trainer(format!(
            "the model \"{name}\" has no finite loss on the test texts: if its job diverged, repeat that job with a lower \
             learning rate"
        )))
    }
}
