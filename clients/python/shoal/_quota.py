"""A customer's quota, as users see it and as the JSON API has it."""

from dataclasses import dataclass
from datetime import UTC, datetime

from ._errors import ShoalError
from ._fields import Fields


@dataclass(frozen=True)
class Quota:
    """What a key has used of its quota in the current period."""

    limit: str  # the limit's name in the rule, such as "quota", or the text of an unnamed limit
    capacity: int  # the tokens that the key may use in a period
    used: int  # in this period; tokens settled beyond the capacity count in the next period
    end: datetime  # when the period ends, in UTC


def quota_of(answer: Fields) -> Quota:
    try:
        end = datetime.fromisoformat(answer["end"])
        return Quota(answer["limit"], answer["capacity"], answer["used"], end)
    except (KeyError, TypeError, ValueError):
        raise ShoalError(f"/quota: this is no answer of Shoal: {answer!s:.200}", 200) from None


def format_as_of(as_of: datetime) -> str:
    if not isinstance(as_of, datetime) or as_of.utcoffset() is None:
        raise ShoalError(f"as_of: got {as_of!r}; give a datetime with a zone, as datetime.now(UTC)")
    return as_of.astimezone(UTC).isoformat()
