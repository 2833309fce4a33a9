//! A file for each page, and one for each part that is long.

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

/// What every page has at hand.
type Here = Extension<Visit>;

/// A page, or why there is none.
type Answer = Result<PageContent, PageContent>;

/// Why something waits, without the command that shows it: here a page does.
fn in_a_page(why: &str) -> String {
    let Some((before, rest)) = why.split_once(SHOW_HINT) else {
        return why.to_owned();
    };
    let after = rest.split_once('`').map_or("", |(_, after)| after);
    format!("{before}{after}")
}

/// Does what a command does. That may take reading a whole dataset: meanwhile other pages have other threads.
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
