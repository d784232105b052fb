/** The pools of a connection's requests, and of a peer's calls: a full one refuses only its own kind. */
// @module-tag slow
import { describe, expect, test } from 'vitest';
import { encodeCall } from '../../src/cluster/index.ts';
import { BATCH_BYTES_MAX, LogError, type RequestBody } from '../../src/protocol/index.ts';
import { ServedCalls } from '../../src/server/peers/served-calls.ts';
import { RequestPools } from '../../src/server/websocket/request-pools.ts';

type Admitted = (() => void) | LogError;

/** Admits until the refusal. */
function fill(admit: () => Admitted): { readonly releases: readonly (() => void)[]; readonly refusal: LogError } {
  for (const releases: (() => void)[] = []; ;) {
    const admitted = admit();
    if (typeof admitted !== 'function') return { releases, refusal: admitted };
    releases.push(admitted);
  }
}

describe('on a connection', () => {
  const operation = (name: string, fields = {}): RequestBody => ({ kind: 'operation', name, fields });
  const take = (waitMs: number, held: object[] = [], settle: object[] = []): RequestBody =>
    ({ kind: 'take', waitMs, held, settle }) as unknown as RequestBody;
  const read = (waitMs: number): RequestBody => ({ kind: 'read', waitMs, bytesMax: 1 }) as RequestBody;
  const waitMs = 1_000;
  const POOLS: readonly { name: string; max: number; limit?: string; members: RequestBody[] }[] = [
    { name: 'requests', max: 1_024, members: [operation('getJob'), operation('jobResult'), operation('acquireLock')] },
    { name: 'reads', max: 16, limit: '67108864 bytes', members: [read(0)] },
    {
      name: 'renewals',
      max: 1_024,
      members: [
        take(0, [{}]),
        operation('savePositions'),
        operation('releaseLock'),
        operation('acquireLock', { token: 7 }),
        { kind: 'authenticate', token: 'next' },
      ],
    },
    {
      name: 'long polls that renew',
      max: 16_384,
      members: [
        take(waitMs, [{}]),
        take(waitMs, [], [{}]),
        operation('syncConsumer', { waitMs }),
        operation('acquireLock', { token: 7, waitMs }),
      ],
    },
    { name: 'idle workers', max: 16_384, members: [take(waitMs)] },
    { name: 'results', max: 16_384, members: [operation('jobResult', { waitMs })] },
    {
      name: 'locks',
      max: 16_384,
      members: [operation('acquireLock', { token: 0, waitMs }), operation('decide', { waitMs }), read(waitMs)],
    },
  ];

  test.each(POOLS)('a full pool of $name leaves the others alone', ({ name, max, limit = `${max}`, members }) => {
    const pools = new RequestPools(BATCH_BYTES_MAX);
    const { releases, refusal } = fill(() => pools.admit(members[0]!));
    expect(releases).toHaveLength(max);
    expect(refusal).toMatchObject({ code: 'OVERLOADED', outcome: 'none', message: expect.stringContaining(limit) });
    expect(refusal.message).toContain(name);
    for (const body of POOLS.flatMap((pool) => pool.members))
      expect(LogError.is(pools.admit(body)), JSON.stringify(body)).toBe(members.includes(body));
    releases[0]!();
    expect(pools.admit(members[0]!)).toBeTypeOf('function');
  });

  test('long polls for records leave the reads of steps their bytes', () => {
    const pools = new RequestPools(BATCH_BYTES_MAX);
    expect(fill(() => pools.admit(read(waitMs))).releases).toHaveLength(16);
    expect(fill(() => pools.admit(read(0))).releases).toHaveLength(16);
  });
});

describe('on a link between nodes', () => {
  const sync = { kind: 'sync', waitMs: 1_000 };
  const take = { held: [], settle: [], waitMs: 1_000 };

  test.each([
    {
      method: 'take',
      max: 32_768,
      wait: { awaited: 1, waitMs: 1_000 },
      reserved: [{ take }, { take: { ...take, held: [{}] } }, { awaited: 1, waitMs: 0 }],
    },
    {
      method: 'coordinator',
      max: 32_768,
      wait: { request: { ...sync, isLock: true, seen: 0 } },
      reserved: [{ request: { ...sync, isLock: true, seen: 7 } }, { request: { kind: 'save' } }],
    },
    { method: 'read', max: 32_768, wait: { waitMs: 1_000 }, reserved: [{ waitMs: 0 }] },
    { method: 'outbox', max: 1_024, wait: { decide: {}, waitMs: 1_000 }, reserved: [{ decide: {} }] },
  ])('long polls of the method $method leave each other purpose a reserve', ({ method, max, wait, reserved }) => {
    const calls = new ServedCalls();
    const filled = [wait, ...reserved].map((head) => {
      const body = Buffer.concat(encodeCall(head));
      return fill(() => calls.admit(method, body));
    });
    for (const { releases, refusal } of filled) {
      expect(releases).toHaveLength(max);
      expect(refusal).toMatchObject({
        code: 'OVERLOADED',
        outcome: 'none',
        message: expect.stringContaining(`${max}`),
      });
    }
    expect(calls.usedRatio).toBe(1);
    for (const { releases } of filled) for (const release of releases) release();
    expect(calls.usedRatio).toBe(0);
  });
});
