//! The `[store]` section, which configures the aggregator's database and its object store for models and round sums.

use std::path::{Path, PathBuf};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tributary_store::Server;

/// The aggregator's database and object store. Paths are relative to the data directory.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct StoreConfig {
    /// The PostgreSQL URL, `postgres://USER@HOST:5432/DATABASE`, with `?host=/FOLDER` for a Unix socket. Default: the
    /// SQLite file `aggregator.db`. Connections to another machine use TLS with certificate verification. If several
    /// hosts are given, separated by commas, the one that accepts writes is used.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub database: Option<String>,
    /// A file with the database user's password. It must have mode 0600, or 0440 if systemd or Kubernetes provides it.
    /// It is read again when the server refuses a connection.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub password_file: Option<PathBuf>,
    /// PEM file with the certificate of the authority that issued the database server's certificate. It replaces the
    /// system's trust store, which is the default. A built-in list of public authorities is trusted in either case.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ca: Option<PathBuf>,
    /// PEM file with the client certificate with which the aggregator authenticates to the database.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client_cert: Option<PathBuf>,
    /// PEM file with the private key of `client_cert`. It needs the same permissions as `password_file`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client_key: Option<PathBuf>,
    /// The object store for models and sums: `s3://BUCKET/PREFIX` or a folder. By default they are stored in the
    /// folder `local-objects` beside an SQLite database, or in PostgreSQL.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub objects: Option<String>,
    /// The URL of the bucket's S3 server, `https://HOST:PORT`. Default: the environment variable `AWS_ENDPOINT_URL_S3`,
    /// else `AWS_ENDPOINT_URL`, else Amazon's endpoint for the region.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub objects_endpoint: Option<String>,
    /// The bucket's region. Default: the environment variable `AWS_REGION`, else `AWS_DEFAULT_REGION`, else
    /// `us-east-1`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub objects_region: Option<String>,
    /// A file with the lines `aws_access_key_id = ..` and `aws_secret_access_key = ..`, and `aws_session_token = ..` if
    /// the credentials include a session token. The file needs the same permissions as `password_file`, and is read for
    /// each request. If this setting, `objects_role_arn` and `objects_token_file` are all omitted, the environment
    /// variables `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY` and `AWS_SESSION_TOKEN` are used.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub objects_credentials_file: Option<PathBuf>,
    /// PEM file with the certificate of the authority that issued the bucket server's certificate. The system's
    /// authorities are trusted too.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub objects_ca: Option<PathBuf>,
    /// The IAM role to assume with a web identity token, `arn:aws:iam::ACCOUNT:role/NAME`. Default: the environment
    /// variable `AWS_ROLE_ARN`, unless an access key is used (see `objects_credentials_file`).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub objects_role_arn: Option<String>,
    /// A file with the OpenID Connect token for `objects_role_arn`. Default: the environment variable
    /// `AWS_WEB_IDENTITY_TOKEN_FILE`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub objects_token_file: Option<PathBuf>,
    /// The security token service (STS) for `objects_role_arn`. Default: the environment variable
    /// `AWS_ENDPOINT_URL_STS`. If that is unset too, a bucket on Amazon S3 uses Amazon's STS for the region. Any other
    /// bucket then uses its own server as the STS, which requires `objects_token_file` to be set.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub objects_sts_endpoint: Option<String>,
    /// The server-side encryption that each write requests. Default: `aws:kms` if `objects_kms_key` is set, else the
    /// bucket's default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub objects_encryption: Option<ObjectEncryption>,
    /// The KMS key for server-side encryption: its ID, ARN or alias.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub objects_kms_key: Option<String>,
}

/// The server-side encryption method, named as in S3's `x-amz-server-side-encryption` header.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum ObjectEncryption {
    /// SSE-S3, with keys managed by the storage server.
    #[serde(rename = "AES256")]
    S3,
    /// SSE-KMS, with a key from the key management service.
    #[serde(rename = "aws:kms")]
    Kms,
    /// DSSE-KMS, with two layers of encryption.
    #[serde(rename = "aws:kms:dsse")]
    DualKms,
}

impl StoreConfig {
    /// Whether all settings have their defaults, which keep everything in the data directory.
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }

    /// Returns the PostgreSQL connection settings, or `None` for SQLite. The credential files are read on connecting.
    ///
    /// # Errors
    /// If the address is malformed.
    pub fn server(&self, data_dir: &Path) -> anyhow::Result<Option<Server>> {
        let Some(address) = &self.database else { return Ok(None) };
        let mut server = Server::parse(address).map_err(anyhow::Error::msg)?;
        if let Some(file) = &self.password_file {
            server = server.with_password_file(data_dir.join(file));
        }
        if let Some(file) = &self.ca {
            server = server.with_authority(data_dir.join(file));
        }
        if let (Some(certificate), Some(key)) = (&self.client_cert, &self.client_key) {
            server = server.with_client_certificate(data_dir.join(certificate), data_dir.join(key));
        }
        Ok(Some(server))
    }

    pub(super) fn check(&self) -> Result<(), String> {
        if self.client_cert.is_some() != self.client_key.is_some() {
            return Err("store: client_cert and client_key must be set together".into());
        }
        match &self.database {
            Some(address) => {
                Server::parse(address).map_err(|problem| format!("store.database: {problem}"))?;
            }
            None if self.password_file.is_some()
                || self.ca.is_some()
                || self.client_cert.is_some() =>
            {
                return Err(
                    "store: password_file, ca and client_cert require a database, but none is set"
                        .into(),
                );
            }
            None => {}
        }
        self.check_objects()
    }
}
