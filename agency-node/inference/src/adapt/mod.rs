//! Trains a tuned language model further on one agency's own texts, without noise, and compares the result with that
//! agency's alternatives.
//!
//! This module runs no federation, spends no privacy budget and sends nothing.

mod scores;
mod split;
mod strength;
mod texts;

use std::path::{Path, PathBuf};

use tributary_job::Normalisation;
use tributary_job::spec::recipe::local_learning_rate;
use tributary_model_files::adapted::{self, AdaptedCard, Effort, Report, Scores, Strength};
use tributary_model_files::export::read_with_metadata;
use tributary_training::Trainer;
use tributary_training::local::Source;
use tributary_training::local::validated::{self, AveragedSteps, Records, Settings, Training};

use self::scores::TestLosses;
use self::strength::Adapters;
use self::texts::Texts;
use crate::error::InferenceError;
use crate::held_out::HeldOut;
use crate::host::Host;

/// The learning rate of adapters that are already trained, as a share of the rate of new ones. Below full strength,
/// the share rises linearly to 1.
const ADAPTATION_RATE_SHARE: f32 = 1.0 / 3.0;

/// The training and the output of an adaptation.
#[derive(Debug, Clone, clap::Args)]
pub struct Request {
    /// The folder for the adapted model, which must be empty or not exist yet.
    #[arg(long, value_name = "DIR", default_value = "adapted")]
    pub out: PathBuf,
    /// The texts that choose the parameters and end the training [default: a tenth of DATA].
    #[arg(long, value_name = "FILE")]
    pub validation: Option<PathBuf>,
    /// The texts on which the models are scored [default: at a node, those that the job held out; else a tenth of DATA].
    #[arg(long, value_name = "FILE")]
    pub test: Option<PathBuf>,
    /// The factor of the shared adapters from which the training starts, from 0 (the base) to 1 (the shared model)
    /// [default: the best on the validation texts].
    #[arg(long, value_name = "FACTOR", value_parser = parse_share)]
    pub strength: Option<f32>,
    /// The initial learning rate of both trainings [default: derived from the model, and lower for the adapted one].
    #[arg(long, value_name = "RATE", value_parser = parse_positive)]
    pub learning_rate: Option<f32>,
    /// Maximum number of passes over the training texts. Validation usually ends the training earlier.
    #[arg(long, value_name = "N", default_value_t = 10.0, value_parser = parse_positive)]
    pub passes: f32,
    /// Do not train the model "alone", which serves only for comparison and takes about half of the time.
    #[arg(long)]
    pub no_alone: bool,
    /// Seed of the split, the order of the texts, and the initial adapters of the model "alone".
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub seed: u64,
}

/// Adapts the model in the file `path` to the texts of `table`, writes it into `options.out`, and returns its card. Without
/// `options.test`, it is scored on the texts that are `held_out`, if a node knows them.
///
/// # Errors
/// If the file is not a tuned language model, the tables lack its columns or have too few texts, the output folder has
/// files, or the trainer is unavailable.
pub fn run(
    host: &dyn Host,
    path: &Path,
    (table, held_out): (&Path, Option<&HeldOut<'_>>),
    options: &Request,
    on_status: &dyn Fn(&str),
) -> Result<AdaptedCard, InferenceError> {
    let refuse = |problem: &str| InferenceError::file(path, problem);
    let (model, shared) = read_with_metadata(path).map_err(|error| refuse(&error.to_string()))?;
    if !model.model.tunes_language_model() || !model.personal.is_empty() {
        return Err(refuse(
            "only a language model that was tuned from a pretrained base, without personalised layers, can be adapted",
        ));
    }
    let assets = host.find_assets(&model)?;
    on_status("reading the texts");
    let texts = Texts::read(
        host,
        (table, options),
        (&model, &shared),
        &assets,
        held_out.filter(|_| options.test.is_none()),
    )?;
    adapted::create_folder(&options.out).map_err(InferenceError::Settings)?;
    on_status("loading the base model");
    let trainer = host.create_trainer(&model, &assets)?;
    let warnings = texts.warnings.clone();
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
    adapted::create_folder(&options.out).map_err(InferenceError::Settings)?;
    host.record_assets(&options.out, &assets)?;
    let caveat = if texts.is_test_held_out { adapted::HELD_OUT_TEXTS } else { adapted::SEEN_TEXTS };
    adapted::write(&options.out, (path, &model, &shared), &parameters, (report, caveat))
        .map_err(|error| InferenceError::Settings(error.to_string()))
}

/// Returns the warning that a node has to draw its own test texts, for this reason.
pub fn describe_seen_texts(reason: &str) -> String {
    format!(
        "The shared model may have learned from the test texts, because {reason}. For fair scores, name other texts with --test."
    )
}

/// Returns what a command prints for the adapted model in the folder `out`: its card as JSON, or its scores in brief.
///
/// # Errors
/// If the card cannot be written as JSON.
pub fn format_card(
    card: &AdaptedCard,
    out: &Path,
    is_json: bool,
) -> Result<String, InferenceError> {
    if is_json {
        return card.to_json().map_err(|error| InferenceError::file(out, error));
    }
    let Report { row_account, texts, strength, scores, .. } = &card.report;
    let account = row_account.as_ref().map(|account| account.summary() + "\n").unwrap_or_default();
    Ok(format!(
        "{account}{texts}\n{strength}\n\n{}\n\n{}\n{}\nresults    {}\n",
        scores.table().lines().join("\n"),
        card.caveat,
        card.warning,
        out.display()
    ))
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
        let (adapted, effort) = self.train("adapted", &adapters.scale(strength), share * rate)?;
        let adapted_losses = self.measure("adapted", &adapted)?;
        let (mut alone_losses, mut alone_effort) = (None, None);
        if !self.options.no_alone {
            // At strength 0, both trainings are the same.
            let (alone, effort) = if strength == 0.0 {
                (adapted.clone(), effort)
            } else {
                self.train("alone", adapters.new, rate)?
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

    fn train(
        &mut self,
        name: &str,
        initial: &[f32],
        default_rate: f32,
    ) -> Result<(Vec<f32>, Effort), InferenceError> {
        let Request { learning_rate, passes: max_passes, seed, .. } = *self.options;
        let learning_rate = learning_rate.unwrap_or(default_rate);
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
                "training \"{name}\": {passes:.1} passes, validation loss {loss:.3} (from {initial_loss:.3})"
            ));
        };
        let Training { parameters, loss, initial_loss, passes, has_converged } = validated::train(
            self.trainer.as_mut(),
            records,
            initial.to_vec(),
            &mut AveragedSteps::new(records, initial, &settings),
            &mut report_step,
        )?;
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

fn parse_positive(text: &str) -> Result<f32, &'static str> {
    let number = text.parse().ok().filter(|number: &f32| number.is_finite() && *number > 0.0);
    number.ok_or("must be a positive number")
}

fn parse_share(text: &str) -> Result<f32, &'static str> {
    let number = text.parse().ok().filter(|number: &f32| (0.0..=1.0).contains(number));
    number.ok_or("must be between 0 and 1")
}
