//! Downloads one pinned file with `pip download`, and shows a progress bar.
//!
//! pip is given the pinned SHA-256 digest (`--require-hashes`), so it rejects a wrong file before running any code from
//! that file. This matters for a source archive, whose `setup.py` pip runs to read the metadata. This module then
//! checks the digest again.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};

use indicatif::{ProgressBar, ProgressStyle};

use crate::digest::sha256_file;
use crate::packages::{Kind, Package};
use crate::{CancelCheck, files, python};

const PROGRESS_TEMPLATE: &str =
    "  {prefix:24} [{bar:30}] {bytes}/{total_bytes} {bytes_per_sec} {eta}";

/// The options that select the same wheel whichever Python runs pip.
const WHEEL_OPTIONS: &str =
    "--only-binary=:all: --python-version 3.11 --implementation cp --abi cp311";

/// Downloads a package into the dedicated folder `work_dir`, and returns the verified file.
///
/// pip's temporary files also go below `work_dir`, because they may be too large for `/tmp`.
///
/// # Errors
/// If the download fails. The message quotes the last lines of pip's output, and names the environment variables that
/// may fix the problem.
pub fn download(
    package: &Package,
    work_dir: &Path,
    check_cancelled: CancelCheck,
) -> Result<PathBuf> {
    let python = python::find_with_pip().map_err(|problem| {
        anyhow!("downloading {} needs pip, but {problem}", package.requirement())
    })?;
    let (dest, tmp) = (work_dir.join("files"), work_dir.join("tmp"));
    files::make_folder(&dest)?;
    files::make_folder(&tmp)?;
    let requirements = work_dir.join("requirements.txt");
    let pinned = format!("{} --hash=sha256:{}\n", package.requirement(), package.sha256);
    files::write(&requirements, pinned)?;
    let log_path = work_dir.join("pip.log");
    let log = files::create(&log_path)?;
    let errors = log.try_clone().context("cannot redirect pip's errors to its log")?;

    let mut child = unconstrained(&python)
        .args(arguments(package, &requirements, &dest))
        .env("TMPDIR", &tmp)
        .stdin(Stdio::null())
        .stdout(log)
        .stderr(errors)
        .spawn()
        .with_context(|| format!("cannot start {}", python.display()))?;
    let bar = bytes_bar(&package.requirement(), package.bytes);
    let status = loop {
        if let Some(status) = child.try_wait().context("cannot wait for pip")? {
            break status;
        }
        // pip's temporary folders may disappear while their size is measured.
        bar.set_position(files::size_below(work_dir).unwrap_or(bar.position()).min(package.bytes));
        std::thread::sleep(Duration::from_millis(100));
        if let Err(cancellation) = check_cancelled() {
            // Ignore errors: the process may already have exited.
            let _ = child.kill();
            let _ = child.wait();
            return Err(cancellation);
        }
    };
    bar.finish_and_clear();
    check_cancelled()?;
    if !status.success() {
        let output = fs::read(&log_path).unwrap_or_default();
        bail!(
            "{}",
            download_failure_message(package, &output_tail(&String::from_utf8_lossy(&output)))
        );
    }
    find_verified_file(package, &dest)
}

/// Installs a wheel with all its dependencies into the folder `target`, and shows pip's output. Only the wheel's own digest is
/// verified, because it chooses its dependencies. pip's temporary files go into `work_dir`.
///
/// # Errors
/// If pip is missing or fails, or the wheel has another digest.
pub fn install(package: &Package, target: &Path, work_dir: &Path) -> Result<()> {
    let python = python::find_with_pip().map_err(|problem| {
        anyhow!("installing {} needs pip, but {problem}", package.requirement())
    })?;
    let wheel = download(package, &work_dir.join(package.name), || Ok(()))?;
    let options = "-m pip install --no-cache-dir --disable-pip-version-check --no-input --no-compile --no-warn-conflicts";
    let platforms = (5..=28).map(|minor| format!("manylinux_2_{minor}_x86_64"));
    let platforms = platforms.chain(["manylinux2014_x86_64".to_owned()]);
    let status = unconstrained(&python)
        .args(options.split(' ').chain(WHEEL_OPTIONS.split(' ')))
        .args(platforms.map(|platform| format!("--platform={platform}")))
        .arg("--target")
        .arg(target)
        .arg(wheel)
        .env("TMPDIR", work_dir)
        .status()
        .with_context(|| format!("cannot start {}", python.display()))?;
    if !status.success() {
        bail!("{}", download_failure_message(package, "    (see above)"));
    }
    Ok(())
}

/// Returns a command for `python` in which pip ignores the user's constraints, by which NVIDIA's containers pin their own PyTorch.
/// They concern the user's environment, and nothing is installed there.
fn unconstrained(python: &Path) -> Command {
    let mut command = Command::new(python);
    // Unlike an unset variable, an empty file also overrides `constraint` in pip's configuration files.
    command.env("PIP_CONSTRAINT", "/dev/null").env_remove("PIP_BUILD_CONSTRAINT");
    command
}

fn arguments(package: &Package, requirements: &Path, dest: &Path) -> Vec<std::ffi::OsString> {
    let common_arguments = "-m pip download --no-deps --no-cache-dir --disable-pip-version-check --no-input --require-hashes";
    let mut args: Vec<std::ffi::OsString> = common_arguments.split(' ').map(Into::into).collect();
    match package.kind {
        // With `--no-binary=:all:`, pip would also build its build dependencies from source.
        Kind::Source => args.push(format!("--no-binary={}", package.name).into()),
        Kind::Wheel { platform } => {
            args.extend(WHEEL_OPTIONS.split(' ').map(Into::into));
            args.extend(["--platform", platform].map(Into::into));
        }
    }
    args.extend(["--dest".into(), dest.into(), "--requirement".into(), requirements.into()]);
    args
}

/// The one file in `dest` that has the pinned digest.
fn find_verified_file(package: &Package, dest: &Path) -> Result<PathBuf> {
    let mut mismatches = Vec::new();
    for path in files::list_recursively(dest)? {
        let digest = sha256_file(&path)?;
        if digest == package.sha256 {
            return Ok(path);
        }
        mismatches.push(format!("{} has {digest}", path.display()));
    }
    bail!(
        "{} does not have the pinned SHA-256 {} ({}): the package index served a different file, which was not used",
        package.requirement(),
        package.sha256,
        if mismatches.is_empty() {
            "pip did not download any file".to_owned()
        } else {
            mismatches.join(", ")
        }
    )
}

fn download_failure_message(package: &Package, output: &str) -> String {
    format!(
        "pip could not download {}. Its last output:\n\
         {output}\n\
         If this machine reaches packages through an index mirror, set PIP_INDEX_URL to the mirror's simple index \
         (or PIP_FIND_LINKS to a folder with the files) and run the same command again; behind a proxy set \
         HTTPS_PROXY, and for a private certificate authority set PIP_CERT.",
        package.requirement()
    )
}

/// The last lines of what a program wrote, indented.
fn output_tail(text: &str) -> String {
    let lines: Vec<&str> = text.trim_end().lines().collect();
    let tail = lines.iter().skip(lines.len().saturating_sub(12));
    tail.map(|line| format!("    {line}")).collect::<Vec<_>>().join("\n")
}

/// Returns a progress bar for bytes, with speed and remaining time. It is hidden without a terminal.
pub fn bytes_bar(label: &str, total: u64) -> ProgressBar {
    let bar = ProgressBar::new(total).with_prefix(label.to_owned());
    // Fall back to the default style if the template is invalid. A test checks that the template is valid.
    match ProgressStyle::with_template(PROGRESS_TEMPLATE) {
        Ok(style) => bar.with_style(style.progress_chars("=> ")),
        Err(_) => bar,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::digest::sha256_bytes;

    const SOURCE: Package =
        Package { name: "example", version: "1.0", sha256: "", bytes: 1, kind: Kind::Source };
    const WHEEL: Package =
        Package { kind: Kind::Wheel { platform: "manylinux_2_28_x86_64" }, ..SOURCE };

    fn text(package: &Package) -> String {
        let args = arguments(package, Path::new("r.txt"), Path::new("d"));
        let words: Vec<_> = args.iter().map(|a| a.to_string_lossy().into_owned()).collect();
        words.join(" ")
    }

    #[test]
    fn wheel_selection_is_independent_of_the_local_python() {
        let line = text(&WHEEL);
        for pin in ["--python-version 3.11", "--abi cp311", "--platform manylinux_2_28_x86_64"] {
            assert!(line.contains(pin), "{line}");
        }
        assert!(line.contains("--require-hashes") && line.contains("--no-deps"), "{line}");
        assert!(!text(&SOURCE).contains("--platform"));
    }

    #[test]
    fn the_users_constraints_are_replaced() {
        let command = unconstrained(Path::new("python3"));
        let (_, file) = command.get_envs().find(|(name, _)| *name == "PIP_CONSTRAINT").unwrap();
        assert_eq!(fs::read_to_string(file.unwrap()).unwrap(), "");
    }

    #[test]
    fn only_the_pinned_file_is_accepted() {
        let dir = tempfile::tempdir().unwrap();
        let digest: &'static str = sha256_bytes(b"right").leak();
        let package = Package { sha256: digest, ..SOURCE };
        let error = find_verified_file(&package, dir.path()).unwrap_err().to_string();
        assert!(error.contains("did not download any file"), "{error}");
        fs::write(dir.path().join("a.tar.gz"), b"wrong").unwrap();
        let error = find_verified_file(&package, dir.path()).unwrap_err().to_string();
        assert!(error.contains("pinned SHA-256"), "{error}");
        fs::write(dir.path().join("b.tar.gz"), b"right").unwrap();
        assert_eq!(find_verified_file(&package, dir.path()).unwrap(), dir.path().join("b.tar.gz"));
    }

    #[test]
    fn failure_message_names_pip_index_url_and_no_host() {
        let advice = download_failure_message(&WHEEL, "    ERROR: none");
        assert!(advice.contains("PIP_INDEX_URL") && !advice.contains("://"), "{advice}");
    }

    #[test]
    fn progress_template_parses_and_output_tail_keeps_last_lines() {
        assert!(ProgressStyle::with_template(PROGRESS_TEMPLATE).is_ok());
        let text = (0..20).map(|n| format!("{n}\n")).collect::<String>();
        assert!(
            output_tail(&text).starts_with("    8\n") && output_tail(&text).ends_with("    19")
        );
    }
}
