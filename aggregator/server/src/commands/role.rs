//! `aggregator role` and `connect`: people with a role, who need no account on this machine.

use std::path::PathBuf;

use clap::Subcommand;
use tributary_daemon::shell::quoted;
use tributary_transport::{Member, PersonName, Role};
use tributary_wire::control::Revoke;

use super::Dir;
use super::node::{revoke, token};
use super::target::TargetArgs;
use crate::client;
use crate::portal::links;

/// Give people a role, or take it away.
#[derive(Debug, Subcommand)]
pub enum RoleCommand {
    /// Print a one-time token, as the last line, for one person with one role: operator (enrols and
    /// revokes members, ends jobs), researcher (submits jobs, downloads models) or auditor (reads
    /// everything).
    Token {
        #[command(flatten)]
        target: TargetArgs,
        /// operator, researcher or auditor. Operators only from the aggregator's own machine.
        #[arg(long)]
        role: String,
        /// The person's name: 1 to 63 of a-z, 0-9 and -.
        #[arg(long)]
        name: String,
        /// How long the token may be used.
        #[arg(long, default_value_t = 72, value_name = "HOURS")]
        valid_hours: u32,
    },
    /// Print a link, as the last line, that signs one person in at the web pages, once and within an hour: for people
    /// without this program. Only on the aggregator's own machine.
    Link {
        #[command(flatten)]
        dir: Dir,
        /// Role and name, as in researcher/ada.
        member: String,
    },
    /// List the people with a role.
    List {
        #[command(flatten)]
        dir: Dir,
    },
    /// Refuse a person from now on, with every certificate and unused token; live connections are closed. Jobs and
    /// studies of that person end, also at the agencies. Whoever gets the name later has no part in them.
    Revoke {
        #[command(flatten)]
        target: TargetArgs,
        /// Role and name, as in researcher/ada.
        member: String,
        /// Let the jobs go on that wait or run. They spend the agencies' budgets.
        #[arg(long)]
        keep_jobs: bool,
    },
}

/// Turn a one-time token into a role's certificate, on your own machine. The key never leaves it.
#[derive(Debug, clap::Args)]
pub struct Connect {
    /// The aggregator, https://HOST:PORT. Several addresses of it have commas between them.
    #[arg(long, value_name = "URL")]
    aggregator: String,
    /// File with the one-time token from the central team; `-` reads standard input.
    #[arg(long, value_name = "FILE")]
    token_file: PathBuf,
    /// The folder to create; later commands take it with --identity.
    #[arg(long, value_name = "DIR")]
    identity: PathBuf,
}

impl RoleCommand {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Token { target, role, name, valid_hours } => {
                let role: Role = role.parse()?;
                let member = Member::Person(role, PersonName::new(name)?);
                token(&target, member, valid_hours).await
            }
            Self::Link { dir, member } => {
                let member = person(&member)?;
                let dir = dir.open()?;
                let link = super::portal::link(&dir, &member, links::HANDED_OVER).await?;
                eprintln!("signs {member} in, once and within an hour; hand it over safely:");
                println!("{}", *link);
                Ok(())
            }
            Self::List { dir } => {
                let store = dir.open()?.store().await?;
                for person in store.persons().await? {
                    let state = if person.revoked_at.is_some() { "revoked" } else { "enrolled" };
                    println!("{:<32} {state}", person.member);
                }
                Ok(())
            }
            Self::Revoke { target, member, keep_jobs } => {
                revoke(&target, Revoke::Member { member: person(&member)?, keep_jobs }).await
            }
        }
    }
}

/// A role and a name, as they are written.
fn person(text: &str) -> anyhow::Result<Member> {
    let member: Member = text.parse()?;
    if member.agency().is_some() {
        anyhow::bail!(
            "{member} is not a role and name, as in researcher/ada; for an agency: `aggregator node revoke` and `enrol \
             token`"
        );
    }
    Ok(member)
}

impl Connect {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        tributary_transport::install_provider();
        let token = client::read_token(&self.token_file)?;
        client::connect(&self.identity, self.aggregator, &token).await?;
        println!("next: aggregator job list --identity {}", quoted(&self.identity));
        Ok(())
    }
}
