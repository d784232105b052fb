/**
 * Writes docs/protocol.proto from the tables of the messages, for clients in other languages. Its comments are those
 * beside the rows. `npm run proto` writes the file; a test compares it.
 */
import { readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { CHOICES, MESSAGES, PARTS } from '../../../src/protocol/messages.ts';
import { type SplitValue, VALUES, type Value } from '../../../src/protocol/values.ts';
import type { Rows } from '../../../src/protocol/wire.ts';

export const PROTO: string = fileURLToPath(new URL('../../../docs/protocol.proto', import.meta.url));

const HEAD = `// Headers of logdrive's WebSocket messages, version 1. docs/internals/protocol.md says when to send each.
// Record batches follow the header in the same frame as raw bytes, outside protobuf.
//
// Where a message has topic and topic_id, exactly one is given: a name, or an id above 0. All uint64 are safe integers
// (at most 2^53 - 1).
//
// Written by npm run proto. Do not edit.
syntax = "proto3";
package logdrive.v1;`;

interface Field {
  readonly number: number;
  readonly text: string;
  readonly comment: string | undefined;
}

type Comments = ReadonlyMap<string, readonly string[]>;

/** The comment lines of each message and row, by `Message` and `Message.member`. */
function commentsIn(file: string): Comments {
  const comments = new Map<string, string[]>();
  let above: string[] = [];
  let message = '';
  for (const line of readFileSync(new URL(`../../../src/protocol/${file}`, import.meta.url), 'utf8').split('\n')) {
    const comment = /^ +\/\/ (.*)$/.exec(line)?.[1];
    if (comment !== undefined) {
      above.push(comment);
      continue;
    }
    const begun = /^ {2}(\w+): \{/.exec(line)?.[1];
    const row = /^ {4,6}(?:(\w+)|'\.\.\.'): \[.*\],(?: \/\/ (.*))?$/.exec(line);
    if (begun !== undefined) message = begun;
    if (begun !== undefined) comments.set(message, above);
    else if (row !== null) comments.set(`${message}.${row[1] ?? '...'}`, row[2] === undefined ? above : [row[2]]);
    above = [];
  }
  return comments;
}

const COMMENTS: Comments = commentsIn('messages.ts');

const snake = (name: string): string => name.replaceAll(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
const capital = (name: string): string => name[0]!.toUpperCase() + name.slice(1);

function typeOf(type: string): string {
  const { as } = ((VALUES as Readonly<Record<string, Value<unknown>>>)[type] ?? { as: type }) as { as: string };
  if (as.endsWith('[]')) return `repeated ${typeOf(as.slice(0, -2))}`;
  return as;
}

function fieldsOf(message: string, rows: Rows): Field[] {
  return Object.entries(rows).flatMap(([member, row]): Field[] => {
    const comments = COMMENTS.get(`${message}.${member}`) ?? [];
    if (row.length === 1) return [oneof(member, row[0] as string)];
    const [number, optionalType, third] = row as readonly [number, string, (string | number)?];
    const type = optionalType.replace('?', '');
    const value = (VALUES as Readonly<Record<string, Value<unknown> | SplitValue<unknown>>>)[type];
    if (value !== undefined && 'parts' in value) {
      return Object.entries(value.parts).map(([name, { as }], at) =>
        field(as, name, at === 0 ? number : (third as number), comments[at]),
      );
    }
    return [field(typeOf(type), typeof third === 'string' ? third : snake(member), number, comments[0])];
  });
}

function field(type: string, name: string, number: number, comment: string | undefined): Field {
  return { number, text: `${type} ${name} = ${number};`, comment };
}

function oneof(name: string, choice: string): Field {
  const rows = (CHOICES as Record<string, Rows>)[choice]!;
  const fields = Object.entries(rows).map(([kind, row]) => {
    const [number, type, , name] = row as readonly [number, string, string?, string?];
    return field(typeOf(type), name ?? snake(kind), number, COMMENTS.get(`${choice}.${kind}`)?.[0]);
  });
  const number = Math.min(...fields.map((each) => each.number));
  return { number, text: `oneof ${name} {\n${linesOf(fields, '    ')}  }`, comment: undefined };
}

/** In the order of their numbers, with the comments in a column. */
function linesOf(fields: readonly Field[], indent: string): string {
  const ordered = [...fields].sort((a, b) => a.number - b.number);
  const width = Math.max(
    ...ordered.map(({ text, comment }) => (comment === undefined || text.includes('\n') ? 0 : text.length)),
  );
  return ordered
    .map(({ text, comment }) => `${indent}${comment === undefined ? text : `${text.padEnd(width)}  // ${comment}`}\n`)
    .join('');
}

/** A comment names members as the code does. */
function inProtobuf(text: string, rows: Rows): string {
  return text.replaceAll(/\w+/g, (word) => (Object.hasOwn(rows, word) ? snake(word) : word));
}

function messageText(key: string, rows: Rows): string {
  const above = (COMMENTS.get(key) ?? []).map((line) => `// ${line}\n`).join('');
  const fields = linesOf(fieldsOf(key, rows), '  ');
  const body = fields === '' ? '{}' : `{\n${fields}}`;
  return inProtobuf(`${above}message ${capital(key)} ${body}`, rows);
}

const partTexts = (parts: Readonly<Record<string, Rows>>): string[] =>
  Object.entries(parts).map(([name, rows]) => messageText(name, rows));

export const PROTO_TEXT: string = `${[
  HEAD,
  ...Object.entries(MESSAGES).map(([kind, { fields }]) => messageText(kind, fields)),
  messageText('StartAt', { at: ['StartAt'] }),
  ...partTexts(PARTS),
].join('\n\n')}\n`;
