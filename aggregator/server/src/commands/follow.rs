//! `aggregator follow`: who is told what the aggregator's own record says.

use clap::Subcommand;
use tributary_daemon::follow;

use super::Dir;
use crate::notices;

/// Who is told what happens here: the targets of `[[follow]]` in aggregator.toml.
#[derive(Debug, Subcommand)]
pub enum Follow {
    /// List the targets, what each gets, and how much it has yet to be told.
    List(Dir),
    /// Send a test notice to each target, and say which of them did not take it.
    Test {
        #[command(flatten)]
        dir: Dir,
        /// Only to this one, as `follow list` names it.
        #[arg(value_name = "TARGET")]
        name: Option<String>,
    },
}

impl Follow {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let (Self::List(dir) | Self::Test { dir, .. }) = &self;
        let dir = dir.open()?;
        let config = dir.config()?;
        let targets = notices::targets(&dir, &config)?;
        match &self {
            Self::List(_) => follow::list(&notices::Record(dir.store().await?), &targets).await,
            Self::Test { name, .. } => {
                follow::test(&targets, name.as_deref(), &notices::sender(&config)).await
            }
        }
    }
}
