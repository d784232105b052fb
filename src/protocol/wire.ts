/**
 * The tables of messages.ts to bytes and back, as protobuf. Only this file uses protobufjs, and of it only the reader
 * and the writer.
 *
 * Both are subclasses of the library's, because its own give a `Long` object for a 64-bit field, cut a number that does
 * not fit to its low bits, and write half a surrogate pair as bytes no strict reader accepts. Here every number is a
 * safe integer or a LogError INVALID, in both directions. The library itself is not configured: it may serve others in
 * the same process.
 */
import { Reader, Writer } from 'protobufjs/minimal.js';
import { textProblem } from './bytes.ts';
import { LogError, shown } from './errors.ts';
import { HEADER_FIELDS_MAX, NUMBER_MAX } from './limits.ts';
import { type Scalar, type SplitValue, VALUES, type Value } from './values.ts';

/** A writer's buffer that outgrew this is dropped after use instead of kept. */
const KEPT_BUFFER_BYTES_MAX = 16 * 1024;
const VARINT_BYTES_MAX = 10;
/** From this length on, the platform encodes a string faster than the library's loop. */
const NATIVE_CHARS_MIN = 1024;
const ENCODER = new TextEncoder();

/**
 * The members of the library's classes used below; its own types say `Long` where we return numbers. All must be
 * public, because an application may install a newer version of the library.
 */
interface ReaderBase {
  buf: Uint8Array;
  pos: number;
  len: number;
  tag(): number;
  size(): number;
  bool(): boolean;
  bytes(): Uint8Array;
  stringVerify(): string;
  skipType(wireType: number, depth: number, field: number): this;
}
interface WriterBase {
  pos: number;
  buf: Uint8Array;
  states: number[] | null;
  uint32(value: number): this;
  uint64(value: number): this;
  bool(value: boolean): this;
  bytes(value: Uint8Array): this;
  string(text: string): this;
  fork(): this;
  ldelim(): this;
}
const LibraryReader = Reader as unknown as new (bytes: Uint8Array) => ReaderBase;
const LibraryWriter = Writer as unknown as new () => WriterBase;

export class CheckedReader extends LibraryReader {
  #fields = 0;

  override tag(): number {
    this.count();
    return super.tag();
  }

  /** An empty submessage takes two bytes of the wire and a hundred of memory. */
  count(): void {
    if (++this.#fields > HEADER_FIELDS_MAX) {
      throw new LogError('TOO_LARGE', `The header of a message has more than ${HEADER_FIELDS_MAX} fields.`);
    }
  }

  /** The library's own reads partition 2^32 as partition 0. */
  uint32(): number {
    const value = this.uint64();
    if (value > 0xffff_ffff) throw new LogError('INVALID', `${value} in the message is over 2^32 - 1.`);
    return value;
  }

  uint64(): number {
    const bytes = this.buf;
    let at = this.pos;
    let value = 0;
    let scale = 1;
    for (let count = 0; count < VARINT_BYTES_MAX; count++) {
      if (at >= this.len) throw new RangeError('a varint runs past its end');
      const byte = bytes[at++]!;
      // Past 2^53 the sum is rounded, but never to below 2^53: the check that follows stays exact.
      value += (byte & 0x7f) * scale;
      if (byte < 0x80) {
        if (value > NUMBER_MAX) throw new LogError('INVALID', 'A number in the message is over 2^53 - 1.');
        this.pos = at;
        return value;
      }
      scale *= 128;
    }
    throw new RangeError('a varint has more than ten bytes');
  }

  string(): string {
    return this.stringVerify();
  }

  skipField(tag: number): void {
    this.skipType(tag & 7, 0, tag >>> 3);
  }

  /** Reads up to the end of a part that begins with its length. */
  within<T>(part: Pick<Part<T>, 'read'>): T {
    const { len } = this;
    const end = this.size() + this.pos;
    if (end > len) throw new RangeError('a part runs past the end of the whole');
    this.len = end;
    const value = part.read(this);
    this.len = len;
    return value;
  }
}

export class CheckedWriter extends LibraryWriter {
  tag(tag: number): this {
    return super.uint32(tag);
  }

  override uint32(value: number): this {
    if (value >>> 0 !== value) throw new LogError('INVALID', `${shown(value)} is not an unsigned 32-bit integer.`);
    return super.uint32(value);
  }

  override uint64(value: number): this {
    if (!Number.isSafeInteger(value) || value < 0) {
      throw new LogError('INVALID', `${shown(value)} is not an integer from 0 to 2^53 - 1.`);
    }
    // The library's uint64() allocates an object for each number.
    return value > 0xffff_ffff ? super.uint64(value) : super.uint32(value);
  }

  override string(text: string): this {
    if (textProblem(text) !== undefined) {
      throw new LogError('INVALID', 'A string in the message is not well-formed Unicode.');
    }
    return text.length < NATIVE_CHARS_MIN ? super.string(text) : this.bytes(ENCODER.encode(text));
  }
}

type Members = Record<string, unknown>;

/** `property: [number, type, ...]`, or `property: [choice]` for one whose fields are the message's own. */
export type Rows = Readonly<Record<string, readonly [number, string, ...unknown[]] | readonly [string]>>;

/** The messages and choices that rows name, beside the types of values.ts. */
export interface Tables {
  readonly parts: Readonly<Record<string, Rows>>;
  readonly choices: Readonly<Record<string, Rows>>;
}

/** How something travels after its tag. */
interface Shape {
  readonly wireType: 0 | 2;
  /** It is not written: a field that is missing has this value. */
  readonly zero?: unknown;
  write(writer: CheckedWriter, value: unknown): void;
  read(reader: CheckedReader): unknown;
}

/** What lies between the ends of a message. */
export interface Part<T> {
  write(writer: CheckedWriter, value: T): void;
  read(reader: CheckedReader): T;
}

type Read = (reader: CheckedReader, message: Members) => void;

/** One field of protobuf, between the members of a message and its bytes. */
interface Field {
  readonly number: number;
  write(writer: CheckedWriter, message: Members): void;
  /** A reader for each tag that the field may have. */
  readonly reads: readonly (readonly [tag: number, read: Read])[];
  /** The value of each member before anything is read. */
  readonly blank: Members;
  /** Checks and converts what was read. */
  complete?(message: Members): void;
}

const SCALARS: Readonly<Record<Scalar, Shape>> = {
  uint32: {
    wireType: 0,
    zero: 0,
    write: (writer, value) => void writer.uint32(value as number),
    read: (reader) => reader.uint32(),
  },
  uint64: {
    wireType: 0,
    zero: 0,
    write: (writer, value) => void writer.uint64(value as number),
    read: (reader) => reader.uint64(),
  },
  bool: {
    wireType: 0,
    zero: false,
    write: (writer, value) => void writer.bool(value as boolean),
    read: (reader) => reader.bool(),
  },
  string: {
    wireType: 2,
    zero: '',
    write: (writer, value) => void writer.string(value as string),
    read: (reader) => reader.string(),
  },
  bytes: {
    wireType: 2,
    write: (writer, value) => void writer.bytes(value as Uint8Array),
    read: (reader) => reader.bytes(),
  },
};

/** A message as its rows describe it. */
export class WireMessage implements Part<Members> {
  readonly #fields: readonly Field[];
  readonly #reads: (Read | undefined)[] = [];
  readonly #blank: Members = {};
  readonly #completions: ((message: Members) => void)[] = [];

  /** @param kind The `kind` property of a message that is one of several. */
  constructor(rows: Rows, tables: Tables, kind?: string) {
    const fields = Object.entries(rows).flatMap(([member, row]) => fieldsOf(member, row, tables));
    this.#fields = fields.sort((a, b) => a.number - b.number);
    if (kind !== undefined) this.#blank.kind = kind;
    for (const { reads, blank, complete } of fields) {
      Object.assign(this.#blank, blank);
      for (const [tag, read] of reads) this.#reads[tag] = read;
      if (complete !== undefined) this.#completions.push(complete);
    }
  }

  write(writer: CheckedWriter, message: Members): void {
    for (const field of this.#fields) field.write(writer, message);
  }

  read(reader: CheckedReader): Members {
    const message = { ...this.#blank };
    while (reader.pos < reader.len) this.readField(reader, reader.tag(), message);
    return this.complete(message);
  }

  /** An unknown field is skipped. */
  readField(reader: CheckedReader, tag: number, message: Members): void {
    const read = this.#reads[tag];
    if (read === undefined) reader.skipField(tag);
    else read(reader, message);
  }

  /** Checks and converts what was read. */
  complete<M extends object>(message: M): M {
    for (const complete of this.#completions) complete(message as Members);
    return message;
  }
}

function fieldsOf(member: string, row: Rows[string], tables: Tables): Field[] {
  if (row.length === 1) return [bodyField(member, new Choice(tables.choices[row[0]]!, tables))];
  const [number, type, third] = row as readonly [number, string, unknown?];
  if (member === '...') return [includedField(number, third as string, type, tables)];
  const name = type.replace('?', '');
  const isOptional = name !== type;
  const value = typeNamed(name);
  if ('parts' in value) return splitFields(member, [number, third as number], value);
  if (value.as.endsWith('[]')) return [listField(member, number, value, isOptional, tables)];
  return [plainField(member, number, value, isOptional, tables)];
}

/** A type of values.ts, or a message or list by its name. */
function typeNamed(type: string): Value<unknown> | SplitValue<unknown> {
  return (VALUES as Readonly<Record<string, Value<unknown> | SplitValue<unknown>>>)[type] ?? { as: type };
}

function plainField(
  member: string,
  number: number,
  { as, encode, decode }: Value<unknown>,
  isOptional: boolean,
  tables: Tables,
): Field {
  const shape = shapeOf(as, tables);
  const { zero } = shape;
  const tag = number * 8 + shape.wireType;
  const absent = isOptional || decode !== undefined ? undefined : zero;
  return {
    number,
    blank: { [member]: absent },
    write(writer, message) {
      const value = message[member];
      if (value === undefined || value === null) return;
      const wire = encode === undefined ? value : encode(value, member);
      if (wire !== zero) shape.write(writer.tag(tag), wire);
    },
    reads: [
      [
        tag,
        (reader, message) => {
          const wire = shape.read(reader);
          message[member] = wire === zero ? absent : wire;
        },
      ],
    ],
    // Decoding waits until the end, because only the last occurrence of a repeated field counts.
    ...((decode !== undefined || (absent === undefined && !isOptional)) && {
      complete(message) {
        const wire = message[member];
        if (wire === undefined && isOptional) return;
        if (decode !== undefined) message[member] = decode(wire, member);
        else if (wire === undefined) throw new LogError('INVALID', `The message lacks its ${member}.`);
      },
    }),
  };
}

/** Numbers are packed into one field; a reader takes them either way. */
function listField(
  member: string,
  number: number,
  { as, encode, decode }: Value<unknown>,
  isOptional: boolean,
  tables: Tables,
): Field {
  const shape = shapeOf((typeNamed(as.replace('[]', '')) as Value<unknown>).as, tables);
  const tag = number * 8 + shape.wireType;
  const packedTag = number * 8 + 2;
  const readOne: Read = (reader, message) => {
    (message[member] as unknown[] | undefined) ??= [];
    (message[member] as unknown[]).push(shape.read(reader));
  };
  const readPacked: Read = (reader, message) =>
    void reader.within({
      read() {
        while (reader.pos < reader.len) {
          reader.count();
          readOne(reader, message);
        }
      },
    });
  return {
    number,
    blank: { [member]: undefined },
    write(writer, message) {
      const value = message[member];
      if (value === undefined || value === null) return;
      const items = (encode === undefined ? value : encode(value, member)) as readonly unknown[];
      if (items.length === 0) return;
      if (tag === packedTag) {
        for (const each of items) shape.write(writer.tag(tag), each);
      } else {
        writer.tag(packedTag).fork();
        for (const each of items) shape.write(writer, each);
        writer.ldelim();
      }
    },
    reads:
      tag === packedTag
        ? [[tag, readOne]]
        : [
            [tag, readOne],
            [packedTag, readPacked],
          ],
    complete(message) {
      const items = message[member];
      if (items === undefined) message[member] = isOptional ? undefined : [];
      else if (decode !== undefined) message[member] = decode(items, member);
    },
  };
}

function splitFields(member: string, numbers: readonly number[], { parts, join }: SplitValue<unknown>): Field[] {
  return Object.values(parts).map(({ as, encode }, at): Field => {
    const shape = SCALARS[as];
    const tag = numbers[at]! * 8 + shape.wireType;
    return {
      number: numbers[at]!,
      blank: { [member]: undefined },
      write(writer, message) {
        const wire = encode(message[member]);
        if (wire !== shape.zero) shape.write(writer.tag(tag), wire);
      },
      reads: [
        [
          tag,
          (reader, message) => {
            const wire = shape.read(reader);
            (message[member] as unknown[] | undefined) ??= [];
            (message[member] as unknown[])[at] = wire === shape.zero ? undefined : wire;
          },
        ],
      ],
      // The first part's field joins all parts.
      ...(at === 0 && {
        complete(message) {
          message[member] = join((message[member] as unknown[] | undefined) ?? []);
        },
      }),
    };
  });
}

/** The members of a part as members of the message around it. */
function includedField(number: number, name: string, type: string, tables: Tables): Field {
  const part = type.replace('?', '');
  const shape = shapeOf(part, tables);
  const members = Object.keys(tables.parts[part]!);
  const tag = number * 8 + shape.wireType;
  return {
    number,
    blank: Object.fromEntries(members.map((member) => [member, undefined])),
    write: (writer, message) => shape.write(writer.tag(tag), message),
    reads: [[tag, (reader, message) => void Object.assign(message, shape.read(reader))]],
    ...(part === type && {
      complete(message) {
        if (message[members[0]!] === undefined) throw new LogError('INVALID', `The message lacks its ${name}.`);
      },
    }),
  };
}

/** The fields of a choice as fields of the message around it. */
function bodyField(member: string, choice: Choice): Field {
  return {
    number: choice.number,
    blank: { [member]: undefined },
    write: (writer, message) => choice.write(writer, message[member] as Members),
    reads: choice.reads.map(([tag, read]) => [
      tag,
      (reader, message) => {
        message[member] = read(reader);
      },
    ]),
    complete(message) {
      if (message[member] !== undefined) return;
      throw new LogError('UNSUPPORTED', `The message has a ${member} that this version does not know.`);
    },
  };
}

function shapeOf(as: string, tables: Tables): Shape {
  if (Object.hasOwn(SCALARS, as)) return SCALARS[as as Scalar];
  const rows = tables.parts[as];
  return inLength(() => (rows === undefined ? new Choice(tables.choices[as]!, tables) : new WireMessage(rows, tables)));
}

/** A message in another one, after its length. Made at its first use: a page needs few of them when it begins. */
function inLength(make: () => Part<Members | undefined>): Shape {
  let made: Part<Members | undefined> | undefined;
  return {
    wireType: 2,
    write(writer, value) {
      made ??= make();
      writer.fork();
      made.write(writer, value as Members);
      writer.ldelim();
    },
    read(reader) {
      made ??= make();
      return reader.within(made);
    },
  };
}

/** One of several fields, which is written even if its value is zero. The last one that was read counts. */
class Choice implements Part<Members | undefined> {
  /** The lowest field number of the choices. */
  readonly number: number;
  readonly reads: (readonly [tag: number, read: (reader: CheckedReader) => Members])[] = [];
  readonly #writes: Record<string, (writer: CheckedWriter, value: Members) => void> = {};

  constructor(rows: Rows, tables: Tables) {
    const choices = Object.entries(rows) as [string, readonly [number, string, string?]][];
    this.number = Math.min(...choices.map(([, [number]]) => number));
    for (const [kind, [number, type, member]] of choices) {
      const { as, decode } = typeNamed(type) as Value<unknown>;
      const part = member === undefined ? tables.parts[as] : undefined;
      const shape = part === undefined ? shapeOf(as, tables) : inLength(() => new WireMessage(part, tables, kind));
      const tag = number * 8 + shape.wireType;
      this.#writes[kind] = (writer, value) => {
        shape.write(writer.tag(tag), part !== undefined ? value : member === undefined ? true : value[member]);
      };
      this.reads.push([
        tag,
        (reader) => {
          const wire = shape.read(reader);
          if (part !== undefined) return wire as Members;
          return member === undefined
            ? { kind }
            : { kind, [member]: decode === undefined ? wire : decode(wire, member) };
        },
      ]);
    }
  }

  write(writer: CheckedWriter, value: Members): void {
    this.#writes[value.kind as string]!(writer, value);
  }

  read(reader: CheckedReader): Members | undefined {
    let value: Members | undefined;
    while (reader.pos < reader.len) {
      const tag = reader.tag();
      const read = this.reads.find(([each]) => each === tag)?.[1];
      if (read === undefined) reader.skipField(tag);
      else value = read(reader);
    }
    return value;
  }
}

// One writer serves every call: encoding is synchronous, and its bytes are copied out before the next one begins.
let writer = new CheckedWriter();

/**
 * Encodes a message. The bytes are borrowed: valid until the next call.
 * @throws LogError INVALID for numbers and texts the wire cannot carry.
 */
export function encodeWire<M>(type: Part<M>, message: M): Uint8Array {
  if (writer.buf.length > KEPT_BUFFER_BYTES_MAX) writer = new CheckedWriter();
  // A call that threw may have left these.
  writer.pos = 0;
  writer.states = null;
  type.write(writer, message);
  return writer.buf.subarray(0, writer.pos);
}

/**
 * Decodes a whole buffer. Unknown fields are skipped.
 * @throws LogError INVALID for anything that is not an encoding of the type.
 */
export function decodeWire<M>(type: Part<M>, bytes: Uint8Array): M {
  try {
    return type.read(new CheckedReader(bytes));
  } catch (error) {
    if (LogError.is(error)) throw error;
    // The library throws Error, RangeError and TypeError, all of them about these bytes.
    throw new LogError('INVALID', `The header of a message is malformed: ${(error as Error).message}.`, {
      cause: error,
    });
  }
}
