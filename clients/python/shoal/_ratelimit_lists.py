"""RateLimit and RateLimit-Policy are lists, whose items a client pairs by name.

Two rules may each have a limit called "quota", so only the tighter one keeps its items. Another
layer's items may follow version 12 of draft-ietf-httpapi-ratelimit-headers: a and w stand for r
and t, and a name may be a token.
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
    """What has no name, as in drafts before version 8, stands for itself."""
    name = _NAME.match(item)
    return name[1] or name[2] if name else item


def _room(item: str) -> tuple[float, int]:
    """Of two limits with equal tokens, the one that resets later has less room."""
    parameters = _NAME.sub("", item)
    remaining, reset = _REMAINING.search(parameters), _RESET.search(parameters)
    return int(remaining[1]) if remaining else math.inf, -int(reset[1]) if reset else 0
