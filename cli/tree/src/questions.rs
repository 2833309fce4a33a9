//! Lets `query`, `evaluate` and the analyses run on local files as well as at real agencies: the options for local files, the help
//! that explains both, and the choice between them.

use std::path::Path;

use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Args as _, Command, Error, FromArgMatches as _};
use tributary_commands::{AGENCIES_HEADING, TARGET_OPTIONS};
use tributary_simulator::program::LocalFiles;

const QUERY: &str = "query";
pub(crate) const EVALUATE: &str = "evaluate";

const LOCAL_HEADING: &str = "Local files";

/// The clap id of the option that selects local files.
const DATA: &str = "data";
/// The clap ids of the table that `evaluate` reads, of its site column and of its device.
const TABLE: &str = "dataset";
const SITE: &str = "site";
const DEVICE: &str = "device";
/// The clap id of the `synthesize` option that reuses the noisy counts of an earlier run and therefore needs no data.
const FROM_MEASUREMENT: &str = "from_measurement";

const USAGE: &str = "\
tributary query --data <DATADIR> [OPTIONS] <SQL>
       tributary query --identity <DIR> [OPTIONS] <SQL>";

const EXPLANATION: &str = "Each agency counts its own rows. Only the sum over all agencies is unmasked, with noise that limits what it reveals about any row, and each result has a 95 % interval.

With --data the query runs on local files: DATADIR/AGENCY/NAME.csv (or .parquet, .jsonl) is table NAME of one simulated agency. No privacy budget is spent, and --noise 0 gives the exact answer.

With --identity the query runs at real agencies and spends their privacy budget; --job shows an earlier answer again at no cost. `tributary connect` creates an identity. On the aggregator's own machine, use --data-dir instead of --identity. Both --identity and --data-dir can also be set by environment variables, which are ignored if you pass --data.";

const EXAMPLES: &str = "\
Examples:
  tributary query --data tables \"SELECT origin, AVG(dep_delay) FROM flights GROUP BY origin\"
  tributary query --data tables --noise 0 --format csv \"SELECT COUNT(*) FROM flights\"
  tributary query --identity ada --plan \"SELECT MEDIAN(dep_delay) FROM flights\"
  tributary query --identity ada --within 25 \"SELECT COUNT(*) FROM flights\"";

const ANALYSIS_EXPLANATION: &str = "With --data the analysis runs on local files: DATADIR/AGENCY/TABLE.csv is the table of one simulated agency. No privacy budget is spent, and --epsilon none gives exact results.

With --identity it runs at real agencies and costs each of them --epsilon. Only sums over all agencies are unmasked, with noise, and repeating an analysis returns the earlier result at no cost. --plan shows the cost and the precision without running the analysis.";

const EVALUATE_EXPLANATION: &str = "Reports bits per token and exact match for language models, and accuracy, log loss and AUC for classifiers, each with its difference from the first model and a 95 % interval. If any of the models were trained on this dataset, the evaluation by default uses the records that their training jobs held out. All models are evaluated on the same records, unless their different inputs select different samples. The command warns of that, and also if a model may have been trained on the evaluated records.

With --data the models run on local files: DATADIR/AGENCY/TABLE.csv is the table of one simulated agency, and no privacy budget is spent. Without TABLE, --data names one table, or a folder of documents or pictures, which is split among simulated agencies as by `tributary new`.

With --identity they run at real agencies, as one job for each model, and together cost each agency --epsilon. Repeating the command resumes the wait, or returns the earlier result at no cost.";

/// For each analysis and for `evaluate`: its name, its required arguments for the usage line, and the arguments of two examples.
const ANALYSES: [(&str, &str, [&str; 2]); 6] = [
    (
        EVALUATE,
        "--model <MODEL> <TABLE>",
        [
            "--data tables notes --model distilbert/distilgpt2 --model results",
            "--identity ada notes --model HuggingFaceTB/SmolLM2-135M-Instruct --model notes-1f2e3d4c",
        ],
    ),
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
        "rates",
        "<FORMULA> <TABLE>",
        [
            "--data tables --time-in days \"Surv(days, died) ~ arm\" cohort",
            "--identity ada --per 100000 --person id \"Surv(start, stop, stroke) ~ sex\" episodes",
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

/// Where a query or an analysis may run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sources {
    /// On local files or at real agencies, as the options say.
    Any,
    /// On local files only, so that the alias `simulate` never spends an agency's privacy budget.
    LocalFiles,
}

/// Adds the options for local files to a query or an analysis, and explains both sources in its help.
pub(crate) fn with_local_files(question: Command) -> Command {
    let name = question.get_name().to_owned();
    let question =
        LocalFiles::augment_args(question.next_help_heading(LOCAL_HEADING)).mut_args(|option| {
            let selects_aggregator = TARGET_OPTIONS.contains(&option.get_id().as_str());
            match option.get_id().as_str() {
                _ if selects_aggregator => option.help_heading(AGENCIES_HEADING),
                TABLE if name == EVALUATE => option.required_unless_present(DATA),
                SITE | DEVICE if name == EVALUATE => option.help_heading(LOCAL_HEADING),
                DATA if name == EVALUATE => option.help(
                    "The folder with a subfolder for each agency, as in DATADIR/AGENCY/TABLE.csv; or one table, or a \
                     folder of documents or pictures",
                ),
                _ => option,
            }
        });
    let about = crate::help::summary(&name).unwrap_or_default();
    let question = question.about(about);
    let explanation = if name == EVALUATE { EVALUATE_EXPLANATION } else { ANALYSIS_EXPLANATION };
    match ANALYSES.iter().find(|(analysis, ..)| *analysis == name) {
        Some((_, arguments, [first, second])) => question
            .long_about(format!("{about}.\n\n{explanation}"))
            .override_usage(format!(
                "tributary {name} --data <DATADIR> [OPTIONS] {arguments}\n       tributary {name} --identity <DIR> [OPTIONS] {arguments}"
            ))
            .after_help(format!("Examples:\n  tributary {name} {first}\n  tributary {name} {second}")),
        None => question.long_about(format!("{about}.\n\n{EXPLANATION}")).override_usage(USAGE).after_help(EXAMPLES),
    }
}

/// Returns the local files that `matches` selects, or `None` for real agencies. `question` is the result of
/// [`with_local_files`] that parsed `matches`.
///
/// # Errors
/// If the options select no source, or belong to both.
pub(crate) fn local_files(
    question: &Command,
    matches: &ArgMatches,
    sources: Sources,
) -> Result<Option<LocalFiles>, Error> {
    let is_given = |option: &&Arg| {
        matches.value_source(option.get_id().as_str()) == Some(ValueSource::CommandLine)
    };
    let given: Vec<&Arg> = question.get_arguments().filter(is_given).collect();
    let has = |id: &str| given.iter().any(|option| option.get_id() == id);
    let first_under = |heading: &str| {
        given
            .iter()
            .find(|option| option.get_help_heading() == Some(heading))
            .and_then(|option| option.get_long())
    };
    let missing = |problem: &str| Err(Error::raw(ErrorKind::MissingRequiredArgument, problem));
    let conflict = |problem: String| Err(Error::raw(ErrorKind::ArgumentConflict, problem));
    let is_query = question.get_name() == QUERY;
    // An analysis reports the missing folder itself, once it knows that it needs one.
    let may_lack_data = has(FROM_MEASUREMENT) || (sources == Sources::LocalFiles && !is_query);
    let has_aggregator = || TARGET_OPTIONS.iter().any(|id| matches.contains_id(id));
    // Like `tributary new`, `evaluate` takes the path of a table.
    let names_path = question.get_name() == EVALUATE
        && matches.get_one::<String>(TABLE).is_some_and(|table| Path::new(table).exists());
    let may_lack_data = may_lack_data || (names_path && !has_aggregator());

    if has(DATA) || (may_lack_data && first_under(AGENCIES_HEADING).is_none()) {
        if let Some(option) = first_under(AGENCIES_HEADING) {
            return conflict(format!(
                "--data selects local files, and --{option} is for real agencies: remove one of the two options"
            ));
        }
        return LocalFiles::from_arg_matches(matches).map(Some);
    }
    if sources == Sources::LocalFiles {
        return missing("`simulate` reads only local files: select them with --data <DATADIR>");
    }
    if !has_aggregator() {
        return missing(NO_SOURCE);
    }
    match first_under(LOCAL_HEADING) {
        Some(option) => conflict(format!(
            "--{option} is for local files: remove the option to query real agencies, or select files with --data DATADIR"
        )),
        None => Ok(None),
    }
}
