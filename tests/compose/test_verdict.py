"""Checks that the comparison can fail, and that the list matches the manual. `make check` runs these."""

import unittest

from harness.compare import Expected
from listed import LISTED
from projects import PROJECTS
from run import TOP
from verdict import PAGE, check_list, judge

ENTRY = Expected("Hostname", "p", "/a", 2)


def failures(docker: object, swarm: object, *listed: Expected) -> list[str]:
    return list(judge("p", {"value": docker}, {"value": swarm}, list(listed)))


class Verdict(unittest.TestCase):
    def test_a_difference_passes_only_with_its_listed_value(self) -> None:
        self.assertFalse(failures({"a": 1}, {"a": 2}, ENTRY))
        self.assertTrue(failures({"a": 1}, {"a": 3}, ENTRY))
        self.assertTrue(failures({"a": 1}, {"a": 2}))

    def test_a_listed_difference_must_occur(self) -> None:
        self.assertIn("listed.py", failures({"a": 2}, {"a": 2}, ENTRY)[0])

    def test_one_empty_observation_fails(self) -> None:
        self.assertTrue(failures({"a": 1, "b": []}, {"a": 1, "b": []}))
        self.assertTrue(failures({}, {}))

    def test_the_same_error_on_both_sides_fails(self) -> None:
        self.assertTrue(list(judge("p", {"error": "x"}, {"error": "x"}, [])))

    def test_an_entry_needs_a_row_and_a_project(self) -> None:
        self.assertEqual(len(list(check_list([ENTRY], {"q"}, "| Hostname |\n|---|\n"))), 2)

    def test_the_list_matches_the_manual(self) -> None:
        self.assertEqual(list(check_list(LISTED, set(PROJECTS), (TOP / PAGE).read_text())), [])
