//! HTTP tests of the organisation's sign-in against a mock provider.

mod commands;
mod floods;
mod membership;
mod people;
mod providers;
mod refusals;
mod scene;

use super::{BEGIN, safe_return_path};

#[test]
fn a_sign_in_leads_to_no_other_site() {
    assert_eq!(safe_return_path("/jobs/toy-1f2e"), "/jobs/toy-1f2e");
    for other in
        ["", "//a.example", "/\\a.example", "https://a.example", "/a;b", "/./sign-in", BEGIN]
    {
        assert_eq!(safe_return_path(other), "/", "{other}");
    }
}
