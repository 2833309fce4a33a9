//! Notification receivers, on loopback or in a test folder: rsyslog and `tests/python/notices.py`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use serde_json::Value;
use tributary_tests::{Process, SHORT_TIMEOUT, eventually, python};

use crate::observe::unused_address;

const RSYSLOG: &str = "/usr/sbin/rsyslogd";

/// The running servers, which stop when this value is dropped.
pub struct Servers {
    /// A JSON object that maps each server's name to its port. `mutual` is rsyslog with mutual TLS.
    ports: Value,
    _processes: [Process; 2],
    folder: tempfile::TempDir,
}

impl Servers {
    /// Starts the servers with the rsyslog `rule` of the guide. Returns `None` if a program is missing.
    pub fn start(rule: &str) -> Option<Self> {
        let modules = fs::read_dir("/usr/lib").unwrap().map(|folder| folder.unwrap().path());
        let mut modules = modules.map(|folder| folder.join("rsyslog/lmnsd_gtls.so"));
        if !Path::new(RSYSLOG).is_file() || !modules.any(|module| module.is_file()) {
            println!("skipped: Debian's rsyslog and rsyslog-gnutls are not installed");
            return None;
        }
        let python = python::interpreter()?;
        let folder = tempfile::tempdir().unwrap();
        let dir = folder.path();
        write_secrets(dir);
        let mut script = Command::new(python);
        script.arg(python::folder().join("notices.py")).arg(dir);
        let mut script = Process::spawn("notices.py", &mut script, &dir.join("python.log"));
        script.wait_for_log("listening", SHORT_TIMEOUT);
        let ports = fs::read_to_string(dir.join("ports.json")).unwrap();
        let mut ports: Value = serde_json::from_str(&ports).unwrap();
        let (tcp, tls, mutual, folder_path) = (
            unused_address().port(),
            unused_address().port(),
            unused_address().port(),
            dir.display(),
        );
        (ports["tcp"], ports["tls"], ports["mutual"]) = (tcp.into(), tls.into(), mutual.into());
        let rule = rule.replace("/var/log", &folder_path.to_string());
        let settings = format!(
            r#"{rule}
            global(workDirectory="{folder_path}" defaultNetstreamDriverCAFile="{folder_path}/ca.pem"
                defaultNetstreamDriverCertFile="{folder_path}/server.pem" defaultNetstreamDriverKeyFile="{folder_path}/server.key")
            module(load="imuxsock" SysSock.Use="off")
            module(load="imptcp")
            module(load="imtcp" StreamDriver.Name="gtls" StreamDriver.Mode="1" StreamDriver.AuthMode="anon")
            template(name="plain_text" type="string" string="%inputname% %app-name% %msgid%: %msg%\n")
            ruleset(name="texts") {{ action(type="omfile" file="{folder_path}/texts" template="plain_text") }}
            ruleset(name="central") {{ action(type="omfile" file="{folder_path}/central.jsonl" template="line") }}
            input(type="imuxsock" socket="{folder_path}/socket" UseSpecialParser="off" ruleset="central")
            input(type="imptcp" address="127.0.0.1" port="{tcp}" name="tcp" ruleset="texts")
            input(type="imtcp" address="127.0.0.1" port="{tls}")
            input(type="imtcp" address="127.0.0.1" port="{mutual}" name="mutual" ruleset="texts"
                StreamDriver.AuthMode="x509/certvalid")
            "#
        );
        fs::write(dir.join("rsyslog.conf"), settings).unwrap();
        let mut rsyslog = Command::new(RSYSLOG);
        rsyslog.args(["-n", "-i", "NONE", "-f"]).arg(dir.join("rsyslog.conf"));
        let rsyslog = Process::spawn("rsyslogd", &mut rsyslog, &dir.join("rsyslog.log"));
        for port in [tcp, tls, mutual] {
            eventually("rsyslog listens", SHORT_TIMEOUT, || {
                std::net::TcpStream::connect(("127.0.0.1", port)).map_err(|_| rsyslog.log())
            });
        }
        Some(Self { ports, _processes: [script, rsyslog], folder })
    }

    /// Returns a server's address as `127.0.0.1:PORT`.
    pub fn address(&self, server: &str) -> String {
        format!("127.0.0.1:{}", self.ports[server].as_u64().unwrap())
    }

    pub fn file(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    pub fn read(&self, name: &str) -> String {
        fs::read_to_string(self.file(name)).unwrap_or_default()
    }

    /// Waits until a line of the file contains all of `words`, and returns every line of the file, parsed as JSON.
    #[track_caller]
    pub fn wait_for_json(&self, name: &str, words: &[&str]) -> Vec<Value> {
        self.wait_for_text(name, words)
            .lines()
            .map(|line| serde_json::from_str(line).unwrap())
            .collect()
    }

    /// Waits until a line of the file contains all of `words`, and returns the file's text.
    #[track_caller]
    pub fn wait_for_text(&self, name: &str, words: &[&str]) -> String {
        eventually(&format!("{name} has {words:?}"), SHORT_TIMEOUT, || {
            let text = self.read(name);
            let has_match = text.lines().any(|line| words.iter().all(|word| line.contains(word)));
            if has_match && text.ends_with('\n') { Ok(text) } else { Err(text) }
        })
    }
}

/// Writes the test certificate authorities, certificates, keys and passwords into `dir`.
fn write_secrets(dir: &Path) {
    let save = |name: &str, text: &str| {
        tributary_files::save(&dir.join(name), text.as_bytes(), true).unwrap();
    };
    let authority = |name: &str| {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, name);
        let authority = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
        save(&format!("{name}.pem"), &authority.pem());
        authority
    };
    let (trusted_ca, _) = (authority("ca"), authority("other-ca"));
    for name in ["server", "client"] {
        let (key, params) =
            (KeyPair::generate().unwrap(), CertificateParams::new(["127.0.0.1".to_owned()]));
        save(&format!("{name}.pem"), &params.unwrap().signed_by(&key, &trusted_ca).unwrap().pem());
        save(&format!("{name}.key"), &key.serialize_pem());
    }
    save("secret", "whsec_c2lnbnMgZWFjaCBjYWxsIG9mIHRoaXMgdGVzdA==\n");
    save("token", "sesame\n");
    save("mail-password", "open sesame\n");
    save("chat-path", "/chat/T0\n");
}
