//! Checks the settings of a site: pages that other machines can reach need TLS, and links need a safe address.

use std::net::SocketAddr;

/// Longest address that links may begin with, characters.
const MAX_ADDRESS_CHARS: usize = 256;

/// Names of this machine alone, where nobody listens in.
const THIS_MACHINE: [&str; 3] = ["localhost", "127.0.0.1", "[::1]"];

/// Checks where a site listens and what its links begin with. `tls_files` says whether a certificate and a key are named.
///
/// # Errors
/// The first mistake, beginning with the name of its setting.
pub fn check_site(
    listen: SocketAddr,
    tls_files: (bool, bool),
    address: Option<&str>,
) -> Result<(), String> {
    match tls_files {
        (true, false) => return Err("key: missing beside `certificate`".into()),
        (false, true) => return Err("certificate: missing beside `key`".into()),
        (false, false) if !listen.ip().is_loopback() => {
            return Err(format!(
                "listen: {listen} can be reached from other machines: give `certificate` and `key`, or listen on \
                     127.0.0.1 with a proxy in front that has them"
            ));
        }
        _ => {}
    }
    match address {
        Some(address) => check_address(address).map_err(|e| format!("address: {e}")),
        None => Ok(()),
    }
}

/// Whether links can begin with it: scheme, host and perhaps a port.
fn check_address(address: &str) -> Result<(), String> {
    let of_host = |byte: u8| byte.is_ascii_alphanumeric() || b".:-[]".contains(&byte);
    let is_host = |text: &str| !text.is_empty() && text.bytes().all(of_host);
    let is_here = |text: &str| {
        let rest = THIS_MACHINE.iter().find_map(|name| text.strip_prefix(name));
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(':'))
    };
    let whole = "scheme and host alone, as in https://portal.example.gov";
    match (address.strip_prefix("https://"), address.strip_prefix("http://")) {
        _ if address.len() > MAX_ADDRESS_CHARS => Err(whole.into()),
        (Some(host), _) if is_host(host) => Ok(()),
        (_, Some(host)) if is_host(host) && is_here(host) => Ok(()),
        (_, Some(host)) if is_host(host) => {
            Err("https, since whoever listens in on http could sign in, too".into())
        }
        _ => Err(whole.into()),
    }
}
