//! Compares several models by the cards of the jobs that evaluated them, as `tributary evaluate` prints them.
//!
//! A job that scored two models has measured their differences itself. Models that no job can score together have a job
//! each, and their values are subtracted.

use std::fmt;

use serde::Serialize;
use tributary_job::evaluation::Interval;
use tributary_job::spec::printable;
use tributary_job::{JobSpec, have_same_tokenizer};
use tributary_render::{Section, Table, format_sections};

use super::common_tasks::{CommonTasks, MEANS};
use super::metrics::{LOSSES, format_with_margin};
use super::per_record::{BITS_PER_TOKEN, cap_warning};
use super::{BaseFigure, ModelCard, Quality, SecondModel, Tasks};

/// The figures of a card that are left out: they follow from others, depend on the tokenizer, or are biased by noise.
const OMITTED: [&str; 2] = ["perplexity", "calibration_error"];

/// A model with the job that evaluated it.
#[derive(Debug, Clone, Copy)]
pub struct Evaluated<'a> {
    /// The model's name, as the user gave it.
    pub name: &'a str,
    /// The job.
    pub job: &'a JobSpec,
    /// The job's card.
    pub card: &'a ModelCard,
    /// Whether the model is the second one that the job scored, and not the job's own.
    pub is_base: bool,
}

/// The metrics of several models.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Comparison {
    /// One entry for each model, in the user's order.
    pub models: Vec<ComparedModel>,
    /// The privacy cost of all evaluations together; absent without differential privacy.
    pub epsilon: Option<f64>,
    /// What limits the meaning of the figures.
    pub warnings: Vec<String>,
}

/// The metrics of one model.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct ComparedModel {
    /// The model's name.
    pub model: String,
    /// The hash of the job that evaluated it.
    pub job: String,
    /// The noisy number of records or persons; absent if noise dominates the evaluation.
    pub records: Option<f64>,
    /// The metrics.
    pub metrics: Vec<ComparedMetric>,
}

/// One metric of one model.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct ComparedMetric {
    /// The metric's name on model cards.
    pub name: String,
    /// The estimate with its 95 % interval.
    pub interval: Interval,
    /// The difference from the first model, with its 95 % interval. One that is measured in pairs has less noise than the two
    /// estimates, and so differs from their difference. For a mean over tasks, it covers those that both models have.
    /// Absent for the first model, and if the two are not comparable.
    pub difference: Option<Interval>,
}

impl Comparison {
    /// Compares each model with the first.
    #[must_use]
    pub fn new(models: &[Evaluated<'_>], epsilon: Option<f64>, mut warnings: Vec<String>) -> Self {
        let mut compared = Vec::new();
        for (at, model) in models.iter().enumerate() {
            let first = models.first().filter(|_| at > 0);
            let metric = |(name, interval): (String, Interval)| ComparedMetric {
                difference: first.and_then(|first| model.difference_from(first, &name)),
                name,
                interval,
            };
            compared.push(ComparedModel {
                model: model.name.to_owned(),
                job: model.card.job_hash.clone(),
                records: model.quality().map(|quality| quality.records.round()),
                metrics: model.figures().into_iter().map(metric).collect(),
            });
            let name = model.name;
            if model.quality().is_none() {
                warnings.push(format!("{name} has no result, because {}", model.explain_absence()));
            }
            warnings.extend(model.figure(BITS_PER_TOKEN).and_then(|bits| cap_warning(name, bits)));
            if let Some(first) = first.filter(|first| !model.has_tokens_of(first)) {
                warnings.push(format!(
                    "{name} and {} split texts into different tokens, so their bits per token are not compared",
                    first.name
                ));
            }
            warnings.extend(first.into_iter().flat_map(|first| model.common_tasks_warnings(first)));
            if !model.is_base {
                let second = model.quality().into_iter().flat_map(|quality| &quality.base);
                warnings.extend(
                    second.filter_map(BaseFigure::doubt).map(|text| format!("{name}: {text}")),
                );
                warnings.extend(model.unmeasured_tasks_warning());
                warnings
                    .extend(model.card.row_warnings.iter().map(|text| format!("{name}: {text}")));
            }
        }
        Self { models: compared, epsilon, warnings }
    }
}

impl Evaluated<'_> {
    fn quality(&self) -> Option<&Quality> {
        self.card.quality.as_ref()
    }

    /// Names the tasks that have no figure, although the model has a result.
    fn unmeasured_tasks_warning(&self) -> Option<String> {
        const SHOWN: usize = 10;
        let tasks = &self.quality().and(self.card.tasks.as_ref())?.tasks;
        let missing = Vec::from_iter(tasks.iter().filter(|task| task.interval.is_none()));
        let names = Vec::from_iter(missing.iter().take(SHOWN).map(|task| printable(&task.name)));
        (!missing.is_empty()).then(|| {
            format!(
                "{}: {} of the {} tasks have too few held-out labels to be measured, and the means omit them: {}{}",
                self.name,
                missing.len(),
                tasks.len(),
                names.join(", "),
                if missing.len() > SHOWN { " and others" } else { "" }
            )
        })
    }

    /// Returns the tasks that both models' means cover, if `name` is a mean over tasks and these are not the same for both.
    fn common_tasks(&self, first: &Self, name: &str) -> Option<CommonTasks> {
        let (_, metric) = MEANS.iter().find(|(mean, _)| *mean == name)?;
        let (own, other) = self.card.tasks.as_ref().zip(first.card.tasks.as_ref())?;
        if self.is_base || first.is_base {
            // A card lists only the tasks of its job's own model.
            return Some(CommonTasks::default());
        }
        CommonTasks::of_unequal(own, other, metric)
    }

    /// Says which differences are not those of the two means that are shown.
    fn common_tasks_warnings(&self, first: &Self) -> Vec<String> {
        let describe = |(name, metric): &(&str, &str)| {
            self.figure(name).and(first.figure(name))?;
            let consequence = match self.common_tasks(first, name)?.count() {
                0 => "so they are not compared".to_owned(),
                count => format!(
                    "so the difference covers only the tasks that both have, {count} in all"
                ),
            };
            Some(format!(
                "the values of mean {metric} of {} and {} cover different tasks, {consequence}",
                self.name, first.name
            ))
        };
        MEANS.iter().filter_map(describe).collect()
    }

    /// Returns why the card has no metrics, and the remedy.
    fn explain_absence(&self) -> String {
        if self.card.evaluations.is_empty() {
            return "its job ended without an evaluation: run the command again, with --again at real agencies".into();
        }
        let is_noisy = self.card.privacy.epsilon.is_some();
        if !self.job.splits_records() {
            let reason = if is_noisy {
                "the records are too few for the noise: use more records or a larger epsilon"
            } else {
                "the dataset has no record that it can score"
            };
            return reason.into();
        }
        let (reason, remedy) = if is_noisy {
            ("the held-out records are too few for the noise", "Use a larger epsilon or --holdout")
        } else {
            ("none of the records is held out", "Use a larger --holdout")
        };
        let copies = if self.job.data.person_column.is_some() {
            " A person's records are held out together, so a table of few persons may have none."
        } else if self.job.data.key_column.is_some() {
            " Records with one key are held out together, so a table of few distinct keys may have none."
        } else if self.job.data.secret_split && self.job.data.text.is_some() {
            " Copies of a text are held out together, so a table of few distinct texts may have none."
        } else {
            ""
        };
        format!(
            "{reason}.{copies} {remedy}; --holdout 1 scores all records, including those used in training"
        )
    }

    fn figures(&self) -> Vec<(String, Interval)> {
        let Some(quality) = self.quality() else { return Vec::new() };
        let mut figures: Vec<(String, Interval)> = if self.is_base {
            quality.base.iter().map(|figure| (figure.name.clone(), figure.base)).collect()
        } else {
            let own = quality.figures.iter().map(|figure| (figure.name.clone(), figure.interval));
            own.chain(self.card.tasks.iter().flat_map(Tasks::named_metrics)).collect()
        };
        figures.retain(|(name, _)| {
            !(OMITTED.contains(&name.as_str()) || (self.card.model.tokens && name == "accuracy"))
        });
        figures
    }

    fn figure(&self, name: &str) -> Option<Interval> {
        self.figures().into_iter().find(|(own, _)| *own == name).map(|(_, interval)| interval)
    }

    /// Whether two language models predict the same tokens. It is true of other models.
    fn has_tokens_of(&self, other: &Self) -> bool {
        !self.card.model.tokens || have_same_tokenizer(&self.job.data, &other.job.data)
    }

    /// Returns the metric of `other` that this model's job has measured too, if it scored that model on the same records.
    fn figure_of_second(&self, other: &Self, name: &str) -> Option<&BaseFigure> {
        let quality = self.quality().filter(|_| !self.is_base)?;
        let files = |job: &JobSpec| job.model.base_files().map(|base| base.files.to_vec());
        let is_second = match &quality.second_model {
            Some(SecondModel::Job(hash)) => other.job_of_model() == Some(hash),
            Some(SecondModel::Start) => false,
            None => {
                other.job_of_model().is_none()
                    && files(self.job) == files(other.job)
                    && self.job.data.text == other.job.data.text
            }
        };
        quality.base.iter().find(|figure| figure.name == name).filter(|_| is_second)
    }

    /// Returns the hash of the job that trained the model, unless it is a pretrained one.
    fn job_of_model(&self) -> Option<&String> {
        if self.is_base {
            self.job.compared_with.as_ref().map(|compared| &compared.job)
        } else {
            self.job.from_job.as_ref()
        }
    }

    fn difference_from(&self, first: &Self, name: &str) -> Option<Interval> {
        if name == BITS_PER_TOKEN && !self.has_tokens_of(first) {
            return None;
        }
        // The likelihood of an event time depends on the lengths of the model's intervals.
        if name == "log_loss"
            && self.job.model.family().intervals() != first.job.model.family().intervals()
        {
            return None;
        }
        if let Some(common) = self.common_tasks(first, name) {
            return common.mean_difference();
        }
        let measured = self.figure_of_second(first, name).map(|figure| figure.difference);
        let reversed = first.figure_of_second(self, name).map(|figure| figure.difference);
        let reversed = reversed.map(|Interval { value, low, high }| Interval {
            value: -value,
            low: -high,
            high: -low,
        });
        let subtracted = self.figure(name)?.minus(first.figure(name)?);
        let value = subtracted.value;
        Some(match measured.or(reversed) {
            // The value shown for a language model may have another job's noise. A paired interval stays valid when it is widened.
            Some(Interval { low, high, .. }) if self.card.model.tokens => {
                Interval { value, low: low.min(value), high: high.max(value) }
            }
            Some(paired) if LOSSES.contains(&name) => paired,
            _ => subtracted,
        })
    }
}

/// A table for each metric, without the warnings.
impl fmt::Display for Comparison {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut names: Vec<&str> = Vec::new();
        for metric in self.models.iter().flat_map(|model| &model.metrics) {
            if !names.contains(&metric.name.as_str()) {
                names.push(&metric.name);
            }
        }
        if names.is_empty() {
            return write!(f, "No model has a result.");
        }
        let section = |name: &str| {
            let row = |model: &ComparedModel| {
                let metric = model.metrics.iter().find(|metric| metric.name == name)?;
                Some([
                    model.model.clone(),
                    model.records.map(|records| format!("{records:.0}")).unwrap_or_default(),
                    format_with_margin(&metric.interval),
                    metric.difference.as_ref().map(format_with_margin).unwrap_or_default(),
                ])
            };
            let table = Table::new_numeric(
                name,
                ["model", "records", "value", "difference from the first"],
            );
            Section::new(name.replace('_', " "))
                .table(table.rows(self.models.iter().filter_map(row)))
        };
        let sections: Vec<Section> = names.into_iter().map(section).collect();
        let privacy = match self.epsilon {
            Some(epsilon) => format!(
                "Margins are those of 95 % intervals, and include the noise of epsilon {epsilon}. A difference in loss that is \
                 measured in pairs need not equal that of the two noisy values."
            ),
            None => {
                "Margins are those of 95 % intervals. There is no differential privacy.".to_owned()
            }
        };
        write!(f, "{}\n\n{privacy}", format_sections(&sections).trim_end())
    }
}
