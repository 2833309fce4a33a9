//! Runs the commands of the README's section "Run it for real": each party works in a folder of its own, and each
//! agency answers the questions of `node setup` on a terminal. No file is edited, and the commands of all parties are
//! counted to check the number that the README states.

#![allow(clippy::unwrap_used)]

use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use tributary_tests::call::{call, call_within};
use tributary_tests::{JOB_TIMEOUT, Process, SHORT_TIMEOUT, eventually};

use crate::identity::setup::{free_port, shell};

const AGENCIES: [&str; 5] = ["nih", "va", "doe", "hhs", "usda"];

/// The prompts of `node setup` that precede the roster confirmation, each with its answer. An empty answer accepts the
/// default.
const DIALOGUE: [(&str, &str); 20] = [
    ("Path of the table file", "visits.csv"),
    ("[visits]", ""),
    ("never be raised [4]", ""),
    ("Preset [standard]", ""),
    ("so that their jobs fit [yes]", ""),
    ("Name of the data steward", "jane"),
    ("create on this machine", "jane.key"),
    ("The steward's passphrase", PASSPHRASE),
    ("Repeat the passphrase", PASSPHRASE),
    ("Describe the dataset now", ""),
    ("Title", "Hospital stays"),
    ("Description", "Made-up stays."),
    ("Contact's name", "Data office"),
    ("Contact's email", "data@agency.example"),
    // GRU is the Data Use Ontology's code for general research use.
    ("Permitted use", "GRU"),
    ("Column ward", "heart, lung"),
    // This range has the wrong syntax, so the prompt is repeated.
    ("Column days", "0-30"),
    ("Column days", "0..30"),
    ("Column name", ""),
    ("to all researchers", "yes"),
];

const PASSPHRASE: &str = "a passphrase for a test";

/// A command on a pseudo-terminal, which `script` of util-linux provides.
struct Terminal {
    child: Child,
    log: PathBuf,
    /// The byte offset in the log at which the last match of `expect` ended.
    seen: usize,
}

impl Terminal {
    fn start(line: &str, folder: &Path) -> Self {
        let log = folder.join("terminal.log");
        let mut command = shell("script -qefc \"exec $LINE\" /dev/null", folder);
        command.env("LINE", line).env("SHELL", "/bin/sh");
        let child =
            command.stdin(Stdio::piped()).stdout(File::create(&log).unwrap()).spawn().unwrap();
        Self { child, log, seen: 0 }
    }

    /// Waits until `words` appear on the terminal, and returns the output between the previous match and them.
    fn expect(&mut self, words: &str) -> String {
        let shown = eventually(words, SHORT_TIMEOUT, || {
            let log = String::from_utf8_lossy(&fs::read(&self.log).unwrap()).into_owned();
            log[self.seen..].split_once(words).map(|(before, _)| before.to_owned()).ok_or(log)
        });
        self.seen += shown.len() + words.len();
        shown
    }

    fn type_line(&mut self, line: &str) {
        writeln!(self.child.stdin.as_mut().unwrap(), "{line}").unwrap();
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        // Send Ctrl-C to stop the command.
        let _ = self.child.stdin.as_mut().map(|input| input.write_all(b"\x03"));
        let deadline = Instant::now() + SHORT_TIMEOUT;
        while matches!(self.child.try_wait(), Ok(None)) && Instant::now() < deadline {
            std::thread::sleep(Duration::from_millis(20));
        }
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[test]
fn five_agencies_give_a_first_answer_after_eleven_commands() {
    if Command::new("script").arg("--version").output().is_err() {
        println!("skipped: the program `script` of util-linux is not installed");
        return;
    }
    let readme = fs::read_to_string(tributary_tests::root().join("README.md")).unwrap();
    let section =
        readme.split_once("## Run it for real\n").unwrap().1.split("\n## ").next().unwrap();
    let local = format!("127.0.0.1 --listen 127.0.0.1:{}", free_port());
    let script = super::guide::script(section).replace("aggregator.example.gov", &local);
    let lines: Vec<&str> = script.lines().collect();
    let [init, serve, invite, setup, roster, connect, query] = lines[..].try_into().unwrap();
    let root = tempfile::tempdir().unwrap();
    let folder = |name: &str| {
        fs::create_dir_all(root.path().join(name)).unwrap();
        root.path().join(name)
    };
    let central = folder("central");
    let deliver_invitation = |name: &str| {
        let file = format!("{name}.invitation");
        fs::rename(central.join("invitations").join(&file), folder(name).join(&file)).unwrap();
        folder(name)
    };
    let mut commands = 0;
    let mut count_command = |line: &str| {
        assert!(
            !line.contains([';', '|', '$', '>']) && !line.contains("&&"),
            "a line must be a single command: {line}"
        );
        commands += 1;
        line.to_owned()
    };

    call(&mut shell(&count_command(init), &central)).ok();
    let mut serve = shell(&count_command(serve.strip_suffix('&').unwrap()), &central);
    let mut aggregator = Process::spawn("aggregator", &mut serve, &central.join("log"));
    call(&mut shell(&count_command(invite), &central)).ok();
    aggregator.wait_for_log("aggregator serves", SHORT_TIMEOUT);

    let mut terminals = AGENCIES.map(|agency| {
        let folder = deliver_invitation(agency);
        let rows = "heart,4,a\nlung,12,b\n".repeat(1000);
        fs::write(folder.join("visits.csv"), format!("ward,days,name\n{rows}")).unwrap();
        Terminal::start(&count_command(&setup.replace("nih", agency)), &folder)
    });
    for (question, answer) in DIALOGUE {
        for terminal in &mut terminals {
            terminal.expect(question);
            terminal.type_line(answer);
        }
    }
    // Simulate the out-of-band check in which all parties compare the roster's fingerprint.
    let confirmed = call(&mut shell(&count_command(roster), &central)).last_line();
    assert!(confirmed.starts_with("5:"), "{confirmed}");
    for terminal in &mut terminals {
        let shown = terminal.expect("The fingerprint that all agencies have confirmed");
        assert!(shown.trim_end().ends_with(&confirmed), "{shown}");
        terminal.type_line(&confirmed);
    }
    for terminal in &mut terminals {
        terminal.expect("the set-up is complete");
        assert!(!fs::read_to_string(&terminal.log).unwrap().contains(PASSPHRASE));
    }
    // `doctor` is read-only, so poll it until the party is ready. Human operators would be slow enough not to need
    // this wait.
    let wait_until_ready = |party: &str, data_dir: &str, folder: &Path| {
        eventually("`doctor` reports no problem", SHORT_TIMEOUT, || {
            let doctor = call(&mut shell(
                &format!("tributary {party} doctor --data-dir {data_dir}"),
                folder,
            ));
            (doctor.code == Some(0)).then_some(()).ok_or(doctor.stdout)
        });
    };
    wait_until_ready("aggregator", "aggregator", &central);
    wait_until_ready("node", "node", &folder("nih"));

    let researcher = deliver_invitation("ada");
    call(&mut shell(&count_command(connect), &researcher)).ok();
    let answer = call_within(&mut shell(&count_command(query), &researcher), JOB_TIMEOUT).ok();
    assert!(answer.contains("5 agencies. Cost to each agency"), "{answer}");
    let heart = answer.lines().find_map(|line| line.trim_start().strip_prefix("heart")).unwrap();
    let count: f64 = heart.split_whitespace().next().unwrap().replace(',', "").parse().unwrap();
    // Each of the five agencies has 1,000 such rows, and the noise has a standard deviation of about 25.
    assert!((count - 5000.0).abs() < 500.0, "{answer}");
    assert_eq!(commands, 11);
    assert!(section.contains("eleven commands"));
}
