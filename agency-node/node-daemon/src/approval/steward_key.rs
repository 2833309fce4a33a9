//! A data steward's key file, which is either encrypted with a passphrase or plain with mode 0600.
//!
//! Encryption uses PBKDF2-HMAC-SHA-256 and AES-256-GCM from the project's single cryptographic library. The node
//! registers only the public key. Anyone with the file and its passphrase can act as the steward.

use std::num::NonZeroU32;
use std::path::Path;

use aws_lc_rs::aead::{AES_256_GCM, Aad, Nonce, RandomizedNonceKey};
use aws_lc_rs::{pbkdf2, rand};
use serde::{Deserialize, Serialize};
use tributary_files::FileError;
use tributary_secagg::{Identity, VerifyingKey};
use zeroize::{Zeroize as _, Zeroizing};

/// Version of the format.
const VERSION: u32 = 1;

/// PBKDF2 iteration count for new files (OWASP's 2023 recommendation).
const ITERATIONS: u32 = 600_000;

/// Accepted iteration counts in a file: high enough to slow down passphrase guessing, and low enough that key
/// derivation finishes in reasonable time.
const ITERATION_RANGE: std::ops::RangeInclusive<u32> = 1000..=20_000_000;

/// Minimum passphrase length, in bytes.
pub const MIN_PASSPHRASE_BYTES: usize = 12;

/// A steward's name and key.
pub struct StewardKey {
    /// The steward's name.
    pub name: String,
    /// The steward's signing key pair.
    pub identity: Identity,
}

/// The metadata of a key file, which is readable without decryption.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyFile {
    /// The steward that the file names.
    pub name: String,
    /// Whether the key is encrypted with a passphrase.
    pub is_encrypted: bool,
}

/// Why a key file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum KeyFileError {
    /// A file system error.
    #[error(transparent)]
    File(FileError),
    /// Other users can read the file.
    #[error(
        "{0}: `tributary node steward remove` revokes this key, and `steward add` creates a new key"
    )]
    Exposed(FileError),
    /// Not a key file.
    #[error("{path} is not a steward's key file: {problem}")]
    Malformed {
        /// The file.
        path: String,
        /// Description of the problem.
        problem: String,
    },
    /// A passphrase is needed.
    #[error(
        "{path} is encrypted: give its passphrase with --passphrase-file FILE (`-` reads it from standard input)"
    )]
    Sealed {
        /// The file.
        path: String,
    },
    /// Decryption failed.
    #[error("{path} cannot be decrypted with this passphrase, or the file was modified")]
    Passphrase {
        /// The file.
        path: String,
    },
    /// The passphrase is too short.
    #[error(
        "the passphrase has {found} bytes, but at least {MIN_PASSPHRASE_BYTES} are needed; --no-passphrase leaves the \
         key file unencrypted, readable only by its owner"
    )]
    PassphraseTooShort {
        /// The passphrase's length in bytes.
        found: usize,
    },
    /// The cryptographic library failed.
    #[error("the cryptographic library failed; check the system's randomness source")]
    Library,
}

/// The serialised form of a key file.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Fields {
    /// The format version. The field's name also identifies the type of file.
    tributary_steward_key: u32,
    name: String,
    /// The public key, in hex.
    public: String,
    /// The private key as PKCS#8 in hex, if the file is not encrypted. Otherwise `sealed` holds the ciphertext.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    secret: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    sealed: Option<Sealed>,
}

/// An encrypted private key: the PBKDF2 iteration count, and the salt, nonce and ciphertext (`text`) in hex.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Sealed {
    iterations: u32,
    salt: String,
    nonce: String,
    text: String,
}

impl Drop for Fields {
    fn drop(&mut self) {
        self.secret.zeroize();
    }
}

impl std::fmt::Debug for StewardKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "StewardKey {{ name: {:?}, identity: <redacted> }}", self.name)
    }
}

impl From<FileError> for KeyFileError {
    fn from(error: FileError) -> Self {
        match error {
            FileError::Exposed { .. } => Self::Exposed(error),
            other => Self::File(other),
        }
    }
}

impl KeyFile {
    /// Reads a key file's metadata.
    ///
    /// # Errors
    /// If others may read it, or it is not a key file.
    pub fn inspect(path: &Path) -> Result<Self, KeyFileError> {
        let fields =
            Fields::parse(&tributary_files::read_secret(path)?, &path.display().to_string())?;
        Ok(Self { name: fields.name.clone(), is_encrypted: fields.sealed.is_some() })
    }
}

impl Fields {
    fn parse(text: &str, path: &str) -> Result<Self, KeyFileError> {
        let malformed = |problem: &str| malformed(path, problem);
        // Discard the parser's error message, because it could quote the private key.
        let fields: Self =
            toml::from_str(text).map_err(|_| malformed("the file cannot be parsed"))?;
        if fields.tributary_steward_key != VERSION {
            return Err(malformed("the file format version is not supported"));
        }
        crate::consent::check_steward_name(&fields.name)
            .map_err(|error| malformed(&error.to_string()))?;
        Ok(fields)
    }
}

fn malformed(path: &str, problem: &str) -> KeyFileError {
    KeyFileError::Malformed { path: path.to_owned(), problem: problem.to_owned() }
}

impl StewardKey {
    /// Writes the key to a file, encrypted if a passphrase is given.
    ///
    /// # Errors
    /// Fails if the passphrase is too short or the file cannot be written.
    pub fn save(&self, path: &Path, passphrase: Option<&str>) -> Result<(), KeyFileError> {
        let text = self.to_text(passphrase, ITERATIONS)?;
        Ok(tributary_files::save(path, text.as_bytes(), true)?)
    }

    /// Reads the key from a file.
    ///
    /// # Errors
    /// If others may read the file, it is not a key, or the passphrase is wrong or missing.
    pub fn load(path: &Path, passphrase: Option<&str>) -> Result<Self, KeyFileError> {
        let text = tributary_files::read_secret(path)?;
        Self::from_text(&text, passphrase, &path.display().to_string())
    }

    fn to_text(
        &self,
        passphrase: Option<&str>,
        iterations: u32,
    ) -> Result<Zeroizing<String>, KeyFileError> {
        let (name, public) = (self.name.clone(), self.identity.verifying_key().to_string());
        let pkcs8 = self.identity.to_pkcs8();
        let mut fields =
            Fields { tributary_steward_key: VERSION, name, public, secret: None, sealed: None };
        match passphrase {
            None => fields.secret = Some(hex::encode(&*pkcs8)),
            Some(passphrase) if passphrase.len() < MIN_PASSPHRASE_BYTES => {
                return Err(KeyFileError::PassphraseTooShort { found: passphrase.len() });
            }
            Some(passphrase) => {
                let mut salt = [0; 16];
                rand::fill(&mut salt).map_err(|_| KeyFileError::Library)?;
                // Reserve space for the authentication tag, because a reallocation would leave a copy of the key in
                // memory.
                let mut text = Zeroizing::new(Vec::with_capacity(pkcs8.len() + 64));
                text.extend_from_slice(&pkcs8);
                let key = derive_key(passphrase, &salt, iterations)?;
                let aad = associated_data(&fields.name, &fields.public);
                let nonce = key
                    .seal_in_place_append_tag(Aad::from(aad), &mut *text)
                    .map_err(|_| KeyFileError::Library)?;
                fields.sealed = Some(Sealed {
                    iterations,
                    salt: hex::encode(salt),
                    nonce: hex::encode(nonce.as_ref()),
                    text: hex::encode(&*text),
                });
            }
        }
        toml::to_string(&fields).map(Zeroizing::new).map_err(|_| KeyFileError::Library)
    }

    fn from_text(text: &str, passphrase: Option<&str>, path: &str) -> Result<Self, KeyFileError> {
        let malformed = |problem: &str| malformed(path, problem);
        let fields = Fields::parse(text, path)?;
        let pkcs8 = match (&fields.secret, &fields.sealed, passphrase) {
            (Some(secret), None, _) => Zeroizing::new(
                hex::decode(secret).map_err(|_| malformed("a field is not valid hexadecimal"))?,
            ),
            (None, Some(_), None) => return Err(KeyFileError::Sealed { path: path.to_owned() }),
            (None, Some(sealed), Some(passphrase)) => {
                decrypt(&fields, sealed, passphrase, &malformed, path)?
            }
            _ => return Err(malformed("the file must hold exactly one key, encrypted or plain")),
        };
        let identity = Identity::from_pkcs8(&pkcs8).map_err(|e| malformed(&e.to_string()))?;
        let public =
            VerifyingKey::from_hex(&fields.public).map_err(|_| malformed("invalid public key"))?;
        if identity.verifying_key() != public {
            return Err(malformed("its public and private keys do not match"));
        }
        Ok(Self { name: fields.name.clone(), identity })
    }
}

fn decrypt(
    fields: &Fields,
    sealed: &Sealed,
    passphrase: &str,
    malformed: &dyn Fn(&str) -> KeyFileError,
    path: &str,
) -> Result<Zeroizing<Vec<u8>>, KeyFileError> {
    if !ITERATION_RANGE.contains(&sealed.iterations) {
        return Err(malformed("invalid number of iterations"));
    }
    let bytes =
        |text: &str| hex::decode(text).map_err(|_| malformed("a field is not valid hexadecimal"));
    let nonce: [u8; 12] =
        bytes(&sealed.nonce)?.try_into().map_err(|_| malformed("invalid nonce length"))?;
    let key = derive_key(passphrase, &bytes(&sealed.salt)?, sealed.iterations)?;
    let mut text = Zeroizing::new(bytes(&sealed.text)?);
    let aad = associated_data(&fields.name, &fields.public);
    let decrypted =
        key.open_in_place(Nonce::assume_unique_for_key(nonce), Aad::from(aad), &mut text);
    let length = decrypted.map_err(|_| KeyFileError::Passphrase { path: path.to_owned() })?.len();
    text.truncate(length);
    Ok(text)
}

fn derive_key(
    passphrase: &str,
    salt: &[u8],
    iterations: u32,
) -> Result<RandomizedNonceKey, KeyFileError> {
    let iterations = NonZeroU32::new(iterations).ok_or(KeyFileError::Library)?;
    let mut key = Zeroizing::new([0_u8; 32]);
    let bytes = passphrase.as_bytes();
    pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, iterations, salt, bytes, &mut *key);
    RandomizedNonceKey::new(&AES_256_GCM, &*key).map_err(|_| KeyFileError::Library)
}

/// Returns the associated data, which binds the name and public key to the encrypted key.
fn associated_data(name: &str, public: &str) -> Vec<u8> {
    [b"tributary/steward-key/v1:", name.as_bytes(), b":", public.as_bytes()].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key() -> StewardKey {
        StewardKey { name: "jane".into(), identity: Identity::generate().unwrap() }
    }

    fn read(text: &str, passphrase: Option<&str>) -> Result<StewardKey, KeyFileError> {
        StewardKey::from_text(text, passphrase, "key.toml")
    }

    #[test]
    fn encrypted_key_needs_its_passphrase_and_detects_tampering() {
        let key = key();
        let text = key.to_text(Some("correct horse battery"), 1000).unwrap();
        let secret = hex::encode(&*key.identity.to_pkcs8());
        // Skip the first 32 hex digits, which are the PKCS#8 header.
        assert!(!text.contains(&secret[32..64]), "the file contains the plaintext key");
        let loaded = read(&text, Some("correct horse battery")).unwrap();
        assert_eq!(loaded.identity.verifying_key(), key.identity.verifying_key());
        for wrong in ["correct horse batterz", ""] {
            let error = read(&text, Some(wrong)).unwrap_err();
            assert!(matches!(error, KeyFileError::Passphrase { .. }), "{error}");
        }
        assert!(matches!(read(&text, None), Err(KeyFileError::Sealed { .. })));
        let renamed = text.replace("name = \"jane\"", "name = \"john\"");
        assert_ne!(renamed, *text);
        assert!(
            read(&renamed, Some("correct horse battery")).is_err(),
            "a changed steward name must fail decryption"
        );
        let excessive_iterations = text.replace("iterations = 1000", "iterations = 4294967295");
        assert!(matches!(
            read(&excessive_iterations, Some("x")),
            Err(KeyFileError::Malformed { .. })
        ));
        assert!(matches!(
            key.to_text(Some("short"), 1000),
            Err(KeyFileError::PassphraseTooShort { found: 5 })
        ));
    }

    #[test]
    fn plain_key_needs_mode_0600_and_errors_do_not_leak_it() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("key.toml");
        let key = key();
        key.save(&path, None).unwrap();
        let expected = KeyFile { name: "jane".into(), is_encrypted: false };
        assert_eq!(KeyFile::inspect(&path).unwrap(), expected);
        let loaded = StewardKey::load(&path, None).unwrap();
        assert_eq!(loaded.identity.verifying_key(), key.identity.verifying_key());
        let text = std::fs::read_to_string(&path).unwrap();
        let secret = hex::encode(&*key.identity.to_pkcs8());
        let broken = text.replace("name =", "nname =");
        let error = read(&broken, None).unwrap_err().to_string();
        assert!(!error.contains(&secret[..16]), "{error}");
        #[cfg(unix)]
        {
            use std::os::unix::fs::PermissionsExt;
            std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o644)).unwrap();
            let error = StewardKey::load(&path, None).unwrap_err().to_string();
            assert!(error.contains("secret") && error.contains("steward remove"), "{error}");
        }
        assert!(!format!("{key:?}").contains(&secret[..16]));
    }
}
