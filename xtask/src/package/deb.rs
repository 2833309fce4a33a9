//! Builds the Debian packages: stages the files as they will be installed, and packs them with `dpkg-deb`.

use std::collections::BTreeSet;
use std::fs;
use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use flate2::Compression;
use flate2::write::GzEncoder;
use tributary_installer::files;

use super::contents::{self, Package};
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

/// Makes all packages in `out`.
pub fn make_all(
    repo: &Repo,
    programs: &Programs,
    profile: Profile,
    out: &Path,
) -> Result<Vec<PathBuf>> {
    // Minimal systems delete every file of a package's documentation except `copyright`.
    let licence = files::read_text(&repo.root().join("LICENSE"))?;
    let copyright = format!("{licence}\n{}", programs.collect_notices(repo)?);
    let mut earlier_files = BTreeSet::new();
    let mut packages = Vec::new();
    for package in contents::ALL {
        let tree = out.join(package.name);
        files::remove_folder(&tree)?;
        let staging = StagingTree { root: &tree, deploy: repo.root().join("deploy") };
        staging.install_package(repo, package, programs)?;
        staging.write(
            &format!("usr/share/doc/{}/copyright", package.name),
            copyright.as_bytes(),
            0o644,
        )?;
        let own_files = staging.list()?;
        let shared: Vec<_> = own_files.intersection(&earlier_files).cloned().collect();
        packages.push(pack(&staging, package, programs, &shared, profile)?);
        earlier_files.extend(own_files);
        files::remove_folder(&tree)?;
    }
    Ok(packages)
}

/// Adds the control files to a staged package, and packs it beside its folder. The package takes over the files in
/// `shared` from any other installed package.
fn pack(
    staging: &StagingTree<'_>,
    package: &Package,
    programs: &Programs,
    shared: &[String],
    profile: Profile,
) -> Result<PathBuf> {
    let version = programs.version();
    let architecture = capture(Command::new("dpkg").arg("--print-architecture"))
        .context("Debian packages need dpkg (Debian, Ubuntu: dpkg; Fedora: dpkg-dev)")?;
    let architecture = architecture.trim();
    // `du` counts a file with several names once.
    let usage = capture(Command::new("du").args(["-sk", "--apparent-size"]).arg(staging.root))?;
    let values = [
        ("@PACKAGE@", package.name),
        ("@VERSION@", version),
        ("@ARCHITECTURE@", architecture),
        ("@GLIBC@", &required_glibc_version(&programs.path(package.executable)?)?),
        ("@SIZE@", usage.split_whitespace().next().context("du printed no size")?),
        ("@USER@", package.user),
        ("@GROUPS@", package.groups),
        ("@STATE@", package.state),
        ("@UNIT@", package.unit),
        ("@OPTIONAL_UNITS@", &package.optional_units.join(" ")),
        ("@SHARED@", &shared.join(" ")),
    ];
    staging.install_template(package.control, "DEBIAN/control", 0o644, &values)?;
    for script in ["preinst", "postinst", "prerm", "postrm"] {
        staging.install_template(script, &format!("DEBIAN/{script}"), 0o755, &values)?;
    }

    let file =
        staging.root.with_file_name(format!("{}_{version}_{architecture}.deb", package.name));
    let mut pack = Command::new("dpkg-deb");
    // Development packages are not distributed, so compression is skipped.
    if profile == Profile::Dev {
        pack.arg("-Znone");
    }
    capture(pack.args(["--root-owner-group", "--build"]).arg(staging.root).arg(&file))?;
    Ok(file)
}

/// The folder that is packed.
struct StagingTree<'a> {
    root: &'a Path,
    deploy: PathBuf,
}

impl StagingTree<'_> {
    fn install_package(&self, repo: &Repo, package: &Package, programs: &Programs) -> Result<()> {
        self.install(
            &programs.path(package.executable)?,
            &format!("usr/bin/{}", package.executable),
            0o755,
        )?;
        let executable = self.root.join("usr/bin").join(package.executable);
        for name in package.names {
            let program = executable.with_file_name(name);
            if program != executable {
                // Unlike a symbolic link, a hard link stays valid if the other package takes over one of the names.
                fs::hard_link(&executable, &program)
                    .with_context(|| files::failure_context("write", &program))?;
            }
            self.install_help(name, &program)?;
        }
        if let Some(trainer) = programs.trainer().filter(|_| package.trainer) {
            self.install(&trainer, &format!("usr/bin/{TRAINER}"), 0o755)?;
        }
        self.install_documents(repo, package)?;
        [package.unit]
            .iter()
            .chain(package.optional_units)
            .try_for_each(|unit| self.install_unit(package, unit))
    }

    /// Returns the paths that the staged files have once they are installed.
    fn list(&self) -> Result<BTreeSet<String>> {
        let staged = files::list_recursively(self.root)?;
        staged
            .iter()
            .map(|file| Ok(format!("/{}", file.strip_prefix(self.root)?.display())))
            .collect()
    }

    /// Installs the manual pages and completions that a program generates.
    fn install_help(&self, name: &str, program: &Path) -> Result<()> {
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
        let changes = self.folder(&folder)?.join("changelog.gz");
        compress(&repo.root().join("CHANGELOG.md"), &changes)?;
        let manual = repo.root().join("docs");
        for page in files::list_recursively(&manual)? {
            let name = page.strip_prefix(&manual)?;
            if package.pages.iter().any(|part| name.starts_with(part)) {
                self.install(&page, &format!("{folder}/{}", name.display()), 0o644)?;
            }
        }
        for example in package.examples {
            let name = example.rsplit('/').next().unwrap_or(example);
            self.install(&repo.root().join(example), &format!("{folder}/examples/{name}"), 0o644)?;
        }
        Ok(())
    }

    /// Installs a systemd unit, with the package's paths in place of those of a manual installation.
    fn install_unit(&self, package: &Package, unit: &str) -> Result<()> {
        let path = self.deploy.join("systemd").join(unit);
        let text = files::read_text(&path)?;
        let documents = format!("/usr/share/doc/{}/", package.name);
        let text = text
            .replace("/usr/local/bin/", "/usr/bin/")
            .replace("/usr/local/share/doc/tributary/", &documents);
        ensure!(!text.contains("/usr/local"), "{} names a path below /usr/local", path.display());
        self.write(&format!("usr/lib/systemd/system/{unit}"), text.as_bytes(), 0o644)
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
