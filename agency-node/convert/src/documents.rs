//! Converts a folder of documents to texts, by running the Python package's `_documents` modules.
//!
//! They are embedded, so that an installation without that package needs only their libraries.

use std::path::Path;
use std::process::Command;
use std::{fs, io};

use serde_json::json;
use tributary_catalogue::card_path;
use tributary_data::card_file::find_card;
use tributary_data::source::{Description, Pattern, table_name};

use crate::reader::interpreters;
use crate::{ConvertError, Options};

/// The extra `documents` of `pyproject.toml`.
const LIBRARIES: &[&str] = &[
    "beautifulsoup4>=4.13",
    "html5lib>=1.1",
    "mammoth>=1.13",
    "numpy>=1.22",
    "pypdfium2>=5.16",
    "striprtf>=0.0.35",
    "tinycss2>=1.4",
];

const DEFAULT_SECONDS: u32 = 300;
const DEFAULT_MEBIBYTES: u32 = 2048;

/// Exit codes of the converter.
const NO_LIBRARY: i32 = 3;
const FAILED: i32 = 4;

macro_rules! embed {
    ($($name:literal),*) => {
        &[$(($name, include_str!(concat!("../../../python/src/tributary/_documents/", $name)))),*]
    };
}

/// The name and the source of each module.
const MODULES: &[(&str, &str)] = embed!(
    "__init__.py",
    "__main__.py",
    "equations.py",
    "folder.py",
    "formats.py",
    "hashes.py",
    "mail.py",
    "numbering.py",
    "output.py",
    "pdf/__init__.py",
    "pdf/columns.py",
    "pdf/glyphs.py",
    "pdf/page.py",
    "pdf/phrases.py",
    "pdf/rules.py",
    "pdf/sight.py",
    "pdf/tables.py",
    "pdf/words.py",
    "rtf/__init__.py",
    "rtf/layout.py",
    "styles.py",
    "text.py",
    "web.py",
    "word.py",
    "worker.py"
);

/// Runs the modules in the folder that the last argument names, and imports nothing from the current folder.
const PRELUDE: &str = "import sys; sys.path[:] = [sys.argv.pop(), *filter(None, sys.path)]; \
                       from _documents.__main__ import main; sys.exit(main())";

/// Whether `path` is a folder of documents of which some are not plain text.
pub fn needs_conversion(path: &Path, pattern: Option<&Pattern>) -> bool {
    Description::new(path, pattern).is_ok_and(|folder| folder.needs_conversion)
}

/// Converts a folder for a command that then reads `out` in its place. The folder's card is copied beside `out`, so the
/// parent of `out` must belong to that command.
///
/// # Errors
/// If the libraries are missing, no file can be converted, or `out` cannot be written.
pub fn convert_with_card(options: &Options, out: &Path) -> Result<(), ConvertError> {
    let card = find_card(&options.file).map_err(|error| ConvertError(error.to_string()))?;
    convert(options, out)?;
    let copy = card_path(out.parent().unwrap_or(Path::new("")), &table_name(out));
    let copied = match card {
        Some(card) => fs::read(card.path).and_then(|text| fs::write(&copy, text)),
        None if copy.exists() => fs::remove_file(&copy),
        None => Ok(()),
    };
    copied.map_err(|error| ConvertError::for_path(&copy, error))
}

/// Runs the command for a folder.
pub(crate) fn run(options: &Options) -> Result<(), ConvertError> {
    let refuse = |problem| Err(ConvertError::for_path(&options.file, problem));
    let Options { catalog, codes, labels, no_labels, encoding, member, .. } = options;
    let names_labels = catalog.is_some() || !codes.is_empty() || !labels.is_empty() || *no_labels;
    if names_labels || encoding.is_some() || member.is_some() {
        return refuse(
            "a folder takes only --out, --replace, --max-seconds, --max-memory and --python",
        );
    }
    match &options.out {
        None => refuse("name the folder for its texts with --out"),
        Some(out) if !options.working_copy => convert(options, out),
        Some(out) if needs_conversion(&options.file, options.pattern.as_ref()) => {
            convert_with_card(options, out)
        }
        Some(_) => Ok(()),
    }
}

fn convert(options: &Options, out: &Path) -> Result<(), ConvertError> {
    let modules =
        write_modules().map_err(|error| ConvertError::for_path(&std::env::temp_dir(), error))?;
    let request = json!({
        "folder": options.file.to_string_lossy(),
        "out": out.to_string_lossy(),
        "replace": options.replace,
        "max_seconds": options.max_seconds.unwrap_or(DEFAULT_SECONDS),
        "max_memory": options.max_memory.unwrap_or(DEFAULT_MEBIBYTES),
        "libraries": LIBRARIES,
    });
    let mut python_without_libraries = None;
    for python in interpreters(options) {
        let mut command = Command::new(&python);
        command.args(["-X", "utf8", "-c", PRELUDE, &request.to_string()]).arg(modules.path());
        // The converter forks, so NumPy must start no threads.
        command.env("OPENBLAS_NUM_THREADS", "1");
        let relay = tributary_messages::events::relay(&mut command, "conversion")
            .map_err(|error| ConvertError::for_path(&python, error))?;
        let output = command.output();
        // Wait until the converter's last warning has been passed on.
        drop(command);
        _ = relay.map(std::thread::JoinHandle::join);
        let output = match output {
            Err(error) if error.kind() == io::ErrorKind::NotFound && options.python.is_none() => {
                continue;
            }
            output => output.map_err(|error| ConvertError::for_path(&python, error))?,
        };
        let message = String::from_utf8_lossy(&output.stdout).trim_end().to_owned();
        match output.status.code() {
            Some(0) => {
                println!("{message}");
                return Ok(());
            }
            Some(NO_LIBRARY) => python_without_libraries.get_or_insert(python),
            Some(FAILED) => return Err(ConvertError(message)),
            _ => {
                let problem =
                    format!("the conversion stopped ({}): repeat it to continue", output.status);
                return Err(ConvertError::for_path(&options.file, problem));
            }
        };
    }
    Err(ConvertError(format!(
        "converting PDF, Word, HTML, RTF and mail files needs Python with the libraries of the extra `documents`: run \
         `{} -m pip install '{}'`, or set TRIBUTARY_PYTHON to an interpreter that has them",
        python_without_libraries.unwrap_or_else(|| "python3".into()).display(),
        LIBRARIES.join("' '")
    )))
}

fn write_modules() -> io::Result<tempfile::TempDir> {
    use std::os::unix::fs::PermissionsExt as _;
    let folder =
        tempfile::Builder::new().permissions(fs::Permissions::from_mode(0o700)).tempdir()?;
    let package = folder.path().join("_documents");
    for (name, source) in MODULES {
        let path = package.join(name);
        fs::create_dir_all(path.parent().unwrap_or(&package))?;
        fs::write(path, source)?;
    }
    Ok(folder)
}
