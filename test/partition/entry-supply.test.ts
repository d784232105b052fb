import { afterEach, describe, expect, test } from 'vitest';
import { isTermKnown, supplyEntry, type WantedEntry, wantedEntry } from '../../src/partition/repair/entry-supply.ts';
import { type Log, StorageError } from '../../storage/index.ts';
import { entries, entriesAfter, follow } from './support/entries.ts';
import { type OpenLog, openLog } from './support/open-log.ts';

const THREE = entries({ term: 1 }, { term: 1 }, { term: 2 });
const opened: OpenLog[] = [];

afterEach(async () => {
  for (const { close } of opened.splice(0)) await close();
});

async function log(): Promise<Log> {
  const made = await openLog();
  opened.push(made);
  made.log.append(THREE);
  await made.log.flush();
  return made.log;
}

/** Builds the request of a peer that knows the term of its missing entry. */
function asked(index: number, term: number): WantedEntry {
  return { index, witness: { index, term } };
}

describe('an entry for a peer', () => {
  test('that is committed is supplied whatever term the peer has there', async () => {
    const supplied = await supplyEntry(await log(), asked(1, 7), 1);
    expect(supplied).toMatchObject({ isCommitted: true, entry: { header: { index: 1, term: 1 } } });
  });

  test('that is not committed is supplied only if it is the requested one', async () => {
    const made = await log();
    expect(await supplyEntry(made, asked(3, 2), 1)).toMatchObject({
      isCommitted: false,
      entry: { header: { index: 3, term: 2 } },
    });
    expect(await supplyEntry(made, asked(3, 1), 1)).toBeUndefined();
  });

  test('that is not committed is supplied if a later entry proves that the logs match (paper 5.3)', async () => {
    const made = await log();
    expect(await supplyEntry(made, { index: 2, witness: { index: 3, term: 2 } }, 1)).toMatchObject({
      entry: { header: { index: 2, term: 1 } },
    });
    expect(await supplyEntry(made, { index: 2, witness: { index: 3, term: 1 } }, 1)).toBeUndefined();
  });

  test('is not supplied if the term of that later entry is uncertain', async () => {
    const made = await log();
    const damage = [{ file: '/log', position: 512, firstIndex: 2, lastIndex: 3, where: 'tail' }] as const;
    Object.defineProperty(made, 'damage', { value: damage });
    made.termAt = (index) => (index < 2 ? 1 : 2);
    expect(await supplyEntry(made, { index: 1, witness: { index: 2, term: 2 } }, 0)).toBeUndefined();
    expect(await supplyEntry(made, { index: 1, witness: { index: 3, term: 2 } }, 0)).toBeDefined();
  });

  test('is not reported as missing when file descriptors run out', async () => {
    const made = await log();
    const cause = Object.assign(new Error('EMFILE'), { code: 'EMFILE' });
    made.read = () => Promise.reject(new StorageError('IO', 'open failed', { cause }));
    await expect(supplyEntry(made, asked(1, 1), 1)).rejects.toThrow('open failed');
  });

  test('that was trimmed is reported as trimmed', async () => {
    const made = await log();
    Object.defineProperty(made, 'firstIndex', { value: 3 });
    expect(await supplyEntry(made, asked(2, 1), 3)).toBe('trimmed');
  });

  test('that does not exist is not supplied', async () => {
    const made = await log();
    for (const index of [4, 99]) expect(await supplyEntry(made, asked(index, 1), 3)).toBeUndefined();
  });

  test('that is overwritten during the read is not supplied', async () => {
    const made = await log();
    const read = made.read.bind(made);
    made.read = async (from, bytesMax) => {
      made.truncateSuffix(2);
      made.append(entriesAfter(follow(THREE[0]), { term: 5 }));
      return read(from, bytesMax);
    };
    expect(await supplyEntry(made, asked(2, 1), 1)).toBeUndefined();
  });

  test.each(['CORRUPT', 'TRIMMED', 'CLOSED', 'IO'] as const)(
    'that cannot be read (%s) is left to another peer',
    async (code) => {
      const made = await log();
      made.read = () => Promise.reject(new StorageError(code, 'no'));
      expect(await supplyEntry(made, asked(1, 1), 3)).toBeUndefined();
    },
  );
});

describe('the term of an entry', () => {
  const region = (where: 'tail' | 'sealed', firstIndex: number, lastIndex: number) => ({
    damage: [{ file: '/log', position: 512, firstIndex, lastIndex, where }],
    termAt: (index: number) => THREE[index - 1]?.header.term ?? 0,
  });

  test('is uncertain in a damaged tail between two terms, except for the last entry', () => {
    const log = region('tail', 2, 3);
    expect([1, 2, 3].map((index) => isTermKnown({ ...log, termAt: (at) => (at < 2 ? 1 : 2) }, index))).toEqual([
      true,
      false,
      true,
    ]);
    expect(wantedEntry({ ...log, termAt: (at) => (at < 2 ? 1 : 2) }, 2)).toEqual({
      index: 2,
      witness: { index: 3, term: 2 },
    });
  });

  test('is known between two entries of the same term, and in sealed segments', () => {
    expect(isTermKnown({ ...region('tail', 2, 3), termAt: () => 1 }, 2)).toBe(true);
    expect(isTermKnown({ ...region('sealed', 2, 3), termAt: (at) => (at < 2 ? 1 : 2) }, 2)).toBe(true);
    expect(wantedEntry(region('sealed', 2, 3), 2)).toEqual(asked(2, 1));
  });
});
