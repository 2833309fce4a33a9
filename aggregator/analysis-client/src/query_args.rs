//! The command-line options of an SQL query, on local files and at real agencies.

use tributary_arguments::{Format, Output, SharedOption as _};
use tributary_job::query::Answer;
use tributary_job::spec::{DEFAULT_QUERY_NOISE, MAX_RECORDS_PER_PERSON};
use tributary_render::{Section, Table};
use tributary_sql::show;

use crate::{Epsilon, Options, Request};

/// The options of a query that do not depend on where it runs.
#[derive(Debug, Clone, clap::Args)]
pub struct QueryArgs {
    /// The output format.
    #[command(flatten)]
    pub output: Output<AnswerFormat>,
    /// Choose the noise so that the query spends this epsilon at each agency (at delta 1e-6). If an agency drops out
    /// and the query is retried, the retry spends it again. On local files, `none` gives the exact answer.
    #[arg(epsilon_option(), conflicts_with = "noise")]
    pub epsilon: Option<Epsilon>,
    /// Noise multiplier: the noise's standard deviation divided by the largest possible effect of one row (with
    /// --person, of one person). With twice the multiplier, a query uses a quarter as much of the privacy budget.
    #[arg(long, value_name = "Z", default_value_t = DEFAULT_QUERY_NOISE)]
    pub noise: f64,
    /// Define a variable that is computed from each row and used like a column, such as "bmi = weight / height^2", "days
    /// = earliest(death, last_seen) - entry" or "band = cut(age, c(-Inf, 40, 60, Inf))". Repeat the option for several
    /// variables, which may use each other.
    #[arg(long, value_name = "NAME = EXPRESSION")]
    pub derive: Vec<String>,
    /// The column that identifies a person, for agencies that require person-level privacy. If left out, it is the
    /// column that their dataset cards name.
    #[arg(long, value_name = "COLUMN")]
    pub person: Option<String>,
    /// Use at most N rows of each person, chosen at random if the person has more. Doubling N doubles the noise [default: the
    /// `max_records_per_person` of the dataset cards; on local files, otherwise the most rows that a person has].
    #[arg(long, value_name = "N", 
        value_parser = clap::value_parser!(u32).range(1..=i64::from(MAX_RECORDS_PER_PERSON)))]
    pub records_per_person: Option<u32>,
    /// Describe what each agency would send, and show the privacy cost and the expected accuracy, without running the
    /// query.
    #[arg(plan_option())]
    pub plan: bool,
    /// Show a result that is withheld because it may be wrong, and mark it as unreliable.
    #[arg(long)]
    pub show_withheld: bool,
}

/// The output format of an answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum AnswerFormat {
    /// A human-readable table.
    #[value(alias = "text")]
    Table,
    /// The same table in Markdown.
    Markdown,
    /// Comma-separated values. The columns NAME_low and NAME_high hold the confidence interval of the column NAME.
    Csv,
    /// An array of objects, with the fields that csv has.
    Json,
    /// One JSON object: columns, rows, cost and job.
    Report,
}

impl Format for AnswerFormat {
    const TEXT: Self = Self::Table;
    const JSON: Self = Self::Json;
}

/// Formats an answer and its intervals as a Markdown table, which its warnings follow.
pub fn answer_as_markdown(answer: &Answer) -> String {
    let show::Cells { columns, rows } = show::cells(answer);
    let headings = columns.into_iter().map(|heading| heading.text);
    let table = Table::new_numeric("The answer", headings).rows(rows).markdown();
    match answer.warnings() {
        warnings if warnings.is_empty() => table,
        warnings => {
            format!("{table}\n{}", Section::new("Warnings").paragraphs(warnings).markdown())
        }
    }
}

/// A query or an analysis, without the options that apply only to real agencies.
#[derive(Clone, Copy)]
pub enum LocalQuestion<'a> {
    /// An SQL query.
    Query {
        /// The text of the query.
        sql: &'a str,
        /// Its options.
        options: &'a QueryArgs,
    },
    /// A statistical analysis.
    Analysis {
        /// The analysis's own arguments.
        request: &'a dyn Request,
        /// The options that all analyses share.
        options: &'a Options,
    },
}
