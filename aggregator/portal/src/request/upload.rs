//! Forms that may carry a job file (`multipart/form-data`): their size limit, their CSRF token, and the file's
//! encoding.
//!
//! The content stays in memory. The name that a browser gives the file is never used.

use std::convert::Infallible;

use axum::extract::Request;
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use bytes::Bytes;
use maud::{Markup, html};
use tokio_stream::StreamExt as _;
use tributary_daemon::web::Session;
use tributary_wire::limits::MAX_JOB_BYTES;

use super::page_content::ErrorPage;

/// Largest request body. UTF-16 and Windows line ends can double the size of a job file.
const MAX_BODY_BYTES: usize = 2 * MAX_JOB_BYTES + 64 * 1024;

/// A body above `MAX_BODY_BYTES` is still read and discarded up to this size, because a browser that is cut off while
/// it sends shows no error page.
const MAX_DISCARDED_BYTES: usize = 256 << 20;

/// Maximum number of fields in a form. A dataset card has at most 500 columns, each with a checkbox.
const MAX_FIELDS: usize = 10_000;

/// The fields of a multipart form whose CSRF token has been checked.
#[derive(Debug, Clone, Default)]
pub struct Upload(Vec<(String, Bytes)>);

/// Renders a form that is sent as `multipart/form-data`, with the session's CSRF token.
pub fn form(action: &str, token: &str, fields: &Markup, button: &str) -> Markup {
    html! {
        form method="post" enctype="multipart/form-data" action=(action) {
            input type="hidden" name="token" value=(token);
            (fields)
            button type="submit" { (button) }
        }
    }
}

/// Formats the size limit of a job file for display.
pub fn format_size_limit() -> String {
    format!("{} MiB", MAX_JOB_BYTES >> 20)
}

impl Upload {
    /// Reads the body and returns the request with an `Upload` among its extensions.
    ///
    /// # Errors
    /// `413` for a body that is too large, and `403` for one that is malformed or lacks the session's token.
    pub async fn attach<T>(session: &Session<T>, request: Request) -> Result<Request, ErrorPage> {
        let (parts, body) = request.into_parts();
        let (mut chunks, mut buffered, mut total) = (body.into_data_stream(), Vec::new(), 0_usize);
        while let Some(chunk) = chunks.next().await {
            let chunk = chunk.map_err(|_| not_from_this_session())?;
            total += chunk.len();
            if total <= MAX_BODY_BYTES {
                buffered.extend_from_slice(&chunk);
            } else if total > MAX_DISCARDED_BYTES {
                break;
            }
        }
        if total > MAX_BODY_BYTES {
            let main = html! {
                p.problem { "Nothing was submitted: " (too_large()) "." }
                p { a href="/train/file" { "Choose another file" } }
            };
            return Err(ErrorPage::with_content(
                StatusCode::PAYLOAD_TOO_LARGE,
                "The file is too large",
                main,
            ));
        }
        let kind = parts.headers.get(CONTENT_TYPE).and_then(|kind| kind.to_str().ok());
        let upload = Self::parse(kind.unwrap_or_default(), buffered).await;
        let upload = upload.filter(|upload| session.has_form_token(&upload.text("token")));
        let mut request = Request::from_parts(parts, axum::body::Body::empty());
        request.extensions_mut().insert(upload.ok_or_else(not_from_this_session)?);
        Ok(request)
    }

    async fn parse(content_type: &str, body: Vec<u8>) -> Option<Self> {
        let boundary = multer::parse_boundary(content_type).ok()?;
        let body = tokio_stream::once(Ok::<_, Infallible>(body));
        let (mut parts, mut fields) = (multer::Multipart::new(body, boundary), Vec::new());
        while let Some(field) = parts.next_field().await.ok()? {
            if fields.len() == MAX_FIELDS {
                return None;
            }
            fields.push((field.name()?.to_owned(), field.bytes().await.ok()?));
        }
        Some(Self(fields))
    }

    /// The content of the first field of this name; empty if there is none.
    pub fn bytes(&self, name: &str) -> &[u8] {
        self.0.iter().find(|(field_name, _)| field_name == name).map_or(&[], |(_, content)| content)
    }

    /// Returns the content of the first field of this name as text. Browsers send typed text as UTF-8.
    pub fn text(&self, name: &str) -> String {
        String::from_utf8_lossy(self.bytes(name)).into_owned()
    }

    /// All fields as text, in their order.
    pub fn pairs(&self) -> Vec<(String, String)> {
        let text = |(name, content): &(String, Bytes)| {
            (name.clone(), String::from_utf8_lossy(content).into_owned())
        };
        self.0.iter().map(text).collect()
    }
}

/// Decodes a job file and converts its line endings to LF. Accepts UTF-8, and UTF-16 with a byte order mark, as Notepad
/// and PowerShell write it.
///
/// # Errors
/// The message states the problem and the remedy. Legacy code pages are refused, because a wrong guess would corrupt
/// the category names that the job file lists.
pub fn decode_job_file(bytes: &[u8]) -> Result<String, String> {
    let utf16 = |rest: &[u8], unit: fn([u8; 2]) -> u16| {
        let (pairs, odd) = rest.as_chunks::<2>();
        let text: Result<String, _> = char::decode_utf16(pairs.iter().copied().map(unit)).collect();
        let damaged = "the file has a UTF-16 byte order mark, but is not valid UTF-16: save it again as UTF-8";
        text.ok().filter(|_| odd.is_empty()).ok_or_else(|| damaged.to_owned())
    };
    let not_text =
        || "this is not a text file: choose the job's .toml file, saved as UTF-8".to_owned();
    let text = match bytes {
        [0xFF, 0xFE, rest @ ..] => utf16(rest, u16::from_le_bytes)?,
        [0xFE, 0xFF, rest @ ..] => utf16(rest, u16::from_be_bytes)?,
        _ if bytes.contains(&0) => return Err(not_text()),
        [0xEF, 0xBB, 0xBF, rest @ ..] | rest => {
            String::from_utf8(rest.to_vec()).map_err(|error| {
                let valid = rest.iter().take(error.utf8_error().valid_up_to());
                let line = valid.filter(|byte| **byte == b'\n').count() + 1;
                format!("line {line} is not UTF-8: save the file again with the encoding UTF-8")
            })?
        }
    };
    let text = text.replace("\r\n", "\n");
    if text.contains('\0') {
        Err(not_text())
    } else if text.trim().is_empty() {
        Err("no file was chosen, or it is empty".to_owned())
    } else if text.len() > MAX_JOB_BYTES {
        Err(too_large())
    } else {
        Ok(text)
    }
}

fn too_large() -> String {
    format!(
        "a job file may be at most {}. It describes the job in TOML and holds no data",
        format_size_limit()
    )
}

fn not_from_this_session() -> ErrorPage {
    let text = "The form was not sent from a page of this session, or the upload was incomplete. Open its page again.";
    ErrorPage::new(StatusCode::FORBIDDEN, "Nothing was changed", text)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "name = \"a\"\ndescription = \"Gr\u{f6}\u{df}e \u{1f600}\"\n";

    #[test]
    fn files_of_windows_editors_give_the_same_text() {
        let windows = format!("\u{feff}{}", TEXT.replace('\n', "\r\n"));
        let little: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let big: Vec<u8> = windows.encode_utf16().flat_map(u16::to_be_bytes).collect();
        for bytes in [TEXT.as_bytes(), windows.as_bytes(), &little, &big] {
            assert_eq!(decode_job_file(bytes).as_deref(), Ok(TEXT));
        }
    }

    #[test]
    fn undecodable_empty_or_oversized_files_are_refused_with_the_cause() {
        let largest = "#".repeat(MAX_JOB_BYTES);
        assert!(decode_job_file(largest.as_bytes()).is_ok());
        // In order: Latin-1, a ZIP archive, UTF-32, UTF-16 of odd length, an unpaired surrogate, a blank file with a
        // byte order mark, and a file that is one byte too large.
        for (bytes, cause) in [
            (&b"a = 1\r\nb = \"Gr\xf6\xdfe\""[..], "line 2 is not UTF-8"),
            (b"PK\x03\x04\0\0", "not a text file"),
            (b"\xff\xfe\0\0a\0\0\0", "not a text file"),
            (b"\xff\xfea\0b", "not valid UTF-16"),
            (b"\xff\xfe\0\xd8", "not valid UTF-16"),
            (b"\xef\xbb\xbf\r\n", "empty"),
            ((largest + "#").as_bytes(), "at most"),
        ] {
            let refusal = decode_job_file(bytes).unwrap_err();
            assert!(refusal.contains(cause), "{cause}: {refusal}");
        }
    }
}
