/**
 * Finds the topics that match the pattern of a Kafka consumer. A client chooses the pattern, so its cost is bounded:
 * the matcher takes linear time, the size of a pattern is limited before it is compiled, and each topic is tested once.
 */
import type { RE2JS } from 're2js';
import type { SerialQueue } from '../../../base/serial-queue.ts';
import { type KafkaGroupCaller, KafkaGroupRefusal } from '../kafka-requests.ts';
import type { KnownTopics } from '../known-topics.ts';

/** The limit for the characters of a pattern, with its counted repetitions written out. */
const PATTERN_CHARS_MAX = 4_096;
/** A step is one instruction of a pattern for one character of a name. Most patterns need far fewer steps. */
const STEPS_MAX = 2 ** 28;
const STEPS_AT_ONCE = 2 ** 18;
/** A counted repetition. It may repeat a whole group if it follows a parenthesis or the end of a quotation. */
const REPETITION = /(\)|\\E)?\{(?:(\d+),?|\d+,(\d+))\}/g;
/** No topic has a name beyond ASCII, and the compiler takes long to fold the case of such a range. */
const BEYOND_ASCII = /[^ -~]|\\x\{/;

export interface PatternParts {
  readonly topics: KnownTopics;
  /** A node runs one match at a time, because each takes megabytes, and shares `nextTick` with all rebalances. */
  readonly matcher: SerialQueue;
  nextTick(): Promise<void>;
}

/** @throws KafkaGroupRefusal if the pattern is invalid or too costly. */
export async function expectPattern(
  pattern: string,
  topics: KnownTopics,
  { mayRead }: KafkaGroupCaller,
): Promise<void> {
  const size = (await compile(pattern)).programSize();
  const names = topics.all().flatMap(({ name }) => (isCandidate(name, mayRead) ? name : []));
  if (names.reduce((sum, name) => sum + size * name.length, 0) > STEPS_MAX)
    throw invalid(`The pattern is too large for ${names.length} topics. Shorten it, or subscribe by name.`);
}

/** The topics that a user may read, and whose whole name matches a pattern. */
export class TopicMatch {
  /** Matches with the same key have the same topics. */
  readonly key: string;
  /** Undefined until the first update has ended. */
  topicIds: readonly number[] | undefined;
  /** The version of the catalog at the last update. */
  version: number | undefined;
  /** The highest id of a topic in that version. */
  #newestId = 0;
  readonly #pattern: string;
  readonly #mayRead: KafkaGroupCaller['mayRead'];

  /** @param pattern A pattern that expectPattern() has accepted. */
  constructor(pattern: string, { rights, mayRead }: KafkaGroupCaller) {
    this.key = JSON.stringify([pattern, rights.admin, rights.read]);
    this.#pattern = pattern;
    this.#mayRead = mayRead;
  }

  /** Tests the topics that are new. It changes nothing if the match is no longer needed. */
  update({ topics, matcher, nextTick }: PatternParts, isNeeded: () => boolean): Promise<void> {
    return matcher.run(async () => {
      const { version } = topics;
      const added = topics.all().filter(({ id }) => id > this.#newestId);
      const topicIds = this.topicIds?.filter((id) => !topics.isDeleted(id)) ?? [];
      let compiled: RE2JS | undefined;
      let steps = STEPS_AT_ONCE;
      for (const { id, name } of added.filter(({ name }) => isCandidate(name, this.#mayRead))) {
        if (steps >= STEPS_AT_ONCE) {
          steps = 0;
          await nextTick();
          if (!isNeeded()) return;
        }
        compiled ??= await compile(this.#pattern);
        if (compiled.testExact(name)) topicIds.push(id);
        steps += compiled.programSize() * name.length;
      }
      this.#newestId = added.reduce((newest, { id }) => Math.max(newest, id), this.#newestId);
      this.topicIds = topicIds;
      this.version = version;
      await nextTick();
    });
  }
}

function isCandidate(name: string, mayRead: KafkaGroupCaller['mayRead']): boolean {
  return !name.startsWith('.') && mayRead(name);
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

function invalid(message: string): KafkaGroupRefusal {
  return new KafkaGroupRefusal('invalid-pattern', message);
}
