/** One node with all its listeners, and the means to reach it. It ends with the test. */
import { expect, onTestFinished } from 'vitest';
import { type Client, connect, type ExactlyOnceBatch, LogError } from '../../../src/client/index.ts';
import { type Broker, type BrokerConfig, createBroker } from '../../../src/index.ts';
import { createLogger } from '../../../src/server/index.ts';
import { connectTo } from '../../server/kafka/support/connect.ts';
import type { Wire } from '../../server/kafka/support/wire.ts';
import { type Finished, logdrive, type RunOptions } from '../../support/command.ts';
import { eventually } from '../../support/eventually.ts';
import type { Released } from '../../support/released.ts';
import { fromBatch, type Json } from './forms.ts';
import type { Content, TopicKind } from './records.ts';

export type KafkaPort = 'kafkaAddress' | 'kafkaSharedAddress';

export interface SiteOptions {
  readonly config?: BrokerConfig | undefined;
  /** Supplies the node, the client and the commands in place of today's. */
  readonly release?: Released | undefined;
}

const ANY_PORT = '127.0.0.1:0';
const SETTINGS = { plain: {}, compacted: { compaction: { keepsEmpty: true } }, streams: { streams: true } } as const;

export class Site {
  readonly broker: Broker;
  readonly client: Client;
  readonly #run: RunOptions['run'];
  readonly #wires = new Map<KafkaPort, Wire>();
  #names = 0;

  private constructor(broker: Broker, client: Client, run: RunOptions['run']) {
    [this.broker, this.client, this.#run] = [broker, client, run];
  }

  static async start({ config, release }: SiteOptions = {}): Promise<Site> {
    const errors: string[] = [];
    const logger = createLogger({ level: 'error', isPretty: false, stream: { write: (line) => errors.push(line) } });
    const kafka = { listen: ANY_PORT, sharedListen: ANY_PORT };
    const create = (await release?.module('logdrive'))?.createBroker ?? createBroker;
    const broker = await create({ storage: 'memory', listen: ANY_PORT, kafka, logger, ...config });
    await broker.ready();
    const client = await ((await release?.client())?.connect ?? connect)(broker.url!);
    onTestFinished(async () => {
      await client.close();
      await broker.stop();
      expect(errors).toEqual([]);
    });
    return new Site(broker, client, await release?.commandLine());
  }

  /** A name that nothing on this node has yet. All have the same length. */
  newName(): string {
    return `n${String(this.#names++).padStart(5, '0')}`;
  }

  async newTopic(kind: TopicKind): Promise<string> {
    return (await this.client.admin.createTopic({ name: this.newName(), partitions: 1, ...SETTINGS[kind] })).name;
  }

  async tail(topic: string): Promise<number> {
    return (await this.client.topic(topic).tail()).offset;
  }

  /** Waits until the topic has this tail. */
  async filled(topic: string, tail: number): Promise<void> {
    await eventually(async () => (await this.tail(topic)) >= tail, { what: `${tail} records in ${topic}` });
  }

  /** The records as they are stored. */
  async stored(topic: string, from = 0): Promise<Content[]> {
    const records: Content[] = [];
    for (let offset = from, tail = await this.tail(topic); offset < tail;) {
      const { batches, nextOffset } = await this.client.topic(topic).readBatches({ from: { offset } });
      records.push(...batches.flatMap(({ bytes }) => fromBatch(bytes)));
      offset = nextOffset;
    }
    return records;
  }

  /** Runs a handler with `exactlyOnce` over the records of a topic. @throws the first failure of a batch. */
  async commit(topic: string, handler: (batch: ExactlyOnceBatch<Uint8Array>) => void): Promise<void> {
    await using subscription = this.client.topic(topic).subscribe({ group: this.newName() });
    const ended = new AbortController();
    const failure = async (): Promise<void> => {
      for await (const event of this.client.events({ signal: ended.signal }))
        if (event.kind === 'batch-failed') throw event.error;
    };
    const running = subscription.run(handler, { exactlyOnce: true });
    await Promise.race([running, failure(), subscription.caughtUp()]).finally(() => ended.abort());
  }

  /** @param request The method and the path. @throws LogError for a problem document. */
  async http(request: string, init: RequestInit = {}): Promise<Response> {
    const [method, path] = request.split(' ') as [string, string];
    const response = await fetch(new URL(path, this.broker.url!.replace(/^ws/, 'http')), { method, ...init });
    if (response.ok) return response;
    const { code, detail }: Json = await response.json();
    throw new LogError(code, detail);
  }

  async send(request: string, type: string, body: string | Uint8Array): Promise<string> {
    return await (await this.http(request, { headers: { 'content-type': type }, body: body as string })).text();
  }

  async json(request: string, body?: object): Promise<Json> {
    if (body === undefined) return await (await this.http(request)).json();
    return JSON.parse((await this.send(request, 'application/json', JSON.stringify(body))) || '{}');
  }

  async kafka(port: KafkaPort): Promise<Wire> {
    if (!this.#wires.has(port)) this.#wires.set(port, await connectTo(this.broker[port]!));
    return this.#wires.get(port)!;
  }

  /** @throws Error with the command's messages, unless it exits with 0. */
  async command(words: readonly string[], stdin: string | Uint8Array = ''): Promise<Finished['stdout']> {
    const options = { stdin, ...(this.#run && { run: this.#run }) };
    const { code, stdout, stderr } = await logdrive([...words, '-s', this.broker.url!], options);
    if (code !== 0) throw new Error(stderr);
    return stdout;
  }
}
