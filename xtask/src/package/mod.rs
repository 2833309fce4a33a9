//! `cargo xtask package`: builds a Python wheel and Debian packages.
//!
//! The programs are built once with cargo, and both kinds of package contain them.

mod contents;
mod deb;
mod fips;
mod portable;
mod programs;
mod wheel;

use std::path::PathBuf;

use anyhow::Result;
use clap::{Args, ValueEnum};
use tributary_installer::files;

use self::portable::{GLIBC, Toolchain};
pub use self::programs::build_fips_programs;
use crate::demo::Profile;
use crate::setup;
use crate::support::repo::Repo;
use crate::support::ui;

/// Options of `cargo xtask package`.
#[derive(Debug, Args)]
pub struct PackageArgs {
    /// Build the Python wheel. Without --wheel, --deb or --fips, both the wheel and the Debian packages are built.
    #[arg(long)]
    wheel: bool,
    /// Build the Debian packages. The wheel is then built only if --wheel is also given.
    #[arg(long)]
    deb: bool,
    /// Build Debian packages whose programs use the FIPS module of AWS-LC. Needs cmake, Go and Perl.
    #[arg(long, conflicts_with = "wheel")]
    fips: bool,
    /// The C library to build for. The default is `portable` for optimised programs if micromamba is installed.
    #[arg(long, value_enum, conflicts_with = "fips")]
    libc: Option<Libc>,
    /// Build profile of the programs. `release` builds faster and runs slower, and `dev` is only for testing the packaging.
    #[arg(long, value_enum, default_value_t = Profile::Dist)]
    profile: Profile,
    /// Folder for the packages, relative to the repository.
    #[arg(long, default_value = "target/package", value_name = "DIR")]
    out: PathBuf,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Libc {
    /// glibc 2.28 or later. Needs micromamba, which installs the compiler.
    Portable,
    /// This machine's glibc or later.
    Host,
}

/// Makes the packages.
pub fn run(repo: &Repo, args: &PackageArgs) -> Result<()> {
    let (wheel, deb) = (args.wheel || !(args.deb || args.fips), args.deb || !args.wheel);
    let out = repo.root().join(&args.out);
    files::make_folder(&out)?;
    // Packages for distribution always have the trainer, on the processors for which libtorch can be downloaded.
    if args.profile != Profile::Dev && cfg!(target_arch = "x86_64") {
        setup::run(repo, &setup::Plan { libtorch: true, data: false })?;
    }
    ui::heading("Programs");
    let toolchain = choose_toolchain(repo, args)?;
    let programs = programs::Programs::build(repo, args.profile, args.fips, toolchain.as_ref())?;
    let mut built_packages = Vec::new();
    if deb {
        ui::heading("Debian packages");
        built_packages.extend(deb::make_all(repo, &programs, args.profile, &out)?);
    }
    if wheel {
        ui::heading("Python wheel");
        built_packages.push(wheel::make(repo, args.profile, toolchain.as_ref(), &out)?);
    }
    println!();
    for path in &built_packages {
        println!("{} ({:.1} MB)", path.display(), path.metadata()?.len() as f64 / 1e6);
    }
    Ok(())
}

/// Returns the toolchain for portable programs, or `None` for a build with this machine's libraries.
fn choose_toolchain(repo: &Repo, args: &PackageArgs) -> Result<Option<Toolchain>> {
    match args.libc {
        Some(Libc::Portable) => Toolchain::install(repo).map(Some),
        Some(Libc::Host) => Ok(None),
        None if args.fips || args.profile == Profile::Dev => Ok(None),
        None if Toolchain::is_available() => Toolchain::install(repo).map(Some),
        None => {
            println!(
                "  building for this machine's glibc: a build for glibc {GLIBC} needs micromamba on x86-64"
            );
            Ok(None)
        }
    }
}
