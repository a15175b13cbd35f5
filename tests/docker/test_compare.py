"""Checks that the comparison can fail. `make check` runs these."""

import unittest

from harness.compare import Expected, check_list, judge, normalise

LISTED = [Expected("Logs", "p", "/a", 2)]
PAGE = "| Topic | Docker |\n|---|---|\n| Logs | kept |\n"


def failures(docker: object, swarm: object, expected: list[Expected]) -> int:
    return len(list(judge("p", {"value": docker}, {"value": swarm}, expected)))


class Compare(unittest.TestCase):
    def test_only_a_listed_difference_with_the_listed_value_passes(self) -> None:
        self.assertEqual(failures({"a": 1}, {"a": 2}, LISTED), 0)
        self.assertEqual(failures({"a": 1}, {"a": 3}, LISTED), 1)
        self.assertEqual(failures({"a": 2}, {"a": 2}, LISTED), 1)
        self.assertEqual(failures({"a": 1, "b": 1}, {"a": 2, "b": 2}, LISTED), 1)

    def test_false_zero_null_and_absent_differ(self) -> None:
        self.assertEqual(failures({"a": 0, "b": None, "c": []}, {"a": False, "c": None}, []), 3)

    def test_an_empty_result_or_an_error_on_docker_fails(self) -> None:
        self.assertEqual(failures({"a": [""]}, {"a": [""]}, []), 1)
        self.assertEqual(len(list(judge("p", {"error": "x"}, {"error": "x"}, []))), 1)

    def test_an_entry_needs_a_row_and_a_probe(self) -> None:
        self.assertEqual(list(check_list(LISTED, {"p"}, PAGE)), [])
        self.assertEqual(len(list(check_list([Expected("Topic", "q", "", 1)], {"p"}, PAGE))), 2)

    def test_masking_keeps_prefix_lengths_zero_times_and_chosen_addresses(self) -> None:
        kept = "0001-01-01T00:00:00Z 192.168.1.2"
        self.assertEqual(normalise(f"10.0.1.2/24 2031-05-06T07:08:09.5Z {kept}"), f"<ip>/24 <time> {kept}")
