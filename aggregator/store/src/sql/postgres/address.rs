//! PostgreSQL addresses and TLS settings. Error messages never include the connection URL, because it may contain a
//! password.

use std::fmt;
use std::path::PathBuf;
use std::sync::OnceLock;

use sqlx::ConnectOptions as _;
use sqlx::postgres::{PgConnectOptions, PgSslMode};
use tributary_daemon::machine::is_loopback_host;
use tributary_daemon::tls_trust::system_authorities_pem;
use url::Url;

/// The prefix of the connections' `application_name`. Each `Store` instance appends its own identifier.
pub(crate) const APPLICATION: &str = "tributary-aggregator";

const ADDRESS_FORMAT: &str =
    "expected an address like postgres://USER@HOST:5432/DATABASE, with ?host=/FOLDER for a socket";

/// Default connection options, created while `PGHOSTADDR` was unset.
static BASE_OPTIONS: OnceLock<PgConnectOptions> = OnceLock::new();

/// The address and TLS settings of a PostgreSQL database. A connection to another machine is encrypted, and the
/// server's certificate and name are verified. This struct holds no secret, because secret files are read when a
/// connection is made.
#[derive(Clone)]
pub struct Server {
    /// Host names, IP addresses or Unix socket directories, each with its port; never empty. If there are several, the
    /// host that accepts writes is used.
    hosts: Vec<(String, u16)>,
    user: String,
    database: String,
    /// Whether verified TLS is also used for loopback connections.
    always_verified: bool,
    authority: Option<PathBuf>,
    password_file: Option<PathBuf>,
    /// The PEM files of the client certificate and its private key.
    client_certificate: Option<[PathBuf; 2]>,
}

impl Server {
    /// Prevents `PGHOSTADDR` from redirecting connections, which for a local host would leave the machine without TLS.
    /// The variable is restored for child processes.
    ///
    /// Call this first, while the program has only one thread.
    #[expect(unsafe_code, reason = "sqlx cannot create options without reading the environment")]
    pub fn ignore_host_address_variable() {
        const VARIABLE: &str = "PGHOSTADDR";
        let Some(value) = std::env::var_os(VARIABLE) else { return };
        // SAFETY: no other thread reads or changes the environment, since there is none yet.
        unsafe { std::env::remove_var(VARIABLE) };
        BASE_OPTIONS.get_or_init(PgConnectOptions::new_without_pgpass);
        // SAFETY: as above.
        unsafe { std::env::set_var(VARIABLE, value) };
    }

    /// Parses `postgres://USER@HOST:PORT[,HOST:PORT]/DATABASE`.
    ///
    /// # Errors
    /// Returns a message for the user if the address is invalid.
    pub fn parse(address: &str) -> Result<Self, String> {
        let urls = one_url_per_host(address).ok_or(ADDRESS_FORMAT)?;
        let url = urls.first().ok_or(ADDRESS_FORMAT)?;
        if url.password().is_some() || url.query_pairs().any(|(key, _)| key == "password") {
            return Err("no password is allowed in the address, where backups and users would see it: put the password \
                in a file and set `password_file`".into());
        }
        let host = |url: &Url| {
            let name = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
            (name.to_owned(), url.port().unwrap_or(5432))
        };
        let mut server = Self {
            hosts: urls.iter().map(host).collect(),
            user: url.username().to_owned(),
            database: url.path().trim_start_matches('/').to_owned(),
            always_verified: false,
            authority: None,
            password_file: None,
            client_certificate: None,
        };
        for (key, value) in url.query_pairs() {
            match &*key {
                "host" if value.split(',').all(|folder| folder.starts_with('/')) && urls.len() == 1 => {
                    let port = host(url).1;
                    server.hosts = value.split(',').map(|folder| (folder.to_owned(), port)).collect();
                }
                "user" => server.user = value.into_owned(),
                "sslmode" if value == "verify-full" => server.always_verified = true,
                "sslmode" => return Err("sslmode must be verify-full, or left out: verified TLS is required for every \
                    server that is not on this machine".into()),
                "sslrootcert" | "sslcert" | "sslkey" => return Err("TLS files are not allowed in the address: set \
                    `ca`, `client_cert` and `client_key` under [store] instead".into()),
                "target_session_attrs" if value == "read-write" || value == "primary" => {}
                "target_session_attrs" => return Err("target_session_attrs must be read-write, or left out: the aggregator always needs the primary".into()),
                _ => return Err(format!("{ADDRESS_FORMAT}; user, sslmode and target_session_attrs are the only other parameters")),
            }
        }
        let hosts = server.hosts.iter().map(|(host, _)| host);
        let is_malformed = |part: &String| part.is_empty() || part.contains('%');
        if !["postgres", "postgresql"].contains(&url.scheme())
            || hosts.chain([&server.user, &server.database]).any(is_malformed)
        {
            return Err(ADDRESS_FORMAT.into());
        }
        Ok(server)
    }

    /// Sets the file that holds the database user's password.
    #[must_use]
    pub fn with_password_file(self, file: PathBuf) -> Self {
        Self { password_file: Some(file), ..self }
    }

    /// Sets a PEM file with the server's certificate authority, which replaces the system's trust store. Mozilla's root
    /// certificates, which are compiled into the program through sqlx, stay trusted. With this file set, loopback
    /// connections also use verified TLS.
    #[must_use]
    pub fn with_authority(self, file: PathBuf) -> Self {
        Self { authority: Some(file), always_verified: true, ..self }
    }

    /// Sets the client's PEM certificate and key. Loopback connections then use TLS too; Unix sockets never do.
    #[must_use]
    pub fn with_client_certificate(self, certificate: PathBuf, key: PathBuf) -> Self {
        Self { client_certificate: Some([certificate, key]), always_verified: true, ..self }
    }

    /// Returns the connection options for each host, reading the current password from its file.
    ///
    /// # Errors
    /// Fails if a file cannot be read, or if a secret file is readable by other users.
    pub(super) fn options(
        &self,
        application: &str,
    ) -> Result<Vec<PgConnectOptions>, tributary_files::FileError> {
        let password =
            self.password_file.as_deref().map(tributary_files::read_secret).transpose()?;
        let mut options = BASE_OPTIONS
            .get_or_init(PgConnectOptions::new_without_pgpass)
            .clone()
            .username(&self.user)
            .database(&self.database)
            .password(password.as_ref().map_or("", |text| text.trim_end_matches(['\r', '\n'])))
            .application_name(application)
            .extra_float_digits(None)
            .disable_statement_logging();
        // sqlx reads these files for the first connection with these options, but its errors do not name the missing file.
        if let Some([certificate, key]) = &self.client_certificate {
            tributary_files::read_text(certificate)?;
            tributary_files::read_secret(key)?;
            options = options.ssl_client_cert(certificate).ssl_client_key(key);
        }
        let has_root_cert_variable =
            std::env::var_os("PGSSLROOTCERT").is_some_and(|file| file != "system");
        if let Some(file) = &self.authority {
            tributary_files::read_text(file)?;
            options = options.ssl_root_cert(file);
        } else if !has_root_cert_variable && self.hosts.iter().any(|(host, _)| self.uses_tls(host))
        {
            options = options.ssl_root_cert_from_pem(system_authorities_pem());
        }
        let for_host = |(host, port): &(String, u16)| {
            let mode = if self.uses_tls(host) { PgSslMode::VerifyFull } else { PgSslMode::Disable };
            options.clone().host(host).port(*port).ssl_mode(mode)
        };
        Ok(self.hosts.iter().map(for_host).collect())
    }

    pub(super) fn has_several_hosts(&self) -> bool {
        self.hosts.len() > 1
    }

    fn uses_tls(&self, host: &str) -> bool {
        !host.starts_with('/') && (self.always_verified || !is_loopback_host(host))
    }
}

/// Splits an address into one URL per host, because libpq's host list is not a valid URL authority.
fn one_url_per_host(address: &str) -> Option<Vec<Url>> {
    let (scheme, rest) = address.split_once("://")?;
    let (authority, tail) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
    let (user, hosts) = authority.split_at(authority.rfind('@').map_or(0, |at| at + 1));
    hosts
        .split(',')
        .map(|host| Url::parse(&format!("{scheme}://{user}{host}{tail}")).ok())
        .collect()
}

impl fmt::Display for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let format_host = |(host, port): &(String, u16)| {
            if host.starts_with('/') { host.clone() } else { format!("{host}:{port}") }
        };
        let hosts: Vec<_> = self.hosts.iter().map(format_host).collect();
        write!(f, "PostgreSQL database {} at {}", self.database, hosts.join(","))
    }
}

impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_local_connections_skip_tls() {
        for (address, verified) in [
            ("postgres://u@db.example.gov/d", true),
            ("postgres://u@192.0.2.1:6432/d", true),
            ("postgres://u@localhost.example.gov/d", true),
            ("postgres://u@localhost/d", false),
            ("postgresql://u@[::1]/d", false),
            ("postgres:///d?host=/run/postgresql&user=u", false),
            ("postgres://u@127.0.0.1/d?sslmode=verify-full", true),
        ] {
            let mode = Server::parse(address).unwrap().options("").unwrap()[0].get_ssl_mode();
            assert_eq!(matches!(mode, PgSslMode::VerifyFull), verified, "{address}");
        }
    }

    #[test]
    fn address_errors_explain_the_mistake_without_showing_the_password() {
        for (address, expected_text) in [
            ("postgres://u:hunter2@db.example.gov/d", "password_file"),
            ("postgres://u@db.example.gov/d?password=hunter2", "password_file"),
            ("postgres://u@db.example.gov/d?sslmode=disable", "verify-full"),
            ("postgres://u@localhost/d?host=db.example.gov", "other parameters"),
            ("postgres://u:hunter2@a,b/d", "password_file"),
            ("postgres://u@a,/d", "an address like"),
            ("postgres://u@a,b/d?target_session_attrs=standby", "needs the primary"),
            ("postgres://u@a/d?sslcert=x", "client_cert"),
            ("mysql://u@db.example.gov/d", "an address like"),
            ("postgres://db.example.gov/d", "an address like"),
            ("host=db password=hunter2", "an address like"),
        ] {
            let error = Server::parse(address).unwrap_err();
            assert!(
                error.contains(expected_text) && !error.contains("hunter2"),
                "{address}: {error}"
            );
        }
    }

    #[test]
    fn each_host_has_its_own_port_and_tls_mode() {
        let address = "postgres://u@[::1]:1,db.example.gov/d?target_session_attrs=read-write";
        let server = Server::parse(address).unwrap();
        assert_eq!(format!("{server:?}"), "PostgreSQL database d at ::1:1,db.example.gov:5432");
        let modes =
            server.options("").unwrap().iter().map(|o| o.get_ssl_mode()).collect::<Vec<_>>();
        assert!(matches!(modes[..], [PgSslMode::Disable, PgSslMode::VerifyFull]));
    }
}
