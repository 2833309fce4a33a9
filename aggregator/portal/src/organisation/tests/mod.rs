//! HTTP tests of the organisation's sign-in against a mock provider.

mod commands;
mod fixture;
mod floods;
mod membership;
mod people;
mod providers;
mod refusals;

use tributary_daemon::sign_in::{SIGN_IN_PATH, safe_return_path};

#[test]
fn return_path_cannot_redirect_to_another_site() {
    assert_eq!(safe_return_path("/jobs/toy-1f2e"), "/jobs/toy-1f2e");
    for other in
        ["", "//a.example", "/\\a.example", "https://a.example", "/a;b", "/./sign-in", SIGN_IN_PATH]
    {
        assert_eq!(safe_return_path(other), "/", "{other}");
    }
}
