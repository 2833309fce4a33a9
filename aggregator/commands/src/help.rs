//! The aggregator's commands as its help lists them, grouped by task.

use tributary_command_line::Section;

pub(crate) const SECTIONS: &[Section] = &[
    Section {
        heading: "Set up and run",
        commands: &[
            ("init", "Create a data directory with keys and configuration"),
            ("serve", "Run the service until SIGTERM or Ctrl-C"),
            ("status", "Show the service, the connected agencies and the jobs"),
            ("doctor", "List problems, each with the command that fixes it"),
        ],
    },
    Section {
        heading: "Agencies and users",
        commands: &[
            ("invite", "Write invitation files for agencies and users"),
            ("enrol", "Create a one-time token for a single agency"),
            ("node", "List the enrolled agencies, or revoke one (also `agency`)"),
            ("role", "Grant or revoke user roles"),
            ("codebook", "Publish or show the columns that all agencies share"),
        ],
    },
    Section {
        heading: "Keys and certificates",
        commands: &[
            ("roster", "List the agencies' public keys and their fingerprint"),
            ("certificate", "List certificates, or revoke a single one"),
            ("ca", "Replace the certificate authority while the service runs"),
            ("keys", "Export the keys for the other processes of a cluster"),
        ],
    },
    Section {
        heading: "Monitor and maintain",
        commands: &[
            ("audit", "Export or verify the audit log"),
            ("follow", "Send events to a file, syslog, a webhook, mail or a program"),
            ("backup", "Back up the state while the service runs, or restore it"),
            ("store", "Move the state to another store, or verify it"),
        ],
    },
    // `tributary` has these commands at its top level, so only the program `aggregator` lists them.
    Section {
        heading: "Work with agencies' data",
        commands: &[
            ("connect", "Sign in at an aggregator and store your identity"),
            ("query", "Run an SQL query at agencies"),
            ("regress", "Fit a regression with standard errors"),
            ("survival", "Estimate Kaplan-Meier curves, with a log-rank test"),
            ("rates", "Estimate rates per person-time by group"),
            ("table1", "Summarise baseline characteristics by group (Table 1)"),
            ("synthesize", "Write synthetic tables for preparing analyses"),
            ("catalogue", "Search the agencies' datasets"),
            ("study", "Ask agencies to approve a study, and track their decisions"),
            ("job", "Write, submit and follow training jobs"),
            ("model", "Export models, alone or as signed releases"),
            ("fairness", "Show a model's fairness metrics by group"),
            ("lineage", "Show the provenance of a model or query result"),
            ("project", "Manage projects, whose work only their members see"),
            ("notifications", "List your notifications, and choose where they are mailed"),
            ("portal", "Sign in to the aggregator's web portal"),
        ],
    },
    Section {
        heading: "Tools",
        commands: &[
            ("check-config", "Check that the service can start with its configuration"),
            ("reference", "Print every setting of a configuration or job file"),
            ("completions", "Print a completion script for a shell"),
            ("help", "Print this message or the help of a command"),
        ],
    },
];
