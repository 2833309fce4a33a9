//! The pretrained models (*bases*) of jobs: which files a job needs, and their installation in the node's `assets`.
//!
//! A job names a model, a commit and each file's length and SHA-256, but no address. Files come from a folder, the
//! Hugging Face cache, or the hub that this process's environment names. A job's tensor file comes from the
//! aggregator. This module reads no records.

mod aggregator;
mod downloader;
#[cfg(test)]
mod tests;

use std::fs::File;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use tributary_data::Assets;
use tributary_data::assets::file_sha256;
use tributary_hub_client::{
    Client, HubError, TOKENIZER, WEIGHTS, cached_file, copy_verified, is_commit, is_model_name,
    list_files,
};
use tributary_job::family::pretrained::PublicFile;
use tributary_job::family::{Encoder, Graph};
use tributary_job::spec::{ModelSpec, TokenizerSpec};
use tributary_job::{Job, JobSpec};

pub use self::aggregator::Aggregator;
pub use self::downloader::Downloader;
use crate::policy::job_of_base;
use crate::state::releases::ReleaseStore;

/// Maximum size of a tokenizer file. Typical ones have a few MB.
const MAX_TOKENIZER_BYTES: u64 = 256 << 20;

/// The subfolder of `assets` for unfinished downloads. The daemon hashes every file that is directly in `assets`.
pub const INCOMING: &str = "incoming";

/// A pretrained model with the hashes of its files.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BaseModel {
    /// The name on the hub, or the folder on the researcher's machine.
    pub name: String,
    /// The commit on the hub.
    pub revision: Option<String>,
    /// The licence's identifier.
    pub licence: Option<String>,
    /// The folder of this agency's copy of the model, if that is the release of an earlier job.
    pub release: Option<PathBuf>,
    /// The hash of the job, if this is a job's tensor file.
    carried_by: Option<[u8; 32]>,
    files: Vec<PublicFile>,
    /// The files that a job lists although its training does not read them, such as the licence.
    companions: Vec<PublicFile>,
}

/// Where files are taken from.
#[derive(Clone, Copy)]
pub enum Source<'a> {
    /// A folder with the model's files.
    Folder(&'a Path),
    /// The aggregator, for the tensor file of the job with this hash.
    Aggregator(&'a Aggregator, [u8; 32]),
    /// The agency's own release, the Hugging Face cache, or else the hub to which this function connects.
    Hub(&'a dyn Fn() -> Result<Client, HubError>),
}

impl BaseModel {
    /// Returns the job's base, or `None` if it has none or identifies it only by hash.
    pub fn from_job(job: &JobSpec, releases: &ReleaseStore) -> Option<Self> {
        let (name, revision, licence, mut files) = match &job.model {
            ModelSpec::Encoder(Encoder { base: Some(sha256), origin: Some(origin), .. }) => {
                let (name, sha256) = (WEIGHTS.to_owned(), sha256.clone());
                let file = PublicFile { name, bytes: origin.bytes, sha256 };
                (&origin.name, &origin.revision, &origin.licence, vec![file])
            }
            ModelSpec::Graph(_) if job.model.carries_base() => return None,
            ModelSpec::Graph(Graph { base: Some(base), .. }) => {
                (&base.name, &base.revision, &base.licence, vec![base.file.clone()])
            }
            other => {
                let base = other.base_files()?;
                (base.name, base.revision, base.licence, base.files.to_vec())
            }
        };
        if let Some(TokenizerSpec::File { sha256, .. }) =
            job.data.text.as_ref().map(|text| &text.tokenizer)
        {
            let (name, sha256) = (TOKENIZER.to_owned(), sha256.clone());
            // The job gives no length for the tokenizer, so `bytes` is only an upper limit.
            files.push(PublicFile { name, bytes: MAX_TOKENIZER_BYTES, sha256 });
        }
        Some(Self {
            name: name.clone(),
            revision: revision.clone(),
            licence: licence.clone(),
            release: job_of_base(job).and_then(|hash| releases.release_for_base(hash)),
            carried_by: None,
            files,
            companions: job.model.companions().to_vec(),
        })
    }

    /// Returns the job's tensor file, if it has one.
    pub fn from_tensor_file(job: &Job) -> Option<Self> {
        let file = job.spec().model.tensor_file()?.file.clone();
        Some(Self {
            name: file.name.clone(),
            revision: None,
            licence: None,
            release: None,
            carried_by: Some(job.hash().0),
            files: vec![file],
            companions: Vec::new(),
        })
    }

    /// Hashes the files of the model in `folder`.
    ///
    /// # Errors
    /// If the folder holds no complete model.
    pub fn from_folder(name: &str, folder: &Path) -> anyhow::Result<Self> {
        let describe = |name: String| -> anyhow::Result<PublicFile> {
            let path = folder.join(&name);
            let bytes = path.metadata().with_context(|| path.display().to_string())?.len();
            Ok(PublicFile { name, bytes, sha256: file_sha256(&path)? })
        };
        let files = list_files(folder)?.into_iter().map(describe).collect::<Result<_, _>>()?;
        Ok(Self {
            name: name.to_owned(),
            revision: None,
            licence: None,
            release: None,
            carried_by: None,
            files,
            companions: Vec::new(),
        })
    }

    /// Returns the files that are not in the folder `assets`. The companion files come first, because a job stops waiting
    /// once the others are there.
    pub fn missing(&self, assets: &Path) -> Vec<&PublicFile> {
        let assets = Assets::new(assets);
        let files = self.companions.iter().chain(&self.files);
        files.filter(|file| assets.find("file", &file.sha256).is_err()).collect()
    }

    /// Returns whether the job can be trained without this file, which only a merged model needs.
    pub fn can_train_without(&self, file: &PublicFile) -> bool {
        self.companions.contains(file)
    }

    /// Verifies one of the model's files and stores it in the folder `assets`. Returns its path there.
    ///
    /// # Errors
    /// If the file is unavailable, or has another length or hash. An interrupted download resumes at the next call.
    pub fn install(
        &self,
        file: &PublicFile,
        source: Source<'_>,
        assets: &Path,
        on_progress: &mut dyn FnMut(&str),
    ) -> anyhow::Result<PathBuf> {
        // The name comes from a job, and becomes part of a path and of a URL.
        let is_plain = file.name.splitn(2, '/').all(is_plain_name);
        ensure!(is_plain, "{:?} is not the name of a model's file", file.name);
        let incoming = assets.join(INCOMING);
        tributary_files::create_folder(assets)?;
        tributary_files::create_folder(&incoming)?;
        let name = file.asset_name();
        let (received, installed) = (incoming.join(&name), assets.join(&name));
        match (source, self.release.as_deref()) {
            (Source::Folder(folder), _) | (_, Some(folder)) => {
                copy(&folder.join(&file.name), file, &received)?
            }
            (Source::Aggregator(aggregator, job), None) => {
                copy_verified(aggregator.open(job)?, &received, (file.bytes, Some(&file.sha256)))
                    .context("the aggregator's copy")?;
            }
            (Source::Hub(connect), None) => self.download(file, connect, &received, on_progress)?,
        }
        std::fs::rename(&received, &installed).with_context(|| installed.display().to_string())?;
        // The removal fails, as intended, while the folder holds a download that can be resumed.
        let _ = std::fs::remove_dir(&incoming);
        Ok(installed)
    }

    fn download(
        &self,
        file: &PublicFile,
        connect: &dyn Fn() -> Result<Client, HubError>,
        to: &Path,
        on_progress: &mut dyn FnMut(&str),
    ) -> anyhow::Result<()> {
        let commit = self.revision.as_deref().filter(|revision| is_commit(revision));
        let Some(commit) = commit.filter(|_| is_model_name(&self.name)) else {
            bail!(
                "{} is not a model on the hub: supply its files with `tributary node model fetch --from FOLDER`",
                self.name
            );
        };
        // A cached file may be corrupt, and is then downloaded.
        let cached = cached_file(&self.name, commit, &file.name);
        if cached.is_some_and(|path| copy(&path, file, to).is_ok()) {
            return Ok(());
        }
        let expected = Some((file.bytes, file.sha256.as_str()));
        Ok(connect()?.fetch((&self.name, commit, &file.name), to, expected, on_progress)?)
    }
}

/// Returns the size of files in bytes, without a tokenizer whose length the job does not state.
pub fn total_bytes(files: &[&PublicFile]) -> u64 {
    let sized = files.iter().filter(|file| file.name != TOKENIZER);
    sized.fold(0, |sum, file| sum.saturating_add(file.bytes))
}

fn copy(path: &Path, file: &PublicFile, to: &Path) -> anyhow::Result<()> {
    let source = File::open(path).with_context(|| path.display().to_string())?;
    copy_verified(source, to, (file.bytes, Some(&file.sha256)))
        .map_err(|problem| anyhow::anyhow!("{} {problem}", path.display()))
}

fn is_plain_name(name: &str) -> bool {
    let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || "-_.+".contains(letter);
    !name.is_empty() && !name.starts_with('.') && name.chars().all(is_allowed)
}
