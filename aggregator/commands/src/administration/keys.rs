//! The `tributary aggregator keys` command, which exports the secret keys for the other processes of a cluster.

use std::io::{IsTerminal as _, Write as _};
use std::path::PathBuf;

use anyhow::{Context, ensure};
use clap::Subcommand;
use tributary_control_plane::audit::{Actor, AuditEvent};
use tributary_control_plane::identity::key_bundle::KeyBundle;

use crate::DataDirArg;

/// Export the aggregator's keys for the other processes of a cluster.
#[derive(Debug, Subcommand)]
pub enum KeysCommand {
    /// Write all secret keys as one JSON document, which `init --keys` reads. Anyone who has the document can act as
    /// the aggregator.
    Export {
        #[command(flatten)]
        dir: DataDirArg,
        /// The file to create, readable only by its owner. Default: standard output, which must not be a terminal.
        #[arg(long, value_name = "FILE")]
        out: Option<PathBuf>,
    },
}

impl KeysCommand {
    pub(crate) async fn run(self) -> anyhow::Result<()> {
        let Self::Export { dir, out } = self;
        ensure!(
            out.is_some() || !std::io::stdout().is_terminal(),
            "secret keys are not printed on a terminal: name a file with --out, or use a pipe"
        );
        let dir = dir.open()?;
        let document = KeyBundle::from_dir(&dir)?.to_json()?;
        // Log the export first, so that none can be missing from the audit log.
        Actor::local(&dir)?.log_event(&dir.store().await?, AuditEvent::KeysExported).await?;
        let Some(out) = out else { return Ok(std::io::stdout().write_all(document.as_bytes())?) };
        let file = tributary_files::create_new(&out, tributary_files::PRIVATE);
        let written = file.and_then(|mut file| file.write_all(document.as_bytes()));
        written.with_context(|| format!("creating {}", out.display()))
    }
}
