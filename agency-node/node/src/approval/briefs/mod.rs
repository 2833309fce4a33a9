//! What a data steward reads before a decision: a job or a study, told once for the terminal and for the desk.

mod job;
mod requester;
mod study;

use tributary_render::Section;

use crate::consent::{ANY_VERSION, Given};

pub use job::job;
pub use study::{study, terms};

/// Where a request stands, and since when it is known. `warnings` are about the table.
pub fn stands(state: &str, why: &str, first_offered: &str, warnings: &[String]) -> Section {
    let facts = [("state", state), ("why", why), ("first offered", first_offered)];
    Section::new("Where it stands").facts(facts).warn(warnings)
}

/// Who has approved a job or a study, and how many are missing. `refusal` is what ended that, if something did.
fn approvals(approvals: &[Given], people: u32, refusal: Option<String>) -> Section {
    let line = |given: &Given| {
        let Given { steward, issued, expires, dataset_version, problem } = given;
        let version = match dataset_version.as_str() {
            ANY_VERSION => "every version".to_owned(),
            version => format!("version {version}"),
        };
        match problem {
            Some(problem) => format!("an approval by {steward} does not count: {problem}"),
            None => format!(
                "approved by {steward} at {issued} until {expires}, for {version} of the dataset"
            ),
        }
    };
    let hold = approvals.iter().filter(|given| given.problem.is_none()).count();
    let missing = match (people as usize).saturating_sub(hold) {
        0 => None,
        _ if people < 2 => None,
        1 => Some("one more has to".to_owned()),
        missing => Some(format!("{missing} more have to")),
    };
    let missing = missing.map(|more| format!("{hold} of {people} people have approved it: {more}"));
    let nobody = approvals.is_empty().then(|| "nobody has decided about it yet".to_owned());
    let section = Section::new("Approvals");
    match refusal {
        Some(refusal) => section.warn([refusal]),
        None => section.list(approvals.iter().map(line).chain(nobody).chain(missing)),
    }
}

/// The beginning of a hash, which names a request.
fn short(hash: &str) -> &str {
    hash.get(..12).unwrap_or(hash)
}
