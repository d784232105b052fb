/**
 * An adapter for Socket.IO: any number of server processes act as one. All that a server sends to others goes through a
 * stream for each namespace, so that all clients get events in the same order, and get what they missed on any server.
 */
import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises';
import { json } from 'logdrive/client';
import { ClusterAdapterWithHeartbeat, MessageType } from 'socket.io-adapter';

/** Events of a namespace that a server keeps in memory for clients that come back. */
const HISTORY = 10_000;
/** The sender of what no other server must answer. */
const EMITTER = 'emitter';
const BYTES = '\0bytes';

/**
 * @param {import('logdrive/client').Client} client
 * @param {object} [options] heartbeatInterval and heartbeatTimeout too, in ms
 * @param {string} [options.topic] is made if it does not exist, and keeps its records for a day
 * @param {(error: unknown) => void} [options.onError] gets events that could not be sent, for example
 * @returns {Promise<any>} for `new Server({ adapter })`
 */
export async function createAdapter(client, { topic: name = 'socket.io', onError = console.error, ...options } = {}) {
  const retention = { maxAgeMs: 24 * 3_600_000 };
  await client.admin.ensureTopic({ name, partitions: 8, streams: true, retention });
  const topic = client.topic(name, { ...json(), encodeValue, decodeValue });
  const producer = topic.producer();
  return class extends LogdriveAdapter {
    constructor(nsp) {
      super(nsp, options, { topic, producer, onError });
    }
  };
}

class LogdriveAdapter extends ClusterAdapterWithHeartbeat {
  #log;
  #closed = new AbortController();
  /** Where this server came: it does what is behind, and only keeps what is before. */
  #start;
  /** The last record that was read. */
  #position;
  #cursor;
  #history = [];
  /** The history is complete behind this offset. */
  #since = 0;
  #onReady;
  #ready = new Promise((resolve) => {
    this.#onReady = resolve;
  });
  #isRestoring = false;
  /** Sockets whose rooms have changed. */
  #changed = new Set();
  /** Resolves when their rooms are stored. */
  #saved;
  /** Sockets that lost their connection, and may come back. */
  #lost = new Set();

  constructor(nsp, options, log) {
    super(nsp, options);
    this.#log = log;
  }

  init() {
    this.#repeat(async (signal) => {
      for await (const { value } of this.#log.topic.stream(`server/${this.uid}`).read({ signal })) this.#handle(value);
    });
    this.#repeat((signal) => this.#follow(signal).catch((error) => this.#returnToFork(error)));
  }

  /** After a restore, new events reuse the offsets of lost ones. A client that names such an offset cannot recover. */
  #returnToFork(error) {
    if (error.code === 'STALE_TOKEN') {
      const { resumeFrom, resumeOffset = 0 } = error.details;
      this.#since = Math.max(this.#since, this.#position + 1 || 0);
      this.#history = [];
      this.#start = Math.min(this.#start, resumeOffset - 1);
      this.#position = resumeOffset > 0 ? resumeOffset - 1 : undefined;
      this.#cursor = resumeFrom;
      this.#onReady();
    }
    throw error;
  }

  async #follow(signal) {
    if (this.#start === undefined) {
      const start = Number(await this.publishAndReturnOffset({ type: MessageType.INITIAL_HEARTBEAT }));
      // An append that was repeated late has no offset.
      if (Number.isNaN(start)) throw new Error('The place of the first heartbeat is unknown: trying again.');
      this.#start = start;
      this.#since = Math.max(this.#start - HISTORY, 0);
      this.#position = this.#since || undefined;
      this.publish({ type: MessageType.HEARTBEAT });
    }
    const place = this.#cursor === undefined ? { after: this.#position } : { from: this.#cursor };
    const records = this.#log.topic.stream(this.nsp.name).read({ ...place, signal });
    for await (const { value, offset } of records) {
      // A socket that comes back has got what it missed, and is connected in the next turn.
      if (this.#isRestoring) await nextTurn();
      this.#isRestoring = false;
      this.#position = offset;
      this.#cursor = records.cursor;
      this.#remember(value, offset);
      if (offset > this.#start) this.#handle(value, offset);
      else if (offset === this.#start) this.#onReady();
    }
  }

  async #repeat(work) {
    const { signal } = this.#closed;
    while (!signal.aborted) {
      try {
        await work(signal);
      } catch (error) {
        if (signal.aborted) return;
        // Retention has removed the oldest events.
        if (error.code === 'TRIMMED') {
          this.#since = this.#position = error.details.earliest - 1;
          this.#cursor = undefined;
        } else this.#log.onError(error);
        await sleep(error.code === 'TRIMMED' ? 0 : 1_000);
      }
    }
  }

  #handle(message, offset) {
    // This server, too, does what it sent when it comes from the log. Requests it has answered itself.
    // Its session goes on with another socket.
    if (this.nsp.sockets.has(message.data?.replaced)) this.#lost.add(message.data.replaced);
    const isOwn = message.uid === this.uid && message.data?.requestId === undefined && ORDERED.has(message.type);
    try {
      this.onMessage(isOwn ? { ...message, uid: EMITTER } : message, String(offset));
    } catch (error) {
      this.#log.onError(error);
    }
  }

  close() {
    super.close();
    this.#closed.abort();
  }

  // What reaches sockets on all servers.

  async broadcast(packet, opts) {
    if (opts.flags?.local) return super.broadcast(packet, opts);
    this.publish({ type: MessageType.BROADCAST, data: { packet, opts: plain(opts) } });
  }

  async addSockets(opts, rooms) {
    if (opts.flags?.local) return super.addSockets(opts, rooms);
    this.publish({ type: MessageType.SOCKETS_JOIN, data: { opts: plain(opts), rooms } });
  }

  async delSockets(opts, rooms) {
    if (opts.flags?.local) return super.delSockets(opts, rooms);
    this.publish({ type: MessageType.SOCKETS_LEAVE, data: { opts: plain(opts), rooms } });
  }

  async disconnectSockets(opts, close) {
    if (opts.flags?.local) return super.disconnectSockets(opts, close);
    this.publish({ type: MessageType.DISCONNECT_SOCKETS, data: { opts: plain(opts), close } });
  }

  async doPublish(message) {
    return String((await this.#send(this.nsp.name, message)).offset);
  }

  async doPublishResponse(uid, response) {
    await this.#send(`server/${uid}`, response);
  }

  async #send(key, value) {
    const { producer, onError } = this.#log;
    try {
      return await producer.send({ key, value });
    } catch (error) {
      onError(error);
      producer.resume();
      throw error;
    }
  }

  // Connection state recovery. The rooms of a socket are stored when they change, because a server may die.
  // socket.join() and socket.leave() resolve after that.

  addAll(id, rooms) {
    super.addAll(id, rooms);
    return this.#saveSoon(id);
  }

  del(id, room) {
    super.del(id, room);
    return this.#saveSoon(id);
  }

  delAll(id) {
    const pid = this.nsp.sockets.get(id)?.pid;
    super.delAll(id);
    if (pid !== undefined && !this.#lost.delete(id)) this.#save(pid, null);
  }

  persistSession(session) {
    this.#lost.add(session.sid);
    this.#save(session.pid, { ...session, disconnectedAt: Date.now() });
  }

  #saveSoon(id) {
    if (!this.nsp.server.opts.connectionStateRecovery) return;
    if (this.#changed.size === 0) this.#saved = reported(nextTurn().then(() => this.#saveChanged()));
    this.#changed.add(id);
    return this.#saved;
  }

  async #saveChanged() {
    const sockets = [...this.#changed].flatMap((id) => this.nsp.sockets.get(id) ?? []);
    this.#changed.clear();
    await Promise.all(sockets.map(({ id, pid, rooms, data }) => this.#save(pid, { sid: id, pid, rooms: [...rooms], data })));
  }

  #save(pid, session) {
    return reported(this.#send(`session/${pid}`, session));
  }

  async restoreSession(pid, offset) {
    await this.#ready;
    const session = await this.#sessionOf(pid);
    const { maxDisconnectionDuration } = this.nsp.server.opts.connectionStateRecovery;
    // One of a killed server has no such time.
    if (!session || session.disconnectedAt + maxDisconnectionDuration < Date.now()) return null;
    const seen = Number(offset);
    if (!(seen >= this.#since)) return null;
    // The old connection may not have timed out yet, here or at another server, and its socket has the same id.
    if (session.disconnectedAt === undefined) await this.#endSocket(session.sid);
    const missed = () => {
      this.#isRestoring = true;
      const isMissed = (event) => event.offset > seen && isFor(event.opts, session.rooms);
      return this.#history.filter(isMissed).map(({ data }) => data);
    };
    // Socket.IO reads it when the socket joins its rooms: from then on it gets events as they come.
    return Object.defineProperty({ ...session }, 'missedPackets', { get: missed });
  }

  async #endSocket(sid) {
    const data = { opts: { rooms: [sid], except: [], flags: {} }, close: true, replaced: sid };
    const offset = Number(await this.publishAndReturnOffset({ type: MessageType.DISCONNECT_SOCKETS, data }));
    while (this.#position < offset) await sleep(5);
  }

  async #sessionOf(pid) {
    const stream = this.#log.topic.stream(`session/${pid}`);
    const { version } = await stream.info();
    const after = version > 0 ? version - 1 : undefined;
    for await (const { value } of stream.read({ after, follow: false })) return value;
  }

  #remember({ type, data }, offset) {
    if (type !== MessageType.BROADCAST || !this.nsp.server.opts.connectionStateRecovery) return;
    const { packet, opts, requestId } = data;
    if (requestId !== undefined || packet.id !== undefined || opts.flags?.volatile) return;
    this.#history.push({ offset, opts, data: [...packet.data, String(offset)] });
    if (this.#history.length > HISTORY) this.#since = Math.max(this.#since, this.#history.shift().offset);
  }
}

const ORDERED = new Set([
  MessageType.BROADCAST,
  MessageType.SOCKETS_JOIN,
  MessageType.SOCKETS_LEAVE,
  MessageType.DISCONNECT_SOCKETS,
]);

/** #send() reports failures, so nobody has to await the promise. */
function reported(promise) {
  promise.catch(() => undefined);
  return promise;
}

function plain({ rooms, except, flags }) {
  return { rooms: [...rooms], except: [...except], flags };
}

function isFor({ rooms, except }, joined) {
  const isIn = (room) => joined.includes(room);
  return (rooms.length === 0 || rooms.some(isIn)) && !except.some(isIn);
}

/** JSON, and bytes in it as base64. */
function encodeValue(value) {
  const text = JSON.stringify(value, function (key, each) {
    const raw = this[key];
    if (raw instanceof ArrayBuffer) return { [BYTES]: Buffer.from(raw).toString('base64') };
    if (!ArrayBuffer.isView(raw)) return each;
    return { [BYTES]: Buffer.from(raw.buffer, raw.byteOffset, raw.byteLength).toString('base64') };
  });
  return Buffer.from(text);
}

function decodeValue(bytes) {
  const revive = (_key, each) => (typeof each?.[BYTES] === 'string' ? Buffer.from(each[BYTES], 'base64') : each);
  return JSON.parse(Buffer.from(bytes).toString(), revive);
}
