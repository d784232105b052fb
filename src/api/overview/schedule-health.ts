/**
 * Finds the schedules that are failing or overdue. The leader of `.schedules` reports them, because their own processes
 * may be dead. It reads a state again only after it has changed, and only when somebody asks. The leader of the stored
 * schedules reports those.
 */
import { onLogError } from '../../base/background.ts';
import { captureError, shortReason, summarizeError } from '../../base/error-info.ts';
import { sleep } from '../../base/sleep.ts';
import type { Caller } from '../../broker/api.ts';
import type { Context } from '../../broker/feature.ts';
import { recordsOf } from '../../broker/reads/stored-records.ts';
import type { StoredSchedules } from '../../features/stored-schedules/index.ts';
import type { Streams } from '../../features/streams/index.ts';
import { SCHEDULES_TOPIC, STREAMS_PER_PAGE_MAX } from '../../protocol/index.ts';
import { decodeState, type ScheduleState, type ScheduleStatus, statusOf } from '../../protocol/schedule/index.ts';

export interface ScheduleProblem {
  readonly schedule: string;
  readonly status: 'failing' | 'overdue';
  /** The message of the last failure with its causes, without a stack. */
  readonly reason?: string | undefined;
}

export interface ScheduleReport {
  readonly problems: readonly ScheduleProblem[];
  /** How many more stored schedules have a problem. */
  readonly unlisted?: Readonly<Record<ScheduleProblem['status'], number>> | undefined;
  /** Why the problems may be incomplete. */
  readonly missing?: string | undefined;
}

interface Known {
  readonly version: number;
  readonly statusAt: (nowMs: number) => ScheduleStatus;
  readonly reason?: string | undefined;
}

/** How long a report waits for the states. It must reach another node within the time limit of the overview. */
const WAIT_MS = 1_000;
const REASON_CHARS_MAX = 500;

export class ScheduleHealth {
  readonly #context: Pick<Context, 'env' | 'host' | 'fetch'>;
  readonly #streams: Pick<Streams, 'listStreams'>;
  readonly #stored: Pick<StoredSchedules, 'problems'>;
  readonly #caller: Caller = { name: 'schedules', address: '', protocol: 'in-process', inflightBytes: 0 };
  readonly #known = new Map<string, Known>();
  /** The tail of `.schedules` when the last complete refresh began. Every write and every deletion moves the tail. */
  #knownTail: number | undefined;
  /** Resolves with the reason if the refresh fails. */
  #refreshing: Promise<string | undefined> | undefined;

  constructor(
    context: Pick<Context, 'env' | 'host' | 'fetch'>,
    streams: Pick<Streams, 'listStreams'>,
    stored: Pick<StoredSchedules, 'problems'>,
  ) {
    this.#context = context;
    this.#streams = streams;
    this.#stored = stored;
  }

  /** @returns undefined unless this node leads `.schedules` or the stored schedules. */
  async report(): Promise<ScheduleReport | undefined> {
    const [ofClients, stored] = await Promise.all([this.#ofClients(), this.#stored.problems()]);
    if (stored === undefined) return ofClients;
    return { ...ofClients, problems: [...(ofClients?.problems ?? []), ...stored.problems], unlisted: stored.unlisted };
  }

  async #ofClients(): Promise<ScheduleReport | undefined> {
    const { env, host } = this.#context;
    const groupId = host.catalog.topic(SCHEDULES_TOPIC)?.partitions[0]?.groupId;
    const partition = groupId === undefined ? undefined : host.get(groupId);
    if (partition?.role !== 'leader') return undefined;
    this.#refreshing ??= this.#refresh(partition.reads.tail)
      .then(
        () => undefined,
        onLogError(({ message }) => message),
      )
      .finally(() => {
        this.#refreshing = undefined;
      });
    const waited = new AbortController();
    const late = sleep(env.timers, WAIT_MS, waited.signal).then(() => 'They are still being read.');
    const missing = await Promise.race([this.#refreshing, late]).finally(() => waited.abort());
    const nowMs = env.clock.nowMs();
    const problems = [...this.#known].flatMap(([schedule, { statusAt, reason }]): ScheduleProblem[] => {
      const status = statusAt(nowMs);
      return status === 'failing' || status === 'overdue' ? [{ schedule, status, reason }] : [];
    });
    return { problems, missing };
  }

  async #refresh(tail: number): Promise<void> {
    if (tail === this.#knownTail) return;
    const versions = new Map<string, number>();
    let after: string | undefined;
    do {
      const page = await this.#streams.listStreams({ topic: SCHEDULES_TOPIC, max: STREAMS_PER_PAGE_MAX, after });
      for (const { stream, version } of page.streams) versions.set(stream, version);
      after = page.next;
    } while (after !== undefined);
    for (const [name, { version, reason }] of this.#known) {
      if (versions.get(name) === version) versions.delete(name);
      // An outdated state would look overdue, whereas a failure lasts until its end is known.
      else if (!versions.has(name) || reason === undefined) this.#known.delete(name);
    }
    for (const [name, version] of versions) await this.#read(name, version);
    this.#knownTail = tail;
  }

  async #read(stream: string, version: number): Promise<void> {
    const where = {
      topic: { name: SCHEDULES_TOPIC },
      partition: 0,
      stream,
      start: { kind: 'offset', offset: version },
    } as const;
    const read = this.#context.fetch.read({ ...where, bytesMax: 1, waitMs: 0, level: 'any' }, this.#caller);
    // The stream may have been trimmed or deleted since it was listed. The next list has what replaced this version.
    const result = await read.catch(
      onLogError((error) => {
        if (error.code !== 'TRIMMED' && error.code !== 'NOT_FOUND') throw error;
        return undefined;
      }),
    );
    const [record] = result?.batches.flatMap((batch) => recordsOf(batch)?.get(version) ?? []) ?? [];
    if (record === undefined) this.#known.delete(stream);
    else this.#known.set(stream, { version, ...healthOf(decodeState(record.value)) });
  }
}

function healthOf(state: ScheduleState | undefined): Omit<Known, 'version'> {
  if (state === undefined) return { statusAt: () => 'failing', reason: 'Its stored state cannot be read.' };
  const { lastError, runs, failure } = state;
  const reason = lastError?.runs === runs ? summarizeError(captureError(lastError.error)) : failure;
  return { statusAt: statusOf(state), reason: reason && shortReason(reason, REASON_CHARS_MAX) };
}
