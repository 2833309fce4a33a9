//! The argument that names the job or the dataset that a command works on.
//!
//! It is positional, as in the aggregator's commands. The options of earlier software versions (`--job`, `--dataset`,
//! `--name`) are still accepted, but hidden from the help. Clap waives `required` for an argument if a conflicting one
//! is given, so exactly one of each struct's two fields is set.

use tributary_job::Manifest;

use super::context::MIN_HASH_PREFIX;

/// The job that a command works on.
#[derive(Debug, clap::Args)]
pub struct JobArgument {
    /// The job's identifier, its hash, or the beginning of the hash.
    #[arg(value_name = "JOB", required = true)]
    job: Option<String>,
    #[arg(long = "job", value_name = "JOB", hide = true, conflicts_with = "job")]
    job_option: Option<String>,
}

impl JobArgument {
    /// Returns the argument as the user typed it.
    pub fn as_str(&self) -> &str {
        self.job.as_deref().or(self.job_option.as_deref()).unwrap_or_default()
    }
}

/// The dataset that a command works on.
#[derive(Debug, clap::Args)]
pub struct DatasetArgument {
    /// The dataset's name, by which jobs ask for it.
    #[arg(value_name = "DATASET", required = true)]
    dataset: Option<String>,
    #[arg(
        long = "dataset",
        alias = "name",
        value_name = "DATASET",
        hide = true,
        conflicts_with = "dataset"
    )]
    dataset_option: Option<String>,
}

impl DatasetArgument {
    /// Creates the argument from a dataset name.
    pub fn new(name: &str) -> Self {
        Self { dataset: Some(name.to_owned()), dataset_option: None }
    }

    /// Returns the argument as the user typed it.
    pub fn as_str(&self) -> &str {
        self.dataset.as_deref().or(self.dataset_option.as_deref()).unwrap_or_default()
    }
}

/// Returns whether `argument` has the form of a job's identifier, which no hash has.
pub fn is_identifier(argument: &str) -> bool {
    argument.rsplit_once('-').is_some_and(|(_, digits)| {
        digits.len() == 8 && digits.bytes().all(|byte| byte.is_ascii_hexdigit())
    })
}

/// Returns whether `argument` is the identifier of the job with this hash and manifest, or a prefix of its hash. Several
/// jobs may match, and the caller must then refuse to choose.
pub fn identifies_job(argument: &str, hash: &str, manifest: &str) -> bool {
    let has_identifier = |job: Manifest| job.identifier() == argument && job.nonce == argument;
    (argument.len() >= MIN_HASH_PREFIX && hash.starts_with(argument))
        || (is_identifier(argument)
            && manifest.contains(argument)
            && Manifest::from_canonical(manifest).is_ok_and(has_identifier))
}

/// Like [`identifies_job`], but also accepts the `name` in the job file, which all submissions of that file share.
pub fn names_job(argument: &str, hash: &str, manifest: &str) -> bool {
    identifies_job(argument, hash, manifest)
        || Manifest::from_canonical(manifest).is_ok_and(|job| job.spec.name == argument)
}

/// Replaces the help of [`JobArgument`] in a command that also finds a job by the `name` in its job file.
pub fn or_job_name(argument: clap::Arg) -> clap::Arg {
    argument.help("NAME@VERSION, or the job's identifier, its name, or the beginning of its hash")
}

#[cfg(test)]
mod tests {
    use crate::commands::support::context::find_request;
    use crate::engine::StateChange;
    use crate::fixtures::{Federation, JOB, enrolled_data_dir};
    use crate::state::storage::DurableStore as _;

    #[tokio::test]
    async fn identifier_that_two_jobs_share_selects_neither() {
        let (_root, dir) = enrolled_data_dir();
        let (storage, mut federation) = (dir.storage().await.unwrap(), Federation::new(JOB));
        let mut accept = async |description: &str| {
            federation.change(|manifest| {
                (manifest.nonce, manifest.spec.description) =
                    ("toy-1f2e3d4c".into(), description.into());
            });
            let (job, manifest) = (federation.job.hash().to_string(), federation.job.text().into());
            let accepted = StateChange::Accepted { entry: None, job: job.clone(), manifest };
            storage.persist(&accepted).await.unwrap();
            job
        };
        let first = accept("The job that the steward reviewed.").await;
        assert_eq!(find_request(&storage, "toy-1f2e3d4c").await.unwrap().job, first);
        let second = accept("Another job.").await;
        let error = find_request(&storage, "toy-1f2e3d4c").await.unwrap_err().to_string();
        assert!(error.contains(&first) && error.contains(&second), "{error}");
        assert_eq!(find_request(&storage, &second[..12]).await.unwrap().job, second);
    }
}
