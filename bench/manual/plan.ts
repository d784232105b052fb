/**
 * The measurements of README.md and docs/performance.md, those of the README first, and the table rows that they fill.
 * Sizes are chosen so that the plan takes about 70 minutes on two cores.
 */
import type { RatioName } from '../peers/peer.ts';

/** The marked sections of docs/performance.md. Each shows the comparisons of its steps, and then their rows. */
export const SECTIONS = [
  'logs',
  'kafka',
  'codecs',
  'readers',
  'queues',
  'bullmq',
  'delays',
  'log',
  'pipelines',
  'jobs',
  'scale',
  'operations',
] as const;

/** Ratios from fewer pairs or shorter windows do not repeat, and are not published. */
export const PAIRS_MIN = 5;
export const WINDOW_SECONDS_MIN = 5;

/** The label of a row, and the names of the figures that it shows. */
export type Row = readonly [label: string, ...figures: string[]];

/** A row that shows logdrive beside another system. */
export interface Comparison {
  readonly label: string;
  /** The name of the ratio in the result. */
  readonly work: string;
  /** The size of logdrive's cluster. */
  readonly nodes: number;
  /** The other system and its durability, in short. Its version comes from the result. */
  readonly other: string;
  readonly isInReadme: boolean;
}

/** A row of the README that shows logdrive alone. It needs as many repeats and seconds as a ratio. */
export interface Headline {
  readonly label: string;
  /** The name of the figure in the result. */
  readonly figure: string;
  readonly nodes: number;
}

export interface Step {
  /** The arguments after `npm run bench --`, separated by spaces. They also identify the stored result. */
  readonly command: string;
  /** The expected duration on two idle cores, from which the time limit is derived. */
  readonly seconds: number;
  readonly section: (typeof SECTIONS)[number];
  readonly rows: readonly Row[];
  readonly comparisons: readonly Comparison[];
  readonly headline?: Headline;
}

const WINDOWS = `--seconds ${WINDOW_SECONDS_MIN} --repeats ${PAIRS_MIN}`;
const HTTP_POSTS = 'POST of one record, 100 connections';

/** The systems of `peers`, by their names for --only. */
const SYSTEMS = {
  kafka: { section: 'logs', nodes: 3, other: 'Kafka, 3 nodes, not flushed' },
  'nats-always': { section: 'logs', nodes: 3, other: 'NATS JetStream, 3 nodes, flushed' },
  nats: { section: 'logs', nodes: 3, other: 'NATS JetStream, 3 nodes, not flushed' },
  redis: { section: 'logs', nodes: 1, other: 'One Redis, flushed' },
  bullmq: { section: 'queues', nodes: 3, other: 'BullMQ, one Redis, flushed each second' },
  'bullmq-always': { section: 'queues', nodes: 1, other: 'BullMQ, one Redis, flushed' },
  'pg-boss': { section: 'queues', nodes: 3, other: 'pg-boss, one PostgreSQL, flushed' },
} as const;

/** The ratios of each load of `peers`, with their labels. The README shows only the first ratio of a load. */
const LOADS = {
  batches: [['produce 100 B', 'Appends in batches']],
  'batches-1k': [['produce 1 KiB', 'Appends in batches, records of 1 KiB']],
  append: [
    ['one in flight p50', 'One append at a time, p50'],
    ['one in flight p99', 'The same, p99'],
  ],
  singles: [['singles', 'Single appends from 200 connections']],
  reading: [['consume 100 B', 'Reading a backlog']],
  partitions: [['1,000 partitions', 'Single appends to 1,000 partitions']],
  named: [['50 awaiting callers, 50 handlers, names and results', 'Named jobs from 50 awaiting callers']],
  arrivals: [
    ['independent arrivals: time to start, p50', 'Time to start a job at 200 arrivals/s, p50'],
    ['independent arrivals: time to start, p99', 'The same, p99'],
    ['independent arrivals: CPU time per job', 'The same, CPU time per job'],
  ],
  enqueue: [['one named enqueue at a time, p50', 'One named enqueue at a time, p50']],
  bulk: [['bulk: lists of 500, 500 handlers', 'Jobs in lists of 500']],
} as const satisfies Record<string, readonly (readonly [RatioName, string])[]>;

function own(section: Step['section'], seconds: number, command: string, ...rows: Row[]): Step {
  return { section, seconds, command, rows, comparisons: [] };
}

/** Each load is a step with new servers, so that neither its failure nor its data affects another. */
function peer(system: keyof typeof SYSTEMS, load: keyof typeof LOADS, seconds: number, ...flags: string[]): Step {
  const { section, nodes, other } = SYSTEMS[system];
  const command = [`peers --only ${system} --loads ${load} --nodes ${nodes}`, ...flags, WINDOWS].join(' ');
  const comparisons = LOADS[load].map(([work, label]) => ({ label, work, nodes, other, isInReadme: false }));
  return { section, seconds, command, rows: [], comparisons };
}

/** Shows the first comparison of a step in the README too. */
function inReadme(step: Step): Step {
  return { ...step, comparisons: step.comparisons.map((each, at) => ({ ...each, isInReadme: at === 0 })) };
}

function delayRow(label: string, figure: string): Row {
  return [label, figure, `${figure}, in floors`];
}

function kafkaRow(label: string, figure: string): Row {
  return [`${label}: logdrive; Kafka`, `${figure}: logdrive`, `${figure}: Kafka`];
}

function kafkaLoad(label: string, work: string): Comparison {
  const { nodes, other } = SYSTEMS.kafka;
  return { label, work, nodes, other, isInReadme: false };
}

function codecRates(label: string, codec: string): Comparison[] {
  return [
    kafkaLoad(`Producing keyed JSON with ${label}`, `produce JSON with ${codec}`),
    kafkaLoad('Consuming it', `consume JSON with ${codec}`),
  ];
}

function jsonSizes(producer: string): Comparison[] {
  return [
    kafkaLoad(`Keyed JSON with ${producer}, bytes stored per replica`, `stored JSON with ${producer}`),
    kafkaLoad('The same, bytes sent to a consumer', `sent JSON with ${producer}`),
  ];
}

function portsRow(batch: number): Row {
  const figure = `CPU time in batches of ${batch}`;
  return [`${figure}: shared port; ordinary port`, `${figure}: shared port`, `${figure}: logdrive`];
}

function exactlyOnceRow(batch: number): Row {
  const figures = ['exactlyOnce', 'append and save'].map((way) => `batches of ${batch}, ${way}`);
  return [`Batches of ${batch}: \`exactlyOnce\`; an awaited append and a \`save()\``, ...figures];
}

function readersBeside(system: string, other: string): Comparison[] {
  const sides = { nodes: 1, other, isInReadme: false };
  return [
    { label: 'Time for a record to reach 5,000 readers', work: `time to the last reader, beside ${system}`, ...sides },
    { label: 'The same, CPU time per delivery', work: `CPU time per delivery, beside ${system}`, ...sides },
  ];
}

function bullmqLoad(label: string, load: string): Comparison[] {
  const sides = { nodes: 1, other: 'One Redis, flushed each second', isInReadme: false };
  return [
    { label, work: `${load}: rate`, ...sides },
    { label: 'The same, CPU time per job', work: `${load}: CPU time per job`, ...sides },
  ];
}

export const PLAN: readonly Step[] = [
  inReadme(peer('kafka', 'batches-1k', 145, '--client platformatic --warm-ups 5')),
  inReadme({
    ...own(
      'codecs',
      620,
      `kafka --loads zstd,lz4,snappy --fetch-codecs default --warm-kafka 150 --warmups 1 ${WINDOWS}`,
    ),
    comparisons: [...codecRates('zstd', 'zstd'), ...codecRates('lz4', 'lz4'), ...codecRates('Snappy', 'snappy')],
  }),
  inReadme(peer('nats-always', 'append', 100, '--client single')),
  inReadme(peer('redis', 'singles', 70)),
  inReadme({
    ...peer('nats', 'partitions', 150, '--client single --partitions 1000'),
    rows: [
      [
        'Peak memory of all three servers: logdrive; NATS',
        'peak memory of all servers: logdrive, beside nats',
        'peak memory of all servers: nats',
      ],
    ],
  }),
  {
    ...own('log', 40, `http ${WINDOWS}`, ['HTTP POST, 100 connections', HTTP_POSTS]),
    headline: { label: 'HTTP appends under autocannon, 100 connections', figure: HTTP_POSTS, nodes: 3 },
  },
  inReadme({
    ...own('readers', 190, `readers --records 1 ${WINDOWS}`, [
      'Peak memory per reader: logdrive; JetStream; NATS core; `ws`',
      ...['logdrive', 'NATS JetStream', 'NATS core', 'ws'].map((system) => `${system}: peak memory per reader`),
    ]),
    comparisons: [
      ...readersBeside('NATS JetStream', 'NATS JetStream, 1 node, not flushed'),
      ...readersBeside('NATS core', 'NATS core, stores nothing'),
      ...readersBeside('ws', 'A bare `ws` broadcast, stores nothing'),
    ],
  }),
  inReadme(peer('bullmq', 'bulk', 80)),
  inReadme(peer('bullmq', 'named', 85)),
  inReadme(peer('bullmq', 'arrivals', 100)),
  {
    ...own(
      'kafka',
      270,
      `kafka --loads small ${WINDOWS}`,
      kafkaRow('Start to the first consumed record', 'start to the first consumed record'),
      kafkaRow('Resident memory of all nodes after that record', 'memory after the first record'),
      kafkaRow('The same after the load', 'memory after the load'),
    ),
    comparisons: [
      kafkaLoad('Producing with librdkafka on both systems', 'produce 100 B'),
      kafkaLoad('Consuming with librdkafka on both systems', 'consume 100 B'),
    ],
  },
  {
    // Only sizes are published, and they need no warm-up.
    ...own('kafka', 330, `kafka --loads zstd,java,idle --warmups 0 ${WINDOWS}`),
    comparisons: [
      ...jsonSizes('zstd'),
      ...jsonSizes("Java's defaults"),
      kafkaLoad('Bytes sent to a consumer of 250 partitions, of which one is active', 'sent with idle partitions'),
    ],
  },
  peer('redis', 'reading', 80),
  own('kafka', 220, `kafka --loads shared-batches,shared-singles --warmups 1 ${WINDOWS}`, portsRow(500), portsRow(1)),
  peer('kafka', 'batches', 145, '--client platformatic --warm-ups 5'),
  peer('bullmq-always', 'arrivals', 95),
  peer('redis', 'append', 75),
  {
    ...own('bullmq', 290, `bullmq --jobs 1000 ${WINDOWS}`),
    comparisons: [
      ...bullmqLoad('`addBulk()` of 500, concurrency 50', 'addBulk(), concurrency 50'),
      ...bullmqLoad('10 awaiting callers, concurrency 10', '10 producers, concurrency 10'),
      ...bullmqLoad('1 awaiting caller, concurrency 1', '1 producer, concurrency 1'),
      ...bullmqLoad('1 caller that awaits each `completed` event', 'one job at a time'),
    ],
  },
  peer('nats-always', 'batches', 70, '--client fast'),
  own(
    'delays',
    70,
    'delays --megabytes 40 --seconds 1 --compare 0',
    delayRow('One `append()` at a time, p50', 'lone append, p50'),
    delayRow('`producer.send()` at 100 records/s, p50', 'steady send(), p50'),
    delayRow('500 callers that await `append()`, p50', '500 callers, p50'),
    delayRow('20 appends/s beside a bulk load on 12 partitions, p50', 'beside a bulk load, p50'),
    delayRow('The same, p90', 'beside a bulk load, p90'),
    ['Rate of that bulk load', 'bulk load'],
    ['One named `enqueue()` at a time, p50', 'one named enqueue at a time, p50'],
    ['Busy share of 10 handlers of 20 ms', 'busy share of 10 handlers of 20 ms'],
  ),
  own('log', 15, 'singles --seconds 2 --repeats 3', [
    '200 connections, one append in flight each',
    'acknowledged, 200 connections',
  ]),
  own('log', 32, 'rate --rate 10000 --seconds 2', [
    'Producer to consumer, p50; p99',
    '10,000 records/s, due to consumed, p50',
    '10,000 records/s, due to consumed, p99',
  ]),
  own('operations', 22, 'failover --kills 5 --seconds 2', [
    'Pause in appends after SIGKILL of the leader',
    'longest time between two acks',
  ]),
  own('operations', 35, 'memory', [
    'Node memory, idle; while appending 2 GB',
    'idle, a node',
    'while appending, a node',
  ]),
  own(
    'operations',
    35,
    'mirror --megabytes 100 --seconds 2 --topics 100',
    ['Mirror: CPU time per 100 MB', 'processor time per 100 MB'],
    ['Lag at 10,000 records/s, p99', 'lag, p99'],
    ['One round of state, 50 ms round trip', 'round of state'],
  ),
  own('jobs', 30, 'work --records 100000 --repeats 3', ['Jobs appended and completed, 150 handlers', 'settled']),
  own('jobs', 14, 'job-result --jobs 25 --repeats 3', [
    '`enqueue()` to `result()` on an idle cluster',
    'enqueue to result',
  ]),
  own('jobs', 30, 'urgent', [
    'An urgent job behind a million: enqueue to start; jobs that start first, at most',
    'enqueue to handler',
    'jobs that started first, at most',
  ]),
  own(
    'jobs',
    70,
    'reminders --ordered 1 --kills 1',
    ['A million named reminders with ordered keys: added memory, largest node', 'memory beyond an idle node'],
    ['SIGKILL of their leader to the next job', 'kill to first job'],
  ),
  own(
    'operations',
    20,
    'backup --gigabytes 0.4 --repeats 1',
    ['0.4 GB: full backup; increment with 1% new records', '0.4 GB, full backup', '0.4 GB, increment'],
    ['Bytes of the increment, relative to the full backup', '0.4 GB, bytes of the increment'],
    [
      'Peak memory of a full backup of 0.1 GB; of 0.4 GB',
      '0.1 GB, peak memory of the full backup',
      '0.4 GB, peak memory of the full backup',
    ],
  ),
  own(
    'scale',
    50,
    'streams --records 200000 --reads 1000 --subscribers 1000 --seconds 2',
    ['A million streams: memory per stream', 'memory of a stream'],
    ['Batched appends to random streams, 256 B', 'appended at random'],
    ['First record of a stream, p99', 'first record of any stream, p99'],
    ['Delivery at 10,000 records/s, p99', 'due to delivered, p99'],
    ['Restart until all are indexed', 'restart of a node until all streams are there'],
  ),
  own('scale', 35, 'idle --seconds 10', ['1,000 idle partitions: share of a core per node', 'of one core, a node']),
  own(
    'pipelines',
    70,
    'pipelines --only reading --seconds 2 --repeats 3 --compare 0',
    ['A sink whose call takes 5 ms: `run()`; plain `batches()` with a `save()` for each', 'sink, run()', 'sink, loop'],
    [
      'Eight partitions, 10 ms per record: `concurrency` 8; 1',
      'slow records, concurrency 8',
      'slow records, concurrency 1',
    ],
  ),
  own(
    'pipelines',
    80,
    'pipelines --only exactly-once --seconds 2 --repeats 5',
    exactlyOnceRow(1000),
    exactlyOnceRow(1),
  ),
  own('log', 20, 'tls --repeats 3', ['Throughput with TLS, relative to plaintext', 'share']),
  own('scale', 20, 'fanout --records 5000 --repeats 3', [
    'Deliveries to 1,000 subscribers',
    'delivered to 1000 subscribers of 1 nodes',
  ]),
  peer('bullmq', 'enqueue', 100, '--warm 6000'),
  peer('pg-boss', 'enqueue', 125, '--warm 6000'),
];
