import { describe, expect, test } from 'vitest';
import { EntryRepair, type EntryRepairParts } from '../../src/partition/repair/entry-repair.ts';
import type { LostEntry } from '../../src/partition/repair/lost-entries.ts';
import { type Damage, type EntryId, type LogEntry, type RewritePlan, StorageError } from '../../storage/index.ts';
import { compressedBatch } from '../support/compressed-batches.ts';
import { entries } from './support/entries.ts';

const FOUR = entries({}, {}, {}, {});

function region(firstIndex: number, lastIndex: number): Damage {
  return { file: '/log', position: 512, firstIndex, lastIndex, where: 'sealed' };
}

interface Bench {
  readonly entryRepair: EntryRepair;
  damage: Damage[];
  readonly asked: number[];
  readonly troubles: string[];
  repairs: number;
  /** Whether peers know that the supplied entry is committed. */
  isCommitted: boolean;
  /** The unreachable peers, as listed in a response without an entry. */
  unreachable: string[];
  /** The last committed entry, according to such a response. */
  committed: EntryId | undefined;
  /** The reported losses, in order. */
  readonly losses: (number | undefined)[];
  mayCut: boolean;
  readonly cuts: number[];
  /** Answers the oldest pending request. */
  supply(entry: LogEntry | 'trimmed' | undefined): Promise<void>;
  /** The term that the log reports for an entry. */
  termAt: (index: number) => number;
  failRepair: Error | undefined;
  /** Whether the segment can be rewritten. */
  isRewritable: boolean;
  /** The other entry that the rewrite requests, and the result of supplying it. */
  alsoDamaged: { readonly index: number; readonly outcome: Error } | undefined;
}

function bench(...damage: Damage[]): Bench {
  const waiting: ((entry: LogEntry | 'trimmed' | undefined) => void)[] = [];
  const made: Bench = {
    damage,
    asked: [],
    troubles: [],
    repairs: 0,
    isCommitted: true,
    unreachable: ['n3'],
    committed: undefined,
    losses: [],
    mayCut: false,
    cuts: [],
    failRepair: undefined,
    isRewritable: false,
    alsoDamaged: undefined,
    termAt: () => 1,
    supply: async (entry) => {
      await turn();
      waiting.shift()!(entry);
      await turn();
    },
    entryRepair: new EntryRepair({
      groupId: 1,
      log: {
        get damage() {
          return made.damage;
        },
        commitHint: 1,
        termAt: (index: number) => made.termAt(index),
        truncateSuffix: (from: number) => {
          made.cuts.push(from);
          made.damage = made.damage.filter(({ lastIndex }) => lastIndex < from);
        },
        // The fallback for an entry that cannot be repaired in place.
        rewrite: async (_first: number, _last: number, plan: RewritePlan) => {
          const { alsoDamaged } = made;
          if (alsoDamaged !== undefined) {
            const entry = await plan.supply!(alsoDamaged.index);
            throw entry === undefined ? new StorageError('CORRUPT', 'damaged') : alsoDamaged.outcome;
          }
          if (!made.isRewritable) return undefined;
          made.damage = [];
          return { bytesBefore: 1, bytesAfter: 1 };
        },
        repair: async (entry: LogEntry) => {
          if (made.failRepair !== undefined) throw made.failRepair;
          const { index } = entry.header;
          // The remaining region begins after the repaired entry.
          made.damage = made.damage.flatMap((one) => {
            if (index < one.firstIndex || index > one.lastIndex) return [one];
            return index === one.lastIndex ? [] : [{ ...one, firstIndex: index + 1 }];
          });
        },
      },
      dependencies: {
        fetchEntry: (_groupId: number, { index }: { index: number }) => {
          made.asked.push(index);
          return new Promise((resolve) =>
            waiting.push((entry) =>
              resolve(
                typeof entry === 'object'
                  ? { entry, isCommitted: made.isCommitted }
                  : {
                      entry: undefined,
                      unreachable: made.unreachable,
                      isTrimmed: entry === 'trimmed',
                      committed: made.committed,
                    },
              ),
            ),
          );
        },
        metrics: {
          add: () => {
            made.repairs += 1;
          },
        },
      },
      state: { logStart: 0, needsEntryIn: () => false },
      mayCut: () => made.mayCut,
      onRestored: () => undefined,
      cleanPoint: { removeFor: (repair: () => Promise<void>) => repair() },
      events: {
        onError: (what: string) => made.troubles.push(what),
        onLostEntry: (lost: LostEntry | undefined) => made.losses.push(lost?.index),
      },
    } as unknown as EntryRepairParts),
  };
  return made;
}

function turn(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}

describe('repair', () => {
  test('repairs the entries of a region in order, up to the requested one', async () => {
    const made = bench(region(2, 4));
    const repaired = made.entryRepair.repair(3);
    await made.supply(FOUR[1]);
    await made.supply(FOUR[2]);
    expect(await repaired).toBe(true);
    expect([made.asked, made.repairs, made.damage]).toEqual([[2, 3], 2, [region(4, 4)]]);
  });

  test('sends one request, however many readers wait for the entry', async () => {
    const made = bench(region(2, 2));
    const all = Array.from({ length: 100 }, () => made.entryRepair.repair(2));
    await made.supply(FOUR[1]);
    expect(await Promise.all(all)).toEqual(all.map(() => true));
    expect(made.asked).toEqual([2]);
  });

  test('of an entry that no peer has is reported once, and can be tried again', async () => {
    const made = bench(region(2, 2));
    for (let i = 0; i < 3; i += 1) {
      const repaired = made.entryRepair.repair(2);
      await made.supply(undefined);
      expect(await repaired).toBe(false);
    }
    expect(made.troubles).toHaveLength(1);
    const repaired = made.entryRepair.repair(2);
    await made.supply(FOUR[1]);
    expect(await repaired).toBe(true);
    // Later damage is reported again.
    made.damage = [region(2, 2)];
    const again = made.entryRepair.repair(2);
    await made.supply(undefined);
    expect([await again, made.troubles.length]).toEqual([false, 2]);
  });

  test('with a mismatching entry is refused', async () => {
    const made = bench(region(2, 2));
    made.failRepair = new StorageError('OUT_OF_RANGE', 'another chain');
    const repaired = made.entryRepair.repair(2);
    await made.supply(FOUR[1]);
    expect([await repaired, made.repairs]).toEqual([false, 0]);
    expect(made.troubles[0]).toContain('did not fit');
  });

  test('that fails for another reason rejects for its callers, and the next one continues', async () => {
    const made = bench(region(1, 1), region(3, 3));
    made.failRepair = new Error('a defect');
    const broken = made.entryRepair.repair(1);
    const next = made.entryRepair.repair(3);
    broken.catch(() => undefined);
    await made.supply(FOUR[0]);
    await expect(broken).rejects.toThrow('a defect');
    made.failRepair = undefined;
    await made.supply(FOUR[2]);
    expect(await next).toBe(true);
  });

  describe('of an entry that has a different term on a peer', () => {
    const other = entries({ term: 2 }, { term: 2 }, { term: 2 });

    test("truncates it if the peer's entry is committed and the log is not in use yet", async () => {
      const made = bench(region(2, 3));
      made.mayCut = true;
      const repaired = made.entryRepair.repair(3);
      await made.supply(other[1]);
      expect([await repaired, made.cuts, made.damage, made.repairs]).toEqual([true, [2], [], 0]);
    });

    test.each([
      ['that one is not committed', (made: Bench) => Object.assign(made, { isCommitted: false }), 2],
      ['a Raft core works on the log', (made: Bench) => Object.assign(made, { mayCut: false }), 2],
      ['it is known committed here', (made: Bench) => Object.assign(made, {}), 1],
    ])('truncates nothing when %s', async (_, change, index) => {
      const made = bench(region(index, index));
      made.mayCut = true;
      change(made);
      made.failRepair = new StorageError('OUT_OF_RANGE', 'another term');
      const repaired = made.entryRepair.repair(index);
      await made.supply(other[index - 1]);
      expect([await repaired, made.cuts]).toEqual([false, []]);
    });
  });

  describe('of an entry that no peer has', () => {
    const committed = { index: 2, term: 2 };

    /** Entry 4 of a log of term 1. */
    function behind(): Bench {
      const made = bench(region(4, 4));
      return Object.assign(made, { mayCut: true, unreachable: [], committed });
    }

    async function cutsOf(made: Bench): Promise<number[]> {
      const repaired = made.entryRepair.repair(4);
      await made.supply(undefined);
      expect(await repaired).toBe(made.cuts.length > 0);
      return made.cuts;
    }

    test('truncates it if an earlier entry conflicts with a committed one', async () => {
      expect(await cutsOf(behind())).toEqual([4]);
    });

    test.each([
      ['the same one was', { termAt: () => 2 }],
      ['nobody says what was', { committed: undefined }],
      ['what was is not before it', { committed: { index: 4, term: 2 } }],
      ['what was is known committed here', { committed: { index: 1, term: 2 } }],
      [
        'its term is a guess here',
        { damage: [{ ...region(2, 3), where: 'tail' }, region(4, 4)], termAt: (at: number) => (at < 2 ? 1 : 3) },
      ],
      ['a Raft core works on the log', { mayCut: false }],
    ])('truncates nothing when %s', async (_, change) => {
      expect(await cutsOf(Object.assign(behind(), change))).toEqual([]);
    });
  });

  describe('of a tail with uncertain terms', () => {
    /** Entry 2 lies between terms 1 and 3, so its term is uncertain. */
    function guessing(): Bench {
      const made = bench({ ...region(2, 3), where: 'tail' });
      made.termAt = (index) => (index < 2 ? 1 : 3);
      made.mayCut = true;
      return made;
    }
    const committed = entries({ term: 1 }, { term: 2 }, { term: 2 });

    test('does not truncate because of an uncertain term, since the entry may have been acknowledged', async () => {
      const made = guessing();
      const repaired = made.entryRepair.repair(2);
      await made.supply(committed[1]);
      expect([await repaired, made.cuts, made.repairs]).toEqual([true, [], 1]);
    });

    test('truncates where the committed entry does not fit, or where a known term conflicts', async () => {
      const unfit = guessing();
      unfit.failRepair = new StorageError('OUT_OF_RANGE', 'too long');
      const repaired = unfit.entryRepair.repair(2);
      await unfit.supply(committed[1]);
      expect([await repaired, unfit.cuts]).toEqual([true, [2]]);
      const last = guessing();
      const all = last.entryRepair.repair(3);
      await last.supply(committed[1]);
      await last.supply(committed[2]);
      expect([await all, last.cuts, last.repairs]).toEqual([true, [3], 1]);
    });

    test('does not mistake an unreadable region for a conflicting entry', async () => {
      const made = guessing();
      made.failRepair = new StorageError('IO', 'a bad sector');
      const repaired = made.entryRepair.repair(2);
      await made.supply(committed[1]);
      expect([await repaired, made.cuts]).toEqual([false, []]);
      made.isRewritable = true;
      const again = made.entryRepair.repair(2);
      await made.supply(committed[1]);
      expect([await again, made.cuts, made.damage]).toEqual([true, [], []]);
    });

    test('truncates where a compressed entry does not fit', async () => {
      const made = guessing();
      made.failRepair = new StorageError('OUT_OF_RANGE', 'too short');
      const repaired = made.entryRepair.repair(2);
      const header = { ...committed[1]!.header, compacted: { payloadBytes: 1, payloadChecksum: 1 } };
      await made.supply({ ...committed[1]!, header, payload: compressedBatch('gzip') });
      expect([await repaired, made.cuts]).toEqual([true, [2]]);
    });

    test('does not mistake the size of a compacted entry for a conflict', async () => {
      const made = guessing();
      made.failRepair = new StorageError('OUT_OF_RANGE', 'too short');
      const repaired = made.entryRepair.repair(2);
      const { header } = committed[1]!;
      await made.supply({ ...committed[1]!, header: { ...header, compacted: {} as typeof header.compacted } });
      expect([await repaired, made.cuts]).toEqual([false, []]);
    });
  });

  describe('of an entry that requires rewriting its segment', () => {
    const elsewhere = new StorageError('OUT_OF_RANGE', 'the end is another one', { index: 4 });
    const atHint = new StorageError('OUT_OF_RANGE', 'the end is another one', { index: 1 });

    /** Returns the result for entry 2, given the response for entry 4 of the same segment. */
    async function whyNot(
      supplied: LogEntry | undefined,
      change: Partial<Bench> = {},
      ofMajority?: LogEntry,
    ): Promise<string | undefined> {
      const made = bench(region(2, 2), region(4, 4));
      const failRepair = new StorageError('OUT_OF_RANGE', 'too short');
      Object.assign(made, { mayCut: true, failRepair, unreachable: [], alsoDamaged: { index: 4, outcome: elsewhere } });
      Object.assign(made, change);
      const repaired = made.entryRepair.repair(2);
      const { header } = FOUR[1]!;
      await made.supply({ ...FOUR[1]!, header: { ...header, compacted: {} as typeof header.compacted } });
      await made.supply(supplied);
      if (made.alsoDamaged?.outcome === atHint) await made.supply(ofMajority);
      expect([await repaired, made.cuts]).toEqual([false, []]);
      return made.entryRepair.whyBeyondRepair(2);
    }

    test('fails if peers have committed a conflicting entry in the segment', async () => {
      expect(await whyNot(FOUR[3])).toContain('something else');
      expect(await whyNot(undefined, { committed: { index: 3, term: 2 } })).toContain('something else');
    });

    test('fails at an entry that is committed here only if a majority holds the conflicting one', async () => {
      const change = { alsoDamaged: { index: 4, outcome: atHint } };
      expect(await whyNot(FOUR[3], change, FOUR[3])).toContain('something else');
      expect(await whyNot(FOUR[3], change, entries({}, {}, {}, { term: 2 })[3])).toBe(undefined);
    });

    test.each([
      ['what is supplied is not known committed', FOUR[3], { isCommitted: false }],
      [
        'one more of its entries has to come from others',
        FOUR[3],
        { alsoDamaged: { index: 4, outcome: new StorageError('CORRUPT', 'bad') } },
      ],
      ['it is known committed here', FOUR[3], { alsoDamaged: { index: 4, outcome: atHint } }],
      ['nobody has it yet', undefined, { committed: { index: 3, term: 1 } }],
      ['a Raft core works on the log', FOUR[3], { mayCut: false }],
    ])('is retried when %s', async (_, supplied, change) => {
      expect(await whyNot(supplied, change)).toBe(undefined);
    });
  });

  test('of an entry that others have trimmed ends when all have responded', async () => {
    const made = bench(region(2, 3));
    for (const [unreachable, isBeyondRepair] of [
      [['n3'], false],
      [[], true],
    ] as const) {
      made.unreachable = [...unreachable];
      const repaired = made.entryRepair.repair(3);
      await made.supply('trimmed');
      expect([await repaired, made.entryRepair.whyBeyondRepair(3) !== undefined]).toEqual([false, isBeyondRepair]);
    }
    // This loss does not stop the partition, because the peers continue after it.
    expect([made.entryRepair.isStopped, made.entryRepair.whyBeyondRepair(4)]).toEqual([false, undefined]);
  });

  test('of everything continues after a region that cannot be repaired', async () => {
    const made = bench(region(1, 1), region(3, 3));
    const all = made.entryRepair.repairAll();
    await made.supply(undefined);
    await made.supply(FOUR[2]);
    await all;
    expect([made.asked, made.damage]).toEqual([[1, 3], [region(1, 1)]]);
  });
});

describe('an entry that no peer supplied', () => {
  test('stops the partition only when every other replica has responded', async () => {
    const made = bench(region(2, 2));
    const ask = async (entry: LogEntry | undefined, unreachable: string[]): Promise<void> => {
      made.unreachable = unreachable;
      const repaired = made.entryRepair.repair(2);
      await made.supply(entry);
      await repaired;
    };
    await ask(undefined, ['n3']);
    expect([made.entryRepair.isWaiting, made.entryRepair.isStopped]).toEqual([true, false]);
    await ask(undefined, []);
    expect([made.entryRepair.isWaiting, made.entryRepair.isStopped]).toEqual([true, true]);
    await ask(FOUR[1], []);
    expect([made.entryRepair.isWaiting, made.entryRepair.isStopped]).toEqual([false, false]);
    expect(made.losses).toEqual([2, 2, undefined]);
  });

  test('is reported before a pending entry if it is lost on all replicas', async () => {
    const made = bench(region(1, 1), region(3, 3));
    const all = made.entryRepair.repairAll();
    await made.supply(undefined);
    made.unreachable = [];
    await made.supply(undefined);
    await all;
    expect(made.losses).toEqual([1, 3]);
  });

  test('no longer counts as lost once it is truncated or trimmed', async () => {
    const made = bench(region(2, 2));
    made.unreachable = [];
    const repaired = made.entryRepair.repair(2);
    await made.supply(undefined);
    await repaired;
    made.damage = [];
    await made.entryRepair.repairAll();
    expect([made.entryRepair.isStopped, made.losses]).toEqual([false, [2, undefined]]);
  });
});
