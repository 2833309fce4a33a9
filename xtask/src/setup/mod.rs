//! `cargo xtask setup`: checks the prerequisites, then fetches libtorch and the data.
//!
//! Both come through pip, so that an agency's internal package mirror serves them and no other download site is needed.
//! Running the command again skips the steps that are complete.

pub mod apt;
mod assemble;
pub mod environment;
pub mod libtorch;
mod prerequisites;
pub mod pytorch;

use anyhow::Result;
use clap::Args;

use crate::Trainer;
use crate::support::interrupt;
use crate::support::repo::Repo;
use crate::support::ui;

/// Options of `cargo xtask setup`.
#[derive(Debug, Args)]
pub struct SetupArgs {
    /// The trainer to set up. With `reference`, libtorch is not fetched.
    #[arg(long, value_enum, default_value_t = Trainer::Auto)]
    trainer: Trainer,
    /// Fetch only the flights data.
    #[arg(long, conflicts_with = "libtorch_only")]
    data_only: bool,
    /// Fetch only libtorch.
    #[arg(long)]
    libtorch_only: bool,
}

impl SetupArgs {
    /// Returns the plan that these options select.
    pub fn plan(&self) -> Plan {
        Plan {
            libtorch: self.trainer != Trainer::Reference && !self.data_only,
            data: !self.libtorch_only,
        }
    }
}

/// The components that the set-up fetches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Plan {
    /// libtorch, for the program that trains language models and image networks.
    pub libtorch: bool,
    /// The flights data.
    pub data: bool,
}

/// Runs the set-up. Prerequisites are checked before anything is fetched.
pub fn run(repo: &Repo, plan: &Plan) -> Result<()> {
    ui::heading("Set-up");
    let libtorch = if plan.libtorch { Some(libtorch::find(repo)?) } else { None };
    let fetches_libtorch = matches!(libtorch, Some(libtorch::Installation::Missing));
    let fetches_data =
        plan.data && tributary_flights::needs_download(repo.cache(), &repo.flights());
    prerequisites::check(fetches_libtorch || fetches_data)?;
    if let Some(found) = libtorch {
        libtorch::ensure(repo, found)?;
    }
    if plan.data {
        tributary_flights::prepare(repo.cache(), &repo.flights(), interrupt::check)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_select_the_components_to_fetch() {
        let args = |trainer, data_only, libtorch_only| {
            SetupArgs { trainer, data_only, libtorch_only }.plan()
        };
        let plan = |libtorch, data| Plan { libtorch, data };
        assert_eq!(args(Trainer::Auto, false, false), plan(true, true));
        assert_eq!(args(Trainer::Auto, true, false), plan(false, true));
        assert_eq!(args(Trainer::Auto, false, true), plan(true, false));
        assert_eq!(args(Trainer::Reference, false, false), plan(false, true));
    }
}
