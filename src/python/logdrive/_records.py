"""Records, and their JSON form in the HTTP API."""

import copy
import json
import math
import re
from base64 import b64decode, b64encode
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from decimal import Decimal
from json.scanner import make_scanner
from typing import Any

from ._cursors import etag_before, moved_back
from ._errors import LogError

Json = dict[str, Any]
Key = str | bytes
Headers = Mapping[str, str | bytes]


def _create_encoder() -> Callable[[Any, int], Iterable[str]]:
    """Return a function that yields a value's JSON in chunks. A circular value ends in a RecursionError."""
    encoder = json.JSONEncoder(ensure_ascii=False, check_circular=False, allow_nan=False, separators=(",", ":"))
    # JSONEncoder builds CPython's accelerator again for each value, which takes as long as encoding a small one. The
    # accelerator is not a documented interface, so it may be missing or take other arguments.
    try:
        accelerator: Callable[[Any, int], Iterable[str]] = vars(json.encoder)["c_make_encoder"](
            None, encoder.default, json.encoder.encode_basestring, None, ":", ",", False, False, False
        )
    except KeyError, TypeError:
        return lambda value, _indent: encoder.iterencode(value)
    return accelerator


_encode = _create_encoder()
#: Parses one value at an index, and returns it with its end. It raises StopIteration if no value begins there.
_scan = make_scanner(json.JSONDecoder())  # type: ignore[arg-type]
#: A later key of an object that may have been a number, a boolean or None.
_CONVERTED_KEY = re.compile(r',"(?:[-0-9][-+.e0-9]*|true|false|null)":')
#: No JSON value, and unlike object() it survives pickling.
_UNDECODED: Any = Ellipsis
#: A deeper value could exhaust the stack later, when it is pickled or encoded as part of a request.
_DEPTH_MAX = 100
#: These would make a copy stand for the original job, or end a stream.
_UNCOPIED_HEADERS = {"logdrive-job", "logdrive-options", "logdrive-origin", "logdrive-queue", "logdrive.stream"}
_DELETIONS = {"delete", "trim", "clear"}


class _Null(bytes):
    __slots__ = ()


class _Empty(bytes):
    __slots__ = ()


#: The value null, which deletes its key in a compacted topic. It equals b"".
NULL: bytes = _Null()
#: An empty value that deletes no key. It equals b"".
EMPTY: bytes = _Empty()


@dataclass(frozen=True, slots=True)
class NewRecord:
    """An item of `Client.append_batch` that has its own key or headers."""

    value: Any
    key: Key | None = None
    headers: Headers | None = None


class _RepeatedHeaders(dict[str, str | bytes]):
    """The headers of a record that was read, with the rows that a copy needs in order to keep repeated names."""

    def __init__(self, rows: list[Json]) -> None:
        super().__init__((row["key"], _get_content(row, "value")) for row in rows)
        self._rows = rows

    def copy(self) -> _RepeatedHeaders:
        return copy.copy(self)

    def __or__(self, other: Any) -> Any:
        merged = self.copy()
        merged.update(other)
        return merged

    def rows(self) -> list[Json]:
        """Return the original rows of the names that the application has not changed, and then the other headers."""
        original = _RepeatedHeaders(self._rows)
        changed = {name: content for name, content in self.items() if original.get(name) != content}
        return [row for row in self._rows if row["key"] in self and row["key"] not in changed] + _rows_of(changed)


class _DeletionHeaders(_RepeatedHeaders):
    """The headers of a marker that deletes records. In a copy they would delete records of the target's stream."""


class Record:
    """A record that was read. Its value is decoded on first use, so a malformed one does not end the loop."""

    __slots__ = ("_fields", "_page_cursor", "_value", "offset", "partition", "topic")

    def __init__(self, topic: str, partition: int | None, fields: Json, page_cursor: str | None = None) -> None:
        self.topic = topic
        #: None for a record that was read through its stream and has no cursor.
        self.partition = partition
        self.offset: int = fields["offset"]
        self._fields = fields
        self._page_cursor = page_cursor
        self._value = _UNDECODED

    def __repr__(self) -> str:
        return f"<{type(self).__name__} of {self.topic}, partition {self.partition}, offset {self.offset}>"

    @property
    def cursor(self) -> str | None:
        """The position after this record, to save and pass as `from_`. A job has none."""
        return self._page_cursor and moved_back(self._page_cursor, self.partition, self.offset + 1)

    @property
    def etag(self) -> str:
        """The entity tag that the record's stream has while this is its last record, for `if_version`."""
        if self.cursor is None or self.partition is None:
            raise AttributeError("A record without a cursor, such as a job, has no etag.")
        return etag_before(self.cursor, self.partition)

    @property
    def value(self) -> Any:
        """The value, parsed as JSON. A value without bytes, such as that of a tombstone, is None."""
        if self._value is _UNDECODED:
            # Most values are text without surrounding whitespace, for which json.loads() takes much longer.
            text = self._fields.get("value", "")
            try:
                value, end = _scan(text, 0)
            except StopIteration, ValueError:
                end = -1
            self._value = value if end == len(text) else self._parse_data()
        return self._value

    @property
    def data(self) -> bytes:
        """The value as it is stored. Without bytes it may be `NULL` or `EMPTY`, so that a copy keeps its meaning."""
        if "isNull" in self._fields:
            return NULL if self.is_null else EMPTY
        content = _get_content(self._fields, "value")
        return content.encode() if isinstance(content, str) else content

    @property
    def is_null(self) -> bool:
        """Whether the value is Kafka's null, which reads as no bytes."""
        return self._fields.get("isNull") is True

    @property
    def key(self) -> Key | None:
        """The key: a string, or bytes if it is not valid UTF-8."""
        return _get_content(self._fields, "key") if "keyBase64" in self._fields else self._fields["key"]

    @property
    def headers(self) -> Headers:
        """The headers. Values that are not valid UTF-8 are bytes. A repeated name shows its last value.

        An append that gets this mapping as its `headers` stores all values of such a name.
        """
        if self.marker in _DELETIONS:
            return _DeletionHeaders(_header_rows(self))
        return self._plain_headers()

    def _plain_headers(self) -> Headers:
        headers = self._fields["headers"]
        return headers if isinstance(headers, dict) else _RepeatedHeaders(headers)

    def header_values(self, name: str) -> list[str | bytes]:
        """Return all values of a header, in order."""
        return [_get_content(row, "value") for row in _header_rows(self) if row["key"] == name]

    @property
    def marker(self) -> Key | None:
        """What a marker does to the stream of its key, such as "close" or "delete". None for any other record."""
        kind = self._plain_headers().get("logdrive.stream")
        return None if kind is None or self.data else kind

    @property
    def timestamp(self) -> int:
        """The producer's time, in milliseconds since the epoch."""
        return int(self._fields["timestamp"])

    def _parse_data(self) -> Any:
        try:
            return json.loads(data.decode("utf-8-sig")) if (data := self.data) else None
        except ValueError as error:
            raise self._not_json() from error

    def _not_json(self) -> Exception:
        remedy = "Use .data, or skip such records with the option on_undecodable."
        message = f"The value at offset {self.offset} of {self.topic} is not JSON. {remedy}"
        return LogError("INVALID", message, details={"offset": self.offset})


class RecordList(list[Record]):
    """Consecutive records of one partition, from `Subscription.batches`."""

    __slots__ = ("_last",)

    def __init__(self, records: Iterable[Record]) -> None:
        super().__init__(records)
        # The caller may change the list.
        self._last = self[-1] if self else None

    @property
    def cursor(self) -> str | None:
        """The position after this batch in its partition, to store with its results and pass as `from_`."""
        return None if self._last is None else self._last.cursor


def undecoded(record: Record) -> Record:
    """Return the same record with a value of its own."""
    return Record(record.topic, record.partition, record._fields, record._page_cursor)


def to_json(value: Any) -> str:
    """Serialize a value, refusing what JavaScript cannot parse, such as NaN, and keys that JSON would merge."""
    try:
        text = "".join(_encode(value, 0))
        if _CONVERTED_KEY.search(text):
            json.loads(text, object_pairs_hook=_check_distinct_keys)
    except (TypeError, ValueError, RecursionError) as error:
        raise LogError("INVALID", f"The value cannot be written as JSON: {error}.") from error
    return text


def _check_distinct_keys(pairs: list[tuple[str, Any]]) -> None:
    if len(dict(pairs)) < len(pairs):
        raise ValueError("two keys of a dict have the same text, as 1 and '1' do. Use only strings as keys")


def to_json_bytes(value: Any) -> bytes:
    try:
        return to_json(value).encode()
    except UnicodeEncodeError as error:
        raise LogError("INVALID", "A string contains a lone surrogate, which UTF-8 cannot represent.") from error


def portable_copy(value: Any, bytes_max: float = math.inf) -> Any:
    """Copy a value that a node will parse, unlike that of a record. Refuse one that it would not accept."""
    encoded = to_json_bytes(value)
    size = len(encoded)
    if size <= bytes_max:
        size += _check_portable(value, _DEPTH_MAX)
    if size > bytes_max:
        raise LogError("TOO_LARGE", f"The value has {size} bytes as JSON, and the limit is {bytes_max}.")
    return json.loads(encoded)


def _check_portable(value: Any, depth: int) -> int:
    """Return how many bytes the value grows by in JavaScript, which writes more numbers without an exponent."""
    if isinstance(value, float) and 1e-6 <= abs(value) < 1e21 and "e" in (text := float.__repr__(value)):
        return len(format(Decimal(text), "f")) - len(text)
    if isinstance(value, (dict, list, tuple)):
        if depth == 0:
            raise LogError("INVALID", f"The value is nested more than {_DEPTH_MAX} levels deep.")
        members = value.values() if isinstance(value, dict) else value
        return sum(_check_portable(member, depth - 1) for member in members)
    return 0


def encode_record(value: Any, key: Key | None, headers: Headers | None) -> Json:
    """Build the JSON form of a record. Bytes are stored as they are, any other value as JSON."""
    is_binary = isinstance(value, (bytes, bytearray, memoryview))
    if is_binary and not value and isinstance(headers, _DeletionHeaders) and "logdrive.stream" in headers:
        what = "The record is a marker that deletes records of its stream, and cannot be appended again."
        remedy = "Skip records that have a marker, or call delete() on the target's stream to pass a deletion on."
        raise LogError("INVALID", f"{what} {remedy}")
    fields: Json = {"valueBase64": b64encode(value).decode()} if is_binary else {"value": to_json(value)}
    if is_binary and isinstance(value, (_Null, _Empty)):
        fields["isNull"] = isinstance(value, _Null)
    if key is not None:
        set_content(fields, "key", key)
    if headers:
        fields["headers"] = headers.rows() if isinstance(headers, _RepeatedHeaders) else _rows_of(headers)
    return fields


def _rows_of(headers: Headers) -> list[Json]:
    return [set_content({"key": name}, "value", content) for name, content in headers.items()]


def _header_rows(record: Record) -> list[Json]:
    headers = record._fields["headers"]
    return _rows_of(headers) if isinstance(headers, dict) else headers


def is_unmarked(fields: Json) -> bool:
    """Tell whether the JSON form of a record has a key and an empty value that is neither `NULL` nor `EMPTY`."""
    return fields.get("valueBase64") == "" and "isNull" not in fields and ("key" in fields or "keyBase64" in fields)


def unmarked_error(topic: str) -> LogError:
    what = f'Topic "{topic}" is compacted, and a record has an empty value.'
    remedy = "Pass logdrive.NULL to delete its key, or logdrive.EMPTY to store the empty value."
    return LogError("INVALID", f"{what} {remedy}", details={"topic": topic})


def copy_of(record: Record) -> Json:
    """Build the JSON form of a new record with the same key, value and headers, including repeated ones."""
    kept = [row for row in _header_rows(record) if row["key"] not in _UNCOPIED_HEADERS]
    return encode_record(record.data, record.key, None) | {"headers": kept}


def encode_batch(values: Iterable[Any], key: Key | None, headers: Headers | None) -> list[tuple[Key | None, Json]]:
    """Return the key and JSON form of each value. A `NewRecord` overrides `key` and `headers`."""
    check_batch(values)

    def encode(item: NewRecord) -> tuple[Key | None, Json]:
        own_key = key if item.key is None else item.key
        return own_key, encode_record(item.value, own_key, headers if item.headers is None else item.headers)

    return [
        encode(item) if isinstance(item, NewRecord) else (key, encode_record(item, key, headers)) for item in values
    ]


def check_batch(values: Iterable[Any], method: str = "append_batch") -> None:
    """Refuse a single value that is iterable, which would be stored as its characters, bytes or keys."""
    if isinstance(values, (str, bytes, bytearray, memoryview, Mapping)):
        raise LogError("INVALID", f"{method}() takes a list of values, not one {type(values).__name__}.")


def set_content(fields: Json, name: str, content: str | bytes) -> Json:
    if isinstance(content, str):
        fields[name] = content
    elif isinstance(content, bytes):
        fields[f"{name}Base64"] = b64encode(content).decode()
    else:
        raise LogError("INVALID", f"Keys and header values must be str or bytes, not {type(content).__name__}.")
    return fields


def _get_content(fields: Json, name: str) -> str | bytes:
    text: str | None = fields.get(name)
    return b64decode(fields[f"{name}Base64"]) if text is None else text
