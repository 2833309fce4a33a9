//! Writes downloaded files to their destination, from a local store or a remote connection.
//!
//! No file is moved into place before the download is complete. This module is independent of the sender.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use tokio_stream::{Stream, StreamExt as _};
use tributary_evidence::{
    JOB_LOG_FILE, MANIFEST, SOURCES, START, SUMS, WITHDRAWALS, roster, statement,
};
use tributary_files::{PartialFile, if_exists, save};
use tributary_messages::say;
use tributary_model_files::bundle::{self, DOCUMENTS, Form};
use tributary_model_files::provenance::SIGNATURE;
use tributary_model_files::tensor_file;
use tributary_wire::control::FileChunk;

/// The model's file name in a download.
pub const MODEL: &str = "model.safetensors";

/// The files that not every job's evidence has.
const OPTIONAL_EVIDENCE: [&str; 5] =
    [tensor_file::FILE, SOURCES, WITHDRAWALS, roster::FILE, statement::FILE];

/// The staging subfolder for an incomplete download. No downloaded file has this name.
const INCOMPLETE: &str = ".incomplete";

/// Interval between progress messages.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

/// Maximum size of a model card file, in bytes.
const MAX_CARD_BYTES: usize = 16 << 20;

/// The receiving end of a chunked file transfer.
pub struct FileReceiver {
    chunks: Pin<Box<dyn Stream<Item = anyhow::Result<FileChunk>> + Send>>,
    received: u64,
    total: Option<u64>,
    last_report: Instant,
}

impl FileReceiver {
    /// Creates a receiver for a stream of chunks.
    pub fn new(chunks: impl Stream<Item = anyhow::Result<FileChunk>> + Send + 'static) -> Self {
        Self { chunks: Box::pin(chunks), received: 0, total: None, last_report: Instant::now() }
    }

    /// Returns the next chunk, or `None` when the transfer is complete.
    async fn next_chunk(&mut self) -> anyhow::Result<Option<FileChunk>> {
        let Some(chunk) = self.chunks.next().await.transpose()? else {
            // Compare the received and the announced size, because a connection that a proxy cuts can look like the
            // end of the stream.
            let (received, total) = (self.received, self.total.unwrap_or(self.received));
            ensure!(
                received == total,
                "the connection ended after {received} of {total} bytes: try again"
            );
            return Ok(None);
        };
        self.total = chunk.total_bytes.or(self.total);
        self.received += chunk.data.len() as u64;
        if self.last_report.elapsed() >= PROGRESS_INTERVAL {
            say!("{}", progress(self.received, self.total));
            self.last_report = Instant::now();
        }
        Ok(Some(chunk))
    }

    /// Writes a job's evidence into a folder. Existing evidence there is unchanged until the download is complete.
    ///
    /// # Errors
    /// From the sender or the file system.
    pub async fn save_evidence(mut self, out: &Path) -> anyhow::Result<()> {
        let staging_area = StagingArea::within(out)?;
        let paths = self.stage(&staging_area, is_evidence).await?;
        for name in OPTIONAL_EVIDENCE {
            if !paths.iter().any(|path| path == name) {
                // These files are optional, so leftovers from another job could be mistaken for this job's.
                if_exists(fs::remove_file(out.join(name)))
                    .with_context(|| format!("replacing the contents of {}", out.display()))?;
            }
        }
        staging_area.put_in_place(paths, out, MANIFEST)?;
        create_folder(&out.join(SUMS))
    }

    /// Writes a signed release into an empty folder, because the release's signature must cover every file there.
    ///
    /// # Errors
    /// As for [`Self::save_evidence`], and if the folder is not empty.
    pub async fn save_signed_release(mut self, out: &Path) -> anyhow::Result<()> {
        check_empty_folder(out)?;
        let staging_area = StagingArea::within(out)?;
        // Any file name without a `/` is safe, because the folder has nothing to overwrite.
        let paths = self.stage(&staging_area, |path| !path.contains('/')).await?;
        staging_area.put_in_place(paths, out, SIGNATURE)
    }

    /// Writes the files whose paths `is_wanted` accepts into the staging folder, and returns their paths relative to
    /// that folder.
    async fn stage(
        &mut self,
        staging_area: &StagingArea,
        is_wanted: impl Fn(&str) -> bool,
    ) -> anyhow::Result<Vec<String>> {
        let mut paths: Vec<String> = Vec::new();
        let (mut current_path, mut file) = (String::new(), None);
        while let Some(FileChunk { path, data, .. }) = self.next_chunk().await? {
            if path != current_path {
                file = None;
                if is_wanted(&path) {
                    file = Some(staging_area.create(&path)?);
                    paths.push(path.clone());
                }
                current_path = path;
            }
            if let Some(file) = &mut file {
                let error_context = || format!("writing into {}", staging_area.0.display());
                file.write_all(&data).with_context(error_context)?;
            }
        }
        Ok(paths)
    }

    /// Writes an exported model, and beside it the model card, the privacy statement and any companion files that Hugging Face libraries need
    /// to load it. Returns a warning for each document that the aggregator did not send.
    ///
    /// # Errors
    /// As for [`Self::save_evidence`].
    pub async fn save_model(mut self, out: &Path) -> anyhow::Result<Vec<String>> {
        let mut model = PartialFile::begin(out)?;
        let mut frozen: Option<PartialFile> = None;
        let (mut has_model, mut texts) = (false, BTreeMap::<&str, Vec<u8>>::new());
        while let Some(FileChunk { path, data, .. }) = self.next_chunk().await? {
            if path == MODEL {
                model.write(&data)?;
                has_model = true;
            }
            if path == tensor_file::FILE {
                let file = match frozen.take() {
                    Some(file) => file,
                    None => PartialFile::begin(&out.with_file_name(tensor_file::FILE))?,
                };
                frozen.insert(file).write(&data)?;
            }
            // Accept only these names, so that the aggregator cannot choose a local path.
            if let Some(name) = DOCUMENTS.into_iter().find(|name| *name == path) {
                let text = texts.entry(name).or_default();
                text.extend(data);
                ensure!(
                    text.len() <= MAX_CARD_BYTES,
                    "received a {name} of more than {MAX_CARD_BYTES} bytes"
                );
            }
        }
        if !has_model {
            bail!("the aggregator sent no model");
        }
        frozen.map(PartialFile::finish).transpose()?;
        model.finish()?;
        for (name, text) in texts {
            save(&out.with_file_name(name), &text, false)?;
        }
        Ok(bundle::export(out, Form::Files, out)?)
    }
}

/// Checks that the destination folder of a signed release is absent or empty, apart from the staging folder of a killed
/// command.
///
/// # Errors
/// If it has files, or cannot be read.
pub fn check_empty_folder(folder: &Path) -> anyhow::Result<()> {
    let folder_name = folder.display();
    let entries = if_exists(fs::read_dir(folder)).with_context(|| folder_name.to_string())?;
    for entry in entries.into_iter().flatten() {
        ensure!(
            entry?.file_name() == INCOMPLETE,
            "{folder_name} already contains files, which the signature would not cover: specify a new folder"
        );
    }
    Ok(())
}

/// Whether a path belongs to evidence. This keeps the aggregator from overwriting other files in the folder.
fn is_evidence(path: &str) -> bool {
    let is_sum = |name: &str| {
        let round = name.strip_suffix(".bin").unwrap_or_default();
        round.len() >= 4 && round.bytes().all(|b| b.is_ascii_digit())
    };
    match path.split_once('/') {
        None => [MANIFEST, JOB_LOG_FILE].contains(&path) || OPTIONAL_EVIDENCE.contains(&path),
        Some((SUMS, name)) => is_sum(name),
        Some((START, name)) => {
            [MANIFEST, "state.bin", "certificate.bin", tributary_evidence::COMPARED_STATE]
                .contains(&name)
        }
        Some(_) => false,
    }
}

/// A staging subfolder, which is removed on drop.
struct StagingArea(PathBuf);

impl StagingArea {
    fn within(out: &Path) -> anyhow::Result<Self> {
        let folder = out.join(INCOMPLETE);
        // Remove the leftovers of a killed export.
        if_exists(fs::remove_dir_all(&folder)).with_context(|| folder.display().to_string())?;
        create_folder(&folder)?;
        Ok(Self(folder))
    }

    fn create(&self, path: &str) -> anyhow::Result<File> {
        let path = self.0.join(path);
        path.parent().map(create_folder).transpose()?;
        File::create_new(&path).with_context(|| format!("creating {}", path.display()))
    }

    /// Moves the staged files to `out`. The file named `last` (the manifest or the signature) is moved last: a folder
    /// is invalid without it, so a mixture of two downloads is never accepted. No `fsync` is needed, because verifying
    /// the evidence or release detects any damaged file.
    fn put_in_place(self, mut paths: Vec<String>, out: &Path, last: &str) -> anyhow::Result<()> {
        ensure!(paths.iter().any(|path| path == last), "the download lacks {last}");
        paths.sort_by_key(|path| path == last);
        if_exists(fs::remove_file(out.join(last)))
            .with_context(|| format!("replacing the contents of {}", out.display()))?;
        for path in paths {
            let to = out.join(&path);
            to.parent().map(create_folder).transpose()?;
            fs::rename(self.0.join(&path), &to)
                .with_context(|| format!("putting {} in place", to.display()))?;
        }
        Ok(())
    }
}

impl Drop for StagingArea {
    fn drop(&mut self) {
        // Ignore errors, because the next export removes any leftovers.
        let _ = fs::remove_dir_all(&self.0);
    }
}

fn create_folder(folder: &Path) -> anyhow::Result<()> {
    fs::create_dir_all(folder).with_context(|| format!("creating {}", folder.display()))
}

/// Formats a progress message.
fn progress(received: u64, total: Option<u64>) -> String {
    let megabytes = |bytes: u64| bytes / 1_000_000;
    match total {
        Some(total) => {
            let percent = received.saturating_mul(100) / total.max(1);
            match megabytes(total) {
                0 => format!("{percent} %"),
                whole => format!("{} of {whole} MB ({percent} %)", megabytes(received)),
            }
        }
        None => format!("{} MB", megabytes(received)),
    }
}

#[cfg(test)]
mod tests {
    use tributary_model_files::card;

    use super::*;

    fn chunk(path: &str, data: &str, total_bytes: Option<u64>) -> anyhow::Result<FileChunk> {
        Ok(FileChunk { path: path.into(), data: data.into(), total_bytes })
    }

    fn receiver(chunks: Vec<anyhow::Result<FileChunk>>) -> FileReceiver {
        FileReceiver::new(tokio_stream::iter(chunks))
    }

    fn names(folder: &Path) -> Vec<String> {
        let entries = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().file_name());
        let mut names: Vec<_> = entries.map(|name| name.into_string().unwrap()).collect();
        names.sort();
        names
    }

    #[tokio::test]
    async fn evidence_download_is_atomic() {
        let dir = tempfile::tempdir().unwrap();
        let out = dir.path().join("evidence");
        let read = |path: &str| fs::read_to_string(out.join(path)).unwrap();
        let download = |sum: &str, total| {
            let manifest = chunk(MANIFEST, "{}", total);
            receiver(vec![
                manifest,
                chunk("sums/0000.bin", "a", None),
                chunk("sums/0000.bin", sum, None),
            ])
        };
        // The total size is optional.
        download("b", None).save_evidence(&out).await.unwrap();
        assert_eq!(
            (names(&out), read("sums/0000.bin")),
            (vec![MANIFEST.into(), "sums".into()], "ab".into())
        );
        // The downloads are, in order: shorter than announced, interrupted, without a manifest, and with the manifest
        // sent twice.
        let failed_downloads = [
            vec![chunk(MANIFEST, "{1}", Some(9)), chunk("sums/0000.bin", "x", None)],
            vec![chunk(MANIFEST, "{1}", None), Err(anyhow::anyhow!("the connection was lost"))],
            vec![chunk("rounds.jsonl", "", None)],
            vec![chunk(MANIFEST, "{", None), chunk("a", "", None), chunk(MANIFEST, "}", None)],
        ];
        for chunks in failed_downloads {
            receiver(chunks).save_evidence(&out).await.unwrap_err();
            assert_eq!(
                (names(&out).len(), read(MANIFEST), read("sums/0000.bin")),
                (2, "{}".into(), "ab".into())
            );
        }
        // Files left by an interrupted export do not block a new one.
        fs::create_dir_all(out.join(INCOMPLETE).join("sums")).unwrap();
        download("c", Some(4)).save_evidence(&out).await.unwrap();
        assert_eq!((names(&out).len(), read("sums/0000.bin")), (2, "ac".into()));
    }

    #[tokio::test]
    async fn download_ignores_paths_outside_the_evidence_layout() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("job.toml"), "mine").unwrap();
        let files =
            [MANIFEST, "rounds.jsonl", "sums/0012.bin", "start/state.bin", "start/manifest.json"];
        let others = ["job.toml", "sums/12.bin", "sums/0012.sh", "start/run", "bin/0012.bin"];
        let chunks = files.iter().zip(others).flat_map(|(file, other)| [*file, other]);
        let chunks = chunks.map(|path| chunk(path, "theirs", None)).collect();
        receiver(chunks).save_evidence(dir.path()).await.unwrap();
        assert_eq!(fs::read_to_string(dir.path().join("job.toml")).unwrap(), "mine");
        let file_names = names(dir.path());
        assert_eq!(file_names, ["job.toml", MANIFEST, "rounds.jsonl", "start", "sums"]);
        assert_eq!(names(&dir.path().join("sums")), ["0012.bin"]);
        assert_eq!(names(&dir.path().join("start")), [MANIFEST, "state.bin"]);
    }

    #[tokio::test]
    async fn release_download_is_atomic_and_needs_an_empty_folder() {
        let dir = tempfile::tempdir().unwrap();
        let out = dir.path().join("release");
        let download = |last: &str| {
            let model = chunk(MODEL, "bytes", None);
            receiver(vec![model, chunk("../bad", "x", None), chunk(last, "signed", None)])
        };
        // This download fails, because it lacks the signature file.
        download("prov.json").save_signed_release(&out).await.unwrap_err();
        assert_eq!(names(&out), [""; 0]);
        download(SIGNATURE).save_signed_release(&out).await.unwrap();
        assert_eq!(names(&out), [MODEL, SIGNATURE]);
        let second_error =
            download(SIGNATURE).save_signed_release(&out).await.unwrap_err().to_string();
        assert!(second_error.contains("specify a new folder"), "{second_error}");
    }

    #[tokio::test]
    async fn incomplete_download_keeps_the_existing_model() {
        let dir = tempfile::tempdir().unwrap();
        let out = dir.path().join("heart.safetensors");
        fs::write(&out, "the last one").unwrap();
        let truncated = vec![chunk(MODEL, "half", Some(8)), chunk(card::JSON, "{}", None)];
        let without_model = vec![chunk("../model.safetensors", "x", None)];
        for chunks in [truncated, without_model] {
            receiver(chunks).save_model(&out).await.unwrap_err();
            assert_eq!(fs::read_to_string(&out).unwrap(), "the last one");
            assert_eq!(names(dir.path()), ["heart.safetensors"]);
        }
    }

    #[test]
    fn progress_shows_the_total_when_known() {
        assert_eq!(progress(1_500_000_000, Some(6_000_000_000)), "1500 of 6000 MB (25 %)");
        assert_eq!(progress(1_500_000, None), "1 MB");
        assert_eq!(progress(0, Some(0)), "0 %");
    }
}
