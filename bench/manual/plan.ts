/**
 * The measurements of docs/performance.md, most important first, and the table rows that they fill. Sizes are chosen so
 * that the plan takes about half an hour on two cores.
 */

/** The marked sections of the page that hold figures of logdrive alone. */
export const SECTIONS = ['log', 'jobs', 'scale', 'operations'] as const;

/** The label of a row, and the names of the figures that it shows. */
export type Row = readonly [label: string, ...figures: string[]];

interface Command {
  /** The arguments after `npm run bench --`, separated by spaces. They also identify the stored result. */
  readonly command: string;
  /** The expected duration on two idle cores, from which the time limit is derived. */
  readonly seconds: number;
}

export interface OwnStep extends Command {
  readonly section: (typeof SECTIONS)[number];
  readonly rows: readonly Row[];
}

export interface PeerStep extends Command {
  /** The short name of the other system. Its version comes from the result. */
  readonly peer: string;
}

export type Step = OwnStep | PeerStep;

function own(section: OwnStep['section'], seconds: number, command: string, ...rows: Row[]): OwnStep {
  return { section, seconds, command, rows };
}

function peer(name: string, seconds: number, command: string): PeerStep {
  return { peer: name, seconds, command };
}

function mixedRows(rate: string, label: string): Row[] {
  return [
    [`${label}: CPU in use`, `${rate}: CPU of all processes`],
    ['p99: consumer group; job', `${rate}: record to a consumer of a group, p99`, `${rate}: job to its handler, p99`],
    [
      'p99: stream reader; HTTP POST',
      `${rate}: record to the reader of its stream, p99`,
      `${rate}: HTTP POST until its response, p99`,
    ],
  ];
}

export const PLAN: readonly Step[] = [
  own('log', 14, 'produce --repeats 3', ['Batched appends', 'acknowledged']),
  own('log', 16, 'produce --size 1024 --records 200000 --repeats 3', ['Batched appends, 1 KiB', 'acknowledged values']),
  own(
    'log',
    28,
    'latency --seconds 1.5 --repeats 3',
    ['One append at a time, p50; p99', 'append() p50', 'append() p99'],
    ['Cold, p50', 'append() p50, cold'],
  ),
  own(
    'log',
    13,
    'singles --seconds 2 --repeats 3',
    ['200 connections, one append in flight each', 'acknowledged, 200 connections'],
    ['Cold', 'acknowledged, cold'],
  ),
  own('log', 12, 'http --seconds 2 --repeats 3', ['HTTP POST, 100 connections', 'POST of one record, 100 connections']),
  own('log', 32, 'rate --rate 10000 --seconds 3', [
    'Producer to consumer, p50; p99',
    '10,000 records/s, due to consumed, p50',
    '10,000 records/s, due to consumed, p99',
  ]),
  own('log', 12, 'consume --repeats 3', ['Reading by record; by batch', 'for await (record)', 'batches()']),
  own('jobs', 24, 'work --records 100000 --repeats 3', ['Jobs appended and completed, 150 handlers', 'settled']),
  own('jobs', 35, 'job-start', [
    'Append to start at 250 jobs/s, p50; p99',
    'append to start, p50',
    'append to start, p99',
  ]),
  own('operations', 28, 'failover --kills 7 --seconds 2', [
    'Pause in appends after SIGKILL of the leader',
    'longest time between two acks',
  ]),
  peer('NATS, flushed', 85, 'peers --only nats-always --seconds 1'),
  peer('NATS', 150, 'peers --only nats --seconds 1 --kills 1'),
  peer('Kafka', 255, 'peers --only kafka --seconds 1 --kills 1'),
  peer('Redis', 85, 'peers --only redis --seconds 0.5'),
  peer('etcd', 70, 'peers --only etcd --seconds 1 --kills 1'),
  peer('NATS, flushed', 135, 'peers --only nats-always --partitions 1000 --seconds 2 --repeats 2'),
  peer('NATS', 115, 'peers --only nats --partitions 1000 --seconds 2 --repeats 2'),
  peer('Kafka', 135, 'peers --only kafka --partitions 1000 --seconds 2 --repeats 2'),
  own(
    'operations',
    35,
    'mirror --megabytes 100 --seconds 3 --topics 100',
    ['Mirror: CPU time per 100 MB', 'processor time per 100 MB'],
    ['Lag at 10,000 records/s, p99', 'lag, p99'],
    ['One round of state, 50 ms round trip', 'round of state'],
  ),
  own(
    'scale',
    42,
    'streams --records 200000 --reads 1000 --subscribers 1000 --seconds 2',
    ['A million streams: memory per stream', 'memory of a stream'],
    ['Batched appends to random streams, 256 B', 'appended at random'],
    ['First record of a stream, p99', 'first record of any stream, p99'],
    ['Delivery at 10,000 records/s, p99', 'due to delivered, p99'],
    ['Restart until all are indexed', 'restart of a node until all streams are there'],
  ),
  own(
    'scale',
    65,
    'topics --seconds 2 --warm 2',
    ['100; 1,000 topics: batched appends', '100 topics, acknowledged', '1,000 topics, acknowledged'],
    ['One append in flight per topic', '100 topics, one in flight on each', '1,000 topics, one in flight on each'],
    ['Creating topics together, per topic', '1,000 topics, creating one'],
  ),
  own('operations', 25, 'memory', [
    'Node memory, idle; while appending 2 GB',
    'idle, a node',
    'while appending, a node',
  ]),
  own('operations', 22, 'start --repeats 3', ['`npm start` to first acknowledgment', 'npm start, empty directory']),
  own(
    'log',
    50,
    'mixed --seconds 3',
    ...mixedRows('light', 'Unsaturated, four loads at 50/s each'),
    ...mixedRows('heavy', 'Saturated, at 250/s each'),
  ),
  own('jobs', 15, 'job', [
    '`getJob()` beside a million waiting jobs, by id; by key',
    'dead job with steps',
    'oldest job by key',
  ]),
  own('log', 16, 'tls --repeats 3', ['Throughput with TLS, relative to plaintext', 'share']),
  own('scale', 18, 'fanout --records 5000 --repeats 3', [
    'Deliveries to 1,000 subscribers',
    'delivered to 1000 subscribers of 1 nodes',
  ]),
  own('jobs', 18, 'turns --jobs 100', [
    'Start of a job beside a million of another key, p99',
    'append to handler, p99',
  ]),
  own('scale', 30, 'idle --seconds 10', ['1,000 idle partitions: share of a core per node', 'of one core, a node']),
  own('jobs', 40, 'urgent', [
    'An urgent job behind a million: enqueue to start; jobs that start first, at most',
    'enqueue to handler',
    'jobs that started first, at most',
  ]),
  own(
    'jobs',
    90,
    'reminders',
    ['A million named reminders with keys: added memory, largest node', 'memory beyond an idle node'],
    ['SIGKILL of their leader to the next job', 'kill to first job'],
  ),
  own('jobs', 300, 'failures', ['Node memory after a million failures with 4 KB stacks', 'memory, largest node']),
  own('jobs', 80, 'failures --stack 0', ['Node memory after a million without stacks', 'memory, largest node']),
];
