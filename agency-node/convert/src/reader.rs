//! Runs `read.py` with a Python interpreter that has pyreadstat, and parses the script's output.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Seek};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};

use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tributary_data::source::signature::StatisticalFormat;
use tributary_value::terminal::printable;

use crate::input::Input;
use crate::{ConvertError, Options};

/// Removes the current folder from `sys.path`, then runs the script. Otherwise `python -c` would import modules from
/// that folder, which may hold untrusted files.
const PRELUDE: &str = "import sys; sys.path[:] = filter(None, sys.path); exec(sys.argv.pop())";

const SCRIPT: &str = include_str!("read.py");

/// Exit codes of the script.
const NO_LIBRARY: i32 = 3;
const WRONG_ENCODING: i32 = 4;
const OLD_LIBRARY: i32 = 5;

/// The first version of pyreadstat that skips the deleted records of a SAS data set. `pyproject.toml` requires it too.
const MIN_PYREADSTAT: &str = "1.3.6";

/// Value labels: each stored code with the text that it stands for.
pub(crate) type Labels = Vec<(Value, String)>;

/// The metadata of a file.
#[derive(Debug, Deserialize)]
pub(crate) struct Description {
    pub(crate) variables: Vec<Variable>,
    /// The row count that the file itself declares. SAS transport files and SPSS portable files declare none.
    pub(crate) rows: Option<u64>,
    /// The value labels of a SAS catalog, by format name.
    pub(crate) catalog: BTreeMap<String, Labels>,
}

/// The metadata of one column.
#[derive(Debug, Deserialize)]
pub(crate) struct Variable {
    pub(crate) name: String,
    /// The variable label.
    pub(crate) about: String,
    /// `string`, `int8`, `int16`, `int32`, `float` or `double`.
    pub(crate) storage: String,
    /// The number of bytes that this column occupies in each row of the file.
    pub(crate) width: u64,
    /// The display format, such as `DATE9` or `%td`.
    pub(crate) format: String,
    pub(crate) labels: Labels,
    /// The distinct values of a numeric variable that may have labels, each with its number of cells. The list ends
    /// when it is much longer than any list of labels in the file.
    pub(crate) counts: Vec<(Value, usize)>,
    /// Inclusive ranges of SPSS's user-missing values. A bound is null if the range is unbounded on that side.
    pub(crate) missing: Vec<(Value, Value)>,
}

/// The running script. Dropping it ends the process.
pub(crate) struct Reader {
    child: Child,
    output: BufReader<ChildStdout>,
    /// The script's standard error. It is a file, because a full pipe would block the script.
    errors: File,
    line: String,
    /// The file's name and format, for messages.
    path_and_format: (PathBuf, &'static str),
    has_catalog: bool,
}

impl Reader {
    /// Starts the script with the first interpreter from `interpreters()` that has a suitable pyreadstat, and reads the
    /// metadata.
    pub(crate) fn start(
        input: &Input,
        options: &Options,
    ) -> Result<(Self, Description), ConvertError> {
        let function = match input.format {
            StatisticalFormat::SasDataSet => "read_sas7bdat",
            StatisticalFormat::SasTransport => "read_xport",
            StatisticalFormat::Stata => "read_dta",
            StatisticalFormat::Spss | StatisticalFormat::SpssCompressed => "read_sav",
            StatisticalFormat::SpssPortable if options.encoding.is_some() => {
                let problem =
                    "an SPSS portable file defines its own character set: remove --encoding";
                return Err(ConvertError::for_path(&options.file, problem));
            }
            StatisticalFormat::SpssPortable => "read_por",
        };
        let catalog = input.catalog.as_deref().map(Path::to_string_lossy);
        let path = input.path().to_string_lossy();
        let request = json!({
            "function": function,
            "path": path,
            "catalog": catalog,
            "encoding": options.encoding,
            "counts": !options.no_labels,
            "min_version": MIN_PYREADSTAT,
        });
        let (mut python_without_pyreadstat, mut python_with_old_pyreadstat) = (None, None);
        for python in interpreters(options) {
            let mut reader = match Self::spawn(&python, &request, input, options) {
                Err(error)
                    if error.kind() == io::ErrorKind::NotFound && options.python.is_none() =>
                {
                    continue;
                }
                spawned => spawned.map_err(|error| ConvertError::for_path(&python, error))?,
            };
            if let Some(description) = reader.parse_line() {
                return Ok((reader, description));
            }
            match reader.exit_code() {
                Some(NO_LIBRARY) => python_without_pyreadstat.get_or_insert(python),
                Some(OLD_LIBRARY) => python_with_old_pyreadstat.get_or_insert(python),
                _ => return Err(reader.failure()),
            };
        }
        if let Some(python) = python_with_old_pyreadstat {
            return Err(ConvertError(format!(
                "the conversion needs pyreadstat {MIN_PYREADSTAT} or later, because earlier versions also read the \
                 records that were deleted from a SAS file: run `{} -m pip install --upgrade pyreadstat`",
                python.display()
            )));
        }
        let install = match python_without_pyreadstat {
            Some(python) => {
                format!("install it with `{} -m pip install pyreadstat`", python.display())
            }
            None => "install Python 3 and run `python3 -m pip install pyreadstat`".to_owned(),
        };
        Err(ConvertError(format!(
            "reading SAS, Stata and SPSS files needs the Python package pyreadstat: {install}, or use --python to \
             select an interpreter that has the package"
        )))
    }

    fn spawn(python: &Path, request: &Value, input: &Input, options: &Options) -> io::Result<Self> {
        let errors = tempfile::tempfile()?;
        let mut child = Command::new(python)
            .args(["-c", PRELUDE, &request.to_string(), SCRIPT])
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(errors.try_clone()?)
            .spawn()?;
        let output = BufReader::new(child.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?);
        let path_and_format = (options.file.clone(), input.format.description());
        let has_catalog = input.catalog.is_some();
        Ok(Self { child, output, errors, line: String::new(), path_and_format, has_catalog })
    }

    /// The raw values of the next rows, column by column; `None` after the last row.
    pub(crate) fn next_chunk(
        &mut self,
        column_count: usize,
    ) -> Result<Option<Vec<Vec<Value>>>, ConvertError> {
        let mut chunk: Vec<Vec<Value>> = Vec::with_capacity(column_count);
        while chunk.len() < column_count {
            match self.parse_line::<Option<Vec<Value>>>() {
                Some(None) if chunk.is_empty() => return Ok(None),
                Some(Some(values))
                    if chunk.first().is_none_or(|first| first.len() == values.len()) =>
                {
                    chunk.push(values);
                }
                _ => return Err(self.failure()),
            }
        }
        Ok(Some(chunk))
    }

    fn parse_line<T: DeserializeOwned>(&mut self) -> Option<T> {
        self.line.clear();
        self.output.read_line(&mut self.line).ok()?;
        serde_json::from_str(&self.line).ok()
    }

    /// Waits for the script to end; `None` if a signal ended it.
    fn exit_code(&mut self) -> Option<i32> {
        // Drain the script's output first, because a script that is still writing would block on the full pipe and
        // never exit.
        _ = io::copy(&mut self.output, &mut io::sink());
        self.child.wait().ok()?.code()
    }

    /// Builds the error for a script whose output ended early.
    fn failure(&mut self) -> ConvertError {
        let code = self.exit_code();
        let mut stderr = String::new();
        // Even without the script's error output, the message names the file and the remedy.
        _ = self.errors.rewind().and_then(|()| self.errors.read_to_string(&mut stderr));
        let stderr = printable(stderr.lines().last().unwrap_or("exited without an error message"));
        let (path, format) = &self.path_and_format;
        let catalog = if self.has_catalog {
            ", or its SAS catalog file has one of these problems"
        } else {
            ""
        };
        let problem = match code {
            Some(WRONG_ENCODING) => {
                "the file's text is not in the expected encoding: specify the file's encoding, such as --encoding \
                 windows-1252".to_owned()
            }
            _ => format!(
                "the file appears to be {format} but is truncated, corrupt or protected by a password{catalog} \
                 (pyreadstat: {stderr}): copy or export it again"
            ),
        };
        ConvertError::for_path(path, problem)
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        // `kill` and `wait` fail only if the process has ended already.
        _ = self.child.kill();
        _ = self.child.wait();
    }
}

/// Returns the Python interpreters to try, in order. pip installs this program beside the interpreter of its virtual
/// environment.
pub(crate) fn interpreters(options: &Options) -> Vec<PathBuf> {
    if let Some(named) = &options.python {
        return vec![named.clone()];
    }
    let sibling_python = std::env::current_exe().map(|program| program.with_file_name("python3"));
    sibling_python.into_iter().chain([PathBuf::from("python3")]).collect()
}
