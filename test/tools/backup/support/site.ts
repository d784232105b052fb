/** A repository in memory between two clusters. */
import { expect } from 'vitest';
import { sleep } from '../../../../src/base/sleep.ts';
import { type Client, nodePlatform, utf8 } from '../../../../src/client/index.ts';
import { listPoints } from '../../../../src/tools/backup/repository/points.ts';
import { type RepositoryOptions, RepositoryWriter } from '../../../../src/tools/backup/repository/repository-writer.ts';
import {
  inspectPoint,
  type PointOptions,
  type PointSummary,
  restorePoint,
} from '../../../../src/tools/backup/repository/restore-point.ts';
import { type Link, MemoryObjects, type StoreRequest } from '../../../support/memory-store.ts';
import { listOf, Scene } from './scene.ts';

export const NEVER: Promise<never> = new Promise(() => undefined);
export const LATEST: number = Number.POSITIVE_INFINITY;

/** The topic `log` in a source cluster, a repository in memory, and an empty cluster. */
export class Site implements AsyncDisposable {
  readonly scene: Scene;
  readonly memory: MemoryObjects = new MemoryObjects();
  /** How far the clock of the writers is ahead. */
  aheadMs = 0;

  private constructor(scene: Scene) {
    this.scene = scene;
  }

  static async start(): Promise<Site> {
    const site = new Site(await Scene.start());
    await site.scene.source.admin.createTopic({ name: 'log' });
    return site;
  }

  get names(): string[] {
    return [...this.memory.objects.keys()].sort();
  }

  options(options: Partial<RepositoryOptions> & { link?: Link } = {}): RepositoryOptions {
    const env = { ...nodePlatform, clock: { ...nodePlatform.clock, nowMs: () => Date.now() + this.aheadMs } };
    return { env, store: this.memory.through(options.link), topics: [], report: this.scene.report, ...options };
  }

  /** Appends a record, and saves a recovery point with a new writer. */
  async save(value?: string, options: Parameters<Site['options']>[0] = {}, client?: Client): Promise<PointSummary> {
    if (value !== undefined) await this.scene.source.topic('log', utf8).append({ value });
    await sleep(nodePlatform.timers, 2);
    return (await new RepositoryWriter(this.options(options)).save(client ?? this.scene.source)).summary;
  }

  restore(options: Partial<PointOptions> = {}): Promise<PointSummary> {
    const { target: client, report } = this.scene;
    const store = this.memory.through();
    return restorePoint({ client, report, store, atMs: LATEST, topics: [], withoutUsers: false, ...options });
  }

  /** Restores a recovery point into the emptied target. @returns the values of a topic there. */
  async restored(atMs: number = LATEST, topic = 'log'): Promise<string[]> {
    const { admin } = this.scene.target;
    for (const { name } of await listOf(admin.listTopics())) await admin.deleteTopic(name);
    await this.restore({ atMs });
    return await valuesOf(this.scene.target, topic);
  }

  /** Verifies every byte of every recovery point. @returns their kinds. */
  async verified(): Promise<string[]> {
    const store = this.memory.through();
    const rows = await listPoints(store);
    expect(rows.flatMap(({ problem }) => problem ?? [])).toEqual([]);
    for (const { endedAtMs } of rows) await inspectPoint(store, endedAtMs!, this.scene.report);
    return rows.map(({ kind }) => kind!);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.scene[Symbol.asyncDispose]();
  }
}

export async function valuesOf(client: Client, topic: string): Promise<string[]> {
  const records = client.topic(topic, utf8).subscribe({ from: 'earliest', to: 'tail', markers: false });
  return (await listOf(records)).map(({ value }) => value);
}

/** A link that runs `act` before the first request that matches. */
export function pausingAt(isMatch: (request: StoreRequest) => boolean, act: () => Promise<unknown>): Link {
  let isDue = true;
  return async (request, effect) => {
    if (isDue && isMatch(request)) {
      isDue = false;
      await act();
    }
    return effect();
  };
}

export const isManifestWrite =
  (wanted: StoreRequest['kind']) =>
  ({ kind, name }: StoreRequest): boolean =>
    kind === wanted && name.endsWith('.json');
