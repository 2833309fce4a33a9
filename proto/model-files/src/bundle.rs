//! Exports a model with the files that travel with it: its card, its privacy statement, and the files that other
//! libraries load. The commands of the aggregator, the node and the simulator all export through [`export`].
//!
//! This module downloads nothing and needs no trainer.

use std::fs;
use std::path::Path;

use serde_json::Value;

use crate::export::{ExportError, read_description, read_file, write_with_permissions_of};
use crate::merged::{MergeError, TunedModel};
use crate::provenance::{PRIVACY_STATEMENT, SIGNATURE};
use crate::{card, hugging_face, readme, tensor_file};

/// The documents that lie beside a model file.
pub const DOCUMENTS: [&str; 3] = [card::JSON, card::MARKDOWN, PRIVACY_STATEMENT];

/// The warning for a model whose plain texts began with the separator, which no tokenizer puts before a prompt.
const SEPARATOR_WARNING: &str = "this model was trained on texts that begin with their end token, and may write much \
    worse without it: in transformers and PEFT, begin each prompt with that token and pass `add_special_tokens=False`";

/// The form of an export.
#[derive(Debug, Clone, Copy)]
pub enum Form<'a> {
    /// The model file, and beside it the files of [`hugging_face::write_config`], such as PEFT's.
    Files,
    /// A folder with a tuned language model that transformers loads without PEFT.
    Merged {
        /// A folder with the base model's files under any names: a download, a hub cache or a node's assets.
        base: &'a Path,
    },
}

/// Exports the model file `model` and the [`DOCUMENTS`] beside it. For [`Form::Files`], `out` is the new model file, and
/// may be `model` itself. For [`Form::Merged`], it is an empty or new folder. Weights get the permissions of `model`.
///
/// Returns warnings, such as one for each file that the export lacks. The caller must show them.
///
/// # Errors
/// If a file cannot be read or written, the documents belong to another job, or the model cannot be merged into `base`.
pub fn export(model: &Path, form: Form<'_>, out: &Path) -> Result<Vec<String>, MergeError> {
    let description = read_description(model)?;
    check_documents(model, description.job.as_deref())?;
    let (mut warnings, beside) = match form {
        Form::Merged { base } => {
            (TunedModel::open(model)?.write_merged(base, out)?, out.join(hugging_face::FILE))
        }
        Form::Files => {
            if out != model {
                let content = read_file(model)?;
                write_with_permissions_of(model, out, &content).map_err(ExportError::io(out))?;
            }
            hugging_face::write_config(out, &description.model, &description.data)?;
            (Vec::new(), out.to_owned())
        }
    };
    let data = &description.data;
    let lacks_start_tokens = data.text.as_ref().is_some_and(|text| text.tokenization.is_none());
    if description.model.tunes_language_model()
        && data.keeps_first_separator()
        && lacks_start_tokens
    {
        warnings.push(SEPARATOR_WARNING.to_owned());
    }
    let frozen = description.model.carries_base().then_some(tensor_file::FILE);
    for name in DOCUMENTS.into_iter().chain(frozen) {
        let (from, to) = (model.with_file_name(name), beside.with_file_name(name));
        if !from.is_file() {
            // A model that an agency has adapted has no privacy guarantee to state.
            if name != PRIVACY_STATEMENT || !crate::adapted::is_adapted_file(model) {
                warnings
                    .push(format!("the export lacks {name}, which did not come with the model"));
            }
        } else if from != to {
            tributary_files::replace(&to, &read_file(&from)?, None)
                .map_err(ExportError::io(&to))?;
        }
    }
    // A signed release may hold only the files that its signature covers.
    if !beside.with_file_name(SIGNATURE).exists() {
        let is_merged = matches!(form, Form::Merged { .. });
        warnings.extend(readme::write(model, is_merged, &beside.with_file_name(readme::FILE))?);
    }
    Ok(warnings)
}

/// Checks that the documents beside a model file name its job. A later export into the same folder replaces them.
fn check_documents(model: &Path, job: Option<&str>) -> Result<(), MergeError> {
    for (name, pointer) in [(card::JSON, "/job_hash"), (PRIVACY_STATEMENT, "/about/job_hash")] {
        let path = model.with_file_name(name);
        let text = fs::read(&path).unwrap_or_default();
        let document: Value = serde_json::from_slice(&text).unwrap_or_default();
        let stated = document.pointer(pointer).and_then(Value::as_str);
        if stated.is_some() && stated != job {
            let problem = "describes the model of another job: export the model again, into a folder of its own";
            return Err(MergeError::content(&path, problem));
        }
    }
    Ok(())
}
