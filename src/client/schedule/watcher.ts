/**
 * Tells the runners of one client when their stored states have changed, because another process has changed the
 * times or requested a run. An idle runner sends no requests of its own, so the cost does not grow with their number.
 */
import type { TimerHandle } from '../../base/env.ts';
import { LogError, SCHEDULES_TOPIC, STREAMS_PER_PAGE_MAX } from '../../protocol/index.ts';
import { withoutTrace } from '../callbacks/trace.ts';
import type { Runner, RunnerHost } from './runner.ts';

const POLL_MS = 5_000;
/** Up to this many schedules are described one by one, because a list also has to scan those of other applications. */
const DESCRIBED_MAX = 4;
const FIRST_PAGE_STREAMS = 10;

interface Version {
  readonly stream: string;
  readonly version: number;
}

export class Watcher {
  readonly #host: RunnerHost;
  /** The runners of each schedule, oldest first. Only the newest one begins runs. */
  readonly #runners = new Map<string, readonly Runner[]>();
  /** All writes up to this offset have been listed. */
  #listedVersion = -1;
  /** Defined until the poll that it starts has its response. */
  #timer: TimerHandle | undefined;

  constructor(host: RunnerHost) {
    this.#host = host;
  }

  /** The runner takes over from earlier ones of the same name, until it is removed. */
  add(name: string, runner: Runner): void {
    const earlier = this.#runners.get(name) ?? [];
    void earlier.at(-1)?.pause();
    this.#runners.set(name, [...earlier, runner]);
    runner.resume();
    if (this.#timer === undefined) this.#pollLater();
  }

  remove(name: string, runner: Runner): void {
    const others = this.#runners.get(name)?.filter((other) => other !== runner) ?? [];
    if (others.length === 0) this.#runners.delete(name);
    else this.#runners.set(name, others);
    others.at(-1)?.resume();
    if (this.#runners.size > 0) return;
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  #pollLater(): void {
    const { timers, wallTimers = timers } = this.#host.platform;
    const timer = wallTimers.after(POLL_MS, async () => {
      const isFew = this.#runners.size <= DESCRIBED_MAX;
      const versions = await withoutTrace(() => (isFew ? this.#describe() : this.#listChanged().catch(none)));
      if (this.#timer === timer) this.#pollLater();
      await Promise.all(versions.map(({ stream, version }) => this.#runners.get(stream)?.at(-1)?.notice(version)));
    });
    this.#timer = timer;
  }

  async #describe(): Promise<readonly Version[]> {
    const described = [...this.#runners.keys()].map((stream) =>
      this.#host.requests.run('describeStream', { topic: SCHEDULES_TOPIC, stream }).catch(none),
    );
    return (await Promise.all(described)).flat();
  }

  /** The list begins with the stream that was written last. One that is written meanwhile is in the next list. */
  async #listChanged(): Promise<readonly Version[]> {
    const changed: Version[] = [];
    let after: string | undefined;
    do {
      const max = after === undefined ? FIRST_PAGE_STREAMS : STREAMS_PER_PAGE_MAX;
      const page = await this.#host.requests.run('listStreams', { topic: SCHEDULES_TOPIC, max, after });
      const newer = page.streams.filter(({ version }) => version > this.#listedVersion);
      changed.push(...newer);
      after = newer.length < page.streams.length ? undefined : page.next;
    } while (after !== undefined);
    this.#listedVersion = Math.max(this.#listedVersion, changed[0]?.version ?? -1);
    return changed;
  }
}

/** The next poll makes up for one that failed. A runner reports a lasting error itself when its run is due. */
function none(error: unknown): never[] {
  if (!LogError.is(error)) throw error;
  return [];
}
