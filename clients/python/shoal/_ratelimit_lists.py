"""Merges the headers RateLimit and RateLimit-Policy of several checks.

Both are lists, and a client pairs their items by name, as in "quota";r=5;t=60 and
"quota";q=100;w=3600. So a name may appear only once: if two rules each have a limit called "quota",
only the tighter limit keeps its items.

Other middleware may have added items in the format of version 12 of
draft-ietf-httpapi-ratelimit-headers. There, RateLimit has a and w in place of r (tokens remaining)
and t (seconds until the reset), and a name may be unquoted.
"""

import math
import re

LIMITS = "ratelimit"
POLICIES = "ratelimit-policy"

_ITEM = re.compile(r'(?:"(?:[^"\\]|\\.)*"|[^,])+')
_NAME = re.compile(r'^"((?:[^"\\]|\\.)*)"|^([A-Za-z*][^;\s]*)')
_REMAINING = re.compile(r";\s*[ra]=(\d+)")
_RESET = re.compile(r";\s*[tw]=(\d+)")

Lists = dict[str, str]  # the value of each of the two headers that is present


def merge(earlier: Lists, later: Lists, *, is_denial: bool = False) -> Lists:
    """Return one item for each name. If later is a denial, its items win."""
    if not (earlier and later):
        return earlier or later
    limits, later_policies = _items(earlier, LIMITS), _items(later, POLICIES)
    policies = _items(earlier, POLICIES)
    for name, item in later_policies.items():
        policies.setdefault(name, item)
    for name, item in _items(later, LIMITS).items():
        if is_denial or name not in limits or _room(item) < _room(limits[name]):
            limits[name] = item
            if name in later_policies:
                policies[name] = later_policies[name]
    lists = {LIMITS: limits, POLICIES: policies}
    return {header: ", ".join(items.values()) for header, items in lists.items() if items}


def _items(lists: Lists, header: str) -> dict[str, str]:
    items = (text.strip() for text in _ITEM.findall(lists.get(header, "")))
    return {_name(item): item for item in items if item}


def _name(item: str) -> str:
    """Return an item's name, or its whole text if it has none, as in drafts before version 8."""
    name = _NAME.match(item)
    return name[1] or name[2] if name else item


def _room(item: str) -> tuple[float, int]:
    """Return a sort key by which the tightest limit is least: fewest tokens, then latest reset."""
    parameters = _NAME.sub("", item)
    remaining, reset = _REMAINING.search(parameters), _RESET.search(parameters)
    return int(remaining[1]) if remaining else math.inf, -int(reset[1]) if reset else 0
