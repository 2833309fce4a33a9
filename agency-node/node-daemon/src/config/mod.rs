//! `node.toml`: where the aggregator is and how this node runs. Unknown fields are refused.

mod desk;
pub mod policy_file;
mod prepared;

use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};

use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize};
use tributary_daemon::notifications::{FollowConfig, Target};
use tributary_daemon::settings::{self, ConfigError};
use tributary_daemon::web::{IdleTimeout, check_notice};
use tributary_training::compute::{Device, Precision};
use tributary_training::{Compute, TrainerKind};
use tributary_transport::Proxy;
use tributary_transport::client::address;

pub use self::desk::DeskConfig;
pub use self::prepared::PreparedConfig;
use crate::policy::Policy;
use crate::state::audit::notification_kinds::KINDS;
use crate::state::ledger_copy::LedgerCopyConfig;

/// File name inside the data directory.
pub const FILE: &str = "node.toml";
/// The settings whose values enrolment determines.
pub const ENROLMENT_KEYS: [&str; 3] = ["aggregator", "agency", "aggregator_key"];

/// `node.toml`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Config {
    /// The aggregator's address, `https://host:port`, or a list of addresses if it runs as several processes; the node
    /// uses the first that answers. The node makes only outbound connections.
    #[serde(deserialize_with = "addresses")]
    #[schemars(with = "Addresses")]
    pub aggregator: String,
    /// This agency's name, as enrolled.
    pub agency: String,
    /// The aggregator's public signing key in hex, which was pinned at enrolment.
    pub aggregator_key: String,
    /// The trainer to use: `auto` starts the trainer program that a model needs, `reference` uses only the built-in
    /// trainers, and `transformers` is like `auto` but uses the transformers trainer for every pretrained language
    /// model for which the policy allows that trainer.
    #[serde(default)]
    pub trainer: TrainerKind,
    /// Path of the libtorch trainer program, relative to this file. The default is `tributary-trainer` in the directory
    /// of the `agency-node` executable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trainer_program: Option<PathBuf>,
    /// Path of the transformers trainer program, relative to this file. The default is `tributary-transformers-trainer`
    /// in the directory of the `agency-node` executable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub transformers_program: Option<PathBuf>,
    /// Number of transformers trainer processes among which a job's batches are divided. The default is one process per
    /// visible GPU, as far as the policy's `max_memory_mib` allows, or a single process when training on the CPU.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trainer_processes: Option<NonZeroUsize>,
    /// Whether the transformers trainer recomputes each block in the backward pass, which saves most of the memory for
    /// activations and takes longer. If this setting is left out, blocks are recomputed when activations would exceed 4
    /// GiB.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gradient_checkpointing: Option<bool>,
    /// Maximum seconds that a trainer program may go without replying or reporting progress before it is terminated and
    /// the attempt fails. Both trainer programs report progress with each microbatch, so this limits one microbatch
    /// and the loading of a model, but not a round.
    #[serde(default = "default_trainer_seconds")]
    pub trainer_seconds: u64,
    /// Policy file, relative to this file.
    #[serde(default = "default_policy")]
    pub policy: PathBuf,
    /// Whether log lines are written as JSON.
    #[serde(default)]
    pub log_json: bool,
    /// Whether the daemon refuses to start unless its cryptographic module runs in FIPS mode.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub require_fips: bool,
    /// Maximum delay between attempts to reach the aggregator, in seconds.
    #[serde(default = "default_backoff")]
    pub max_backoff_seconds: u64,
    /// Seconds between heartbeats on an idle session.
    #[serde(default = "default_heartbeat")]
    pub heartbeat_seconds: u64,
    /// Seconds between checks whether the certificate is due for renewal or the certificate authorities have changed.
    #[serde(default = "default_renewal_check_seconds")]
    pub renewal_check_seconds: u64,
    /// Seconds after which a training job reads a database again, whether or not its rows have changed. Until then,
    /// the job still uses deleted rows. A job that needs an unchanged table is exempt.
    #[serde(default = "default_database_reread_seconds")]
    pub database_reread_seconds: u64,
    /// Maximum seconds between two inspections of a dataset with more than 256 files. Until the next one, a job still uses
    /// deleted files. Smaller datasets are inspected before every round.
    #[serde(default = "default_folder_check_seconds")]
    pub folder_check_seconds: u64,
    /// Socket address on which the daemon serves metrics and health checks. If left out, neither is served.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub metrics: Option<SocketAddr>,
    /// The proxy for connections to the aggregator, as `http://host:port`, or `none` to connect directly regardless of
    /// the environment. If left out, `HTTPS_PROXY` and `NO_PROXY` apply.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proxy: Option<String>,
    /// Seconds that a running attempt of a round may take to finish when the daemon is asked to stop.
    #[serde(default = "default_drain")]
    pub drain_seconds: u64,
    /// Number of threads for training, masking and hashing; the number of cores if left out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub threads: Option<NonZeroUsize>,
    /// The device on which trainer programs compute.
    #[serde(default)]
    pub device: Device,
    /// The numeric precision of a base model and of the matrix products in linear layers.
    #[serde(default)]
    pub precision: Precision,
    /// Number of rows that a neural network processes at a time, overriding the job's `microbatch`. Larger values use
    /// more memory and are faster on a GPU.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub microbatch: Option<NonZeroUsize>,
    /// A program (full path) and its arguments, run when a job or study needs a data steward, for example to send mail
    /// or open a ticket. No shell is involved. The program's environment has `TRIBUTARY_JOB` (the hash of the job,
    /// study or project), `TRIBUTARY_JOB_NAME`, `TRIBUTARY_DATASET`, `TRIBUTARY_KIND` (`job`, `study` or `project`) and
    /// `TRIBUTARY_TITLE`. The program runs once for each such request. It runs again when an approval expires, when a
    /// second steward's approval is needed, or if the node stopped while the program was running. If the program fails,
    /// it is retried up to four times, with increasing delays. It runs as the node's user, within the limits of the
    /// node's systemd unit, for at most a minute. `TRIBUTARY_TITLE` is free text: quote it in shell scripts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub on_request: Vec<String>,
    /// Minutes without activity after which a session at the desk ends, from 1 to 480; 30 if left out. It applies to a
    /// local desk and to the service, from their next start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub desk_idle_minutes: Option<u32>,
    /// A notice of use, as plain text of at most 4000 characters. Data stewards must agree to it after each sign-in at
    /// the desk, before they see any page. It applies to a local desk and to the service, from their next start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub desk_notice: Option<String>,
    /// Targets that receive notifications about events, or a copy of the audit log.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub follow: Vec<FollowConfig>,
    /// The store on disk for the records of jobs on texts and pictures. Without it, they are kept in memory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prepared: Option<PreparedConfig>,
    /// A second folder or a bucket to which the node copies each entry of its budget ledger, before it sends anything
    /// that the entry pays for. `tributary node budget copy` writes this section and starts the copy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ledger_copy: Option<LedgerCopyConfig>,
    /// A certificate from the agency's own certificate authority. Without this section, the aggregator issues the
    /// node's certificate, and the node renews that certificate automatically.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<OwnTls>,
    /// Settings for running the desk (the data stewards' web interface) as a service, with the agency's single sign-on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub desk: Option<DeskConfig>,
}

/// The files of a certificate from the agency's own authority. Paths are relative to the data directory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct OwnTls {
    /// The certificate chain in PEM format, leaf first.
    pub certificate: PathBuf,
    /// File with the certificate's private key, in PKCS#8 PEM format. It must be readable only by the user that runs
    /// the node.
    pub key: PathBuf,
}

/// One address, or several.
#[derive(Deserialize, JsonSchema)]
#[serde(untagged, expecting = "aggregator: https://host:port, or a list of such addresses")]
#[schemars(inline)]
enum Addresses {
    One(String),
    Several(Vec<String>),
}

/// Joins the addresses with commas, as the transport expects.
fn addresses<'de, D: Deserializer<'de>>(from: D) -> Result<String, D::Error> {
    Ok(match Addresses::deserialize(from)? {
        Addresses::One(address) => address,
        Addresses::Several(addresses) => addresses.join(","),
    })
}

/// The default of `trainer_seconds`: one hour.
fn default_trainer_seconds() -> u64 {
    3600
}
fn default_policy() -> PathBuf {
    "policy.toml".into()
}
fn default_backoff() -> u64 {
    30
}
/// The default of `renewal_check_seconds`: one hour.
fn default_renewal_check_seconds() -> u64 {
    3600
}
/// The default of `database_reread_seconds`: one hour.
fn default_database_reread_seconds() -> u64 {
    3600
}
/// The default of `folder_check_seconds`: ten minutes.
pub(crate) fn default_folder_check_seconds() -> u64 {
    600
}
fn default_drain() -> u64 {
    10
}
fn default_heartbeat() -> u64 {
    15
}

impl Config {
    /// Returns a TOML table that sets the [`ENROLMENT_KEYS`] to `values`. The table omits all other settings, so their
    /// defaults apply.
    pub fn enrolled(values: [&str; 3]) -> toml::Table {
        ENROLMENT_KEYS
            .into_iter()
            .zip(values)
            .map(|(key, value)| (key.to_owned(), value.into()))
            .collect()
    }

    /// Threads to use on this machine.
    pub fn threads(&self) -> NonZeroUsize {
        let cores = || std::thread::available_parallelism().unwrap_or(NonZeroUsize::MIN);
        self.threads.unwrap_or_else(cores)
    }

    /// Returns the compute resources that training may use under a policy.
    pub fn compute(&self, policy: &Policy) -> Compute {
        let Self { device, precision, microbatch, .. } = *self;
        let (threads, extra_thread_bytes) =
            (policy.threads(self.threads()), policy.extra_thread_bytes());
        Compute {
            threads,
            device,
            precision,
            microbatch,
            sums: extra_thread_bytes,
            checkpointing: self.gradient_checkpointing,
        }
    }

    /// Whether the proxy's address contains a password, in which case `node.toml` must be kept secret.
    pub fn has_proxy_password(&self) -> bool {
        self.proxy.as_deref().is_some_and(|proxy| proxy.contains('@'))
    }

    /// Reads and checks `node.toml` in the data directory.
    ///
    /// # Errors
    /// If it is missing, has unknown fields or invalid values.
    pub fn load(data_dir: &Path) -> Result<Self, ConfigError> {
        settings::load(data_dir.join(FILE), "tributary node enrol", Self::parse)
    }

    /// Parses and checks the text.
    ///
    /// # Errors
    /// Describes the invalid setting.
    pub fn parse(text: &str) -> Result<Self, String> {
        let config: Self = tributary_settings::parse(text).map_err(|e| e.to_string())?;
        if !address::split_endpoint(&config.aggregator).all(|one| one.starts_with("https://")) {
            return Err("aggregator must be https://host:port, or a list of such addresses".into());
        }
        Proxy::choose(config.proxy.as_deref(), &config.aggregator, |_| None)
            .map_err(|e| e.to_string())?;
        tributary_secagg::VerifyingKey::from_hex(&config.aggregator_key)
            .map_err(|_| "aggregator_key must be 64 hex digits".to_owned())?;
        if config.max_backoff_seconds == 0 || config.heartbeat_seconds == 0 {
            return Err("max_backoff_seconds and heartbeat_seconds must be at least 1".into());
        }
        if config.renewal_check_seconds == 0 {
            return Err("renewal_check_seconds must be at least 1".into());
        }
        if config.database_reread_seconds == 0 {
            return Err("database_reread_seconds must be at least 1".into());
        }
        if config.folder_check_seconds == 0 {
            return Err("folder_check_seconds must be at least 1".into());
        }
        if config.trainer_seconds == 0 {
            return Err("trainer_seconds must be at least 1".into());
        }
        if config.on_request.first().is_some_and(|program| !Path::new(program).is_absolute()) {
            return Err("on_request must begin with the full path of a program".into());
        }
        IdleTimeout::check(config.desk_idle_minutes)
            .map_err(|problem| format!("desk_idle_minutes {problem}"))?;
        check_notice(config.desk_notice.as_deref())
            .map_err(|problem| format!("desk_notice {problem}"))?;
        if let Some(desk) = &config.desk {
            desk.check().map_err(|problem| format!("desk.{problem}"))?;
            if Some(desk.listen) == config.metrics {
                return Err("desk.listen must differ from the metrics address".into());
            }
        }
        config.ledger_copy.as_ref().map(LedgerCopyConfig::check).transpose()?;
        Target::parse_all(&config.follow, &KINDS, Path::new(""))?;
        Ok(config)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sample_config_parses_and_errors_name_the_setting() {
        let sample = include_str!("../../../../deploy/config/node.toml");
        Config::parse(sample).unwrap();
        let legacy = sample.replace("trainer = \"auto\"", "trainer = \"torch\"");
        assert!(legacy != sample && Config::parse(&legacy).unwrap().trainer == TrainerKind::Auto);
        let extra = format!("{sample}\nagregator = \"x\"\n");
        assert!(Config::parse(&extra).unwrap_err().contains("agregator"));
        let typos =
            sample.replace("aggregator_key", "agregator_key").replace("agency =", "agncy =");
        let typos = Config::parse(&typos).unwrap_err();
        assert!(typos.contains("did you mean `aggregator_key`?"), "{typos}");
        assert!(typos.contains("did you mean `agency`?"), "{typos}");
        // The settings that the sample comments out with `#= ` are valid too.
        let uncommented: String =
            sample.lines().map(|l| format!("{}\n", l.trim_start_matches("#= "))).collect();
        assert!(
            Config::parse(&uncommented).unwrap().tls.is_some()
                && Config::parse(sample).unwrap().tls.is_none()
        );
        let with_metrics =
            sample.replace("# metrics =", "metrics =").replace("# proxy =", "proxy =");
        let with_metrics = Config::parse(&with_metrics).unwrap();
        assert!(with_metrics.metrics.is_some_and(|address| address.ip().is_loopback()));
        assert_eq!(with_metrics.proxy.as_deref(), Some("http://proxy.example.gov:3128"));
        let wrong = sample.replace("# proxy = \"http://", "proxy = \"socks5://");
        assert!(Config::parse(&wrong).unwrap_err().contains("http://"));
        let parse_with_hook =
            |command: &str| Config::parse(&format!("on_request = [{command}]\n{sample}"));
        assert_eq!(parse_with_hook("\"/bin/notify\", \"-v\"").unwrap().on_request.len(), 2);
        assert!(parse_with_hook("\"notify\"").unwrap_err().contains("full path"));
        let parse_with_aggregator = |list: &str| {
            Config::parse(&sample.replacen("\"https://aggregator.example.gov:7443\"", list, 1))
        };
        let both = parse_with_aggregator(r#"["https://a:1", "https://b:2"]"#).unwrap();
        assert_eq!(both.aggregator, "https://a:1,https://b:2");
        for wrong in ["[]", r#"["https://a:1", "b:2"]"#, "7443"] {
            assert!(parse_with_aggregator(wrong).unwrap_err().contains("aggregator"), "{wrong}");
        }
        let plain = sample.replace("https://", "http://");
        assert!(Config::parse(&plain).unwrap_err().contains("https"));
    }
}
