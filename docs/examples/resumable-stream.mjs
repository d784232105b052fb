/**
 * The context of the npm package resumable-stream, on streams of logdrive instead of Redis. What a process has written
 * survives it: readers get it from the log. If the writer dies, the next call of resumableStream() begins anew.
 */
import { json } from 'logdrive/client';

/** Chunks that come within this time are appended together. */
const JOIN_MS = 20;
/** A writer without text gives a sign of life this often; without one it is taken for dead. */
const SIGN_MS = 2_000;
const SILENCE_MS = 6_000;
/** Of one record. */
const CHARACTERS_MAX = 100_000;
/** The last value of a writer that died. Others are text, '' as a sign of life, and null at the end. */
const TAKEN_OVER = false;

/**
 * @param {object} options
 * @param {import('logdrive/client').Client} options.client
 * @param {string} [options.topic] is made if it does not exist, and keeps its records for a day
 * @param {((writing: Promise<void>) => void) | null} [options.waitUntil] keeps a serverless function alive
 * @param {(error: unknown) => void} [options.onError] gets the failure of a source or of the cluster
 */
export function createResumableStreamContext({ client, topic = 'answers', waitUntil, onError = console.error }) {
  const retention = { maxAgeMs: 24 * 3_600_000 };
  let ready;
  const open = async (id) => {
    ready ??= client.admin.ensureTopic({ name: topic, partitions: 8, streams: true, retention });
    await ready.catch((error) => {
      ready = undefined;
      throw error;
    });
    return client.topic(topic, json()).stream(id);
  };
  const begin = async (stream, etag, makeStream) => {
    const writing = write(stream, etag, await makeStream()).catch(onError);
    waitUntil?.(writing);
  };

  return {
    /** Returns the text from its start. If no process writes it, this one does. */
    async resumableStream(id, makeStream, skipCharacters) {
      const stream = await open(id);
      const etag = await claim(stream);
      if (etag !== undefined) await begin(stream, etag, makeStream);
      return textOf(stream, skipCharacters);
    },
    /** @throws VERSION_CONFLICT or CLOSED_STREAM if the text exists */
    async createNewResumableStream(id, makeStream, skipCharacters) {
      const stream = await open(id);
      const { etag } = await stream.append('', { ifVersion: 'new' });
      await begin(stream, etag, makeStream);
      return textOf(stream, skipCharacters);
    },
    /** Also returns a text that is complete; undefined: there is none. */
    async resumeExistingStream(id, skipCharacters) {
      const stream = await open(id);
      return (await infoOf(stream)) && textOf(stream, skipCharacters);
    },
    async hasExistingStream(id) {
      const info = await infoOf(await open(id));
      return info === undefined ? null : info.isClosed ? 'DONE' : true;
    },
    /** Ends the text where it is, for all readers. Its writer, in whatever process, cancels its source. */
    async stop(id) {
      const stream = await open(id);
      await stream.append(null, { close: true }).catch(ignore('CLOSED_STREAM'));
    },
  };
}

/** Makes this process the writer, and returns the etag to go on from. Undefined: there is one, or all is written. */
async function claim(stream) {
  for (;;) {
    const info = await infoOf(stream);
    if (info?.isClosed) return undefined;
    try {
      if (info === undefined) return (await stream.append('', { ifVersion: 'new' })).etag;
      const next = await nextOf(stream, info.version);
      if (next === undefined) {
        // Several processes may come here. One takes over.
        await stream.append(TAKEN_OVER, { ifVersion: info.etag });
        await stream.delete();
      } else if (!next.done && next.value.value !== TAKEN_OVER) return undefined;
    } catch (error) {
      // Another process was faster: look again.
      ignore('VERSION_CONFLICT', 'CLOSED_STREAM', 'NOT_FOUND')(error);
    }
  }
}

/** Undefined: there is silence. */
async function nextOf(stream, version) {
  const stop = new AbortController();
  const records = stream.read({ after: version, signal: stop.signal })[Symbol.asyncIterator]();
  try {
    return await within(SILENCE_MS, records.next());
  } finally {
    stop.abort();
  }
}

/** Each append names the etag that the last one made. So it fails if another process has taken over. */
async function write(stream, etag, source) {
  const reader = source.getReader();
  const read = () => reader.read().catch((error) => ({ done: true, error }));
  const append = async (value, close = false) => {
    etag = (await stream.append(value, { ifVersion: etag, close })).etag;
  };
  try {
    for (let next = read(); ; ) {
      const chunk = await within(SIGN_MS, next);
      if (chunk === undefined) await append('');
      else if (chunk.error !== undefined) {
        await stream.appendBatch([], { ifVersion: etag, close: true });
        throw chunk.error;
      } else if (chunk.done) return await append(null, true);
      else {
        let text = chunk.value;
        next = read();
        for (const end = Date.now() + JOIN_MS; text.length < CHARACTERS_MAX; next = read()) {
          const more = await within(end - Date.now(), next);
          if (more === undefined || more.done) break;
          text += more.value;
        }
        for (let at = 0; at < text.length; at += CHARACTERS_MAX) await append(text.slice(at, at + CHARACTERS_MAX));
      }
    }
  } catch (error) {
    await reader.cancel(error).catch(() => undefined);
    ignore('VERSION_CONFLICT', 'CLOSED_STREAM')(error);
  }
}

function textOf(stream, skipCharacters = 0) {
  const stop = new AbortController();
  let records;
  let skip = skipCharacters;
  const pull = async (controller) => {
    records ??= stream.read({ signal: stop.signal })[Symbol.asyncIterator]();
    for (;;) {
      const next = await within(SILENCE_MS, records.next());
      if (next === undefined || next.done || next.value.value === TAKEN_OVER) {
        stop.abort();
        throw new Error(`The text "${stream.name}" broke off: resume it to get all of it.`);
      }
      const { value } = next.value;
      if (value === null) {
        stop.abort();
        return controller.close();
      }
      const text = value.slice(skip);
      skip -= value.length - text.length;
      if (text !== '') return controller.enqueue(text);
    }
  };
  // Nothing is read ahead of the reader, or if there is none.
  return new ReadableStream({ pull, cancel: () => stop.abort() }, { highWaterMark: 0 });
}

async function infoOf(stream) {
  const info = await stream.info().catch(ignore('NOT_FOUND'));
  return info?.isDeleted ? undefined : info;
}

function ignore(...codes) {
  return (error) => {
    if (!codes.includes(error.code)) throw error;
  };
}

/** Resolves with undefined if the promise takes longer. */
async function within(ms, promise) {
  let timer;
  const late = new Promise((resolve) => {
    timer = setTimeout(resolve, ms);
  });
  try {
    return await Promise.race([promise, late]);
  } finally {
    clearTimeout(timer);
  }
}
