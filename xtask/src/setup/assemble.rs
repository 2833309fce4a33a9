//! Assembles libtorch 2.13.0 for the CPU from Python wheels.
//!
//! The CUDA libraries of the `torch` wheel are left out, because `torch-sys` links every one that it finds. The wheel's
//! own `libtorch.so` depends on those libraries, so an empty `libtorch.so` that links only the CPU libraries takes its
//! place. This module is independent of the repository's layout.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use tributary_installer::libtorch::{self, TORCH, Workspace, stamp};

use crate::support::command::capture;
use crate::support::interrupt;

/// File that marks a finished folder; its text is [`stamp`].
pub const STAMP: &str = "MADE-FROM";

/// Assembles libtorch in the temporary sibling folder `partial`, moves it to `home`, and removes `partial`.
pub fn make(home: &Path, partial: &Path) -> Result<()> {
    println!(
        "  assembling libtorch {} from Python wheels: a download of 540 MB, 490 MB on disk",
        TORCH.version
    );
    let work = Workspace::create(partial)?;
    let out = work.path().join("libtorch");
    libtorch::fetch(&work, &out, true, interrupt::check).context(
        "only larger models need libtorch: the demo runs without it, and so does `cargo xtask test --no-torch`",
    )?;
    link_stub(&out.join("lib"))?;
    try_loading(&out.join("lib"), work.path())?;
    fs::write(out.join(STAMP), stamp()).context("cannot write libtorch's stamp file")?;
    work.finish(&out, home)?;
    println!("  libtorch: {} (assembled)", home.display());
    Ok(())
}

/// Builds an empty `libtorch.so` that links the CPU libraries only.
fn link_stub(lib: &Path) -> Result<()> {
    let mut command = Command::new("cc");
    command.args(["-shared", "-x", "c", "/dev/null", "-o", "libtorch.so"]);
    command.args(["-Wl,--no-as-needed", "-L.", "-ltorch_cpu", "-lc10"]);
    command.args(["-Wl,-rpath,$ORIGIN", "-Wl,-soname,libtorch.so"]).current_dir(lib);
    capture(&mut command).map(drop).context("cannot link the stub libtorch.so")
}

/// Loads the new `libtorch.so` with every symbol resolved, so that a wrong glibc or a missing library is reported
/// during set-up instead of in the first test.
fn try_loading(lib: &Path, scratch: &Path) -> Result<()> {
    let source = "#include <dlfcn.h>\n#include <stdio.h>\n\
        int main(int c, char **v) {\n\
          if (c == 2 && dlopen(v[1], RTLD_NOW)) return 0;\n\
          fprintf(stderr, \"%s\\n\", dlerror()); return 1;\n}\n";
    let (file, program) = (scratch.join("load.c"), scratch.join("load"));
    fs::write(&file, source).with_context(|| format!("cannot write {}", file.display()))?;
    capture(Command::new("cc").arg(&file).arg("-o").arg(&program).arg("-ldl"))?;
    capture(Command::new(&program).arg(lib.join("libtorch.so"))).map(drop).context(
        "libtorch was unpacked but does not load on this system (it needs glibc 2.28 or newer); \
         set LIBTORCH to a libtorch that does, or test with --no-torch",
    )
}
