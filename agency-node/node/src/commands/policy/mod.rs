//! `tributary node policy`: print, check and extend the policy file.

mod allow;
pub(crate) mod document;
pub(crate) mod file;
pub(crate) mod models;
pub(crate) mod preset;

use clap::Subcommand;

use super::DataDirArg;

/// The policy that decides what may run here.
#[derive(Debug, Subcommand)]
pub(crate) enum Policy {
    /// Print a commented policy to start from.
    Example,
    /// Check the policy of a data directory.
    Check(DataDirArg),
    /// Add a dataset, an operation, a steward or pretrained models to the policy file. Comments and all other rules are preserved.
    Allow(allow::Allow),
    /// Add two rules of the `setup` presets to a policy file that lacks them. A trainer that runs as a separate program
    /// from the daemon must run in a sandbox. A job that does not tolerate collusion by a fifth of the agencies whose
    /// keys are pinned needs a data steward's approval of that particular job.
    Tighten(DataDirArg),
}

impl Policy {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Example => print!("{}", crate::policy::EXAMPLE),
            Self::Check(dir) => {
                let dir = dir.open()?;
                let policy = dir.policy(&dir.config()?)?;
                println!("the policy is valid");
                policy.warnings().into_iter().for_each(|remark| println!("note: {remark}"));
                policy.describe_machine_limit().inspect(|limit| println!("note: {limit}"));
                // Without a daemon, nothing else notices an edited file.
                if dir.ledger_copy()?.is_some() {
                    dir.storage_unchecked().await?.copy_decisions().await?;
                }
            }
            Self::Allow(allow) => allow.run().await?,
            Self::Tighten(dir) => {
                let dir = dir.open()?;
                let mut file = file::PolicyFile::open(&dir)?;
                file.document.tighten()?;
                if !file.save(&dir.storage().await?, "policy tighten").await? {
                    println!("the policy already has these rules");
                }
            }
        }
        Ok(())
    }
}
