import { expect, test } from 'vitest';
import { parseEditedJson } from '../../bin/cli/edited-json.ts';
import { loadConfig } from '../../src/config/config.ts';
import { parseWithRepeatedKeys } from '../../src/config/text.ts';

const load = (text: string) => loadConfig({ file: { path: 'node.json', text } });

test.for([
  '{"a": {"b:": ["c\\": ", {"": null}]}, "1": 2, "__proto__": 3}',
  '{"a": 1, "\\u0061": {"b": 2}}',
  '"a"',
  '[]',
])('without merging, %s has the value that JSON.parse() gives', (json) => {
  expect(JSON.stringify(parseWithRepeatedKeys(json).value)).toBe(JSON.stringify(JSON.parse(json)));
});

test('repeated blocks of a configuration are combined', () => {
  const { config, warnings } = load('{ "log": { "pretty": "yes" }, /* pasted */ "log": { "level": "warn" }, }');
  expect([config.log, warnings]).toEqual([{ pretty: 'yes', level: 'warn' }, []]);
});

test('a repeated key has its last value and causes a warning, also if the value is an object', () => {
  const { config, warnings } = load(`{
    "log": { "level": "debug" }, "log": { "level": "warn" },
    "peers": { "n2": "127.0.0.1:2" }, "peers": { "n1": "127.0.0.1:1" }
  }`);
  expect([config.log.level, config.peers]).toEqual(['warn', { n1: '127.0.0.1:1' }]);
  expect(warnings).toEqual(
    ['peers', 'log.level'].map((key) => `node.json: ${key} is given more than once; only the last value is used`),
  );
});

test.for([
  ['auth', '{ "anonymous": "yes" }'],
  ['tls', '{ "dir": "/etc/old" }'],
  ['http', '{ "origins": ["https://old.example"], "streamsTopic": "old" }'],
] as const)('an upgrade does not put an overridden %s block into effect', ([name, earlier]) => {
  const { config, warnings } = load(`{ "${name}": ${earlier}, "${name}": {} }`);
  expect(config[name]).toEqual(load('{}').config[name]);
  expect(warnings).toEqual([`node.json: ${name} is given more than once; only the last value is used`]);
});

test('an error in an earlier block is a warning, because released versions start with such a file', () => {
  const { config, warnings } = load('{ "log": { "levle": "debug" }, "log": { "level": "warn" } }');
  expect(config.log.level).toBe('warn');
  expect(warnings).toEqual([
    expect.stringContaining('log is given more'),
    expect.stringContaining('unknown key log.levle'),
  ]);
});

test('other edited files warn too', () => {
  const lines: string[] = [];
  expect(parseEditedJson('access.json', '{"users": [1], "users": [2]}', (line) => lines.push(line))).toEqual({
    users: [2],
  });
  expect(lines).toEqual([expect.stringContaining('access.json: users is given more than once')]);
});
