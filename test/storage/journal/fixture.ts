/** A data directory with a journal, whose logs record their promises. */
import { expect } from 'vitest';
import {
  DataDirectory,
  type JournalEvent,
  type JournalOptions,
  type Log,
  type StorageError,
} from '../../../storage/index.ts';
import type { ModelDisk } from '../../support/model-disk.ts';
import { bytesOf, CLUSTER_ID, DATA_PATH, ManualTimers, type Opened } from '../../support/storage-fixture.ts';
import { PromisedLog } from '../support/promised-log.ts';
import { Promises, recoveredOf } from '../support/promises.ts';

/** Resolves when the model disk, which needs only microtasks, has nothing left to do. */
export function idle(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}

export function journalFiles(disk: ModelDisk): string[] {
  return disk.files().filter((path) => path.startsWith(`${DATA_PATH}/journal-`));
}

export function filesWith(disk: ModelDisk, bytes: Uint8Array): string[] {
  return disk.files().filter((path) => Buffer.from(disk.peek(path)).includes(Buffer.from(bytes)));
}

export function identityVersion(disk: ModelDisk): number {
  return disk.peek(`${DATA_PATH}/identity`)[8]!;
}

export class JournalNode {
  readonly timers: ManualTimers = new ManualTimers();
  readonly events: JournalEvent[] = [];
  readonly fatal: StorageError[] = [];
  readonly promises: Map<number, Promises> = new Map();
  directory!: DataDirectory;
  mayJournal = true;

  async start(disk: ModelDisk, options: Partial<JournalOptions> = {}): Promise<this> {
    let draws = 0;
    this.directory = await DataDirectory.open(disk, DATA_PATH, {
      nodeId: 'n1',
      randomBytes: (count) => bytesOf(draws++, count),
      onFatal: (error) => this.fatal.push(error),
      journal: {
        timers: { after: (delayMs, fn) => this.timers.after(delayMs, fn), soon: (fn) => queueMicrotask(fn) },
        fileBytes: 64 * 1024,
        observe: (event) => this.events.push(event),
        ...options,
      },
    });
    await this.directory.setClusterId(CLUSTER_ID);
    return this;
  }

  async open(groupId: number): Promise<Opened> {
    const { directory, timers, fatal } = this;
    const log = await directory.openLog(groupId, {
      timers,
      clusterId: CLUSTER_ID,
      segmentBytes: 32 * 1024,
      mayJournal: () => this.mayJournal,
      onFlushed: ({ index, term }) => this.promises.get(groupId)?.flushed(index, term),
    });
    return { directory, log, timers, fatal, flushed: [] };
  }

  async create(groupId: number): Promise<PromisedLog> {
    const promises = new Promises();
    const opened = await this.open(groupId);
    this.promises.set(groupId, promises);
    return new PromisedLog(opened, promises);
  }

  /** Opens the logs, and checks that they keep the promises of an earlier run. */
  async expectKept(promised: ReadonlyMap<number, Promises>, story = ''): Promise<Log[]> {
    const logs: Log[] = [];
    for (const [groupId, promises] of promised) {
      const opened = await this.open(groupId);
      expect(promises.broken(await recoveredOf(opened)), `log ${groupId} ${story}`).toBeUndefined();
      logs.push(opened.log);
    }
    expect(this.fatal, story).toEqual([]);
    return logs;
  }

  /** Fires the timers: proofs, retries and the periodic checkpoint. */
  async passTime(): Promise<void> {
    this.timers.fire();
    await idle();
  }

  count(kind: JournalEvent['kind']): number {
    return this.events.filter((event) => event.kind === kind).length;
  }
}

export function startNode(disk: ModelDisk, options: Partial<JournalOptions> = {}): Promise<JournalNode> {
  return new JournalNode().start(disk, options);
}

/** Starts logs 1 and 2 with one entry each in their segments, which makes the node create its journal. */
export async function startPair(
  disk: ModelDisk,
  options: Partial<JournalOptions> = {},
): Promise<{ node: JournalNode; a: PromisedLog; b: PromisedLog }> {
  const node = await startNode(disk, options);
  const [a, b] = [await node.create(1), await node.create(2)];
  await appendTo([a, b]);
  return { node, a, b };
}

/** Appends one entry to each log in the same tick. */
export async function appendTo(logs: readonly PromisedLog[], payloadBytes = 20): Promise<void> {
  for (const log of logs) log.append([{ payloadBytes }]);
  await idle();
}
