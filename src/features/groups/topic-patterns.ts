/**
 * Finds the topics that match the pattern of a Kafka consumer. A client chooses the pattern, so its cost is bounded:
 * the matcher takes linear time, the size of a pattern is limited before it is compiled, and each topic is tested once.
 */
import type { RE2JS } from 're2js';
import type { SerialQueue } from '../../base/serial-queue.ts';
import { LogError } from '../../protocol/index.ts';
import { type ClassicCaller, ClassicRefusal } from './classic-requests.ts';
import type { KnownTopics } from './known-topics.ts';

/** The limit for the characters of a pattern, with its counted repetitions written out. */
const PATTERN_CHARS_MAX = 4_096;
/** A step is one instruction of a pattern for one character of a name. Most patterns need far fewer steps. */
const STEPS_MAX = 2 ** 28;
const STEPS_AT_ONCE = 2 ** 18;
/** A counted repetition. It may repeat a whole group if it follows a parenthesis or the end of a quotation. */
const REPETITION = /(\)|\\E)?\{(?:(\d+),?|\d+,(\d+))\}/g;
/** No topic has a name beyond ASCII, and the compiler takes long to fold the case of such a range. */
const BEYOND_ASCII = /[^ -~]|\\x\{/;

export interface TopicMatch {
  /** The pattern, and the permissions with which it was matched. */
  readonly key: string;
  /** The version of the catalog, and the highest id of a topic in that version. */
  readonly version: number;
  readonly newestId: number;
  readonly topicIds: readonly number[];
}

export interface PatternParts {
  readonly topics: KnownTopics;
  /** A node runs one match at a time, because each takes megabytes, and shares `nextTick` with all rebalances. */
  readonly matcher: SerialQueue;
  nextTick(): Promise<void>;
}

/**
 * Returns the readable topics whose whole name matches.
 * @param earlier Earlier results. One with the same pattern and permissions leaves only the newer topics to test.
 * @throws ClassicRefusal, LogError
 */
export async function matchTopics(
  { topics, matcher, nextTick }: PatternParts,
  pattern: string,
  { rights, mayRead, signal }: ClassicCaller,
  earlier: (key: string) => TopicMatch | undefined,
): Promise<TopicMatch> {
  const key = JSON.stringify([pattern, rights.admin, rights.read]);
  const known = earlier(key);
  if (known?.version === topics.version) return known;
  const { match: updated, untested: added } = withCatalog(known, topics, key, mayRead);
  if (known !== undefined && added.length === 0) return updated;
  const pause = async (): Promise<void> => {
    await nextTick();
    if (signal.aborted) throw new LogError('DRAINING');
  };
  return await matcher.run(async () => {
    await pause();
    // Another member of the group may have matched the pattern meanwhile.
    const before = earlier(key);
    const { match, untested } = withCatalog(before, topics, key, mayRead);
    if (before !== undefined && untested.length === 0) return match;
    return { ...match, topicIds: [...match.topicIds, ...(await matchAll(pattern, untested, pause))] };
  });
}

/** Brings a match to the present catalog, except for the readable topics that are new. */
function withCatalog(
  before: TopicMatch | undefined,
  topics: KnownTopics,
  key: string,
  mayRead: ClassicCaller['mayRead'],
): { readonly match: TopicMatch; readonly untested: ReturnType<KnownTopics['all']> } {
  const added = topics.all().filter(({ id }) => id > (before?.newestId ?? 0));
  const newestId = added.reduce((newest, { id }) => Math.max(newest, id), before?.newestId ?? 0);
  const topicIds = before?.topicIds.filter((id) => !topics.isDeleted(id)) ?? [];
  const untested = added.filter(({ name }) => !name.startsWith('.') && mayRead(name));
  return { match: { key, version: topics.version, newestId, topicIds }, untested };
}

async function matchAll(
  pattern: string,
  topics: ReturnType<KnownTopics['all']>,
  pause: () => Promise<void>,
): Promise<readonly number[]> {
  const compiled = await compile(pattern);
  const stepsFor = (name: string): number => compiled.programSize() * name.length;
  if (topics.reduce((sum, { name }) => sum + stepsFor(name), 0) > STEPS_MAX)
    throw invalid(`The pattern is too large for ${topics.length} topics. Shorten it, or subscribe by name.`);
  const topicIds: number[] = [];
  let steps = 0;
  for (const { id, name } of topics) {
    if (compiled.testExact(name)) topicIds.push(id);
    steps += stepsFor(name);
    if (steps < STEPS_AT_ONCE) continue;
    steps = 0;
    await pause();
  }
  return topicIds;
}

async function compile(pattern: string): Promise<RE2JS> {
  if (expandedSize(pattern) > PATTERN_CHARS_MAX)
    throw invalid(`A pattern has at most ${PATTERN_CHARS_MAX} characters, with its counted repetitions written out.`);
  if (BEYOND_ASCII.test(pattern)) throw invalid('A pattern has only printable ASCII characters, like a topic name.');
  const { RE2JS, RE2JSException } = await import('re2js');
  try {
    return RE2JS.compile(pattern, RE2JS.DISABLE_UNICODE_GROUPS);
  } catch (error) {
    throw error instanceof RE2JSException ? invalid(error.message) : error;
  }
}

/** An upper bound, which assumes that each repeated group contains the whole pattern. */
function expandedSize(pattern: string): number {
  let [size, factor] = [pattern.length, 1];
  for (const [, groupEnd, least, most] of pattern.matchAll(REPETITION)) {
    const count = Math.max(1, Number(most ?? least));
    if (groupEnd === undefined) size += count;
    else factor *= count;
  }
  return size * factor;
}

function invalid(message: string): ClassicRefusal {
  return new ClassicRefusal('invalid-pattern', message);
}
