/**
 * Programs without retries, as they run while a cluster is upgraded: each call is made once, at its time, whatever
 * became of those before it, and each failure counts.
 *
 * A program has the addresses of all nodes in an order of its own, as it would get them from a name with several
 * addresses. One that refuses the connection received no request, so the next address is used: curl, browsers and
 * Node.js do that by themselves. Everything after the connection stands counts, whichever node it happens on.
 */
import { Agent, request } from 'node:http';
import type { Client, ConnectOptions } from '../../../src/client/index.ts';

export const TOPIC = 'load';
export const PARTITIONS = 3;

export interface Call {
  readonly program: string;
  readonly kind: 'append' | 'read of its own' | 'read of the tail';
  /** performance.now() */
  readonly startedMs: number;
  readonly tookMs: number;
  /** Why it failed. */
  readonly failure: string | undefined;
}

/** One way to make calls. */
export interface Program {
  append(value: string, partition: number): Promise<Place>;
  /** One record at most; `offset` undefined: what is new at the tail, linearizable. */
  read(partition: number, offset: number | undefined): Promise<void>;
  close(): Promise<void>;
}

export interface Place {
  readonly partition: number;
  readonly offset: number | null | undefined;
}

type ClientLibrary = typeof import('../../../src/client/index.ts');

export class ClientProgram implements Program {
  readonly #client: Client;
  readonly #topic: ReturnType<Client['topic']>;
  readonly #producer: ReturnType<ReturnType<Client['topic']>['producer']>;
  #count = 0;

  private constructor(client: Client) {
    this.#client = client;
    this.#topic = client.topic(TOPIC);
    this.#producer = this.#topic.producer();
  }

  static async open(library: ClientLibrary, addresses: readonly string[], options: ConnectOptions): Promise<Program> {
    return new ClientProgram(await library.connect(addresses, options));
  }

  /** Both ways that the library has, in turn. */
  append(value: string, partition: number): Promise<Place> {
    const record = { value: Buffer.from(value), partition };
    return this.#count++ % 2 === 0 ? this.#producer.send(record) : this.#topic.append(record);
  }

  async read(partition: number, offset: number | undefined): Promise<void> {
    if (offset === undefined) await this.#topic.read({ partition, from: 'latest', level: 'linearizable' });
    else await this.#topic.read({ partition, from: { offset }, maxBytes: 1 });
  }

  async close(): Promise<void> {
    await this.#client.close();
  }
}

/** Plain HTTP/1.1, with a connection that is kept or with one a request. */
export class HttpProgram implements Program {
  readonly #addresses: readonly string[];
  readonly #agent: Agent;

  constructor(addresses: readonly string[], keepAlive: boolean) {
    this.#addresses = addresses;
    this.#agent = new Agent({ keepAlive });
  }

  async append(value: string, partition: number): Promise<Place> {
    return (await this.#call('POST', `?partition=${partition}`, value)) as Place;
  }

  async read(partition: number, offset: number | undefined): Promise<void> {
    const where = offset === undefined ? 'offset=latest&level=linearizable' : `offset=${offset}&maxBytes=1&limit=1`;
    await this.#call('GET', `?partition=${partition}&${where}`);
  }

  async close(): Promise<void> {
    this.#agent.destroy();
  }

  async #call(method: string, query: string, body?: string): Promise<unknown> {
    for (const address of this.#addresses) {
      try {
        return await this.#callAt(address, method, query, body);
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code !== 'ECONNREFUSED') throw error;
      }
    }
    throw new Error('every node refuses connections');
  }

  #callAt(address: string, method: string, query: string, body: string | undefined): Promise<unknown> {
    return new Promise((resolve, reject) => {
      const url = `http://${address}/v1/topics/${TOPIC}/records${query}`;
      const call = request(url, { method, agent: this.#agent }, (answer) => {
        let text = '';
        answer.setEncoding('utf8');
        answer.on('data', (part: string) => {
          text += part;
        });
        answer.on('error', reject);
        answer.on('end', () => {
          if (answer.statusCode === 200) resolve(JSON.parse(text));
          else reject(new Error(`${answer.statusCode} ${text}`));
        });
      });
      call.on('error', reject);
      call.end(body);
    });
  }
}

/** How often it is looked which calls are due. */
const STEP_MS = 5;

/** Makes the calls of one program, `perSecond` of them, and notes what became of each. */
export class Caller {
  readonly calls: Call[] = [];
  /** The position of each acknowledged value. */
  readonly acked: Map<string, Place> = new Map();
  readonly #name: string;
  readonly #program: Program;
  /** The offset of the last value in each partition. */
  readonly #ownOffsets: (number | undefined)[] = [];
  readonly #underWay = new Set<Promise<void>>();
  readonly #timer: NodeJS.Timeout;
  #count = 0;

  constructor(name: string, program: Program, perSecond: number) {
    this.#name = name;
    this.#program = program;
    const beganMs = performance.now();
    this.#timer = setInterval(() => {
      const due = ((performance.now() - beganMs) * perSecond) / 1_000;
      while (this.#count < due) this.#begin(this.#count++);
    }, STEP_MS);
  }

  /** Resolves when the last call has ended. */
  async stop(): Promise<void> {
    clearInterval(this.#timer);
    await Promise.all(this.#underWay);
    await this.#program.close();
  }

  #begin(number: number): void {
    const call = this.#call(number);
    this.#underWay.add(call);
    void call.then(() => this.#underWay.delete(call));
  }

  async #call(number: number): Promise<void> {
    const partition = number % PARTITIONS;
    const own = this.#ownOffsets[partition];
    const isRead = number % 5 === 0 && own !== undefined;
    const kind = !isRead ? 'append' : number % 10 === 0 ? 'read of the tail' : 'read of its own';
    const startedMs = performance.now();
    let failure: string | undefined;
    try {
      if (kind === 'append') {
        const value = `${this.#name}/${number}`;
        const place = await this.#program.append(value, partition);
        this.acked.set(value, place);
        this.#ownOffsets[partition] = place.offset ?? undefined;
      } else {
        await this.#program.read(partition, kind === 'read of its own' ? own : undefined);
      }
    } catch (error) {
      const { code, message } = error as NodeJS.ErrnoException;
      failure = `${code ?? ''} ${message}`.trim();
    }
    const tookMs = performance.now() - startedMs;
    this.calls.push({ program: this.#name, kind, startedMs, tookMs, failure });
  }
}
