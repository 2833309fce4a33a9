//! The `tributary aggregator enrol` and `tributary aggregator node` commands, which enrol, list and revoke agencies.

use clap::Subcommand;
use serde_json::{Value, json};
use tributary_arguments::Output;
use tributary_control_plane::identity::admission;
use tributary_control_plane::identity::agencies::agency_line;
use tributary_messages::{note, say};
use tributary_secagg::VerifyingKey;
use tributary_transport::Member;
use tributary_value::calendar::format_utc;
use tributary_wire::AgencyName;
use tributary_wire::control::{AgencyReport, IssuedToken, RevocationReply, Revoke};

use crate::output;
use crate::target::TargetArgs;

/// Enrol agencies.
#[derive(Debug, Subcommand)]
pub enum Enrol {
    /// Print a one-time token that enrols one agency. The token is the last line of the output.
    Token {
        /// The agency's name: 1 to 63 lower-case letters (a-z), digits or hyphens.
        #[arg(long)]
        agency: String,
        /// Number of hours for which the token is valid (at least 1).
        #[arg(long, default_value_t = 72, value_name = "HOURS")]
        valid_hours: u32,
    },
}

/// List the enrolled agencies, or revoke one.
#[derive(Debug, Subcommand)]
pub enum Node {
    /// List each agency with its signing key's fingerprint, and its newest certificate's serial number and expiry.
    List(Output),
    /// Revoke an agency with all its certificates and unused tokens, and close its connections. A new token lets it
    /// enrol again.
    Revoke {
        /// The agency's name.
        agency: String,
    },
}

impl Enrol {
    pub(crate) async fn run(self, target: &TargetArgs) -> anyhow::Result<()> {
        let Self::Token { agency, valid_hours } = self;
        let member = Member::Agency(AgencyName::new(agency)?);
        print_new_token(target, member, valid_hours).await
    }
}

/// Issues an enrolment token and prints it as the last line.
pub(crate) async fn print_new_token(
    target: &TargetArgs,
    member: Member,
    valid_hours: u32,
) -> anyhow::Result<()> {
    let name = member.to_string();
    admission::check_token_validity(valid_hours)?;
    let IssuedToken { token, notes } =
        target.open().await?.issue_token(member, valid_hours).await?;
    notes.iter().for_each(|note| note!("name_reused", "{note}").emit());
    say!("one-time token for {name}, valid for {valid_hours} hours; deliver it securely:");
    println!("{}", *token);
    Ok(())
}

impl Node {
    pub(crate) async fn run(self, target: &TargetArgs) -> anyhow::Result<()> {
        match self {
            Self::List(output) => {
                let agencies = target.open().await?.agencies().await?;
                if output.is_json() {
                    return output::print_json(
                        &agencies.iter().map(agency_json).collect::<Vec<_>>(),
                    );
                }
                agencies.iter().for_each(|agency| println!("{}", agency_line(agency)));
                Ok(())
            }
            Self::Revoke { agency } => {
                let agency: AgencyName = agency.parse()?;
                let member = agency.into();
                revoke(target, Revoke::Member { member, keep_jobs: true }).await
            }
        }
    }
}

fn agency_json(report: &AgencyReport) -> Value {
    let certificate = report.certificate.as_ref();
    json!({
        "name": report.agency.as_str(),
        "revoked": report.revoked,
        "fingerprint": VerifyingKey(report.signing_key).fingerprint().to_string(),
        "certificate": certificate.map(|(serial, ends)| json!({"serial": serial.to_string(), "expires": format_utc(*ends)})),
    })
}

/// Revokes a member or a certificate, and prints the result.
pub(crate) async fn revoke(target: &TargetArgs, revocation: Revoke) -> anyhow::Result<()> {
    let name = match &revocation {
        Revoke::Member { member, .. } => member.to_string(),
        Revoke::Certificate(serial) => format!("certificate {serial}"),
    };
    let RevocationReply { certificates, notes } = target.open().await?.revoke(revocation).await?;
    println!("{name} is revoked; number of certificates revoked: {certificates}");
    notes.iter().for_each(|note| println!("{note}"));
    Ok(())
}
