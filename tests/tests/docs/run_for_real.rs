//! Runs the commands of the guide "Run it for real": each party works in a folder of its own, and each
//! agency answers the questions of `node setup` on a terminal. The five tables spell their names and values in five
//! ways. No file is edited, and the commands and prompts are counted to check the numbers that the guide states.

#![allow(clippy::unwrap_used)]

use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use tributary_tests::call::{call, call_within, expect_words};
use tributary_tests::{JOB_TIMEOUT, Process, SHORT_TIMEOUT, eventually};

use crate::identity::setup::{SetupFixture, free_port, shell};

/// An agency's table and its answers about it.
struct Agency {
    name: &'static str,
    header: &'static str,
    /// A woman and a man in the heart ward, and a woman in the lung ward.
    rows: &'static str,
    /// The answers to the prompts about the mapping. An empty answer accepts the default.
    mapping: &'static [&'static str],
}

const AGENCIES: [Agency; 5] = [
    Agency {
        name: "nih",
        header: "ward,sex,days,name",
        rows: "heart,female,4,a\nheart,male,20,b\nlung,female,12,c\n",
        mapping: &[],
    },
    Agency {
        name: "va",
        header: "WARD,Sex,Days",
        rows: "Heart,F,4\nHeart,M,20\nLung,F,12\n",
        mapping: &[""],
    },
    Agency {
        name: "doe",
        header: "ward_name;gender;NumDays",
        rows: "HRT;Woman;4,0\nHRT;Man;20,5\nLNG;Woman;12,0\n",
        // Abbreviations and longer names are never matched.
        mapping: &["days = NumDays; ward = ward_name; ward: HRT = heart, LNG = lung", "yes"],
    },
    Agency {
        name: "hhs",
        header: "days,unit,SEX_CD",
        rows: "4,heart,fem.\n20,heart,m\n12,lung,f\n",
        mapping: &["sex = SEX_CD; sex: fem. = female, f = female, m = male", "yes"],
    },
    // Neither the codes nor the last column's name can be guessed.
    Agency {
        name: "usda",
        header: "ward,sex,los",
        rows: "heart,2,4\nheart,1,20\nlung,2,12\n",
        mapping: &["days = los; sex: 1 = male, 2 = female", ""],
    },
];

const ROSTER_PROMPT: &str = "The fingerprint that all agencies have confirmed";

/// The prompts of `node setup` without a codebook that precede the roster confirmation, each with its answer.
const INTERVIEW: [(&str, &str); 22] = [
    ("Path of the table file", "visits.csv"),
    ("[visits]", ""),
    // The prompt is repeated until the answer names a column.
    ("identifies a person, or no", "yes"),
    ("identifies a person, or no", "patient"),
    ("never be raised [4]", ""),
    ("Preset [standard]", ""),
    ("so that their jobs fit [yes]", ""),
    ("Name of the data steward", "jane"),
    ("create on this machine", ""),
    ("Describe the dataset now", ""),
    ("Title", "Hospital stays"),
    ("Description", "Made-up stays."),
    ("Contact's name", "Data office"),
    ("Contact's email", "data@agency.example"),
    // GRU is the Data Use Ontology's code for general research use.
    ("Permitted use", "GRU"),
    // By default, nothing is taken from a card that was read from the records.
    ("Are all of them public knowledge [no]", ""),
    ("Column sex (values)", "female, male"),
    // This range has the wrong syntax, so the prompt is repeated.
    ("Column days (numbers)", "0-30"),
    ("Column days", "0..30"),
    ("Column admitted (dates)", "2020-01-01..2024-12-31"),
    ("Use this mapping", ""),
    ("to all researchers", "yes"),
];

const PASSPHRASE: &str = "a passphrase for a test";

/// A command on a pseudo-terminal, which `script` of util-linux provides.
struct Terminal {
    child: Child,
    log: PathBuf,
    /// The byte offset in the log at which the last match of `expect` ended.
    seen: usize,
    /// Number of lines typed so far.
    answers: usize,
}

impl Terminal {
    fn start(line: &str, folder: &Path) -> Self {
        let log = folder.join("terminal.log");
        let mut command = shell("script -qefc \"exec $LINE\" /dev/null", folder);
        command.env("LINE", line).env("SHELL", "/bin/sh");
        let child =
            command.stdin(Stdio::piped()).stdout(File::create(&log).unwrap()).spawn().unwrap();
        Self { child, log, seen: 0, answers: 0 }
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

    fn answer(&mut self, question: &str, answer: &str) {
        self.expect(question);
        self.type_line(answer);
    }

    fn type_line(&mut self, line: &str) {
        self.answers += 1;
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

fn has_script() -> bool {
    let has_script = Command::new("script").arg("--version").output().is_ok();
    if !has_script {
        println!("skipped: the program `script` of util-linux is not installed");
    }
    has_script
}

#[test]
fn enter_is_no_consent_to_a_column_that_matches_by_its_values() {
    if !has_script() {
        return;
    }
    let fixture = SetupFixture::new();
    let _aggregator = fixture.serve();
    fixture.write("visits.csv", "infant,x\nfemale,1\nmale,2\nfemale,3\n");
    fixture.write("visits.card.toml", "columns.sex.category.values = ['female', 'male']");
    let mut terminal = Terminal::start(
        "tributary node setup a.invitation --data-dir a --no-serve --path visits.csv --dataset visits --codebook visits.card.toml",
        fixture.path(),
    );
    terminal.answer("Use this mapping", "");
    terminal.expect("type yes or no");
}

#[test]
fn without_a_codebook_the_prompts_describe_persons_dates_and_spellings() {
    if !has_script() {
        return;
    }
    let fixture = SetupFixture::new();
    let _aggregator = fixture.serve();
    fixture.write(
        "visits.csv",
        "patient,sex,days,admitted\np1,F,4,2021-01-31\np1,F,5,2021-02-01\np2,M,9,2026-03-04\n",
    );
    fixture.write(
        "visits.card.toml",
        "from_records = true\ncolumns.days = { about = '9 = leprosy', missing = ['leprosy'] }\n\
         columns.sex.category = { values = ['F', 'leprosy'], codes = ['1', '2'] }\n",
    );
    let mut terminal = Terminal::start(
        "tributary node setup a.invitation --data-dir a --no-serve",
        fixture.path(),
    );
    for (question, answer) in INTERVIEW {
        terminal.answer(question, answer);
    }
    terminal.expect("admitted: 1 (33.3 %) of the values are beyond the bounds");
    terminal.answer("Publish the card anyway", "yes");
    terminal.answer("never changes and is not a row number", "");
    terminal.answer(ROSTER_PROMPT, "later");
    terminal.expect("next: ");
    let card = fixture.run("tributary node dataset card visits --show --data-dir a").ok();
    expect_words(
        "card",
        &card,
        &["person = \"patient\"", "[columns.patient]\nhidden = true", "2024-12-31"],
    );
    assert!(!card.contains("leprosy"), "{card}");
    let checks = fixture.failed_checks("node", "a");
    assert!(
        checks.starts_with("steward "),
        "the late date is accepted, and only the key remains: {checks}"
    );
}

#[test]
fn five_differently_spelled_tables_give_the_true_count_after_eleven_commands() {
    if !has_script() {
        return;
    }
    let guide = super::guide::page("start/real-federation.md");
    let local = format!("127.0.0.1 --listen 127.0.0.1:{}", free_port());
    let script = super::guide::script(&guide).replace("aggregator.example.gov", &local);
    let lines: Vec<&str> = script.lines().collect();
    let [init, serve, invite, setup, roster, connect, query] = lines[..].try_into().unwrap();
    let root = tempfile::tempdir().unwrap();
    let folder = |name: &str| {
        fs::create_dir_all(root.path().join(name)).unwrap();
        root.path().join(name)
    };
    let central = folder("central");
    let codebook = guide.split_once("```toml\n").unwrap().1.split("```").next().unwrap();
    fs::write(central.join("visits.card.toml"), codebook).unwrap();
    let deliver_invitation = |name: &str| {
        let file = format!("{name}.invitation");
        fs::rename(central.join(&file), folder(name).join(&file)).unwrap();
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

    let mut terminals = AGENCIES.map(|Agency { name, header, rows, .. }| {
        let folder = deliver_invitation(name);
        fs::write(folder.join("export.csv"), format!("{header}\n{}", rows.repeat(1000))).unwrap();
        let mut terminal = Terminal::start(&count_command(&setup.replace("nih", name)), &folder);
        terminal.expect("Path of the table file");
        terminal
    });
    for (agency, terminal) in AGENCIES.iter().zip(&mut terminals) {
        terminal.type_line("export.csv");
        if ["doe", "hhs"].contains(&agency.name) {
            terminal.expect("This match was read from the records");
        }
        for answer in agency.mapping {
            terminal.answer("Use this mapping", answer);
        }
        terminal.answer("Can a person have several rows", "no");
        terminal.answer("Name and email of the data steward", "jane <jane@agency.example>");
        terminal.answer("Apply these settings and publish the card", "");
        terminal.expect("visits as jobs read it");
        terminal.answer("create on this machine", "jane.key");
        terminal.answer("The steward's passphrase", PASSPHRASE);
        terminal.answer("Repeat the passphrase", PASSPHRASE);
    }
    // Simulate the out-of-band check in which all parties compare the roster's fingerprint.
    let confirmed = call(&mut shell(&count_command(roster), &central)).last_line();
    assert!(confirmed.starts_with("5:"), "{confirmed}");
    for terminal in &mut terminals {
        let shown = terminal.expect(ROSTER_PROMPT);
        assert!(shown.trim_end().ends_with(&confirmed), "{shown}");
        terminal.type_line(&confirmed);
    }
    for terminal in &mut terminals {
        terminal.expect("the set-up is complete");
        assert!(terminal.answers <= 10 && guide.contains("at most ten prompts"));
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
    for ward in ["heart", "lung"] {
        let row = answer.lines().find_map(|line| line.trim_start().strip_prefix(ward)).unwrap();
        let count: f64 = row.split_whitespace().next().unwrap().replace(',', "").parse().unwrap();
        // Each of the five agencies has 1,000 such rows, and the noise has a standard deviation of about 25.
        assert!((count - 5000.0).abs() < 250.0, "{answer}");
    }
    assert_eq!(commands, 11);
    assert!(guide.contains("eleven commands"));
}
