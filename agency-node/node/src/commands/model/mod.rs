//! The list of the `tributary node model` commands, which may run while the daemon does.

mod access;
pub(crate) mod adaptation;
mod apply;
pub(crate) mod base;
mod chosen;
mod compare;
mod export;
mod forget;
pub(crate) mod held;
mod host;
mod keeping;
pub(crate) mod list;
mod other_table;
mod trial;
mod trust;

use clap::Subcommand;

use super::{DataDirArg, ListingArgs};
use crate::commands::support::names::{JobArgument, or_job_name};

/// List, use and export this agency's models, or fetch and try the pretrained model that a job needs.
#[derive(Debug, Subcommand)]
pub enum Model {
    /// List the models that this agency holds, with their versions, states, quality and privacy cost.
    List(ListingArgs),
    /// Write a job's released model with its card and privacy statement.
    ///
    /// The daemon collects and verifies the signed release of every training job in which this agency took part. If the
    /// job is still in progress, this command writes the state of its last round, marked as unfinished.
    ///
    /// A file includes this agency's personalised tensors if the job has any. Such a model must stay at this agency:
    /// those tensors are trained without noise, so anyone who has them can learn about this agency's records.
    #[command(mut_arg("job", or_job_name))]
    Export(export::Export),
    /// Predict the rows of the job's dataset, or of another table in its layout, through this agency's mapping.
    ///
    /// The mapping translates the table's column names, codes and units into those that jobs use. The table is read
    /// exactly as jobs read it, and this agency's personalised tensors are used if the job has any. Each output row
    /// starts with the person identifier, if there is one, and the input row's line number or, for a folder, with the
    /// file's name and label. A row that cannot be read gets NaN and a warning.
    Predict(Box<apply::Predict>),
    /// Compare a job's model with the best model that this agency can train alone, or with other versions.
    ///
    /// The models are scored on records on which neither they nor the earlier models that they build on have trained,
    /// or on a separate table. A classifier also gets the threshold for `predict --review-below`. The command spends no
    /// privacy budget and sends nothing. Its scores have no noise, so keep them as confidential as the records.
    Compare(Box<compare::Compare>),
    /// Generate text with a job's language model, and with its base model for comparison.
    Generate(Box<apply::Generate>),
    /// Adapt a job's classifier or language model to this agency's own records, without differential privacy.
    ///
    /// It spends no privacy budget. For a classifier, the command fits a regression that corrects the shared model's
    /// scores with this agency's own features, and that can also learn new targets. A language model is trained
    /// further. The adapted model is as sensitive as the records.
    ///
    /// Without --out, the node keeps the result with the job's release, in place of any earlier one. Other commands then
    /// name it by adding `+adapted` to the model, as in NAME@current+adapted.
    Adapt(Box<apply::Adapt>),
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
    /// Accept a released model by its hash, if too few of the agencies that signed it are still in the federation.
    ///
    /// This is needed only if most of the agencies that trained the model have left the federation.
    Trust(trust::Trust),
    /// Delete this agency's personalised tensors and adaptation of a finished job, or the job's release.
    ///
    /// The adaptation is also deleted with the release. JOB+adapted deletes only the adaptation.
    #[command(mut_arg("job", or_job_name))]
    Forget(forget::Forget),
}

impl Model {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        match self {
            Self::List(listing) => list::run(listing).await,
            Self::Export(export) => export.run().await,
            Self::Predict(predict) => predict.run().await,
            Self::Generate(generate) => generate.run().await,
            Self::Compare(compare) => compare.run().await,
            Self::Adapt(adapt) => adapt.run().await,
            Self::Fetch(fetch) => fetch.run().await,
            Self::Download(download) => download.run(),
            Self::Try { dir, job, options } => trial::run(&dir, job.as_str(), &options).await,
            Self::Trust(trust) => trust.run().await,
            Self::Forget(forget) => forget.run().await,
        }
    }
}
