//! The settings that all processes of a cluster must share.
//!
//! Any process may handle any job, portal request or notification, so differing settings would make the outcome depend
//! on the process. A setting must have the same value in all processes unless it is listed in `PER_MACHINE` or its name
//! ends in `_file`. Processes compare digests of the values, because some values are secret.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use serde_json::Value;
use tributary_model_files::provenance::sha256;

use super::Config;

/// Keys and sections that may differ between machines. Every key that ends in `_file` may differ too.
const PER_MACHINE: [&str; 23] = [
    "mail.ca",
    "listen",
    "address",
    "hosts",
    "log_json",
    "metrics",
    "store.database",
    "store.ca",
    "store.client_cert",
    "store.client_key",
    "store.objects_ca",
    "store.objects_role_arn",
    "store.objects_sts_endpoint",
    "store.objects_region",
    "cluster",
    "capacity",
    "timeouts.drain_seconds",
    "pki.authority",
    "pki.crl",
    "portal.listen",
    "portal.certificate",
    "portal.key",
    "portal.address",
];

/// A digest of each shared setting by its key, such as `timeouts.step_seconds`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SharedSettings(BTreeMap<String, String>);

impl SharedSettings {
    /// Computes the digests of a configuration's shared settings.
    ///
    /// # Errors
    /// If the configured object store cannot be used.
    pub fn new(config: &Config, data_dir: &Path) -> anyhow::Result<Self> {
        let mut values = BTreeMap::<String, Vec<Value>>::new();
        let is_shared = |key: &str| !PER_MACHINE.contains(&key) && !key.ends_with("_file");
        let mut sections = serde_json::to_value(config)?;
        // Serialisation omits `[notices]` if all its settings have their defaults. Add the section, so that a conflict
        // names only the key that differs.
        if let Some(sections) = sections.as_object_mut() {
            sections.insert("notices".to_owned(), serde_json::to_value(config.notices)?);
        }
        for (name, section) in sections.as_object().into_iter().flatten() {
            let tables = section.as_array().map_or(std::slice::from_ref(section), Vec::as_slice);
            for table in tables.iter().filter(|_| is_shared(name)) {
                let Some(fields) = table.as_object() else {
                    values.entry(name.clone()).or_default().push(table.clone());
                    continue;
                };
                for (field, value) in fields {
                    values.entry(format!("{name}.{field}")).or_default().push(value.clone());
                }
            }
        }
        let objects = config.store.object_store(data_dir)?.map(|objects| objects.location());
        values.insert("store.objects".to_owned(), vec![objects.into()]);
        values.retain(|key, _| is_shared(key));
        let digest = |(key, values)| (key, sha256(Value::Array(values).to_string().as_bytes()));
        Ok(Self(values.into_iter().map(digest).collect()))
    }

    /// Serialises the digests for the store.
    pub fn to_json(&self) -> String {
        Value::from_iter(self.0.clone()).to_string()
    }

    /// Returns the reason, if any, why the process `name` cannot join `processes`, which are pairs of name and
    /// [`Self::to_json`] output.
    pub fn conflict(&self, name: &str, processes: &[(String, String)]) -> Option<String> {
        processes.iter().filter(|(other_process, _)| other_process != name).find_map(|(other_process, json)| {
            let other_digests: BTreeMap<String, String> = serde_json::from_str(json).ok()?;
            let differs = |key: &&str| match (self.0.get(*key), other_digests.get(*key)) {
                // Not every process has to serve the portal.
                (None, _) | (_, None) if key.starts_with("portal.") => false,
                (local_digest, other_digest) => local_digest != other_digest,
            };
            let keys = self.0.keys().chain(other_digests.keys()).map(String::as_str);
            let keys = Vec::from_iter(keys.filter(differs).collect::<BTreeSet<_>>());
            (!keys.is_empty()).then(|| {
                format!(
                    "these settings differ from those of the running process {other_process}: {}. Give all processes the same \
                     values; to change a value, stop all processes first",
                    keys.join(", ")
                )
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RUNNING_CONFIG: &str = r#"
        listen = "127.0.0.1:7443"
        hosts = ["a.example"]
        store = { database = "postgres://t@localhost/t", objects = "/srv/objects" }
        cluster = { address = "10.0.0.1:7444" }
        timeouts = { step_seconds = 30, drain_seconds = 15 }
        pki = [{ agency = "nih", authority = "nih.pem", name = "DNS:nih.example" }]
    "#;

    /// Returns the conflict when process `b`, configured with `second`, joins the running process `a`.
    fn conflict(second: &str) -> Option<String> {
        let shared = |text| SharedSettings::new(&Config::parse(text).unwrap(), Path::new("/"));
        shared(second)
            .unwrap()
            .conflict("b", &[("a".into(), shared(RUNNING_CONFIG).unwrap().to_json())])
    }

    #[test]
    fn only_shared_settings_are_reported_as_conflicts() {
        for (old, new) in [
            ("127.0.0.1:7443", "0.0.0.0:8000"),
            ("10.0.0.1", "10.0.0.2"),
            ("t@localhost/t\"", "other@localhost/t\", ca = 'ca.pem', password_file = 'secret'"),
            ("/srv/objects", "srv/objects/"),
            // `step_seconds` is shared, but omitting it changes nothing, because its default is 30.
            ("step_seconds = 30, drain_seconds = 15", "drain_seconds = 1"),
            ("nih.pem", "/etc/nih.pem"),
            ("hosts =", "log_json = true\nportal = { listen = '127.0.0.1:80' }\nhosts ="),
        ] {
            assert_eq!(conflict(&RUNNING_CONFIG.replace(old, new)), None, "{new}");
        }
        for (old, new, key) in [
            ("/srv/objects", "/srv/objekts", "store.objects"),
            (r#", objects = "/srv/objects""#, "", "store.objects"),
            ("step_seconds = 30", "step_seconds = 31", "timeouts.step_seconds"),
            ("DNS:nih", "DNS:nsa", "pki.name"),
            ("hosts =", "certificate_lifetime = '2d'\nhosts =", "certificate_lifetime"),
            ("hosts =", "notices = { waits_seconds = 7 }\nhosts =", "notices.waits_seconds"),
        ] {
            let message = conflict(&RUNNING_CONFIG.replace(old, new)).unwrap();
            assert!(message.contains(&format!("process a: {key}. ")), "{message}");
        }
    }
}
