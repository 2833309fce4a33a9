//! `tributary model verify` for a signed release, which is checked offline.
//!
//! Every finding (a defect of the release) is reported on its own line. `proof.rs` verifies the release's lineage,
//! which needs the job's evidence.

mod proof;

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};

use tributary_evidence::roster::RosterFingerprint;
use tributary_federation::error::SimulationError;
use tributary_job::spec::is_printable;
use tributary_model_files::card::ModelCard;
use tributary_model_files::provenance::{self, FILES, Finding, Lineage, MODEL};

use crate::{card, statement};

/// The inputs of a verification.
#[derive(Debug, Clone, Copy)]
pub struct Request<'a> {
    /// The folder of the signed release.
    pub dir: &'a Path,
    /// The aggregator's public key in hex, or its fingerprint.
    pub aggregator_key: Option<&'a str>,
    /// Evidence from which the lineage, card and model are recomputed: that of the job, and of any jobs that it
    /// continued.
    pub evidence: &'a [PathBuf],
    /// The fingerprint of the roster that must have all keys in the evidence.
    pub roster: Option<RosterFingerprint>,
}

/// The result of verifying a release.
#[derive(Debug, Default)]
pub struct Verdict {
    /// One message for each defect found.
    pub findings: Vec<String>,
    /// The checks made, each with a one-word label and its outcome.
    checked: Vec<(&'static str, String)>,
    lineage: Option<Lineage>,
}

/// Whether a folder has a file that only signed model releases have.
pub fn is_release(dir: &Path) -> bool {
    FILES.iter().any(|name| dir.join(name).is_file())
}

/// Verifies a release.
///
/// # Errors
/// If a file or the named evidence cannot be read. Defects of the release are returned as findings.
pub fn verify(request: &Request<'_>) -> Result<Verdict, SimulationError> {
    let mut verdict = Verdict::default();
    let mut files = read(request.dir, &mut verdict)?;
    let checked = provenance::check(&files, &provenance::verify_release);
    verdict.findings.extend(checked.findings.iter().map(Finding::to_string));
    // The signature file is not one of the signed files.
    let signed_file_count = files.len().saturating_sub(1);
    verdict.record_check(
        "files",
        format!("{signed_file_count}, all unchanged since signing and from the same job"),
    );
    if let Some(at) = &checked.released_at {
        let text =
            "according to the release itself; only a newer release shows later withdrawals of data";
        verdict.record_check("released", format!("{at} {text}"));
    }
    if !checked.same_documents_version {
        let text = "another software version wrote the provenance documents: the model, job and datasets they name \
            were checked, but their other contents were NOT. Verify them with the software version that wrote them";
        verdict.record_check("format", text.to_owned());
    }
    if !checked.unverified_files.is_empty() {
        let text = format!("NOT compared with the model: {:?}", checked.unverified_files);
        verdict.record_check("unverified", text);
    }
    // Free the model, which may take gigabytes, before replaying the evidence.
    files.remove(MODEL);
    let stated =
        files.get(card::FILE).and_then(|text| serde_json::from_slice::<ModelCard>(text).ok());
    let card_epsilon = stated.as_ref().and_then(|card| card.privacy.epsilon);
    let stages = stated.as_ref().and_then(|card| card.stages.clone());
    if let Some(fairness) = stated.and_then(|card| card.fairness) {
        verdict.record_check("groups", fairness.summary_line());
    }
    if let Some(lineage) = checked.lineage.as_ref().filter(|_| files.contains_key(statement::FILE))
        && let Some(text) =
            verdict.record_refusal(check_statement(request.dir, lineage, card_epsilon))?
    {
        verdict.record_check("statement", text);
    }
    let aggregator = match &checked.lineage {
        Some(stated) => proof::check(request, stated, &mut verdict)?,
        None => None,
    };
    // The evidence of the release's own job has its manifest, from which the card was recomputed.
    let is_recomputed = checked.has_recomputed_totals || aggregator.is_some();
    let prefix = if is_recomputed { "" } else { "as stated, NOT recomputed: " };
    for line in stages.iter().flat_map(|stages| stages.summary_lines()) {
        verdict.record_check("stages", format!("{prefix}{line}"));
    }
    // A confirmed roster covers the aggregator's key in the evidence.
    let confirmed_key = request.roster.and(aggregator).map(|key| key.to_string());
    let given_key = request.aggregator_key.or(confirmed_key.as_deref());
    match provenance::check_release_key(&files, given_key, aggregator) {
        Ok(text) => verdict.record_check("key", text),
        Err(problem) => verdict.findings.push(problem),
    }
    verdict.lineage = checked.lineage;
    Ok(verdict)
}

/// Recomputes the claims of a release's privacy statement from the parameters that it states, and compares its
/// epsilon with the model card's.
fn check_statement(
    dir: &Path,
    lineage: &Lineage,
    card_epsilon: Option<f64>,
) -> Result<String, SimulationError> {
    let stated = statement::read(&dir.join(statement::FILE))?;
    stated.verify().map_err(|error| SimulationError::evidence(statement::FILE, error))?;
    if stated.about.job_hash.as_ref() != Some(&lineage.job_hash) {
        return Err(SimulationError::evidence(statement::FILE, "belongs to another job"));
    }
    let epsilon = stated.claims.as_ref().map(|claims| claims.epsilon);
    let [stated_text, card_text] =
        [epsilon, card_epsilon].map(|value| value.map(|value| format!("{value:.4}")));
    if stated_text != card_text {
        let problem = format!("states another epsilon than {}", card::FILE);
        return Err(SimulationError::evidence(statement::FILE, problem));
    }
    Ok(match stated.claims {
        Some(claims) => format!("epsilon {:.4} recomputed", claims.epsilon),
        None => "states no differential privacy guarantee".to_owned(),
    })
}

/// Git's files, which verification ignores only if they are directly in the release's folder. OpenSSF model signing
/// ignores the same names: see `ignore_git_paths` in `model_signing.hashing`.
const GIT_FILES: [&str; 4] = [".git", ".gitattributes", ".github", ".gitignore"];

/// Reads all files of the folder except Git's. Subfolders and links are reported as findings, because a release has
/// none.
fn read(dir: &Path, verdict: &mut Verdict) -> Result<BTreeMap<String, Vec<u8>>, SimulationError> {
    let mut files = BTreeMap::new();
    for entry in std::fs::read_dir(dir).map_err(SimulationError::io(dir))? {
        let entry = entry.map_err(SimulationError::io(dir))?;
        let (path, name) = (entry.path(), entry.file_name().to_string_lossy().into_owned());
        if GIT_FILES.contains(&name.as_str()) {
            continue;
        }
        if entry.file_type().map_err(SimulationError::io(&path))?.is_file() {
            files.insert(name, std::fs::read(&path).map_err(SimulationError::io(&path))?);
        } else {
            verdict.findings.push(format!(
                "{name}: added after signing: a release must not contain folders or links"
            ));
        }
    }
    Ok(files)
}

impl Verdict {
    fn record_check(&mut self, what: &'static str, text: String) {
        self.checked.push((what, text));
    }

    /// Records a verification failure as a finding, and propagates any other error.
    fn record_refusal<T>(
        &mut self,
        result: Result<T, SimulationError>,
    ) -> Result<Option<T>, SimulationError> {
        match result {
            Ok(value) => Ok(Some(value)),
            Err(SimulationError::Evidence { what, problem }) => {
                // Show only the file name, as other findings do.
                let file = Path::new(&what).file_name().map(|name| name.to_string_lossy());
                let file = file.unwrap_or(what.as_str().into());
                // Several checks read the same files.
                let finding = format!("{file}: {problem}");
                if !self.findings.contains(&finding) {
                    self.findings.push(finding);
                }
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // File names and contents are untrusted.
        let clean = |text: &str| text.replace(|letter: char| !is_printable(letter), " ");
        if !self.findings.is_empty() {
            return self.findings.iter().try_for_each(|line| writeln!(f, "{}", clean(line)));
        }
        for (what, text) in &self.checked {
            writeln!(f, "{what:<10}{}", clean(text))?;
        }
        self.lineage.iter().try_for_each(|lineage| write!(f, "\n{lineage}"))
    }
}
