/** The scenes of the model. */
import { CLIENTS } from './client.ts';
import type { Server } from './search.ts';
import { type ClientName, CONTINUE, FAULTS, type Scene } from './state.ts';

export const NAMES = Object.keys(CLIENTS) as ClientName[];
export const END_EPOCH: Server = { ...CONTINUE, keepsEpoch: false };

export function mixed(client: ClientName, budget: number, more: Partial<Scene> = {}): Scene {
  const mishaps = ['timeout', 'reconnect', 'relay', 'idle'] as const;
  return { client, budget, mishaps, transactions: 2, steps: 2, targets: [0, 1], inputs: [0, 1], ...more };
}

export function records(client: ClientName, budget: number, more: Partial<Scene> = {}): Scene {
  return mixed(client, budget, { inputs: [], ...more });
}

export function offsets(client: ClientName, budget: number, more: Partial<Scene> = {}): Scene {
  return mixed(client, budget, { targets: [], ...more });
}

/** Two requests of an aborted transaction are delayed, and a third mishap hits a later transaction. */
export function strays(targets: Scene['targets']): Scene {
  const mishaps = ['timeout', 'reconnect'] as const;
  const ignored = [FAULTS.record, FAULTS.undone];
  return records('@platformatic/kafka', 3, { transactions: 3, steps: 1, targets, mishaps, ignored });
}

/** The scenes without a fault, with the fewest useful mishaps, or with more. */
export function safeScenesWith(more: 0 | 1): readonly (readonly [string, Scene, Server])[] {
  // On every broker, an abort after an unanswered commit can succeed falsely.
  const ignored = [FAULTS.undone];
  const compared = { ignored, isCompared: true } as const;
  const longer = { ...compared, transactions: 3, targets: [0], inputs: [0] };
  const onlyRecords = (client: ClientName, ...allowed: NonNullable<Scene['ignored']>): Scene =>
    records(client, 1 + more, { ignored: allowed });
  const careful = (client: ClientName): Scene => records(client, 1 + more, { transactions: 3, endsAfterFailure: true });
  return [
    ...NAMES.flatMap((client) => [
      [`end-epoch is safe for ${client}`, mixed(client, 1 + more, { ignored }), END_EPOCH] as const,
      [`continue is never worse than Kafka for ${client}`, mixed(client, 1 + more, compared), CONTINUE] as const,
      [`that holds for three transactions of ${client}`, mixed(client, 1 + more, longer), CONTINUE] as const,
      [`a new producer after a failed call keeps the records of ${client} safe`, careful(client), CONTINUE] as const,
    ]),
    ['the records of two transactions of KafkaJS are safe', onlyRecords('KafkaJS'), CONTINUE],
    ['the records of two transactions of aiokafka are safe', onlyRecords('aiokafka'), CONTINUE],
    [
      'no transaction of @platformatic/kafka is torn',
      onlyRecords('@platformatic/kafka', FAULTS.record, FAULTS.undone),
      CONTINUE,
    ],
  ];
}
