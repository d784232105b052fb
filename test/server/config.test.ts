import { Settings } from 'typebox/system';
import { describe, expect, test } from 'vitest';
import {
  ConfigError,
  type ConfigFile,
  type ConfigSources,
  configOf,
  isLoopback,
  type LoadedConfig,
  loadConfig,
  parseAddress,
} from '../../src/config/config.ts';
import { CONFIG_KEYS } from '../../src/config/keys.ts';
import { BATCH_BYTES_MAX, RECORD_BYTES_MAX } from '../../src/protocol/index.ts';

const file = (value: unknown): ConfigFile => ({
  path: 'logdrive.json',
  value,
});

function problemsOf(sources: ConfigSources): readonly string[] {
  try {
    loadConfig(sources);
  } catch (error) {
    if (error instanceof ConfigError) return error.problems;
    throw error;
  }
  return [];
}

/** All keys with value and source. */
function describeConfig(loaded: LoadedConfig): { key: string; value: unknown; origin: string }[] {
  return CONFIG_KEYS.map(({ key }) => {
    const value = key.split('.').reduce<unknown>((at, name) => (at as Record<string, unknown>)[name], loaded.config);
    return { key, value, origin: loaded.origins.get(key) ?? 'default' };
  });
}

describe('sources of values', () => {
  test('the defaults are valid', () => {
    const { config, warnings } = loadConfig();
    expect(config.listen).toBe('127.0.0.1:4437');
    expect(config.raft.heartbeatMs).toBe(40);
    expect(warnings).toEqual([]);
  });

  test('flags take precedence over variables, then the file, then defaults', () => {
    const sources = {
      file: file({ dataDir: 'from-file', nodeId: 'file', listen: '127.0.0.1:1' }),
      env: { LOGDRIVE_DATA_DIR: 'from-env', LOGDRIVE_NODE_ID: 'env' },
      flags: { 'data-dir': 'from-flag', 'peer-listen': undefined },
    };
    const loaded = loadConfig(sources);
    const { dataDir, nodeId, listen, peerListen } = loaded.config;
    expect({ dataDir, nodeId, listen, peerListen }).toEqual({
      dataDir: 'from-flag',
      nodeId: 'env',
      listen: '127.0.0.1:1',
      peerListen: '127.0.0.1:4438',
    });
    const origins = describeConfig(loaded).filter(({ key }) =>
      ['dataDir', 'nodeId', 'listen', 'storage'].includes(key),
    );
    expect(origins).toEqual([
      { key: 'nodeId', value: 'env', origin: 'LOGDRIVE_NODE_ID' },
      { key: 'dataDir', value: 'from-flag', origin: '--data-dir' },
      { key: 'storage', value: 'disk', origin: 'default' },
      { key: 'listen', value: '127.0.0.1:1', origin: 'logdrive.json' },
    ]);
  });

  test('the names of flags and variables follow from the key', () => {
    const row = CONFIG_KEYS.find(({ key }) => key === 'raft.heartbeatMs');
    expect(row).toMatchObject({ flag: 'raft-heartbeat-ms', env: 'LOGDRIVE_RAFT__HEARTBEAT_MS' });
    expect(loadConfig({ env: { LOGDRIVE_RAFT__HEARTBEAT_MS: '20' } }).config.raft.heartbeatMs).toBe(20);
    expect(loadConfig({ flags: { 'raft-heartbeat-ms': 21 } }).config.raft.heartbeatMs).toBe(21);
    expect(configOf({ raft: { heartbeatMs: 22 } }).raft.heartbeatMs).toBe(22);
  });

  test('sizes, rates and durations accept units in all sources', () => {
    const raft = { snapshotBytesPerSecond: '0.1GB', heartbeatMs: '30 ms' };
    const loaded = loadConfig({
      file: file({ raft, shutdown: { deadlineMs: '25s' } }),
      env: { LOGDRIVE_WAL__SEGMENT_BYTES: '1GiB' },
      flags: { 'scrub-period-ms': '7d', 'disk-warn-below-bytes': '5GB' },
    });
    const { shutdown, wal, scrub, disk } = loaded.config;
    expect(loaded.config.raft).toMatchObject({ snapshotBytesPerSecond: 100_000_000, heartbeatMs: 30 });
    expect([shutdown.deadlineMs, wal.segmentBytes, scrub.periodMs, disk.warnBelowBytes]).toEqual([
      25_000,
      1024 ** 3,
      604_800_000,
      5_000_000_000,
    ]);
    expect(problemsOf({ flags: { 'limits-connections-max': '5s', 'ws-heartbeat-ms': '1,5s' } })).toEqual([
      'limits.connectionsMax (from --limits-connections-max): "5s" must be a whole number',
      'ws.heartbeatMs (from --ws-heartbeat-ms): "1,5s" must be a whole number, or a time such as 250ms, 10s, 5m or 7d',
    ]);
  });

  test('an empty variable or flag counts as not given, and spaces around a value do not count', () => {
    const names = ['LOGDRIVE_STORAGE', 'LOGDRIVE_PEERS', 'LOGDRIVE_TLS__DIR', 'LOGDRIVE_RAFT__TICK_MS'];
    const env = { ...Object.fromEntries(names.map((name) => [name, ''])), LOGDRIVE_HTTP__ORIGINS: ' ' };
    const sources = { env, flags: { listen: '', bootstrap: true }, file: file({ http: { origins: ['http://a'] } }) };
    expect(loadConfig(sources).config).toEqual(configOf({ http: { origins: ['http://a'] }, bootstrap: true }));
    const spaced = { LOGDRIVE_DATA_DIR: ' /x\r', LOGDRIVE_BOOTSTRAP: ' Yes ', LOGDRIVE_NODE_ID: 'n1 ' };
    expect(loadConfig({ env: spaced }).config).toEqual(configOf({ dataDir: '/x', bootstrap: true }));
  });

  test('quotes around a variable do not count, as an env file of Docker keeps them', () => {
    const env = { LOGDRIVE_DATA_DIR: '"/x"', LOGDRIVE_PEERS: "'n1=h:1'", LOGDRIVE_STORAGE: '""' };
    expect(loadConfig({ env }).config).toEqual(configOf({ dataDir: '/x', peers: { n1: 'h:1' } }));
    expect(problemsOf({ env: { LOGDRIVE_DATA_DIR: '""' } })).toEqual([expect.stringMatching(/DIR is empty/)]);
  });

  test('enum values are case-insensitive, and booleans accept every spelling', () => {
    const env = { LOGDRIVE_LOG__LEVEL: 'WARN', LOGDRIVE_TLS__PLAINTEXT: 'true', LOGDRIVE_AUTH__ANONYMOUS: 'Auto' };
    const { log, tls, auth } = loadConfig({ env, file: file({ log: { pretty: false } }) }).config;
    expect([log, tls.plaintext, auth.anonymous]).toEqual([{ level: 'warn', pretty: 'no' }, 'yes', 'auto']);
  });

  test('an empty data directory is refused unless another source names one: the default would be another node', () => {
    const env = { LOGDRIVE_DATA_DIR: '' };
    expect(problemsOf({ env })).toEqual([expect.stringMatching(/^LOGDRIVE_DATA_DIR is empty: name the folder/)]);
    expect(problemsOf({ flags: { 'data-dir': ' ' } })).toEqual([expect.stringMatching(/^--data-dir is empty/)]);
    expect(loadConfig({ env, flags: { 'data-dir': '/x' } }).config.dataDir).toBe('/x');
    expect(loadConfig({ env, file: file({ dataDir: '/x' }) }).config.dataDir).toBe('/x');
  });

  test.each(['n1=h:1,n2=h:2', ' n1 = h:1 ; n2 = h:2; ', 'n1=h:1\nn2=h:2\n', 'n1=h:1, n2=h:2,'])(
    'a list can be written as %j',
    (peers) => {
      expect(loadConfig({ env: { LOGDRIVE_PEERS: peers } }).config.peers).toEqual({ n1: 'h:1', n2: 'h:2' });
    },
  );

  test.each(['n1:h:1', 'n1=h', 'n1=h:1,n1=h:2'])('%j as peers gives an error with the right form', (peers) => {
    expect(problemsOf({ env: { LOGDRIVE_PEERS: peers } })).toEqual([
      `peers (from LOGDRIVE_PEERS): ${JSON.stringify(peers)} must be id=host:port for each node, separated by commas; ` +
        'in a file also {"id": "host:port"}',
    ]);
  });

  test('peers is a list of id=address', () => {
    const flags = { peers: 'n2=127.0.0.1:2,n1=127.0.0.1:1,n3=127.0.0.1:3' };
    expect(Object.entries(loadConfig({ flags }).config.peers)).toEqual([
      ['n2', '127.0.0.1:2'],
      ['n1', '127.0.0.1:1'],
      ['n3', '127.0.0.1:3'],
    ]);
  });

  test('the result is frozen', () => {
    const config = configOf();
    expect(() => Object.assign(config.raft, { tickMs: 1 })).toThrow(TypeError);
  });
});

describe('errors', () => {
  test.each([
    ['an unknown flag', { flags: { 'data-dri': 'x' } }, 'unknown flag --data-dri; did you mean --data-dir?'],
    ['an unknown key', { file: file({ dataDri: 'x' }) }, 'logdrive.json: unknown key dataDri; did you mean dataDir?'],
    ['an unknown nested key', { file: file({ raft: { x: 1 } }) }, 'logdrive.json: unknown key raft.x'],
    ['a value out of range', { flags: { 'raft-tick-ms': 0 } }, 'raft.tickMs (from --raft-tick-ms): 0 must be >= 1'],
    ['text instead of a number', { flags: { 'raft-tick-ms': 'constructor' } }, '"constructor" must be a whole number'],
    [
      'text instead of a boolean',
      { env: { LOGDRIVE_BOOTSTRAP: 'constructor' } },
      '"constructor" must be true or false',
    ],
    ['an unknown storage', { flags: { storage: 'tape' } }, 'allowed values: disk, memory'],
    ['a group that is not an object', { file: file({ raft: 3 }) }, 'logdrive.json: raft must be an object'],
    [
      'a node id with a slash',
      { flags: { 'node-id': '../x' } },
      'nodeId (from --node-id): "../x" must be 1 to 64 letters',
    ],
    ['an address without a port', { flags: { listen: 'localhost' } }, '"localhost" must be host:port'],
    [
      'a port above 65535',
      { flags: { listen: '127.0.0.1:70000' } },
      'listen: the port of 127.0.0.1:70000 is above 65535',
    ],
    [
      'a port of a peer above 65535',
      { flags: { peers: { n1: 'a:1', n2: 'b:70000' } } },
      'peers.n2: the port of b:70000 is above 65535',
    ],
    ['an advertised port above 65535', { flags: { advertise: 'a:70000' } }, 'advertise: the port of a:70000 is above'],
    [
      'an invalid node id in peers',
      { flags: { peers: 'n1=a:1,&2=a:2' } },
      'must be 1 to 64 letters, digits, dots, underscores and hyphens, beginning with a letter or digit: &2',
    ],
    ['a repeated peer', { flags: { peers: 'n1=a:1,n1=b:1' } }, 'peers (from --peers)'],
    [
      'two peers with the same address',
      { flags: { peers: 'n1=a:1,n2=a:1' } },
      'peers must not contain the same address twice',
    ],
    ['peers without this node', { flags: { peers: 'n2=a:1' } }, 'peers must also contain this node (n1)'],
    [
      'an election timeout too close to the heartbeat',
      { flags: { 'raft-heartbeat-ms': 50 } },
      'must be at least 5 x raft.heartbeatMs',
    ],
    ['an empty election range', { flags: { 'raft-election-ms-max': 200 } }, 'raft.electionMsMax (200) must be above'],
    [
      'a record limit above the batch limit',
      { flags: { 'limits-batch-bytes-max': '64KiB' } },
      'limits.batchBytesMax (65536) must be at least limits.recordBytesMax',
    ],
    [
      'a segment size below the batch limit',
      { flags: { 'wal-segment-bytes': '1MiB' } },
      'wal.segmentBytes (1048576) must be at least limits.batchBytesMax',
    ],
    ['an open port without --insecure', { flags: { listen: '0.0.0.0:4437' } }, 'set insecure (--insecure)'],
    [
      'all rights for strangers on an open port',
      { flags: { listen: '0.0.0.0:4437', 'tls-dir': 'tls', 'auth-anonymous': 'yes' } },
      'set insecure as well',
    ],
    ['a certificate for clients alone', { flags: { 'tls-client-dir': 'public' } }, 'set tls.dir as well'],
    ['an open peer port', { flags: { 'peer-listen': '10.0.0.1:4438' } }, 'peerListen: 10.0.0.1 can be reached'],
    [
      'the same port for clients and peers',
      { flags: { 'peer-listen': '127.0.0.1:4437' } },
      'listen and peerListen must differ',
    ],
  ] satisfies [string, ConfigSources, string][])('%s', (_name, sources, expected) => {
    expect(problemsOf(sources).join('\n')).toContain(expected);
  });

  test('all problems are reported at once', () => {
    const flags = { nope: 1, 'raft-tick-ms': 0, storage: 'tape', 'wal-segment-bytes': '1MiB', listen: '0.0.0.0:1' };
    expect(problemsOf({ flags, file: file({ peers: { n2: 'a:1' } }) })).toEqual([
      expect.stringContaining('unknown flag --nope'),
      expect.stringContaining('storage (from --storage)'),
      expect.stringContaining('raft.tickMs (from --raft-tick-ms)'),
      expect.stringContaining('wal.segmentBytes (1048576) must be at least'),
      'peers must also contain this node (n1)',
      expect.stringContaining('listen: 0.0.0.0 can be reached'),
    ]);
  });

  test('relations of an invalid key are not checked', () => {
    const wrong = { peers: 'n2', listen: 5, raft: { heartbeatMs: 'soon', electionMsMin: 100 } };
    expect(problemsOf({ file: file(wrong) }).map((problem) => problem.split(' ')[0])).toEqual([
      'listen',
      'peers',
      'raft.heartbeatMs',
    ]);
  });

  test('an unreadable file neither hides other problems nor causes further ones', () => {
    const flags = { storage: 'tape', peers: 'n2=a:1' };
    const problem = '--config: there is no file f';
    expect(problemsOf({ flags, file: { path: 'f', problem } })).toEqual([problem, expect.stringContaining('storage')]);
    expect(problemsOf({ flags, file: { path: 'f', problem: 'f is empty' } })).toEqual([
      'f is empty',
      expect.stringContaining('storage'),
    ]);
  });

  test.each(['"/var/lib/x"', "'/var/lib/x'", '~/x', '~', '$HOME/x', 'file:///x'])(
    'dataDir %j is rejected',
    (dataDir) => {
      expect(problemsOf({ flags: { 'data-dir': dataDir } })).toEqual([
        expect.stringMatching(/^dataDir \(from --data-dir\): .* must be a path without quotes/),
      ]);
      expect(problemsOf({ env: { LOGDRIVE_DATA_DIR: './~/a "b" c' } })).toEqual([]);
    },
  );

  test('an unknown variable is only a warning', () => {
    const env = { LOGDRIVE_PORT: 'tcp://10.0.0.1:80', LOGDRIVE_DATA_DRI: 'x', LOGDRIVE_SERVER: 'x', OTHER: '1' };
    const { warnings } = loadConfig({ env, envKnownElsewhere: ['LOGDRIVE_SERVER'] });
    expect(warnings).toEqual([
      'unknown variable LOGDRIVE_PORT is ignored',
      'unknown variable LOGDRIVE_DATA_DRI is ignored; did you mean LOGDRIVE_DATA_DIR?',
    ]);
  });
});

describe('addresses', () => {
  test('parseAddress() splits host and port, with IPv6 in brackets', () => {
    expect(parseAddress('localhost:80')).toEqual({ host: 'localhost', port: 80 });
    expect(parseAddress('[::1]:0')).toEqual({ host: '::1', port: 0 });
  });

  test('isLoopback() accepts only loopback addresses', () => {
    const own = ['127.0.0.1', '127.9.9.9', '127.1', '::1', '0:0::1', 'localhost', 'LocalHost'];
    expect(own.filter((host) => !isLoopback(host))).toEqual([]);
    expect(['0.0.0.0', '127.0.0.1.example', '::', '1127.0.0.1'].map(isLoopback)).toEqual([false, false, false, false]);
  });

  test.each([
    { insecure: true },
    { insecure: true, 'auth-anonymous': 'yes' },
    { 'tls-dir': 'tls' },
    { 'tls-plaintext': 'yes' },
  ])('%j allows addresses that other machines can reach', (flags) => {
    const open = { listen: '0.0.0.0:4437', 'peer-listen': '10.0.0.1:4438' };
    expect(loadConfig({ flags: { ...open, ...flags } }).config.listen).toBe('0.0.0.0:4437');
  });
});

test('the default limits equal those of the protocol', () => {
  const { limits } = configOf();
  expect(limits).toMatchObject({
    recordBytesMax: RECORD_BYTES_MAX,
    batchBytesMax: BATCH_BYTES_MAX,
  });
  expect(CONFIG_KEYS.find(({ key }) => key === 'limits.batchBytesMax')?.range).toBe(`4096..${BATCH_BYTES_MAX}`);
});

test('reports all errors and restores the global limit of TypeBox', () => {
  const { maxErrors } = Settings.Get();
  Settings.Set({ maxErrors: 3 });
  try {
    const peers = Object.fromEntries(Array.from({ length: 20 }, (_, at) => [`&${at}`, 'a:1']));
    expect(() => loadConfig({ flags: { peers } })).toThrow('beginning with a letter or digit: &0');
    expect(Settings.Get().maxErrors).toBe(3);
  } finally {
    Settings.Set({ maxErrors });
  }
});

test('the name of a machine can be as long as a DNS name', () => {
  const withMachine = (length: number) => loadConfig({ env: { LOGDRIVE_MACHINE: 'a'.repeat(length) } });
  expect(withMachine(253).config.machine).toHaveLength(253);
  expect(() => withMachine(254)).toThrow('1 to 253 letters');
});

test('a peer address without peers causes a warning, and a pattern that would protect nothing is refused', () => {
  const flags = { 'peer-listen': '127.0.0.1:4438' };
  expect(loadConfig({ flags }).warnings).toEqual([expect.stringContaining('(from --peer-listen) is ignored')]);
  expect(loadConfig({ flags: { ...flags, peers: 'n1=127.0.0.1:4438' } }).warnings).toEqual([]);
  expect(() => loadConfig({ flags: { 'topics-protected': 'orders,*.dead' } })).toThrow('prefixes that end with *');
});
