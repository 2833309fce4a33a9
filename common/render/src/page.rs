//! The shared page layout of a site: title, navigation, signed-in user and main content.

use maud::{DOCTYPE, Markup, html};

/// The URL path of a site's stylesheet ([`SITE_STYLE`](crate::SITE_STYLE)).
pub const STYLE_PATH: &str = "/style.css";

/// A complete page. The title is its level-1 heading, so headings in the content start at level 2.
pub struct Page<'a> {
    /// The page title.
    pub title: &'a str,
    /// The site's name.
    pub site: &'a str,
    /// The navigation entries, as `(label, URL)`.
    pub sections: &'a [(&'a str, &'a str)],
    /// URL of the navigation entry to mark as current.
    pub section: &'a str,
    /// The signed-in user, if any.
    pub visitor: Option<PageUser<'a>>,
    /// Set if the page reloads automatically.
    pub reload: Option<Reload<'a>>,
    /// The main content.
    pub main: &'a Markup,
}

/// The signed-in user and the sign-out form.
pub struct PageUser<'a> {
    /// The user's display name.
    pub name: &'a str,
    /// The action URL of the sign-out form.
    pub sign_out_url: &'a str,
    /// The session's CSRF token.
    pub token: &'a str,
}

/// The notice on a page that reloads automatically. The `Refresh` response header triggers the reload, because a `meta`
/// refresh element counts as an accessibility barrier.
pub struct Reload<'a> {
    /// The reload interval.
    pub seconds: u32,
    /// URL of the same page without automatic reloading.
    pub paused_url: &'a str,
}

impl Page<'_> {
    /// Returns the URL of the navigation entry whose path equals `address` or is an ancestor of it, or an empty string
    /// if there is none.
    pub fn section_of<'s>(sections: &[(&str, &'s str)], address: &str) -> &'s str {
        let contains_page = |section: &str| {
            let below = address.strip_prefix(section);
            below.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        };
        let mut addresses = sections.iter().map(|(_, section)| *section);
        addresses.find(|section| contains_page(section)).unwrap_or_default()
    }

    /// The page as HTML.
    pub fn render(&self) -> String {
        let page = html! {
            (DOCTYPE)
            html lang="en" {
                head {
                    meta charset="utf-8";
                    meta name="viewport" content="width=device-width, initial-scale=1";
                    title { (self.title) " - " (self.site) }
                    link rel="stylesheet" href=(STYLE_PATH);
                }
                body {
                    a.skip href="#main" { "Skip to the content" }
                    header.site {
                        p.name { a href="/" { (self.site) } }
                        (self.navigation())
                        @if let Some(visitor) = &self.visitor { (visitor.render()) }
                    }
                    main id="main" {
                        h1 { (self.title) }
                        @if let Some(reload) = &self.reload {
                            p.note {
                                "This page reloads every "
                                @if reload.seconds == 1 { "second. " } @else { (reload.seconds) " seconds. " }
                                a href=(reload.paused_url) { "Stop reloading" }
                            }
                        }
                        (crate::operators::gather(self.main))
                    }
                }
            }
        };
        page.into_string()
    }

    fn navigation(&self) -> Markup {
        html! {
            @if !self.sections.is_empty() {
                nav aria-label="Sections" {
                    ul {
                        @for (label_text, address) in self.sections {
                            li {
                                a href=(address) aria-current=[(*address == self.section).then_some("page")] {
                                    (label_text)
                                }
                            }
                        }
                    }
                }
            }
        }
    }
}

impl PageUser<'_> {
    fn render(&self) -> Markup {
        html! {
            form.visitor method="post" action=(self.sign_out_url) {
                span { "Signed in as " (self.name) }
                input type="hidden" name="token" value=(self.token);
                button type="submit" { "Sign out" }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{SITE_STYLE, STYLE};

    fn page(title: &str, main: &Markup) -> String {
        let page = Page {
            title,
            site: "Tributary",
            sections: &[("Jobs", "/jobs"), ("Catalogue", "/catalogue")],
            section: "/jobs",
            visitor: Some(PageUser {
                name: "researcher/<ada>",
                sign_out_url: "/leave",
                token: "t\"k",
            }),
            reload: Some(Reload { seconds: 10, paused_url: "/jobs/a?reload=no&b" }),
            main,
        };
        page.render()
    }

    #[test]
    fn page_has_one_main_and_h1_and_marks_the_current_section() {
        let page = page("Jobs", &html! { h2 { "Those that run" } });
        assert!(page.starts_with("<!DOCTYPE html><html lang=\"en\">"), "{page}");
        for unique_part in
            ["<main id=\"main\">", "<h1>Jobs</h1>", "aria-current=\"page\"", "<nav", "</html>"]
        {
            assert_eq!(page.matches(unique_part).count(), 1, "{unique_part}: {page}");
        }
        assert!(page.contains("<a href=\"/jobs\" aria-current=\"page\">Jobs</a>"), "{page}");
        assert!(page.contains("every 10 seconds"), "{page}");
    }

    #[test]
    fn a_page_below_a_section_belongs_to_it() {
        let sections = [("Overview", "/"), ("Jobs", "/jobs")];
        for (address, section) in
            [("/", "/"), ("/jobs", "/jobs"), ("/jobs/a", "/jobs"), ("/jobsite", ""), ("/enter", "")]
        {
            assert_eq!(Page::section_of(&sections, address), section, "{address}");
        }
    }

    #[test]
    fn page_escapes_text_and_has_no_scripts_or_external_resources() {
        let text = "<script>alert(1)</script>\" onload=\"x";
        // The text appears three times: in `<title>`, in the heading and in the paragraph.
        let page = page(text, &html! { p { (text) } });
        assert_eq!(
            page.matches("&lt;script&gt;alert(1)&lt;/script&gt;&quot;").count(),
            3,
            "{page}"
        );
        assert!(page.contains("researcher/&lt;ada&gt;") && page.contains("value=\"t&quot;k\""));
        assert!(page.contains("/jobs/a?reload=no&amp;b"), "{page}");
        for forbidden in ["<script", "style=", "http://", "https://", "http-equiv"] {
            assert!(!page.contains(forbidden), "{forbidden}: {page}");
        }
        for forbidden in ["url(", "@import", "http"] {
            assert!(!SITE_STYLE.contains(forbidden), "{forbidden}");
        }
        assert!(SITE_STYLE.starts_with(STYLE) && SITE_STYLE.len() > STYLE.len());
    }
}
