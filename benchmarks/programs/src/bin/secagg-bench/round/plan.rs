//! The folder that the processes of a benchmark run share. It holds the run's settings (the plan), the credentials, the
//! aggregator's address and the nodes' reports, which give their vectors' checksums and their resource use.

use std::fs;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tributary_secagg::{Digest, Identity, hash};
use tributary_transport::{
    AgencyName, CertificateAuthority, CertificateRequest, NodeCredentials, TrustDomain,
};

use crate::federation::{Federation, RoundSize};

/// Validity of the run's certificates.
const CERTIFICATE_VALIDITY: Duration = Duration::from_secs(24 * 3600);

const PLAN: &str = "plan.json";
const AUTHORITY: &str = "ca.pem";
const ENDPOINT: &str = "endpoint";

/// The settings of a benchmark run: the options of the `round` subcommand, and a seed.
#[derive(Debug, Clone, clap::Args, Serialize, Deserialize)]
pub struct Plan {
    /// Number of nodes, vector length and bits per vector element.
    #[command(flatten)]
    pub size: RoundSize,
    /// Number of timed rounds, after one warm-up.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub rounds: u32,
    /// Maximum number of concurrent uploads.
    #[arg(long, default_value = "4")]
    pub uploads: NonZeroUsize,
    /// Number of threads on which the aggregator adds, unmasks and hashes.
    #[arg(long, default_value = "1")]
    pub threads: NonZeroUsize,
    /// Fraction of the nodes that may be corrupt.
    #[arg(long, default_value_t = 0.2)]
    pub gamma: f64,
    /// Fraction of the nodes that may drop out.
    #[arg(long, default_value_t = 0.2)]
    pub delta: f64,
    /// Seed of the signing keys, in hexadecimal.
    #[arg(skip)]
    pub seed: String,
}

impl Plan {
    /// Writes the plan and all credentials into `dir`, using a new certificate authority.
    ///
    /// # Errors
    /// If no valid thresholds exist or a file cannot be written.
    pub fn prepare(&self, dir: &Path) -> Result<()> {
        self.federation()?;
        let now = SystemTime::now();
        let domain = TrustDomain::default();
        let (ca, _key) =
            CertificateAuthority::create("secagg-bench", domain, now, CERTIFICATE_VALIDITY)?;
        fs::write(dir.join(AUTHORITY), ca.certificate_pem())?;
        let aggregator_dir = create_folder(dir, "aggregator")?;
        ca.issue_server(&["127.0.0.1"], CERTIFICATE_VALIDITY, now)?.save(&aggregator_dir)?;
        for node in 0..self.size.nodes {
            let agency = AgencyName::new(node_name(node))?;
            let request = CertificateRequest::generate()?;
            let chain_pem =
                ca.issue_agency(&request.request_der, &agency, CERTIFICATE_VALIDITY, now)?;
            let ca_pem = ca.certificate_pem().to_owned();
            let credentials = NodeCredentials { ca_pem, chain_pem, key_pem: request.key_pem };
            credentials.save(&create_folder(dir, agency.as_str())?)?;
        }
        write_json(&dir.join(PLAN), self)
    }

    /// Reads the plan of a run.
    ///
    /// # Errors
    /// If it cannot be read.
    pub fn read(dir: &Path) -> Result<Self> {
        read_json(&dir.join(PLAN))
    }

    /// Derives the federation of this run.
    ///
    /// # Errors
    /// If no valid thresholds exist.
    pub fn federation(&self) -> Result<Federation> {
        let seed = Digest::from_hex(&self.seed)?;
        Federation::new(&self.size, self.gamma, self.delta, seed)
    }
}

/// Returns a random seed for the signing keys of a run, by hashing a fresh key.
///
/// # Errors
/// If the system gives no randomness.
pub fn random_seed() -> Result<String> {
    Ok(hash("bench seed", &[&Identity::generate()?.verifying_key().0]).to_string())
}

/// Returns the name of a node, used for its certificate and its folder.
pub fn node_name(node: u16) -> String {
    format!("node-{node}")
}

/// Parses a node's index from its name.
pub fn parse_node_index(name: &AgencyName) -> Option<u16> {
    name.as_str().strip_prefix("node-")?.parse().ok()
}

/// Reads the run's CA certificate in PEM format.
///
/// # Errors
/// If it cannot be read.
pub fn read_ca_certificate(dir: &Path) -> Result<String> {
    fs::read_to_string(dir.join(AUTHORITY)).context("cannot read the CA certificate")
}

/// Writes the aggregator's address into the shared folder, where the nodes read it.
///
/// # Errors
/// If it cannot be written.
pub fn publish_endpoint(dir: &Path, endpoint: &str) -> Result<()> {
    write_atomically(&dir.join(ENDPOINT), endpoint.as_bytes())
}

/// Returns the aggregator's address, once it is listening.
pub fn endpoint(dir: &Path) -> Option<String> {
    fs::read_to_string(dir.join(ENDPOINT)).ok()
}

/// Returns the path of a node's report on its contribution to a round.
pub fn report_path(dir: &Path, node: u16, round: u32) -> PathBuf {
    dir.join(node_name(node)).join(format!("round-{round}.json"))
}

/// Writes a JSON file atomically, because other processes read it.
///
/// # Errors
/// If it cannot be written.
pub fn write_json(path: &Path, value: &impl Serialize) -> Result<()> {
    write_atomically(path, &serde_json::to_vec(value)?)
}

/// Reads a JSON file.
///
/// # Errors
/// If it cannot be read or parsed.
pub fn read_json<T: DeserializeOwned>(path: &Path) -> Result<T> {
    let bytes = fs::read(path).with_context(|| format!("cannot read {}", path.display()))?;
    serde_json::from_slice(&bytes).with_context(|| format!("cannot parse {}", path.display()))
}

fn write_atomically(path: &Path, bytes: &[u8]) -> Result<()> {
    let temporary = path.with_extension("new");
    fs::write(&temporary, bytes)
        .and_then(|()| fs::rename(&temporary, path))
        .with_context(|| format!("cannot write {}", path.display()))
}

fn create_folder(dir: &Path, name: &str) -> Result<PathBuf> {
    let folder = dir.join(name);
    fs::create_dir(&folder).with_context(|| format!("cannot create {}", folder.display()))?;
    Ok(folder)
}
