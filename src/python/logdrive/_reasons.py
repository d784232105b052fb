"""Describes the exception of a failed job: whole for its attempt, and as a short reason for lists and dead letters.

The lengths of reasons are in UTF-16 code units, as nodes count them.
"""

import os
import sys
import sysconfig
import traceback
from pathlib import PurePath
from types import TracebackType

#: Nodes keep no more of a reason.
_REASON_MAX = 1_000
#: Lists of jobs show 200 units of a reason. That includes the line break after the headline.
_HEADLINE_MAX = 199
_LOCATION_MAX = 60
_LINE_MAX = 250
#: Nodes keep 16 KiB of an error, so they would cut a longer string themselves.
_ERROR_TEXT_MAX = 16 * 1024
_CUT = "[…]"
_STANDARD_LIBRARY = sysconfig.get_path("stdlib")


def capture_error(error: BaseException) -> dict[str, str | bool]:
    """Return the `error` of a settlement. Its traceback includes the causes, and the members of an exception group."""
    frames = _handler_frames(error)
    try:
        message = str(error)
    except Exception:
        message = _message_of(error).strip()
    stack = "".join(traceback.format_exception(type(error), error, frames))
    captured: dict[str, str | bool] = {"name": type(error).__name__, "message": _cut(message), "stack": _cut(stack)}
    if max(len(message), len(stack)) > _ERROR_TEXT_MAX:
        captured["truncated"] = True
    return captured


def describe_error(error: BaseException) -> str:
    """Return a headline that stands on its own, then as much of the traceback as fits."""
    summary = " ".join(_message_of(error).split())
    frames = _handler_frames(error)
    if frames is None:
        return shorten(summary)
    suffix = f" (at {_locate(traceback.extract_tb(frames))}; full traceback in the worker's log)"
    return _add_traceback(shorten(summary, _HEADLINE_MAX - _units(suffix)) + suffix, error, frames)


def describe_decision(decision: BaseException) -> str:
    """Return the reason of a `Reject` or `Retry`, then the traceback of the exception that led to it, if any."""
    reason = str(decision) or type(decision).__name__
    cause = cause_of(decision)
    if cause is None:
        return shorten(reason)
    return _add_traceback(shorten(reason, _REASON_MAX // 2), cause, cause.__traceback__)


def cause_of(error: BaseException) -> BaseException | None:
    """Return the exception that a traceback would show before this one."""
    return error.__cause__ if error.__suppress_context__ else error.__context__


def shorten(text: str, units: int = _REASON_MAX) -> str:
    """Escape lone surrogates, and cut off the end with a mark if the text is too long."""
    text = text.encode(errors="backslashreplace").decode()
    if _units(text) <= units:
        return text
    return text.encode("utf-16-le")[: 2 * (units - len(_CUT))].decode("utf-16-le", errors="ignore") + _CUT


def _handler_frames(error: BaseException) -> TracebackType | None:
    """Return the traceback without its first frames, in which this package calls and awaits the handler."""
    frames = error.__traceback__ and error.__traceback__.tb_next
    while frames and frames.tb_frame.f_globals.get("__name__", "").startswith(f"{__package__}."):
        frames = frames.tb_next
    return frames


def _cut(text: str) -> str:
    """Escape lone surrogates, and cut the middle with a mark if the text is too long."""
    if len(text) > _ERROR_TEXT_MAX:
        half = _ERROR_TEXT_MAX // 2
        text = f"{text[:half]}[… {len(text) - 2 * half} characters cut …]{text[-half:]}"
    return text.encode(errors="backslashreplace").decode()


def _add_traceback(headline: str, error: BaseException, frames: TracebackType | None) -> str:
    """Append the whole traceback if it fits, else a mark and its last lines."""
    text = _without_import_paths("".join(traceback.format_exception(type(error), error, frames)))
    whole = "\n".join([headline, *_lines_of(text)])
    if shorten(whole) == whole:
        return whole
    # A long message would crowd out the frames.
    message = _without_import_paths(_message_of(error))
    if text.endswith(message):
        text = text.removesuffix(message) + " ".join(message.split())
    lines = [shorten(line, _LINE_MAX) for line in _lines_of(text)]
    room = _REASON_MAX - _units(f"{headline}\n{_CUT}")
    kept: list[str] = []
    while lines and (room := room - _units(lines[-1]) - 1) >= 0:
        kept.append(lines.pop())
    return "\n".join([headline, *([_CUT] if lines else []), *reversed(kept)])


def _message_of(error: BaseException) -> str:
    return "".join(traceback.format_exception_only(error))


def _lines_of(text: str) -> list[str]:
    """Split a traceback, leaving out blank lines and the carets under source lines."""
    return [line for line in text.splitlines() if line.strip(" ^~")]


def _without_import_paths(text: str) -> str:
    """Name the files of a traceback relative to `sys.path`. Their directories would take half of the room."""
    for directory in sorted(map(str, sys.path), key=len, reverse=True):
        if directory:
            text = text.replace(f'  File "{directory}{os.sep}', '  File "')
    return text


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
