//! Builds the object store from the `[store]` settings and the standard environment variables of S3 clients.
//!
//! Credentials are never requested from a cloud's instance metadata service. A bucket needs an access key or an IAM
//! role to assume; without either, building the store fails.

use std::path::Path;

use anyhow::Context;
use tributary_store::{
    BucketAccess, CredentialSource, Credentials, Encryption, Objects, WebIdentity,
};

use super::StoreConfig;
use super::store::ObjectEncryption;

/// Looks up an environment variable.
type Environment<'a> = &'a dyn Fn(&str) -> Option<String>;

impl StoreConfig {
    /// The object store; `None` if none is configured.
    ///
    /// # Errors
    /// If a bucket has no credentials, or a file cannot be read.
    pub fn object_store(&self, data_dir: &Path) -> anyhow::Result<Option<Objects>> {
        let environment = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
        let Some(location) = &self.objects else { return Ok(None) };
        if !self.uses_s3_bucket() {
            return Ok(Some(Objects::folder(data_dir.join(location))));
        }
        let bucket = |access| Objects::bucket(location, access).map_err(anyhow::Error::msg);
        self.bucket_access(data_dir, &environment)
            .and_then(bucket)
            .map(Some)
            .context("store.objects")
    }

    pub(super) fn check_objects(&self) -> Result<(), String> {
        let has_role = self.objects_role_arn.is_some()
            || self.objects_token_file.is_some()
            || self.objects_sts_endpoint.is_some();
        let has_bucket_settings = has_role
            || self.encryption().is_some()
            || [&self.objects_endpoint, &self.objects_region]
                .iter()
                .any(|setting| setting.is_some())
            || [&self.objects_credentials_file, &self.objects_ca]
                .iter()
                .any(|setting| setting.is_some());
        if has_role && self.objects_credentials_file.is_some() {
            return Err(
                "store: set either objects_credentials_file or a role (objects_role_arn, objects_token_file, \
                 objects_sts_endpoint), not both".into(),
            );
        }
        if self.objects_encryption == Some(ObjectEncryption::S3) && self.objects_kms_key.is_some() {
            return Err("store: objects_kms_key needs objects_encryption = \"aws:kms\"".into());
        }
        match &self.objects {
            _ if self.uses_s3_bucket() => Ok(()),
            Some(location) if location.is_empty() || location.contains("://") => {
                Err("store.objects: must be s3://BUCKET/PREFIX, or a folder".into())
            }
            _ if has_bucket_settings => {
                Err("store: the objects_* settings require a bucket in `objects`".into())
            }
            _ => Ok(()),
        }
    }

    fn uses_s3_bucket(&self) -> bool {
        self.objects.as_ref().is_some_and(|location| location.starts_with("s3://"))
    }

    fn bucket_access(
        &self,
        data_dir: &Path,
        environment: Environment<'_>,
    ) -> anyhow::Result<BucketAccess> {
        let setting_or_env = |setting: &Option<String>, variables: [&str; 2]| {
            setting.clone().or_else(|| variables.into_iter().find_map(environment))
        };
        let region = setting_or_env(&self.objects_region, ["AWS_REGION", "AWS_DEFAULT_REGION"]);
        let region = region.unwrap_or_else(|| "us-east-1".to_owned());
        let endpoint =
            setting_or_env(&self.objects_endpoint, ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"]);
        let credentials = self.credentials(data_dir, environment, endpoint.as_deref(), &region)?;
        Ok(BucketAccess {
            endpoint,
            region,
            authorities: self.objects_ca.as_ref().map(|file| data_dir.join(file)),
            credentials,
            encryption: self.encryption(),
        })
    }

    /// Selects the bucket's credentials. The `[store]` settings take precedence over environment variables, and among
    /// the variables an access key takes precedence over a role, as in Amazon's SDKs.
    fn credentials(
        &self,
        data_dir: &Path,
        environment: Environment<'_>,
        bucket_endpoint: Option<&str>,
        region: &str,
    ) -> anyhow::Result<CredentialSource> {
        if let Some(file) = &self.objects_credentials_file {
            return Ok(CredentialSource::File(data_dir.join(file)));
        }
        let has_role_settings =
            self.objects_role_arn.is_some() || self.objects_token_file.is_some();
        if let Some(key) = Credentials::from_lookup(environment).filter(|_| !has_role_settings) {
            return Ok(key.into());
        }
        let role_arn = self.objects_role_arn.clone().or_else(|| environment("AWS_ROLE_ARN"));
        let token_file = self.objects_token_file.as_ref().map(|file| data_dir.join(file));
        let token_file =
            token_file.or_else(|| environment("AWS_WEB_IDENTITY_TOKEN_FILE").map(Into::into));
        let (role_arn, token_file) = role_arn.zip(token_file).context(
            "no credentials for the bucket: name a file with `objects_credentials_file`, set AWS_ACCESS_KEY_ID and \
             AWS_SECRET_ACCESS_KEY, or name both `objects_role_arn` and `objects_token_file`",
        )?;
        let session_name = environment("AWS_ROLE_SESSION_NAME");
        let session_name = session_name.unwrap_or_else(|| "tributary-aggregator".to_owned());
        let configured_endpoint =
            self.objects_sts_endpoint.clone().or_else(|| environment("AWS_ENDPOINT_URL_STS"));
        let endpoint = configured_endpoint
            .map_or_else(|| self.default_token_service(bucket_endpoint, region), Ok)?;
        let identity = WebIdentity { endpoint, role_arn, session_name, token_file };
        Ok(CredentialSource::WebIdentity(identity))
    }

    /// Returns the default security token service (STS) endpoint. S3 servers other than Amazon's provide STS at the
    /// bucket's address, and web identity tokens meant for them must not be sent to Amazon. Conversely, a token from
    /// the environment may have been issued for Amazon, and must not be sent to those servers.
    fn default_token_service(
        &self,
        bucket_endpoint: Option<&str>,
        region: &str,
    ) -> anyhow::Result<String> {
        let is_amazon = |url: &str| url.trim_end_matches('/').ends_with(".amazonaws.com");
        let Some(custom_endpoint) = bucket_endpoint.filter(|url| !is_amazon(url)) else {
            return Ok(format!("https://sts.{region}.amazonaws.com"));
        };
        anyhow::ensure!(
            self.objects_token_file.is_some(),
            "the bucket is not on Amazon S3, and the token in AWS_WEB_IDENTITY_TOKEN_FILE may be meant for another \
             service: set `objects_sts_endpoint` to the service that should receive the token, or use other \
             credentials"
        );
        Ok(custom_endpoint.to_owned())
    }

    fn encryption(&self) -> Option<Encryption> {
        let implied = self.objects_kms_key.as_ref().map(|_| ObjectEncryption::Kms);
        let algorithm = match self.objects_encryption.or(implied)? {
            ObjectEncryption::S3 => "AES256",
            ObjectEncryption::Kms => "aws:kms",
            ObjectEncryption::DualKms => "aws:kms:dsse",
        };
        Some(Encryption { algorithm, kms_key: self.objects_kms_key.clone() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(text: &str) -> StoreConfig {
        toml::from_str(&format!("objects = 's3://b/p'\n{text}")).unwrap()
    }

    #[test]
    fn settings_override_the_environment_and_credentials_are_required() {
        let dir = tempfile::tempdir().unwrap();
        let error = settings("").bucket_access(dir.path(), &|_| None).unwrap_err().to_string();
        assert!(error.contains("no credentials") && error.contains("AWS_ACCESS_KEY_ID"), "{error}");
        // Every environment variable is set to its own name in lower case.
        let variables = |name: &str| Some(name.to_lowercase());
        let access = settings("").bucket_access(dir.path(), &variables).unwrap();
        assert_eq!(access.region, "aws_region");
        assert!(!format!("{access:?}").contains("aws_secret_access_key"));
        assert!(
            matches!(access.credentials, CredentialSource::Fixed(configured) if configured.key == "aws_access_key_id")
        );

        let configured = settings("objects_region = 'here'\nobjects_credentials_file = 'key'");
        let access = configured.bucket_access(dir.path(), &variables).unwrap();
        assert_eq!(access.region, "here");
        assert!(
            matches!(access.credentials, CredentialSource::File(configured) if configured == dir.path().join("key"))
        );
    }

    #[test]
    fn sts_endpoint_defaults_to_that_of_the_buckets_provider() {
        let variables = |name: &str| {
            ["AWS_ROLE_ARN", "AWS_WEB_IDENTITY_TOKEN_FILE"]
                .contains(&name)
                .then(|| name.to_lowercase())
        };
        let fips = "objects_endpoint = 'https://s3-fips.us-gov-west-1.amazonaws.com'\nobjects_region = 'us-gov-west-1'";
        let other = "objects_endpoint = 'https://s3.example.gov'";
        let error =
            settings(other).bucket_access(Path::new(""), &variables).unwrap_err().to_string();
        assert!(error.contains("objects_sts_endpoint"), "{error}");
        for (text, expected) in [
            ("", "https://sts.us-east-1.amazonaws.com"),
            (fips, "https://sts.us-gov-west-1.amazonaws.com"),
            (&format!("{other}\nobjects_token_file = 'token'"), "https://s3.example.gov"),
            (
                &format!("{other}\nobjects_sts_endpoint = 'https://sts.example.gov'"),
                "https://sts.example.gov",
            ),
        ] {
            let found =
                settings(text).bucket_access(Path::new(""), &variables).unwrap().credentials;
            assert!(
                matches!(&found, CredentialSource::WebIdentity(configured) if configured.endpoint == expected && configured.role_arn == "aws_role_arn"),
                "{found:?}"
            );
        }
        let both = settings("objects_role_arn = 'r'\nobjects_credentials_file = 'key'");
        assert!(both.check().unwrap_err().contains("either"));
    }

    #[test]
    fn kms_key_implies_kms_encryption_and_conflicts_with_aes256() {
        let key = "objects_kms_key = 'alias/models'";
        assert_eq!(settings(key).encryption().unwrap().algorithm, "aws:kms");
        assert_eq!(settings("").encryption(), None);
        let other = settings(&format!("{key}\nobjects_encryption = 'AES256'"));
        assert!(other.check().unwrap_err().contains("aws:kms"));
    }

    #[test]
    fn bucket_settings_require_an_s3_location() {
        let folder =
            StoreConfig { objects: Some("objects".into()), ..settings("objects_region = 'x'") };
        assert!(folder.check().unwrap_err().contains("require a bucket"));
        let other = StoreConfig { objects: Some("gs://b".into()), ..settings("") };
        assert!(other.check().unwrap_err().contains("s3://BUCKET"));
    }
}
