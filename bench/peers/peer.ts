/**
 * A system in the comparison, which the bench starts on loopback, with the client libraries that its users would
 * choose. logdrive is one of them, so that all are measured in the same way.
 *
 * The bench starts the servers. Each client library runs in its own process (client-main.ts), which receives its
 * `settings` as JSON.
 */
import type { ProcessSample } from '../process-use.ts';
import type { BenchContext } from '../scenario.ts';
import type { PeersDir } from './peers-dir.ts';

/** One connection, which allows several sends in flight. */
export interface Sender {
  /** Resolves when the record is acknowledged. */
  send(value: Uint8Array): Promise<unknown>;
  close(): Promise<void>;
}

/**
 * A client library that is connected to a running system. Methods that the library does not support are missing and not
 * measured.
 */
export interface Driver {
  createTopic(topic: string): Promise<void>;
  /** Frees disk space, if the system supports that. */
  deleteTopic?(topic: string): Promise<void>;
  sender?(topic: string): Promise<Sender>;
  /** Sends for the given time as fast as possible. @returns the number of records and the elapsed time. */
  produce?(topic: string, load: ProduceLoad): Promise<Throughput>;
  /** Reads a topic once from its start. @throws if records are missing. */
  consume?(topic: string, records: number): Promise<Throughput>;
  /** Index of the node that leads the topic; undefined while there is no leader. */
  leader?(topic: string): Promise<number | undefined>;
  /** Appends for the given time, while workers of the same process settle each record. Resolves with the last one. */
  work?(topic: string, load: ProduceLoad): Promise<Throughput>;
  /** Creates a job queue, and connects its clients. */
  openQueue?(spec: QueueSpec): Promise<JobQueue>;
  /** True if the worker polls, so that the rate of awaiting callers would depend on its polling interval. */
  readonly polls?: true;
  /** Creates partitions for spread(), as many topics or streams as the system needs for them. */
  createPartitions?(name: string, partitions: number): Promise<void>;
  /** Keeps one record in flight on each of these partitions for the given time. */
  spread?(name: string, partitions: number, load: ProduceLoad): Promise<Throughput>;
  close(): Promise<void>;
}

export interface QueueSpec {
  readonly name: string;
  /**
   * 'plain': no names, and no results. 'named': each job has a unique name, and its result is stored. 'default': no
   * names, but results, as with the defaults of `client.queue()`.
   */
  readonly jobs: 'plain' | 'named' | 'default';
  /** How many jobs may run at a time. */
  readonly handlers: number;
  /** Clients that add jobs, each with its own connections. The worker has another. Default: 1. */
  readonly clients?: number;
}

export interface JobValue {
  readonly n: number;
  readonly text: string;
}

export interface JobQueue {
  /** Resolves when the job is acknowledged. */
  add(job: JobValue, client: number): Promise<unknown>;
  addAll(jobs: readonly JobValue[]): Promise<unknown>;
  /** Starts the worker. The handler returns the job's result, or a promise of it. */
  work(handler: (job: JobValue) => unknown): Promise<void>;
  /** Makes a worker that polls fetch at once. It is called after the last job, so that no rate includes that wait. */
  wake?(): void;
  /** Ends the worker. Resolves when the completions of its jobs are acknowledged. */
  drain(): Promise<void>;
  /** Deletes the queue, and closes its clients. */
  remove(): Promise<void>;
}

export interface ProduceLoad {
  readonly values: readonly Uint8Array[];
  readonly seconds: number;
}

export interface Throughput {
  readonly records: number;
  readonly seconds: number;
}

/** The methods of an opened driver. */
export type Offer = Partial<
  Record<'sender' | 'produce' | 'consume' | 'leader' | 'work' | 'spread' | 'openQueue' | 'polls', true>
>;

/** Name of the driver, for the client process. */
export type DriverName = 'logdrive' | 'nats' | 'kafkajs' | 'platformatic' | 'redis' | 'bullmq' | 'pg-boss';

export interface ClientSpec {
  /** Library and version, such as 'kafkajs 2.2.4'. */
  readonly label: string;
  readonly driver: DriverName;
  readonly settings: unknown;
  /** Targets for logdrive / peer by kind of work. Only for work that the client supports. */
  readonly targets?: Partial<Record<RatioName, number>>;
}

/** Names of the ratios. Each kind of work gives one figure. */
export type RatioName =
  | 'produce 100 B'
  | 'produce 1 KiB'
  | 'consume 100 B'
  | 'one in flight p50'
  | 'one in flight p99'
  | 'one in flight p50, cold'
  | 'singles'
  | 'work'
  | 'failover gap'
  | JobRatioName
  | PartitionsName;

export type JobRatioName =
  | '50 awaiting callers, 50 handlers'
  | '50 awaiting callers, 50 handlers, names and results'
  | '50 awaiting callers, 10 handlers, names and results'
  | 'independent arrivals: time to start, p50'
  | 'independent arrivals: time to start, p99'
  | 'independent arrivals: CPU time per job'
  | 'one named enqueue at a time, p50'
  | 'bulk: lists of 500, 500 handlers';

/** The name of the ratio for a number of busy partitions, such as '1,000 partitions'. */
export type PartitionsName = `${string} partitions`;

export interface NamedSample {
  readonly name: string;
  readonly sample: ProcessSample;
}

/** A running system. The cleanup that it was started with stops it. */
export interface RunningPeer {
  /** Version, replicas and durability of an acknowledgement: 'NATS JetStream 2.15.2, R3, ...'. */
  readonly label: string;
  readonly clients: readonly ClientSpec[];
  /** Resources used by the servers. */
  look(): Promise<readonly NamedSample[]>;
  /** Kills a node with SIGKILL; undefined if the system has no failover. */
  killNode?(at: number): Promise<void>;
  /** Restarts the node, and waits until it is ready. */
  restartNode?(at: number): Promise<void>;
}

export interface Peer {
  /** Name for --only. */
  readonly name: string;
  /** Missing programs, with instructions for their installation; empty if the system can run. */
  missing(tools: PeersDir): Promise<string[]>;
  /** Starts the system in a new directory below that of the context. */
  start(context: BenchContext, tools: PeersDir, dir: string): Promise<RunningPeer>;
}

export type Environment = Readonly<Record<string, string>>;

export interface PortSettings {
  readonly port: number;
}

/** A system of one server, without its client libraries. */
export interface StartedServer extends Pick<RunningPeer, 'label' | 'look'> {
  readonly settings: PortSettings;
}

/** A job queue on one server. Its one client has PortSettings. */
export interface QueuePeer extends Peer {
  /** @param env Added to the server's environment. */
  start(context: BenchContext, tools: PeersDir, dir: string, env?: Environment): Promise<RunningPeer>;
}
