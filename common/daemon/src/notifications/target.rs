//! A validated `[[follow]]` entry: the events that a target receives, and its transport.

use std::fmt;
use std::path::{Path, PathBuf};
use std::process::Command;

use tributary_value::terminal::{is_printable, printable};

use super::config::FollowConfig;
use super::delivery::{Failure, FailureKind, Report};
use super::file;
use super::mail::Mail;
use super::network::{Server, TIMEOUT};
use super::notice::{EventSummary, Notification, Sender, truncate_text};
use super::otlp;
use super::syslog::Syslog;
use super::web_hook::WebHook;
use crate::detached;

/// Suffix of the cursor name of a target that receives the whole audit log. A cursor is the position in the log up to
/// which events were delivered. Cursors are stored by name, so never reword the suffix.
pub(super) const WHOLE_LOG_SUFFIX: &str = " (whole record)";

/// Maximum length of a failure message in characters, since it may come from a server.
const MAX_PROBLEM_CHARS: usize = 400;

/// `EX_DATAERR` of `sysexits.h`, with which the program of a `command:` target refuses a notification permanently.
const REFUSED_EXIT_CODE: i32 = 65;

/// A destination for notifications.
#[derive(Clone)]
pub struct Target {
    pub(super) name: String,
    /// The kinds of notification to deliver, or `None` for the whole audit log.
    pub(super) kinds: Option<Vec<String>>,
    transport: Transport,
}

#[derive(Clone)]
enum Transport {
    File(PathBuf),
    Syslog(Syslog),
    WebHook(Box<WebHook>),
    Collector(Box<WebHook>),
    Mail(Box<Mail>),
    Program(PathBuf, Vec<String>),
}

impl Target {
    /// Parses all targets, given the daemon's notification kinds and data directory. No file is read.
    ///
    /// # Errors
    /// Identifies the first invalid target and its problem.
    pub fn parse_all(
        configs: &[FollowConfig],
        kinds: &[&str],
        dir: &Path,
    ) -> Result<Vec<Self>, String> {
        let mut targets: Vec<Self> = Vec::new();
        for (number, config) in (1..).zip(configs) {
            let with_target_number =
                |problem: String| format!("[[follow]] number {number}: {problem}");
            let target = Self::parse(config, kinds, dir).map_err(with_target_number)?;
            if targets.iter().any(|other| other.name == target.name) {
                let name = &target.name;
                return Err(with_target_number(format!(
                    "another target is called {name}: give one of the two a different `name`"
                )));
            }
            targets.push(target);
        }
        Ok(targets)
    }

    fn parse(config: &FollowConfig, known_kinds: &[&str], dir: &Path) -> Result<Self, String> {
        let transport = Transport::parse(config, dir)?;
        let name = config.name.clone().unwrap_or_else(|| match &transport {
            Transport::WebHook(hook) => hook.origin(),
            Transport::Collector(hook) => format!("otlp+{}", hook.origin()),
            _ => config.to.clone(),
        });
        // The name becomes a metric label value, which is not escaped.
        if name.is_empty() || name.contains(|c: char| !is_printable(c) || c == '"' || c == '\\') {
            return Err("give the target a `name` without quotation marks and backslashes".into());
        }
        let kinds = match (&config.only, config.whole_record, &transport) {
            (Some(_), true, _) => {
                return Err("set either `only` or `whole_record`, not both".into());
            }
            (None, true, Transport::Mail(_)) => {
                return Err("the whole audit log cannot be sent by mail".into());
            }
            (None, true, _)
            | (None, _, Transport::File(_) | Transport::Syslog(_) | Transport::Collector(_)) => {
                None
            }
            (None, false, _) => Some(known_kinds.iter().map(|&kind| kind.to_owned()).collect()),
            (Some(only), false, _) => {
                if only.is_empty() || only.iter().any(|kind| !known_kinds.contains(&kind.as_str()))
                {
                    return Err(format!("only = {only:?}: choose from {}", known_kinds.join(", ")));
                }
                Some(only.clone())
            }
        };
        Ok(Self { name, kinds, transport })
    }

    /// Returns the name under which the cursor is stored. A target that switches to the whole log gets a new cursor and
    /// starts from the beginning.
    pub(super) fn cursor_name(&self) -> String {
        format!("{}{}", self.name, if self.kinds.is_none() { WHOLE_LOG_SUFFIX } else { "" })
    }

    pub(super) fn wants(&self, summary: &EventSummary) -> bool {
        let Some(kinds) = &self.kinds else { return true };
        summary.kind.is_some_and(|kind| kinds.iter().any(|wanted| wanted == kind))
    }

    /// Groups pending notifications into calls, each of which is one delivery to the target. The cursor advances after
    /// each call.
    pub(super) fn split_into_calls<'a>(
        &self,
        pending: &'a [Notification],
    ) -> Vec<&'a [Notification]> {
        let share_call = |first: &Notification, second: &Notification| match self.transport {
            Transport::WebHook(_) | Transport::Program(..) => false,
            Transport::Collector(_) => otlp::can_share_request(first, second),
            Transport::File(_) | Transport::Syslog(_) | Transport::Mail(_) => true,
        };
        pending.chunk_by(share_call).collect()
    }

    /// Discards the retry state of these notifications.
    pub(super) fn forget(&self, notices: &[Notification]) {
        if let Transport::Mail(mail) = &self.transport {
            mail.forget(notices);
        }
    }

    /// Whether the target is a file that contains only signed log lines.
    pub(super) fn is_log_copy(&self) -> bool {
        self.kinds.is_none() && matches!(self.transport, Transport::File(_))
    }

    /// Checks for invalid or insecure settings without sending anything.
    pub(super) fn check(&self) -> Result<(), String> {
        match &self.transport {
            Transport::File(path) if !path.parent().is_some_and(Path::is_dir) => {
                Err(format!("the parent folder of {} does not exist", path.display()))
            }
            Transport::Program(path, _) if !path.is_file() => {
                Err(format!("there is no program {}", path.display()))
            }
            Transport::File(_) | Transport::Program(..) => Ok(()),
            Transport::Syslog(syslog) => syslog.check(),
            Transport::WebHook(hook) | Transport::Collector(hook) => hook.check(),
            Transport::Mail(mail) => mail.check(),
        }
    }

    /// Makes one attempt to deliver `notices`, with a time limit.
    pub(super) async fn deliver(
        &self,
        notices: &[Notification],
        sender: &Sender,
    ) -> (Result<(), Failure>, Report) {
        let (target, notices, sender) = (self.clone(), notices.to_vec(), sender.clone());
        let name = format!("follow {}", self.name);
        let sent = detached::run_on_thread(&name, move || {
            let mut report = Report::default();
            Ok((target.send(&notices, &sender, &mut report), report))
        });
        // `TIMEOUT` limits each network operation, such as connecting or writing, so the whole delivery may take
        // several times as long.
        let sent = tokio::time::timeout(4 * TIMEOUT, sent).await;
        let sent = sent.unwrap_or_else(|_| Err("the delivery timed out".into()));
        let (mut result, mut report) =
            sent.unwrap_or_else(|problem| (Err(problem.into()), Report::default()));
        let problem = result.as_mut().err().map(|failure| &mut failure.problem);
        for text in report.warnings.iter_mut().chain(problem) {
            *text = truncate_text(&printable(text), MAX_PROBLEM_CHARS);
        }
        (result, report)
    }

    fn send(
        &self,
        notices: &[Notification],
        sender: &Sender,
        report: &mut Report,
    ) -> Result<(), Failure> {
        let is_whole_log = self.kinds.is_none();
        match &self.transport {
            Transport::File(path) => {
                let line = |notice: &Notification| {
                    if is_whole_log {
                        format!("{}\n", notice.line)
                    } else {
                        format!("{}\n", notice.to_json(sender))
                    }
                };
                let lines: String = notices.iter().map(line).collect();
                file::append(path, &lines)
                    .map_err(|error| format!("{}: {error}", path.display()).into())
            }
            Transport::Syslog(syslog) => Ok(syslog.send(notices, is_whole_log, sender, report)?),
            Transport::WebHook(hook) => {
                notices.iter().try_for_each(|notice| hook.send(notice, sender))
            }
            Transport::Collector(hook) => notices.last().map_or(Ok(()), |last| {
                let response =
                    hook.post(&last.id, &otlp::build_request(notices, is_whole_log, sender))?;
                otlp::read_response(&response, notices, report);
                Ok(())
            }),
            Transport::Mail(mail) => mail.send(notices, sender, report),
            Transport::Program(path, arguments) => notices.iter().try_for_each(|notice| {
                let mut command = Command::new(path);
                command.args(arguments).env("TRIBUTARY_NOTICE_KIND", &notice.kind);
                command.env("TRIBUTARY_NOTICE_TEXT", &notice.text);
                let input = format!("{}\n", notice.to_json(sender));
                let status = detached::exit_status(&mut command, Some(input), TIMEOUT)?;
                let problem = format!("the program failed ({status})");
                match status.code() {
                    Some(0) => Ok(()),
                    Some(REFUSED_EXIT_CODE) => Err(Failure { kind: FailureKind::Refused, problem }),
                    _ => Err(problem.into()),
                }
            }),
        }
    }
}

impl Transport {
    fn parse(config: &FollowConfig, dir: &Path) -> Result<Self, String> {
        let (scheme, rest) = config.to.split_once(':').unwrap_or_default();
        // `file:///var/log` is `file:/var/log`.
        let path = || match rest.strip_prefix("//") {
            Some(full) if full.starts_with('/') => Ok(dir.join(full)),
            None if !rest.is_empty() => Ok(dir.join(rest)),
            _ => Err(format!("a path has to follow `{scheme}:`")),
        };
        match scheme {
            "file" => config.check_allowed_settings(&[]).and_then(|()| path()).map(Self::File),
            "syslog" => Syslog::socket(config, path()?).map(Self::Syslog),
            "syslog+tcp" => {
                config.check_allowed_settings(&[])?;
                Ok(Self::Syslog(Syslog::Tcp(Server::parse(&config.to, 514)?)))
            }
            "syslog+tls" => Syslog::tls(config, dir).map(Self::Syslog),
            "https" | "http" => Ok(Self::WebHook(Box::new(WebHook::parse(config, dir)?))),
            "otlp+https" | "otlp+http" => Ok(Self::Collector(Box::new(WebHook::parse(config, dir)?))),
            "mailto" => Ok(Self::Mail(Box::new(Mail::parse(rest, config, dir)?))),
            "command" if Path::new(rest).is_absolute() => {
                config.check_allowed_settings(&["arguments"])?;
                Ok(Self::Program(rest.into(), config.arguments.clone()))
            }
            "command" => Err("the full path of a program has to follow `command:`".into()),
            _ => Err(
                "`to` must begin with file:, syslog:, syslog+tcp://, syslog+tls://, https://, otlp+https://, mailto: or command:"
                    .into(),
            ),
        }
    }
}

// Print only the name, because the address may be secret.
impl fmt::Debug for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Target({})", self.name)
    }
}
