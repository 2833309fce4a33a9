//! Runs `tributary node ...` and `tributary aggregator ...` on the data directory of the installed service, as the
//! service's user. Files that another user created there would be unreadable for the service.

use std::convert::Infallible;
use std::ffi::{CString, OsStr, OsString};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, ExitCode};

use anyhow::Context as _;
use nix::unistd::{self, User};
use tributary_messages::error;

/// A service as its package and its systemd unit set it up.
#[derive(Debug, PartialEq, Eq)]
struct Service {
    /// The subcommand of `tributary` that administers the service.
    command: &'static str,
    user: &'static str,
    data_dir: &'static str,
    /// The environment variable that stands for `--data-dir`.
    variable: &'static str,
}

const SERVICES: [Service; 2] = [
    Service {
        command: "node",
        user: "tributary-node",
        data_dir: "/var/lib/tributary-node",
        variable: "TRIBUTARY_NODE_DIR",
    },
    Service {
        command: "aggregator",
        user: "tributary-aggregator",
        data_dir: "/var/lib/tributary-aggregator",
        variable: "TRIBUTARY_AGGREGATOR_DIR",
    },
];

/// The variables that reach the service's user, in upper or lower case, besides those of the terminal and the locale.
/// They are passed in the environment, so a token appears in no command line.
const KEPT_VARIABLES: [&str; 10] = [
    "HTTPS_PROXY",
    "HTTP_PROXY",
    "ALL_PROXY",
    "NO_PROXY",
    "RUST_LOG",
    "HF_ENDPOINT",
    "HF_TOKEN",
    "HUGGING_FACE_HUB_TOKEN",
    "HF_HUB_OFFLINE",
    "HF_HUB_DOWNLOAD_TIMEOUT",
];

/// The variables that `sudo` keeps by default, and that a command uses.
const TERMINAL_VARIABLES: [&str; 4] = ["TERM", "LANG", "LC_ALL", "TZ"];

/// The search path that systemd gives to a service.
const SERVICE_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// If the `tributary` command line in `arguments` is meant for an installed service, replaces this process with one
/// that runs as the service's user and has its data directory. Call this function before starting a thread.
///
/// Returns `None` if this process should run the command, and an exit code if the replacement failed.
pub fn enter(arguments: &[OsString], tree: fn() -> clap::Command) -> Option<ExitCode> {
    let (name, words) = arguments.split_first()?;
    let service = select(words, |name| std::env::var_os(name))?;
    if !Path::new(service.data_dir).is_dir() || !takes_data_dir(&tree(), words) {
        return None;
    }
    let user = User::from_name(service.user).ok()??;
    let own_uid = unistd::geteuid();
    let Err(error) = if own_uid == user.uid {
        if std::env::var_os(service.variable).is_some() {
            return None;
        }
        restart(service, &user, name, words, std::env::vars_os())
    } else {
        // Root uses `sudo` too where it exists, because with `use_pty` it gives the command its own terminal. A command
        // may start programs that the service's settings name, and those should not see root's terminal or variables.
        restart_with_sudo(service, words).or_else(|error| {
            if !own_uid.is_root() {
                return Err(error);
            }
            drop_privileges(&user)?;
            restart(service, &user, name, words, kept_environment(|name| std::env::var_os(name)))
        })
    };
    error!("wrong_user", "this command has to run as the user {}: {error:#}", service.user).emit();
    Some(ExitCode::FAILURE)
}

/// Returns the service that a command line is for, unless it names another data directory or an identity, asks for
/// help, or verifies an exported audit log with a given key.
fn select(
    words: &[OsString],
    variable: impl Fn(&str) -> Option<OsString>,
) -> Option<&'static Service> {
    let service = SERVICES
        .iter()
        .find(|service| words.first().is_some_and(|word| word == service.command))?;
    let options: Vec<&OsStr> =
        words.iter().map(OsString::as_os_str).take_while(|word| *word != "--").collect();
    let data_dir_option = option_value(&options, "--data-dir");
    let has_identity = option_value(&options, "--identity").is_some()
        || (service.command == "aggregator"
            && data_dir_option.is_none()
            && variable("TRIBUTARY_IDENTITY").is_some());
    let asks_for_help = options.iter().any(|word| *word == "-h" || *word == "--help");
    let data_dir = data_dir_option.or_else(|| variable(service.variable));
    let is_for_service =
        data_dir.is_none_or(|dir| is_same_folder(dir.as_ref(), service.data_dir.as_ref()));
    let verifies_export = options.get(1..3).is_some_and(|path| path == ["audit", "verify"])
        && option_value(&options, "--key").is_some();
    (is_for_service && !has_identity && !asks_for_help && !verifies_export).then_some(service)
}

fn is_same_folder(one: &Path, other: &Path) -> bool {
    one == other
        || one.canonicalize().is_ok_and(|one| other.canonicalize().is_ok_and(|other| one == other))
}

fn kept_names() -> impl Iterator<Item = String> {
    KEPT_VARIABLES.into_iter().flat_map(|name| [name.to_owned(), name.to_lowercase()])
}

/// Returns the environment that `sudo` would give to the service's user.
fn kept_environment(
    variable: impl Fn(&str) -> Option<OsString>,
) -> impl Iterator<Item = (OsString, OsString)> {
    let names = kept_names().chain(TERMINAL_VARIABLES.map(str::to_owned));
    let kept = names.filter_map(move |name| variable(&name).map(|value| (name.into(), value)));
    kept.chain([("PATH".into(), SERVICE_PATH.into())])
}

/// Returns the value of `--name VALUE` or `--name=VALUE`.
fn option_value(words: &[&OsStr], name: &str) -> Option<OsString> {
    words.iter().enumerate().find_map(|(position, word)| {
        let rest = word.to_string_lossy().strip_prefix(name)?.to_owned();
        if rest.is_empty() {
            words.get(position + 1).map(OsString::from)
        } else {
            rest.strip_prefix('=').map(OsString::from)
        }
    })
}

/// Returns whether the subcommand that `words` select, or one of its parents, has the option `--data-dir`.
fn takes_data_dir(mut command: &clap::Command, words: &[OsString]) -> bool {
    words.iter().any(|word| {
        command = command.find_subcommand(word).unwrap_or(command);
        command.get_arguments().any(|argument| argument.get_long() == Some("data-dir"))
    })
}

/// Becomes `user`, with that user's groups.
fn drop_privileges(user: &User) -> anyhow::Result<()> {
    unistd::initgroups(&CString::new(user.name.as_str())?, user.gid)
        .context("cannot set the groups")?;
    unistd::setgid(user.gid)
        .and_then(|()| unistd::setuid(user.uid))
        .context("cannot switch to that user")
}

fn restart(
    service: &Service,
    user: &User,
    name: &OsStr,
    words: &[OsString],
    environment: impl Iterator<Item = (OsString, OsString)>,
) -> anyhow::Result<Infallible> {
    let program = std::env::current_exe()?;
    let mut command = Command::new(&program);
    command
        .arg0(name)
        .args(words)
        .env_clear()
        .envs(environment)
        .env(service.variable, service.data_dir);
    command.env("HOME", &user.dir).env("USER", &user.name).env("LOGNAME", &user.name);
    Err(command.exec()).with_context(|| format!("that user cannot start {}", program.display()))
}

fn restart_with_sudo(service: &Service, words: &[OsString]) -> anyhow::Result<Infallible> {
    let mut sudo = Command::new("sudo");
    sudo.args(
        kept_names()
            .filter(|name| std::env::var_os(name).is_some())
            .map(|name| format!("--preserve-env={name}")),
    );
    // The executable's own name may be `agency-node`, with `tributary` as a link beside it.
    let program = std::env::current_exe()?.with_file_name("tributary");
    sudo.args(["-u", service.user, "--"]).arg(program).args(words);
    Err(sudo.exec()).context("run it as root, because sudo cannot be started")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(line: &str) -> Vec<OsString> {
        line.split(' ').map(OsString::from).collect()
    }

    #[test]
    fn the_hubs_address_and_token_reach_the_services_user() {
        let kept: Vec<OsString> =
            kept_environment(|_| Some("set".into())).map(|(name, _)| name).collect();
        assert!(kept.contains(&"HF_ENDPOINT".into()) && kept.contains(&"HF_TOKEN".into()));
        assert!(!kept.contains(&"HF_HOME".into()), "that user cannot read another user's cache");
    }

    #[test]
    fn only_commands_for_the_services_directory_are_selected() {
        let user = |line, set: &str| {
            let variable = |name: &str| Some(set.strip_prefix(name)?.strip_prefix('=')?.into());
            select(&words(line), variable).map(|service| service.user)
        };
        let (node, aggregator) = (Some("tributary-node"), Some("tributary-aggregator"));
        assert_eq!(user("node status", ""), node);
        assert_eq!(user("node status", "TRIBUTARY_IDENTITY=ada"), node);
        assert_eq!(
            user("node status --data-dir /var/lib/tributary-node/", "TRIBUTARY_NODE_DIR=nih"),
            node
        );
        assert_eq!(user("aggregator job status -- --help", "TRIBUTARY_NODE_DIR=nih"), aggregator);
        for (line, set) in [
            ("node status --data-dir nih", ""),
            ("node status --data-dir=nih", ""),
            ("node status", "TRIBUTARY_NODE_DIR=nih"),
            ("node status --help", ""),
            ("node audit verify log.jsonl --key 00", ""),
            ("aggregator status --identity ada", ""),
            ("aggregator status", "TRIBUTARY_IDENTITY=ada"),
            ("job list --data-dir /var/lib/tributary-aggregator", ""),
        ] {
            assert_eq!(user(line, set), None, "{line} {set}");
        }
    }

    #[test]
    fn another_spelling_of_a_folder_is_the_same_folder() {
        let root = tempfile::tempdir().unwrap();
        let [folder, link] = ["folder", "link"].map(|name| root.path().join(name));
        std::fs::create_dir(&folder).unwrap();
        std::os::unix::fs::symlink(&folder, &link).unwrap();
        assert!(is_same_folder(&link, &folder) && is_same_folder(&folder.join("../folder"), &link));
        assert!(!is_same_folder(root.path(), &folder));
    }

    #[test]
    fn secrets_of_root_do_not_reach_the_services_user() {
        let set = ["PGPASSWORD", "TMPDIR", "PATH", "https_proxy", "TERM"];
        let kept: Vec<_> =
            kept_environment(|name| set.contains(&name).then(|| "root's".into())).collect();
        let expected = [("https_proxy", "root's"), ("TERM", "root's"), ("PATH", SERVICE_PATH)];
        assert_eq!(
            kept,
            expected.map(|(name, value)| (OsString::from(name), OsString::from(value)))
        );
    }

    #[test]
    fn commands_without_a_data_directory_run_as_their_caller() {
        let status = clap::Command::new("status").arg(clap::Arg::new("dir").long("data-dir"));
        let node =
            clap::Command::new("node").subcommands([status, clap::Command::new("reference")]);
        let tree = clap::Command::new("tributary").subcommand(node);
        assert!(takes_data_dir(&tree, &words("node status --json")));
        assert!(!takes_data_dir(&tree, &words("node reference status")));
    }
}
