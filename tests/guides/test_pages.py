import unittest

from pages import Command, Compose, steps

PAGE = """# Title
## First
```console
$ one
$ two
Orders: 1
```
```sh
example
```
```yaml
key: value
```
### Second
```console
$ three
```
"""


class Pages(unittest.TestCase):
    def test_a_section_ends_at_the_next_heading(self) -> None:
        expected = [Command("one", []), Command("two", ["Orders: 1"]), Compose("key: value\n")]
        self.assertEqual(list(steps(PAGE, "First")), expected)

    def test_an_unknown_heading_is_an_error(self) -> None:
        self.assertRaises(ValueError, list, steps(PAGE, "Third"))

    def test_times_and_ids_may_differ_but_words_and_counts_may_not(self) -> None:
        command = Command("", ["3ef81bb5   5 seconds ago   ok", "...", "Orders: 1"])
        self.assertEqual(command.missing_from("a0c2 About a minute ago ok\nmore\nOrders: 1\n"), [])
        self.assertEqual(command.missing_from("a0c2 1 second ago failed\nOrders: 0\n"), command.shown[::2])

    def test_a_time_in_parentheses_may_have_another_unit(self) -> None:
        command = Command("", ["backup (2 minutes ago, 36.3MB)"])
        for age in ["52 seconds", "About a minute"]:
            self.assertEqual(command.missing_from(f"backup ({age} ago, 36.1MB)"), [])
