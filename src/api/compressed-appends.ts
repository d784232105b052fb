/**
 * Expands the compressed appends of one caller. Invariant: a batch is expanded only if the node would admit a plain
 * batch of the size that the caller has declared, and it never expands beyond that size.
 */
import type { AppendRequest, Caller } from '../broker/api.ts';
import { overloaded } from '../node/index.ts';
import { crc32c } from '../partition/index.ts';
import { arrivalOf } from '../protocol/compressed-batch.ts';
import { CONNECTION_INFLIGHT_BYTES_MAX, LogError } from '../protocol/index.ts';
import type { Permissions } from './access/permissions.ts';
import type { ApiContext } from './context.ts';

export class CompressedAppends {
  readonly #context: ApiContext;
  readonly #permissions: Permissions;
  readonly #caller: Caller;
  /** Bytes that were expanded in this event-loop tick. */
  #tickBytes = 0;

  constructor(context: ApiContext, permissions: Permissions, caller: Caller) {
    this.#context = context;
    this.#permissions = permissions;
    this.#caller = caller;
  }

  /** Returns the request with its plain batch, which still needs all checks of an append. @throws LogError */
  expand(request: AppendRequest, plainBytes: number): AppendRequest {
    this.#expectAdmission(request, plainBytes);
    this.#countWork(plainBytes);
    const arrival = arrivalOf(request.batch, plainBytes, crc32c);
    const batch = arrival.plain;
    if (batch.length === plainBytes) return { ...request, batch, arrival, plainBytes: undefined };
    throw new LogError('INVALID', `The batch expands to ${batch.length} bytes, but plain_bytes is ${plainBytes}.`);
  }

  #expectAdmission({ topic, batch, isLowPriority }: AppendRequest, plainBytes: number): void {
    const { admission, options, routes, shedding } = this.#context;
    const { quota } = this.#permissions;
    this.#permissions.expect('append', { topics: [topic], isPartial: true });
    const limitBytes = options.batchBytesMax;
    if (plainBytes > limitBytes) {
      const what = `The batch has ${plainBytes} bytes before compression, but the limit is ${limitBytes}.`;
      throw new LogError('TOO_LARGE', what, { details: { limitBytes } });
    }
    // The compressed bytes are kept during the append too, and only the plain bytes are counted.
    if (batch.length >= plainBytes) throw new LogError('INVALID', 'A compressed batch must be below plain_bytes.');
    quota?.use('requestsPerSecond', 0);
    quota?.use('appendBytesPerSecond', 0);
    const { id } = routes.topic(topic);
    shedding.expect(isLowPriority === true ? 'appends of clients with low priority' : 'appends', id);
    admission.expectRoom(this.#caller, plainBytes, id);
  }

  /** A refused batch is not in flight, so admission alone would let a few bytes of input stall the event loop. */
  #countWork(bytes: number): void {
    const limitBytes = CONNECTION_INFLIGHT_BYTES_MAX;
    if (this.#tickBytes + bytes > limitBytes) {
      throw overloaded(`at most ${limitBytes} bytes of appends of a connection are expanded at a time`, { limitBytes });
    }
    if (this.#tickBytes === 0) {
      this.#context.env.timers.soon(() => {
        this.#tickBytes = 0;
      });
    }
    this.#tickBytes += bytes;
  }
}
