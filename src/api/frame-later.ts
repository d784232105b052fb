import { type Context, type Feature, handlersOf } from '../broker/feature.ts';
import { LATER_TOPIC } from '../features/later/later-topic.ts';
import { Laters } from '../features/later/laters.ts';
import { Outboxes } from '../features/later/outbox/outboxes.ts';
import { LATER_OPERATIONS, OUTBOX_OPERATIONS } from '../protocol/index.ts';

export type { Outboxes };

type LaterFeature = Feature & Pick<Laters, 'accept' | 'cancelLater'> & { readonly outboxes: Outboxes };

export type { LaterFeature as Laters };

export function createLater(context: Context): LaterFeature {
  const { batchBytesMax, recordBytesMax = batchBytesMax, delayedBytesMax } = context.options;
  const outboxes = new Outboxes({ ...context, recordBytesMax, batchBytesMax });
  const laters = new Laters({ ...context, batchBytesMax, delayedBytesMax, outboxes });
  return {
    operations: { ...handlersOf(LATER_OPERATIONS, laters), ...handlersOf(OUTBOX_OPERATIONS, outboxes) },
    calls: {
      later: { answer: (_, body) => laters.onRequest(body) },
      outbox: { answer: (_, body) => outboxes.onRequest(body) },
    },
    internalTopic: { ...LATER_TOPIC, lead: (...led) => laters.lead(...led) },
    tick: () => {
      laters.tick();
      outboxes.tick();
    },
    accept: (...given) => laters.accept(...given),
    cancelLater: (...given) => laters.cancelLater(...given),
    outboxes,
  };
}
