//! Downloads models from the hub or a mirror, with retries and resumption.

use std::cell::Cell;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use serde_json::{Value, json};
use tributary_files::base_model::{COMPANIONS, is_companion};

use crate::cache::{cached_file, describe_licence};
use crate::http::{Failure, Http};
use crate::incomplete::IncompleteFile;
use crate::settings::Settings;
use crate::{
    CONFIG, HubError, INDEX, MAX_CONFIG_BYTES, Model, WEIGHTS, input_file, list_weight_files,
    read_json,
};

/// Maximum size of a weights file, in bytes.
const MAX_WEIGHTS_BYTES: u64 = 1 << 40;

/// The file that records a completed download. In a model's folder it names the last downloaded commit of `main`; in a
/// commit's folder it shows that all files are present.
const DOWNLOAD_RECORD: &str = "last.json";

/// Maximum number of consecutive retries without progress.
const MAX_RETRIES: u32 = 5;

/// Maximum retry delay; a request that would have to wait longer fails instead. The hub's rate limits use five-minute
/// windows.
const MAX_PAUSE: Duration = Duration::from_secs(310);

/// Bytes between two progress messages.
const PROGRESS_STEP: u64 = 100_000_000;

/// The key of a download record which shows that the companion files were downloaded too. Releases before 0.6.0 omit it.
const HAS_COMPANIONS: &str = "companions";

/// What the hub states about a model at one commit.
struct Listing {
    commit: String,
    licence: Option<String>,
    /// The paths of its companion files; `None` if the hub, as some mirrors do, lists no files.
    companions: Option<Vec<String>>,
}

/// A client of the model hub.
pub struct Client {
    http: Http,
    /// The bytes of files that this client has received.
    received: AtomicU64,
}

impl std::fmt::Debug for Client {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Client").field("endpoint", &self.endpoint()).finish_non_exhaustive()
    }
}

impl Client {
    /// Creates a client from the settings that Hugging Face's own clients use: `HF_ENDPOINT`, `HF_TOKEN` or the token
    /// of `hf auth login`, `HF_HUB_OFFLINE`, `HF_HUB_DOWNLOAD_TIMEOUT`, and the usual variables for proxies.
    ///
    /// # Errors
    /// If the endpoint is not an HTTP or HTTPS URL.
    pub fn from_env() -> Result<Self, HubError> {
        Self::with_settings(Settings::from_env())
    }

    /// Creates a client for `endpoint`, ignoring the environment's endpoint, token and offline mode.
    ///
    /// # Errors
    /// As [`Client::from_env`].
    pub fn new(endpoint: String, token: Option<String>) -> Result<Self, HubError> {
        Self::with_settings(Settings { endpoint, token, is_offline: false, ..Settings::from_env() })
    }

    pub(crate) fn with_settings(settings: Settings) -> Result<Self, HubError> {
        Http::new(settings).map(|http| Self { http, received: AtomicU64::new(0) })
    }

    fn endpoint(&self) -> &str {
        &self.http.settings.endpoint
    }

    /// Downloads a model into a folder below `store`: the commit `revision`, or the newest commit of `main` if
    /// `revision` is `None`. In the latter case, the most recent download is used if the hub is unavailable or offline
    /// mode is on. `check` validates the model's configuration before the other files are downloaded. A file that the
    /// Hugging Face cache holds is linked instead of downloaded.
    ///
    /// # Errors
    /// [`HubError`].
    pub fn download(
        &self,
        (name, revision): (&str, Option<&str>),
        store: &Path,
        check: &dyn Fn(&Value) -> Result<(), String>,
        on_progress: &mut dyn FnMut(&str),
    ) -> Result<Model, HubError> {
        let model_dir = store.join(name.replace('/', "--"));
        let earlier = match revision {
            Some(commit) => earlier_download(store, name, commit),
            None => recorded_download(&model_dir, &model_dir),
        };
        if let Some(model) =
            earlier.as_ref().filter(|model| revision.is_some() && has_companions(&model.folder))
        {
            return Ok(model.clone());
        }
        let Listing { commit, licence, companions } =
            match self.fetch_listing(name, revision.unwrap_or("main"), on_progress) {
                Err(error @ (HubError::Http { .. } | HubError::Offline { .. })) => {
                    let earlier = earlier.ok_or(error)?;
                    if !self.http.settings.is_offline {
                        on_progress(&format!(
                            "{} cannot be reached; using the last download",
                            self.endpoint()
                        ));
                    }
                    if !has_companions(&earlier.folder) {
                        on_progress(&format!(
                            "the last download of {name} may lack its licence and other small files"
                        ));
                    }
                    return Ok(earlier);
                }
                result => result?,
            };
        let folder = model_dir.join(&commit);
        self.link_or_fetch((name, &commit, CONFIG), &folder, on_progress)?;
        // Downloads an optional file, and returns whether the repository has it. A 401 or 403 counts as a missing file:
        // an earlier request has shown that access is granted, and mirrors on object stores answer 403 for a file that
        // they lack.
        let mut fetch_optional =
            |file: &str| match self.link_or_fetch((name, &commit, file), &folder, on_progress) {
                Err(HubError::Missing { .. } | HubError::Denied { .. }) => Ok(false),
                other => other.map(|()| true),
            };
        let require = |exists: bool, file: &str| {
            let url = self.file_url((name, &commit, file));
            if exists { Ok(()) } else { Err(HubError::Missing { url }) }
        };
        let config_path = folder.join(CONFIG);
        let config = read_json(&config_path)?;
        check(&config).map_err(|problem| HubError::file(&config_path, problem))?;
        require(fetch_optional(input_file(&config))?, input_file(&config))?;
        let mut refused = Vec::new();
        match companions {
            Some(listed) => {
                for file in listed {
                    if !fetch_optional(&file)? {
                        refused.push(file);
                    }
                }
            }
            None if has_companions(&folder) => {}
            None => COMPANIONS.into_iter().try_for_each(|file| fetch_optional(file).map(drop))?,
        }
        if !fetch_optional(WEIGHTS)? {
            require(fetch_optional(INDEX)?, WEIGHTS)?;
            for shard in list_weight_files(&folder)? {
                require(fetch_optional(&shard)?, &shard)?;
            }
        }
        if !refused.is_empty() {
            let files = refused.join(", ");
            on_progress(&format!("the hub lists {files} for {name}, but does not serve them"));
        }
        let record =
            json!({ "revision": commit, "licence": licence, HAS_COMPANIONS: refused.is_empty() });
        let record = record.to_string();
        for record_dir in [&folder].into_iter().chain(revision.is_none().then_some(&model_dir)) {
            let path = record_dir.join(DOWNLOAD_RECORD);
            tributary_files::replace(&path, record.as_bytes(), None)
                .map_err(|e| HubError::file(&path, e))?;
        }
        Ok(Model { folder, revision: Some(commit), licence })
    }

    /// Puts one file of a model into `folder`, unless it is there.
    fn link_or_fetch(
        &self,
        (name, commit, file): (&str, &str, &str),
        folder: &Path,
        on_progress: &mut dyn FnMut(&str),
    ) -> Result<(), HubError> {
        let to = folder.join(file);
        let create_folder =
            |path: &Path| std::fs::create_dir_all(path).map_err(|e| HubError::file(path, e));
        let parent = to.parent().unwrap_or(folder);
        create_folder(folder)?;
        if let Some(cached) =
            cached_file(name, commit, file).and_then(|path| path.canonicalize().ok())
        {
            create_folder(parent)?;
            // If the link cannot be made, the file exists or is downloaded.
            let _ = std::os::unix::fs::symlink(cached, &to);
        }
        if parent.is_dir() {
            return self.fetch((name, commit, file), &to, None, on_progress);
        }
        // A subfolder is created only once its file has arrived. Removing an empty one could break another download.
        let staged = folder.join(format!(".{}", file.replace('/', "--")));
        self.fetch((name, commit, file), &staged, None, on_progress)?;
        create_folder(parent)?;
        match std::fs::rename(&staged, &to) {
            // Another download may have moved the file first.
            Err(error) if !to.is_file() => Err(HubError::file(&to, error)),
            _ => Ok(()),
        }
    }

    /// Queries the hub about a model at a revision.
    fn fetch_listing(
        &self,
        name: &str,
        revision: &str,
        on_progress: &mut dyn FnMut(&str),
    ) -> Result<Listing, HubError> {
        let url = format!("{}/api/models/{name}/revision/{revision}", self.endpoint());
        if !self.http.settings.is_offline {
            on_progress(&format!("asking {} for {name}", self.endpoint()));
        }
        let invalid = |problem: String| HubError::Http { url: url.clone(), problem };
        let mut text = Vec::new();
        self.with_retries(&url, &Cell::new(0), on_progress, &mut |_| {
            text.clear();
            let body = self.http.get(&url, 0)?;
            while let Some(chunk) =
                body.next_chunk()?.filter(|_| text.len() as u64 <= MAX_CONFIG_BYTES)
            {
                text.extend(chunk);
            }
            Ok(())
        })?;
        let model_info: Value =
            serde_json::from_slice(&text).map_err(|e| invalid(e.to_string()))?;
        let commit =
            model_info.get("sha").and_then(Value::as_str).filter(|sha| crate::is_commit(sha));
        let commit =
            commit.ok_or_else(|| invalid("the hub's response names no commit".to_owned()))?;
        if crate::is_commit(revision) && revision != commit {
            return Err(invalid(format!("the hub's response describes another commit, {commit}")));
        }
        let licence = describe_licence(|key| {
            let value = model_info.get("cardData")?.get(key)?;
            // A card may list several licences.
            value.get(0).unwrap_or(value).as_str()
        });
        let companions = model_info.get("siblings").and_then(Value::as_array).map(|files| {
            let paths = files.iter().filter_map(|file| file.get("rfilename")?.as_str());
            paths.filter(|path| is_companion(path)).map(str::to_owned).collect()
        });
        Ok(Listing { commit: commit.to_owned(), licence, companions })
    }

    /// Downloads one file of a model at a commit. `expected_file` holds the file's maximum length and its SHA-256. If
    /// `expected_file` is `None` and the file `to` exists, nothing is downloaded.
    ///
    /// # Errors
    /// [`HubError`]. The bytes received so far are kept under another name, and the next call resumes from them.
    pub fn fetch(
        &self,
        (name, revision, file): (&str, &str, &str),
        to: &Path,
        expected_file: Option<(u64, &str)>,
        on_progress: &mut dyn FnMut(&str),
    ) -> Result<(), HubError> {
        if expected_file.is_none() && to.is_file() {
            return Ok(());
        }
        let url = self.file_url((name, revision, file));
        let default_limit =
            if file.ends_with(".safetensors") { MAX_WEIGHTS_BYTES } else { MAX_CONFIG_BYTES };
        let expected =
            expected_file.map_or((default_limit, None), |(bytes, sha256)| (bytes, Some(sha256)));
        let file_error = |error| HubError::file(to, error);
        let mut out = IncompleteFile::open(to, expected).map_err(file_error)?;
        // Another process may have finished the download while `IncompleteFile::open` waited for the file lock.
        if expected_file.is_none() && to.is_file() {
            return Ok(());
        }
        let max_received = Cell::new(out.length());
        self.with_retries(&url, &max_received, on_progress, &mut |on_progress| {
            let body = self.http.get(&url, out.length())?;
            if body.offset == 0 {
                out.clear().map_err(file_error).map_err(Failure::Permanent)?;
            }
            while let Some(chunk) = body.next_chunk()? {
                self.count_received(chunk.len() as u64).map_err(Failure::Permanent)?;
                let before = out.length();
                out.append(&chunk).map_err(file_error).map_err(Failure::Permanent)?;
                max_received.set(max_received.get().max(out.length()));
                if out.length() / PROGRESS_STEP > before / PROGRESS_STEP {
                    on_progress(&format!("fetching {file}: {} MB", out.length() / 1_000_000));
                }
            }
            match body.total.filter(|total| *total != out.length()) {
                Some(total) => Err(Failure::Transient(
                    format!("received only {} of {total} bytes", out.length()),
                    None,
                )),
                None => Ok(()),
            }
        })?;
        out.finish().map_err(file_error)
    }

    fn count_received(&self, bytes: u64) -> Result<(), HubError> {
        let total = self.received.fetch_add(bytes, Ordering::Relaxed).saturating_add(bytes);
        match self.http.settings.max_download_mib {
            Some(limit) if total.div_ceil(1 << 20) > limit => Err(HubError::TooLarge(limit)),
            _ => Ok(()),
        }
    }

    fn file_url(&self, (name, revision, file): (&str, &str, &str)) -> String {
        format!("{}/{name}/resolve/{revision}/{file}", self.endpoint())
    }

    /// Repeats `attempt` after transient failures. The retry count is reset whenever `max_received`, the highest byte
    /// count so far, has grown. A hub that is unreachable from the start causes an error without any retry, because
    /// many nodes have no route to it.
    fn with_retries(
        &self,
        url: &str,
        max_received: &Cell<u64>,
        on_progress: &mut dyn FnMut(&str),
        attempt: &mut Attempt<'_>,
    ) -> Result<(), HubError> {
        let mut retries = 0;
        loop {
            let before = max_received.get();
            let (problem, requested_delay) = match attempt(on_progress) {
                Ok(()) => return Ok(()),
                Err(Failure::Permanent(error)) => return Err(error),
                Err(Failure::Unreachable(problem)) if retries == 0 => {
                    let problem = format!(
                        "{problem}. Set HF_ENDPOINT to use a mirror or HTTPS_PROXY to use a proxy, or give a folder \
                         with the model's files"
                    );
                    return Err(HubError::Http { url: url.to_owned(), problem });
                }
                Err(Failure::Unreachable(problem)) => (problem, None),
                Err(Failure::Transient(problem, pause)) => (problem, pause),
            };
            retries = if max_received.get() > before { 1 } else { retries + 1 };
            let pause =
                requested_delay.unwrap_or(self.http.settings.first_pause * (1 << (retries - 1)));
            if retries > MAX_RETRIES || pause > MAX_PAUSE {
                let problem =
                    format!("{problem}. Run the command again later; it resumes the download");
                return Err(HubError::Http { url: url.to_owned(), problem });
            }
            on_progress(&format!("{url}: {problem}; trying again in {} s", pause.as_secs()));
            std::thread::sleep(pause);
        }
    }
}

/// One attempt at a request; its argument reports progress.
type Attempt<'a> = dyn FnMut(&mut dyn FnMut(&str)) -> Result<(), Failure> + 'a;

/// Returns a model that has been downloaded into `store` at this commit.
pub(crate) fn earlier_download(store: &Path, name: &str, commit: &str) -> Option<Model> {
    let model_dir = store.join(name.replace('/', "--"));
    let downloads = [model_dir.join(commit), model_dir.clone()].into_iter();
    let mut downloads =
        downloads.filter_map(|record_dir| recorded_download(&model_dir, &record_dir));
    downloads.find(|model| model.revision.as_deref() == Some(commit))
}

/// Returns whether all companion files have been downloaded into a commit's folder.
fn has_companions(folder: &Path) -> bool {
    read_json(&folder.join(DOWNLOAD_RECORD))
        .is_ok_and(|record| record.get(HAS_COMPANIONS).is_some_and(|flag| flag == true))
}

/// Reads the download record in `record_dir`, and returns the model that it names if its files under `model_dir` are
/// complete.
fn recorded_download(model_dir: &Path, record_dir: &Path) -> Option<Model> {
    let record = read_json(&record_dir.join(DOWNLOAD_RECORD)).ok()?;
    let text = |field: &str| record.get(field).and_then(Value::as_str).map(str::to_owned);
    let revision = text("revision")?;
    let folder = model_dir.join(&revision);
    crate::is_complete(&folder).then(|| Model {
        folder,
        revision: Some(revision),
        licence: text("licence"),
    })
}
