//! Locates a Python interpreter, and runs the Python implementation of the node as a child process.

use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::sync::OnceLock;

/// Returns the folder of the Python implementation.
pub fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/interop")
}

/// Returns a `python3` with the packages of `requirements.txt`, creating a virtual environment if necessary. Returns
/// `None` if that fails, unless `TRIBUTARY_REQUIRE_PYTHON=1` makes it a test failure.
pub fn python() -> Option<&'static Path> {
    static FOUND: OnceLock<Result<PathBuf, String>> = OnceLock::new();
    match FOUND.get_or_init(find_python) {
        Ok(path) => Some(path),
        Err(why) => {
            let required = std::env::var_os("TRIBUTARY_REQUIRE_PYTHON").is_some_and(|is| is == "1");
            assert!(!required, "TRIBUTARY_REQUIRE_PYTHON is set, but {why}");
            println!("skipped: {why}");
            None
        }
    }
}

fn find_python() -> Result<PathBuf, String> {
    let system = PathBuf::from("python3");
    if has_modules(&system) {
        return Ok(system);
    }
    let temporary = Path::new(env!("CARGO_TARGET_TMPDIR"));
    fs::create_dir_all(temporary).map_err(|error| error.to_string())?;
    // Several test programs may run this concurrently.
    let lock = File::create(temporary.join("interop-venv.lock")).map_err(|e| e.to_string())?;
    lock.lock().map_err(|error| error.to_string())?;
    let venv_dir = temporary.join("interop-venv");
    let venv_python =
        venv_dir.join(if cfg!(windows) { "Scripts/python.exe" } else { "bin/python3" });
    if !has_modules(&venv_python) {
        let mut venv = Command::new(&system);
        run_checked(
            venv.args(["-m", "venv"]).arg(&venv_dir),
            "python3 cannot create a virtual environment",
        )?;
        let mut pip = Command::new(&venv_python);
        pip.args(["-m", "pip", "install", "--quiet", "--disable-pip-version-check", "-r"]);
        run_checked(pip.arg(folder().join("requirements.txt")), "pip cannot install the packages")?;
    }
    Ok(venv_python)
}

fn has_modules(python: &Path) -> bool {
    let import = "import cryptography.hazmat.primitives.ciphers.aead";
    run_checked(Command::new(python).args(["-c", import]), "").is_ok()
}

fn run_checked(command: &mut Command, error_context: &str) -> Result<(), String> {
    match command.output() {
        Ok(output) if output.status.success() => Ok(()),
        Ok(output) => Err(format!("{error_context}: {}", String::from_utf8_lossy(&output.stderr))),
        Err(error) => Err(format!("{error_context}: {error}")),
    }
}

pub fn program(python: &Path, script: &str) -> Command {
    let mut command = Command::new(python);
    command.arg(folder().join(script)).env("PYTHONDONTWRITEBYTECODE", "1");
    command
}

/// A Python node that runs as a child process.
pub struct Python {
    child: Child,
    input: ChildStdin,
    output: ChildStdout,
}

impl Python {
    pub fn start(python: &Path, configuration: &str) -> Self {
        let mut child = program(python, "tributary_secagg.py")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let (mut input, output) = (child.stdin.take().unwrap(), child.stdout.take().unwrap());
        input.write_all(configuration.as_bytes()).unwrap();
        Self { child, input, output }
    }

    /// Sends a length-prefixed frame and returns the reply frames. The Python node sends a length prefix of zero after
    /// its last reply.
    pub fn handle_frame(&mut self, frame: &[u8]) -> Vec<Vec<u8>> {
        self.input.write_all(&(frame.len() as u32).to_le_bytes()).unwrap();
        self.input.write_all(frame).unwrap();
        self.input.flush().unwrap();
        let mut answers = Vec::new();
        loop {
            let mut length = [0; 4];
            if self.output.read_exact(&mut length).is_err() {
                let mut stderr_text = String::new();
                self.child.stderr.take().unwrap().read_to_string(&mut stderr_text).unwrap();
                panic!("the Python node exited unexpectedly: {stderr_text}");
            }
            if length == [0; 4] {
                return answers;
            }
            let mut answer = vec![0; u32::from_le_bytes(length) as usize];
            self.output.read_exact(&mut answer).unwrap();
            answers.push(answer);
        }
    }

    /// Stops the process and returns its log lines.
    pub fn end(self) -> Vec<String> {
        drop(self.input);
        let output = self.child.wait_with_output().unwrap();
        let stderr_text = String::from_utf8(output.stderr).unwrap();
        assert!(output.status.success(), "{stderr_text}");
        stderr_text.lines().map(str::to_owned).filter(|line| !line.is_empty()).collect()
    }
}
