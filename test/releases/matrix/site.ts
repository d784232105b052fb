/** A cluster of real nodes that runs a release or today's build, with the same directories and ports. */
import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { type Client, connect } from '../../../src/client/index.ts';
import { TestCluster } from '../../processes/support/test-cluster.ts';
import { freePorts } from '../../support/free-ports.ts';
import { HANG_MS } from '../../support/real-time.ts';
import type { Released, Version } from '../../support/released.ts';
import { isSince } from './kind.ts';

/** Small segments are sealed, compacted, packed and archived after a few records. */
const SIZES = [
  '--wal-segment-bytes',
  '65536',
  '--limits-batch-bytes-max',
  '65536',
  '--limits-record-bytes-max',
  '32768',
];
/** An election may repeat a job, so a busy machine must not cause one. */
const ELECTIONS = ['--raft-election-ms-min', '2000', '--raft-election-ms-max', '3000'];
const PATIENT = { connectTimeoutMs: HANG_MS, requestTimeoutMs: HANG_MS };

export class Site implements AsyncDisposable {
  readonly cluster: TestCluster;
  readonly kafkaBrokers: readonly string[];
  readonly #clients: Client[] = [];
  #release: Released | undefined;

  private constructor(cluster: TestCluster, kafkaBrokers: readonly string[]) {
    this.cluster = cluster;
    this.kafkaBrokers = kafkaBrokers;
  }

  static async create(nodes: number): Promise<Site> {
    const cluster = await TestCluster.create({ nodes, flags: [...SIZES, ...ELECTIONS], start: false });
    await mkdir(join(cluster.dir, 'archive'));
    return new Site(
      cluster,
      (await freePorts(nodes)).map((port) => `127.0.0.1:${port}`),
    );
  }

  get servers(): string {
    return this.cluster.servers;
  }

  /** Starts the nodes of a release, or today's nodes, and returns a client of the same version. */
  async start(release?: Released): Promise<Client> {
    this.#release = release;
    for (const [at, node] of this.cluster.nodes.entries()) {
      const flags = this.#flagsByRelease(at).flatMap(([since, flags]) =>
        release === undefined || isSince(release.version, since) ? flags : [],
      );
      node.start({ flags, ...(release && { executable: release.executable }) });
    }
    await this.cluster.start();
    return await this.connect();
  }

  /** Opens a client of the running version. kill() closes it. */
  async connect(): Promise<Client> {
    const library = (await this.#release?.client()) ?? { connect };
    const client = await library.connect(this.servers.split(','), PATIENT);
    this.#clients.push(client);
    return client;
  }

  /** Sends SIGKILL to all nodes at once, and then closes the clients. */
  async kill(): Promise<void> {
    await Promise.all(this.cluster.nodes.map((node) => node.kill()));
    await Promise.all(this.#clients.splice(0).map((client) => client.close()));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.kill();
    await this.cluster[Symbol.asyncDispose]();
  }

  #flagsByRelease(node: number): (readonly [since: Version, flags: readonly string[]])[] {
    return [
      ['0.2.0', ['--auth-anonymous', 'yes']],
      // Packing waits for the compaction, because an interrupted pass is retried only after a minute.
      ['0.4.0', ['--wal-pack-after-ms', '4000']],
      ['0.8.0', ['--kafka-listen', this.kafkaBrokers[node]!]],
      ['0.10.0', ['--kafka-transactions', '--archive-url', join(this.cluster.dir, 'archive')]],
    ];
  }
}
