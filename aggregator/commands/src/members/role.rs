//! The `tributary aggregator role` and `tributary connect` commands, for users who have a role but need no operating
//! system account on the aggregator's machine.

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::Subcommand;
use serde_json::json;
use tributary_arguments::Output;
use tributary_control_plane::audit::{Actor, AuditEvent};
use tributary_control_plane::data_dir::DataDir;
use tributary_control_plane::identity::links;
use tributary_control_plane::identity::requesters::{self, Description};
use tributary_control_plane::membership;
use tributary_control_plane::unix_now;
use tributary_messages::say;
use tributary_process::shell::quoted;
use tributary_process::streams;
use tributary_store::access::accounts::Account;
use tributary_transport::roster::RosterFingerprint;
use tributary_transport::{Invitation, Member, PersonName, Role};
use tributary_value::calendar::format_utc_date;
use tributary_wire::control::Revoke;

use super::node::{print_new_token, revoke};
use crate::DataDirArg;
use crate::client;
use crate::output;
use crate::target::TargetArgs;

/// Grant or revoke user roles.
#[derive(Debug, Subcommand)]
pub enum RoleCommand {
    /// Print a one-time enrolment token for one person with one role: operator (enrols and revokes members, ends jobs),
    /// researcher (submits jobs, downloads models) or auditor (reads everything). The token is the last line of the
    /// output.
    Token {
        #[command(flatten)]
        target: TargetArgs,
        /// The role: operator, researcher or auditor. Operator tokens can be issued only on the aggregator's own
        /// machine.
        #[arg(long)]
        role: String,
        /// The person's name: 1 to 63 characters from a-z, 0-9 and -.
        #[arg(long)]
        name: String,
        /// Number of hours until the token expires.
        #[arg(long, default_value_t = 72, value_name = "HOURS")]
        valid_hours: u32,
    },
    /// Print a single-use portal sign-in link, valid for an hour, as the last line of the output. The link is meant for
    /// users who have not installed this program. Runs only on the aggregator's own machine.
    Link {
        #[command(flatten)]
        dir: DataDirArg,
        /// Role and name, as in researcher/ada.
        member: String,
    },
    /// List the users and the state of each role: enrolled, revoked or ended. A role has ended if the organisation's
    /// sign-in provider no longer grants it.
    List {
        #[command(flatten)]
        dir: DataDirArg,
        #[command(flatten)]
        output: Output,
    },
    /// Enter a person's full name, organisation and email address, which data stewards see with each request. Omit an
    /// option to keep the stored value, or pass an empty string to delete that value. Runs only on the aggregator's own
    /// machine.
    #[command(group = clap::ArgGroup::new("fields").required(true).multiple(true))]
    Describe {
        #[command(flatten)]
        dir: DataDirArg,
        /// Role and name, as in researcher/ada; or `local` for requests made on the aggregator's machine, such as a
        /// project's request that agencies join it.
        member: String,
        /// The person's full name.
        #[arg(long, value_name = "TEXT", group = "fields")]
        full_name: Option<String>,
        /// The person's organisation.
        #[arg(long, alias = "organization", value_name = "TEXT", group = "fields")]
        organisation: Option<String>,
        /// The email address at which data stewards can reach the user.
        #[arg(long, value_name = "ADDRESS", group = "fields")]
        email: Option<String>,
    },
    /// Revoke a user, including all their certificates and unused tokens, and close their connections. The user's
    /// started training jobs are paused, as by `tributary job hold`. Their other jobs and their studies end, also at
    /// the agencies. A later user with the same name does not inherit them.
    Revoke {
        #[command(flatten)]
        target: TargetArgs,
        /// Role and name, as in researcher/ada.
        member: String,
        /// Keep the user's waiting and running jobs. They continue to spend the agencies' privacy budgets.
        #[arg(long)]
        keep_jobs: bool,
    },
    /// Allow a revoked user to use the organisation's sign-in again. The user does not regain the studies and jobs from
    /// before the revocation. Runs only on the aggregator's own machine.
    Admit {
        #[command(flatten)]
        dir: DataDirArg,
        /// Role and name, as in researcher/ada-3f9c2a71.
        member: String,
    },
}

/// Get a client certificate on your own machine, through your organisation's sign-in or with a one-time token. The
/// private key never leaves the machine.
#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("way").args(["portal", "token_file", "invitation"]))]
pub struct Connect {
    /// The portal's address, https://HOST. The command shows a code that you enter there after signing in. The
    /// certificate is valid for the aggregator's `sign_in.certificate_hours` (12 by default); run the command again
    /// when it expires.
    #[arg(long, value_name = "URL", required_unless_present_any = ["token_file", "invitation", "roster"])]
    portal: Option<String>,
    /// PEM file of certificate authorities to trust for the portal, in addition to the system's.
    #[arg(long, value_name = "FILE", conflicts_with = "token_file")]
    ca_file: Option<PathBuf>,
    /// The aggregator's address, https://HOST:PORT, or several separated by commas. With --portal, the default is the
    /// address that the portal reports.
    #[arg(long, value_name = "URL")]
    aggregator: Option<String>,
    /// File with the one-time token from the central team; `-` reads standard input.
    #[arg(long, value_name = "FILE", requires = "aggregator")]
    token_file: Option<PathBuf>,
    /// The invitation file from the central team, which contains the aggregator's address and a one-time token; `-`
    /// reads standard input.
    #[arg(long, value_name = "FILE", conflicts_with = "ca_file")]
    invitation: Option<PathBuf>,
    /// The fingerprint of the roster (the list of agencies and their public keys). Get it from an agency, where
    /// `tributary node peers roster` prints it. Dataset cards and answers are then accepted only with the keys on that
    /// roster. Give it with --identity alone to pin a newer roster.
    #[arg(long, value_name = "FINGERPRINT")]
    roster: Option<RosterFingerprint>,
    /// The folder to create for the client certificate and private key. Pass it to later commands with --identity.
    #[arg(long, env = "TRIBUTARY_IDENTITY", value_name = "DIR")]
    identity: PathBuf,
}

impl RoleCommand {
    pub(crate) async fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Token { target, role, name, valid_hours } => {
                let role: Role = role.parse()?;
                let member = Member::Person(role, PersonName::new(name)?);
                print_new_token(&target, member, valid_hours).await
            }
            Self::Link { dir, member } => {
                let member = parse_person(&member)?;
                let dir = dir.open()?;
                let link =
                    super::portal::create_link(&dir, &member, links::HANDOVER_VALIDITY).await?;
                say!("one-time sign-in link for {member}, valid for an hour; deliver it securely:");
                println!("{}", *link);
                Ok(())
            }
            Self::List { dir, output } => list(&dir.open()?, output).await,
            Self::Describe { dir, member, full_name, organisation, email } => {
                let dir = dir.open()?;
                let (store, actor) = (dir.store().await?, Actor::local(&dir)?);
                let change = Description { full_name, organisation, email };
                let updated = requesters::describe(&store, &member, change, &actor).await?;
                println!(
                    "data stewards see {member} with the full name {:?}, the organisation {:?} and the email address {:?}",
                    updated.full_name, updated.organisation, updated.email
                );
                Ok(())
            }
            Self::Admit { dir, member } => {
                let (member, dir) = (parse_person(&member)?.to_string(), dir.open()?);
                let (store, actor) = (dir.store().await?, Actor::local(&dir)?);
                anyhow::ensure!(
                    store.readmit_account(&member, unix_now()).await?,
                    "{member} is not a revoked single sign-on user; see `tributary aggregator role list`. Other \
                     users need a new token or link"
                );
                actor.log_event(&store, AuditEvent::Admitted { member: member.clone() }).await?;
                println!("{member} may sign in again, with the roles that their groups grant");
                Ok(())
            }
            Self::Revoke { target, member, keep_jobs } => {
                revoke(&target, Revoke::Member { member: parse_person(&member)?, keep_jobs }).await
            }
        }
    }
}

async fn list(dir: &DataDir, output: Output) -> anyhow::Result<()> {
    let store = dir.store().await?;
    let settings = dir.config()?.sign_in;
    let accounts = store.accounts().await?;
    let accounts: BTreeMap<&str, _> =
        accounts.iter().map(|account| (account.name.as_str(), account)).collect();
    let mut objects = Vec::new();
    for person in store.persons().await? {
        let (role, name) = person.member.split_once('/').unwrap_or_default();
        let account = accounts.get(name);
        let mut state = if person.revoked_at.is_some() { "revoked" } else { "enrolled" };
        if let Some(account) = account.filter(|_| person.revoked_at.is_none()) {
            let granted = membership::current_roles(&store, settings.as_ref(), account).await?;
            if !granted.iter().any(|granted| granted.as_str() == role) {
                state = "ended";
            }
        }
        if output.is_json() {
            let account = account.map(|Account { display_name, subject, issuer, signed_in_at, .. }| {
                let day = format_utc_date(*signed_in_at);
                json!({"name": display_name, "subject": subject, "issuer": issuer, "last_seen": day})
            });
            objects.push(json!({"role": role, "name": name, "state": state, "account": account}));
        } else {
            let details =
                account.map(|Account { display_name, subject, issuer, signed_in_at, .. }| {
                    let day = format_utc_date(*signed_in_at);
                    format!("  {display_name:?}, subject {subject} of {issuer}, last seen {day}")
                });
            println!("{:<32} {state}{}", person.member, details.unwrap_or_default());
        }
    }
    if output.is_json() { output::print_json(&objects) } else { Ok(()) }
}

/// Parses a user given as `ROLE/NAME`.
fn parse_person(text: &str) -> anyhow::Result<Member> {
    let member: Member = text.parse()?;
    if member.agency().is_some() {
        anyhow::bail!(
            "{member} is not a role and name, as in researcher/ada; for an agency, use `tributary aggregator node revoke` and \
             `enrol token`"
        );
    }
    Ok(member)
}

impl Connect {
    pub(crate) async fn run(self) -> anyhow::Result<()> {
        tributary_transport::install_provider();
        match (self.portal, self.token_file.or(self.invitation), self.aggregator) {
            (Some(portal), _, aggregator) => {
                let authorities = self.ca_file.as_deref();
                client::connect_by_portal(&self.identity, &portal, authorities, aggregator).await?;
            }
            (None, Some(file), Some(aggregator)) => {
                client::connect(&self.identity, aggregator, &streams::read_input(&file, "token")?)
                    .await?;
            }
            (None, Some(file), None) => {
                let text = streams::read_input(&file, "token")?;
                client::connect(&self.identity, Invitation::parse(&text)?.aggregator, &text)
                    .await?;
            }
            (None, None, None) if self.roster.is_some() => {}
            _ => anyhow::bail!(
                "give --invitation FILE, --portal URL, or --aggregator URL and --token-file FILE"
            ),
        }
        if let Some(confirmed) = self.roster {
            client::pin_roster(&self.identity, confirmed).await?;
        }
        println!("next: tributary job list --identity {}", quoted(&self.identity));
        Ok(())
    }
}
