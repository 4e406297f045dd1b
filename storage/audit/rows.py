"""Validates a record against the `rows` block in section 2 of FORMAT.md, next to this file."""

import json
import re
from pathlib import Path

PLAIN = r'[^"\\\0-\x1f\x7f-\x9f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069\ufeff]*'
HEX = "(?:00[01][0-9a-f]|007f|00[89][0-9a-f]|061c|200[ef]|202[89a-e]|206[6-9]|feff)"
TEXT = rf'"{PLAIN}(?:\\(?:["\\]|u{HEX}){PLAIN})*"'
# How a record is spelt. Only a newer version writes signs, fractions and null.
SPELT = {
    "1": re.compile(rf"(?:{TEXT}|true|false|[][{{}},:0-9])+"),
    "2": re.compile(rf"(?:{TEXT}|true|false|null|[][{{}},:0-9.eE+-])+"),
}
NUMBER = re.compile(r"-?\d{1,32}(\.\d{1,32})?([eE][+-]?\d\d?)?")
RANGES = {"int": range(2**53), "more": range(1, 2**53), "u32": range(2**32)}
PAGE = Path(__file__).with_name("FORMAT.md").read_text("utf-8")
ROWS = re.findall(r"(?m)^(\S+) *(.*(?:\n .*)*)", PAGE.partition("```rows")[2].partition("```")[0])
# Of each field its name, type, longest list, whether it may be absent, and `2` if it came later.
ROWS = {name: re.findall(r"(\w+):?([\w+]*)\*?(\d*)(\??)(2?)", row) for name, row in ROWS}


def read(text):
    """A record's kind and fields. None: only a newer version can read it. An error: it is none."""
    version, kind = re.match(r'\{"v":([12]),"k":"(\w+)"|', text).groups()
    if kind not in ROWS and version != "2" and text.startswith('{"v":'):
        return None, {}
    if not version or not SPELT[version].fullmatch(text):
        raise ValueError("no record")
    try:
        members = json.loads(text, object_pairs_hook=tuple, parse_int=number, parse_float=number)
    except RecursionError:
        raise ValueError("no record") from None
    row = ROWS["{common}"] + ROWS[kind if kind in ROWS else "{newer}"]
    return kind, named(members, row, version == "2")


def number(text):
    """An integer as records spell it; any other number that a newer version may write is 0.5."""
    if not NUMBER.fullmatch(text):
        raise ValueError("no number")
    return int(text) if text.isdigit() else 0.5


def depth(value):
    """How many lists and objects stand in each other. An object is a tuple of its members."""
    inside = [one for _, one in value] if type(value) is tuple else value
    return 1 + max(map(depth, inside), default=0) if type(value) in (list, tuple) else 0


def named(members, row, newer):
    """The fields of an object that a row names, which has them in their order. A newer object may
    have others behind the first. An error: it is no such object."""
    fields, found = [field for field in row if newer or not field[4]], []
    for name, value in members:
        at = next((at for at, field in enumerate(fields) if field[0] == name), None)
        if at is None and newer and found and depth(value) <= 32:
            continue
        if at is None or not fits(value, *fields[at][1:3], newer):
            raise ValueError("no such field")
        kind = fields[at][1]
        if kind in ("event", "verdict"):  # An unknown verdict brings what no intent has.
            fields[at + 1 : at + 1] = ROWS.get(f"{kind}={value}", ROWS["event="])
        found.append((name, dict(value) if type(value) is tuple else value))
    names = [name for name, _ in found]
    if names != [name for name, _, _, may, _ in fields if name in names or not may]:
        raise ValueError("a field is missing, twice there or out of order")
    return dict(found)


def fits(value, kind, most, newer):
    """Whether a value is of a type that the rows name; `most` is that of a list."""
    if most or "+" in kind:
        kinds = [kind] * int(most) if most else kind.split("+")
        right = type(value) is list and 0 < len(value) <= len(kinds) and (most or len(value) > 1)
        return right and all(fits(one, of, "", newer) for one, of in zip(value, kinds))
    if kind in RANGES and type(value) is str:
        is_big = kind != "u32" and re.fullmatch("[1-9][0-9]{15,19}", value)
        return is_big and 2**53 <= int(value) < 2**64
    if kind in RANGES:
        return type(value) is int and value in RANGES[kind]
    if f"{{{kind}}}" in ROWS:
        return type(value) is tuple and named(value, ROWS[f"{{{kind}}}"], newer)
    return value is True if kind == "true" else type(value) is (bool if kind == "bool" else str)
