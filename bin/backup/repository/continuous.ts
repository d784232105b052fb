/** Adds a recovery point at every interval, whatever fails, and reports the age of the newest one for Prometheus. */
import { sleep } from '../../../src/base/sleep.ts';
import type { Client } from '../../../src/client/index.ts';
import { LogError } from '../../../src/protocol/index.ts';
import { UsageError } from '../../cli/exit.ts';
import { formatBytes } from '../../cli/render.ts';
import { BackupError } from '../reader.ts';
import { StoreError } from '../store.ts';
import type { Report } from '../summary.ts';
import { RepositoryError } from './manifest.ts';
import { isoTime } from './points.ts';
import { type RepositoryOptions, RepositoryWriter, type SavedPoint } from './repository-writer.ts';

/** The metrics of `snapshot save --every`, with their help texts. */
export const BACKUP_METRICS = {
  logdrive_backup_recovery_point_timestamp_seconds: 'When the newest backup of this cluster began. 0 if none is known.',
  logdrive_backup_interval_seconds: 'The value of --every.',
  logdrive_backup_duration_seconds: 'Duration of the last backup that succeeded.',
  logdrive_backup_failures_total: 'Backups that failed.',
  logdrive_backup_written_bytes_total: 'Bytes of backups that were sent to the store.',
  logdrive_backup_repository_bytes: 'Size of the repository.',
} as const;

export interface ContinuousOptions extends RepositoryOptions {
  readonly everyMs: number;
  /** Runs `use` with a new client, so that changed addresses, tokens and certificates take effect. */
  withClient(use: (client: Client) => Promise<void>): Promise<void>;
  /** Called with each new recovery point, and a line that describes it. */
  onSaved(saved: SavedPoint, line: string): void;
}

const RETRY_MS_FIRST = 5_000;
const RETRY_MS_MAX = 300_000;
/** Backups hold retention, so they pause this long even if they are late, or for half of a shorter interval. */
const PAUSE_MS = 10_000;
const EXPECTED_ERRORS = [LogError, StoreError, RepositoryError, BackupError, UsageError];

export class ContinuousBackup {
  readonly #options: ContinuousOptions;
  readonly #writer: RepositoryWriter;
  /** The messages of the previous and the current backup. A message is printed again only after a backup without it. */
  #said: readonly [Set<string>, Set<string>] = [new Set(), new Set()];
  #durationMs = 0;
  #failures = 0;

  constructor(options: ContinuousOptions) {
    this.#options = options;
    const once = (kind: 'warn' | 'info') => (line: string) => {
      const [before, now] = this.#said;
      if (!before.has(line) && !now.has(line)) this.#say(kind, line);
      now.add(line);
    };
    const report: Report = { warn: once('warn'), info: once('info'), progress: () => undefined };
    this.#writer = new RepositoryWriter({ ...options, report });
  }

  /** Runs until the signal aborts. A backup that is under way then is discarded. */
  async run(signal: AbortSignal): Promise<void> {
    const { env, everyMs } = this.#options;
    let retryMs = RETRY_MS_FIRST;
    while (!signal.aborted) {
      const startMs = env.clock.monotonicMs();
      let waitMs: number;
      try {
        await this.#save(startMs, signal);
        retryMs = RETRY_MS_FIRST;
        waitMs = Math.max(startMs + everyMs - env.clock.monotonicMs(), Math.min(PAUSE_MS, everyMs / 2));
      } catch (error) {
        if (signal.aborted && error === signal.reason) return;
        if (!EXPECTED_ERRORS.some((kind) => error instanceof kind)) throw error;
        if (signal.aborted) return;
        this.#failures += 1;
        this.#say('warn', `the backup failed, and will be repeated: ${(error as Error).message}`);
        waitMs = Math.min(retryMs, everyMs);
        retryMs = Math.min(2 * retryMs, RETRY_MS_MAX);
      }
      await sleep(env.timers, waitMs, signal);
    }
  }

  /** The metrics in the text format of Prometheus. */
  metrics(): string {
    const { recoveryPointMs, writtenBytes, repositoryBytes } = this.#writer;
    const values: Record<keyof typeof BACKUP_METRICS, number> = {
      logdrive_backup_recovery_point_timestamp_seconds: recoveryPointMs / 1_000,
      logdrive_backup_interval_seconds: this.#options.everyMs / 1_000,
      logdrive_backup_duration_seconds: Math.round(this.#durationMs) / 1_000,
      logdrive_backup_failures_total: this.#failures,
      logdrive_backup_written_bytes_total: writtenBytes,
      logdrive_backup_repository_bytes: repositoryBytes,
    };
    const lines = Object.entries(BACKUP_METRICS).map(([name, help]) => {
      const type = name.endsWith('_total') ? 'counter' : 'gauge';
      return `# HELP ${name} ${help}\n# TYPE ${name} ${type}\n${name} ${values[name as keyof typeof values]}\n`;
    });
    return lines.join('');
  }

  #save(startMs: number, signal: AbortSignal): Promise<void> {
    const { env, withClient, onSaved } = this.#options;
    return withClient(async (client) => {
      const saved = await this.#writer.save(client, signal);
      this.#durationMs = env.clock.monotonicMs() - startMs;
      this.#said = [this.#said[1], new Set()];
      const { number, point } = saved.manifest;
      const what = `${point.chain.number === number ? 'a full backup' : 'an increment'} of ${formatBytes(point.bytes)}`;
      onSaved(saved, `${isoTime(point.takenAtMs)} recovery point ${number}: ${what}`);
    });
  }

  #say(kind: 'warn' | 'info', line: string): void {
    const { env, report } = this.#options;
    report[kind](`${isoTime(env.clock.nowMs())} ${line}`);
  }
}
