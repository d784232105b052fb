import { BALANCING } from '../balancing/workload.ts';
import { CATALOG_WORKLOADS } from '../catalog/workloads.ts';
import { DELAYED } from '../delayed/workload.ts';
import { MALFORMED_JSON } from '../groups/malformed-json.ts';
import { MOVING_KEYS } from '../groups/moving-keys.ts';
import { ASSIGNED_MEMBERS } from '../kafka/assigned/workload.ts';
import { CHANGING_TOPICS } from '../kafka/changing-topics.ts';
import { KAFKA } from '../kafka/workload.ts';
import { LAG_WORKLOADS } from '../lag/workloads.ts';
import { OUTBOX_WORKLOAD } from '../outbox/workload.ts';
import { PROJECTIONS } from '../projections/workload.ts';
import { JOB_WORKLOADS } from '../queues/workloads.ts';
import { REBUILDS } from '../replays/workload.ts';
import { SEVERAL_STREAMS } from '../streams/accounts.ts';
import { ERASURE } from '../streams/erasure.ts';
import { KAFKA_TRANSFERS } from '../transfers/kafka-workload.ts';
import { TRANSFERS } from '../transfers/workload.ts';
import { CROWDED_NODES } from './crowded-nodes.ts';
import { EXTREME_SIZES } from './extreme-sizes.ts';
import { IMPORTS } from './imports.ts';
import { PLAIN_SIZES } from './plain-sizes.ts';
import { SHARED_NAMES } from './shared-names.ts';
import type { Workload } from './workload.ts';

/** All workloads. Each has a random stream of its own, so a new one does not change the runs without it. */
export const WORKLOADS: readonly Workload[] = [
  ...CATALOG_WORKLOADS,
  DELAYED,
  OUTBOX_WORKLOAD,
  ...JOB_WORKLOADS,
  BALANCING,
  SHARED_NAMES,
  MALFORMED_JSON,
  KAFKA,
  ASSIGNED_MEMBERS,
  PLAIN_SIZES,
  EXTREME_SIZES,
  TRANSFERS,
  ...LAG_WORKLOADS,
  MOVING_KEYS,
  CROWDED_NODES,
  KAFKA_TRANSFERS,
  IMPORTS,
  REBUILDS,
  CHANGING_TOPICS,
  SEVERAL_STREAMS,
  PROJECTIONS,
  ERASURE,
];
