//! `aggregator.toml`. Unknown fields are refused.

mod cluster;
pub mod lifetime;
mod notices;
mod objects;
mod portal;
mod shared;
mod sign_in;
mod store;

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::num::{NonZeroU64, NonZeroUsize};
use std::path::{Path, PathBuf};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tributary_coordinator::{Capacity, Timeouts};
use tributary_daemon::follow::{FollowConfig, Mailer, MailerConfig, Sender, Target};
use tributary_daemon::settings::{self, ConfigError};
use tributary_transport::{AgencyName, ForeignName};

use crate::config::lifetime::Lifetime;

pub use cluster::ClusterConfig;
pub use notices::{NOTICE_KINDS, NoticesConfig};
pub use portal::PortalConfig;
pub use shared::SharedSettings;
pub use sign_in::{SignInConfig, SignOutMethod};
pub use store::{ObjectEncryption, StoreConfig};

/// File name inside the data directory.
pub const FILE: &str = "aggregator.toml";

/// `aggregator.toml`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Config {
    /// The one address that nodes connect to.
    pub listen: SocketAddr,
    /// DNS names and addresses under which nodes reach it; they are in its certificate.
    pub hosts: Vec<String>,
    /// Log lines as JSON.
    #[serde(default)]
    pub log_json: bool,
    /// Whether the daemon refuses to start unless its cryptography is a module in FIPS mode.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub require_fips: bool,
    /// Address of the listener for metrics and health; there is none if it is left out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub metrics: Option<SocketAddr>,
    /// How long a certificate is valid: of members, who renew theirs after two thirds of it, and of
    /// this service. From `"10s"` to `"825d"`, for certificates that are issued after the restart. A node may be off for a
    /// third of it.
    #[serde(default = "default_lifetime")]
    pub certificate_lifetime: Lifetime,
    /// Where the state is kept; in `aggregator.db` if it is left out.
    #[serde(default, skip_serializing_if = "StoreConfig::is_default")]
    pub store: StoreConfig,
    /// For one of several processes on one PostgreSQL; it is the only one if this is left out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<ClusterConfig>,
    /// How much of the machine jobs may use.
    #[serde(default)]
    pub capacity: CapacityConfig,
    /// How long each wait may take.
    #[serde(default)]
    pub timeouts: TimeoutConfig,
    /// How long something has to last before it is news.
    #[serde(default, skip_serializing_if = "NoticesConfig::is_default")]
    pub notices: NoticesConfig,
    /// Who is told what happens here, or gets a copy of the aggregator's own record.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub follow: Vec<FollowConfig>,
    /// The mail server by which people hear of their own studies and jobs; without it they only have their list.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mail: Option<MailerConfig>,
    /// Agencies whose certificates come from an authority of their own.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub pki: Vec<PkiConfig>,
    /// Web pages for people with a role; there are none if it is left out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub portal: Option<PortalConfig>,
    /// Sign-in by the organisation's OpenID Connect provider; left out, people come in by tokens and links alone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sign_in: Option<SignInConfig>,
}

/// An agency with an authority of its own. Paths are relative to the data directory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PkiConfig {
    /// The one agency that it speaks for.
    pub agency: String,
    /// Certificate of the authority, PEM.
    pub authority: PathBuf,
    /// The name that the node's certificate must carry: `URI:...` or `DNS:...`.
    pub name: String,
    /// The authority's revocation list, PEM; read again when the file changes. With a list that has
    /// expired the agency is refused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub crl: Option<PathBuf>,
}

/// How much of the machine jobs may use.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct CapacityConfig {
    /// Jobs that train at a time; 16 if it is left out. Questions do not count.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub jobs: Option<NonZeroUsize>,
    /// Memory for all jobs that train, MiB; three quarters of what the machine or the container has if it is left out. A
    /// job waits until its estimate fits beside the others; alone it always begins.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory_mib: Option<NonZeroU64>,
    /// Threads that unmask and hash; as many as there are cores if it is left out.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub threads: Option<NonZeroUsize>,
    /// Nodes that upload at a time; 4 if it is left out. Each unfinished upload is kept in a scratch file;
    /// one that stalls for a quarter of `step_seconds` lets another begin, so on bad links plan disk for three times as many.
    /// Short vectors go at once, up to 4 MiB in all.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub uploads: Option<NonZeroUsize>,
}

impl CapacityConfig {
    /// As the coordinator takes it.
    pub fn capacity(&self) -> Capacity {
        let cores = || std::thread::available_parallelism().unwrap_or(NonZeroUsize::MIN);
        Capacity {
            threads: self.threads.unwrap_or_else(cores),
            uploads: self.uploads.unwrap_or(Capacity::default().uploads),
            ..Capacity::default()
        }
    }
}

/// Waits, in seconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct TimeoutConfig {
    /// For all agencies of a roster to accept a job.
    pub gather_seconds: u32,
    /// For one step of the protocol without training.
    pub step_seconds: u32,
    /// For a step in which nodes train, upload or fetch the sum. Each further chunk of an upload renews it, up to twenty times
    /// for every `uploads` agencies, and so does a node that is still training, up to twenty times. Once a quorum has confirmed the new state, the others get as long again, at least
    /// `step_seconds`.
    pub train_seconds: u32,
    /// For enough agencies to come back.
    pub rejoin_seconds: u32,
    /// For the running attempt to come to its end when the service is asked to stop; 0 to stop at
    /// once. Keep it below `TimeoutStopSec` of the service unit.
    pub drain_seconds: u32,
}

impl Default for TimeoutConfig {
    fn default() -> Self {
        Self {
            gather_seconds: 600,
            step_seconds: 30,
            train_seconds: 900,
            rejoin_seconds: 3600,
            drain_seconds: 15,
        }
    }
}

fn default_lifetime() -> Lifetime {
    Lifetime::DEFAULT
}

impl Config {
    /// Reads and checks `aggregator.toml` in the data directory.
    ///
    /// # Errors
    /// If it is missing, has unknown fields or impossible values.
    pub fn load(data_dir: &Path) -> Result<Self, ConfigError> {
        settings::load(data_dir.join(FILE), "aggregator init", Self::parse)
    }

    /// Parses and checks the text.
    ///
    /// # Errors
    /// What is wrong, in words.
    pub fn parse(text: &str) -> Result<Self, String> {
        let config: Self = tributary_settings::parse(text).map_err(|e| e.to_string())?;
        if config.hosts.is_empty() {
            return Err("hosts: at least one name or address under which nodes connect".into());
        }
        config.store.check()?;
        let mut agencies = BTreeSet::new();
        for pki in &config.pki {
            pki.agency.parse::<AgencyName>().map_err(|e| format!("[[pki]] agency: {e}"))?;
            pki.name.parse::<ForeignName>().map_err(|e| format!("[[pki]] name: {e}"))?;
            if !agencies.insert(&pki.agency) {
                return Err(format!("[[pki]]: {} is listed twice", pki.agency));
            }
        }
        if config.metrics == Some(config.listen) {
            return Err("metrics: another address than listen; agencies must not reach it".into());
        }
        if let Some(portal) = &config.portal {
            portal.check(&config)?;
        }
        if let Some(sign_in) = &config.sign_in {
            sign_in.check(config.portal.is_some())?;
        }
        if let Some(cluster) = &config.cluster {
            cluster.check(config.store.database.is_some())?;
        }
        Target::all(&config.follow, &NOTICE_KINDS, Path::new(""))?;
        if let Some(mail) = &config.mail {
            let sender = Sender { program: "", name: String::new() };
            Mailer::new(mail, Path::new(""), sender)
                .map_err(|problem| format!("mail: {problem}"))?;
        }
        let t = config.timeouts;
        let all = [t.gather_seconds, t.step_seconds, t.train_seconds, t.rejoin_seconds];
        if all.contains(&0) {
            return Err("timeouts: each at least 1 second".into());
        }
        Ok(config)
    }

    /// Where nodes, and people with a certificate, reach the service.
    pub fn address(&self) -> String {
        https(&self.hosts, self.listen.port())
    }
}

/// The address of the first of these hosts.
fn https(hosts: &[String], port: u16) -> String {
    let host = hosts.first().map_or("localhost", String::as_str);
    let host = if host.contains(':') { format!("[{host}]") } else { host.to_owned() };
    format!("https://{host}:{port}")
}

impl TimeoutConfig {
    /// In the coordinator's unit.
    pub fn timeouts(&self) -> Timeouts {
        let millis = |seconds: u32| u64::from(seconds) * 1000;
        Timeouts {
            gather: millis(self.gather_seconds),
            step: millis(self.step_seconds),
            train: millis(self.train_seconds),
            rejoin: millis(self.rejoin_seconds),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sample_parses_and_mistakes_are_named() {
        let sample = include_str!("../../../../deploy/config/aggregator.toml");
        Config::parse(sample).unwrap();
        let extra = format!("{sample}\nlisten_on = \"x\"\n");
        assert!(Config::parse(&extra).is_err());
        let slip = sample.replace("step_seconds", "step_secnds");
        let slip = Config::parse(&slip).unwrap_err();
        let says = "timeouts.step_secnds: unknown field `step_secnds`, is `step_seconds` meant?";
        assert_eq!(slip, says);
        let metrics = sample.replace("# metrics =", "metrics =");
        assert!(Config::parse(&metrics).unwrap().metrics.unwrap().ip().is_loopback());
        let same = metrics.replace("127.0.0.1:9443", "0.0.0.0:7443");
        assert!(Config::parse(&same).unwrap_err().contains("another address"));
        assert!(Config::parse(&sample.replace("uploads = 4", "uploads = 0")).is_err());
        assert!(Config::parse(&sample.replace("step_seconds = 30", "step_seconds = 0")).is_err());
        let lifetime = sample.replace("\"30d\"", "\"30 days\"");
        assert!(Config::parse(&lifetime).unwrap_err().contains("36h"));
        // What is in comments works, too.
        let pki: String =
            sample.lines().map(|l| format!("{}\n", l.trim_start_matches("#= "))).collect();
        assert_eq!(Config::parse(&pki).unwrap().pki.len(), 1);
        let wildcard = pki.replace("URI:spiffe://nih.example/tributary-node", "DNS:*.nih.example");
        assert!(Config::parse(&wildcard).unwrap_err().contains("URI:spiffe"));
        let twice =
            format!("{pki}\n[[pki]]\nagency = \"nih\"\nauthority = \"x\"\nname = \"DNS:x\"\n");
        assert!(Config::parse(&twice).unwrap_err().contains("twice"));
    }
}
