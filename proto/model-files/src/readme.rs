//! The `README.md` of an export: the Hugging Face Hub's metadata, followed by the model card.
//!
//! It depends only on the model file and its card. The verification of a signed release compares it with this text.

use std::fs;
use std::path::Path;

use serde_json::Value;
use tributary_job::family::Export;
use tributary_job::spec::{DataSpec, ModelSpec, Terms, Words};
use tributary_render::{Section, Table, Text};

use crate::card::{self, Details};
use crate::description::ModelDescription;
use crate::export::{ExportError, metadata, read_description, write_with_permissions_of};

/// Name of the file.
pub const FILE: &str = "README.md";

/// The line that tells a generated file from the user's own.
const MARK: &str = "<!-- Written by Tributary. The next export replaces this file unless you delete this line. -->";

/// Writes the README of the model file `model` to `path`, from the card beside that file. Returns a warning instead if
/// the user has a file there.
///
/// # Errors
/// If a file cannot be read or written.
pub fn write(model: &Path, is_merged: bool, path: &Path) -> Result<Option<String>, ExportError> {
    let is_generated = |text: String| text.lines().any(|line| line == MARK);
    if path.exists() && !fs::read_to_string(path).is_ok_and(is_generated) {
        return Ok(Some(format!(
            "{} is your own file and was kept: for a README with the Hub's metadata, export into a new folder",
            path.display()
        )));
    }
    let card_path = model.with_file_name(card::MARKDOWN);
    let card = tributary_files::if_exists(fs::read_to_string(&card_path));
    let card = card.map_err(ExportError::io(&card_path))?.unwrap_or_default();
    let text = render(&read_description(model)?, &card, is_merged);
    write_with_permissions_of(model, path, text.as_bytes()).map_err(ExportError::io(path))?;
    Ok(None)
}

/// Returns the README of a model file's bytes and its Markdown card.
pub(crate) fn from_model_file(model: &[u8], card: &str) -> Result<String, ExportError> {
    let description = ModelDescription::from_metadata(&metadata(model)?)?;
    description.check_model()?;
    Ok(render(&description, card, false))
}

pub(crate) fn render(description: &ModelDescription, card: &str, is_merged: bool) -> String {
    let ModelDescription { model, data, .. } = description;
    let fields = hub_metadata(description, is_merged);
    // A JSON string is valid YAML, and cannot end the block.
    let lines = fields.iter().map(|(key, value)| format!("{key}: {}\n", Value::from(*value)));
    let lines = Vec::from_iter(lines).concat();
    // Cards before manifest version 16 and those of adapted models lack these facts.
    let details = Details::from_model(model, data);
    let trained = model.parameters(data.feature_width(), data.output_width()).unwrap_or_default();
    let size = match details.base_parameters.filter(|_| is_merged) {
        Some(base) => format!("{base} parameters, with the adapters merged"),
        None => details.describe_size(trained),
    };
    let licence = fields.iter().any(|(key, _)| *key == "license").then_some(
        "The licence in the metadata is that of the base model. The datasets' terms of use apply as well.",
    );
    let facts = [("size", Text::from(size))].into_iter().chain(details.facts());
    let export = Section::new("This export").facts(facts).paragraphs(licence).markdown();
    let usage = usage(data).map(|section| format!("\n{}", section.markdown())).unwrap_or_default();
    format!(
        "---\n{lines}tags: [tributary, federated-learning]\n---\n{MARK}\n\n{card}\n{export}{usage}"
    )
}

/// Describes the inputs and outputs of a model that reads hashed words or has several targets.
fn usage(data: &DataSpec) -> Option<Section> {
    let inputs = data.features.iter().filter_map(|feature| {
        let Words { buckets, max_words, norm, terms } = feature.words()?;
        let name = feature.name();
        let read = match terms {
            Terms::Stems => format!("The first {max_words} distinct words of {name:?}"),
            Terms::Words => format!(
                "The stems and whole forms of the words of {name:?}, at most {max_words} in all,"
            ),
            Terms::Codes | Terms::CodesWithDots => {
                format!("Up to {max_words} codes of {name:?} and their prefixes")
            }
        };
        Some(format!("{read} are hashed into {buckets} inputs, and scaled to the norm {norm}."))
    });
    let targets = data.label.targets();
    let outputs = targets.iter().filter(|_| data.label.has_targets()).flat_map(|target| {
        let function = match target.classes[..] {
            _ if data.is_unoffered(&target.column) => "none: no agency offered this target",
            [] => "sigmoid",
            _ => "softmax over the target",
        };
        let titles = target.titles.iter().cloned().chain(std::iter::repeat(String::new()));
        let names = target.output_columns().into_iter().zip(titles);
        names.map(move |(name, title)| [name, title, function.to_owned()])
    });
    let table = Table::new_text("Outputs, in order", ["output", "title", "probability"]);
    let script = if data.text.is_some() { "training/classify.py" } else { "words.py" };
    (data.has_words() || data.label.has_targets()).then(|| {
        Section::new("Inputs and outputs")
            .paragraph(Text::from_markdown(format!(
                "The file's metadata `tributary.data` lists the features and the outputs in order. Tributary's \
                 `docs/reference/{script}` has the rules for words, and predicts without Tributary.",
            )))
            .paragraphs(inputs)
            .table(table.rows(outputs))
    })
}

fn hub_metadata(description: &ModelDescription, is_merged: bool) -> Vec<(&'static str, &str)> {
    let ModelDescription { model, data, .. } = description;
    let (library, relation) = match model.family().export(data) {
        _ if is_merged => ("transformers", "finetune"),
        Export::Transformers(_) => ("transformers", "finetune"),
        Export::Adapters(adapters) if adapters.lora.layers != Some(0) => ("peft", "adapter"),
        Export::Trees(_) => ("xgboost", "finetune"),
        _ => ("tributary", "finetune"),
    };
    let mut fields = vec![("library_name", library)];
    fields.extend(task(description).map(|task| ("pipeline_tag", task)));
    let Some((name, revision, licence)) = card::base_origin(model) else { return fields };
    // A base without a commit is a local folder, which the Hub refuses as `base_model`.
    if revision.is_some() {
        fields.extend([("base_model", name.as_str()), ("base_model_relation", relation)]);
    }
    fields.extend(licence.as_deref().into_iter().flat_map(licence_fields));
    fields
}

fn task(ModelDescription { model, data, .. }: &ModelDescription) -> Option<&'static str> {
    let is_classifier = data.class_count().is_some() || data.label.has_targets();
    match (&data.text, model) {
        (Some(_), _) if data.has_label() => Some("text-classification"),
        (None, _) if is_classifier && data.has_words() => Some("text-classification"),
        (Some(text), _) => Some(if text.masked { "fill-mask" } else { "text-generation" }),
        (None, ModelSpec::Graph(_)) => None,
        (None, ModelSpec::Cnn(_) | ModelSpec::Transformers(_)) => {
            is_classifier.then_some("image-classification")
        }
        (None, _) if is_classifier => Some("tabular-classification"),
        (None, _) => data.label.is_number().then_some("tabular-regression"),
    }
}

/// Converts a job's licence, which is an identifier or `NAME (LINK)`.
fn licence_fields(licence: &str) -> Vec<(&'static str, &str)> {
    match licence.strip_suffix(')').and_then(|rest| rest.split_once('(')) {
        Some((name, link)) => {
            vec![("license", "other"), ("license_name", name.trim()), ("license_link", link)]
        }
        None => vec![("license", licence)],
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::description::tests::example;
    use crate::export::write_model;

    #[test]
    fn a_generated_readme_is_replaced_and_the_users_own_is_kept() {
        let folder = tempfile::tempdir().unwrap();
        let [model, page, path] =
            ["m.safetensors", card::MARKDOWN, FILE].map(|name| folder.path().join(name));
        let (layout, metadata) = (example().layout(), example().to_metadata().unwrap());
        write_model(&model, &layout, &layout.initial_parameters(1), &metadata).unwrap();
        for title in ["# First", "# Second"] {
            fs::write(&page, title).unwrap();
            assert_eq!(write(&model, false, &path).unwrap(), None);
            let text = fs::read_to_string(&path).unwrap();
            assert!(text.starts_with("---\nlibrary_name: ") && text.contains(title), "{text}");
        }
        fs::write(&path, "My project").unwrap();
        assert!(write(&model, false, &path).unwrap().is_some());
        assert_eq!(fs::read_to_string(&path).unwrap(), "My project");
    }

    #[test]
    fn a_custom_licence_gets_its_name_and_link() {
        let fields = [("license", "other"), ("license_name", "qwen"), ("license_link", "LICENSE")];
        assert_eq!(licence_fields("qwen (LICENSE)"), fields);
    }
}
