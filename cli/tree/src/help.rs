//! The top-level help of `tributary`, with the commands grouped by audience.

use tributary_command_line::Section;

pub(crate) const ABOUT: &str = "Train models and run queries on data that stays with its owners";

pub(crate) const FOOTER: &str =
    "Start with `tributary demo`. `tributary help COMMAND` explains a command.

Terms:
  agency      an organisation that holds data (other frameworks: client or site)
  aggregator  the service that coordinates the agencies; a central team runs it
  scenario    a file that describes a simulation of a training job
  evidence    a job's signed settings and log, and each round's sum of the
              agencies' contributions

Exit codes:
  0  success; all checks passed
  1  missing or invalid input, or a failed operation; see the error message
  2  the command line is wrong
  3  evidence was refused: modified, incomplete or from another job";

pub(crate) const SECTIONS: &[Section] = &[
    Section {
        heading: "Simulate on this machine",
        commands: &[
            ("demo", "Train a private model across ten airlines, in about a minute"),
            ("new", "Write a job and a scenario from a table of your own"),
            ("run", "Run a scenario, and write the model and its report"),
            ("sweep", "Run a scenario with several seeds and settings, and compare"),
            ("predict", "Apply a model to a table, with one prediction per row"),
        ],
    },
    Section {
        heading: "Work with agencies' data",
        commands: &[
            ("connect", "Sign in at an aggregator and store your identity"),
            ("query", "Run an SQL query at agencies or on local files"),
            ("regress", "Fit a regression with standard errors"),
            ("contrast", "Compute contrasts, joint tests and curves from a stored fit"),
            ("survival", "Estimate Kaplan-Meier curves, with a log-rank test"),
            ("rates", "Estimate rates per person-time by group"),
            ("table1", "Summarise baseline characteristics by group (Table 1)"),
            ("synthesize", "Write synthetic tables for preparing analyses"),
            ("evaluate", "Compare pretrained and trained models on the agencies' records"),
            ("catalogue", "Search the agencies' datasets"),
            ("study", "Ask agencies to approve a study, and track their decisions"),
            ("job", "Write, submit, follow and evaluate training jobs"),
            ("project", "Manage projects, whose work only their members see"),
            ("notifications", "List your notifications, and choose where they are mailed"),
            ("portal", "Sign in to the aggregator's web portal"),
        ],
    },
    Section {
        heading: "Check models and privacy",
        commands: &[
            ("model", "Export, release and verify models; pin a base model's version"),
            ("privacy", "Compute noise and epsilon, verify privacy statements, audit DP"),
        ],
    },
    Section {
        heading: "Operate a federation",
        commands: &[
            ("node", "Run an agency's node: datasets, policy, approvals, budget"),
            ("aggregator", "Run the central service: members, certificates, backups"),
        ],
    },
    Section {
        heading: "Tools",
        commands: &[
            ("check-config", "Check a scenario and print its plan, without running it"),
            ("report", "Regenerate the report of a results folder"),
            ("convert", "Convert documents, or a SAS, Stata or SPSS file"),
            ("get-libtorch", "Install libtorch for training, without changing your PyTorch"),
            ("completions", "Print a completion script for a shell"),
            ("help", "Print this message or the help of a command"),
        ],
    },
];

/// Returns the help summary of a top-level command.
pub(crate) fn summary(command: &str) -> Option<&'static str> {
    let mut entries = SECTIONS.iter().flat_map(|section| section.commands);
    entries.find(|(name, _)| *name == command).map(|(_, summary)| *summary)
}
