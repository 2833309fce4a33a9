//! The commit that a program is built from, for `--version`.
//!
//! This is a macro because a build script would recompile its whole package, including the library, after every commit.
//! The macro makes only the calling crate depend on git's files, so call it from binaries only.

use std::path::{Path, PathBuf};
use std::process::Command;

use proc_macro::TokenStream;

/// `git archive` replaces the placeholder in this file with the commit's hash.
const ARCHIVED_COMMIT: &str = include_str!("../archived-commit.txt");

/// Expands to a `&'static str` with the first eight digits of the commit's hash.
///
/// The environment variable `TRIBUTARY_COMMIT` overrides the string at build time. Without that variable, the string is
/// `unknown` for sources that are neither a git checkout nor made by `git archive`.
#[proc_macro]
pub fn commit(_input: TokenStream) -> TokenStream {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let head = run_git(&root, &["rev-parse", "HEAD"]);
    let hash = abbreviate_hash(ARCHIVED_COMMIT).or_else(|| abbreviate_hash(head.as_deref()?));
    let hash = hash.unwrap_or("unknown");
    let is_overridden = std::env::var("TRIBUTARY_COMMIT").is_ok_and(|hash| !hash.is_empty());
    let head_files = if is_overridden { Vec::new() } else { find_head_files(&root) };
    // Cargo recompiles a crate when a file that it includes changes. Unused constants do not reach the executable.
    let includes: Vec<String> = head_files
        .iter()
        .filter_map(|file| file.to_str())
        .map(|file| format!("const _: &[u8] = include_bytes!({file:?});"))
        .collect();
    let code = format!(
        "{{ {} option_env!(\"TRIBUTARY_COMMIT\").filter(|hash| !hash.is_empty()).unwrap_or({hash:?}) }}",
        includes.concat()
    );
    code.parse().unwrap_or_default()
}

fn abbreviate_hash(hash: &str) -> Option<&str> {
    hash.get(..8).filter(|digits| digits.bytes().all(|digit| digit.is_ascii_hexdigit()))
}

/// Returns the files that change when `HEAD` moves. A packed branch has no file of its own, so the reflog is included.
fn find_head_files(root: &Path) -> Vec<PathBuf> {
    let branch = run_git(root, &["symbolic-ref", "--quiet", "HEAD"]);
    let names = ["HEAD", "logs/HEAD", "reftable/tables.list"].into_iter().chain(branch.as_deref());
    names
        .filter_map(|name| run_git(root, &["rev-parse", "--git-path", name]))
        .map(|path| root.join(path))
        .filter(|path| path.is_file())
        .collect()
}

/// Returns git's output. `--git-dir` prevents git from using another project's repository in a parent folder.
fn run_git(root: &Path, arguments: &[&str]) -> Option<String> {
    let output = Command::new("git")
        .current_dir(root)
        .arg("--git-dir=.git")
        .args(arguments)
        .output()
        .ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unexpanded_placeholder_is_not_a_hash() {
        assert_eq!(abbreviate_hash("$Format:%H$\n"), None);
        assert_eq!(abbreviate_hash("0123abcd4567\n"), Some("0123abcd"));
    }

    #[test]
    fn a_repository_in_a_parent_folder_is_ignored() {
        let nested = Path::new(env!("CARGO_MANIFEST_DIR"));
        assert_eq!(run_git(nested, &["rev-parse", "HEAD"]), None);
        assert!(find_head_files(nested).is_empty());
    }
}
