//! The agency's TOML file with a database's address and user, and the SELECT statement that defines the dataset. It
//! contains no password.

use std::path::{Path, PathBuf};

use schemars::JsonSchema;
use serde::Deserialize;
use tributary_data::DataError;
use tributary_data::mapping::SqlSettings;
use tributary_files::FileError;
use zeroize::Zeroizing;

use crate::datasets::location;

/// A query and its connection.
#[derive(Debug, Clone, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Config {
    /// The server's host name or address. Give either this or `socket`.
    pub host: Option<String>,
    /// Directory of the server's Unix socket.
    pub socket: Option<PathBuf>,
    /// The server's port.
    #[serde(default = "port")]
    pub port: u16,
    /// The database name.
    pub database: String,
    /// The database role, which should have read-only access.
    pub user: String,
    /// Path of a file with the password, relative to this configuration file. Give the password file mode 0600; mode
    /// 0440, as set by systemd or Kubernetes, is also accepted.
    pub password_file: Option<PathBuf>,
    /// The name of an environment variable that holds the password.
    pub password_env: Option<String>,
    /// Whether the connection is encrypted and the server's certificate is verified. Default: `off` with `socket`, and
    /// `verify` with `host`.
    pub tls: Option<Tls>,
    /// Path of a PEM file with the CA certificates that verify the server's certificate, relative to this configuration
    /// file. The default is the system's trust store. The built-in public certificate authorities are trusted too,
    /// whether or not `ca` is set.
    pub ca: Option<PathBuf>,
    /// PEM file with the node's client certificate, relative to this file. It requires `client_key`.
    pub client_cert: Option<PathBuf>,
    /// File with the private key of `client_cert`.
    pub client_key: Option<PathBuf>,
    /// A single SELECT statement whose result is the dataset. It needs `ORDER BY` if a job limits the rows of
    /// each person.
    pub query: String,
    /// Whether to register the dataset although one row can make `query` fail or change other rows, for example through
    /// a cast of a text, `LIMIT` or a window function. The privacy guarantee does not cover such effects.
    #[serde(default)]
    pub accept_row_effects: bool,
    /// Number of rows that are fetched in one batch.
    #[serde(default = "fetch_rows")]
    pub fetch_rows: u32,
    /// Maximum seconds that the database may spend on fetching one batch of rows, or on computing the sums for a
    /// researcher's query.
    #[serde(default = "timeout")]
    pub statement_timeout_seconds: u32,
    /// How much of a researcher's query the database computes; `rows` if left out.
    pub questions: Option<PushdownMode>,
    /// The settings that are stored with the dataset's mapping.
    #[serde(skip)]
    pub(super) settings: SqlSettings,
}

/// How much of a researcher's query the database computes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum PushdownMode {
    /// The database sends every row, and the node computes the query.
    Rows,
    /// The database groups and sums all rows. The response time shows other parties roughly how many groups there are,
    /// and thus something about which rows match the query's conditions.
    Sums,
    /// The database groups and sums only the candidate rows that its indexes find. The response time shows other
    /// parties roughly how many such rows there are.
    Indexed,
}

/// How the connection is protected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Tls {
    /// Encrypted; certificate and host name are checked.
    Verify,
    /// Unencrypted. Allowed only for a Unix socket or a server on this machine.
    Off,
}

fn port() -> u16 {
    5432
}
fn fetch_rows() -> u32 {
    4000
}
fn timeout() -> u32 {
    600
}

impl Config {
    /// Reads and checks a file.
    ///
    /// # Errors
    /// Describes the invalid setting and its remedy.
    pub fn load(path: &Path) -> Result<Self, String> {
        let text = std::fs::read_to_string(path).map_err(|e| e.to_string())?;
        let mut config: Self = toml::from_str(&text).map_err(|e| {
            // The parser's full message quotes the line, which might contain a password.
            format!("{}; the valid keys are listed in deploy/config/postgres.toml", e.message())
        })?;
        // If the definition is a link, its files may lie beside its target or beside the link.
        let target = location::resolve(path);
        let locate = |file: &Path| {
            let [by_target, by_link] =
                [&*target, path].map(|own| own.parent().unwrap_or(Path::new(".")).join(file));
            if by_target.exists() { by_target } else { by_link }
        };
        let files = [
            &mut config.password_file,
            &mut config.ca,
            &mut config.client_cert,
            &mut config.client_key,
        ];
        files.into_iter().flatten().for_each(|file| *file = locate(file));
        config.check()?;
        Ok(config)
    }

    /// Reads a file for a dataset whose statement runs under `settings`.
    pub(super) fn load_with(path: &Path, settings: &SqlSettings) -> Result<Self, DataError> {
        Ok(Self { settings: settings.clone(), ..Self::load(path).map_err(DataError::Database)? })
    }

    fn check(&self) -> Result<(), String> {
        if self.host.is_some() == self.socket.is_some() {
            return Err("set either host or socket".into());
        }
        if self.password_file.is_some() && self.password_env.is_some() {
            return Err("set either password_file or password_env, not both".into());
        }
        if self.client_cert.is_some() != self.client_key.is_some() {
            return Err("client_cert and client_key must be set together".into());
        }
        let local = self.host.as_deref().is_none_or(tributary_daemon::machine::is_loopback_host);
        if self.tls() == Tls::Off && !local {
            let problem = "tls = \"off\" sends records and password in the clear, so it is allowed only for a socket \
                           or a server on this machine";
            return Err(problem.into());
        }
        if self.query.trim().is_empty() {
            return Err("query is empty".into());
        }
        if !(1..=100_000).contains(&self.fetch_rows) || self.statement_timeout_seconds == 0 {
            return Err(
                "fetch_rows must be 1 to 100000, and statement_timeout_seconds at least 1".into()
            );
        }
        Ok(())
    }

    /// Returns the effective TLS mode. It defaults to off for a Unix socket, which cannot be intercepted on the network
    /// and on which PostgreSQL offers no TLS.
    pub fn tls(&self) -> Tls {
        self.tls.unwrap_or(if self.socket.is_some() { Tls::Off } else { Tls::Verify })
    }

    /// The password, if one is used.
    ///
    /// # Errors
    /// If the file cannot be read or others can read it, or the variable is not set.
    pub fn password(&self) -> Result<Option<Zeroizing<String>>, String> {
        if let Some(file) = &self.password_file {
            let text = tributary_files::read_secret(file).map_err(|e| match e {
                FileError::Exposed { .. } => format!("{e}: change the password in the database"),
                other => other.to_string(),
            })?;
            return Ok(Some(Zeroizing::new(text.trim_end_matches(['\r', '\n']).to_owned())));
        }
        let Some(variable) = &self.password_env else { return Ok(None) };
        let password = std::env::var(variable);
        let password =
            password.map_err(|_| format!("the environment variable {variable} is not set"))?;
        Ok(Some(Zeroizing::new(password)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load(text: &str) -> Result<Config, String> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("pg.toml");
        std::fs::write(&path, text).unwrap();
        Config::load(&path)
    }

    #[test]
    fn sample_config_parses_and_errors_name_the_cause() {
        let sample = include_str!("../../../../../../deploy/config/postgres.toml");
        let config = load(sample).unwrap();
        assert_eq!((config.port, config.tls), (5432, Some(Tls::Verify)));
        let socket = "socket = \"/x\"\ndatabase = \"d\"\nuser = \"u\"\nquery = \"select 1\"";
        assert_eq!(load(socket).unwrap().tls(), Tls::Off);
        assert_eq!(load(&socket.replace("socket", "host")).unwrap().tls(), Tls::Verify);
        assert!(config.password_file.unwrap().is_absolute());
        for (text, expected_text) in [
            ("database = \"d\"\nuser = \"u\"\nquery = \"select 1\"", "either host or socket"),
            (&sample.replace("user =", "usr ="), "unknown field"),
            (&sample.replace("tls = \"verify\"", "tls = \"off\""), "in the clear"),
            (&format!("{sample}\npassword_env = \"X\""), "either password_file"),
            (&format!("{sample}\nfetch_rows = 0"), "fetch_rows"),
            (&format!("{sample}\nclient_cert = \"x\""), "must be set together"),
        ] {
            let error = load(text).unwrap_err();
            assert!(error.contains(expected_text), "{error}");
        }
        let error = load(&format!("{sample}\npassword = \"hunter2\"")).unwrap_err();
        assert!(error.contains("password") && !error.contains("hunter2"), "{error}");
    }

    #[cfg(unix)]
    #[test]
    fn a_password_that_others_can_read_is_not_used() {
        use std::os::unix::fs::PermissionsExt;
        let dir = tempfile::tempdir().unwrap();
        let (path, secret) = (dir.path().join("pg.toml"), dir.path().join("password"));
        let text = "socket = \"/x\"\ntls = \"off\"\ndatabase = \"d\"\nuser = \"u\"\n\
                    query = \"select 1\"\npassword_file = \"password\"";
        std::fs::write(&path, text).unwrap();
        std::fs::write(&secret, "hunter2\n").unwrap();
        std::fs::set_permissions(&secret, PermissionsExt::from_mode(0o644)).unwrap();
        let config = Config::load(&path).unwrap();
        let error = config.password().unwrap_err();
        assert!(!error.contains("hunter2"), "{error}");
        std::fs::set_permissions(&secret, PermissionsExt::from_mode(0o600)).unwrap();
        assert_eq!(config.password().unwrap().unwrap().as_str(), "hunter2");
        let config =
            Config { password_file: None, password_env: Some("NO_SUCH_PASSWORD".into()), ..config };
        assert!(config.password().unwrap_err().contains("NO_SUCH_PASSWORD"));
    }
}
