/**
 * Feeds an application, and checks what it commits. The topic NAME-in gets the numbers from 0 as values, and the keys
 * take turns. Each output topic must get exactly one record per input, whose value begins with that number.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { onTestFailed } from 'vitest';
import type { Properties } from '../../../../bench/kafka/apache-kafka.ts';
import { driverOf, IDEMPOTENT } from '../../clients/drivers.ts';
import type { Program } from '../../support/program.ts';
import type { Site } from './sites.ts';

export const KEYS = 12;
const READ_PAUSE_MS = 700;

export interface Launch {
  readonly site: Site;
  /** The application's group, and the beginning of its topics and transactional ids. */
  readonly name: string;
  /** Counts from 0. A restarted instance keeps its number. */
  readonly instance: number;
  /** The addresses and the login, under the names of librdkafka. */
  readonly settings: Properties;
}

export interface Application {
  /** The endings of the output topics' names. */
  readonly outputs: readonly string[];
  valueFor(input: number): string;
  start(launch: Launch): Program;
}

export interface Mistakes {
  readonly missing: readonly string[];
  /** Values that are repeated, aborted or miscounted. */
  readonly surplus: readonly string[];
}

export const NO_MISTAKES: Mistakes = { missing: [], surplus: [] };

export class Pipeline {
  readonly name: string;
  readonly #application: Application;
  readonly #launch: Omit<Launch, 'instance'>;
  readonly #feeder: Program;
  readonly #instances: Program[];
  #inputs = 0;
  #crashes = 0;
  #lastRead = 'no read';

  static async start(site: Site, name: string, application: Application, instances = 2): Promise<Pipeline> {
    const settings = { 'bootstrap.servers': site.bootstrap, ...(await site.addUser(name)) };
    for (const ending of ['in', ...application.outputs]) await site.createTopic(`${name}-${ending}`);
    return new Pipeline(application, { site, name, settings }, instances);
  }

  private constructor(application: Application, launch: Omit<Launch, 'instance'>, instances: number) {
    this.name = launch.name;
    this.#application = application;
    this.#launch = launch;
    // Kafka Streams has the same partitioner, so a key has the same partition in all topics.
    const settings = { ...launch.settings, ...IDEMPOTENT, partitioner: 'murmur2' };
    this.#feeder = driverOf('confluent-kafka', launch.site)('produce', `${this.name}-in`, settings);
    this.#instances = Array.from({ length: instances }, (_, instance) => application.start({ ...launch, instance }));
    onTestFailed(() => console.error(`--- ${this.name}\n${this.#lastRead}`));
  }

  /** Sends one input for each key. */
  feed(): void {
    this.#feeder.write(Array.from({ length: KEYS }, (_, key) => `key${key} ${this.#inputs + key}`));
    this.#inputs += KEYS;
  }

  /** Waits until a new input of each key has reached all outputs. A key keeps its order, so no earlier input is due. */
  async progress(): Promise<void> {
    const from = this.#inputs;
    this.feed();
    for (const topic of this.#outputs()) {
      const hasAllKeys = async (): Promise<boolean> => {
        const inputs = (await this.#launch.site.read(topic)).map((value) => Number.parseInt(value, 10));
        const keys = new Set(inputs.filter((input) => input >= from).map((input) => input % KEYS));
        this.#lastRead = `at ${new Date().toISOString()}, ${topic} had new inputs of the keys [${[...keys]}]`;
        return keys.size === KEYS || (await sleep(READ_PAUSE_MS, false));
      };
      await this.#instances[0]!.until(`input ${from} to reach ${topic}`, hasAllKeys);
    }
    for (const instance of this.#instances) await instance.until('the end of the test', () => true);
  }

  /** Sends SIGKILL to the instance whose turn it is, and starts its successor. */
  async crash(successor: Application = this.#application): Promise<void> {
    const instance = this.#crashes++ % this.#instances.length;
    await this.#instances[instance]!.kill();
    this.#instances[instance] = successor.start({ ...this.#launch, instance });
  }

  /** Stops the instance whose turn it is with SIGSTOP. It then continues as a zombie in the middle of its work. */
  async stall(forMs: number): Promise<void> {
    const instance = this.#instances[this.#crashes++ % this.#instances.length]!;
    instance.signal('SIGSTOP');
    await sleep(forMs);
    instance.signal('SIGCONT');
  }

  /** Lets the application catch up, stops it, and compares its outputs with its inputs. */
  async finish(): Promise<Mistakes> {
    await this.progress();
    // A repetition of the last inputs would arrive after they have counted as progress.
    await this.progress();
    await this.#feeder.finish();
    for (const instance of this.#instances) await instance.kill();
    const expected = Array.from({ length: this.#inputs }, (_, input) => this.#application.valueFor(input));
    const missing = new Set(this.#outputs().flatMap((topic) => expected.map((value) => `${topic} ${value}`)));
    const surplus: string[] = [];
    for (const topic of this.#outputs()) {
      for (const value of await this.#launch.site.read(topic)) {
        if (!missing.delete(`${topic} ${value}`)) surplus.push(`${topic} ${value}`);
      }
    }
    return { missing: [...missing], surplus };
  }

  #outputs(): string[] {
    return this.#application.outputs.map((ending) => `${this.name}-${ending}`);
  }
}
