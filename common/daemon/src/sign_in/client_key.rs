//! Client authentication by `private_key_jwt` (OpenID Connect Core, 9; RFC 7523): a short-lived JWT that the client signs.

use std::path::Path;

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{
    ECDSA_P256_SHA256_FIXED_SIGNING, ECDSA_P384_SHA384_FIXED_SIGNING, EcdsaKeyPair,
    RSA_PKCS1_SHA256, RsaKeyPair,
};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::{Map, Value, json};
use tributary_transport::pki::credentials::private_key;
use zeroize::Zeroizing;

use super::secret::Secret;
use super::settings::ProviderSettings;

/// The value of `client_assertion_type`.
pub const ASSERTION_TYPE: &str = "urn:ietf:params:oauth:client-assertion-type:jwt-bearer";

/// How long an assertion is valid, in seconds. Login.gov asks for about five minutes.
const ASSERTION_SECONDS: i64 = 300;

/// The private key of this daemon as an OpenID Connect client. Signing does not use `jsonwebtoken`, because that crate
/// reads RSA keys only as PKCS #1, and OpenSSL writes PKCS #8.
pub enum ClientKey {
    Rsa(RsaKeyPair),
    /// An ECDSA key pair and its JWT `alg` name.
    Ecdsa(EcdsaKeyPair, &'static str),
}

impl ClientKey {
    /// Reads a PEM file, and rejects it if its permissions expose it to other users.
    pub fn from_file(path: &Path) -> Result<Self, String> {
        let pem = tributary_files::read_secret(path).map_err(|error| error.to_string())?;
        let unusable = || {
            format!(
                "{} must hold an unencrypted PEM key: RSA with at least 2048 bits, P-256 or P-384",
                path.display()
            )
        };
        let key = private_key(&pem).map_err(|_| unusable())?;
        let der = key.secret_der();
        if let Ok(pair) = RsaKeyPair::from_pkcs8(der).or_else(|_| RsaKeyPair::from_der(der)) {
            return Ok(Self::Rsa(pair));
        }
        let curves = [
            (&ECDSA_P256_SHA256_FIXED_SIGNING, "ES256"),
            (&ECDSA_P384_SHA384_FIXED_SIGNING, "ES384"),
        ];
        let mut keys = curves.into_iter().filter_map(|(curve, name)| {
            Some(Self::Ecdsa(EcdsaKeyPair::from_private_key_der(curve, der).ok()?, name))
        });
        keys.next().ok_or_else(unusable)
    }

    /// Creates a signed client assertion for one request to `token_endpoint`. `now` is the issue time in Unix seconds.
    pub fn assertion(
        &self,
        settings: &ProviderSettings,
        token_endpoint: &str,
        now: i64,
    ) -> Result<Zeroizing<String>, String> {
        let algorithm = match self {
            Self::Rsa(_) => "RS256",
            Self::Ecdsa(_, name) => name,
        };
        let fields = [
            ("alg", Some(algorithm)),
            ("typ", Some("JWT")),
            ("kid", settings.client_key_id.as_deref()),
        ];
        let header: Map<String, Value> = fields
            .into_iter()
            .filter_map(|(name, value)| Some((name.to_owned(), value?.into())))
            .collect();
        let claims = json!({
            "iss": settings.client,
            "sub": settings.client,
            "aud": token_endpoint,
            "jti": Secret::generate()?.reveal(),
            "iat": now,
            "exp": now + ASSERTION_SECONDS,
        });
        let signed =
            [header.into(), claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
        let signature =
            self.sign(signed.as_bytes()).map_err(|_| "cannot sign with the client key")?;
        Ok(Zeroizing::new(format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature))))
    }

    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, aws_lc_rs::error::Unspecified> {
        let random = SystemRandom::new();
        match self {
            Self::Rsa(pair) => {
                let mut signature = vec![0; pair.public_modulus_len()];
                pair.sign(&RSA_PKCS1_SHA256, &random, message, &mut signature)?;
                Ok(signature)
            }
            Self::Ecdsa(pair, _) => Ok(pair.sign(&random, message)?.as_ref().to_vec()),
        }
    }
}
