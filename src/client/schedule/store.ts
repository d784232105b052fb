/** Stores the state of a schedule as the last record of its stream in `.schedules`. Every write is conditional. */
import { LogError, SCHEDULES_TOPIC } from '../../protocol/index.ts';
import { decodeState, encodeState, type ScheduleState } from '../../protocol/schedule/index.ts';
import { bytes } from '../records/codec.ts';
import { ClientStream, type StreamHost } from '../stream/stream.ts';

export interface Stored {
  readonly state: ScheduleState;
  readonly version: number;
  readonly etag: string;
}

/** A stream that is empty, or whose last record is not the state of a schedule. */
export interface Unreadable {
  readonly state: undefined;
  readonly version: number;
  readonly etag: string;
}

/** The stream is trimmed when it has more records than this. */
const HISTORY_MAX = 100;

export class ScheduleStore {
  readonly #stream: ClientStream<Uint8Array>;
  /** The length of the stream at the last read. */
  #records = 0;
  #version = -1;

  constructor(host: StreamHost, name: string) {
    this.#stream = new ClientStream(host, SCHEDULES_TOPIC, bytes, name);
  }

  /** The highest version that was read or written here. */
  get version(): number {
    return this.#version;
  }

  /** @returns undefined if there is no such schedule. */
  async inspect(): Promise<Stored | Unreadable | undefined> {
    try {
      const { version, etag, isDeleted, records } = await this.#stream.info();
      if (isDeleted) return undefined;
      this.#records = records;
      if (records === 0) return { state: undefined, version, etag };
      let last: Stored | Unreadable | undefined;
      const after = version === 0 ? undefined : version - 1;
      const reader = this.#stream.read({ after, follow: false });
      for await (const { value, offset } of reader) {
        last = { state: decodeState(value), version: offset, etag: reader.etag };
      }
      this.#version = Math.max(this.#version, last?.version ?? -1);
      return last;
    } catch (error) {
      if (LogError.is(error) && error.code === 'NOT_FOUND') return undefined;
      // The state was replaced or relocated since it was described.
      if (LogError.is(error) && error.code === 'TRIMMED') return await this.inspect();
      throw error;
    }
  }

  /** Like inspect(). @throws LogError INVALID if the state is unreadable. */
  async read(): Promise<Stored | undefined> {
    const last = await this.inspect();
    if (last === undefined || last.state !== undefined) return last;
    throw unreadableError(this.#stream.name);
  }

  /** Replaces `before`, unless the state is the same. @returns undefined if another process wrote first. */
  async write(before: Stored | Unreadable | undefined, state: ScheduleState): Promise<Stored | undefined> {
    if (before?.state !== undefined && JSON.stringify(before.state) === JSON.stringify(state)) return before;
    try {
      if (before !== undefined && this.#records > HISTORY_MAX) {
        await this.#stream.trim(before.version);
        this.#records = 0;
      }
      const ifVersion = before?.etag ?? 'new';
      const { offset, etag } = await this.#stream.append(encodeState(state), { ifVersion });
      this.#version = Math.max(this.#version, offset ?? -1);
      return offset === undefined ? undefined : { state, version: offset, etag: etag! };
    } catch (error) {
      if (!LogError.is(error)) throw error;
      if (error.code === 'VERSION_CONFLICT') return undefined;
      if (error.code !== 'TOO_LARGE') throw error;
      // The limit of a record may be lower than that of an error, or of its message. The runs must continue.
      const { lastError, failure = '' } = state;
      if (lastError !== undefined) return await this.write(before, { ...state, lastError: undefined });
      if (failure === '') throw error;
      return await this.write(before, { ...state, failure: failure.slice(0, Math.floor(failure.length / 2)) });
    }
  }

  /**
   * Applies a change to the latest state, starting from `known`. The change may be applied to its own result.
   * @returns undefined if the schedule was deleted meanwhile, even if it was created again.
   */
  async update(known: Stored, change: (state: ScheduleState) => ScheduleState): Promise<Stored | undefined> {
    for (let last: Stored | undefined = known; last?.state.id === known.state.id; last = await this.read()) {
      const written = await this.write(last, change(last.state));
      if (written !== undefined) return written;
    }
    return undefined;
  }
}

export function unreadableError(name: string): LogError {
  const remedy = 'The next schedule() call replaces it, and `logdrive schedule rm` deletes it.';
  return new LogError('INVALID', `The stored state of schedule "${name}" cannot be read. ${remedy}`);
}
