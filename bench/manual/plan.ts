/**
 * The measurements of docs/performance.md, most important first, and the table rows that they fill. Sizes are chosen so
 * that the plan takes about 50 minutes on two cores.
 */

/** The marked sections of the page. Each shows the rows of its steps, and then their ratios to other systems. */
export const SECTIONS = ['queues', 'delays', 'log', 'pipelines', 'jobs', 'readers', 'scale', 'operations'] as const;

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
  /** The other system and its durability, in short. Its version comes from the result. */
  readonly peer: string;
}

export type Step = OwnStep | PeerStep;

function own(section: OwnStep['section'], seconds: number, command: string, ...rows: Row[]): OwnStep {
  return { section, seconds, command, rows };
}

function peer(name: string, seconds: number, command: string): PeerStep {
  return { peer: name, seconds, command };
}

function delayRow(label: string, figure: string): Row {
  return [label, figure, `${figure}, in floors`];
}

function readersRow(label: string, system: string): Row {
  const figures = ['CPU time per delivery', 'time to the last reader', 'peak memory per reader'];
  return [label, ...figures.map((figure) => `${system}: ${figure}`)];
}

export const PLAN: readonly Step[] = [
  own('queues', 135, 'peers --only bullmq --seconds 1'),
  own('queues', 260, 'peers --only pg-boss --seconds 3'),
  own(
    'delays',
    135,
    'delays --megabytes 40 --seconds 1',
    delayRow('One `append()` at a time, p50', 'lone append, p50'),
    delayRow('`producer.send()` at 100 records/s, p50', 'steady send(), p50'),
    delayRow('500 callers that await `append()`, p50', '500 callers, p50'),
    delayRow('20 appends/s beside a bulk load on 12 partitions, p50', 'beside a bulk load, p50'),
    delayRow('The same, p90', 'beside a bulk load, p90'),
    ['Rate of that bulk load', 'bulk load'],
  ),
  own(
    'readers',
    150,
    'readers',
    readersRow('logdrive', 'logdrive'),
    readersRow('A bare `ws` broadcast', 'ws'),
    readersRow('NATS core', 'NATS core'),
    readersRow('NATS JetStream', 'NATS JetStream'),
    ["logdrive's CPU time, relative to `ws`", 'CPU time ÷ ws'],
  ),
  own('log', 18, 'produce --repeats 3', ['Batched appends', 'acknowledged']),
  own('log', 14, 'produce --size 1024 --records 100000 --repeats 3', ['Batched appends, 1 KiB', 'acknowledged values']),
  own(
    'log',
    30,
    'latency --seconds 1 --repeats 3',
    ['One append at a time, p50; p99', 'append() p50', 'append() p99'],
    ['Cold, p50', 'append() p50, cold'],
  ),
  own('log', 15, 'singles --seconds 2 --repeats 3', [
    '200 connections, one append in flight each',
    'acknowledged, 200 connections',
  ]),
  own('log', 15, 'http --seconds 2 --repeats 3', ['HTTP POST, 100 connections', 'POST of one record, 100 connections']),
  own('log', 32, 'rate --rate 10000 --seconds 2', [
    'Producer to consumer, p50; p99',
    '10,000 records/s, due to consumed, p50',
    '10,000 records/s, due to consumed, p99',
  ]),
  own('log', 15, 'consume --repeats 3', ['Reading by record; by batch', 'for await (record)', 'batches()']),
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
  peer('NATS, flushed', 80, 'peers --only nats-always --seconds 0.7'),
  peer('NATS, not flushed', 130, 'peers --only nats --seconds 0.7 --kills 1'),
  peer('Redis, flushed, no replica', 55, 'peers --only redis --seconds 0.5'),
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
  own('queues', 15, 'job-list'),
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
  peer('Kafka, not flushed', 500, 'peers --only kafka --seconds 1 --repeats 2 --kills 1'),
  own(
    'pipelines',
    240,
    'pipelines',
    ['A sink whose call takes 5 ms: `run()`; plain `batches()` with a `save()` for each', 'sink, run()', 'sink, loop'],
    ['Ratio of the two', 'sink, ratio'],
    [
      'Eight partitions, 10 ms per record: `concurrency` 8; 1',
      'slow records, concurrency 8',
      'slow records, concurrency 1',
    ],
    ['Ratio of the two', 'slow records, ratio'],
  ),
  own('log', 20, 'tls --repeats 3', ['Throughput with TLS, relative to plaintext', 'share']),
  own('scale', 20, 'fanout --records 5000 --repeats 3', [
    'Deliveries to 1,000 subscribers',
    'delivered to 1000 subscribers of 1 nodes',
  ]),
  peer('NATS, not flushed', 115, 'peers --only nats --partitions 1000 --seconds 1 --repeats 2'),
  peer('NATS, flushed', 135, 'peers --only nats-always --partitions 1000 --seconds 1 --repeats 2'),
  peer('etcd', 90, 'peers --only etcd --seconds 1 --kills 1'),
];
