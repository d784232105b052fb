/** Two clusters in this process, and backups that go from one to the other through real files. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type Client, type Job, type JobInfo, nodePlatform, utf8 } from '../../../../src/client/index.ts';
import { RESTORE_CLIENT_ID } from '../../../../src/protocol/restores.ts';
import { type TestBroker, testBroker } from '../../../../src/testing/index.ts';
import { NODE_FILES } from '../../../../src/tools/backup/files.ts';
import { type RestoreOptions, restoreBackup } from '../../../../src/tools/backup/restore.ts';
import { type SaveOptions, saveBackup } from '../../../../src/tools/backup/save.ts';
import type { BackupSummary, Report } from '../../../../src/tools/backup/summary.ts';
import { eventually } from '../../../support/eventually.ts';

export const DAY_MS: number = 24 * 3_600_000;

/** The options of a client that runs restores. */
export const AS_RESTORE: { readonly clientId: string } = { clientId: RESTORE_CLIENT_ID };

export class Scene implements AsyncDisposable {
  readonly eu: TestBroker;
  readonly us: TestBroker;
  readonly source: Client;
  /** The client of restores. Unlike `us.client()`, it reaches a topic that is being restored. */
  readonly target: Client;
  /** What the commands have printed. */
  readonly lines: string[] = [];
  readonly #directory = mkdtempSync(join(tmpdir(), 'logdrive-restore-'));
  readonly report: Report = {
    warn: (line: string) => void this.lines.push(line),
    info: (line: string) => void this.lines.push(line),
    progress: () => undefined,
  };

  private constructor(eu: TestBroker, us: TestBroker) {
    [this.eu, this.us, this.source, this.target] = [eu, us, eu.client(), us.client(AS_RESTORE)];
  }

  static async start(): Promise<Scene> {
    return new Scene(await testBroker(), await testBroker());
  }

  /** The source is also the target. */
  static async startOneCluster(): Promise<Scene> {
    const broker = await testBroker();
    return new Scene(broker, broker);
  }

  pathOf(name: string): string {
    return join(this.#directory, name);
  }

  save(name = 'backup', options: Partial<SaveOptions> = {}): Promise<BackupSummary> {
    const defaults = { env: nodePlatform, client: this.source, resume: false, withoutMajority: false };
    return saveBackup({ ...this.#common(name), ...defaults, ...options });
  }

  restore(name = 'backup', options: Partial<RestoreOptions> = {}): Promise<BackupSummary> {
    return restoreBackup({ ...this.#common(name), client: this.target, ...options });
  }

  #common(name: string): Pick<RestoreOptions, 'files' | 'path' | 'topics' | 'report'> {
    return { files: NODE_FILES, path: this.pathOf(name), topics: [], report: this.report };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([this.eu.stop(), this.us.stop()]);
    rmSync(this.#directory, { recursive: true });
  }
}

export async function listOf<T>(rows: AsyncIterable<T>): Promise<T[]> {
  const list: T[] = [];
  for await (const row of rows) list.push(row);
  return list;
}

/** Creates the topic `orders` with the queue `mails`, and appends the values. */
export async function createJobs(client: Client, values: readonly string[]): Promise<void> {
  await client.admin.createTopic({ name: 'orders' });
  await client.admin.ensureQueue({ topic: 'orders', name: 'mails' });
  await client.topic('orders', utf8).appendBatch(values.map((value) => ({ value })));
}

/** The jobs of that queue by offset, without the start times, which a backup lacks. */
export async function jobsIn({ admin }: Client): Promise<JobInfo[]> {
  const jobs = (await listOf(admin.listJobs('orders', 'mails'))).map(({ startedMs: _, ...job }) => job);
  return jobs.sort((a, b) => a.offset - b.offset);
}

/** Works on that queue until `count` jobs were handled and their dead letters are written. @returns their values. */
export async function work(
  client: Client,
  count: number,
  handle: (job: Job<string, string>) => unknown = () => undefined,
): Promise<string[]> {
  const values: string[] = [];
  const queue = client.topic('orders', utf8).queue('mails');
  const worker = queue.work(
    async (job) => {
      values.push(job.value);
      await handle(job);
    },
    { concurrency: 500 },
  );
  await eventually(() => values.length >= count, { what: `${count} jobs`, timeoutMs: 50_000 });
  await worker.drain();
  await lettersWritten(client);
  return values;
}

export async function lettersWritten({ admin }: Client): Promise<void> {
  const isDone = async (): Promise<boolean> =>
    (await admin.describeQueue('orders', 'mails')).partitions.every(({ leaving }) => leaving === 0);
  await eventually(isDone, { what: 'the dead letters' });
}

/** Creates `reminders` with delayed records that together exceed a response. @returns their ids by due time. */
export async function delayInEachPartition(client: Client): Promise<string[]> {
  await client.admin.createTopic({ name: 'reminders', partitions: 4 });
  const ids: string[] = [];
  const firstMs = Date.now() + DAY_MS;
  for (let index = 0; index < 16; index++) {
    const record = { value: new Uint8Array(240_000), partition: index % 4 };
    ids.push((await client.topic('reminders').appendLater(record, { at: firstMs + index })).id);
  }
  return ids;
}
