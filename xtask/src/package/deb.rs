//! Builds a Debian package: stages the files as they will be installed, and packs them with `dpkg-deb`.

use std::fs;
use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use flate2::Compression;
use flate2::write::GzEncoder;
use tributary_flights::files;

use super::contents::Package;
use super::programs::{Programs, TRAINER, required_glibc_version};
use crate::demo::Profile;
use crate::support::command::capture;
use crate::support::repo::Repo;

/// Each shell with its completions folder, and the prefix and suffix of a completion file's name.
const COMPLETIONS: [(&str, &str, &str, &str); 3] = [
    ("bash", "usr/share/bash-completion/completions", "", ""),
    ("zsh", "usr/share/zsh/vendor-completions", "_", ""),
    ("fish", "usr/share/fish/vendor_completions.d", "", ".fish"),
];

/// Makes a package in `out`.
pub fn make(
    repo: &Repo,
    package: &Package,
    programs: &Programs,
    profile: Profile,
    out: &Path,
) -> Result<PathBuf> {
    let version = programs.version();
    let architecture = capture(Command::new("dpkg").arg("--print-architecture"))
        .context("Debian packages need dpkg (Debian, Ubuntu: dpkg; Fedora: dpkg-dev)")?;
    let architecture = architecture.trim();
    let tree = out.join(package.name);
    files::remove_folder(&tree)?;
    let staging = StagingTree { root: &tree, deploy: repo.root().join("deploy") };
    let mut glibc_versions = Vec::new();
    for name in package.programs {
        let program = programs.path(name)?;
        glibc_versions.push(required_glibc_version(&program)?);
        staging.install_program(name, &program)?;
    }
    if let Some(trainer) = programs.trainer().filter(|_| package.trainer) {
        staging.install(&trainer, &format!("usr/bin/{TRAINER}"), 0o755)?;
    }
    staging.install_documents(repo, package)?;
    staging.install_unit(package)?;

    let minor = |version: &String| version.rsplit('.').next().and_then(|m| m.parse::<u32>().ok());
    let glibc = glibc_versions
        .iter()
        .max_by_key(|version| minor(version))
        .context("no executable to package")?;
    let values = [
        ("@VERSION@", version),
        ("@ARCHITECTURE@", architecture),
        ("@GLIBC@", glibc),
        ("@SIZE@", &(files::size_below(&tree)? / 1024).to_string()),
        ("@USER@", package.user),
        ("@GROUPS@", package.groups),
        ("@STATE@", package.state),
        ("@UNIT@", package.unit),
    ];
    staging.install_template(package.control, "DEBIAN/control", 0o644, &values)?;
    for script in ["postinst", "prerm", "postrm"] {
        staging.install_template(script, &format!("DEBIAN/{script}"), 0o755, &values)?;
    }

    let file = out.join(format!("{}_{version}_{architecture}.deb", package.name));
    let mut pack = Command::new("dpkg-deb");
    // Development packages are not distributed, so compression is skipped.
    if profile == Profile::Dev {
        pack.arg("-Znone");
    }
    capture(pack.args(["--root-owner-group", "--build"]).arg(&tree).arg(&file))?;
    files::remove_folder(&tree)?;
    Ok(file)
}

/// The folder that is packed.
struct StagingTree<'a> {
    root: &'a Path,
    deploy: PathBuf,
}

impl StagingTree<'_> {
    /// Installs a program with the manual pages and completions that it generates.
    fn install_program(&self, name: &str, program: &Path) -> Result<()> {
        self.install(program, &format!("usr/bin/{name}"), 0o755)?;
        for (shell, folder, prefix, suffix) in COMPLETIONS {
            let text = capture(Command::new(program).args(["completions", shell]))?;
            self.write(&format!("{folder}/{prefix}{name}{suffix}"), text.as_bytes(), 0o644)?;
        }
        let pages = self.folder("usr/share/man/man1")?;
        capture(Command::new(program).arg("man").arg("--out").arg(&pages))?;
        for page in files::list_recursively(&pages)?
            .iter()
            .filter(|page| page.extension().is_some_and(|e| e == "1"))
        {
            compress(page, &page.with_extension("1.gz"))?;
            fs::remove_file(page).with_context(|| format!("cannot remove {}", page.display()))?;
        }
        Ok(())
    }

    fn install_documents(&self, repo: &Repo, package: &Package) -> Result<()> {
        let folder = format!("usr/share/doc/{}", package.name);
        self.install(&repo.root().join("LICENSE"), &format!("{folder}/copyright"), 0o644)?;
        let changes = self.folder(&folder)?.join("changelog.gz");
        compress(&repo.root().join("CHANGELOG.md"), &changes)?;
        for page in [package.guide, "operations.md", "notices.md"] {
            self.install(&repo.root().join("docs").join(page), &format!("{folder}/{page}"), 0o644)?;
        }
        for page in files::list_recursively(&repo.root().join("docs").join(package.pages))? {
            let name = page.file_name().unwrap_or_default().to_string_lossy();
            self.install(&page, &format!("{folder}/{}/{name}", package.pages), 0o644)?;
        }
        for example in package.examples {
            let name = example.rsplit('/').next().unwrap_or(example);
            self.install(&repo.root().join(example), &format!("{folder}/examples/{name}"), 0o644)?;
        }
        Ok(())
    }

    /// Installs the systemd unit, with the package's paths in place of those of a manual installation.
    fn install_unit(&self, package: &Package) -> Result<()> {
        let path = self.deploy.join("systemd").join(package.unit);
        let text = files::read_text(&path)?;
        let documents = format!("/usr/share/doc/{}/", package.name);
        let text = text
            .replace("/usr/local/bin/", "/usr/bin/")
            .replace("/usr/local/share/doc/tributary/", &documents);
        ensure!(!text.contains("/usr/local"), "{} names a path below /usr/local", path.display());
        self.write(&format!("usr/lib/systemd/system/{}", package.unit), text.as_bytes(), 0o644)
    }

    /// Installs a template from `deploy/debian` with its placeholders replaced.
    fn install_template(
        &self,
        from: &str,
        to: &str,
        mode: u32,
        values: &[(&str, &str)],
    ) -> Result<()> {
        let template = files::read_text(&self.deploy.join("debian").join(from))?;
        let text = values
            .iter()
            .fold(template, |text, (placeholder, value)| text.replace(placeholder, value));
        self.write(to, text.as_bytes(), mode)
    }

    fn install(&self, from: &Path, to: &str, mode: u32) -> Result<()> {
        let bytes = files::read(from)?;
        self.write(to, &bytes, mode)
    }

    fn write(&self, to: &str, bytes: &[u8], mode: u32) -> Result<()> {
        let path = self.root.join(to);
        files::make_folder(path.parent().unwrap_or(self.root))?;
        files::write(&path, bytes)?;
        let result = fs::set_permissions(&path, fs::Permissions::from_mode(mode));
        result.with_context(|| files::failure_context("write", &path))
    }

    fn folder(&self, name: &str) -> Result<PathBuf> {
        let path = self.root.join(name);
        files::make_folder(&path)?;
        Ok(path)
    }
}

/// Compresses a file with gzip, without a name or timestamp, so that the output is reproducible.
fn compress(from: &Path, to: &Path) -> Result<()> {
    let mut gzip = GzEncoder::new(Vec::new(), Compression::best());
    gzip.write_all(&files::read(from)?)?;
    files::write(to, gzip.finish()?)
}
