import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { parseEditedJson } from '../../bin/cli/edited-json.ts';
import { type Config, loadConfig } from '../../src/config/config.ts';
import { readConfigFile } from '../../src/config/config-file.ts';
import { parseJsonc } from '../../src/config/jsonc.ts';

const dir = mkdtempSync(join(tmpdir(), 'logdrive-config-'));
const path = join(dir, 'node.json');
afterAll(() => rmSync(dir, { recursive: true }));

function load(content: string | Uint8Array): Config {
  writeFileSync(path, content);
  return loadConfig({ file: readConfigFile(path) }).config;
}

test.for([
  '{"a": {"b:": ["c\\": ", {"": null}]}, "1": 2, "__proto__": {"a": 3}}',
  '{"a": [{"b": 1}, {"b": 2}], "b": {"a": 1}}',
  '"a"',
  '[]',
])('%s has the value that JSON.parse() gives', (json) => {
  expect(parseJsonc(json)).toStrictEqual(JSON.parse(json));
});

test.for(['\n', '\r\n', '\r'])('the file may contain comments and trailing commas, with the line ending %j', (end) => {
  const text =
    '{ // which\n "dataDir": "/a//b,}", /* both\n lines */ "http": { "origins": [], }, // "nodeId": "n1"\n }';
  expect(load(text.replaceAll('\n', end)).dataDir).toBe('/a//b,}');
});

test('the file may be UTF-8, or UTF-16 with a byte order mark', () => {
  const text = '\ufeff{ "dataDir": "/ä" }';
  const utf16 = Buffer.from(text, 'utf16le');
  for (const bytes of [Buffer.from(text), Buffer.from(text.slice(1)), utf16, Buffer.from(utf16).swap16()]) {
    expect(load(bytes).dataDir).toBe('/ä');
  }
  expect(() => load(Buffer.from(text.slice(1), 'latin1'))).toThrow(`--config: ${path} is not text in UTF-8`);
});

test.for([
  ['{ // one\n"nodeId": n1}', 'is not valid JSON: unexpected character at line 2, column 11'],
  ['{ "dataDir": "a",, }', 'is not valid JSON: unexpected character at line 1, column 18'],
  ['{}\r\n{}', 'is not valid JSON: unexpected character at line 2, column 1'],
  ['{', 'is not valid JSON: unexpected end at line 1, column 2'],
  ['\r\n', 'is empty'],
  ['{"__proto__": {"a": 1}}', 'unknown key __proto__'],
] as const)('%j is refused', ([text, problem]) => {
  expect(() => load(text)).toThrow(problem);
});

test.for([
  ['nodeId', '{ "nodeId": "a",\n"nodeId": "a" }'],
  ['nodeId', '{ "nodeId": "a",\r\n"\\u006eodeId": "b" }'],
  ['log', '{ "log": { "pretty": "yes" },\n"log": { "level": "warn" } }'],
  ['log.level', '{ "log": { "level": "debug",\n"level": "warn" } }'],
  ['log.level', '{ "log": { "level": "debug" },\n"log.level": "warn" }'],
  ['peers.n1', '{ "peers": { "n1": "127.0.0.1:1",\n"n1": "127.0.0.1:2" } }'],
] as const)('the repeated key %s is refused with its line: %j', ([key, text]) => {
  expect(() => load(text)).toThrow(
    `${path} repeats the key ${key} on line 2 (first on line 1); give each key only once`,
  );
});

test('other edited files are refused too, with all repeated keys', () => {
  expect(() => parseEditedJson('access.json', '{"users": [{"a": 1,\n"a": 2}],\n"users": []}')).toThrow(
    'access.json repeats the key users.0.a on line 2 (first on line 1), and users on line 3 (first on line 1);',
  );
});

test('spaces around a choice or a switch are ignored, as they are around a number', () => {
  const { log, bootstrap } = load('{ "log": { "level": " warn " }, "bootstrap": "yes " }');
  expect([log.level, bootstrap]).toEqual(['warn', true]);
});
