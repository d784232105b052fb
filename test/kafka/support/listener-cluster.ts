/** Real logdrive nodes with the Kafka listener, which keep their ports when they restart. */
import { randomBytes } from 'node:crypto';
import type { Properties } from '../../../bench/kafka/apache-kafka.ts';
import { type Client, connect, utf8 } from '../../../src/client/index.ts';
import { Relay } from '../../../src/tools/crash-lab/relay.ts';
import { TestCluster, type TestClusterOptions } from '../../processes/support/test-cluster.ts';
import type { TestNode } from '../../processes/support/test-node.ts';
import { type TestCertificates, testCertificates } from '../../support/certificates.ts';
import { eventually } from '../../support/eventually.ts';
import { freePorts } from '../../support/free-ports.ts';
import { Released, type Version } from '../../support/released.ts';
import { WAIT_MS } from './program.ts';

export interface ListenerClusterOptions extends Pick<TestClusterOptions, 'flags' | 'env' | 'route'> {
  readonly nodes: number;
  /** With TLS, and without anonymous clients. */
  readonly isSecure?: boolean;
  /** The nodes have the shared port instead of the ordinary one. */
  readonly shared?: { readonly advertise?: string };
  /** Clients reach the ordinary port through `relays`. */
  readonly isRelayed?: boolean;
  /** The nodes run this version, without a Kafka listener, until upgrade(). */
  readonly release?: Version;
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
  relays: readonly Relay[] = [];
  readonly #cluster: TestCluster;
  #shared: ListenerClusterOptions['shared'];
  #client: Client | undefined;

  private constructor(cluster: TestCluster, kafkaPorts: readonly number[], certificates?: TestCertificates) {
    this.#cluster = cluster;
    this.kafkaPorts = kafkaPorts;
    this.certificates = certificates;
  }

  static async start(options: ListenerClusterOptions): Promise<ListenerCluster> {
    const { nodes, isSecure = false, shared, isRelayed, release, ...rest } = options;
    const processes = await TestCluster.create({ ...rest, nodes, start: false });
    const hosts = Object.fromEntries(processes.nodes.map(({ id, host }) => [id, host]));
    const certificates = isSecure ? await testCertificates(hosts) : undefined;
    const cluster = new ListenerCluster(processes, await freePorts(nodes), certificates);
    cluster.#shared = shared;
    try {
      if (isRelayed) cluster.relays = await Promise.all(cluster.kafkaPorts.map((port) => Relay.open(port)));
      const released = release && (await Released.build(release));
      await Promise.all(cluster.nodes.map((node) => cluster.startNode(node, released)));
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

  /** The settings with which a driver logs in as the administrator. */
  get adminLogin(): Properties {
    if (this.certificates === undefined) return {};
    return {
      'security.protocol': 'SASL_SSL',
      'ssl.ca.location': this.certificates.caFile,
      'sasl.mechanism': 'PLAIN',
      'sasl.username': 'admin',
      'sasl.password': this.adminToken,
    };
  }

  async startNode(node: TestNode, released?: Released): Promise<void> {
    const flags = released ? [] : this.#listenerFlags(node);
    if (this.certificates) flags.push('--tls-dir', this.certificates.dirOf(node.id), '--auth-anonymous', 'no');
    const env = this.certificates ? { LOGDRIVE_FIRST_TOKEN: this.adminToken } : {};
    node.start({ flags, env, ...(released && { executable: released.executable }) });
    await node.reportsReady(WAIT_MS);
  }

  #listenerFlags(node: TestNode): string[] {
    const address = `127.0.0.1:${this.kafkaPorts[this.nodes.indexOf(node)]}`;
    const relay = this.relays[this.nodes.indexOf(node)];
    if (relay !== undefined) return ['--kafka-listen', address, '--kafka-advertise', `127.0.0.1:${relay.port}`];
    if (this.#shared === undefined) return ['--kafka-listen', address];
    return ['--kafka-shared-listen', address, '--kafka-shared-advertise', this.#shared.advertise ?? address];
  }

  /** Restarts each node with this build, and raises the feature level. */
  async upgrade(): Promise<void> {
    for (const node of this.nodes) {
      await node.drain(WAIT_MS);
      await this.startNode(node);
    }
    const raise = (): Promise<boolean> => this.client.admin.upgradeCluster().then(() => true);
    await eventually(raise, { what: 'the newest feature level', timeoutMs: WAIT_MS });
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
    for (const relay of this.relays) await relay.close();
    await this.#cluster[Symbol.asyncDispose]();
    await this.certificates?.[Symbol.asyncDispose]();
  }
}
