//! `aggregator certificate` and `ca`: what was issued, and by which authority.

use std::time::SystemTime;

use anyhow::{Context as _, bail};
use clap::Subcommand;
use tributary_control_plane::audit::{Act, Actor};
use tributary_control_plane::data_dir::DataDir;
use tributary_control_plane::identity::authorities::{self, Authorities};
use tributary_control_plane::unix_now;
use tributary_process::println_hint;
use tributary_store::{Certificate, Store};
use tributary_value::calendar::utc;
use tributary_wire::control::{Revoke, Serial};

use crate::Dir;
use crate::members::node::revoke;
use crate::target::TargetArgs;

/// List certificates, or revoke a single one.
#[derive(Debug, Subcommand)]
pub enum CertificateCommand {
    /// List the certificates that have not expired, newest first.
    List {
        #[command(flatten)]
        dir: Dir,
        /// Include certificates that have expired.
        #[arg(long)]
        all: bool,
    },
    /// Refuse one certificate, and every one that was renewed from it; its live connections are
    /// closed. Its holder stays enrolled: certificates that were not renewed from this one stay
    /// valid.
    Revoke {
        #[command(flatten)]
        target: TargetArgs,
        /// Serial number, hexadecimal.
        serial: String,
    },
}

/// Replace the certificate authority while the service runs.
#[derive(Debug, Subcommand)]
pub enum Ca {
    /// Show the authorities, and which members do not trust or use the newest yet.
    Status {
        #[command(flatten)]
        dir: Dir,
    },
    /// Create the authority that is to replace the present one. Both are trusted until `retire`.
    Rotate {
        #[command(flatten)]
        dir: Dir,
        /// Name of the authority, shown in certificates.
        #[arg(long, default_value = "tributary")]
        name: String,
    },
    /// Trust the newest authority alone, and delete the old one's key.
    Retire {
        #[command(flatten)]
        dir: Dir,
        /// Do it even if agencies do not know the newest authority yet: they will need a new token.
        /// For an authority whose key may have leaked.
        #[arg(long)]
        force: bool,
    },
}

impl CertificateCommand {
    pub(crate) async fn run(self) -> anyhow::Result<()> {
        match self {
            Self::List { dir, all } => {
                let store = dir.open()?.store().await?;
                let now = unix_now();
                for c in store.certificates().await? {
                    if all || c.certificate.ends_at >= now {
                        println!("{}", line(&c, now));
                    }
                }
                Ok(())
            }
            Self::Revoke { target, serial: text } => {
                let list = "`aggregator certificate list` shows them";
                let serial = Serial::new(&text)
                    .with_context(|| format!("{text:?} is not a serial number; {list}"))?;
                revoke(&target, Revoke::Certificate(serial)).await
            }
        }
    }
}

fn line(c: &Certificate, now: i64) -> String {
    let state = match c.revoked_at {
        Some(_) => "revoked",
        None if c.certificate.ends_at < now => "ended",
        None => "valid",
    };
    let certificate = &c.certificate;
    let from =
        certificate.renewed_from.as_ref().map_or(String::new(), |s| format!("  renewed from {s}"));
    let issuer = certificate.issuer.get(..16).unwrap_or(&certificate.issuer);
    let until = utc(certificate.ends_at);
    format!(
        "{:<40} {state:<8} {:<24} until {until}  by {issuer}{from}",
        certificate.serial, certificate.member
    )
}

impl Ca {
    pub(crate) async fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Status { dir } => status(&dir.open()?).await,
            Self::Rotate { dir, name } => {
                let dir = dir.open()?;
                let next = authorities::rotate(&dir, &name, SystemTime::now())?;
                let event = Act::AuthorityRotated { authority: next.to_string() };
                Actor::local(&dir)?.note(&dir.store().await?, event).await?;
                println!("authority {next} issues certificates from now on; both are trusted");
                println!(
                    "keep a copy of ca-next-key.pem with your secrets: backups without keys need it from now on"
                );
                println_hint!("members take it over by themselves; see `aggregator ca status`");
                Ok(())
            }
            Self::Retire { dir, force } => {
                let dir = dir.open()?;
                let store = dir.store().await?;
                let loaded = Authorities::load(&dir)?;
                let behind = match loaded.next() {
                    Some(next) => behind(&store, &next.fingerprint().to_string()).await?,
                    None => Vec::new(),
                };
                let agencies: Vec<&str> = behind
                    .iter()
                    .filter(|(member, _)| !member.contains('/'))
                    .map(|(member, _)| member.as_str())
                    .collect();
                if !agencies.is_empty() && !force {
                    bail!(
                        "these agencies are not ready for the newest authority: {}; see \
                         `aggregator ca status`, wait for them, or use --force and give them new \
                         tokens",
                        agencies.join(", ")
                    );
                }
                let now = authorities::retire(&dir)?;
                let event = Act::AuthorityRetired { authority: now.to_string() };
                Actor::local(&dir)?.note(&store, event).await?;
                println!("authority {now} is the only one from now on");
                let out = behind.iter().filter(|(_, why)| why.locks_out());
                let out: Vec<_> = out.map(|(member, _)| member.as_str()).collect();
                if !out.is_empty() {
                    println!("these members need a new token: {}", out.join(", "));
                }
                Ok(())
            }
        }
    }
}

async fn status(dir: &DataDir) -> anyhow::Result<()> {
    let loaded = Authorities::load(dir)?;
    let end = |ca: &tributary_transport::CertificateAuthority| {
        tributary_transport::pki::certificate::utc(ca.not_after())
    };
    let serving = loaded.serving();
    println!("authority {}, until {}", serving.fingerprint(), end(serving));
    let Some(next) = loaded.next() else {
        println_hint!("no other; `aggregator ca rotate` makes one");
        return Ok(());
    };
    println!("next authority {}, until {}; it issues", next.fingerprint(), end(next));
    let behind = behind(&dir.store().await?, &next.fingerprint().to_string()).await?;
    for (member, why) in &behind {
        println!("not ready: {member}: {why}");
    }
    if behind.iter().all(|(member, _)| member.contains('/')) {
        println_hint!("every agency is ready; `aggregator ca retire` ends the rotation");
    }
    Ok(())
}

/// What a member lacks to go on once only the newest authority is trusted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Lack {
    Certificate,
    NewCertificate,
    /// It has a certificate of that authority, which came with the authority itself; it has not said so yet.
    Word,
    /// The same where certificates come from an agency's own authority, and nothing came with them.
    Authority,
}

impl Lack {
    /// Whether it cannot connect any more then.
    fn locks_out(self) -> bool {
        self != Self::Word
    }
}

impl std::fmt::Display for Lack {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Certificate => "it has no certificate that is valid",
            Self::NewCertificate => "its certificate is from the old authority",
            Self::Word | Self::Authority => {
                "it has not said yet that it trusts the newest authority"
            }
        })
    }
}

/// Members that are not known to be ready for this authority alone, and why.
async fn behind(store: &Store, next: &str) -> anyhow::Result<Vec<(String, Lack)>> {
    let (certificates, trusting) = (store.certificates().await?, store.trusting().await?);
    let now = unix_now();
    let mut members: Vec<String> = Vec::new();
    let agencies = store.agencies().await?;
    members.extend(agencies.into_iter().filter(|a| a.revoked_at.is_none()).map(|a| a.name));
    let persons = store.persons().await?;
    members.extend(persons.into_iter().filter(|p| p.revoked_at.is_none()).map(|p| p.member));
    // Whoever comes by links alone has none, and needs none.
    let has_any = |member: &str| certificates.iter().any(|c| c.certificate.member == member);
    members.retain(|member| !member.contains('/') || has_any(member));
    let check = |member: String| {
        let valid = |c: &&Certificate| {
            c.certificate.member == member && c.revoked_at.is_none() && c.certificate.ends_at >= now
        };
        let newest = certificates.iter().find(valid).map(|c| c.certificate.issuer.as_str());
        let knows = trusting
            .iter()
            .any(|t| t.member == member && t.authorities.split(' ').any(|a| a == next));
        let why = match newest {
            None => Lack::Certificate,
            Some("foreign") if !knows => Lack::Authority,
            Some(issuer) if issuer != next && issuer != "foreign" => Lack::NewCertificate,
            Some(_) if !knows => Lack::Word,
            Some(_) => return None,
        };
        Some((member, why))
    };
    Ok(members.into_iter().filter_map(check).collect())
}
