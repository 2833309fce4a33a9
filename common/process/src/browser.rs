//! Opens pages in the user's browser.
//!
//! All local users can see a program's arguments, so a sign-in link is never passed directly. The browser instead opens
//! a private file that redirects to the link.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

/// Time allowed for a browser to start and read the redirect file.
pub const STARTUP_TIME: Duration = Duration::from_secs(10);

/// Name of the redirect file. It is a non-hidden file in the home directory, because sandboxed browsers, such as
/// Ubuntu's, can read neither hidden files nor files outside that directory.
const PAGE: &str = "tributary-sign-in.html";

/// A file that redirects to a link. It is deleted on drop, so keep it until the browser has read it ([`STARTUP_TIME`]).
#[derive(Debug)]
pub struct LinkPage(PathBuf);

/// Opens a file in the user's browser.
///
/// # Errors
/// If the system has no browser to open.
pub fn open(file: impl AsRef<OsStr>) -> Result<(), String> {
    let opener = if cfg!(target_os = "macos") { "open" } else { "xdg-open" };
    let mut command = Command::new(opener);
    command.arg(file).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    match command.status() {
        Ok(status) if status.success() => Ok(()),
        _ => Err(format!("`{opener}` could not open a browser")),
    }
}

/// Opens a sign-in link through a private redirect file.
///
/// # Errors
/// If the home directory is not writable or no browser can be opened.
pub fn open_link(link: &str) -> Result<LinkPage, String> {
    let home = std::env::var_os("HOME").filter(|home| !home.is_empty());
    let home = home.ok_or("the environment variable HOME is not set")?;
    let page = LinkPage::write(Path::new(&home).join(PAGE), link)?;
    open(&page.0)?;
    Ok(page)
}

impl LinkPage {
    fn write(path: PathBuf, link: &str) -> Result<Self, String> {
        let link = link.replace('&', "&amp;").replace('"', "&quot;");
        let html = format!(
            "<!DOCTYPE html>\n<meta charset=\"utf-8\">\n<meta http-equiv=\"refresh\" content=\"0; url={link}\">\n\
             <title>Tributary</title>\n<p><a href=\"{link}\">Sign in</a></p>\n"
        );
        tributary_files::save(&path, html.as_bytes(), true).map_err(|error| error.to_string())?;
        Ok(Self(path))
    }
}

impl Drop for LinkPage {
    fn drop(&mut self) {
        // A leftover file is harmless: its link works only once, and the next file replaces it.
        let _ = std::fs::remove_file(&self.0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn redirect_file_is_private_escaped_and_deleted_on_drop() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join(PAGE);
        let page = LinkPage::write(path.clone(), "https://a.example/enter/0\"><b>&1").unwrap();
        // `read_secret` fails if other users can read the file.
        let html = tributary_files::read_secret(&path).unwrap();
        let redirect = "content=\"0; url=https://a.example/enter/0&quot;><b>&amp;1\">\n";
        assert!(html.contains(redirect), "{}", *html);
        drop(page);
        assert!(!path.exists());
    }
}
