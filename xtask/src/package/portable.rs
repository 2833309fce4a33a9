//! Builds programs that run on glibc 2.28, the C library of RHEL 8, and checks that they do.
//!
//! A program needs the symbol versions of the libraries that it was linked with. The build therefore uses conda-forge's
//! GCC with the libraries of RHEL 8 in place of this machine's.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use tributary_installer::files;
use tributary_installer::python::runs;

use crate::support::command::capture;
use crate::support::repo::Repo;

/// The oldest version of glibc that portable programs run on.
pub const GLIBC: &str = "2.28";

/// The packages of the compiler. RHEL 8's own GCC 8 is too old for the headers of libtorch.
const COMPILER: [&str; 3] = ["gcc_linux-64=12.4.0", "gxx_linux-64=12.4.0", "sysroot_linux-64=2.28"];

/// The packages of GCC's run-time libraries, in the version that RHEL 8 has.
const RUNTIME: [&str; 2] = ["libstdcxx-ng=8.5.0", "libgcc-ng=8.5.0"];

/// The prefix of the compiler's programs, and the name of its folder of libraries.
const TRIPLE: &str = "x86_64-conda-linux-gnu";

/// An installed compiler with the oldest supported libraries.
pub struct Toolchain {
    folder: PathBuf,
    repo: Repo,
}

impl Toolchain {
    /// Returns whether this machine can install the toolchain.
    pub fn is_available() -> bool {
        cfg!(all(target_os = "linux", target_arch = "x86_64")) && runs("micromamba", &["--version"])
    }

    /// Installs the toolchain in `target/tools/portable`, unless it is there.
    pub fn install(repo: &Repo) -> Result<Self> {
        let toolchain =
            Self { folder: repo.root().join("target/tools/portable"), repo: repo.clone() };
        let (record, packages) =
            (toolchain.folder.join("packages.txt"), [&COMPILER[..], &RUNTIME].concat().join("\n"));
        if fs::read_to_string(&record).is_ok_and(|installed| installed == packages) {
            return Ok(toolchain);
        }
        ensure!(
            Self::is_available(),
            "packages for glibc {GLIBC} are built on x86-64 Linux with micromamba on the PATH: install micromamba, or \
             build for this machine's glibc with `--libc host`"
        );
        println!("  installing GCC for glibc {GLIBC} from conda-forge (650 MB)");
        files::remove_folder(&toolchain.folder)?;
        for (name, packages) in [("compiler", &COMPILER[..]), ("runtime", &RUNTIME)] {
            let mut create = Command::new("micromamba");
            create.args(["create", "-q", "-y", "-c", "conda-forge"]).args(packages);
            capture(create.arg("-p").arg(toolchain.folder.join(name)))?;
        }
        toolchain.link_with_system_libraries()?;
        files::write(&record, packages)?;
        Ok(toolchain)
    }

    /// Makes a build by cargo or pip use this toolchain, in a target folder of its own.
    pub fn configure(&self, build: &mut Command) {
        build.env("CARGO_TARGET_DIR", self.repo.root().join("target/portable"));
        build.env("CARGO_TARGET_X86_64_UNKNOWN_LINUX_GNU_LINKER", self.tool("gcc"));
        build.env("CC", self.tool("gcc")).env("CXX", self.tool("g++")).env("AR", self.tool("ar"));
    }

    /// Starts a program with the loader and libraries of glibc 2.28.
    ///
    /// # Errors
    /// If these libraries lack a symbol or a symbol version that the program needs.
    pub fn check(&self, program: &Path) -> Result<()> {
        let glibc = self.folder.join("compiler").join(TRIPLE).join("sysroot/lib64");
        let libraries =
            [&glibc, &self.folder.join("runtime/lib"), &self.repo.libtorch_link().join("lib")];
        let mut loader = Command::new(glibc.join("ld-linux-x86-64.so.2"));
        loader.args(["--inhibit-cache", "--library-path"]).arg(std::env::join_paths(libraries)?);
        // Without GLIBC_TUNABLES, the simulator would restart itself to set that variable.
        loader.arg(program).arg("--version").env("LD_BIND_NOW", "1").env("GLIBC_TUNABLES", "");
        capture(&mut loader)
            .with_context(|| format!("{} does not run on glibc {GLIBC}", program.display()))?;
        Ok(())
    }

    /// Changes a compiler that is meant for conda's environments into one whose programs use the system's libraries.
    fn link_with_system_libraries(&self) -> Result<()> {
        let archive = capture(Command::new(self.tool("gcc")).arg("-print-file-name=libstdc++.a"))?;
        let folder = Path::new(archive.trim()).parent().context("GCC has no libstdc++.a")?;
        // The file `specs` would write this machine's path into each program.
        for name in ["specs", "libstdc++.so"] {
            let path = folder.join(name);
            fs::remove_file(&path).with_context(|| files::failure_context("remove", &path))?;
        }
        // The trainer must share the system's libstdc++ with libtorch. Only what the old version lacks comes from the
        // archive.
        let oldest = files::read(&self.folder.join("runtime/lib/libstdc++.so.6"))?;
        files::write(&folder.join("libstdc++-oldest.so"), oldest)?;
        files::write(&folder.join("libstdc++.so"), "INPUT(-l:libstdc++-oldest.so -l:libstdc++.a)\n")
    }

    fn tool(&self, name: &str) -> PathBuf {
        self.folder.join("compiler/bin").join(format!("{TRIPLE}-{name}"))
    }
}
