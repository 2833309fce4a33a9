"""The programs' messages name Python's arguments when they reach a Python user."""

from __future__ import annotations

import unittest

from tributary._messages import usage_error, with_arguments

TRANSLATIONS = {
    "to censor them, use --until 1825": "to censor them, use until=1825",
    "as in --breaks 30,90,365.": "as in breaks=[30, 90, 365].",
    "with --epsilon none, remove --records-per-person": "with epsilon=None, remove records_per_person=",
    "Surv(time, event) needs --family cox": "Surv(time, event) needs family='cox'",
    "Add --categorical stage to count each code": "Add categorical='stage' to count each code",
    'draft the job with --keep "my --site", or use --from-cards': 'draft the job with keep=["my --site"], or use from_cards=True',
    "Run `tributary job status --wait`. Then pass --again": "Run `tributary job status --wait`. Then pass again=True",
}
UNCHANGED = ['the value "a --b" is not listed', "first run `tributary convert` with --labels x, or with --codes x", "1--2"]


class Messages(unittest.TestCase):
    def test_options_become_arguments(self) -> None:
        for message, expected in TRANSLATIONS.items():
            self.assertEqual(with_arguments(message), expected)
            self.assertEqual(with_arguments(expected), expected)

    def test_quotations_and_commands_stay(self) -> None:
        for message in UNCHANGED:
            self.assertEqual(with_arguments(message), message)

    def test_the_option_parser_names_arguments(self) -> None:
        complaint = "invalid value 'x' for '--records-per-person <N>'\n\nUsage: tributary query"
        self.assertEqual(usage_error(complaint), "invalid value 'x' for 'records_per_person'")


if __name__ == "__main__":
    unittest.main()
