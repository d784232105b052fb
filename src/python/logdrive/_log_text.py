"""Keeps the text of users, such as the input that an exception quotes, from forging lines in a log."""

import contextlib
import logging
import re

#: C0 except tab and newline, DEL, C1, line and paragraph separators, and the bidirectional controls.
_CONTROLS = re.compile(r"[\x00-\x08\x0b-\x1f\x7f-\x9f\u2028-\u202e\u2066-\u2069]")


def escape_record(record: logging.LogRecord) -> bool:
    """Escape the control characters of a message and its traceback, and indent every line but the first."""
    # Formatting calls the application's `__str__`. If that fails, the handler fails too, and reports it.
    with contextlib.suppress(Exception):
        message = record.getMessage()
        if (escaped := _escape(message)) != message:
            record.msg, record.args = escaped, ()
        if record.exc_info:
            record.exc_text = "  " + _escape(logging.Formatter().formatException(record.exc_info))
    return True


def _escape(text: str) -> str:
    return _CONTROLS.sub(lambda match: f"\\u{ord(match[0]):04x}", text).replace("\n", "\n  ")
