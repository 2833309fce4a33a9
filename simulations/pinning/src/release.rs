//! Resolves a `model.base` that names the folder of an earlier job's model. The job then continues training that
//! model, so it gets the model's own `[model]` section, its description of the data, and `from_job`.

use std::path::{Path, PathBuf};

use toml::{Table, Value};
use tributary_data::assets::file_sha256;
use tributary_federation::conditions::base_release::{
    BaseRelease, job_of_weights, merged_job, stages_of_weights,
};
use tributary_federation::evidence::recorded_assets;
use tributary_federation::tables::data::ASSETS;
use tributary_hub_client::{CONFIG, download_folder};
use tributary_job::WrittenJob;
use tributary_job::spec::{DataSpec, ModelSpec};

use super::network;
use super::tokenization::OMIT_FIRST_SEPARATOR;

const RESUBMIT: &str =
    "To continue that model, submit its job file again with `tributary job submit --from-job JOB`";

/// The settings of `[model]` in which a later stage may differ from the earlier one.
const FREE_SETTINGS: [&str; 1] = ["microbatch"];

/// The settings of `[data]` that give the parameters their meaning, apart from `text`. The job's defaults inherit the split.
const DATA_SETTINGS: [&str; 8] = [
    "label",
    "optional_targets",
    "unoffered_targets",
    "features",
    "arrays_as_pixels",
    "class_names",
    "dates",
    "bounds_from",
];

/// If `folder` holds a release, rewrites the job to continue it, and returns the release.
pub(super) fn resolve(job: &mut Table, folder: &Path) -> Result<Option<BaseRelease>, String> {
    let shown = folder.display();
    if folder.join(CONFIG).is_file() && asks_for_adapters(job) {
        return Ok(None);
    }
    let Some(release) = BaseRelease::open(folder)? else { return Ok(None) };
    let description = &release.description;
    if !description.personal.is_empty() {
        return Err(format!(
            "{shown} has personalised layers, which stayed at the agencies. {RESUBMIT}"
        ));
    }
    let mut model = Table::try_from(&description.model).map_err(|error| error.to_string())?;
    let given = job.get("model").and_then(Value::as_table).into_iter().flatten();
    for (key, value) in given.filter(|(key, _)| *key != "base") {
        if FREE_SETTINGS.contains(&key.as_str()) {
            model.insert(key.clone(), value.clone());
        } else if !model.get(key).is_some_and(|own| agrees(value, own)) {
            return Err(format!(
                "the job continues training the model in {shown}, so it cannot change model.{key}: remove that setting"
            ));
        }
    }
    let hash = Value::from(release.start.job.as_str());
    if job.insert("from_job".into(), hash.clone()).is_some_and(|stated| stated != hash) {
        return Err(format!("{shown} is not the model of the job in from_job: remove from_job"));
    }
    job.insert("model".into(), model.into());
    inherit_data(job, &description.data, description.model.tunes_language_model())?;
    let text = job.get_mut("data").and_then(|data| data.get_mut("text")?.as_table_mut());
    if let Some((text, earlier)) = text.zip(description.data.text.as_ref()) {
        if description.model.tunes_language_model() && description.data.keeps_first_separator() {
            text.insert(OMIT_FIRST_SEPARATOR.into(), false.into());
        }
        for (key, prefix) in [("prefix", &earlier.prefix), ("pair_prefix", &earlier.pair_prefix)] {
            if let Some(prefix) = prefix {
                text.entry(key).or_insert(prefix.as_str().into());
            }
        }
    }
    Ok(Some(release))
}

/// Whether a job treats a whole model as any pretrained one: it states adapters, or trains with a tokenizer that it names.
fn asks_for_adapters(job: &Table) -> bool {
    let has = |section: Option<&Value>, key: &str| {
        section.is_some_and(|section| section.get(key).is_some())
    };
    let text = job.get("data").and_then(|data| data.get("text"));
    let rounds = job.get("training").and_then(|training| training.get("rounds")?.as_integer());
    has(job.get("model"), "lora")
        || (rounds != Some(0) && (has(text, "tokenizer") || has(text, "tokeniser")))
}

/// Fills the settings that the job's `[data]` omits with those of the `earlier` job. A model that `reads_any_text` keeps its
/// texts only if the job names no others. The job's parser reports sections of the wrong type.
fn inherit_data(job: &mut Table, earlier: &DataSpec, reads_any_text: bool) -> Result<(), String> {
    let mut earlier = Table::try_from(earlier).map_err(|error| error.to_string())?;
    let mode = job.get("privacy").and_then(|privacy| privacy.get("mode")?.as_str());
    let person = (mode == Some("person")).then_some("person_column");
    let Value::Table(data) = job.entry("data").or_insert_with(|| Table::new().into()) else {
        return Ok(());
    };
    for key in DATA_SETTINGS.into_iter().chain(person) {
        let is_set = |value: &Value| value.as_array().is_none_or(|list| !list.is_empty());
        if let Some(value) = earlier.remove(key).filter(is_set) {
            data.entry(key).or_insert(value);
        }
    }
    let Some(Value::Table(mut inherited)) = earlier.remove("text") else { return Ok(()) };
    let Value::Table(text) = data.entry("text").or_insert_with(|| Table::new().into()) else {
        return Ok(());
    };
    if reads_any_text && text.keys().any(|key| key != "context") {
        return Ok(());
    }
    for (alias, key) in [("answer", "column"), ("tokeniser", "tokenizer")] {
        if text.contains_key(alias) {
            inherited.remove(key);
        }
    }
    // The length of the texts only serves to derive a context.
    text.remove("characters");
    for (key, value) in inherited {
        text.entry(key).or_insert(value);
    }
    Ok(())
}

/// If a job trained the base's `weights`, lists that job's stages in the new one. A merged model is refused, because real
/// agencies can verify only its release. Any model may be evaluated.
pub(super) fn list_base_stages(job: &mut Table, weights: &Path) -> Result<(), String> {
    let folder = weights.parent().unwrap_or(weights);
    let rounds = job.get("training").and_then(|training| training.get("rounds")?.as_integer());
    if rounds == Some(0) {
        return Ok(());
    }
    let shown = folder.display();
    if let Some(hash) = merged_job(folder) {
        return Err(format!(
            "{shown} is the merged model of job {hash:.12}, so the new card would omit that job's privacy cost. Name the \
             folder of that job's release or results as the base instead"
        ));
    }
    let stages = stages_of_weights(weights).map_err(|error| error.to_string())?;
    if !stages.is_empty() {
        job.insert(
            "base_stages".into(),
            Value::try_from(stages).map_err(|error| error.to_string())?,
        );
    }
    Ok(())
}

/// Lists the stages of a base that a job names only by its hash, if a job trained that file in `assets`.
pub fn list_stages_of_assets(job: &mut WrittenJob, assets: &Path) -> Result<(), String> {
    let ModelSpec::Encoder(_) = &job.model else { return Ok(()) };
    let model = Table::try_from(&job.model).map_err(|error| error.to_string())?;
    let is_base = |file: &PathBuf| {
        job_of_weights(file).is_some()
            && file_sha256(file).ok().as_deref() == model.get("base").and_then(Value::as_str)
    };
    let mut files =
        std::fs::read_dir(assets).into_iter().flatten().flatten().map(|entry| entry.path());
    if let Some(weights) = files.find(is_base).filter(|_| !job.only_evaluates()) {
        job.base_stages = stages_of_weights(&weights).map_err(|error| error.to_string())?;
    }
    Ok(())
}

/// Returns the folder with the public files of a release whose `[model]` section does not name a pretrained model.
/// `job` has that section.
pub(super) fn assets(
    job: &Table,
    release: &BaseRelease,
    on_note: &mut dyn FnMut(&str),
) -> Result<PathBuf, String> {
    if release.description.model.carries_base() {
        return Ok(release.folder.clone());
    }
    if let Some(folder) = recorded_assets(&release.folder) {
        return Ok(folder);
    }
    if let Some(base) = network::base(job) {
        return network::folder(&base, &release.folder, on_note);
    }
    let origin = match &release.description.model {
        ModelSpec::Encoder(encoder) => encoder.origin.as_ref(),
        _ => None,
    };
    let Some(origin) = origin else { return Ok(release.folder.join(ASSETS)) };
    let name = (origin.name.as_str(), origin.revision.as_deref());
    let found = tributary_hub_client::find(name, &download_folder(), &|_| Ok(()), on_note);
    found.map(|model| model.folder).map_err(|error| format!("model.base: {error}"))
}

/// Checks that a job gives the release's parameters the meaning that they had. Real agencies check this too.
pub fn check_inputs(release: &BaseRelease, data: &DataSpec) -> Result<(), String> {
    let (shown, earlier) = (release.folder.display(), &release.description.data);
    if earlier.label != data.label || earlier.features != data.features {
        return Err(format!(
            "model.base: {shown} has another label or other features than this job. {RESUBMIT}"
        ));
    }
    if !tributary_job::have_same_tokenizer(earlier, data) {
        return Err(format!(
            "model.base: {shown} was trained with another tokenizer: restore the tokenizer.json of its base model"
        ));
    }
    if earlier.text != data.text && !release.description.model.tunes_language_model() {
        return Err(format!(
            "model.base: {shown} reads texts only as its job did: remove --context, or the section [data.text]"
        ));
    }
    Ok(())
}

/// Whether every setting in `given` has the same value in `own`.
fn agrees(given: &Value, own: &Value) -> bool {
    match (given, own) {
        (Value::Table(given), Value::Table(own)) => {
            given.iter().all(|(key, value)| own.get(key).is_some_and(|own| agrees(value, own)))
        }
        (Value::Integer(given), Value::Float(own)) => *given as f64 == *own,
        _ => given == own,
    }
}
