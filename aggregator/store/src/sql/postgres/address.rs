//! Where a database is, and how the way to it is protected. Errors repeat nothing of an address: it may hold a password.

use std::fmt;
use std::hash::{BuildHasher as _, RandomState};
use std::path::PathBuf;

use sqlx::ConnectOptions as _;
use sqlx::postgres::{PgConnectOptions, PgSslMode};
use tributary_daemon::machine::is_this_machine;
use url::Url;
use zeroize::Zeroizing;

/// How each store's connections are named at the server, before a number of its own.
pub(crate) const APPLICATION: &str = "tributary-aggregator";

const FORM: &str =
    "an address like postgres://USER@HOST:5432/DATABASE, with ?host=/FOLDER for a socket";

/// A PostgreSQL database. Off this machine the connection is encrypted, and the server's certificate and name are
/// checked.
#[derive(Clone)]
pub struct Server {
    /// A name, an address, or the folder of a socket.
    host: String,
    port: u16,
    user: String,
    database: String,
    verified: bool,
    authority: Option<PathBuf>,
    password: Zeroizing<String>,
}

impl Server {
    /// From `postgres://USER@HOST:PORT/DATABASE`.
    ///
    /// # Errors
    /// What is wrong, in words.
    pub fn parse(address: &str) -> Result<Self, String> {
        let url = Url::parse(address).map_err(|_| FORM)?;
        if url.password().is_some() || url.query_pairs().any(|(key, _)| key == "password") {
            return Err("no password here, where backups and people see it: password_file names a file with it".into());
        }
        let mut server = Self {
            host: url.host_str().unwrap_or_default().trim_matches(['[', ']']).to_owned(),
            port: url.port().unwrap_or(5432),
            user: url.username().to_owned(),
            database: url.path().trim_start_matches('/').to_owned(),
            verified: false,
            authority: None,
            password: Zeroizing::default(),
        };
        for (key, value) in url.query_pairs() {
            match &*key {
                "host" if value.starts_with('/') => server.host = value.into_owned(),
                "user" => server.user = value.into_owned(),
                "sslmode" if value == "verify-full" => server.verified = true,
                "sslmode" => return Err("sslmode is verify-full, or left out: only a server on this machine is reached without it".into()),
                _ => return Err(format!("{FORM}; ?user= and ?sslmode=verify-full are the other parameters")),
            }
        }
        let parts = [&server.host, &server.user, &server.database];
        if !["postgres", "postgresql"].contains(&url.scheme())
            || parts.iter().any(|part| part.is_empty() || part.contains('%'))
        {
            return Err(FORM.into());
        }
        server.verified |= !(server.host.starts_with('/') || is_this_machine(&server.host));
        Ok(server)
    }

    /// With the user's password.
    #[must_use]
    pub fn with_password(self, password: &str) -> Self {
        Self { password: Zeroizing::new(password.to_owned()), ..self }
    }

    /// With a file of the authority that made the server's certificate, PEM; public ones are known. The certificate is
    /// then checked on this machine, too.
    #[must_use]
    pub fn with_authority(self, file: PathBuf) -> Self {
        Self { authority: Some(file), verified: !self.host.starts_with('/'), ..self }
    }

    pub(super) fn options(&self) -> PgConnectOptions {
        let own = RandomState::new().hash_one(std::process::id());
        let options = PgConnectOptions::new_without_pgpass()
            .host(&self.host)
            .port(self.port)
            .username(&self.user)
            .database(&self.database)
            .password(&self.password)
            .application_name(&format!("{APPLICATION} {own:016x}"))
            .extra_float_digits(None)
            .disable_statement_logging()
            .ssl_mode(if self.verified { PgSslMode::VerifyFull } else { PgSslMode::Disable });
        match &self.authority {
            Some(file) => options.ssl_root_cert(file),
            None => options,
        }
    }
}

impl fmt::Display for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port, database, .. } = self;
        match host.starts_with('/') {
            true => write!(f, "PostgreSQL database {database} at {host}"),
            false => write!(f, "PostgreSQL database {database} at {host}:{port}"),
        }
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
    fn only_a_server_on_this_machine_is_reached_in_the_clear() {
        for (address, verified) in [
            ("postgres://u@db.example.gov/d", true),
            ("postgres://u@192.0.2.1:6432/d", true),
            ("postgres://u@localhost.example.gov/d", true),
            ("postgres://u@localhost/d", false),
            ("postgresql://u@[::1]/d", false),
            ("postgres:///d?host=/run/postgresql&user=u", false),
            ("postgres://u@127.0.0.1/d?sslmode=verify-full", true),
        ] {
            let mode = Server::parse(address).unwrap().options().get_ssl_mode();
            assert_eq!(matches!(mode, PgSslMode::VerifyFull), verified, "{address}");
        }
    }

    #[test]
    fn mistakes_are_named_and_no_password_is_shown() {
        for (address, words) in [
            ("postgres://u:hunter2@db.example.gov/d", "password_file"),
            ("postgres://u@db.example.gov/d?password=hunter2", "password_file"),
            ("postgres://u@db.example.gov/d?sslmode=disable", "verify-full"),
            ("postgres://u@localhost/d?host=db.example.gov", "other parameters"),
            ("mysql://u@db.example.gov/d", "an address like"),
            ("postgres://db.example.gov/d", "an address like"),
            ("host=db password=hunter2", "an address like"),
        ] {
            let error = Server::parse(address).unwrap_err();
            assert!(error.contains(words) && !error.contains("hunter2"), "{address}: {error}");
        }
        let server = Server::parse("postgres://u@localhost/d").unwrap().with_password("hunter2");
        assert_eq!(format!("{server:?}"), "PostgreSQL database d at localhost:5432");
    }
}
