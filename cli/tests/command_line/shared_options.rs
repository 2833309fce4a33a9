//! Walks the whole command tree, hidden commands included, and checks that the shared options of `tributary-arguments`
//! are offered wherever they apply and are spelled alike.

use clap::{Arg, ArgAction, Command};

/// The last words of the commands that list or show something, and must therefore offer JSON.
const LISTINGS: &[&str] =
    &["list", "show", "status", "search", "doctor", "lineage", "roster", "fingerprint", "tables"];

/// The last words of the commands that start work at the agencies or report on readiness, and must offer `--wait`.
const AWAITABLE: &[&str] = &[
    "submit",
    "request",
    "status",
    "doctor",
    "health",
    "query",
    "regress",
    "survival",
    "rates",
    "table1",
    "synthesize",
];

/// The last words of the commands that spend privacy budget, and must offer `--plan`.
const SPENDING: &[&str] =
    &["submit", "evaluate", "query", "regress", "survival", "rates", "table1", "synthesize"];

/// Spellings that must never name an option of their own, each with the shared option that it is an alias of.
const SYNONYMS: &[(&str, &str)] =
    &[("dry-run", "plan"), ("force", "replace"), ("overwrite", "replace")];

/// Released options that have a shared option's name and another meaning, by the end of their command's path.
const EXCEPTIONS: &[(&str, &str)] = &[
    // Overrides a safety check, and writes no file.
    ("ca retire", "force"),
    // Selects the standard of the exported file.
    ("catalogue export", "format"),
];

/// Returns a description of each rule that `command` or one of its subcommands breaks.
fn violations(command: &Command, path: &str) -> Vec<String> {
    let option = |long: &str| {
        let is_exempt = EXCEPTIONS.iter().any(|(end, name)| path.ends_with(end) && *name == long);
        command.get_arguments().find(|option| option.get_long() == Some(long) && !is_exempt)
    };
    let has = |long: &str| option(long).is_some();
    let is_among =
        |names: &[&str]| names.contains(&command.get_name()) && !command.has_subcommands();
    let mut broken = Vec::new();
    let mut require =
        |holds: bool, rule: &str| broken.extend((!holds).then(|| format!("{path}: {rule}")));
    require(has("json") == has("format"), "--json and --format come together");
    require(has("wait") == has("timeout"), "--wait and --timeout come together");
    require(has("json") || !is_among(LISTINGS), "a listing has --json");
    require(has("wait") || !is_among(AWAITABLE), "this command needs --wait");
    require(has("plan") || !is_among(SPENDING), "this command needs --plan");
    require(
        has("epsilon") || !(has("noise") || has("within")),
        "--noise needs --epsilon beside it",
    );
    for flag in ["json", "plan", "replace", "wait"] {
        let is_flag = |option: &Arg| matches!(option.get_action(), ArgAction::SetTrue);
        require(option(flag).is_none_or(is_flag), &format!("--{flag} takes no value"));
    }
    for (synonym, name) in SYNONYMS {
        let has_alias =
            |option: &Arg| option.get_all_aliases().is_some_and(|all| all.contains(synonym));
        require(
            !has(synonym) && option(name).is_none_or(has_alias),
            &format!("--{synonym} is an alias of --{name}"),
        );
    }
    for (name, valid, invalid) in [
        ("format", &["text", "table", "json"][..], &["yaml"][..]),
        ("epsilon", &["0.5", "8"], &["0", "-1", "inf", "nan"]),
        ("timeout", &["90", "10m"], &["0", "soon"]),
    ] {
        let Some(option) = option(name) else { continue };
        let agrees = valid.iter().all(|value| accepts(option, value))
            && !invalid.iter().any(|value| accepts(option, value));
        require(agrees, &format!("--{name} accepts {valid:?} and rejects {invalid:?}"));
    }
    for subcommand in command.get_subcommands() {
        broken.extend(violations(subcommand, &format!("{path} {}", subcommand.get_name())));
    }
    broken
}

/// Returns whether an option's parser accepts a value, whatever else its command requires.
fn accepts(option: &Arg, value: &str) -> bool {
    let alone = Arg::new("value").long("value").value_parser(option.get_value_parser().clone());
    Command::new("test")
        .arg(alone)
        .try_get_matches_from(["test", &format!("--value={value}")])
        .is_ok()
}

#[test]
fn every_command_follows_the_rules_for_shared_options() {
    let broken = violations(&tributary_cli::command(), "tributary");
    assert!(
        broken.is_empty(),
        "declare these options with tributary-arguments:\n{}",
        broken.join("\n")
    );
}

#[test]
fn a_command_that_declares_its_own_options_is_reported() {
    let flag = |name: &'static str| Arg::new(name).long(name).action(ArgAction::SetTrue);
    let epsilon = Arg::new("epsilon").long("epsilon").value_parser(clap::value_parser!(f64));
    for command in [
        Command::new("list"),
        Command::new("new").arg(flag("json")),
        Command::new("new").arg(flag("wait")),
        Command::new("new").arg(flag("dry-run")),
        Command::new("new").arg(flag("replace")),
        Command::new("new").arg(epsilon),
    ] {
        let tree = Command::new("group").subcommand(command);
        assert!(!violations(&tree, "group").is_empty(), "{tree:?}");
    }
}

#[test]
fn both_spellings_of_an_option_request_the_same_action() {
    for (line, one, other) in [
        ("query --data d SQL", "--json", "--format json"),
        ("query --identity d SQL", "--plan", "--dry-run"),
        ("regress --data d y~x t", "--format table", "--format text"),
        ("job list --identity d", "--json", "--format json"),
        ("run s.toml", "--plan", "--dry-run"),
        ("convert t.dta", "--replace", "--force"),
        ("node dataset list --data-dir d", "--json", "--format json"),
    ] {
        let parse = |option: &str| super::parse(&format!("tributary {line} {option}")).unwrap();
        assert_eq!(parse(one), parse(other), "{line}");
    }
}
