"""Fits an exception into the reason of a failed job. Lengths are in UTF-16 code units, as nodes count them."""

import sysconfig
import traceback
from pathlib import PurePath

#: Nodes refuse a longer reason.
_REASON_MAX = 1_000
#: Nodes keep only this much for a job that will be retried.
_HEADLINE_MAX = 200
_LOCATION_MAX = 60
_LINE_MAX = 250
_CUT = "[…]"
_STANDARD_LIBRARY = sysconfig.get_path("stdlib")


def describe_error(error: BaseException) -> str:
    """Return a headline that stands on its own, then as many of the traceback's last lines as fit."""
    message = "".join(traceback.format_exception_only(error))
    summary = " ".join(message.split())
    # The first frame is this package's call of the handler.
    frames = error.__traceback__ and error.__traceback__.tb_next
    if frames is None:
        return shorten(summary)
    suffix = f" (at {_locate(traceback.extract_tb(frames))}; full traceback in the worker's log)"
    headline = shorten(summary, _HEADLINE_MAX - _units(suffix)) + suffix
    # A message of many lines would crowd out the frames, and so would the lines of carets.
    stack = "".join(traceback.format_exception(type(error), error, frames)).removesuffix(message)
    lines = [shorten(line, _LINE_MAX) for line in [*stack.splitlines(), summary] if line.strip(" ^~")]
    room = _REASON_MAX - _units(f"{headline}\n{_CUT}")
    kept: list[str] = []
    while lines and (room := room - _units(lines[-1]) - 1) >= 0:
        kept.append(lines.pop())
    return "\n".join([headline, *([_CUT] if lines else []), *reversed(kept)])


def shorten(text: str, units: int = _REASON_MAX) -> str:
    """Escape lone surrogates, and cut off the end with a mark if the text is too long."""
    text = text.encode(errors="backslashreplace").decode()
    if _units(text) <= units:
        return text
    return text.encode("utf-16-le")[: 2 * (units - len(_CUT))].decode("utf-16-le", errors="ignore") + _CUT


def _locate(frames: traceback.StackSummary) -> str:
    """Name the innermost frame of the application, which says more than one deep in a library."""
    frame = ([frame for frame in frames if not _is_library(frame.filename)] or frames)[-1]
    return shorten(f"{PurePath(frame.filename).name}:{frame.lineno} in {frame.name}", _LOCATION_MAX)


def _is_library(filename: str) -> bool:
    path = PurePath(filename)
    is_installed = "site-packages" in path.parts or "dist-packages" in path.parts
    return is_installed or path.is_relative_to(_STANDARD_LIBRARY) or filename.startswith("<frozen ")


def _units(text: str) -> int:
    return len(text.encode("utf-16-le")) // 2
