//! `tributary regress`, `survival`, `table1` and `synthesize`: statistical analyses on local files.

use anyhow::Result;
use tributary_analysis_client::{AnalysisQuery, Options, Request};
use tributary_federation::query::LocalFiles;
use tributary_messages::note;

/// Runs the analysis. Notes go to the standard error stream, so that standard output contains only the result.
pub fn run(request: &dyn Request, options: &Options, files: &LocalFiles) -> Result<()> {
    let mut notes = Vec::new();
    let finished = files.analyse(&AnalysisQuery::new(request, options)?, &mut notes);
    notes.iter().for_each(|note| note!("local_tables", "{note}").emit());
    finished?.deliver(options.show_withheld)?.print(options.output.0, options.svg.as_deref())
}
