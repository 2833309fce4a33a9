//! `aggregator store`: move the state to another database or object store.

use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use clap::Subcommand;
use tributary_daemon::shell::quoted;

use super::Dir;
use crate::config::Config;
use crate::data_dir::DataDir;
use crate::running;

/// Move the state between the file and PostgreSQL.
#[derive(Debug, Subcommand)]
pub enum StoreCommand {
    /// Copy the whole state to where other settings keep it, and compare everything. The service must not run.
    ///
    /// The place has to be empty: a new PostgreSQL database, or aggregator.db of the data directory where the settings
    /// name none. Models and sums go into their object store, if they have one. Nothing is changed at the source, and a
    /// copy that is interrupted leaves no state.
    Copy {
        #[command(flatten)]
        dir: Dir,
        /// A copy of aggregator.toml with the new `[store]`. Its paths are relative to the data directory.
        #[arg(long, value_name = "FILE")]
        to: PathBuf,
    },
}

impl StoreCommand {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let Self::Copy { dir, to } = self;
        copy(&dir.open()?, &to).await
    }
}

async fn copy(dir: &DataDir, to: &Path) -> anyhow::Result<()> {
    let settings = Config::parse(&tributary_files::read_text(to)?).map_err(anyhow::Error::msg);
    let settings = settings.with_context(|| format!("settings {}", to.display()))?.store;
    ensure!(
        running::service(dir)?.is_none(),
        "the state is in service: stop `aggregator serve` first. Nothing was changed"
    );
    let source = dir.store().await?;
    let copied = dir.copy_state(&source, &settings).await;
    source.close().await;
    let copied = copied?;
    println!("copied to {}", copied.database);
    println!("  {} rows of {} tables", copied.rows, copied.tables);
    let place = copied.objects.map(|place| format!(", in {place}")).unwrap_or_default();
    println!("  {} models and sums, {} bytes{place}", copied.values, copied.bytes);
    println!("  all read back and compared, and the heads of {} records", copied.records);
    println!("next: aggregator init --data-dir {} --settings {}", quoted(dir.path()), quoted(to));
    let old: Vec<_> = [source.name()].into_iter().chain(source.objects_place()).collect();
    println!("then never serve the old state again, and put it away: {}", old.join(" and "));
    Ok(())
}
