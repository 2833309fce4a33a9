//! The aggregator's configuration file, `aggregator.toml`. Unknown fields are rejected.

mod cluster;
pub mod lifetime;
mod notices;
mod objects;
mod portal;
mod shared;
mod sign_in;
mod store;

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::num::{NonZeroU64, NonZeroUsize};
use std::path::{Path, PathBuf};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tributary_coordinator::{Capacity, Timeouts};
use tributary_daemon::notifications::{FollowConfig, Mailer, MailerConfig, Sender, Target};
use tributary_daemon::settings::{self, ConfigError};
use tributary_transport::client::address;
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

/// The aggregator's settings, in `aggregator.toml`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Config {
    /// The address on which the service listens for nodes. `[::]:PORT` accepts IPv4 and IPv6, and `0.0.0.0:PORT` only IPv4.
    pub listen: SocketAddr,
    /// The public address, `https://HOST:PORT`, which invitations and the portal name. Set it if a load balancer or a
    /// container engine forwards another port to `listen`. Default: the first entry of `hosts`, with the port of `listen`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<String>,
    /// DNS names and IP addresses at which nodes reach the service. The service's TLS certificate lists them, and the host
    /// of `address`.
    #[serde(default)]
    pub hosts: Vec<String>,
    /// Log lines as JSON.
    #[serde(default)]
    pub log_json: bool,
    /// Whether the daemon refuses to start unless its cryptographic module runs in FIPS mode.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub require_fips: bool,
    /// Listen address for metrics and health checks. They are disabled if this is omitted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub metrics: Option<SocketAddr>,
    /// Validity of the members' and the service's certificates, from `"10s"` to `"825d"`. A changed value applies to
    /// certificates issued after the next restart. Members (agencies and users) renew their certificates after two
    /// thirds of this time, so a node may be offline for a third of it.
    #[serde(default = "default_lifetime")]
    pub certificate_lifetime: Lifetime,
    /// The aggregator's database and object store. Default: `aggregator.db` in the data directory.
    #[serde(default, skip_serializing_if = "StoreConfig::is_default")]
    pub store: StoreConfig,
    /// Settings for running several processes on one PostgreSQL database. Omit them for a single process.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<ClusterConfig>,
    /// Resource limits for jobs.
    #[serde(default)]
    pub capacity: CapacityConfig,
    /// Protocol and shutdown timeouts.
    #[serde(default)]
    pub timeouts: TimeoutConfig,
    /// Delays before a waiting job or a disconnected agency causes a notification.
    #[serde(default, skip_serializing_if = "NoticesConfig::is_default")]
    pub notices: NoticesConfig,
    /// Targets that receive notifications or a copy of the audit log.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub follow: Vec<FollowConfig>,
    /// The mail server for notifying users about their own studies and jobs. Without this section, users get no mail,
    /// but can still list their notifications.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mail: Option<MailerConfig>,
    /// Agencies whose certificates are issued by their own certificate authority.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub pki: Vec<PkiConfig>,
    /// The portal, the web interface for users with a role. It is disabled if this is omitted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub portal: Option<PortalConfig>,
    /// Sign-in through the organisation's OpenID Connect provider. Without it, users sign in only with one-time
    /// enrolment tokens and portal sign-in links.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sign_in: Option<SignInConfig>,
}

/// An agency with its own certificate authority. Paths are relative to the data directory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PkiConfig {
    /// The only agency for which this authority may issue certificates.
    pub agency: String,
    /// PEM file with the authority's certificate.
    pub authority: PathBuf,
    /// The subject alternative name that the node's certificate must carry: `URI:...` or `DNS:...`.
    pub name: String,
    /// PEM file with the authority's certificate revocation list. It is reloaded when the file changes. If the list has
    /// expired, the agency's connections are refused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub crl: Option<PathBuf>,
}

/// Resource limits for jobs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct CapacityConfig {
    /// Maximum number of concurrent training jobs. Default: 16. Queries do not count towards this limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub jobs: Option<NonZeroUsize>,
    /// Limit on the total memory of all running training jobs, in MiB. Default: three quarters of the machine's or
    /// container's memory. A job waits until its estimated memory plus that of the running jobs is within the limit. If
    /// no other job is running, it starts regardless of the limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory_mib: Option<NonZeroU64>,
    /// Number of threads for unmasking sums and for hashing. Default: the number of cores.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub threads: Option<NonZeroUsize>,
    /// A limit on the number of nodes that upload their vectors concurrently. Each large unfinished upload is kept in a scratch
    /// file. By default, as many upload as fit into an eighth of the free disk space, from 4 to 64. If an upload stalls for a
    /// quarter of `timeouts.step_seconds`, an additional upload may start, up to three times the limit. More nodes may also
    /// upload at once if their vectors total at most 4 MiB.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub uploads: Option<NonZeroUsize>,
}

impl CapacityConfig {
    /// Converts the settings to the coordinator's type.
    pub fn capacity(&self) -> Capacity {
        let cores = || std::thread::available_parallelism().unwrap_or(NonZeroUsize::MIN);
        Capacity {
            threads: self.threads.unwrap_or_else(cores),
            uploads: self.uploads.unwrap_or(Capacity::default().uploads),
            scratch_bytes: if self.uploads.is_some() { 0 } else { u64::MAX },
            ..Capacity::default()
        }
    }
}

/// Timeouts, in seconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct TimeoutConfig {
    /// Time limit for all of a job's agencies to accept the job. When it expires, a training job is held until they
    /// do, and a query or an analysis ends.
    pub gather_seconds: u32,
    /// Timeout for each protocol step that `train_seconds` does not cover. A round waits a third of this time for a node whose
    /// connection has broken.
    pub step_seconds: u32,
    /// Timeout for a step in which nodes train, upload, or download a sum or a state. Each new chunk of a transfer resets the
    /// timeout, but the transfer may take at most this time plus the time that its size needs at 0.1 Mbit/s. A node that is
    /// still computing also resets the timeout, for at most `20 * train_seconds` seconds or, if that is longer, 20 times the
    /// plan's bound on that round on one processor core. Once a quorum has confirmed the new state, an agency that reports no
    /// progress gets as much further time as the step has taken, and at least `step_seconds`.
    pub train_seconds: u32,
    /// A ceiling on the time for which nodes that are still computing can extend a round beyond `train_seconds`, counted from
    /// the start of their work. Without it, the limit that follows from a large model's plan can be weeks.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_computing_seconds: Option<u32>,
    /// How long a round waits for a node that is late or whose connection has broken, if agencies have paid for the round and it
    /// would fail without that node. `rejoin_seconds` applies if it is shorter.
    pub resume_seconds: u32,
    /// How long a job with too few agencies for its next round waits for agencies to reconnect. After that, a training job
    /// is held until they return, and an analysis fails.
    pub rejoin_seconds: u32,
    /// How long the service waits at shutdown for the current attempt of a round to finish. With 0, it stops at once.
    /// Keep this value below the systemd unit's `TimeoutStopSec`.
    pub drain_seconds: u32,
}

impl Default for TimeoutConfig {
    fn default() -> Self {
        Self {
            gather_seconds: 600,
            step_seconds: 30,
            train_seconds: 900,
            max_computing_seconds: None,
            resume_seconds: 300,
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
    /// If the file is missing, or has unknown fields or invalid values.
    pub fn load(data_dir: &Path) -> Result<Self, ConfigError> {
        settings::load(data_dir.join(FILE), "tributary aggregator init", Self::parse)
    }

    /// Parses and checks the text.
    ///
    /// # Errors
    /// With a description of the first invalid setting.
    pub fn parse(text: &str) -> Result<Self, String> {
        let mut config: Self = tributary_settings::parse(text).map_err(|e| e.to_string())?;
        let public_hosts = config.address.as_deref().map(address::list_hosts).transpose();
        for host in public_hosts.map_err(|e| format!("address: {e}"))?.into_iter().flatten() {
            if host.parse::<IpAddr>().is_ok_and(|ip| ip.is_unspecified()) {
                return Err(format!(
                    "address: members cannot connect to {host}: give the public host name"
                ));
            }
            if !config.hosts.contains(&host) {
                config.hosts.push(host);
            }
        }
        if config.hosts.is_empty() {
            return Err(
                "hosts: needs at least one host name or address that nodes connect to, unless `address` is set".into()
            );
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
            return Err(
                "metrics: must differ from listen; agencies must not reach the metrics endpoint"
                    .into(),
            );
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
        Target::parse_all(&config.follow, &NOTICE_KINDS, Path::new(""))?;
        if let Some(mail) = &config.mail {
            let sender = Sender { program: "", name: String::new() };
            Mailer::new(mail, Path::new(""), sender)
                .map_err(|problem| format!("mail: {problem}"))?;
        }
        let timeouts = config.timeouts;
        let timeout_values = [
            timeouts.gather_seconds,
            timeouts.step_seconds,
            timeouts.train_seconds,
            timeouts.resume_seconds,
            timeouts.rejoin_seconds,
        ];
        if timeout_values.contains(&0) || timeouts.max_computing_seconds == Some(0) {
            return Err(
                "timeouts: every timeout except drain_seconds must be at least 1 second".into()
            );
        }
        Ok(config)
    }

    /// Returns the URL at which nodes and command-line users reach the service.
    pub fn address(&self) -> String {
        self.address.clone().unwrap_or_else(|| https_url(&self.hosts, self.listen.port()))
    }
}

/// Returns the HTTPS URL of the first host with the given port.
fn https_url(hosts: &[String], port: u16) -> String {
    let host = hosts.first().map_or("localhost", String::as_str);
    let host = if host.contains(':') { format!("[{host}]") } else { host.to_owned() };
    format!("https://{host}:{port}")
}

impl TimeoutConfig {
    /// Converts the timeouts to the coordinator's milliseconds.
    pub fn timeouts(&self) -> Timeouts {
        let millis = |seconds: u32| u64::from(seconds) * 1000;
        Timeouts {
            gather: millis(self.gather_seconds),
            step: millis(self.step_seconds),
            train: millis(self.train_seconds),
            resume: millis(self.resume_seconds),
            rejoin: millis(self.rejoin_seconds),
            max_computing: self.max_computing_seconds.map(millis),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_public_address_is_named_in_invitations_and_its_host_in_the_certificate() {
        let parse = |settings: &str| Config::parse(&format!("listen = '[::]:7443'\n{settings}"));
        let config = parse("address = 'https://[2001:db8::1]:443'").unwrap();
        assert_eq!(config.address(), "https://[2001:db8::1]:443");
        assert_eq!(config.hosts, ["2001:db8::1"]);
        let config = parse("address = 'https://b.example:443'\nhosts = ['a.example']").unwrap();
        assert_eq!(config.hosts, ["a.example", "b.example"]);
        assert_eq!(Config::parse(&toml::to_string(&config).unwrap()), Ok(config));
        for invalid in ["b.example", "https://[::]:443"] {
            assert!(parse(&format!("address = '{invalid}'")).unwrap_err().starts_with("address: "));
        }
        assert!(parse("").unwrap_err().starts_with("hosts: "));
    }

    #[test]
    fn sample_config_parses_and_errors_name_the_invalid_setting() {
        let sample = include_str!("../../../../deploy/config/aggregator.toml");
        Config::parse(sample).unwrap();
        let with_unknown_field = format!("{sample}\nlisten_on = \"x\"\n");
        assert!(Config::parse(&with_unknown_field).is_err());
        let misspelt = sample.replace("step_seconds", "step_secnds");
        let misspelt = Config::parse(&misspelt).unwrap_err();
        let expected =
            "timeouts.step_secnds: unknown field `step_secnds`, did you mean `step_seconds`?";
        assert_eq!(misspelt, expected);
        let metrics = sample.replace("# metrics =", "metrics =");
        assert!(Config::parse(&metrics).unwrap().metrics.unwrap().ip().is_loopback());
        let with_same_address = metrics.replace("127.0.0.1:9443", "[::]:7443");
        assert!(Config::parse(&with_same_address).unwrap_err().contains("must differ from listen"));
        assert!(Config::parse(&sample.replace("# uploads = 16", "uploads = 0")).is_err());
        assert!(Config::parse(&sample.replace("step_seconds = 30", "step_seconds = 0")).is_err());
        let lifetime = sample.replace("\"30d\"", "\"30 days\"");
        // The error message gives "36h" as an example of a valid lifetime.
        assert!(Config::parse(&lifetime).unwrap_err().contains("36h"));
        // The settings that the sample comments out with `#= ` are valid too.
        let pki: String =
            sample.lines().map(|l| format!("{}\n", l.trim_start_matches("#= "))).collect();
        assert_eq!(Config::parse(&pki).unwrap().pki.len(), 1);
        let wildcard = pki.replace("URI:spiffe://nih.example/tributary-node", "DNS:*.nih.example");
        assert!(Config::parse(&wildcard).unwrap_err().contains("URI:spiffe"));
        let with_duplicate_agency =
            format!("{pki}\n[[pki]]\nagency = \"nih\"\nauthority = \"x\"\nname = \"DNS:x\"\n");
        assert!(Config::parse(&with_duplicate_agency).unwrap_err().contains("twice"));
    }
}
