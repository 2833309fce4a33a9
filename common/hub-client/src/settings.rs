//! The environment variables and files by which Hugging Face's own clients are configured.

use std::path::PathBuf;
use std::time::Duration;

const DEFAULT_ENDPOINT: &str = "https://huggingface.co";

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);

/// The environment variable that limits the MiB that one client downloads.
pub const MAX_DOWNLOAD_VARIABLE: &str = "TRIBUTARY_MAX_DOWNLOAD_MIB";

/// Connection settings for the Hugging Face model hub.
#[derive(Clone)]
pub(crate) struct Settings {
    /// The hub or a mirror, without a final slash.
    pub endpoint: String,
    /// The user's access token for the hub.
    pub token: Option<String>,
    /// Whether offline mode is set, in which no request is sent.
    pub is_offline: bool,
    /// The idle timeout of a connection.
    pub timeout: Duration,
    /// The pause before the first retry; it doubles with each further one.
    pub first_pause: Duration,
    /// The limit on all files that the client downloads, in MiB.
    pub max_download_mib: Option<u64>,
}

impl Settings {
    pub fn from_env() -> Self {
        Self::from_variables(&variable)
    }

    fn from_variables(variable: &dyn Fn(&str) -> Option<String>) -> Self {
        let endpoint = variable("HF_ENDPOINT").unwrap_or_else(|| DEFAULT_ENDPOINT.to_owned());
        let stored_token = || {
            let default_path = || Some(hugging_face_home(variable)?.join("token"));
            let path = variable("HF_TOKEN_PATH").map(PathBuf::from).or_else(default_path)?;
            std::fs::read_to_string(path).ok()
        };
        let token = variable("HF_TOKEN").or_else(|| variable("HUGGING_FACE_HUB_TOKEN"));
        let token = token.or_else(stored_token).map(|token| token.trim().to_owned());
        let is_true = |value: String| ["1", "on", "yes", "true"].contains(&&*value.to_lowercase());
        let seconds = variable("HF_HUB_DOWNLOAD_TIMEOUT").and_then(|text| text.parse::<u16>().ok());
        Self {
            endpoint: endpoint.trim_end_matches('/').to_owned(),
            token: token.filter(|token| !token.is_empty()),
            is_offline: ["HF_HUB_OFFLINE", "TRANSFORMERS_OFFLINE"]
                .iter()
                .any(|name| variable(name).is_some_and(is_true)),
            timeout: seconds.map_or(DEFAULT_TIMEOUT, |n| Duration::from_secs(n.max(1).into())),
            first_pause: Duration::from_secs(1),
            // A value that is not a number allows nothing, so that a typing error cannot lift the limit.
            max_download_mib: variable(MAX_DOWNLOAD_VARIABLE)
                .map(|text| text.trim().parse().unwrap_or(0)),
        }
    }
}

/// The folder in which Hugging Face's clients cache models.
pub(crate) fn cache_folder() -> Option<PathBuf> {
    variable("HF_HUB_CACHE")
        .map(PathBuf::from)
        .or_else(|| Some(hugging_face_home(&variable)?.join("hub")))
}

fn hugging_face_home(variable: &dyn Fn(&str) -> Option<String>) -> Option<PathBuf> {
    let path = |name| variable(name).map(PathBuf::from);
    let cache = || path("XDG_CACHE_HOME").or_else(|| Some(path("HOME")?.join(".cache")));
    path("HF_HOME").or_else(|| Some(cache()?.join("huggingface")))
}

/// Reads an environment variable. A blank value counts as unset.
fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.trim().is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(variables: &[(&str, &str)]) -> Settings {
        Settings::from_variables(&|name| {
            variables.iter().find(|(key, _)| *key == name).map(|(_, value)| (*value).to_owned())
        })
    }

    #[test]
    fn stored_token_is_used_unless_hf_token_is_set() {
        let home = tempfile::tempdir().unwrap();
        let folder = home.path().join(".cache/huggingface");
        std::fs::create_dir_all(&folder).unwrap();
        let home = ("HOME", home.path().to_str().unwrap());
        assert_eq!(settings(&[home]).token, None);
        std::fs::write(folder.join("token"), "hf_stored\n").unwrap();
        assert_eq!(settings(&[home]).token.as_deref(), Some("hf_stored"));
        assert_eq!(settings(&[home, ("HF_TOKEN", "hf_set")]).token.as_deref(), Some("hf_set"));
        assert_eq!(settings(&[home, ("HF_HOME", "/nonexistent")]).token, None);
    }

    #[test]
    fn offline_mode_accepts_common_boolean_values() {
        for (value, expected) in [("1", true), ("TRUE", true), ("yes", true), ("0", false)] {
            assert_eq!(settings(&[("HF_HUB_OFFLINE", value)]).is_offline, expected, "{value}");
        }
    }
}
