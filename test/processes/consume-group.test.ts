/** `logdrive consume --group` with real nodes: consumers divide a topic, stop, and are killed. */
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { connect } from '../../src/client/index.ts';
import { type Finished, logdrive, logdriveOk } from '../support/command.ts';
import { eventually } from '../support/eventually.ts';
import { Running } from './support/command-line.ts';
import { TestCluster } from './support/test-cluster.ts';

const PARTITIONS = 4;
let cluster: TestCluster;

beforeAll(async () => {
  cluster = await TestCluster.create({ isNear: true });
  await produce('known', [1], '--create');
});

afterAll(async () => {
  await cluster[Symbol.asyncDispose]();
});

const numbers = (from: number, to: number): number[] => Array.from({ length: to - from }, (_, at) => from + at);

async function produce(topic: string, values: readonly number[], ...words: readonly string[]): Promise<void> {
  const stdin = values.map((value) => `${value}\n`).join('');
  await logdriveOk(['produce', topic, '-s', cluster.servers, ...words], { stdin });
}

function wordsWith(session: string, topic: string, ...words: readonly string[]): string[] {
  return ['consume', topic, '--group', `${topic}-group`, '--session', session, '-s', cluster.servers, ...words];
}

/** A consumer that lost its session in a stall would repeat records, so this session outlasts a test. */
const wordsOf = (topic: string, ...words: readonly string[]): string[] => wordsWith('1h', topic, ...words);
const valuesOf = ({ stdout }: Pick<Finished, 'stdout'>): number[] =>
  stdout.toString().split('\n').slice(0, -1).map(Number);

interface GroupAnswer {
  readonly consumers: readonly unknown[];
  readonly partitions: readonly { readonly owner?: string; readonly next?: number }[];
}

const groupOf = async (topic: string): Promise<GroupAnswer> =>
  (await cluster.nodes[0]!.get(`/v1/groups/${topic}-group`)) as GroupAnswer;

test('consumers divide a topic, and the others continue for one that was killed', async () => {
  const topic = 'shared';
  await logdriveOk(['topic', 'create', topic, '--partitions', String(PARTITIONS), '-s', cluster.servers]);
  const [first, second] = [new Running(wordsOf(topic)), new Running(wordsOf(topic))];
  const isDivided = async (consumers: number): Promise<boolean> => {
    const owners = (await groupOf(topic)).partitions.flatMap(({ owner }) => owner ?? []);
    return (
      owners.length === PARTITIONS &&
      owners.every((owner) => owners.filter((each) => each === owner).length === PARTITIONS / consumers)
    );
  };
  await eventually(() => isDivided(2), { what: 'both consumers to have partitions' });
  for (const partition of numbers(0, PARTITIONS)) {
    await produce(topic, numbers(100 * partition, 100 * partition + 100), '-p', String(partition));
  }
  const total = 100 * PARTITIONS;
  const written = (): number[] => [...valuesOf(first), ...valuesOf(second)];
  await eventually(async () => written().length === total, { what: 'all records to be written' });
  expect(written().sort((a, b) => a - b)).toEqual(numbers(0, total));
  for (const consumer of [first, second]) expect(valuesOf(consumer)).toHaveLength(total / 2);

  first.process.kill('SIGTERM');
  await first.finished();
  await eventually(() => isDivided(1), { what: 'the first consumer to leave' });

  // A stall may end this short session early, so records may repeat from here on.
  const killed = new Running(wordsWith('5s', topic));
  await eventually(() => isDivided(2), { what: 'the new consumer to have partitions' });
  const consumeRound = async (from: number): Promise<void> => {
    for (const partition of numbers(0, PARTITIONS)) await produce(topic, [from + partition], '-p', String(partition));
    const count = (): number => new Set([...written(), ...valuesOf(killed)]).size;
    await eventually(() => count() === from + PARTITIONS, { what: `the records from ${from} on` });
  };
  await consumeRound(total);
  killed.process.kill('SIGKILL');
  await killed.finished();
  await consumeRound(total + PARTITIONS);
  await eventually(() => isDivided(1), { what: 'the takeover' });
  second.process.kill('SIGTERM');
  expect((await second.finished()).code).toBe(130);
});

test('a consumer that is stopped saves its positions and leaves: the next one continues after it', async () => {
  const topic = 'continued';
  await produce(topic, numbers(0, 1_000), '--create');
  const counted = await logdriveOk(wordsOf(topic, '-n', '300'));
  expect(valuesOf(counted)).toEqual(numbers(0, 300));
  expect(await groupOf(topic)).toMatchObject({ consumers: [], partitions: [{ next: 300 }] });

  const interrupted = new Running(wordsOf(topic));
  await eventually(async () => valuesOf(interrupted).length === 700, { what: 'the other records' });
  interrupted.process.kill('SIGINT');
  const finished = await interrupted.finished();
  expect([finished.code, finished.stderr]).toEqual([130, '']);
  expect(valuesOf(finished)).toEqual(numbers(300, 1_000));
  expect(await groupOf(topic)).toMatchObject({ consumers: [], partitions: [{ next: 1_000 }] });
});

describe('when the reader of the output is slow', () => {
  /** Far more than a pipe holds. */
  const values = numbers(1_000_000, 1_300_000);
  const nextOf = async (topic: string): Promise<number> => (await groupOf(topic)).partitions[0]?.next ?? 0;

  test('a consumer that is killed has saved only what the output has accepted', async () => {
    const topic = 'slow';
    await produce(topic, values, '--create');
    const slow = new Running(wordsOf(topic));
    const { stdout } = slow.process;
    const pause = (): unknown => stdout.pause();
    stdout.on('data', pause);
    // One chunk is read per response, so the output cannot reach its end while a response is late.
    const isSaved = async (): Promise<boolean> => {
      if ((await nextOf(topic)) > 0) return true;
      stdout.resume();
      return false;
    };
    await eventually(isSaved, { what: 'a saved position', pollMs: 50 });
    slow.process.kill('SIGKILL');
    stdout.off('data', pause).resume();
    const written = valuesOf(await slow.finished());
    const next = await nextOf(topic);
    expect(written.length).toBeLessThan(values.length);
    expect(next).toBeLessThanOrEqual(written.length);
    expect(written).toEqual(values.slice(0, written.length));
  });

  test('the records that it did not accept come again', async () => {
    const topic = 'piped';
    await produce(topic, values, '--create');
    const piped = new Running(wordsOf(topic));
    piped.process.stdout.pause();
    await eventually(async () => (await groupOf(topic)).partitions[0]?.owner !== undefined, { what: 'the consumer' });
    piped.process.stdout.destroy();
    expect((await piped.finished()).code).toBe(0);
    expect((await groupOf(topic)).consumers).toEqual([]);
    const next = await nextOf(topic);
    expect(next).toBeLessThan(values.length);
    const rest = await logdriveOk(wordsOf(topic, '-n', String(values.length - next)));
    expect(valuesOf(rest)).toEqual(values.slice(next));
  });
});

test.each([
  [['--group', 'g', '--partition', '0'], /--group cannot be combined with --partition/],
  [['--group', 'g', '-e'], /--group cannot be combined with --exit-at-tail/],
  [['--session', '5s'], /--session requires --group/],
  [['--group', 'g', '--session', '5ms'], /--session must be from 1s to 1h/],
  [['--group', 'a\tb'], /A group name must be text without control characters/],
])('%j is refused', async (words, message) => {
  const { code, stderr } = await logdrive(['consume', 'known', '-s', cluster.servers, ...words]);
  expect([code, stderr]).toEqual([2, expect.stringMatching(message)]);
});

test('a lock is no group', async () => {
  await using client = await connect(cluster.servers);
  await using _ = await client.lock('locked');
  const { code, stderr } = await logdrive(['consume', 'known', '-s', cluster.servers, '--group', 'locked']);
  expect([code, stderr]).toEqual([8, expect.stringContaining('WRONG_KIND')]);
});
