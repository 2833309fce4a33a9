//! Merges the simulator's and the aggregator's versions of `query`, and of each analysis, into one `tributary` command.
//!
//! The arguments are parsed twice: first with the options of both programs, to choose the program, and then by that
//! program's own definition, so that its defaults and checks apply.

use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Command, Error};

use crate::routes::Program;

const QUERY: &str = "query";

/// The commands that both programs have.
pub(crate) const NAMES: [&str; 5] = [QUERY, "regress", "survival", "table1", "synthesize"];

const LOCAL_HEADING: &str = "Local files";
const REMOTE_HEADING: &str = "Agencies";

/// The clap id of the option that selects local files.
const DATA: &str = "data";
/// The clap id of the `synthesize` option that reuses the noisy counts of an earlier run and therefore needs no data.
const FROM_MEASUREMENT: &str = "from_measurement";
/// The clap ids of the options that select an aggregator.
const AGGREGATOR_OPTIONS: [&str; 2] = ["identity", "data_dir"];

const USAGE: &str = "\
tributary query --data <DATADIR> [OPTIONS] <SQL>
       tributary query --identity <DIR> [OPTIONS] <SQL>";

const EXPLANATION: &str = "Each agency counts its own rows. Only the sum over all agencies is unmasked, with noise that limits what it reveals about any row, and each result has a 95 % interval.

With --data the query runs on local files: DATADIR/AGENCY/NAME.csv (or .parquet, .jsonl) is table NAME of one simulated agency. No privacy budget is spent, and --noise 0 gives the exact answer.

With --identity the query runs at real agencies and spends their privacy budget; repeating a query returns the stored answer and costs nothing. `tributary connect` creates an identity. On the aggregator's own machine, use --data-dir instead of --identity. Both --identity and --data-dir can also be set by environment variables, which are ignored if you pass --data.";

const EXAMPLES: &str = "\
Examples:
  tributary query --data tables \"SELECT origin, AVG(dep_delay) FROM flights GROUP BY origin\"
  tributary query --data tables --noise 0 --format csv \"SELECT COUNT(*) FROM flights\"
  tributary query --identity ada --plan \"SELECT MEDIAN(dep_delay) FROM flights\"
  tributary query --identity ada --within 25 \"SELECT COUNT(*) FROM flights\"";

const ANALYSIS_EXPLANATION: &str = "With --data the analysis runs on local files: DATADIR/AGENCY/TABLE.csv is the table of one simulated agency. No privacy budget is spent, and --epsilon none gives exact results.

With --identity it runs at real agencies and costs each of them --epsilon. Only sums over all agencies are unmasked, with noise, and repeating an analysis returns the earlier result at no cost. --plan shows the cost and the precision without running the analysis.";

/// For each analysis: its name, its required arguments for the usage line, and the arguments of two examples.
const ANALYSES: [(&str, &str, [&str; 2]); 4] = [
    (
        "regress",
        "<FORMULA> <TABLE>",
        [
            "--data tables --family logistic --epsilon 1 \"rich ~ age + school + sex\" income",
            "--identity ada --plan \"Surv(days, died) ~ age + C(stage)\" cohort",
        ],
    ),
    (
        "survival",
        "<FORMULA> <TABLE>",
        [
            "--data tables --svg curves.svg \"Surv(days, died) ~ arm\" cohort",
            "--identity ada --epsilon 0.5 \"Surv(days, died) ~ 1\" cohort",
        ],
    ),
    (
        "table1",
        "--columns <COLUMNS> <TABLE>",
        [
            "--data tables --by arm --columns age,sex,bmi cohort",
            "--identity ada --by arm --columns age,sex --format csv cohort",
        ],
    ),
    (
        "synthesize",
        "--out <DIR> <TABLE>",
        [
            "--identity ada --from-cards --out mock income",
            "--identity ada --epsilon 1 --target rich --out mock income",
        ],
    ),
];

const NO_SOURCE: &str = "choose a data source:
  --data DATADIR   local files, with a folder for each agency
  --identity DIR   real agencies (`tributary connect` creates an identity; TRIBUTARY_IDENTITY also sets DIR)
  --data-dir DIR   real agencies, from the aggregator's own machine";

/// The command with the options of both programs. Options that only one of them has are under a heading of their own.
pub(crate) fn merge(
    name: &'static str,
    simulator: &Command,
    aggregator: &Command,
) -> Option<Command> {
    let (local, remote) = (simulator.find_subcommand(name)?, aggregator.find_subcommand(name)?);
    let has_option = |command: &Command, option: &Arg| {
        command.get_arguments().any(|own| own.get_id() == option.get_id())
    };
    let exclusive_options = |own: &Command, other: &Command, heading: &'static str| -> Vec<Arg> {
        let options = own.get_arguments().filter(|option| !has_option(other, option));
        options.map(|option| option.clone().required(false).help_heading(heading)).collect()
    };
    let about = crate::help::summary(name)?;
    let (explanation, usage, examples) = match ANALYSES
        .iter()
        .find(|(analysis, ..)| *analysis == name)
    {
        Some((_, arguments, [first, second])) => (
            ANALYSIS_EXPLANATION,
            format!(
                "tributary {name} --data <DATADIR> [OPTIONS] {arguments}\n       tributary {name} --identity <DIR> [OPTIONS] {arguments}"
            ),
            format!("Examples:\n  tributary {name} {first}\n  tributary {name} {second}"),
        ),
        None => (EXPLANATION, USAGE.to_owned(), EXAMPLES.to_owned()),
    };
    let merged = Command::new(name)
        .about(about)
        .long_about(format!("{about}.\n\n{explanation}"))
        .aliases((name == "synthesize").then_some("synthesise"))
        .override_usage(usage)
        .after_help(examples)
        .groups(
            remote
                .get_groups()
                .filter(|group| local.get_groups().any(|own| own.get_id() == group.get_id()))
                .cloned(),
        )
        .args(remote.get_arguments().filter(|option| has_option(local, option)))
        .args(exclusive_options(local, remote, LOCAL_HEADING))
        .args(exclusive_options(remote, local, REMOTE_HEADING));
    Some(merged)
}

/// Chooses the simulator for local files and the aggregator for real agencies. `merged` is the result of [`merge`], and
/// `matches` holds the arguments that it parsed.
pub(crate) fn choose_program(merged: &mut Command, matches: &ArgMatches) -> Result<Program, Error> {
    let is_on_command_line = |id: &str| matches.value_source(id) == Some(ValueSource::CommandLine);
    let first_given_option = |heading: &str| {
        let mut options = merged.get_arguments();
        let given_option = options.find(|option| {
            option.get_help_heading() == Some(heading)
                && is_on_command_line(option.get_id().as_str())
        });
        given_option.and_then(Arg::get_long)
    };
    let needs_no_data = merged.get_arguments().any(|option| option.get_id() == FROM_MEASUREMENT)
        && is_on_command_line(FROM_MEASUREMENT);
    let (kind, problem) = if is_on_command_line(DATA)
        || (needs_no_data && first_given_option(REMOTE_HEADING).is_none())
    {
        let Some(option) = first_given_option(REMOTE_HEADING) else {
            return Ok(Program::Simulator);
        };
        let problem = format!(
            "--data selects local files, and --{option} is for real agencies: remove one of the two options"
        );
        (ErrorKind::ArgumentConflict, problem)
    } else if AGGREGATOR_OPTIONS.iter().any(|id| matches.contains_id(id)) {
        let Some(option) = first_given_option(LOCAL_HEADING) else {
            return Ok(Program::Aggregator);
        };
        let problem = format!(
            "--{option} is for local files: remove the option to query real agencies, or select files with --data DATADIR"
        );
        (ErrorKind::ArgumentConflict, problem)
    } else {
        (ErrorKind::MissingRequiredArgument, NO_SOURCE.to_owned())
    };
    Err(merged.error(kind, problem))
}
