//! The `tributary node model trust` command, which admits a release whose agencies this node cannot know any more.

use anyhow::ensure;

use super::held;
use crate::commands::DataDirArg;
use crate::commands::support::context;

#[allow(missing_docs, reason = "clap would show a doc comment as the command's description")]
#[derive(Debug, clap::Args)]
pub struct Trust {
    #[command(flatten)]
    dir: DataDirArg,
    /// The model, as NAME@VERSION.
    model: String,
    /// The SHA-256 of the release's model.safetensors. Get it from an agency that holds the release, and never from the
    /// central team.
    #[arg(value_parser = parse_sha256)]
    sha256: String,
}

impl Trust {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let dir = self.dir.open()?;
        let storage = dir.storage_unchecked().await?;
        let held = held::find(&dir, &storage, &self.model).await?;
        ensure!(!held.has_release(), "this agency holds the release of {} already", self.model);
        // The daemon looks for the note when the audit log grows, so the note comes first.
        dir.releases().trust_model(&held.hash, &self.sha256)?;
        let outcome = format!("the model {} of job {}", self.sha256, held.hash);
        context::audit_command(&storage, "model trust", &outcome).await?;
        println!(
            "the daemon collects {} if its model has this SHA-256; no key was pinned",
            self.model
        );
        Ok(())
    }
}

fn parse_sha256(text: &str) -> Result<String, &'static str> {
    let hash = hex::decode(text).ok().filter(|hash| hash.len() == 32);
    hash.map(hex::encode).ok_or("give all 64 hex digits that `sha256sum` prints")
}
