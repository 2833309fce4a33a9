//! The `tributary node desk` command, which serves the data steward's web interface.

use std::path::PathBuf;

use anyhow::Context;
use tributary_messages::{note, say};
use tributary_process::browser;

use super::DeskServer;
use crate::approval::steward_key::KeyFile;
use crate::commands::DataDirArg;
use crate::data_dir::DataDir;
use crate::stop;

/// Open the desk, the data steward's web interface for requests, dataset cards, budgets and the audit log.
///
/// Runs beside the daemon until Ctrl-C. Without --service, the desk accepts connections only from this machine, and
/// access requires the one-time link that this command prints. To connect from another machine, forward the port using
/// `ssh -L PORT:127.0.0.1:PORT`, with the same port on both sides.
#[derive(Debug, clap::Args)]
pub struct Desk {
    #[command(flatten)]
    dir: DataDirArg,
    /// The steward's key file for signing approvals. Its passphrase is requested for each approval. Without a key,
    /// requests can only be read and denied.
    #[arg(long, value_name = "FILE")]
    key: Option<PathBuf>,
    /// The port [default: a free one].
    #[arg(long, value_parser = clap::value_parser!(u16).range(1024..))]
    port: Option<u16>,
    /// Print the link without opening a browser.
    #[arg(long)]
    no_open: bool,
    /// Serve the desk to the agency's stewards as configured in `[desk]` of node.toml, with single sign-on and with
    /// approvals that are signed by passkey.
    #[arg(long, conflicts_with_all = ["key", "port", "no_open"])]
    service: bool,
}

impl Desk {
    pub(crate) async fn run(self) -> anyhow::Result<()> {
        let dir = self.dir.open()?;
        if self.service {
            return serve(dir).await;
        }
        if let Some(path) = &self.key {
            KeyFile::inspect(path)?;
        }
        let (desk, link) =
            DeskServer::bind_local(dir, self.key, self.port.unwrap_or_default()).await?;
        tokio::spawn(desk.serve());
        say!("this single-use link opens the desk; Ctrl-C closes the desk:");
        println!("{}", *link);
        // `page` holds the private redirect file through which the browser opens the link. Keep it until the desk
        // closes.
        let page = (!self.no_open).then(|| browser::open_link(&link));
        if let Some(Err(problem)) = &page {
            note!("browser_not_opened", "{problem}: open the link yourself").emit();
        }
        tokio::signal::ctrl_c().await.context("waiting for Ctrl-C")
    }
}

/// Runs the service until SIGTERM or Ctrl-C.
async fn serve(dir: DataDir) -> anyhow::Result<()> {
    tributary_transport::install_provider();
    let config = dir.config()?;
    let settings = config.desk.with_context(|| {
        format!(
            "{} has no section [desk]: add listen, address, stewards and [desk.sign_in], as in the sample node.toml",
            dir.config_file().display()
        )
    })?;
    tributary_daemon::logs::init(config.log_json);
    tributary_daemon::fips::check_requirement(config.require_fips)?;
    let mut stopping = stop::on_signals(std::time::Duration::ZERO)?;
    let desk = DeskServer::bind_service(dir, &settings).await?;
    tracing::info!(listen = %settings.listen, address = %settings.address, "the desk is listening");
    tokio::spawn(desk.serve());
    stop::stop_requested(&mut stopping).await;
    Ok(())
}
