//! Locates the trainer programs and libtorch. `PATH` is never searched, because a daemon must not start an untrusted
//! executable from there.

use std::ffi::OsString;
use std::io::Read as _;
use std::path::{Path, PathBuf};

/// The name of the libtorch trainer's executable.
pub const PROGRAM: &str = "tributary-trainer";

/// The name of the trainer program that is written in Python.
pub const TRANSFORMERS_PROGRAM: &str = "tributary-transformers-trainer";

/// The environment variable that overrides the transformers trainer's path.
const TRANSFORMERS_VARIABLE: &str = "TRIBUTARY_TRANSFORMERS_TRAINER";

/// The shared library that every libtorch distribution contains.
const CPU_LIBRARY: &str = "libtorch_cpu.so";

/// The library that a build of libtorch for NVIDIA's or AMD's GPUs adds.
const GPU_LIBRARIES: [&str; 2] = ["libtorch_cuda.so", "libtorch_hip.so"];

/// The Python environment from which a node that was installed from a package takes libtorch.
const SYSTEM_ENVIRONMENT: &str = "/opt/tributary";

/// The folder of the trainer's own libtorch, relative to the folder above the programs.
const OWN_LIBTORCH: &str = "lib/tributary";

const INSTALL_ADVICE: &str = "run `tributary get-libtorch`, which leaves any PyTorch as it is, or set LIBTORCH to an \
    unpacked libtorch 2.13";

/// A folder with libtorch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Libtorch {
    pub(super) folder: PathBuf,
}

/// Returns the configured path of the trainer program, or else the one next to the current executable.
pub(super) fn program(configured: Option<&Path>) -> Result<PathBuf, String> {
    if let Some(path) = configured {
        let exists = path.is_file();
        let missing = || format!("there is no trainer program {}", path.display());
        return if exists { Ok(path.to_owned()) } else { Err(missing()) };
    }
    let executable = current_executable()?;
    find_sibling(&executable, PROGRAM).ok_or_else(|| {
        format!(
            "this model needs {PROGRAM}, which was not found in the same directory as {}. Install the Python \
             package again without TRIBUTARY_NO_TRAINER or, in a clone, run `cargo xtask setup --libtorch-only` and \
             `cargo build --release -p tributary-torch`",
            executable.display()
        )
    })
}

/// Locates the transformers trainer: at `configured` if given, else at the path in `TRIBUTARY_TRANSFORMERS_TRAINER` if
/// set, else next to the current executable.
///
/// # Errors
/// The program is missing. The message gives the searched location and how to install it.
pub fn transformers_program(configured: Option<&Path>) -> Result<PathBuf, String> {
    let variable = std::env::var_os(TRANSFORMERS_VARIABLE).filter(|value| !value.is_empty());
    if let Some(path) = configured.or(variable.as_deref().map(Path::new)) {
        return program(Some(path));
    }
    let executable = current_executable()?;
    find_sibling(&executable, TRANSFORMERS_PROGRAM).ok_or_else(|| {
        format!(
            "this model needs {TRANSFORMERS_PROGRAM}, which was not found in the same directory as {}. Install it \
             with `pip install \"tributary-federated[transformers]\"`, and set {TRANSFORMERS_VARIABLE} to its path if \
             it is installed in another environment",
            executable.display()
        )
    })
}

/// Returns the folder into which the libtorch trainer at `program` gets its own libtorch. That has either the libraries
/// themselves or, for a GPU, PyTorch's packages.
pub fn own_libtorch_folder(program: &Path) -> Option<PathBuf> {
    Some(program.parent()?.parent()?.join(OWN_LIBTORCH))
}

fn current_executable() -> Result<PathBuf, String> {
    std::env::current_exe().map_err(|e| format!("cannot determine this program's path: {e}"))
}

/// Returns the program called `name` in the folder of `executable`.
fn find_sibling(executable: &Path, name: &str) -> Option<PathBuf> {
    // Cargo puts tests and examples one folder below the programs.
    let is_cargo_subfolder =
        |folder: &Path| folder.ends_with("deps") || folder.ends_with("examples");
    let levels = if executable.parent().is_some_and(is_cargo_subfolder) { 2 } else { 1 };
    executable
        .ancestors()
        .skip(1)
        .take(levels)
        .map(|folder| folder.join(name))
        .find(|path| path.is_file())
}

impl Libtorch {
    /// Searches `LIBTORCH`, `../lib/tributary` relative to the program, the program's Python environment, and the one in
    /// `/opt/tributary`, in that order, then `LD_LIBRARY_PATH` and the folder that `ask_python` reports. Returns `None` if
    /// libtorch is in none of them, which leaves the search to the dynamic linker.
    pub(super) fn locate(
        program: &Path,
        ask_python: impl FnOnce() -> Option<PathBuf>,
    ) -> Option<Self> {
        let (variable, system) = (std::env::var_os("LIBTORCH"), Path::new(SYSTEM_ENVIRONMENT));
        Self::search(variable, program, system).or_else(|| {
            let listed = std::env::var_os("LD_LIBRARY_PATH").unwrap_or_default();
            let listed = std::env::split_paths(&listed).filter(|folder| folder.is_absolute());
            Self::find_among(listed.chain(std::iter::once_with(ask_python).flatten()))
        })
    }

    /// Returns the library for GPUs, if this build has one.
    pub(super) fn gpu_library(&self) -> Option<PathBuf> {
        GPU_LIBRARIES.iter().map(|name| self.folder.join(name)).find(|path| path.is_file())
    }

    fn search(variable: Option<OsString>, program: &Path, system: &Path) -> Option<Self> {
        let configured = variable.filter(|v| !v.is_empty()).map(PathBuf::from);
        let configured = configured.into_iter().flat_map(|folder| [folder.join("lib"), folder]);
        let prefix = program.parent().and_then(Path::parent);
        let bundled = own_libtorch_folder(program).into_iter();
        let bundled = bundled.flat_map(|folder| [folder.join("torch/lib"), folder]);
        let python = prefix.into_iter().chain([system]);
        let python = python.filter_map(|prefix| std::fs::read_dir(prefix.join("lib")).ok());
        let python = python.flatten().flatten().filter(|entry| {
            entry.file_name().to_str().is_some_and(|name| name.starts_with("python3"))
        });
        let python = python.map(|entry| entry.path().join("site-packages/torch/lib"));
        Self::find_among(configured.chain(bundled).chain(python))
    }

    fn find_among(mut candidates: impl Iterator<Item = PathBuf>) -> Option<Self> {
        let folder = candidates.find(|folder| folder.join(CPU_LIBRARY).is_file())?;
        // Make the path absolute, so that it does not depend on the trainer's working directory.
        let folder = std::path::absolute(&folder).unwrap_or(folder);
        Some(Self { folder })
    }
}

/// Whether a program may load other libraries than those located for it, as a wrapper script can.
pub(super) fn may_load_other_libraries(program: &Path) -> bool {
    let mut start = [0; 2];
    let read = std::fs::File::open(program).and_then(|mut file| file.read_exact(&mut start));
    read.is_err() || start == *b"#!" || std::env::var_os("LD_PRELOAD").is_some()
}

/// Returns the error message for a missing or incomplete libtorch.
pub(super) fn missing_libtorch_message(libtorch: Option<&Libtorch>) -> String {
    match libtorch {
        None => format!("this model needs libtorch, which was not found: {INSTALL_ADVICE}"),
        Some(found) => {
            format!("the libtorch in {} cannot be loaded: {INSTALL_ADVICE}", found.folder.display())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn libtorch_is_looked_for_in_order() {
        let dir = tempfile::tempdir().unwrap();
        let create_folder = |path: &str, files: &[&str]| {
            let folder = dir.path().join(path);
            fs::create_dir_all(&folder).unwrap();
            files.iter().for_each(|file| fs::write(folder.join(file), "").unwrap());
            folder
        };
        let program = dir.path().join("venv/bin").join(PROGRAM);
        let found = |variable: Option<&Path>| {
            let variable = variable.map(|path| path.as_os_str().to_owned());
            Libtorch::search(variable, &program, &dir.path().join("opt"))
        };
        assert_eq!(found(None), None);
        let system = create_folder("opt/lib/python3.12/site-packages/torch/lib", &[CPU_LIBRARY]);
        assert_eq!(found(None).unwrap().folder, system);
        let python = create_folder(
            "venv/lib/python3.11/site-packages/torch/lib",
            &[CPU_LIBRARY, GPU_LIBRARIES[1]],
        );
        assert_eq!(found(None).unwrap().gpu_library(), Some(python.join(GPU_LIBRARIES[1])));
        let bundled = create_folder("venv/lib/tributary", &[CPU_LIBRARY]);
        assert_eq!(found(None).unwrap(), Libtorch { folder: bundled.clone() });
        let bundled = create_folder("venv/lib/tributary/torch/lib", &[CPU_LIBRARY]);
        assert_eq!(found(None).unwrap().folder, bundled);
        let configured = create_folder("own/lib", &[CPU_LIBRARY]);
        for variable in [configured.parent().unwrap(), &configured] {
            assert_eq!(found(Some(variable)).unwrap().folder, configured);
        }
        assert_eq!(
            found(Some(Path::new(""))).unwrap().folder,
            bundled,
            "an empty LIBTORCH is ignored"
        );
    }

    #[test]
    fn missing_program_or_libtorch_error_gives_the_remedy() {
        let wrong = program(Some(Path::new("/no/such/program"))).unwrap_err();
        assert!(wrong.contains("/no/such/program"), "{wrong}");
        assert!(missing_libtorch_message(None).contains("tributary get-libtorch"));
        let folder = PathBuf::from("/x/lib");
        let broken = missing_libtorch_message(Some(&Libtorch { folder }));
        assert!(broken.contains("/x/lib") && broken.contains("2.13"), "{broken}");
    }
}
