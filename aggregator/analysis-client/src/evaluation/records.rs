//! Chooses the one set of records on which all models are scored, and finds the models that may have been trained on
//! some of them. This module reads no record.

use std::path::Path;

use tributary_job::spec::DataSpec;
use tributary_job::spec::stage::{Content, Stage};
use tributary_value::terminal::printable;

use super::dataset::text_column_keys;
use super::{Candidate, EvaluatedDataset, PlannedJob, Trained, read_card};

/// Whether the jobs of these models split the records with the nodes' secrets. One job that must do so decides for all:
/// that of a model which was trained with such a split, or of a pretrained model.
pub(super) fn has_secret_split(models: &[&Candidate]) -> bool {
    models.iter().any(|model| model.trained.as_ref().is_none_or(|own| own.data.secret_split))
}

/// The records that an evaluation scores.
pub(super) struct Records<'a> {
    dataset: EvaluatedDataset<'a>,
    /// The models that have jobs, each with the way in which its job reads and splits the dataset.
    models: Vec<(&'a Candidate, DataSpec)>,
    /// The share of the dataset that every job reads.
    share: f64,
}

impl<'a> Records<'a> {
    /// Chooses the largest share that is held out by all trained models whose held-out records can be found, unless the
    /// user has `requested` one. `readings` has an entry for each model.
    pub fn choose(
        requested: Option<f64>,
        models: &[&'a Candidate],
        readings: Vec<DataSpec>,
        dataset: EvaluatedDataset<'a>,
    ) -> Self {
        let secret_split = has_secret_split(models);
        let mut trained = models.iter().filter_map(|model| model.trained.as_ref());
        let shared_key = trained.find_map(|own| dataset.key_of(own));
        let mut trained = models.iter().filter_map(|model| model.trained.as_ref());
        let first_split =
            trained.find(|own| own.holdout.is_some() && dataset.may_have_trained(own));
        let with_split = |(model, data): (&'a Candidate, DataSpec)| {
            // A model without held-out records of its own is scored on those of the others.
            let own = model
                .trained
                .as_ref()
                .filter(|own| own.holdout.is_some() && dataset.may_have_trained(own));
            let key = own.map_or(shared_key, |own| dataset.key_of(own));
            let key =
                key.filter(|key| data.person_column.as_ref().is_none_or(|person| person == *key));
            let canonical_split = own.or(first_split).and_then(|own| own.data.canonical_split);
            let key_column = key.cloned();
            (
                model,
                DataSpec { secret_split, canonical_split, key_column, refreshable: false, ..data },
            )
        };
        let models = models.iter().copied().zip(readings).map(with_split).collect();
        let all = Self { dataset, models, share: 1.0 };
        let held_out = |(model, data): &(&Candidate, DataSpec)| {
            let own = model.trained.as_ref().filter(|own| dataset.may_have_trained(own))?;
            let is_alike = Selection::new(&own.data) == Selection::new(data);
            own.holdout.filter(|_| is_alike && dataset.has_split_key_of(own))
        };
        // Classifiers with different inputs can share only their training records, which would favour the one that
        // overfits. So each keeps its own sample.
        let may_sample =
            all.select_alike() || !all.models.iter().any(|(_, data)| data.is_language_model());
        let smallest = all.models.iter().filter_map(held_out).reduce(f64::min);
        Self { share: requested.or(smallest.filter(|_| may_sample)).unwrap_or(1.0), ..all }
    }

    /// Returns each model's job.
    pub fn jobs(&self) -> Vec<PlannedJob> {
        let job = |(model, data): &(&Candidate, DataSpec)| PlannedJob {
            candidate: (*model).clone(),
            data: DataSpec {
                secret_split: data.secret_split && self.share < 1.0,
                canonical_split: (data.has_canonical_split() && self.share < 1.0).then_some(true),
                key_column: data.key_column.clone().filter(|_| self.share < 1.0),
                ..data.clone()
            },
            holdout: self.share,
            compared: None,
        };
        self.models.iter().map(job).collect()
    }

    /// Describes the records, and names the models whose training records are taken not to be among them.
    pub fn notes(&self) -> Vec<String> {
        let records = if self.share < 1.0 {
            format!(
                "every model is evaluated on {} % of the records, which are selected as a job selects those that it \
                 holds out. --holdout 1 uses all",
                (1e4 * self.share).round() / 100.0
            )
        } else {
            "every model is evaluated on all records".to_owned()
        };
        let other_dataset = |(model, _): &(&Candidate, DataSpec)| {
            let own = model.trained.as_ref()?;
            let is_alike = self.dataset.has_texts_of(&own.data);
            let share = own.holdout.filter(|share| *share < self.share && is_alike)?;
            (!self.dataset.may_have_trained(own)).then(|| {
                format!(
                    "the job of {} read another dataset. If this one contains its training records, --holdout {share} \
                     leaves them out",
                    model.name
                )
            })
        };
        [records].into_iter().chain(self.models.iter().filter_map(other_dataset)).collect()
    }

    /// Returns a warning for each model that may have been trained on the records, and one if the jobs' samples differ.
    pub fn warnings(&self) -> Vec<String> {
        let warning = |(model, data): &(&Candidate, DataSpec)| {
            let reason = match &model.trained {
                Some(own) => self
                    .exposure_of_last_stage(own, data)
                    .map(str::to_owned)
                    .or_else(|| self.exposure_of_earlier_stages(own, data)),
                None => read_card(Path::new(&model.base))
                    .ok()
                    .map(|card| format!("it is a whole model from job {}", card.job)),
            };
            Some(format!(
                "{} is evaluated on records that it may have been trained on, because {}. If it was, its results are too \
                 good",
                model.name,
                printable(&reason?)
            ))
        };
        let other_samples = (self.share < 1.0 && !self.select_alike()).then(|| {
            "the models are evaluated on different samples of the records, because their inputs or splits differ, and these decide \
             which records are held out. --holdout 1 evaluates all models on all records"
                .to_owned()
        });
        self.models.iter().filter_map(warning).chain(other_samples).collect()
    }

    fn select_alike(&self) -> bool {
        let selections: Vec<_> = self.models.iter().map(|(_, data)| Selection::new(data)).collect();
        selections.iter().all(|selection| Some(selection) == selections.first())
    }

    /// Returns why the job of `model` may have trained on the records that `data` selects.
    fn exposure_of_last_stage(&self, model: &Trained, data: &DataSpec) -> Option<&'static str> {
        self.why_not_held_out(model, data).filter(|_| self.dataset.may_have_trained(model))
    }

    /// Returns why the records that `data` selects are not all among those that the job of `model` would hold out.
    fn why_not_held_out(&self, model: &Trained, data: &DataSpec) -> Option<&'static str> {
        match model.holdout {
            None if self.share < 1.0 => {
                Some("its card states no held-out share that confirms these records")
            }
            None => Some("its card states no held-out share, which --holdout can give"),
            Some(_) if !self.dataset.has_split_key_of(model) => Some(
                "only real nodes know their secret split, and it differs from that of simulations",
            ),
            Some(_) if Selection::new(&model.data) != Selection::new(data) => {
                Some("its job read other columns, or selected its held-out records in another way")
            }
            Some(share) if self.share > share => {
                Some("the evaluated share exceeds the one that its job held out")
            }
            Some(_) => None,
        }
    }

    /// Returns why an earlier stage of `model` may have trained on the records that `data` selects. The model's card
    /// tells less about a stage than that stage's own files do, if it is evaluated too.
    fn exposure_of_earlier_stages(&self, model: &Trained, data: &DataSpec) -> Option<String> {
        let stages = model.stages.as_ref()?;
        let (last, earlier) = stages.jobs.split_last()?;
        let exposure = |(number, stage): (u32, &Stage)| {
            let listed = self.models.iter().find_map(|(model, _)| {
                let own = model.trained.as_ref().filter(|own| own.job_hash == stage.job_hash)?;
                Some((&model.name, own))
            });
            if let Some((name, own)) = listed {
                self.exposure_of_last_stage(own, data)?;
                return Some(format!("it builds on {name}"));
            }
            let may_have_read = stage.dataset.is_empty()
                || stage.dataset.eq_ignore_ascii_case(self.dataset.name)
                || (stage.dataset == last.dataset && self.dataset.may_have_trained(model));
            // The card compares held-out records only between stages that share a dataset and an agency.
            let is_compared = stages.datasets.iter().any(|total| {
                [number, stages.jobs.len() as u32].iter().all(|own| total.stages.contains(own))
            });
            let is_held_out =
                is_compared && !stages.holdout_seen && self.why_not_held_out(model, data).is_none();
            (stage.content != Content::Nothing && may_have_read && !is_held_out).then(|| {
                format!(
                    "its stage {number} may have read this dataset, and that stage's held-out records are unknown \
                     unless it is a --model too"
                )
            })
        };
        (1..).zip(earlier).find_map(exposure)
    }
}

/// What a node hashes to decide whether it holds out a record. Of two jobs with the same selection, the one with the
/// smaller share holds out a subset of the other's records.
#[derive(PartialEq)]
enum Selection {
    /// The key of the record or its person.
    Key { column: String, is_secret: bool, is_canonical: bool },
    /// The person's identifier.
    Person { column: String, is_secret: bool, is_canonical: bool },
    /// In a secret split of texts: the cells of these columns, whatever the tokenizer, the prompt and the context.
    Cells(Vec<String>),
    /// The model's inputs and label, and the record's groups.
    Values(Box<DataSpec>),
}

impl Selection {
    fn new(data: &DataSpec) -> Self {
        let (is_secret, is_canonical) = (data.secret_split, data.has_canonical_split());
        if let Some(column) = &data.key_column {
            return Self::Key { column: column.to_lowercase(), is_secret, is_canonical };
        }
        if let Some(column) = &data.person_column {
            return Self::Person { column: column.to_lowercase(), is_secret, is_canonical };
        }
        let DataSpec { label, features, dates, text, groups, secret_split, .. } = data.clone();
        if secret_split && text.is_some() {
            let others = groups.iter().map(|group| &group.column).chain(label.columns());
            let others = others.map(|column| column.to_lowercase());
            return Self::Cells(text_column_keys(data).into_iter().chain(others).collect());
        }
        let rest =
            DataSpec { skip_missing_targets: data.skip_missing_targets, ..DataSpec::default() };
        Self::Values(Box::new(DataSpec {
            label,
            features,
            dates,
            text,
            groups,
            secret_split,
            text_marks: data.honours_text_marks().then_some(true),
            ..rest
        }))
    }
}
