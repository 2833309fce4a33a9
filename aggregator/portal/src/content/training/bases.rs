//! Pins the pretrained model that a job from the browser names.
//!
//! The program `tributary model pin` does the work in an empty folder, because this crate must not contain the code that
//! reads tokenizers. Only names on the model hub are accepted, so no path of this machine is opened.

use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use tempfile::TempDir;
use tokio::sync::Mutex;
use tributary_hub_client::{HubError, MAX_DOWNLOAD_VARIABLE, is_model_name};
use tributary_messages::events;

/// How long a page waits for a model, which is less than the server's limit for a response.
const MAX_WAIT: Duration = Duration::from_secs(45);

/// The size of the largest model that a user can make the aggregator download, unless its operator sets another.
const MAX_DOWNLOAD_MIB: &str = "4096";

/// Pins one job at a time.
#[derive(Debug)]
pub struct Pinner {
    is_allowed: bool,
    /// The name of the latest model, and the folder with its download.
    latest: Arc<Mutex<Option<(String, TempDir)>>>,
}

impl Pinner {
    /// Creates a pinner, which refuses every model unless `is_allowed` is set.
    pub fn new(is_allowed: bool) -> Self {
        Self { is_allowed, latest: Arc::default() }
    }

    /// Returns whether a model on the hub is an encoder. This blocks while the hub is asked for its configuration.
    ///
    /// # Errors
    /// If the name is not accepted, or the model is unavailable.
    pub fn is_encoder(&self, base: &str) -> Result<bool, String> {
        self.check_name(base)?;
        tributary_hub_client::is_encoder(base).map_err(|error: HubError| error.to_string())
    }

    /// Returns a job file with its model `base` pinned. A download that outlasts the wait continues.
    ///
    /// # Errors
    /// If the name is not accepted, the model is unavailable or still being downloaded, or the job is invalid.
    pub async fn pin(&self, job_file: &str, base: &str) -> Result<String, String> {
        self.check_name(base)?;
        let (job_file, name) = (job_file.to_owned(), base.to_owned());
        let pinned = async {
            let mut latest = self.latest.clone().lock_owned().await;
            let work = tokio::task::spawn_blocking(move || {
                let kept = latest.take().filter(|(latest_name, _)| *latest_name == name);
                let folder = kept.map_or_else(tempfile::tempdir, |(_, folder)| Ok(folder))?;
                let pinned = run_pin(&job_file, folder.path());
                // Repeating a failed download must not add to its files.
                *latest = pinned.is_ok().then_some((name, folder));
                pinned
            });
            work.await?
        };
        match tokio::time::timeout(MAX_WAIT, pinned).await {
            Ok(result) => result.map_err(|error: anyhow::Error| format!("{error:#}")),
            Err(_) => Err(format!(
                "a pretrained model is still being downloaded, so {base} is not ready: preview the cost again in a \
                 few minutes"
            )),
        }
    }

    fn check_name(&self, base: &str) -> Result<(), String> {
        if !self.is_allowed {
            return Err(
                "this portal downloads no pretrained models: upload a job file whose model is pinned".into(),
            );
        }
        if is_model_name(base) && !Path::new(base).exists() {
            return Ok(());
        }
        Err(format!(
            "{base:?} is not a model's name on the Hugging Face hub, such as distilbert/distilgpt2. To build on a \
             folder or an earlier job, use the command line"
        ))
    }
}

/// Runs `tributary model pin`, with its downloads in `cache`.
fn run_pin(job_file: &str, cache: &Path) -> anyhow::Result<String> {
    let folder = tempfile::tempdir().context("cannot create a temporary folder")?;
    let job = folder.path().join("job.toml");
    std::fs::write(&job, job_file).context("cannot write the job file")?;
    let program = std::env::current_exe()?.with_file_name("tributary");
    let limit = std::env::var_os(MAX_DOWNLOAD_VARIABLE).unwrap_or_else(|| MAX_DOWNLOAD_MIB.into());
    let output = Command::new(program)
        .args(["model", "pin", "job.toml", "--out", "job.toml"])
        .current_dir(folder.path())
        .env("XDG_CACHE_HOME", cache)
        .env(MAX_DOWNLOAD_VARIABLE, limit)
        .env(events::VARIABLE, events::JSON)
        .stdin(Stdio::null())
        .output()
        .context(
            "the program `tributary`, which pins models, cannot be started beside the aggregator",
        )?;
    let messages = String::from_utf8_lossy(&output.stderr);
    let mut events = messages.lines().flat_map(str::parse::<serde_json::Value>);
    let failure = events.find(|event| event.get("event").is_some_and(|kind| kind == "error"));
    let problem =
        failure.as_ref().and_then(|event| event.get("text")?.as_str()).unwrap_or(&messages);
    ensure!(output.status.success(), "the model cannot be pinned: {}", problem.trim());
    Ok(std::fs::read_to_string(&job)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_names_on_the_hub_are_accepted_and_only_if_the_settings_allow_it() {
        // Tests run in the crate's folder, which has `src`.
        for base in ["src", "./base", "a/b/c"] {
            let problem = Pinner::new(true).pin("", base).await.unwrap_err();
            assert!(problem.contains("not a model's name"), "{problem}");
        }
        let problem = Pinner::new(false).is_encoder("made-up/tiny").unwrap_err();
        assert!(problem.contains("downloads no pretrained models"), "{problem}");
    }
}
