//! Builds the programs for the packages.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use tributary_installer::files;

use super::fips;
use super::portable::Toolchain;
use crate::demo::Profile;
use crate::support::command::{build, capture, cargo, executable};
use crate::support::repo::Repo;

/// The program that links libtorch. It is packaged only if libtorch is installed.
pub const TRAINER: &str = "tributary-trainer";

/// Environment variable that omits this machine's libtorch path from the trainer: see `agency-node/torch/build.rs`.
const NO_RPATH: &str = "TRIBUTARY_NO_RPATH";

/// The programs of a finished build, as listed in cargo's messages.
pub struct Programs {
    messages: String,
    fips: bool,
}

impl Programs {
    /// Builds all programs, with cargo's progress on the terminal.
    pub fn build(
        repo: &Repo,
        profile: Profile,
        fips: bool,
        toolchain: Option<&Toolchain>,
    ) -> Result<Self> {
        let trainer = repo.libtorch_link().join("lib").is_dir();
        if !trainer {
            println!(
                "  skipping {TRAINER}: `cargo xtask setup` downloads the libtorch that it is built with"
            );
        }
        let mut command = command(repo, profile, trainer);
        if fips {
            fips::check_tools()?;
            fips::with_module(&mut command);
        }
        if let Some(toolchain) = toolchain {
            toolchain.configure(&mut command);
        }
        let programs = Self { messages: build(&mut command)?, fips };
        if let Some(toolchain) = toolchain {
            let required = [programs.path("tributary")?, programs.path("agency-node")?];
            for program in required.into_iter().chain(programs.trainer()) {
                toolchain.check(&program)?;
            }
        }
        for name in ["agency-node", "aggregator"].into_iter().filter(|_| fips) {
            println!("  {}", fips::version(&programs.path(name)?)?);
        }
        Ok(programs)
    }

    /// Returns the version of the packages that contain these programs.
    pub fn version(&self) -> &'static str {
        if self.fips {
            concat!(env!("CARGO_PKG_VERSION"), "+fips")
        } else {
            env!("CARGO_PKG_VERSION")
        }
    }

    /// Returns the licence notices of the code that these programs contain.
    pub fn collect_notices(&self, repo: &Repo) -> Result<String> {
        let script = repo.root().join("python/build/tributary_notices.py");
        capture(Command::new("python3").arg(script).args(self.fips.then_some(fips::FEATURES)))
    }

    /// Returns the path of a program.
    pub fn path(&self, name: &str) -> Result<PathBuf> {
        executable(&self.messages, name)
    }

    /// Returns the path of the trainer, if it was built.
    pub fn trainer(&self) -> Option<PathBuf> {
        self.path(TRAINER).ok()
    }
}

/// Builds the programs of the FIPS packages for tests, with the dev profile and without the trainer. Returns their folder.
pub fn build_fips_programs(repo: &Repo) -> Result<PathBuf> {
    fips::check_tools()?;
    let mut command = command(repo, Profile::Dev, false);
    fips::with_module(&mut command);
    let mut path = executable(&build(&mut command)?, "aggregator")?;
    path.pop();
    Ok(path)
}

/// Returns the build command. It selects the same Cargo packages as `python/build`, so that the wheel's build reuses
/// the artefacts.
fn command(repo: &Repo, profile: Profile, trainer: bool) -> Command {
    let mut args = vec!["build", "--locked", "--bins", "--profile", profile.name()];
    args.extend(["-p", "tributary-node", "-p", "tributary-server", "-p", "tributary"]);
    if trainer {
        args.extend(["-p", "tributary-torch"]);
    }
    args.push("--message-format=json-render-diagnostics");
    let mut command = cargo(repo, args);
    // Only optimised packages omit this machine's libtorch path. Development packages are not
    // distributed, so they keep the path, which avoids relinking the trainer.
    if profile != Profile::Dev {
        command.env(NO_RPATH, "1");
    }
    command
}

/// Returns the newest glibc version that a program requires, such as `2.34` for the symbol version `GLIBC_2.34`.
pub fn required_glibc_version(program: &Path) -> Result<String> {
    let bytes = files::read(program)?;
    let newest = newest_glibc(&bytes);
    newest.map(|minor| format!("2.{minor}")).with_context(|| {
        format!("{} references no glibc version: is it a Linux executable?", program.display())
    })
}

fn newest_glibc(bytes: &[u8]) -> Option<u32> {
    const START: &[u8] = b"GLIBC_2.";
    let minors = memchr::memmem::find_iter(bytes, START).filter_map(|at| {
        let digits = bytes.get(at + START.len()..)?.iter().take_while(|b| b.is_ascii_digit());
        digits.map(|digit| char::from(*digit)).collect::<String>().parse().ok()
    });
    minors.max()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::support::command::describe;

    #[test]
    fn only_optimised_builds_omit_the_libtorch_rpath() {
        let repo = Repo::at("/r".as_ref(), "/c".as_ref());
        let line = |profile, trainer| describe(&command(&repo, profile, trainer));
        let release = line(Profile::Release, true);
        assert!(release.contains(NO_RPATH) && release.contains("-p tributary-torch"), "{release}");
        let dist = line(Profile::Dist, true);
        assert!(dist.contains(NO_RPATH) && dist.contains("--profile dist"), "{dist}");
        let dev = line(Profile::Dev, false);
        assert!(!dev.contains(NO_RPATH) && !dev.contains("torch"), "{dev}");
    }

    #[test]
    fn newest_glibc_returns_the_highest_minor_version() {
        assert_eq!(newest_glibc(b"x\0GLIBC_2.9\0GLIBC_2.34\0GLIBC_2.2.5\0GLIBC_PRIVATE"), Some(34));
        assert_eq!(newest_glibc(b"GLIBC_2."), None);
    }
}
