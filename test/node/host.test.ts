/** Partitions that come and go while the node is busy with them. */
import { afterEach, describe, expect, test, vi } from 'vitest';
import { CALLS, encodeCall, readAnswer } from '../../src/cluster/index.ts';
import type { Catalog } from '../../src/machines/catalog/catalog.ts';
import { DiskHealth } from '../../src/node/disk-health.ts';
import { EntryRequests } from '../../src/node/entry-requests.ts';
import { Host, type HostEvents } from '../../src/node/host.ts';
import type { BrokerDependencies, BrokerOptions } from '../../src/node/options.ts';
import { CacheBudget, encodeFirstEntry } from '../../src/partition/index.ts';
import { encodePeerMessage } from '../../src/partition/replication/peer-codec.ts';
import type { Message } from '../../src/raft/index.ts';
import { DataDirectory, type Disk, MemoryDisk } from '../../storage/index.ts';
import { FaultyDisk } from '../broker/support/faulty-disk.ts';
import { type LogLine, SimTime, simEnv } from '../broker/support/sim-env.ts';

const CLUSTER = 'c'.repeat(32);
const EVENTS: HostEvents = {
  onStatus: () => undefined,
  onApplied: () => undefined,
  onLostAcks: () => undefined,
  admitLateCopy: () => true,
  hasCatalogLeader: () => Promise.resolve(false),
  onAwake: () => undefined,
  onRejoining: () => undefined,
  onFork: () => Promise.resolve(),
};
const NOBODY = { list: [], call: () => Promise.reject(new Error('nobody is there')), learn: () => undefined };
const opened: Bench[] = [];

afterEach(async () => {
  for (const made of opened.splice(0)) await made.stop();
});

interface Bench {
  readonly host: Host;
  readonly directory: DataDirectory;
  readonly time: SimTime;
  readonly lines: LogLine[];
  readonly budget: CacheBudget;
  /** What ended the process, as far as the storage is concerned. */
  readonly fatal: Error[];
  /** Holds back every log that is opened until it is called. */
  hold(): () => void;
  /** Applies commands to the catalog as its partition would, and makes the groups so. */
  command(...commands: readonly unknown[]): void;
  stop(): Promise<void>;
}

async function bench(disk: Disk = new MemoryDisk()): Promise<Bench> {
  const time = new SimTime();
  const lines: LogLine[] = [];
  const fatal: Error[] = [];
  const env = simEnv(time, 1, lines);
  const directory = await DataDirectory.open(disk, '/data', {
    nodeId: 'n1',
    randomBytes: (count) => env.random.bytes(count),
    onFatal: (error) => fatal.push(error),
  });
  const birth = { kind: 'birth', clusterId: CLUSTER, nodes: [{ id: 'n1', diskUuid: directory.diskUuid }] };
  if (directory.clusterId === undefined) {
    const log = await directory.openLog(0, { clusterId: CLUSTER, timers: env.timers, onFlushed: () => undefined });
    const membership = { voters: ['n1'], votersOutgoing: [], learners: [] };
    await log.saveHardState({ term: 1, votedFor: undefined });
    log.append([encodeFirstEntry({ groupId: 0, appendTimeMs: 1, membership, birth })]);
    log.setCommitHint(1);
    await log.close();
    await directory.setClusterId(CLUSTER);
  }
  const options: Partial<BrokerOptions> = {
    nodeId: 'n1',
    tickMs: 10,
    space: { warnBelowBytes: 0, warnBelowPercent: 0, rejectBelowBytes: 0, rejectBelowPercent: 0 },
    timing: { electionTicksMin: 20, electionTicksMax: 40, heartbeatTicks: 4 },
    segmentBytes: 8 * 1024,
    appendBytesMax: 1_024,
    inflightBytesMax: 1_024,
    uncommittedBytesMax: 1_024,
  };
  const peers = { send: () => false, isUp: () => false, queuedBytes: () => 0 };
  let gate: Promise<void> | undefined;
  const gated = new Proxy(directory, {
    get: (target, name) => {
      if (name === 'openLog') {
        return async (...args: Parameters<DataDirectory['openLog']>) => {
          await gate;
          return target.openLog(...args);
        };
      }
      const value = Reflect.get(target, name, target);
      return typeof value === 'function' ? value.bind(target) : value;
    },
  });
  const metrics = { add: () => undefined, set: () => undefined, observe: () => undefined };
  const world = { env, metrics, directory: gated, peers } as unknown as BrokerDependencies;
  const budget = new CacheBudget(1_000_000);
  const diskHealth = new DiskHealth({
    options: options as BrokerOptions,
    dependencies: { env, metrics, directory },
    partitions: () => host.open(),
    isFullAt: () => false,
    canLead: () => false,
    onChange: () => undefined,
  });
  const host = new Host(
    options as BrokerOptions,
    world,
    diskHealth,
    budget,
    async () => ({ entry: undefined, unreachable: [], isTrimmed: false }),
    EVENTS,
  );
  await host.openCatalog();
  let index = 10;
  const made: Bench = {
    host,
    directory,
    time,
    lines,
    budget,
    fatal,
    hold: () => {
      let release: () => void = () => undefined;
      gate = new Promise((resolve) => {
        release = resolve;
      });
      return release;
    },
    command: (...commands) => {
      for (const command of commands) {
        (host.catalog as Catalog).apply(command, { index, appendTimeMs: 1 });
        index += 1;
      }
      host.reconcile({ isCurrent: true, mayOpen: () => true });
    },
    stop: async () => {
      if (fatal.length > 0) return;
      await host.close();
      await directory.close();
    },
  };
  opened.push(made);
  return made;
}

const create = (name: string): object => ({ kind: 'create-topic', name, partitions: 1, replicas: 1, retention: {} });
const remove = (name: string): object => ({ kind: 'delete-topic', name });

describe('a topic', () => {
  test('that is deleted while its log is being opened leaves nothing behind', async () => {
    const made = await bench();
    const release = made.hold();
    made.command(create('t'));
    made.command(remove('t'));
    release();
    await made.host.settled();
    expect([made.host.get(1), made.host.opening, made.host.broken]).toEqual([undefined, [], []]);
    expect(await made.directory.groups()).toEqual([0]);
  });

  test('that is deleted and made again at once is open once, and empty', async () => {
    const made = await bench();
    made.command(create('t'));
    await made.host.settled();
    made.command(remove('t'));
    made.command(create('t'));
    await made.host.settled();
    expect([made.host.get(1), made.host.get(2)?.reads.tail]).toEqual([undefined, 0]);
    expect(await made.directory.groups()).toEqual([0, 2]);
  });

  test('that cannot be opened is named, and the others are open', async () => {
    const made = await bench();
    const openLog = made.directory.openLog.bind(made.directory);
    made.directory.openLog = (groupId, options) =>
      groupId === 1 ? Promise.reject(new Error('no such luck')) : openLog(groupId, options);
    made.command(create('t'));
    made.command(create('u'));
    await made.host.settled();
    expect([made.host.broken, made.host.breakage(1)?.message]).toEqual([[1], 'no such luck']);
    expect(made.host.get(2)).toBeDefined();
    made.command(remove('t'));
    await made.host.settled();
    expect(made.host.broken).toEqual([]);
  });
});

test('a log whose partition has moved away is removed only by a current catalog', async () => {
  const { host, directory, command } = await bench();
  command(create('t'), { kind: 'raise-level', level: 10 });
  await host.settled();
  const replayed = [
    { kind: 'add-node', id: 'other', diskUuid: 'other', peerAddress: 'other:1' },
    { kind: 'node-joined', id: 'other' },
    { kind: 'move-replicas', moves: [{ groupId: 1, from: host.catalog.replicasOf(1)![0], to: 'other' }] },
  ];
  for (const [at, entry] of replayed.entries()) host.catalog.apply(entry, { index: 100 + at, appendTimeMs: 1 });
  const moved = { kind: 'moved', groupId: 1, ...host.catalog.partitionOf(1)!.move };
  expect(host.catalog.apply(moved, { index: 110, appendTimeMs: 1 })).toBe('done');
  for (const isCurrent of [false, true]) {
    host.reconcile({ isCurrent, mayOpen: () => true });
    await host.settled();
    expect([await directory.groups(), await host.vacantAmong([1])]).toEqual(isCurrent ? [[0], [1]] : [[0, 1], []]);
  }
});

test('a log of a deleted topic is looked for again when it could not be looked for', async () => {
  const made = await bench();
  const log = await made.directory.openLog(1, {
    clusterId: CLUSTER,
    timers: simEnv(made.time, 1, []).timers,
    onFlushed: () => undefined,
  });
  await log.close();
  const groups = made.directory.groups.bind(made.directory);
  made.directory.groups = () => Promise.reject(new Error('too many open files'));
  made.command(create('t'), remove('t'));
  await made.host.settled();
  made.directory.groups = groups;
  expect(await made.directory.groups()).toEqual([0, 1]);
  await made.time.advance(2_100);
  expect(await made.directory.groups()).toEqual([0]);
});

describe('a removal that fails', () => {
  const logsOn = async (disk: Disk): Promise<string[]> => (await disk.list('/data/logs')).map(({ name }) => name);
  const reportsOf = ({ lines }: Bench): LogLine[] => lines.filter(({ level }) => level === 'warn' || level === 'error');

  async function withObstacle(obstacle: string): Promise<{ disk: FaultyDisk; made: Bench }> {
    const disk = new FaultyDisk();
    const made = await bench(disk);
    made.command(create('t'), create('u'));
    await made.host.settled();
    disk.isImmutable = (path) => path.includes(obstacle);
    made.command(remove('t'), remove('u'));
    await made.time.advance(5_000);
    return { disk, made };
  }

  test.each(['0000000001.removed/', 'standing/0000000001'])(
    'at %s is logged once, is retried, and stops no partition',
    async (obstacle) => {
      const { disk, made } = await withObstacle(obstacle);
      expect([await logsOn(disk), made.host.broken]).toEqual([['0000000000', '0000000001.removed'], []]);
      expect(reportsOf(made)).toMatchObject([{ message: 'cannot create, open or remove a log; retrying' }]);
      disk.isImmutable = () => false;
      await made.time.advance(600);
      expect([await logsOn(disk), await made.directory.groups()]).toEqual([['0000000000'], [0]]);
    },
  );

  test('is retried by the next process, and does not hold up the other removals', async () => {
    const { disk, made: before } = await withObstacle('.removed/');
    await before.stop();
    disk.isImmutable = (path) => path.includes('0000000001.removed/');
    const made = await bench(disk);
    await made.time.advance(5_000);
    expect([await logsOn(disk), reportsOf(made).length]).toEqual([['0000000000', '0000000001.removed'], 1]);
    disk.isImmutable = () => false;
    await made.time.advance(2_100);
    expect(await logsOn(disk)).toEqual(['0000000000']);
  });

  test.each(['.new', '.removed', '.lost.removed'])('of a leftover %s only delays the next log', async (suffix) => {
    const disk = new FaultyDisk();
    const made = await bench(disk);
    await disk.makeDirectory(`/data/logs/0000000001${suffix}`);
    await (await disk.open(`/data/logs/0000000001${suffix}/manifest`, 'create')).close();
    disk.isImmutable = () => true;
    made.command(create('t'));
    await made.time.advance(2_000);
    expect([made.host.opening, made.host.broken]).toEqual([[1], []]);
    disk.isImmutable = () => false;
    await made.time.advance(600);
    expect([made.host.get(1)?.groupId, await logsOn(disk)]).toEqual([1, ['0000000000', '0000000001']]);
  });
});

test('a topic whose opening fails after its deletion does not stay stopped', async () => {
  const { host, directory, command } = await bench();
  command(create('t'), { kind: 'raise-level', level: 10 });
  await host.settled();
  directory.acceptEnd = () => Promise.reject(new Error('the disk failed'));
  await host.get(1)!.close();
  vi.spyOn(host, 'get').mockReturnValueOnce(undefined);
  const accepting = host.acceptEnd(1);
  command(remove('t'));
  await expect(accepting).rejects.toMatchObject({ code: 'STORAGE_CORRUPT' });
  await host.settled();
  expect([host.broken, await directory.groups()]).toEqual([[], [0]]);
});

test('a deleted topic is removed even if its log does not close cleanly', async () => {
  const disk = new FaultyDisk();
  const made = await bench(disk);
  await made.time.advance(100);
  const { bytes } = made.budget;
  made.command(create('t'));
  await made.time.advance(100);
  expect(made.budget.bytes).toBeGreaterThan(bytes);
  disk.failsToClose = (path) => path.includes('/0000000001/');
  made.command(remove('t'));
  await made.host.settled();
  expect([made.host.broken, await made.directory.groups(), made.fatal]).toEqual([[], [0], []]);
  expect(made.budget.bytes).toBe(bytes);
});

describe('a write that fails while a topic is deleted', () => {
  test('ends the process, and no partition is stopped as if the others went on', async () => {
    const disk = new FaultyDisk();
    const made = await bench(disk);
    made.command(create('t'));
    await made.host.settled();
    disk.isBroken = (path) => path.includes('/0000000001/');
    made.command(remove('t'));
    await made.host.settled();
    // The catalog continues telling, until the process is gone.
    made.command(create('u'));
    await made.host.settled();
    expect(made.fatal).toMatchObject([{ code: 'FLUSH_FAILED' }]);
    expect(made.host.broken).toEqual([]);
    expect(made.lines.filter(({ level }) => level === 'error')).toEqual([]);
  });
});

describe('a disk without room', () => {
  async function withoutRoom(): Promise<{ disk: FaultyDisk; made: Bench }> {
    const disk = new FaultyDisk();
    const made = await bench(disk);
    disk.isOutOfRoom = () => true;
    return { disk, made };
  }

  test('delays the creation of a topic, and the node reports a full disk, until there is space', async () => {
    const { disk, made } = await withoutRoom();
    made.command(create('t'));
    await made.time.advance(3_000);
    await made.host.diskHealth.measure();
    expect([made.host.opening, made.host.broken, made.host.diskHealth.isFull]).toEqual([[1], [], true]);
    const told = (): number =>
      made.lines.filter(({ message }) => message.startsWith('cannot create, open or remove a log')).length;
    expect(told()).toBe(1);
    disk.isOutOfRoom = () => false;
    await made.time.advance(600);
    await made.host.diskHealth.measure();
    for (let ticks = 0; ticks < 50; ticks += 1) {
      made.host.tick();
      await made.time.advance(10);
    }
    expect([made.host.get(1)?.isReadyLeader, made.host.diskHealth.isFull]).toEqual([true, false]);
  });

  test('at any write of making a log is waited out the same way', async () => {
    for (let nth = 1; ; nth += 1) {
      const disk = new FaultyDisk();
      const made = await bench(disk);
      let count = 0;
      disk.isOutOfRoom = (_call, path) => {
        if (made.host.get(1) !== undefined || !path.includes('0000000001')) return false;
        count += 1;
        return count >= nth && count < nth + 3;
      };
      made.command(create('t'));
      await made.time.advance(3_000);
      expect([made.host.get(1)?.isReadyLeader, made.host.broken, made.fatal]).toEqual([true, [], []]);
      if (count < nth) return;
    }
  });

  test('does not keep a topic from being deleted while it waits, nor the node from stopping', async () => {
    const { disk, made } = await withoutRoom();
    made.command(create('t'), create('u'));
    await made.time.advance(100);
    made.command(remove('t'));
    await made.time.advance(0);
    expect(made.host.opening).toEqual([2]);
    disk.isOutOfRoom = () => false;
    await made.host.close();
    expect([made.host.get(1), made.host.get(2), made.host.broken]).toEqual([undefined, undefined, []]);
  });

  test('removes a deleted topic when there is space again', async () => {
    const disk = new FaultyDisk();
    const made = await bench(disk);
    made.command(create('t'));
    await made.host.settled();
    disk.isOutOfRoom = (call) => call === 'rename';
    made.command(remove('t'));
    await made.time.advance(1_200);
    expect(await made.directory.groups()).toEqual([0, 1]);
    disk.isOutOfRoom = () => false;
    await made.time.advance(600);
    expect([await made.directory.groups(), made.host.broken]).toEqual([[0], []]);
  });
});

test('a group that is opened late does not follow a node that went down meanwhile', async () => {
  const made = await bench();
  const word = (from: string, term: number): void => {
    const heartbeat: Message = { kind: 'heartbeat', from, to: 'n1', term, commit: 0, round: 1 };
    made.host.receive(from, 1, Buffer.concat(encodePeerMessage(heartbeat, {})));
  };
  const release = made.hold();
  made.command(create('t'));
  // These terms are above the one that this node takes from its clock.
  word('n2', 2 ** 31 + 5);
  word('n3', 2 ** 31 + 4);
  made.host.peerDown('n2');
  release();
  await made.host.settled();
  const { leader, term } = made.host.get(1)!;
  expect({ leader, term }).toEqual({ leader: 'n3', term: 2 ** 31 + 4 });
});

describe('a node that stops', () => {
  test('while logs are being opened waits for them and closes what was opened', async () => {
    const made = await bench();
    const release = made.hold();
    made.command(create('t'));
    const stopping = made.stop();
    opened.length = 0;
    release();
    await stopping;
    expect(made.host.get(1)).toBeUndefined();
  });

  test('does not report an entry as missing that it can no longer read', async () => {
    const made = await bench();
    made.command(create('t'));
    await made.time.advance(100);
    const parts = { nodeId: 'n1', dependencies: { env: simEnv(made.time, 1, []), peers: NOBODY }, host: made.host };
    const served = new EntryRequests(parts).calls['fetch-entry']!;
    const ask = async (index: number): Promise<boolean> => {
      const wanted = encodeCall({ groupId: 1, index, witness: { index, term: 1 } });
      return readAnswer(Buffer.concat(await served.answer('n2', Buffer.concat(wanted))), CALLS['fetch-entry']).head
        .isFinal;
    };
    expect(await ask(99)).toBe(true);
    const asked = ask(1);
    const closing = made.host.get(1)!.close();
    expect([await asked, await ask(1)]).toEqual([false, false]);
    await closing;
  });

  test('opens nothing more', async () => {
    const made = await bench();
    await made.host.close();
    made.command(create('t'));
    await made.host.settled();
    expect([made.host.get(1), made.host.opening]).toEqual([undefined, []]);
  });
});

describe('strays', () => {
  test('are logs of deleted groups, and nothing else', async () => {
    const disk = new MemoryDisk();
    const before = await bench(disk);
    before.command(create('kept'));
    before.command(create('deleted'));
    await before.host.settled();
    const timers = { after: () => ({ cancel: () => undefined }) };
    const options = { clusterId: CLUSTER, timers, onFlushed: () => undefined };
    // A group that the catalog here has not come to is none.
    for (const groupId of [3, 9]) await (await before.directory.openLog(groupId, options)).close();
    before.command(remove('deleted'));
    // Topics that come while strays are looked for are none either.
    before.command(create('new'));
    await before.host.settled();
    expect(await before.directory.groups()).toEqual([0, 1, 3, 9]);
    expect(before.host.get(3)).toBeDefined();
  });

  test('are found when a node learns of a topic’s creation and deletion at once', async () => {
    const made = await bench();
    const timers = { after: () => ({ cancel: () => undefined }) };
    const options = { clusterId: CLUSTER, timers, onFlushed: () => undefined };
    // From before this node stopped; its catalog does not go that far, and catches up by a batch of entries.
    await (await made.directory.openLog(1, options)).close();
    made.command(create('t'), remove('t'));
    await made.host.settled();
    expect(await made.directory.groups()).toEqual([0]);
  });
});

describe('messages that come early', () => {
  test('are passed to the group when it is open, and dropped when it was removed', async () => {
    const made = await bench();
    made.host.receive('n2', 1, new Uint8Array([1, 2, 3]));
    made.command(create('t'));
    await made.host.settled();
    expect(made.lines.some(({ message }) => message.includes('dropped an invalid message from n2'))).toBe(true);
    made.command(remove('t'));
    await made.host.settled();
    made.host.receive('n2', 1, new Uint8Array([1, 2, 3]));
    expect(made.host.get(1)).toBeUndefined();
  });
});
