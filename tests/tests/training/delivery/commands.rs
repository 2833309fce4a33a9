//! Checks that a test accounts for every command of the command tree, so that a new command cannot be forgotten.

use std::collections::BTreeSet;

/// A group of commands, and the names of some of them with spaces between.
pub(super) type Group = (&'static str, &'static str);

/// The commands that neither apply a model nor read a table of records.
const UNRELATED: &[Group] = &[
    ("", "connect get-libtorch completions"),
    ("job", "list status cancel hold resume first retire archive unarchive prune export finish"),
    ("privacy", "verify show secagg"),
    ("catalogue", "search show export"),
    ("study", "request status close list"),
    ("project", "create list show add remove close"),
    ("notifications", "list address confirm off on"),
    ("node", "enrol fingerprint renew health check-config reference"),
    ("node dataset", "retire"),
    ("node policy", "example check allow tighten"),
    ("node budget", "show plan tighten absorb copy export verify audit recover"),
    ("node study", "list deny revoke"),
    ("node steward", "add key list remove"),
    ("node job", "show abandon checkpoints"),
    ("node peers", "list roster pin fingerprint add import remove"),
    ("node audit", "export verify recover"),
    ("node follow", "list test"),
    ("node backup", "create restore"),
    ("node clock", "show accept"),
    ("aggregator", "init serve status doctor invite codebook roster check-config reference"),
    ("aggregator enrol", "token"),
    ("aggregator node", "list revoke"),
    ("aggregator role", "token link list describe revoke admit"),
    ("aggregator certificate", "list revoke"),
    ("aggregator ca", "status rotate retire"),
    ("aggregator keys", "export"),
    ("aggregator audit", "export verify"),
    ("aggregator follow", "list test"),
    ("aggregator backup", "create verify restore"),
    ("aggregator store", "copy reopen check adopt"),
];

/// Fails unless the commands that a test has `tried`, its `others` and the unrelated ones are exactly those of the tree.
pub(super) fn expect_all_listed<'a>(tried: impl Iterator<Item = &'a str>, others: &[Group]) {
    let groups = others.iter().chain(UNRELATED);
    let untried = groups.flat_map(|(group, names)| names.split(' ').map(|name| join(group, name)));
    let listed: BTreeSet<String> = tried.map(str::to_owned).chain(untried).collect();
    let commands = list_commands(&tributary_cli::command(), "");
    let differences = Vec::from_iter(commands.symmetric_difference(&listed));
    assert!(differences.is_empty(), "list these commands, or remove them: {differences:?}");
}

/// Returns the commands below `parent` that can run. Hidden ones are other spellings, or print the help.
fn list_commands(parent: &clap::Command, path: &str) -> BTreeSet<String> {
    let mut commands = BTreeSet::new();
    for command in parent.get_subcommands().filter(|command| !command.is_hide_set()) {
        let path = join(path, command.get_name());
        commands.extend(list_commands(command, &path));
        if !command.is_subcommand_required_set() {
            commands.insert(path);
        }
    }
    commands
}

fn join(group: &str, name: &str) -> String {
    format!("{group} {name}").trim_start().to_owned()
}
