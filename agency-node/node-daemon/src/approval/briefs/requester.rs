//! Renders the details of the researcher who made a request, with the party that asserts them.

use tributary_render::Section;

use crate::consent::Requester;

/// Adds the full name, organisation and email address of the requester to a section, once for each party that asserts
/// them.
pub(super) fn describe(section: Section, requester: Option<&Requester>) -> Section {
    let Some(requester) = requester else {
        return section.paragraph(
            "The aggregator's software has sent no full name or email address: ask the central team \
            who the requester is.",
        );
    };
    if requester.details.is_empty() {
        return section.paragraph(format!(
            "The aggregator has no full name, organisation or email address for {0}. The central team can enter them with \
             `tributary aggregator role describe {0}`.",
            requester.member
        ));
    }
    let described = requester.details.iter().fold(section, |section, details| {
        let source = match &details.provider {
            Some(issuer) => format!("According to the sign-in provider {issuer}:"),
            None => "According to an operator of the aggregator:".to_owned(),
        };
        let or_unknown = |text: &str| if text.is_empty() { "not given" } else { text }.to_owned();
        section.paragraph(source).facts([
            ("full name", or_unknown(&details.full_name)),
            ("organisation", or_unknown(&details.organisation)),
            ("email address", or_unknown(&details.email)),
        ])
    });
    described.paragraph("The aggregator passes these details on, and this node cannot verify them.")
}
