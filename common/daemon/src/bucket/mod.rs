//! Objects in an S3-compatible bucket, which holds the aggregator's large values or the copy of a node's budget ledger.
//!
//! This module always supplies the credentials itself, and each HTTP connector is restricted to one endpoint. The
//! `object_store` crate therefore never looks for credentials at a cloud metadata address, and could not reach one.

mod connector;
mod credentials;
mod errors;
mod web_identity;

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use object_store::aws::{AmazonS3, AmazonS3Builder, Checksum};
use object_store::list::{PaginatedListOptions, PaginatedListStore as _};
use object_store::path::Path;
use object_store::{Error, ObjectStoreExt as _, RetryConfig};

pub use self::credentials::{CredentialSource, Credentials};
pub use self::errors::{BucketError, FailureCause, SettingNames};
pub use self::web_identity::WebIdentity;

use self::connector::Connector;
use self::credentials::{Provider, is_word};

/// A bucket's connection settings.
#[derive(Debug)]
pub struct BucketAccess {
    /// The endpoint, as `https://HOST:PORT`. `http://HOST:PORT` is allowed only if `HOST` is a loopback address. `None`
    /// selects Amazon's endpoint for the region.
    pub endpoint: Option<String>,
    /// The region.
    pub region: String,
    /// A PEM file with certificate authorities to trust in addition to the system's.
    pub authorities: Option<PathBuf>,
    /// The source of the credentials for the bucket.
    pub credentials: CredentialSource,
    /// The server-side encryption to request for each write. `None` selects the bucket's default.
    pub encryption: Option<Encryption>,
}

/// Server-side encryption.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Encryption {
    /// The value of the header `x-amz-server-side-encryption`.
    pub algorithm: &'static str,
    /// The ID, ARN or alias of a KMS key.
    pub kms_key: Option<String>,
}

/// A client for the objects below one address.
pub struct Bucket {
    client: AmazonS3,
    /// The client for deletions, which never retries: a retry's response would not show whether the first request is
    /// still in flight and may delete the object later.
    without_retries: AmazonS3,
    prefix: Path,
    credentials: Arc<Provider>,
    names: SettingNames,
}

impl Bucket {
    /// Creates a client for `s3://BUCKET/PREFIX`. No request is made yet.
    ///
    /// # Errors
    /// Fails if the address or the access settings are invalid.
    pub fn new(address: &str, access: BucketAccess, names: SettingNames) -> Result<Self, String> {
        const FORMAT_ERROR: &str =
            "expected an address like s3://BUCKET/PREFIX, of letters, digits and . - _";
        let BucketAccess { endpoint, region, authorities, credentials, encryption } = access;
        let has_valid_characters =
            |text: &str| text.chars().all(|c| c.is_ascii_alphanumeric() || ".-_".contains(c));
        let path = address
            .strip_prefix("s3://")
            .filter(|path| path.split('/').all(has_valid_characters))
            .ok_or(FORMAT_ERROR)?;
        let (bucket, prefix) = path.split_once('/').unwrap_or((path, ""));
        let prefix = Path::parse(prefix).ok().filter(|_| !bucket.is_empty()).ok_or(FORMAT_ERROR)?;
        if region.is_empty() || region.contains('.') || !has_valid_characters(&region) {
            return Err("the region must be a name like us-east-1".into());
        }
        let credentials = Arc::new(Provider::new(credentials, authorities.as_deref())?);
        let endpoint = endpoint.unwrap_or_else(|| format!("https://s3.{region}.amazonaws.com"));
        let bucket_host = virtual_host(&endpoint, bucket);
        let connector =
            Connector::new(bucket_host.as_ref().unwrap_or(&endpoint), authorities.as_deref())?;
        // Keep retries short: callers retry too, and they report the error between their own retries.
        let retry_timeout = Duration::from_secs(10);
        let mut client = AmazonS3Builder::new()
            .with_bucket_name(bucket)
            .with_region(region)
            .with_endpoint(connector.origin())
            .with_virtual_hosted_style_request(bucket_host.is_some())
            // A bucket with Object Lock refuses a write without a checksum.
            .with_checksum_algorithm(Checksum::SHA256)
            .with_credentials(credentials.clone())
            .with_disable_bulk_delete(true)
            .with_retry(RetryConfig { max_retries: 2, retry_timeout, ..RetryConfig::default() })
            .with_http_connector(connector);
        if let Some(Encryption { algorithm, kms_key }) = encryption {
            let setting = "aws_server_side_encryption".parse().map_err(|e: Error| e.to_string())?;
            if let Some(key) = kms_key {
                if !is_word(&key) {
                    return Err(
                        "the KMS key must be an ID, an ARN or an alias, without spaces".into()
                    );
                }
                client = client.with_sse_kms_encryption(key);
            }
            client = client.with_config(setting, algorithm);
        }
        let no_retry_builder =
            client.clone().with_retry(RetryConfig { max_retries: 0, ..RetryConfig::default() });
        let build = |client: AmazonS3Builder| client.build().map_err(|error| error.to_string());
        Ok(Self {
            client: build(client)?,
            without_retries: build(no_retry_builder)?,
            prefix,
            credentials,
            names,
        })
    }

    /// Writes an object, replacing any object of that name atomically.
    ///
    /// # Errors
    /// Fails if the bucket is unreachable or refuses the request.
    pub async fn put(&self, key: &str, bytes: Vec<u8>) -> Result<(), BucketError> {
        self.explain_failure(self.client.put(&self.path(key), bytes.into()).await).await.map(drop)
    }

    /// Reads an object, or returns `None` if there is none.
    ///
    /// # Errors
    /// As [`Bucket::put`].
    pub async fn read(&self, key: &str) -> Result<Option<Vec<u8>>, BucketError> {
        match self.client.get(&self.path(key)).await {
            Err(Error::NotFound { .. }) => Ok(None),
            found => {
                let bytes = self.explain_failure(found).await?.bytes().await;
                Ok(Some(self.explain_failure(bytes).await?.into()))
            }
        }
    }

    /// Deletes an object. A missing object is not an error.
    ///
    /// # Errors
    /// As [`Bucket::put`].
    pub async fn delete(&self, key: &str) -> Result<(), BucketError> {
        match self.without_retries.delete(&self.path(key)).await {
            Err(Error::NotFound { .. }) => Ok(()),
            result => self.explain_failure(result).await,
        }
    }

    /// Returns the names of the objects in a folder.
    ///
    /// # Errors
    /// As [`Bucket::put`].
    pub async fn list(&self, key_prefix: &str) -> Result<Vec<String>, BucketError> {
        let (prefix, mut names, mut page_token) =
            (format!("{}/", self.path(key_prefix)), Vec::new(), None);
        loop {
            let options = PaginatedListOptions { page_token, ..PaginatedListOptions::default() };
            let page = self.client.list_paginated(Some(&prefix), options).await;
            let page = self.explain_failure(page).await?;
            let keys = page.result.objects.iter().map(|object| object.location.as_ref());
            names.extend(keys.filter_map(|key: &str| Some(key.strip_prefix(&prefix)?.to_owned())));
            page_token = page.page_token;
            if page_token.is_none() {
                return Ok(names);
            }
        }
    }

    fn path(&self, key: &str) -> Path {
        Path::from(format!("{}/{key}", self.prefix))
    }

    async fn explain_failure<T>(&self, result: Result<T, Error>) -> Result<T, BucketError> {
        if let Some(problem) = result.as_ref().err().and_then(errors::credentials_problem) {
            let remedy = self.credentials.on_refusal().await;
            return Err(self.names.fill(BucketError::refused(format!("{problem}. {remedy}"))));
        }
        result.map_err(|error| self.names.fill(errors::classify_failure(error)))
    }
}

impl fmt::Debug for Bucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.client, f)
    }
}

/// Returns the bucket's own address at one of Amazon's FIPS endpoints, which do not take the bucket in the path. All other
/// endpoints keep their host name, which firewalls and certificates may list.
fn virtual_host(endpoint: &str, bucket: &str) -> Option<String> {
    let endpoint = endpoint.to_ascii_lowercase();
    let address = endpoint.strip_prefix("https://")?;
    let host = address.split([':', '/']).next()?;
    let is_fips = host.starts_with("s3-fips") && host.ends_with(".amazonaws.com");
    // Amazon's wildcard certificates cover only one label.
    (is_fips && !bucket.contains('.')).then(|| format!("https://{bucket}.{address}"))
}

#[cfg(test)]
mod tests;
