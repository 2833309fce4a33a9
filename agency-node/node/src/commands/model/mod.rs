//! The list of the `tributary node model` commands, which may run while the daemon does.

pub(crate) mod base;
mod export;
pub(crate) mod held;
mod trial;

use std::path::PathBuf;

use clap::Subcommand;

use super::DataDirArg;
use crate::commands::support::names::{JobArgument, or_job_name};

/// Export this agency's model of a job, or fetch and try the pretrained model that a job needs.
#[derive(Debug, Subcommand)]
pub enum Model {
    /// Write a job's model as safetensors, with its provenance in the metadata. This is the latest certified state,
    /// with this agency's personalised tensors if the job has any.
    ///
    /// Only the file's owner can read it. A model with personalised tensors must stay at this agency: those tensors are
    /// trained without noise, so anyone who has them can learn about this agency's records.
    #[command(mut_arg("job", or_job_name))]
    Export {
        #[command(flatten)]
        dir: DataDirArg,
        #[command(flatten)]
        job: JobArgument,
        /// The file to write.
        #[arg(long, default_value = "model.safetensors")]
        out: PathBuf,
    },
    /// Install a pretrained model, named by a job or by its name on the hub: from a folder, the local Hugging Face
    /// cache, or the model hub (set HF_ENDPOINT to use a mirror).
    ///
    /// A job uses only files with the SHA-256 that it states, however they were installed. With `fetch_bases = true` in
    /// the policy, the daemon fetches the model of each approved job by itself.
    Fetch(base::Fetch),
    /// Copy a pretrained model from the hub into a folder, for `model fetch --from` at a node that cannot reach the hub.
    ///
    /// This command needs no node on its machine.
    Download(base::Download),
    /// Run a job's model on synthetic records, and report memory use, seconds per round, and how much a gradient
    /// differs from the one that the CPU computes in full precision.
    ///
    /// It uses the trainer, device and precision of node.toml, reads no dataset and spends no budget. The base model
    /// must have been fetched.
    Try {
        #[command(flatten)]
        dir: DataDirArg,
        #[command(flatten)]
        job: JobArgument,
        #[command(flatten)]
        options: trial::Options,
    },
    /// Delete this agency's personalised tensors of a finished job.
    #[command(mut_arg("job", or_job_name))]
    Forget {
        #[command(flatten)]
        dir: DataDirArg,
        #[command(flatten)]
        job: JobArgument,
    },
}

impl Model {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Export { dir, job, out } => {
                export::export(&dir.open()?, job.as_str(), &out).await
            }
            Self::Fetch(fetch) => fetch.run().await,
            Self::Download(download) => download.run(),
            Self::Try { dir, job, options } => trial::run(&dir, job.as_str(), &options).await,
            Self::Forget { dir, job } => export::forget(&dir.open()?, job.as_str()).await,
        }
    }
}
