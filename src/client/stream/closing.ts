/** A signal for work that is to end with a stream. */
import { LogError, type StreamInfo } from '../../protocol/index.ts';

export interface WatchedStream {
  /** Repeats the request for as long as no node answers. */
  describe(): Promise<StreamInfo>;
  /** Yields the records after an offset, or all. Returns true after the record that closes or deletes the stream. */
  follow(after: number | undefined): AsyncGenerator<unknown, boolean>;
}

/** Fires when the stream is closed or deleted, or when that can no longer be seen; then the reason is the error. */
export function closingOf(stream: WatchedStream): AbortSignal {
  const closing = new AbortController();
  untilClosed(stream).then(
    (isClosed) => {
      if (isClosed) closing.abort();
    },
    (error: unknown) => {
      if (!LogError.is(error) || error.code !== 'CLOSED') closing.abort(error);
    },
  );
  return closing.signal;
}

/** Returns false if the client was closed first. */
async function untilClosed(stream: WatchedStream): Promise<boolean> {
  for (;;) {
    const info = await stream.describe().catch(unlessNew);
    if (info?.isClosed === true || info?.isDeleted === true) return true;
    try {
      return await endOf(stream.follow(info?.version));
    } catch (error) {
      // Retention may have overtaken the reader, and removed the end of the stream.
      if (!LogError.is(error) || (error.code !== 'TRIMMED' && !error.retriable)) throw error;
    }
  }
}

function unlessNew(error: unknown): undefined {
  if (!LogError.is(error) || error.code !== 'NOT_FOUND') throw error;
}

async function endOf(records: AsyncGenerator<unknown, boolean>): Promise<boolean> {
  for (;;) {
    const { done, value } = await records.next();
    if (done === true) return value;
  }
}
