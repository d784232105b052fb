/**
 * A process with consumers of one group, each with its own connections, as in separate programs. It reports which
 * partitions they read and which records they get. It exits when the IPC channel closes.
 */
import { type Client, connect, type GroupSubscription } from '../../src/client/index.ts';

/** The only argument, as JSON. */
export interface ConsumersSpec {
  readonly servers: readonly string[];
  readonly topic: string;
  readonly group: string;
  readonly consumers: number;
  readonly sessionMs: number;
}

export type ConsumersCommand = 'join' | 'leave';

export type ConsumersReport =
  /** All consumers are connected, and none is in the group. */
  | { readonly kind: 'ready' }
  /** The consumer waits for new records of these partitions. */
  | { readonly kind: 'reads' | 'lost'; readonly consumer: string; readonly partitions: readonly number[] }
  | { readonly kind: 'record'; readonly partition: number };

const { servers, topic, group, consumers, sessionMs } = JSON.parse(process.argv[2]!) as ConsumersSpec;
let subscriptions: readonly GroupSubscription<Uint8Array>[] = [];

function report(message: ConsumersReport): void {
  process.send?.(message);
}

function join(client: Client, at: number): GroupSubscription<Uint8Array> {
  const consumer = `${process.pid}/${at}`;
  const subscription = client.topic(topic).subscribe({
    group,
    sessionMs,
    onGained: (partitions) => {
      // The check is deferred until the subscription has started to read the partitions.
      setImmediate(() => {
        subscription.caughtUp().then(
          () => report({ kind: 'reads', consumer, partitions }),
          // The partitions were lost before the consumer caught up.
          () => undefined,
        );
      });
    },
    onLost: (partitions) => report({ kind: 'lost', consumer, partitions }),
  });
  void (async () => {
    for await (const { partition } of subscription) report({ kind: 'record', partition });
  })();
  return subscription;
}

const clients = await Promise.all(Array.from({ length: consumers }, () => connect([...servers])));
process.on('message', (command: ConsumersCommand) => {
  if (command === 'join') subscriptions = clients.map(join);
  else for (const subscription of subscriptions) void subscription.drain();
});
process.on('disconnect', () => process.exit());
report({ kind: 'ready' });
