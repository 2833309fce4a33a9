//! Builds a signed release: a folder with a job's model and its provenance.
//!
//! `tributary-model-files` defines the provenance documents. This module supplies the model and the key, and records
//! the recipient.

pub mod delivery;
pub mod key;
#[cfg(test)]
mod tests;

use std::path::Path;
use std::sync::Arc;

use tributary_evidence::statement;
use tributary_model_files::hugging_face;
use tributary_model_files::provenance::{SIGNED_KEY, release_files, sha256};
use tributary_model_files::tensor_file;
use tributary_secagg::Identity;
use tributary_store::{Job, Store};
use tributary_value::calendar::format_utc;

use crate::models::export::{self, TrainedModel};
use crate::models::lineage;
use crate::models::transfer::file_receiver::MODEL;
use crate::models::transfer::file_sender::FileSender;
use crate::unix_now;
use key::Signer;

/// Builds a job's signed release for `member`: the exported model, its provenance documents, and a signature over all
/// files. `key` is the path of the release key, which is created if missing; `identity`, the aggregator's signing key,
/// certifies the release key.
///
/// One copy of the model stays in memory until it is sent. If the model is a fine-tuned adapter, memory also holds a
/// second copy, in the Hugging Face PEFT format. All other files are small.
///
/// # Errors
/// If the job has not ended or has no model, or if the store or the key file cannot be read or written.
pub async fn files(
    store: &Store,
    job: &Job,
    member: &str,
    key: &Path,
    identity: Arc<Identity>,
) -> anyhow::Result<FileSender> {
    let TrainedModel { description, model, frozen, card, privacy_statement, .. } =
        export::trained_model(store, job).await?;
    let lineage = lineage::load_lineage(store, job).await?;
    let signer = Signer::open(key, identity)?;
    let timestamp = format_utc(unix_now());
    let build_release = move || {
        let hash = sha256(&model);
        let mut files = vec![(SIGNED_KEY.to_owned(), signer.certified_key_json()?.into_bytes())];
        for (name, file) in
            hugging_face::companion_files(&model, &description.model, &description.data)?
        {
            files.push((name.to_owned(), file));
        }
        files.push((statement::FILE.to_owned(), privacy_statement.into_bytes()));
        files.extend(frozen.map(|bytes| (tensor_file::FILE.to_owned(), bytes)));
        files.push((MODEL.to_owned(), model));
        anyhow::Ok((hash, release_files(&lineage, &card, files, &signer, &timestamp)?))
    };
    // Use a blocking thread, because hashing a model of gigabytes takes seconds.
    let (hash, files) = tokio::task::spawn_blocking(build_release).await??;
    // A download can resume only within the files that come before the first one with a timestamp, so the large ones go first.
    let mut files = Vec::from_iter(files);
    files.sort_by_key(|(name, content)| (name != MODEL, std::cmp::Reverse(content.len())));
    export::record_export(store, job, &hash, member).await?;
    let mut sender = FileSender::new(store.clone());
    for (name, content) in files {
        sender.add(name, content);
    }
    Ok(sender)
}
