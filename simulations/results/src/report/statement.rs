//! Renders a privacy statement for the terminal, or as a standalone page without scripts.
//!
//! This module does not verify the statement.

use maud::html;
use tributary_dp::{AdversaryClaim, Claims, PLD_LABEL, PrivacyStatement, ReleaseClaim};
use tributary_render::{Section, Table};

use super::standalone_page;

/// Returns the sections that follow the statement's headline guarantee.
pub fn statement_sections(statement: &PrivacyStatement) -> Vec<Section> {
    let hash_or_placeholder =
        |hash: &Option<String>| hash.clone().unwrap_or_else(|| "not given".to_owned());
    let about = &statement.about;
    let audit = about
        .audit_lower_bound
        .map_or("none is attached".to_owned(), |a| format!("at least epsilon {a:.4} was measured"));
    let rest = [
        Section::new("Not covered").list(&statement.not_covered),
        Section::new("Trust").list(&statement.trust),
        Section::new("Cryptography").list(&statement.cryptography),
        Section::new("Scope").facts([
            ("neighbouring data sets", statement.adjacency.clone()),
            ("audit", audit),
            ("job", hash_or_placeholder(&about.job_hash)),
            ("budget ledger", hash_or_placeholder(&about.book_hash)),
            ("software", statement.software.clone()),
        ]),
    ];
    statement.claims.iter().flat_map(claim_sections).chain(rest).collect()
}

/// Renders the statement as an HTML page. `verified` is whether the caller has just recomputed every claim.
pub fn statement_page(statement: &PrivacyStatement, verified: bool) -> String {
    let checked = if verified {
        "Every claim was recomputed from the public parameters below, and holds."
    } else {
        "The claims were not recomputed for this page."
    };
    let body = html! {
        header {
            h1 { "Privacy statement" }
            @for line in statement.summary_sentences() { p.lead { (line) } }
            p { (checked) }
        }
        main { @for section in statement_sections(statement) { (section) } }
    };
    standalone_page("Privacy statement", &body)
}

fn claim_sections(claims: &Claims) -> Vec<Section> {
    let number = |n: Option<f64>| n.map_or("none stated".to_owned(), |n| format!("{n:.4}"));
    let against = |claim: &AdversaryClaim| {
        [
            claim.adversary.description().to_owned(),
            claim.honest_shares.to_string(),
            number(claim.guarantee.as_ref().map(|g| g.epsilon.epsilon)),
            number(claim.pld_estimate),
        ]
    };
    let (proven, estimate) =
        (format!("epsilon, {}", claims.nature), format!("epsilon, {PLD_LABEL}"));
    let headings = ["adversary", "noise shares unknown to them", &proven, &estimate];
    let adversaries = Table::new_numeric("Epsilon by adversary", headings);
    let method = [
        format!("Mechanism: {}.", claims.mechanism),
        format!("Sampling: {}.", claims.sampling),
        format!("Accountant: {}.", claims.accountant_description()),
        format!("Floating point: {}.", claims.floating_point),
    ];
    let against = Section::new("Guarantee by adversary")
        .table(adversaries.rows(claims.adversaries.iter().map(against)))
        .paragraph(format!(
            "All at delta {:e}. The {} is proven and charged; the {PLD_LABEL} is numerical and is not a guarantee.",
            claims.delta, claims.nature
        ));
    let releases = claims.releases.iter().map(release_section);
    [against].into_iter().chain(releases).chain([Section::new("Method").list(method)]).collect()
}

fn release_section(claim: &ReleaseClaim) -> Section {
    let (release, p) = (&claim.release, &claim.release.parameters);
    // The labels' wording is fixed. "charged" is the number of charged releases, and "scale" the number of integer
    // units per real unit. "sensitivity" (L2) and "noise per node" (sigma) are in integer units. "fallback survivors"
    // is the smallest number of survivors for which an attempt may be calibrated, with a larger noise share per node.
    let (sampler, distance) = (&claim.sampler.name, claim.sampler.total_variation);
    Section::new(format!("Releases of {}", claim.name())).facts([
        ("charged", claim.count.to_string()),
        ("clip norm", p.clip_norm.to_string()),
        ("coordinates", p.dimension.to_string()),
        ("sampling rate", p.sampling_rate.to_string()),
        ("noise multiplier", p.noise_multiplier.to_string()),
        ("nodes", p.cohort.to_string()),
        ("survivors assumed for the noise", p.min_survivors.to_string()),
        (
            "fallback survivors, with more noise",
            p.fallback_survivors.map(|t| t.to_string()).unwrap_or_default(),
        ),
        ("colluders", p.assumed_colluders().to_string()),
        ("honest noise shares", release.honest_survivors.to_string()),
        ("scale", format!("{:.3}", release.scale)),
        ("sensitivity", format!("{:.3}", release.sensitivity)),
        ("noise per node", format!("{:.3}", release.sigma_local)),
        ("rounding step", release.step.map(|step| step.to_string()).unwrap_or_default()),
        ("sampler", format!("{sampler}; total variation {distance:.1e} per sample")),
    ])
}
