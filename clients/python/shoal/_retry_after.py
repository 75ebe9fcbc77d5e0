"""The header Retry-After of a provider."""

import time
from contextlib import suppress
from email.utils import parsedate_to_datetime


def retry_after(header: str | None) -> float:
    """Return the seconds to pause after a provider's 429, from its Retry-After header.

    The header may be a number or a date. The result is clamped to 1 to 60, and is 1 for a missing
    or malformed header.
    """
    text = (header or "").strip()
    seconds = 0.0
    with suppress(ValueError):  # missing or malformed
        is_date = text[:1].isalpha()
        seconds = parsedate_to_datetime(text).timestamp() - time.time() if is_date else float(text)
    return min(max(1, seconds), 60)
