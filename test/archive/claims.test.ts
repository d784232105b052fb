/** The claims of single data directories, under crashes, late requests and copies. */
import { describe, expect, test } from 'vitest';
import { claimsIn, contestedNodes } from '../../src/base/archive-claims.ts';
import { StoreError } from '../../src/base/store.ts';
import { Claims } from '../../src/node/archive/claims.ts';
import { DataDirectory, MemoryDisk, readWhole, replaceFile } from '../../storage/index.ts';
import { type LogLine, SimTime, seededRandom, simEnv } from '../broker/support/sim-env.ts';
import { type Link, MemoryObjects } from '../support/memory-store.ts';

const GAP_MS = 5_000;
const CLAIMS_MAX = 50;
const DIRECT: Link = async (_, effect) => effect();
const diskOf = (node: string): string => node.slice(1).padStart(32, '0');

interface Volume {
  note?: string;
  isFull?: boolean;
}

class Scene {
  readonly time = new SimTime();
  readonly objects = new MemoryObjects();
  readonly store = this.objects.through();
  readonly lines: LogLine[] = [];
  members = ['n1', 'n2'];
  gone: string[] = [];
  #seed = 0;

  /** Starts a process on a volume. */
  start(volume: Volume, { node = 'n1', link = DIRECT, leads = false, claimsMax = CLAIMS_MAX } = {}) {
    const process = { contested: 0 };
    const member = { peerAddress: undefined, state: 'member', isDrained: false, replacedBy: undefined } as const;
    const claims = new Claims({
      env: simEnv(this.time, ++this.#seed, this.lines),
      metrics: { add() {}, observe() {}, set: (_, contested) => void Object.assign(process, { contested }) },
      directory: {
        nodeId: node,
        diskUuid: diskOf(node),
        readNote: async () => volume.note,
        writeNote: (_, note) =>
          link({ kind: 'write', name: 'note' }, () => {
            if (volume.isFull) throw new Error('the disk is full');
            volume.note = note;
          }),
      },
      gapMsMax: GAP_MS,
      claimsMax,
      catalog: () => ({
        nodes: this.members.map((id) => ({ ...member, id, diskUuid: diskOf(id) })),
        isGone: (id) => this.gone.includes(id),
      }),
      leadsCatalog: () => leads,
      store: () => this.objects.through(link),
    });
    return Object.assign(process, { claims });
  }

  /** Lets each process renew once a second. */
  async run(seconds: number, ...processes: { readonly claims: Claims }[]): Promise<void> {
    for (let left = seconds; left > 0; left--) {
      await this.time.advance(1_000);
      for (const { claims } of processes) await claims.renew();
    }
  }

  async contested(): Promise<readonly string[]> {
    return contestedNodes(this.store, await claimsIn(this.store));
  }

  get names(): string[] {
    return [...this.objects.objects.keys()];
  }
}

/** Ends a process at its request number `at`. The effect of that request is added to `late`. */
function dyingAt(at: number, late: (() => unknown)[]): Link {
  let requests = 0;
  return async (request, effect) => {
    if (requests++ < at) return effect();
    if (requests === at + 1 && request.name !== 'note' && request.kind !== 'read') late.push(effect);
    throw new StoreError('unavailable', 'the process has ended');
  };
}

describe('a renewal that does not finish', () => {
  test('is no conflict, after crashes at any steps in a row, and with their last requests applied late', {
    tags: 'slow',
  }, async () => {
    const STEPS = 9;
    for (let plan = 0; plan < STEPS ** 3; plan += 5) {
      const [scene, volume, late] = [new Scene(), {}, [] as (() => unknown)[]];
      await scene.start(volume).claims.renew();
      for (const at of [plan % STEPS, Math.floor(plan / STEPS) % STEPS, Math.floor(plan / STEPS ** 2)]) {
        await Promise.allSettled([scene.start(volume, { link: dyingAt(at, late) }).claims.renew()]);
        if (plan % 2 === 0) for (const effect of late.splice(0)) effect();
        expect([1, 2], `the claims of plan ${plan}`).toContain(scene.names.length);
        expect(await scene.contested(), `plan ${plan}`).toEqual([]);
      }
      const last = scene.start(volume);
      await last.claims.renew();
      for (const effect of late) effect();
      expect(await scene.contested(), `plan ${plan}`).toEqual([]);
      await last.claims.renew();
      expect(scene.names, `plan ${plan}`).toHaveLength(1);
      expect(scene.lines).toEqual([]);
    }
  });

  test.each(['list', 'commit', 'remove'])(
    'piles nothing up while each %s fails, also across restarts',
    async (kind) => {
      const [scene, volume] = [new Scene(), {} as Volume];
      await scene.start(volume).claims.renew();
      const link: Link = async (request, effect) => {
        if (request.kind === kind) throw new StoreError('unavailable', 'away');
        return effect();
      };
      for (let starts = 0; starts < 100; starts++) {
        const { claims } = scene.start(volume, { link });
        for (let tries = 0; tries < 3; tries++) await expect(claims.renew()).rejects.toThrow('away');
      }
      expect(volume.note!.length).toBeLessThan(1_000);
      expect(scene.names.length).toBeLessThanOrEqual(2);
      await scene.run(2, scene.start(volume));
      expect([scene.names.length, scene.lines]).toEqual([1, []]);
    },
  );

  test('keeps the old claim on a full disk, and stops allowing deletions', async () => {
    const [scene, volume] = [new Scene(), {} as Volume];
    const node = scene.start(volume);
    await scene.run(3, node);
    const { names } = scene;
    volume.isFull = true;
    for (let left = 6; left > 0; left--) await expect(scene.run(1, node)).rejects.toThrow('full');
    expect([scene.names, node.claims.aloneForMs]).toEqual([names, 0]);
  });

  test('leaves a partial claim, which counts as abandoned only once its writer has ended', async () => {
    const [scene, volume] = [new Scene(), {}];
    const during: boolean[] = [];
    const link: Link = async ({ kind, name }, effect) => {
      if (kind === 'commit') during.push(running.claims.isAbandoned(name), other.claims.isAbandoned(name));
      return effect();
    };
    const [running, other] = [scene.start(volume, { link }), scene.start({}, { node: 'n2' })];
    await expect(scene.start(volume, { link: dyingAt(3, []) }).claims.renew()).rejects.toThrow();
    await scene.run(1, other, running);
    expect(during).toEqual([false, false]);
    expect([...scene.objects.partials].map(({ name }) => running.claims.isAbandoned(name))).toEqual([true]);
    await running.claims.withdraw();
    expect(scene.objects.partials.size).toBe(0);
  });

  test('is no conflict for a reader whose listing the next renewal overtakes', async () => {
    const [scene, volume] = [new Scene(), {}];
    await scene.start(volume).claims.renew();
    await expect(scene.start(volume, { link: dyingAt(6, []) }).claims.renew()).rejects.toThrow();
    const listed = await claimsIn(scene.store);
    expect(listed).toHaveLength(2);
    await scene.start(volume).claims.renew();
    expect(await contestedNodes(scene.store, listed)).toEqual([]);
  });
});

describe('a store that refuses to remove claims', () => {
  /** Refuses to remove an object before it has this age. */
  function lockOf(scene: Scene, lockMs: number): Link {
    const storedMs = new Map<string, number>();
    return async ({ kind, name }, effect) => {
      if (kind === 'commit') storedMs.set(name, scene.time.nowMs);
      const isLocked = storedMs.has(name) && scene.time.nowMs < storedMs.get(name)! + lockMs;
      if (kind === 'remove' && isLocked) throw new StoreError('refused', 'locked');
      return effect();
    };
  }

  test('allows deletions, and loses each claim when its lock ends', async () => {
    const scene = new Scene();
    const node = scene.start({}, { link: lockOf(scene, 4_000) });
    await scene.run(20, node);
    await node.claims.expectRemovable();
    expect([node.claims.aloneForMs, scene.names.length]).toEqual([19_000, 4]);
    await node.claims.withdraw();
    await scene.time.advance(4_000);
    await node.claims.withdraw();
    expect([scene.names, scene.lines]).toEqual([[], []]);
  });

  test('is no conflict after more restarts than a lineage keeps otherwise, and still shows a copy', async () => {
    const scene = new Scene();
    const volume: Volume = {};
    const link = lockOf(scene, Number.POSITIVE_INFINITY);
    for (let starts = 0; starts < 40; starts++) await scene.run(1, scene.start(volume, { link }));
    expect([scene.names.length, await scene.contested(), scene.lines]).toEqual([40, [], []]);
    const original = scene.start(volume, { link });
    await scene.run(2, scene.start({ ...volume }, { link }), original);
    expect([original.claims.aloneForMs, original.contested]).toEqual([0, 1]);
  });

  test('holds a bounded number of claims, and renewals continue when the lock ends', async () => {
    const scene = new Scene();
    const node = scene.start({}, { link: lockOf(scene, 100_000) });
    await expect(scene.run(60, node)).rejects.toMatchObject({ stallCause: 'undeletable' });
    expect(scene.names).toHaveLength(CLAIMS_MAX + 1);
    await scene.time.advance(49_000);
    await scene.run(10, node);
    expect(node.claims.aloneForMs).toBe(9_000);
  });

  test('takes one claim beyond the bound, which stops a copy that has a higher bound', async () => {
    const scene = new Scene();
    const volume: Volume = {};
    const link = lockOf(scene, Number.POSITIVE_INFINITY);
    const original = scene.start(volume, { link });
    await expect(scene.run(60, original)).rejects.toMatchObject({ stallCause: 'undeletable' });
    const copy = scene.start({ ...volume }, { link, claimsMax: 2 * CLAIMS_MAX });
    for (let left = 5; left > 0; left--) await Promise.allSettled([scene.run(1, copy, original)]);
    expect([copy.claims.aloneForMs, copy.contested]).toEqual([0, 1]);
    expect(scene.names).toHaveLength(CLAIMS_MAX + 1 + 5 + 1);
  });

  test('is reported if it refuses every removal', async () => {
    const scene = new Scene();
    const link: Link = async ({ kind }, effect) => {
      if (kind === 'remove') throw new StoreError('refused', 'no permission');
      return effect();
    };
    const node = scene.start({}, { link });
    await scene.run(2, node);
    await expect(node.claims.expectRemovable()).rejects.toMatchObject({ stallCause: 'undeletable' });
  });
});

describe('another copy', () => {
  async function copied() {
    const [scene, volume] = [new Scene(), {} as Volume];
    const [original, other] = [scene.start(volume), scene.start({}, { node: 'n2' })];
    await scene.run(3, original, other);
    expect(original.claims.aloneForMs).toBe(2_000);
    return { scene, volume, original, other, copy: scene.start({ ...volume }) };
  }

  test.each([true, false])('stops all nodes of both, also after it has gone (it claims first: %s)', async (isFirst) => {
    const { scene, original, other, copy } = await copied();
    await scene.run(3, ...(isFirst ? [copy, original] : [original, copy]), other);
    await scene.run(3, original, other);
    for (const { claims, contested } of [original, other, copy]) expect([claims.aloneForMs, contested]).toEqual([0, 1]);
    expect(await scene.contested()).toEqual(['n1']);
  });

  test('cannot notice an original that has stopped, which logs an error when it starts again', async () => {
    const { scene, volume, copy } = await copied();
    await scene.run(3, copy);
    expect([copy.claims.aloneForMs, scene.lines]).toEqual([2_000, []]);
    await scene.run(1, scene.start(volume));
    expect(scene.lines).toMatchObject([{ level: 'error', message: expect.stringContaining('another copy') }]);
  });

  test('gets the whole delay to claim again after a release, also from a node that never saw its claim', async () => {
    const { scene, original, copy } = await copied();
    await scene.run(1, copy);
    scene.objects.objects.clear();
    await scene.run(1, original);
    expect([original.claims.aloneForMs, original.contested]).toEqual([0, 0]);
    await scene.run(1, copy, original);
    expect([original.claims.aloneForMs, original.contested]).toEqual([0, 1]);
  });

  test('may have been unable to claim during an outage or a pause, so the delay begins again', async () => {
    const { scene, original } = await copied();
    await scene.time.advance(GAP_MS + 1);
    expect(original.claims.aloneForMs).toBe(0);
    await scene.run(2, original);
    expect(original.claims.aloneForMs).toBe(1_000);
  });

  test('is assumed after a volume was set back, or has lost its note', async () => {
    for (const isLost of [false, true]) {
      const { scene, original, copy } = await copied();
      await scene.run(1, original);
      const successor = isLost ? scene.start({}) : copy;
      await scene.run(1, successor);
      expect([successor.contested, await scene.contested()]).toEqual([1, ['n1']]);
    }
  });

  test('is not assumed for an old claim in a bucket that was copied long ago', async () => {
    const { scene, volume, original, other } = await copied();
    const folder = new Map(scene.objects.objects);
    await scene.run(200, original, other);
    scene.objects.objects.clear();
    for (const [name, bytes] of folder) scene.objects.objects.set(name, bytes);
    await scene.run(2, scene.start(volume), other);
    expect([scene.names.length, scene.lines]).toEqual([2, []]);
  });

  test('is noticed when it continues the run of a process, as a cloned machine does', async () => {
    const { scene, original } = await copied();
    const name = scene.names.find((each) => each.endsWith('n1'))!;
    scene.objects.objects.set(name.replace('-0000000003-', '-0000000004-'), Buffer.from('[]'));
    await scene.run(5, original);
    expect([original.contested, await scene.contested()]).toEqual([1, ['n1']]);
  });

  test("is assumed for a claim of an unknown node, but only the catalog's leader reports it", async () => {
    const scene = new Scene();
    const [leader, follower] = [scene.start({}, { leads: true }), scene.start({}, { node: 'n2' })];
    await scene.run(3, scene.start({}, { node: 'n9' }), leader, follower);
    expect([leader, follower].map(({ claims, contested }) => [claims.aloneForMs, contested])).toEqual([
      [0, 1],
      [0, 0],
    ]);
  });

  test('is assumed while a former member renews its claim, which can be removed afterward', async () => {
    const { scene, original, other } = await copied();
    [scene.members, scene.gone] = [['n1'], ['n2']];
    await scene.run(3, other, original);
    expect(original.claims.aloneForMs).toBe(0);
    expect(original.claims.blockage).toMatchObject({ cause: 'removed-node', nodes: ['n2'] });
    await scene.run(3, original);
    expect([original.claims.aloneForMs, original.claims.blockage]).toEqual([2_000, undefined]);
    await original.claims.removeDeparted();
    expect(scene.names).toEqual([expect.stringMatching(/-n1$/)]);
  });

  test('keeps its claim when this node withdraws', async () => {
    const { scene, original, copy } = await copied();
    await scene.run(2, original, copy);
    await original.claims.withdraw();
    await scene.run(1, copy);
    expect([scene.names.length, original.contested, copy.contested]).toEqual([2, 0, 0]);
  });
});

test('the data directory keeps the note of its claims through a damaged page', async () => {
  const [disk, random] = [new MemoryDisk(), seededRandom(1)];
  const randomBytes = (length: number) => Uint8Array.from({ length }, () => random() * 256);
  const directory = await DataDirectory.open(disk, '/data', { nodeId: 'n1', randomBytes, onFatal: () => undefined });
  expect(await directory.readNote('archive-claims')).toBeUndefined();
  await directory.writeNote('archive-claims', 'note');
  const bytes = await readWhole(disk, '/data/archive-claims');
  await replaceFile(disk, '/data', 'archive-claims', [bytes.fill(1, 0, 4096)]);
  expect(await directory.readNote('archive-claims')).toBe('note');
  await directory.close();
  await expect(directory.writeNote('archive-claims', 'late')).rejects.toMatchObject({ code: 'CLOSED' });
});
