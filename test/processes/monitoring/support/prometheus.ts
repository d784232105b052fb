/** A real Prometheus on a free port, which scrapes and evaluates its rules twice per second. */
import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { mkdtemp, rename, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { eventually } from '../../../support/eventually.ts';
import { freePorts } from '../../../support/free-ports.ts';

export const HAS_PROMETHEUS: boolean = spawnSync('prometheus', ['--version']).status === 0;

export interface Sample {
  readonly labels: Readonly<Record<string, string>>;
  readonly value: number;
}

interface QueryResponse {
  readonly error?: string;
  readonly data: {
    readonly result: readonly { readonly metric: Sample['labels']; readonly value: [number, string] }[];
  };
}

export class Prometheus implements AsyncDisposable {
  readonly #dir: string;
  readonly #address: string;
  readonly #process: ChildProcess;
  readonly #exit: Promise<unknown>;
  #log = '';

  private constructor(dir: string, address: string) {
    this.#dir = dir;
    this.#address = address;
    const flags = ['--config.file=prometheus.json', '--storage.tsdb.path=data', `--web.listen-address=${address}`];
    this.#process = spawn('prometheus', flags, { cwd: dir, stdio: ['ignore', 'ignore', 'pipe'] });
    this.#process.stderr!.on('data', (chunk: Buffer) => {
      this.#log += chunk.toString();
    });
    this.#exit = once(this.#process, 'close');
  }

  static async start(rules: readonly object[] = []): Promise<Prometheus> {
    const dir = await mkdtemp(join(tmpdir(), 'logdrive-prometheus-'));
    const config = {
      global: { scrape_interval: '500ms', evaluation_interval: '500ms' },
      rule_files: ['rules.json'],
      scrape_configs: [{ job_name: 'files', file_sd_configs: [{ files: ['*.targets.json'] }] }],
    };
    await writeFile(join(dir, 'prometheus.json'), JSON.stringify(config));
    await writeFile(join(dir, 'rules.json'), JSON.stringify({ groups: [{ name: 'logdrive', rules }] }));
    const prometheus = new Prometheus(dir, `127.0.0.1:${(await freePorts(1))[0]}`);
    try {
      await eventually(() => prometheus.query('vector(1)'), { what: 'Prometheus', timeoutMs: 60_000, pollMs: 250 });
      return prometheus;
    } catch (cause) {
      await prometheus[Symbol.asyncDispose]();
      throw new Error(`Prometheus did not start: ${prometheus.#log.slice(-2_000)}`, { cause });
    }
  }

  /** Scrapes these nodes until the result is disposed. Prometheus takes up to ten seconds to notice. */
  async scrape(job: string, targets: readonly string[]): Promise<AsyncDisposable> {
    const file = join(this.#dir, `${randomUUID()}.targets.json`);
    await writeFile(`${file}.new`, JSON.stringify([{ targets, labels: { job } }]));
    await rename(`${file}.new`, file);
    return { [Symbol.asyncDispose]: () => rm(file) };
  }

  async query(query: string): Promise<readonly Sample[]> {
    const response = await fetch(`http://${this.#address}/api/v1/query?${new URLSearchParams({ query })}`);
    const { error, data } = (await response.json()) as QueryResponse;
    if (error !== undefined) throw new Error(`${query}: ${error}`);
    return data.result.map(({ metric, value }) => ({
      labels: metric,
      value: Number(value[1].replace('Inf', 'Infinity')),
    }));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#process.kill('SIGKILL');
    await this.#exit;
    await rm(this.#dir, { recursive: true });
  }
}
