//! Locates a Python interpreter, and runs the Python implementation of the node as a child process.

use std::io::{Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::sync::OnceLock;

/// Returns the folder of the Python implementation.
pub fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/interop")
}

/// Returns the interpreter of the tests' environment, or `None` if the test is skipped.
pub fn python() -> Option<&'static Path> {
    static FOUND: OnceLock<PathBuf> = OnceLock::new();
    let python =
        tributary_launcher::python::interpreter_or_skip(&folder().join("../..")).unwrap()?;
    Some(FOUND.get_or_init(|| python))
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
