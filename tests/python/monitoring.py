"""Checks the alert rules and dashboards of deploy/monitoring, with the standard library alone.

exported AGGREGATOR NODE    they use only metrics and labels of these two answers of /metrics
complete                    each alert says what to do, is tested both ways, and is in its guide
promtool PROGRAM            rules and their tests pass, and the dashboards' expressions are PromQL
"""

import json
import re
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

DEPLOY = Path(__file__).resolve().parents[2] / "deploy"
FOLDER = DEPLOY / "monitoring"
#: The beginning of each side's files.
SIDES = ["aggregator", "node"]
PAGE = DEPLOY.parent / "docs" / "reference" / "operations" / "monitoring.md"
#: What Prometheus adds to every sample.
SCRAPED = {"job", "instance"}
KEYWORDS = {"and", "or", "unless", "offset", "bool"}
MATCHER = re.compile(r'(\w+)\s*(=~|!~|!=|=)\s*"([^"]*)"')
GROUPING = re.compile(r"\b(?:by|without|on|ignoring|group_left|group_right)\s*\(([^)]*)\)")
SELECTOR = re.compile(r"\b([a-zA-Z_][\w:]*)\b(?!\s*\()(\{[^}]*\})?")

#: For each metric the labels of its samples.
Samples = dict[str, list[dict[str, str]]]


def alerts(side: str) -> dict[str, str]:
    """The text of each rule, by its name."""
    _, *rules = (FOLDER / f"{side}.rules.yml").read_text().split("- alert: ")
    named = {rule.split()[0]: rule for rule in rules}
    assert rules and len(named) == len(rules), f"{side}: no alerts, or two of one name"
    return named


def field(rule: str, key: str) -> str:
    """A value on the line of its key, or folded below it."""
    found = re.search(rf"^( +){key}: (?:>-)?(.*(?:\n\1 +.*)*)", rule, re.MULTILINE)
    assert found, f"no {key} in {rule}"
    return " ".join(found[2].split())


def queries(side: str) -> Iterator[tuple[str, list[str]]]:
    """The expressions of a dashboard, each with the labels that are shown of its result."""
    board = json.loads((FOLDER / f"{side}.dashboard.json").read_text())
    for panel in board["panels"]:
        assert panel["targets"], panel["title"]
        for target in panel["targets"]:
            yield target["expr"], re.findall(r"\{\{\s*(\w+)", target.get("legendFormat", ""))
    for variable in board["templating"]["list"]:
        if variable["type"] == "query":
            found = re.fullmatch(r"label_values\((.+), (\w+)\)", variable["query"])
            assert found, variable
            yield found[1], [found[2]]


def samples(text: str) -> Samples:
    found: Samples = {"up": [{}]}
    for name, labels in re.findall(r"^(\w+)(\{.*\})? ", text, re.MULTILINE):
        found.setdefault(name, []).append({key: value for key, _, value in MATCHER.findall(labels)})
    return found


def unknown(expression: str, shown: list[str], exported: Samples) -> list[str]:
    """The metrics, labels and values of labels in an expression that no sample has."""
    grouped = [label for labels in GROUPING.findall(expression) for label in re.findall(r"\w+", labels)]
    plain = re.sub(r"\[[^\]]*\]", "", GROUPING.sub("", expression))
    selectors = [found for found in SELECTOR.findall(plain) if found[0] not in KEYWORDS]
    assert selectors, f"no metric in {expression}"
    lacking, labels = [], set(SCRAPED)
    for name, matchers in selectors:
        if name not in exported:
            lacking.append(name)
            continue
        labels.update(*exported[name])
        for key, how, value in MATCHER.findall(matchers):
            values = {sample[key] for sample in exported[name] if key in sample}
            if key not in SCRAPED and (not values or (how == "=" and value not in values)):
                lacking.append(f"{name}{{{key}{how}{value}}}")
    return lacking + [label for label in grouped + shown if label not in labels]


def check_exported(*answers: str) -> None:
    known = samples('m{a="1"} 0\n# HELP n words\n')
    assert unknown('sum by (a) (rate(m{a="1",job="j"}[5m])) > 2 * 60 and up offset 1m', ["a"], known) == []
    slips = 'sum by (b) (m{a="2",c="1"}) / on (d) abs(n)'
    assert unknown(slips, ["e"], known) == ["m{a=2}", "m{c=1}", "n", "b", "d", "e"]
    for side, answer in zip(SIDES, answers):
        rules = [(field(rule, "expr"), re.findall(r"\$labels\.(\w+)", rule)) for rule in alerts(side).values()]
        exported = samples(answer)
        for expression, shown in [*rules, *queries(side)]:
            lacking = unknown(expression, shown, exported)
            assert not lacking, f"the {side} does not export {lacking}: {expression}"


def check_complete() -> None:
    for side in SIDES:
        cases = (FOLDER / "tests" / f"{side}.yml").read_text().split("- name: ")[1:]
        guide = PAGE.read_text().split(f"## Alerts of the {side}\n")[1].split("\n## ")[0]
        prefix = f"Tributary{side.title()}"
        listed = {prefix + name for name in re.findall(r"^\| `([A-Z]\w+)` \|", guide, re.MULTILINE)}
        assert listed == set(alerts(side)), f"{PAGE.name} and the rules differ in {listed ^ set(alerts(side))}"
        for name, rule in alerts(side).items():
            assert re.fullmatch(r"\{severity: (critical|warning|info)\}", field(rule, "labels")), name
            assert field(rule, "summary") and field(rule, "description"), name
            # promtool finds any alert silent that does not exist.
            own = [case for case in cases if re.search(rf"alertname(: |=\"){name}\b", case)]
            assert any("exp_alerts: []" in case for case in own), f"{name} is never shown to be silent"
            assert any("exp_labels" in case or "value: 1" in case for case in own), f"{name} never fires"


def check_promtool(program: str) -> None:
    for side in SIDES:
        subprocess.run([program, "check", "rules", FOLDER / f"{side}.rules.yml"], check=True, stdout=sys.stderr)
        subprocess.run([program, "test", "rules", FOLDER / "tests" / f"{side}.yml"], check=True, stdout=sys.stderr)
        expressions = [expression.replace("$__rate_interval", "5m") for expression, _ in queries(side)]
        rules = [{"record": f"panel:{number}", "expr": text} for number, text in enumerate(expressions)]
        with tempfile.NamedTemporaryFile("w", suffix=".yml") as file:
            json.dump({"groups": [{"name": side, "rules": rules}]}, file)
            file.flush()
            subprocess.run([program, "check", "rules", file.name], check=True, stdout=sys.stderr)


def main() -> None:
    what, *arguments = sys.argv[1:]
    if what == "exported":
        aggregator, node = arguments
        check_exported(aggregator, node)
    elif what == "promtool":
        check_promtool(*arguments)
    else:
        assert what == "complete", __doc__
        check_complete()


if __name__ == "__main__":
    main()
