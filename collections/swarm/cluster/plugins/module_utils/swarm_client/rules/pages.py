"""What a maintenance page or an error page may hold. Clients and managers apply the same rules."""

from __future__ import annotations

import codecs
import re

LARGEST_PAGE = 32 * 1024  # bytes of UTF-8; with a route's headers, a page must fit into one buffer of HAProxy
_CONTROL = re.compile(r"[\x00-\x08\x0b\x0e-\x1f]")


def decode_page(data: bytes) -> str:
    """Return the text of a page's file. Raises ValueError."""
    encoding = "utf-16" if data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)) else "utf-8"
    try:
        text = data.decode(encoding).lstrip("\ufeff")
    except UnicodeDecodeError as error:
        line = data.count(b"\n", 0, error.start) + 1
        raise ValueError(f"line {line} of the page is not UTF-8; save the page as HTML in UTF-8") from None
    check_page(text)
    return text


def check_page(text: str) -> None:
    """Raise ValueError unless the routers can serve this text."""
    if not text.strip():
        raise ValueError("the page is empty")
    if (size := len(text.encode())) > LARGEST_PAGE:
        raise ValueError(
            f"the page has {size:,} bytes, but the limit is {LARGEST_PAGE:,}; load images and fonts from another site"
        )
    if control := _CONTROL.search(text):
        line = text.count("\n", 0, control.start()) + 1
        raise ValueError(f"line {line} of the page has a control character; save the page as HTML in UTF-8")
