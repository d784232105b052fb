/** One sweeper, whose catalog, replica and claims the test controls. */
import { describe, expect, test } from 'vitest';
import { StoreError } from '../../src/base/store.ts';
import { Catalog, type CatalogCommand } from '../../src/machines/index.ts';
import { ObsoleteSpans } from '../../src/node/archive/obsolete-spans.ts';
import { Sweeper, type SweptReplica } from '../../src/node/archive/sweeper.ts';
import { type ListedObject, ObjectList } from '../../src/partition/archive/object-list.ts';
import { nameOf, type ObjectKey, type ObjectOwner } from '../../storage/archive/index.ts';
import { type LogLine, SimTime, simEnv } from '../broker/support/sim-env.ts';
import { type Link, MemoryObjects } from '../support/memory-store.ts';

const DELAY_MS = 12_000;
const CONTENT = Buffer.alloc(1);

function rowAt(at: number, key: Partial<ObjectKey> = {}): ListedObject {
  const sizes = { bytes: 1, indexBytes: 1, plainBytes: 1, savedBytes: 0, digest: '' };
  const place = { firstOffset: at * 10, nextOffset: at * 10 + 10, generation: 0, id: '0'.repeat(16) };
  return { ...place, ...sizes, lastAppendTimeMs: 0, timestampMsMax: 0, listedAt: 0, ...key };
}

/** The topic `t` has the group 1 and the id 2. */
class Scene {
  readonly time = new SimTime();
  readonly objects = new MemoryObjects();
  readonly lines: LogLine[] = [];
  readonly owner: ObjectOwner = { groupId: 1, topicId: 2 };
  readonly claims = {
    aloneForMs: DELAY_MS,
    isAbandoned: () => false,
    removeDeparted: async () => undefined,
    expectRemovable: async () => undefined,
  };
  catalog = new Catalog();
  list = ObjectList.EMPTY;
  logStart = 0;
  leads = true;
  missing = -1;
  link: Link = async (_, effect) => effect();
  store = this.objects.through((request, effect) => this.link(request, effect));
  readonly sweeper: Sweeper;

  constructor(rows: number) {
    this.found();
    for (let at = 0; at < rows; at++) this.append(rowAt(at));
    const scene = this;
    const replica: SweptReplica = {
      get isReadyLeader() {
        return scene.leads;
      },
      archive: {
        owner: this.owner,
        get objects() {
          return scene.list.trimmed(scene.logStart).objects;
        },
        isObsolete: (key) => this.list.trimmed(this.logStart).isObsolete(key, this.logStart),
      },
    };
    this.sweeper = new Sweeper({
      env: simEnv(this.time, 1, this.lines),
      metrics: { add() {}, observe() {}, set: (_, missing) => void Object.assign(this, { missing }) },
      host: {
        get catalog() {
          return scene.catalog;
        },
        get: (groupId) => (groupId === 0 || (groupId === 1 && !this.catalog.isDeleted(1)) ? replica : undefined),
        open: () => (this.catalog.isDeleted(1) ? [] : [replica]),
      },
      claims: this.claims,
      deleteAfterMs: DELAY_MS,
      signal: new AbortController().signal,
      store: () => this.store,
      change: async (command) => this.catalog.apply(command, { index: 3, appendTimeMs: 0 }),
    });
  }

  /** Starts the catalog again, as after a loss of all later entries. */
  found(): void {
    this.catalog = new Catalog();
    this.apply({ kind: 'birth', clusterId: 'c', nodes: [{ id: 'n1', diskUuid: 'd' }] });
    this.apply({ kind: 'create-topic', name: 't', partitions: 1, replicas: 1, retention: {}, archive: { localMs: 1 } });
  }

  apply(command: CatalogCommand): void {
    expect(this.catalog.apply(command, { index: 2, appendTimeMs: 0 })).toBe('done');
  }

  put(key: ObjectKey, owner = this.owner): string {
    this.objects.objects.set(nameOf(owner, key), CONTENT);
    return nameOf(owner, key);
  }

  append(row: ListedObject): void {
    this.put(row);
    this.list = this.list.with(row, this.logStart);
  }

  /** Sweeps after a time. @returns the names that the sweep has deleted. */
  async sweep(afterMs = 0): Promise<string[]> {
    await this.time.advance(afterMs);
    const before = [...this.objects.objects.keys()];
    let isDone = false;
    const sweep = this.sweeper.sweep();
    void Promise.allSettled([sweep]).then(() => (isDone = true));
    while (!isDone) await this.time.advance(5);
    await sweep;
    return before.filter((name) => !this.objects.objects.has(name)).sort();
  }

  /** Sweeps twice, with more than the delay in between. */
  async settle(): Promise<string[]> {
    return [...(await this.sweep()), ...(await this.sweep(2 * DELAY_MS))];
  }

  names(...rows: number[]): string[] {
    return rows.map((at) => nameOf(this.owner, rowAt(at)));
  }
}

describe('a sweep deletes', () => {
  test('each trimmed object after its own delay', async () => {
    const scene = new Scene(6);
    scene.logStart = 25;
    expect(await scene.sweep()).toEqual([]);
    scene.logStart = 40;
    expect(await scene.sweep(DELAY_MS - 100)).toEqual([]);
    expect(await scene.sweep(1_200)).toEqual(scene.names(0, 1));
    expect(await scene.sweep(DELAY_MS)).toEqual(scene.names(2, 3));
  });

  test('orphans and unfinished uploads, but not a range that was uploaded again, or may still be listed', async () => {
    const scene = new Scene(3);
    const orphans = [0, 2].map((at) => scene.put(rowAt(at, { id: 'f'.repeat(16) })));
    scene.put(rowAt(1, { generation: 1 }));
    scene.put(rowAt(3));
    for (const at of [1, 3]) await scene.store.create(nameOf(scene.owner, rowAt(at, { id: 'a'.repeat(16) })));
    expect(await scene.settle()).toEqual(orphans);
    expect([...scene.objects.partials].map(({ name }) => name)).toEqual([expect.stringContaining('30-0')]);
  });

  test('the objects of a deleted topic, which the catalog forgets once a later sweep has found none', async () => {
    const scene = new Scene(2);
    scene.apply({ kind: 'delete-topic', name: 't' });
    expect(await scene.settle()).toEqual(scene.names(0, 1));
    const late = scene.put(rowAt(2));
    expect([await scene.sweep(), scene.catalog.deletedArchives]).toEqual([[late], [2]]);
    await scene.sweep();
    expect(scene.catalog.deletedArchives).toEqual([]);
  });

  test('in other partitions when one deletion is refused, and leaves no gap in that partition', async () => {
    const scene = new Scene(3);
    const other = scene.put(rowAt(0), { groupId: 2, topicId: 2 });
    scene.apply({ kind: 'set-partitions', name: 't', partitions: 2, replicas: 1 });
    scene.apply({ kind: 'delete-topic', name: 't' });
    scene.link = async ({ kind, name }, effect) => {
      if (kind === 'remove' && name === scene.names(1)[0]) throw new StoreError('refused', 'locked');
      return effect();
    };
    await expect(scene.settle()).rejects.toThrow('locked');
    expect([...scene.objects.objects.keys()]).toEqual(scene.names(1, 2));
    expect([scene.objects.objects.has(other), scene.catalog.deletedArchives]).toEqual([false, [2]]);
  });
});

describe('a sweep keeps', () => {
  test("foreign objects, and those of topics that this node's catalog has lost or not received", async () => {
    const scene = new Scene(1);
    for (const name of ['README', 'claim-x', `${scene.names(0)}.bak`]) scene.objects.objects.set(name, CONTENT);
    // The group 1 was assigned again, and the group 2 not yet.
    for (const groupId of [1, 2]) scene.put(rowAt(0, { id: 'f'.repeat(16) }), { groupId, topicId: 7 });
    expect(await scene.settle()).toEqual([]);
    scene.apply({ kind: 'delete-topic', name: 't' });
    expect(await scene.settle()).toEqual(scene.names(0));
  });

  test('the objects of a topic whose deletion an accepted loss has undone', async () => {
    const scene = new Scene(2);
    scene.apply({ kind: 'delete-topic', name: 't' });
    await scene.sweep();
    scene.link = async (_, effect) => {
      scene.found();
      return effect();
    };
    expect(await scene.sweep(2 * DELAY_MS)).toEqual([]);
  });

  test('objects whose trim an accepted loss has undone, and the next trim has a new delay', async () => {
    const scene = new Scene(3);
    scene.logStart = 20;
    await scene.sweep();
    scene.logStart = 10;
    expect(await scene.sweep(2 * DELAY_MS)).toEqual(scene.names(0));
    scene.logStart = 20;
    expect(await scene.sweep()).toEqual([]);
  });

  test('the objects that a replica with an old snapshot does not list yet', async () => {
    const scene = new Scene(2);
    for (const at of [2, 3]) scene.put(rowAt(at));
    expect(await scene.settle()).toEqual([]);
  });

  test.each([
    ['its node no longer leads', (scene: Scene) => Object.assign(scene, { leads: false })],
    ['the claims are in doubt', (scene: Scene) => Object.assign(scene.claims, { aloneForMs: DELAY_MS - 1 })],
  ])('all further objects once %s', async (_, change) => {
    for (const isDeleted of [false, true]) {
      const scene = new Scene(3);
      if (isDeleted) scene.apply({ kind: 'delete-topic', name: 't' });
      else scene.logStart = 30;
      scene.link = async ({ kind }, effect) => {
        if (kind === 'remove') change(scene);
        return effect();
      };
      expect(await scene.settle()).toEqual(scene.names(0));
    }
  });
});

describe('missing objects', () => {
  test('are counted at the start, in the middle and at the end, and with another size', async () => {
    const scene = new Scene(12);
    for (const name of scene.names(0, 5, 11)) scene.objects.objects.delete(name);
    scene.objects.objects.set(scene.names(7)[0]!, Buffer.alloc(2));
    scene.put(rowAt(5, { id: 'f'.repeat(16) }));
    await scene.sweep();
    expect([scene.missing, scene.lines[0]!.fields]).toEqual([4, { missing: 4, first: `memory/${scene.names(0)}` }]);
    for (const at of [0, 5, 7, 11]) scene.put(rowAt(at));
    await scene.sweep();
    expect(scene.missing).toBe(0);
  });

  test('do not include those that are trimmed or uploaded during the sweep', async () => {
    const scene = new Scene(12);
    scene.link = async ({ kind, name }, effect) => {
      const result = effect();
      if (kind !== 'list') return result;
      scene.append(rowAt(scene.list.end(0) / 10));
      if (name !== '') return result;
      scene.logStart = 80;
      for (const each of scene.names(5, 6, 7)) scene.objects.objects.delete(each);
      return result;
    };
    await scene.sweep();
    expect([scene.missing, scene.lines]).toEqual([0, []]);
  });
});

test('a sweep of 100,000 objects pauses at least every 250 names', { tags: 'slow' }, async () => {
  const scene = new Scene(0);
  const perInstant = new Map<number, number>();
  for (let at = 0; at < 100_000; at++) scene.list = scene.list.with(rowAt(at), 0);
  scene.logStart = 500_000;
  scene.list = scene.list.trimmed(scene.logStart);
  scene.store = {
    ...scene.store,
    async *list() {
      for (let at = 0; at < 100_000; at++) {
        perInstant.set(scene.time.nowMs, (perInstant.get(scene.time.nowMs) ?? 0) + 1);
        yield { name: nameOf(scene.owner, rowAt(at)), bytes: 1 };
      }
    },
  };
  await scene.sweep();
  expect([Math.max(...perInstant.values()), scene.missing]).toEqual([250, 0]);
});

test('spans need one entry for adjacent objects, and a bounded number for scattered ones', () => {
  const [adjacent, scattered] = [new ObsoleteSpans(), new ObsoleteSpans()];
  for (let at = 100_000; at < 200_000; at++) {
    adjacent.add(String(at), 5);
    scattered.add(String(at), 5);
    scattered.endSpan();
  }
  expect([adjacent.size, scattered.size]).toEqual([1, 20_000]);
  expect(['099999', '150000', '200000'].map((name) => adjacent.sinceMs(name))).toEqual([undefined, 5, undefined]);
  expect(['100000', '1000005', '150000'].map((name) => scattered.sinceMs(name))).toEqual([5, undefined, undefined]);
});
