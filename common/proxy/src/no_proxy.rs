//! Decides which hosts `NO_PROXY` exempts from the proxy. An entry is a domain, IP address or network, as in curl, or a
//! wildcard pattern, as in ureq. A `:port` suffix limits an entry to that port.

use std::net::IpAddr;

use ipnet::IpNet;

/// The value of `NO_PROXY`: entries separated by commas or whitespace.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NoProxy(String);

impl NoProxy {
    /// Takes the variable's value. Entries that cannot be parsed match nothing.
    pub fn new(list: &str) -> Self {
        Self(list.to_ascii_lowercase())
    }

    /// Whether connections to `host` and `port` bypass the proxy. An IPv6 address may be in brackets, both in `host`
    /// and in the list.
    pub fn exempts(&self, host: &str, port: Option<u16>) -> bool {
        let host = normalize_host(&host.to_ascii_lowercase());
        let matches = |entry: &str| {
            let is_match =
                |name| covers(&normalize_host(name), &host) || matches_wildcard(name, &host);
            entry == "*" || strip_matching_port(entry, port).is_some_and(is_match)
        };
        !host.is_empty() && self.entries().any(matches)
    }

    /// Whether the host starts with an entry that ends in a dot, such as `s3.`. This is ureq's rule; curl treats such
    /// an entry as a complete domain.
    pub(crate) fn has_leading_labels_of(&self, host: &str) -> bool {
        let host = host.to_ascii_lowercase();
        self.entries().any(|entry| entry.ends_with('.') && host.starts_with(entry))
    }

    fn entries(&self) -> impl Iterator<Item = &str> {
        self.0.split(|c: char| c == ',' || c.is_whitespace())
    }
}

/// Whether an entry of the form `*.example.gov`, `10.*` or `192.168.` matches the host.
fn matches_wildcard(entry: &str, host: &str) -> bool {
    if let Some(suffix) = entry.strip_prefix('*') {
        return !suffix.is_empty() && host.ends_with(suffix);
    }
    let is_partial_address = entry.ends_with('.') && host.parse::<IpAddr>().is_ok();
    let prefix = entry.strip_suffix('*').or(is_partial_address.then_some(entry));
    prefix.is_some_and(|prefix| host.starts_with(prefix))
}

/// Removes the port from an entry, or returns `None` if the entry is for a different port.
fn strip_matching_port(entry: &str, port: Option<u16>) -> Option<&str> {
    match entry.rsplit_once(':') {
        // Colons in an unbracketed IPv6 address do not introduce a port.
        Some((name, entry_port)) if !name.contains(':') || name.contains(']') => {
            (entry_port.parse::<u16>().ok()? == port?).then_some(name)
        }
        _ => Some(entry),
    }
}

/// Whether `entry` is the host's IP address, a network that contains it, the host's name or one of its parent domains.
fn covers(entry: &str, host: &str) -> bool {
    if let Ok(address) = host.parse::<IpAddr>() {
        return entry.parse() == Ok(address)
            || entry.parse::<IpNet>().is_ok_and(|network| network.contains(&address));
    }
    let domain = entry.strip_prefix('.').unwrap_or(entry);
    host.strip_suffix(domain).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
}

fn normalize_host(name: &str) -> String {
    name.trim_end_matches('.').replace(['[', ']'], "")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn assert_exemption(is_exempt: bool, host: &str, lists: &[&str]) {
        for list in lists {
            assert_eq!(
                NoProxy::new(list).exempts(host, Some(7443)),
                is_exempt,
                "{list:?} and {host}"
            );
        }
    }

    #[test]
    fn domain_entries_match_with_or_without_a_leading_dot() {
        let host = "agg.Example.gov";
        let matching =
            ["agg.example.gov", "example.gov", ".example.gov", "AGG.example.gov.", "gov"];
        assert_exemption(true, host, &matching);
        assert_exemption(true, host, &["*", "a, *", "a,,  example.gov", "a example.gov"]);
        assert_exemption(true, "agg.example.gov.", &["example.gov"]);
        let non_matching =
            ["xample.gov", "example.com", "agg.example", "x.agg.example.gov", "", ".", ","];
        assert_exemption(false, host, &non_matching);
        assert_exemption(false, host, &["10.0.0.0/8", "*.", "[*]", "*:7443", "*.:7443"]);
        assert_exemption(false, "", &["*", "a"]);
    }

    #[test]
    fn ip_and_cidr_entries_match_addresses() {
        let matching = ["10.1.2.3", "10.0.0.0/8", "10.1.2.0/23", "10.1.2.3/32", "0.0.0.0/0"];
        assert_exemption(true, "10.1.2.3", &matching);
        assert_exemption(true, "10.1.2.3", &["*"]);
        assert_exemption(true, "[fd00::1]", &["*"]);
        let non_matching =
            ["10.1.2.4", "11.0.0.0/8", "10.1.2.4/32", "2.3", "10.1.2.3/33", "::/0", "10/8"];
        assert_exemption(false, "10.1.2.3", &non_matching);
        for host in ["[fd00::1]", "fd00::1"] {
            let matching = ["fd00::1", "[fd00::1]", "FD00:0::1", "fd00::/8", "[fd00::]/8", "::/0"];
            assert_exemption(true, host, &matching);
            assert_exemption(false, host, &["fd00::2", "fe00::/8", "::1", "0.0.0.0/0", "fd00"]);
        }
    }

    #[test]
    fn entry_with_a_port_exempts_only_that_port() {
        let (name, ipv4, ipv6) = ("agg.example.gov", "10.1.2.3", "[fd00::1]");
        assert_exemption(true, name, &["example.gov:7443", "example.gov:443, example.gov"]);
        assert_exemption(true, ipv4, &["10.1.2.3:7443", "10.0.0.0/8:7443"]);
        assert_exemption(true, ipv6, &["[fd00::1]:7443", "[fd00::]/8:7443"]);
        assert_exemption(
            false,
            name,
            &["example.gov:443", "example.gov:", "example.gov:x", ":7443"],
        );
        assert_exemption(false, ipv4, &["10.1.2.3:443"]);
        assert_exemption(false, ipv6, &["[fd00::1]:443"]);
        assert!(!NoProxy::new("example.gov:443").exempts(name, None));
    }

    #[test]
    fn wildcards_match_the_beginning_or_the_end() {
        assert_exemption(
            true,
            "agg.example.gov",
            &["*.example.gov", "*ample.gov", "agg.*", "*.gov:7443"],
        );
        assert_exemption(
            false,
            "example.gov",
            &["*.example.gov", "agg.*", "*.gov:443", "example."],
        );
        assert_exemption(true, "10.1.2.3", &["10.*", "10.1.", "a, 10.1.2.*"]);
        assert_exemption(false, "110.1.2.3", &["10.*", "10.", "11."]);
    }
}
