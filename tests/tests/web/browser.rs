//! Tests what other local users can see when a command opens a browser.

#![allow(clippy::unwrap_used)]

use std::os::unix::fs::PermissionsExt as _;
use std::{env, fs};

use tributary_tests::{Federation, Process, SHORT_TIMEOUT, eventually};

/// A mock browser launcher that records its arguments and the content of the file that they name.
const OPENER: &str = "#!/bin/sh\n\
                      { echo \"$@\"; cat \"$1\"; } > \"$HOME/part\"\n\
                      mv \"$HOME/part\" \"$HOME/seen\"\n";

#[test]
fn sign_in_link_is_not_passed_on_the_browser_command_line() {
    let federation = Federation::enrolled(&["north"]);
    let config = federation.aggregator.dir().join("aggregator.toml");
    let text = fs::read_to_string(&config).unwrap();
    fs::write(&config, format!("{text}\n[portal]\nlisten = \"127.0.0.1:8443\"\n")).unwrap();
    let desk = federation.nodes[0].command(&["desk"]);
    let portal = federation.aggregator.command(&["portal"]);
    for mut command in [desk, portal] {
        let home = tempfile::tempdir().unwrap();
        let opener = home.path().join("xdg-open");
        fs::write(&opener, OPENER).unwrap();
        fs::set_permissions(&opener, fs::Permissions::from_mode(0o755)).unwrap();
        let path = format!("{}:{}", home.path().display(), env::var("PATH").unwrap());
        command.env("HOME", home.path()).env("PATH", path);
        let process = Process::spawn("the command", &mut command, &home.path().join("log"));
        let seen = eventually("the browser is opened", SHORT_TIMEOUT, || {
            fs::read_to_string(home.path().join("seen")).map_err(|_| process.log())
        });
        let log = process.log();
        let link = log.lines().find(|line| line.starts_with("http")).unwrap();
        let secret = link.rsplit('/').next().unwrap();
        let (arguments, page) = seen.split_once('\n').unwrap();
        assert!(!arguments.contains(secret) && page.contains(link), "{seen}");
    }
}
