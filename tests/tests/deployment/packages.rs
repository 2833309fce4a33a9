//! Installs and uses the output of `cargo xtask package`: the wheel in a new virtual environment, and the Debian
//! packages in a temporary root directory or an emulated machine. `tests/guides` has the scripts that follow the guides.
//!
//! The packages contain this test run's programs. Without Python, pip or `dpkg`, a test that needs the missing tool is
//! skipped with a message, or fails if `TRIBUTARY_REQUIRE_PYTHON=1` is set.

#![allow(clippy::unwrap_used, clippy::panic)]

use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use tributary_tests::binaries::{self, Program};
use tributary_tests::call::{Outcome, call_within};
use tributary_tests::python;

/// Timeout for packaging and for a short job, on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(600);

/// Each Debian package's name, its state folder below `/var/lib`, and its programs.
const PACKAGES: [(&str, &str, &[&str]); 2] = [
    ("tributary-agency-node", "tributary-node", &["agency-node", "tributary"]),
    ("tributary-aggregator", "tributary-aggregator", &["aggregator", "simulate", "tributary"]),
];

pub(super) fn run(program: impl AsRef<OsStr>, args: &[&OsStr]) -> Outcome {
    call_within(Command::new(program).args(args), TIMEOUT)
}

/// Returns whether a tool is installed, and prints a message if it is not.
pub(super) fn has_tool(tool: &str, args: &[&str]) -> bool {
    if Command::new(tool).args(args).output().is_ok_and(|output| output.status.success()) {
        return true;
    }
    let required = std::env::var_os("TRIBUTARY_REQUIRE_PYTHON").is_some_and(|is| is == "1");
    assert!(!required, "TRIBUTARY_REQUIRE_PYTHON is set, but `{tool} {}` fails", args.join(" "));
    println!("skipped: `{tool} {}` fails", args.join(" "));
    false
}

/// Packages the programs that this test run has built. `kind` is `--wheel` or `--deb`.
fn package(kind: &str, out: &Path) {
    let target = binaries::target_folder();
    let mut command = Command::new(binaries::path(Program::Xtask));
    command.current_dir(tributary_tests::root()).args(["package", kind, "--out"]).arg(out);
    command.args(["--profile", if target.ends_with("release") { "release" } else { "dev" }]);
    command.env("CARGO_TARGET_DIR", target.parent().unwrap());
    call_within(&mut command, TIMEOUT).ok();
}

pub(super) fn built_packages(out: &Path, extension: &str) -> Vec<PathBuf> {
    let files = fs::read_dir(out).unwrap().map(|entry| entry.unwrap().path());
    files.filter(|path| path.extension().is_some_and(|e| e == extension)).collect()
}

/// Builds the wheel and installs it in a new environment below `folder`. Returns the folder of its programs.
fn install_wheel(folder: &Path) -> PathBuf {
    let tributary = binaries::path(Program::Tributary);
    std::thread::scope(|scope| {
        let packing = scope.spawn(|| package("--wheel", folder));
        while !packing.is_finished() {
            assert!(
                tributary.is_file(),
                "the program must stay in place while it is being packaged"
            );
            std::thread::sleep(Duration::from_millis(5));
        }
    });
    let [wheel] = &built_packages(folder, "whl")[..] else { panic!("expected exactly one wheel") };
    let name = wheel.file_name().unwrap().to_str().unwrap();
    assert!(name.starts_with("tributary_federated-") && name.contains("-py3-none-"), "{name}");

    let venv_dir = folder.join("venv");
    let mut install = python::environment(&venv_dir).unwrap();
    call_within(install.args(["--no-index", "--no-deps"]).arg(wheel), TIMEOUT).ok();
    venv_dir.join("bin")
}

#[test]
fn the_wheel_installs_its_programs_and_their_notices() {
    if !has_tool("python3", &["-m", "pip", "--version"]) {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let bin = install_wheel(folder.path());
    assert_programs_are_installed(&bin);
    let mut module = Command::new(bin.join("python3"));
    let mistyped_command = call_within(module.args(["-m", "tributary", "swep"]), TIMEOUT);
    assert_eq!(mistyped_command.code, Some(2));
    assert!(
        mistyped_command.stderr.contains("Usage: tributary <COMMAND>"),
        "{}",
        mistyped_command.stderr
    );
}

#[test]
#[ignore = "slow: runs the demo with ten agencies and their baselines"]
fn installed_wheel_runs_the_demo_and_reads_its_results() {
    if !has_tool("python3", &["-m", "pip", "--version"]) {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let bin = install_wheel(folder.path());
    let out = run_demo(&bin, folder.path());

    let Some(python_with_pandas) = python::interpreter() else {
        return;
    };
    let script = tributary_tests::root().join("python/tests/test_results.py");
    let mut check = Command::new(python_with_pandas);
    // Test the installed module, using pandas from another environment.
    let run_python =
        |code: &str| run(bin.join("python3"), &["-c".as_ref(), code.as_ref()]).last_line();
    let packages = run_python("import site; print(site.getsitepackages()[0])");
    check.env("PYTHONPATH", packages);
    let found = run_python("import tributary._program as program; print(program.find().resolve())");
    assert_eq!(Path::new(&found), bin.join("simulate").canonicalize().unwrap());
    call_within(check.arg(script).arg(out), TIMEOUT).ok();
}

/// Checks for a notice of each origin, and that the dependencies of tests are left out.
fn assert_notices_are_complete(notices: &str) {
    // The standard library, a crate, one without a licence file, a bundled C library, and a comment in another.
    for expected in
        ["The Rust Project", "Tokio Contributors", "\nmaud ", ": aws-lc/LICENSE", "Sean Barrett"]
    {
        assert!(notices.contains(expected), "{expected}");
    }
    assert!(!notices.contains("\nproptest "));
}

/// Checks that an environment has the executable once, a small program for each of its other names, and their notices.
pub(super) fn assert_programs_are_installed(bin: &Path) {
    let code = "from importlib.metadata import files\n\
        print(*(file.locate() for file in files('tributary-federated') if file.name == 'THIRD-PARTY-NOTICES'))";
    let notices = run(bin.join("python3"), &["-c".as_ref(), code.as_ref()]).last_line();
    assert_notices_are_complete(&fs::read_to_string(notices).unwrap());
    for program in ["tributary", "agency-node", "aggregator", "simulate"] {
        let stdout = run(bin.join(program), &["--version".as_ref()]).ok();
        let prefix = format!("{program} {} (commit ", env!("CARGO_PKG_VERSION"));
        assert!(stdout.starts_with(&prefix), "{stdout}");
        let bytes = fs::read(bin.join(program)).unwrap();
        assert!(bytes.starts_with(b"\x7fELF"), "{program}");
        assert_eq!(bytes.len() > 10_000_000, program == "tributary", "{program}");
    }
}

/// Runs the demo in `folder`, outside any checkout, and returns the folder of its results. Its tables come from the
/// user's cache or are downloaded with pip.
pub(super) fn run_demo(bin: &Path, folder: &Path) -> PathBuf {
    let mut demo = Command::new(bin.join("tributary"));
    demo.current_dir(folder).args(["demo", "--rounds", "4", "--out", "demo"]);
    let stdout = call_within(&mut demo, TIMEOUT).ok();
    let out = folder.join("demo");
    assert!(stdout.contains("report.html") && out.join("report.html").is_file(), "{stdout}");
    out
}

/// Builds the Debian packages in `folder`, and returns the folders into which it unpacks them, the node's first.
pub(super) fn unpack_debian_packages(folder: &Path) -> [PathBuf; 2] {
    package("--deb", folder);
    let debs = built_packages(folder, "deb");
    assert_eq!(debs.len(), PACKAGES.len(), "{debs:?}");
    PACKAGES.map(|(package, ..)| {
        let root = folder.join(package);
        let is_package = |deb: &&PathBuf| deb.to_string_lossy().contains(package);
        let deb = debs.iter().find(is_package).unwrap();
        run("dpkg-deb", &["-x".as_ref(), deb.as_ref(), root.as_ref()]).ok();
        root
    })
}

#[test]
fn debian_packages_hold_their_own_programs_and_documents() {
    if !has_tool("dpkg-deb", &["--version"]) {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let roots = unpack_debian_packages(folder.path());
    for ((package, _, programs), root) in PACKAGES.into_iter().zip(&roots) {
        for program in programs {
            assert!(root.join(format!("usr/share/man/man1/{program}.1.gz")).is_file(), "{program}");
            let completions = root.join("usr/share/bash-completion/completions").join(program);
            assert!(fs::read_to_string(completions).unwrap().contains("complete -F"), "{program}");
        }
        let documents = root.join("usr/share/doc").join(package);
        assert!(documents.join("examples").is_dir(), "{package}");
        assert_notices_are_complete(&fs::read_to_string(documents.join("copyright")).unwrap());
    }
    // The source paths in an executable's panic messages show which crates it contains.
    let has_aggregator_code = roots.each_ref().map(|root| {
        let mut grep = Command::new("grep");
        grep.args(["-rqE", "aggregator/[a-z-]+/src/"]).arg(root.join("usr/bin"));
        grep.status().unwrap().success()
    });
    assert_eq!(has_aggregator_code, [false, true]);
}

#[test]
#[ignore = "slow: follows the operators' guides, and installs the packages three times"]
fn debian_packages_follow_the_guides_and_keep_state_on_removal() {
    if !has_tool("dpkg-deb", &["--version"]) {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let roots = unpack_debian_packages(folder.path());
    let work_dir = tempfile::tempdir().unwrap();
    let port = tributary_launcher::free_address().unwrap().port();
    let mut guides = Command::new(tributary_tests::root().join("tests/guides/unpacked.sh"));
    guides.args(&roots).arg(port.to_string()).current_dir(work_dir.path());
    let stdout = call_within(&mut guides, TIMEOUT).ok();
    assert_eq!(stdout.matches("ANSWERED").count(), 2, "{stdout}");

    // Only root can change file ownership as dpkg does.
    if is_root() {
        assert_state_is_kept(&built_packages(folder.path(), "deb"), &folder.path().join("system"));
    } else {
        println!("skipped in part: installing and removing packages requires root");
    }
}

#[test]
#[ignore = "slow: installs Debian, and boots it twice in an emulator"]
fn services_answer_under_systemd_before_and_after_a_reboot() {
    if !(has_tool("debootstrap", &["--version"]) && has_tool("qemu-system-x86_64", &["--version"]))
    {
        return;
    }
    if !is_root() || !cfg!(target_arch = "x86_64") {
        println!("skipped: the emulated Debian machine requires root on x86-64");
        return;
    }
    let cache = Path::new(env!("CARGO_TARGET_TMPDIR"));
    let folder = tempfile::tempdir_in(cache).unwrap();
    package("--deb", folder.path());
    let mut boot = Command::new(tributary_tests::root().join("tests/guides/boot.sh"));
    call_within(boot.arg(folder.path()).arg(cache).current_dir(folder.path()), 8 * TIMEOUT).ok();
}

fn is_root() -> bool {
    run("id", &["-u".as_ref()]).ok().trim() == "0"
}

/// Checks that the daemons' state survives an upgrade, removal and purge by dpkg, in a separate root directory.
fn assert_state_is_kept(debs: &[PathBuf], root: &Path) {
    for folder in ["var/lib/dpkg/updates", "var/lib/dpkg/info"] {
        fs::create_dir_all(root.join(folder)).unwrap();
    }
    fs::write(root.join("var/lib/dpkg/status"), "").unwrap();
    let dpkg = |action: &str, packages: &[&OsStr]| {
        let mut command = Command::new("dpkg");
        command.arg(format!("--root={}", root.display()));
        // The temporary root directory has no other packages and no shell, so dpkg must ignore dependencies and run
        // package scripts without a chroot.
        command.args(["--force-depends", "--force-script-chrootless", "--force-unsafe-io"]);
        call_within(command.arg(action).args(packages), TIMEOUT).ok()
    };
    let debs: Vec<&OsStr> = debs.iter().map(|deb| deb.as_ref()).collect();
    let has_aggregator = || {
        run(root.join("usr/bin/tributary"), &["aggregator".as_ref(), "--help".as_ref()]).code
            == Some(0)
    };
    // The aggregator's package provides `tributary` in either order of installation, and gives it back on removal.
    dpkg("--install", &debs);
    assert!(has_aggregator());
    dpkg("--remove", &[PACKAGES[1].0.as_ref()]);
    assert!(!has_aggregator());
    dpkg("--remove", &[PACKAGES[0].0.as_ref()]);
    dpkg("--install", &debs.iter().rev().copied().collect::<Vec<_>>());
    assert!(has_aggregator());
    let states = PACKAGES.map(|(_, state, _)| root.join("var/lib").join(state).join("keep"));
    for state in &states {
        fs::create_dir_all(state.parent().unwrap()).unwrap();
        fs::write(state, "keys").unwrap();
    }
    dpkg("--install", &debs);
    let names = PACKAGES.map(|(name, ..)| OsStr::new(name));
    for action in ["--remove", "--purge"] {
        let stdout = dpkg(action, &names);
        assert!(!root.join("usr/bin").exists(), "{action}");
        assert!(states.iter().all(|state| state.is_file()), "{action}");
        assert!(action == "--remove" || stdout.contains("is kept"), "{stdout}");
    }
}
