/** Real logdrive nodes with the Kafka listener, which keep their ports when they restart. */
import { randomBytes } from 'node:crypto';
import { type Client, connect, utf8 } from '../../../src/client/index.ts';
import { TestCluster } from '../../processes/support/test-cluster.ts';
import type { TestNode } from '../../processes/support/test-node.ts';
import { type TestCertificates, testCertificates } from '../../support/certificates.ts';
import { eventually } from '../../support/eventually.ts';
import { freePorts } from '../../support/free-ports.ts';
import { WAIT_MS } from './program.ts';

export interface ListenerClusterOptions {
  readonly nodes: number;
  /** With TLS, and without anonymous clients. */
  readonly isSecure?: boolean;
  readonly flags?: readonly string[];
}

export interface StoredRecord {
  readonly partition: number;
  readonly offset: number;
  readonly key: string | undefined;
  readonly value: string;
}

export class ListenerCluster implements AsyncDisposable {
  readonly adminToken: string = `ld_${randomBytes(8).toString('hex')}_${randomBytes(32).toString('base64url')}`;
  readonly kafkaPorts: readonly number[];
  readonly certificates: TestCertificates | undefined;
  readonly #cluster: TestCluster;
  #client: Client | undefined;

  private constructor(cluster: TestCluster, kafkaPorts: readonly number[], certificates?: TestCertificates) {
    this.#cluster = cluster;
    this.kafkaPorts = kafkaPorts;
    this.certificates = certificates;
  }

  static async start({ nodes, isSecure = false, flags = [] }: ListenerClusterOptions): Promise<ListenerCluster> {
    const processes = await TestCluster.create({ nodes, flags, start: false });
    const hosts = Object.fromEntries(processes.nodes.map(({ id, host }) => [id, host]));
    const certificates = isSecure ? await testCertificates(hosts) : undefined;
    const cluster = new ListenerCluster(processes, await freePorts(nodes), certificates);
    try {
      await Promise.all(cluster.nodes.map((node) => cluster.startNode(node)));
      const login = certificates && { ca: certificates.ca, auth: { token: cluster.adminToken } };
      cluster.#client = await eventually(() => connect(cluster.urls, login), { what: 'a login', timeoutMs: WAIT_MS });
      return cluster;
    } catch (error) {
      await cluster[Symbol.asyncDispose]();
      throw error;
    }
  }

  /** logdrive's own client, as an administrator. */
  get client(): Client {
    return this.#client!;
  }

  /** A folder for the files of a test, which is removed with the cluster. */
  get dir(): string {
    return this.#cluster.dir;
  }

  get nodes(): readonly TestNode[] {
    return this.#cluster.nodes;
  }

  get urls(): string[] {
    return this.nodes.map(({ address }) => `${this.certificates ? 'https' : 'http'}://${address}`);
  }

  /** The value of `bootstrap.servers`. */
  get bootstrap(): string {
    return this.kafkaPorts.map((port) => `127.0.0.1:${port}`).join(',');
  }

  async startNode(node: TestNode): Promise<void> {
    const flags = ['--kafka-listen', `127.0.0.1:${this.kafkaPorts[this.nodes.indexOf(node)]}`];
    if (this.certificates) flags.push('--tls-dir', this.certificates.dirOf(node.id), '--auth-anonymous', 'no');
    node.start({ flags, env: this.certificates ? { LOGDRIVE_FIRST_TOKEN: this.adminToken } : {} });
    await node.reportsReady(WAIT_MS);
  }

  /** Sends SIGKILL to the leader of partition 0. */
  async killLeader(topic: string): Promise<void> {
    const find = async (): Promise<TestNode | undefined> => {
      const { partitions } = await this.client.admin.describeTopic(topic);
      return this.nodes.find(({ id }) => id === partitions[0]?.leader);
    };
    const leader = await eventually(find, { what: `a leader of ${topic}`, timeoutMs: WAIT_MS });
    await leader.kill();
  }

  /** The records of a topic as logdrive's client reads them, ordered by partition and offset. */
  async read(topic: string): Promise<StoredRecord[]> {
    const records: StoredRecord[] = [];
    for await (const { partition, offset, key, value } of this.client.topic(topic, utf8).subscribe({ to: 'tail' })) {
      records.push({ partition, offset, key, value });
    }
    return records.sort((a, b) => a.partition - b.partition);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#client?.close();
    await this.#cluster[Symbol.asyncDispose]();
    await this.certificates?.[Symbol.asyncDispose]();
  }
}
