/**
 * The client process for one system: opens a driver and runs one task after the other, as requested by the bench over
 * the IPC channel. It exits when the channel closes.
 */
import { openDriver } from './drivers.ts';
import { arriving, looping, oneAtATime } from './job-loads.ts';
import type { Driver, DriverName, JobQueue, Offer, QueueSpec } from './peer.ts';
import { PeersDir } from './peers-dir.ts';
import { consume, createPartitions, firstAppends, produce, SteadyLoad, singles, spread, work } from './works.ts';

/** The requests of the bench with their results. */
export interface ClientCalls {
  open(args: { driver: DriverName; settings: unknown; peersDir: string }): Promise<Offer>;
  createTopic(args: { topic: string }): Promise<void>;
  deleteTopic(args: { topic: string }): Promise<void>;
  leader(args: { topic: string }): Promise<number | null>;
  produce: OnOpened<typeof produce>;
  consume: OnOpened<typeof consume>;
  firstAppends: OnOpened<typeof firstAppends>;
  singles: OnOpened<typeof singles>;
  work: OnOpened<typeof work>;
  createPartitions: OnOpened<typeof createPartitions>;
  spread: OnOpened<typeof spread>;
  openQueue(args: QueueSpec): Promise<void>;
  looping: OnOpened<typeof looping>;
  arriving: OnOpened<typeof arriving>;
  oneAtATime: OnOpened<typeof oneAtATime>;
  removeQueue(args: Record<string, never>): Promise<void>;
  startLoad(args: { topic: string; size: number; loops: number }): Promise<void>;
  gap(args: { watchMs: number; timeoutMs: number }): Promise<number>;
  stopLoad(args: Record<string, never>): Promise<void>;
  close(args: Record<string, never>): Promise<void>;
}

/** Runs a kind of work with the open driver or queue. */
type OnOpened<F> = F extends (opened: never, args: infer A) => infer R ? (args: A) => R : never;

export interface CallMessage {
  readonly id: number;
  readonly call: keyof ClientCalls;
  readonly args: never;
}

export type AnswerMessage =
  { readonly id: number; readonly answer: unknown } | { readonly id: number; readonly error: string };

let opened: Driver | undefined;
let openedQueue: JobQueue | undefined;
let load: SteadyLoad | undefined;

function driver(): Driver {
  if (opened === undefined) throw new Error('no driver is open');
  return opened;
}

function queue(): JobQueue {
  if (openedQueue === undefined) throw new Error('no queue is open');
  return openedQueue;
}

const CALLS: ClientCalls = {
  async open({ driver: name, settings, peersDir }) {
    opened = await openDriver(name, settings, new PeersDir(peersDir));
    const names = ['sender', 'produce', 'consume', 'leader', 'work', 'spread', 'openQueue', 'polls'] as const;
    const offered = names.filter((each) => opened?.[each] !== undefined);
    return Object.fromEntries(offered.map((each) => [each, true]));
  },
  createTopic: ({ topic }) => driver().createTopic(topic),
  async deleteTopic({ topic }) {
    await driver().deleteTopic?.(topic);
  },
  // The channel uses JSON, which has no undefined.
  leader: async ({ topic }) => (await driver().leader?.(topic)) ?? null,
  produce: (args) => produce(driver(), args),
  consume: (args) => consume(driver(), args),
  firstAppends: (args) => firstAppends(driver(), args),
  singles: (args) => singles(driver(), args),
  work: (args) => work(driver(), args),
  createPartitions: (args) => createPartitions(driver(), args),
  spread: (args) => spread(driver(), args),
  async openQueue(args) {
    openedQueue = await driver().openQueue?.(args);
  },
  looping: (args) => looping(queue(), args),
  arriving: (args) => arriving(queue(), args),
  oneAtATime: (args) => oneAtATime(queue(), args),
  async removeQueue() {
    await queue().remove();
    openedQueue = undefined;
  },
  async startLoad(args) {
    load = await SteadyLoad.start(driver(), args);
  },
  gap: ({ watchMs, timeoutMs }) => {
    if (load === undefined) throw new Error('no load was started');
    return load.gapFromNow(watchMs, timeoutMs);
  },
  async stopLoad() {
    await load?.stop();
    load = undefined;
  },
  async close() {
    await opened?.close();
    opened = undefined;
  },
};

function answer(message: AnswerMessage): void {
  process.send?.(message);
}

process.on('message', (message: CallMessage) => {
  const { id, call, args } = message;
  Promise.resolve()
    .then((): Promise<unknown> => CALLS[call](args))
    .then(
      (value) => answer({ id, answer: value }),
      (error: unknown) =>
        answer({ id, error: error instanceof Error ? (error.stack ?? error.message) : String(error) }),
    );
});
process.on('disconnect', () => process.exit());
// Some libraries throw in their own timers when a server is killed. The pending call reports the error.
process.on('unhandledRejection', (error) => process.stderr.write(`unhandled in a client library: ${String(error)}\n`));
process.on('uncaughtException', (error) => process.stderr.write(`uncaught in a client library: ${error.stack}\n`));
