/** Runs the production session of Kafka's protocol on a simulated connection. */
import type { BrokerApi } from '../../../src/api/index.ts';
import type { KafkaContext, KafkaOptions } from '../../../src/server/kafka/call.ts';
import type { KafkaPort } from '../../../src/server/kafka/ports.ts';
import { AppendWindow } from '../../../src/server/kafka/records/append-window.ts';
import { FetchSessionLimit } from '../../../src/server/kafka/records/fetch-session.ts';
import { KafkaSession } from '../../../src/server/kafka/session.ts';
import { Warnings } from '../../../src/server/kafka/warnings.ts';
import { RequestBudget } from '../../../src/server/kafka/wire/request-budget.ts';
import type { ClientSocket } from '../../../src/server/socket/client-socket.ts';
import { crc32c } from '../../../storage/index.ts';

/** Small enough for the fifth batch of a producer to wait. */
const WINDOW_BYTES = 600;
const OPTIONS = {
  createTopics: false,
  transactions: true,
  partitions: 1,
  fetchCodecs: ['snappy'] as const,
  recordBytesMax: 8 * 1024,
  batchBytesMax: 16 * 1024,
};

/** @param sessions Has the session until its connection closes. */
export function serveKafka(
  socket: ClientSocket,
  port: KafkaPort,
  api: BrokerApi,
  { env, metrics, afterAbort }: Pick<KafkaContext, 'env' | 'metrics'> & Pick<KafkaOptions, 'afterAbort'>,
  sessions: Set<KafkaSession>,
): void {
  let isClosed = false;
  const ignore = (): void => undefined;
  const close = (): void => (isClosed ? undefined : socket.close(1000, ''));
  const shared = {
    warnings: new Warnings(env),
    window: new AppendWindow(WINDOW_BYTES),
    fetchLimit: new FetchSessionLimit(metrics),
    budget: new RequestBudget(env.timers),
  };
  const options = { ...OPTIONS, afterAbort };
  const session = new KafkaSession({ env, metrics, crc32c, options, ...shared }, port, api, {
    client: { ...api.caller, isForwarded: false },
    send: (chunks) => socket.send(chunks),
    queuedBytes: () => socket.queuedBytes,
    isClosed: () => isClosed,
    ...{ end: close, abort: close, onHeld: ignore, onProgress: ignore, onCredential: ignore, onLogin: ignore },
  });
  sessions.add(session);
  socket.events = {
    onMessage: (bytes) => session.onData(Buffer.from(bytes)),
    onDrain: () => session.onDrain(),
    onClose: () => {
      isClosed = true;
      sessions.delete(session);
      session.onClose();
    },
    ...{ onBytes: ignore, onForeign: ignore },
  };
}
