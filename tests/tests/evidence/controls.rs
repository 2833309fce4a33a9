//! Generates a documentation page and an OSCAL component definition from `controls.toml`, which lists the NIST SP
//! 800-53 controls that the programs help to meet. Every control must cite tests that exist.

use std::process::Command;

use serde::Deserialize;
use serde_json::{Value, json};
use tributary_ledger::Chain;
use tributary_tests::call::call;
use tributary_tests::{python, root};

use crate::docs::documents::assert_page_is_current;

const DEFINITION: &str = "deploy/compliance/component-definition.json";

/// Namespace of the project's own OSCAL properties. It is an identifier and does not resolve.
const NAMESPACE: &str = "urn:tributary:oscal";

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Table {
    /// The `last-modified` timestamp of the OSCAL document.
    modified: String,
    /// The URL of NIST's catalog of controls.
    catalog: String,
    /// The Markdown before (`head`) and after (`tail`) the table of controls in the generated page.
    head: String,
    tail: String,
    component: Vec<Component>,
    control: Vec<Control>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Component {
    name: String,
    description: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Control {
    /// The identifier as in the catalog: `sc-8.1` for SC-8(1).
    id: String,
    title: String,
    /// Names of the components that implement the control. `does` describes how they do so.
    of: Vec<String>,
    does: String,
    /// What the organisation that operates Tributary must still do itself to meet the control.
    left: String,
    tests: Vec<String>,
}

#[test]
fn every_control_has_tests_that_exist() {
    let text = std::fs::read_to_string(root().join("tests/tests/evidence/controls.toml"));
    let table: Table = toml::from_str(&text.unwrap()).unwrap();
    let tests = super::tests();
    let mut page = table.head.clone();
    page += "\n| control | in | what the program does | what is left to you | tests |\n|---|---|---|---|---|\n";
    for Control { id, title, of, does, left, tests: test_names } in &table.control {
        let is_known = |name: &String| table.component.iter().any(|known| known.name == *name);
        assert!(
            !of.is_empty() && of.iter().all(is_known),
            "{id}: `of` must name known components, got {of:?}"
        );
        assert!(!test_names.is_empty(), "{id} is claimed without a test");
        let link = |name: &String| {
            let folder = tests.get(name).unwrap_or_else(|| panic!("{id}: there is no test {name}"));
            format!("[`{name}`](../../{folder}/)")
        };
        let links = test_names.iter().map(link).collect::<Vec<_>>().join(", ");
        let label = id
            .split_once('.')
            .map_or(id.clone(), |(base, enhancement)| format!("{base}({enhancement})"));
        let (label, of) = (label.to_uppercase(), of.join(", "));
        page += &format!("| {label} {title} | {of} | {does} | {left} | {links} |\n");
    }
    assert_page_is_current(
        "docs/trust/controls.md",
        &format!("{page}\n{}", table.tail),
        "evidence",
    );
    let definition = serde_json::to_string_pretty(&definition(&table)).unwrap();
    assert_page_is_current(DEFINITION, &format!("{definition}\n"), "evidence");
}

#[test]
#[ignore = "slow: `cargo xtask test --all` runs it"]
fn trestle_reads_the_component_definition() {
    let Some(python) = python::interpreter() else { return };
    let script = python::folder().join("schemas/check_oscal.py");
    call(Command::new(python).arg(script).arg(root().join(DEFINITION))).ok();
}

fn definition(table: &Table) -> Value {
    let components: Vec<Value> = table.component.iter().map(|c| component(table, c)).collect();
    let metadata = json!({
        "title": "Tributary",
        "last-modified": table.modified,
        "version": env!("CARGO_PKG_VERSION"),
        "oscal-version": "1.1.2",
    });
    // OSCAL requires a new UUID for every revision of a document, and stable UUIDs for its parts.
    let uuid = uuid(json!([metadata, components]));
    json!({"component-definition": {"uuid": uuid, "metadata": metadata, "components": components}})
}

fn component(table: &Table, Component { name, description }: &Component) -> Value {
    let requirement = |control: &Control| {
        let test = |test: &String| json!({"name": "test", "ns": NAMESPACE, "value": test});
        json!({
            "uuid": uuid(json!([name, control.id])),
            "control-id": control.id,
            "description": control.does,
            "props": control.tests.iter().map(test).collect::<Vec<_>>(),
            "remarks": format!("Left to the organisation: {}", control.left),
        })
    };
    let controls = table.control.iter().filter(|control| control.of.contains(name));
    json!({
        "uuid": uuid(json!([name])),
        "type": "software",
        "title": format!("Tributary {name}"),
        "description": description,
        "control-implementations": [{
            "uuid": uuid(json!([name, table.catalog])),
            "source": table.catalog,
            "description": "The program's part in controls of NIST SP 800-53 revision 5. Nobody outside has assessed it.",
            "implemented-requirements": controls.map(requirement).collect::<Vec<_>>(),
        }],
    })
}

/// Returns a deterministic UUID in version 4 format, derived from `subject`. A new hash chain with one entry serves
/// only to hash the JSON value.
fn uuid(subject: Value) -> String {
    let hash = Chain::new().append("", NAMESPACE, subject, |_| [0; 64]).unwrap().hash;
    let part = |from: usize, to: usize| hash.get(from..to).unwrap();
    format!("{}-{}-4{}-8{}-{}", part(0, 8), part(8, 12), part(12, 15), part(15, 18), part(18, 30))
}
