//! Decides how each model reads the dataset. One trained language model leads, and the others read its columns with its
//! context. This module chooses no records.

use std::cmp::Reverse;

use anyhow::{Context as _, Result, ensure};
use tributary_job::spec::stage::Content;
use tributary_job::spec::{DataSpec, TextSpec};
use tributary_job::{JobSpec, have_same_tokenizer};

use super::dataset::text_column_keys;
use super::records::has_secret_split;
use super::{Candidate, EvaluateArgs, EvaluatedDataset, Trained};

/// Drafts and pins the job that would tune the model with this name or folder on the dataset, with these options.
pub type DraftTuning<'a> = &'a mut dyn FnMut(&str, &EvaluateArgs) -> Result<JobSpec>;

/// Returns the index of the model that leads. That is the last trained language model among those whose jobs suit the
/// dataset best. A model without a pretrained base precedes all others, because it cannot follow.
pub(super) fn find_lead(
    args: &EvaluateArgs,
    models: &[&Candidate],
    dataset: EvaluatedDataset<'_>,
) -> Option<usize> {
    let rank = |(at, candidate): (usize, &&Candidate)| {
        let own = candidate.trained.as_ref().filter(|own| own.data.is_language_model())?;
        let suits = (
            Reverse(own.model.tunes_language_model()),
            dataset.has_texts_of(&own.data) && has_target(args, own.data.text.as_ref()?),
            dataset.may_have_trained(own),
            own.holdout.is_some(),
        );
        Some((suits, at))
    };
    models.iter().enumerate().filter_map(rank).max().map(|(_, at)| at)
}

/// Returns the `[data]` section of each model's job, without the choice of its split.
pub(super) fn read_alike(
    args: &EvaluateArgs,
    models: &[&Candidate],
    dataset: EvaluatedDataset<'_>,
    draft: DraftTuning<'_>,
) -> Result<Vec<DataSpec>> {
    let mut read = |candidate: &Candidate, lead: Option<&Lead<'_>>| {
        let mut draft = |args: &EvaluateArgs| Ok(draft(&candidate.base, args)?.data);
        let data = read_model(args, candidate.trained.as_ref(), dataset, lead, &mut draft);
        data.with_context(|| format!("model {}", candidate.name))
    };
    let leading = find_lead(args, models, dataset).and_then(|at| models.get(at));
    let lead = match leading.and_then(|model| Some((model, model.trained.as_ref()?))) {
        Some((model, trained)) => {
            let splits_by_tokens = trained.holdout.is_some() && !has_secret_split(models);
            Some(Lead { trained, data: read(model, None)?, splits_by_tokens })
        }
        None => None,
    };
    let read_any = |model: &&Candidate| match &lead {
        Some(lead) if leading.is_some_and(|own| own.base == model.base) => Ok(lead.data.clone()),
        _ => read(model, lead.as_ref()),
    };
    let mut readings = models.iter().map(read_any).collect::<Result<Vec<_>>>()?;
    // Errors on imputed targets cannot be compared with errors on known ones, so one model that skips decides for all.
    let any_skips = readings.iter().any(|data| data.skip_missing_targets);
    for (model, data) in models.iter().zip(&mut readings) {
        let can_skip = model.trained.as_ref().is_some_and(|own| own.model.has_built_in_target());
        data.skip_missing_targets |= any_skips && can_skip;
    }
    // Likewise, all models are scored on the same messages and rows.
    let mut trained = models.iter().filter_map(|model| model.trained.as_ref());
    let honours_marks = trained.any(|own| own.data.honours_text_marks());
    for data in &mut readings {
        data.text_marks = (honours_marks && data.may_have_text_marks()).then_some(true);
        // The jobs may have different manifest versions, of which only some would apply a limit.
        data.max_windows_per_text.take_if(|_| models.len() > 1);
    }
    Ok(readings)
}

/// The model whose reading the others follow.
struct Lead<'a> {
    trained: &'a Trained,
    /// How it reads the dataset.
    data: DataSpec,
    /// Whether another prompt would select other records.
    splits_by_tokens: bool,
}

type Draft<'a> = &'a mut dyn FnMut(&EvaluateArgs) -> Result<DataSpec>;

fn read_model(
    args: &EvaluateArgs,
    trained: Option<&Trained>,
    dataset: EvaluatedDataset<'_>,
    lead: Option<&Lead<'_>>,
    draft: Draft<'_>,
) -> Result<DataSpec> {
    let mut data = match (trained, lead) {
        (Some(own), _) if !own.model.tunes_language_model() => {
            check_fixed_inputs(args, &own.data)?;
            own.data.clone()
        }
        (Some(own), None) => read_texts(args, &own.data, dataset, draft)?,
        (Some(own), Some(lead)) => lead.pass_to(args, own, dataset, draft)?,
        (None, _) => {
            let mut data = draft(&lead.map_or_else(|| args.clone(), |lead| lead.options(args)))?;
            let problem = "it has no trained head, so it predicts no label: tune it, and name that job instead";
            ensure!(data.is_language_model(), problem);
            if let Some(lead) = lead.filter(|lead| have_same_tokenizer(&lead.data, &data)) {
                data.inherit_first_separator(&lead.data);
            }
            data
        }
    };
    // Whichever plain texts a model reads, they begin as those of its training did.
    let own = trained.filter(|own| own.data.has_documents() && data.has_documents());
    if let Some((text, own)) = data.text.as_mut().zip(own) {
        text.omit_first_separator = own.data.omits_first_separator();
    }
    if let Some(person) = &args.person {
        data.person_column = Some(person.clone()).filter(|person| person != "none");
    }
    let limit = lead.map_or(data.max_records_per_person, |lead| lead.data.max_records_per_person);
    data.max_records_per_person = limit.filter(|_| data.person_column.is_some());
    data.groups.clear();
    Ok(data)
}

impl Lead<'_> {
    /// Returns the options with which a draft reads the same texts.
    fn options(&self, args: &EvaluateArgs) -> EvaluateArgs {
        let text = self.data.text.as_ref();
        EvaluateArgs {
            target: text.map(|text| text.column.clone()),
            context: text.map(|text| text.context),
            prompt: args.prompt.clone().or_else(|| self.data.has_documents().then(String::new)),
            person: args.person.clone().or_else(|| self.data.person_column.clone()),
            ..args.clone()
        }
    }

    /// Returns how another tuned model reads the same texts. It keeps its job's prompt if that has the same columns.
    fn pass_to(
        &self,
        args: &EvaluateArgs,
        model: &Trained,
        dataset: EvaluatedDataset<'_>,
        draft: Draft<'_>,
    ) -> Result<DataSpec> {
        let own = &model.data;
        let keeps_prompt = args.prompt.is_none()
            && !self.splits_by_tokens
            && text_column_keys(own) == text_column_keys(&self.data)
            && Content::from_data(own) == Content::from_data(&self.data);
        let [files, lead_files] =
            [model, self.trained].map(|model| model.model.base_files().map(|base| base.files));
        let text = if keeps_prompt {
            let texts = own.text.clone().zip(self.data.text.as_ref());
            texts.map(|(own, lead)| TextSpec { context: lead.context, ..own })
        } else if files == lead_files && have_same_tokenizer(own, &self.data) {
            self.data.text.clone()
        } else {
            // Another base has its own chat template.
            draft(&self.options(args))?.text
        };
        let person = own.person_column.clone().filter(|_| dataset.may_have_trained(model));
        let person_column = person.or_else(|| self.data.person_column.clone());
        Ok(DataSpec { text, person_column, ..own.clone() })
    }
}

/// Returns how a tuned language model reads the dataset. Each option that `args` lacks is that of its job, whose section
/// is `earlier`, as far as the dataset has that job's columns. The job's prompt suits only the job's own answers.
pub(super) fn read_texts(
    args: &EvaluateArgs,
    earlier: &DataSpec,
    dataset: EvaluatedDataset<'_>,
    draft: Draft<'_>,
) -> Result<DataSpec> {
    let Some(text) = &earlier.text else { return draft(args) };
    let is_known = |name: &String| dataset.has_column(name);
    let context = args.context.unwrap_or(text.context);
    if has_target(args, text) && args.prompt.is_none() && dataset.has_texts_of(earlier) {
        let text = TextSpec { context, ..text.clone() };
        return Ok(DataSpec { text: Some(text), ..earlier.clone() });
    }
    // If the job's prompt lacks a column, the draft detects both prompt and answer anew.
    let own_target =
        Some(text.column.clone()).filter(|name| is_known(name) && args.prompt.is_some());
    draft(&EvaluateArgs {
        target: args.target.clone().or(own_target),
        context: Some(context),
        person: args.person.clone().or_else(|| earlier.person_column.clone().filter(is_known)),
        ..args.clone()
    })
}

fn has_target(args: &EvaluateArgs, text: &TextSpec) -> bool {
    args.target.as_ref().is_none_or(|target| target.eq_ignore_ascii_case(&text.column))
}

/// Refuses options that ask a model to read records differently, if it has no pretrained base that could.
fn check_fixed_inputs(args: &EvaluateArgs, data: &DataSpec) -> Result<()> {
    if let Some(target) = args.target.as_ref().filter(|_| data.has_label()) {
        let label = data.label.name();
        ensure!(label.eq_ignore_ascii_case(target), "it predicts {label:?}: leave out --target");
    }
    let Some(text) = &data.text else { return Ok(()) };
    ensure!(
        (has_target(args, text) || !data.is_language_model())
            && args.context.is_none_or(|context| context == text.context)
            && (args.prompt.is_none() || args.prompt == text.prompt),
        "it reads texts only as its job did: leave out --target, --prompt and --context"
    );
    Ok(())
}
