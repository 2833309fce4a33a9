//! The desk's pages, with one module per page or large section.

pub mod budget;
pub mod card;
pub mod cards;
pub mod confirm;
pub mod datasets;
pub mod decision;
pub mod enter;
pub mod home;
pub mod record;
pub mod request;
pub mod requests;
mod shown;

use axum::Extension;
use tokio::runtime::Handle;
use tokio::task::block_in_place;

use super::PageContent;
use super::gate::Visit;
use crate::consent::SHOW_HINT;

/// The request context that every page receives.
type Here = Extension<Visit>;

/// A page, or an error page.
type Answer = Result<PageContent, PageContent>;

/// Removes the command hint from a reason for waiting, because the desk has a page instead.
fn in_a_page(why: &str) -> String {
    let Some((before, rest)) = why.split_once(SHOW_HINT) else {
        return why.to_owned();
    };
    let after = rest.split_once('`').map_or("", |(_, after)| after);
    format!("{before}{after}")
}

/// Runs a command's work, which may read a whole dataset, without blocking other pages.
fn at_once<T>(work: impl Future<Output = T>) -> T {
    block_in_place(|| Handle::current().block_on(work))
}

#[cfg(test)]
mod tests {
    use super::in_a_page;

    #[test]
    fn whoever_has_the_page_is_told_no_command_that_shows_it() {
        for (why, said) in [
            ("waits for jane: `agency-node study show 77ab`", "waits for jane"),
            ("waits for jane: `agency-node study show 77ab`; the year", "waits for jane; the year"),
            ("none of jane is registered here: `agency-node steward add`", ""),
        ] {
            assert_eq!(in_a_page(why), if said.is_empty() { why } else { said });
        }
    }
}
