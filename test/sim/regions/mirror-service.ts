/**
 * A mirror under a supervisor, its faults, and the operator who watches `mirror status` and reads the log. Every status
 * is checked against the logs of both clusters, and gives the recovery point of a promotion.
 */
import { runMirror } from '../../../src/tools/mirror/mirror.ts';
import { readStatus, type StatusRow } from '../../../src/tools/mirror/status.ts';
import { INTERVALS, type Intervals } from '../../../src/tools/mirror/timing.ts';
import type { SimClient } from '../clients/client-world.ts';
import { awhile } from '../faults/fault.ts';
import { SESSION_MS } from '../groups/members.ts';
import { none } from '../queues/settling.ts';
import { MIRROR_FAULTS } from './plan.ts';
import type { Region } from './region.ts';
import { overSlowLink } from './slow-link.ts';
import type { Stranded } from './stranded.ts';
import type { World } from './world.ts';

const STATUS_EVERY_MS = 300;
const FAULT_EVERY_MS = 3_000;
/** About as long as it takes the source to remove a tombstone. */
const OUTAGE_MS = 3_000;

export interface MirrorServiceParts {
  readonly world: World;
  readonly source: Region;
  readonly target: Region;
  readonly topics: readonly string[];
  /** The mirror's `-t`. */
  readonly pattern: string;
  readonly stranded: Stranded;
}

export class MirrorService {
  readonly intervals: Intervals;
  readonly #parts: MirrorServiceParts;
  readonly #processes: SimClient[] = [];
  readonly #monitor: SimClient;
  /** The values of `--discard-from` that the mirror has printed, and those that the operator has passed. */
  readonly #printed = new Set<string>();
  readonly #discarded = new Set<string>();
  #lastLine = '';
  #lastRows: readonly StatusRow[] = [];
  #recoveryMs = Number.NEGATIVE_INFINITY;

  constructor(parts: MirrorServiceParts) {
    const { world, target } = parts;
    this.#parts = parts;
    this.intervals = {
      ...INTERVALS,
      firstStateMs: 100,
      stateMs: world.random.pick([300, 1_000]),
      partitionRetryMs: 100,
      topicRetryMs: 200,
      decisionRetryMs: 300,
      sessionMs: SESSION_MS,
    };
    this.#monitor = world.newClient(target, 'status');
    this.#start();
    void this.#watch();
    void this.#disturb();
  }

  /** Waits until the status says that everything until now is copied. Meanwhile the operator makes all decisions. */
  async catchUp(): Promise<void> {
    const { world } = this.#parts;
    let sinceMs = world.nowMs;
    await world.settle(() => {
      if (this.decide()) sinceMs = world.nowMs;
      if (this.#recoveryMs >= sinceMs) return undefined;
      const rows = this.#lastRows.filter((row) => !(recoveryOf(row) >= sinceMs));
      return `the mirror is behind: ${JSON.stringify(rows)}; its last line: ${this.#lastLine}`;
    });
  }

  /** Waits until the status says that a topic is not protected. */
  async showsProblem(name: string): Promise<void> {
    const isShown = (): boolean =>
      this.#lastRows.some(({ topic, problem }) => topic === name && problem?.includes('promoted'));
    await this.#parts.world.settle(() => (isShown() ? undefined : `the status hides that ${name} is promoted`));
  }

  /** The time until which the status has promised everything. */
  async recoveryPoint(): Promise<number> {
    await this.#readStatus();
    return this.#recoveryMs;
  }

  /** Ends the monitoring and the faults. The mirror itself continues. */
  leave(): void {
    this.#parts.world.kill(this.#monitor);
    if (this.#processes.length === 0) this.#start();
  }

  stop(): void {
    this.#parts.world.kill(this.#monitor);
    this.#killAll();
  }

  #start(): void {
    const { world, source, target } = this.#parts;
    const it = world.newClient(target, 'mirror');
    this.#processes.push(it);
    const log = (line: string): void => {
      world.trace(() => `mirror ${line}`);
      this.#lastLine = line;
      for (const token of /--discard-from (\S+)$/.exec(line)?.[1]?.split(',') ?? []) this.#printed.add(token);
    };
    const parts = {
      env: it.process.env,
      intervals: this.intervals,
      source: overSlowLink(world, it, it.connect(source.cluster)),
      target: it.sdk,
      sourceName: source.name,
      topics: [this.#parts.pattern],
      discarded: new Set(this.#discarded),
      log,
    };
    it.process.in(0, 'client', () => void runMirror(parts, new AbortController().signal));
  }

  #killAll(): void {
    for (const it of this.#processes.splice(0)) this.#parts.world.kill(it);
  }

  /** Restarts the mirror with the flags that it has printed. Returns false if there are no new ones. */
  decide(): boolean {
    const { world, target, stranded } = this.#parts;
    stranded.check(target, this.#discarded, world.anomalies);
    if (this.#printed.size === this.#discarded.size) return false;
    for (const token of this.#printed) this.#discarded.add(token);
    world.trace(() => `OPERATOR --discard-from ${[...this.#discarded]}`);
    world.count('discard confirmed');
    this.#killAll();
    this.#start();
    return true;
  }

  async #watch(): Promise<void> {
    for (;;) {
      await this.#monitor.sleep(STATUS_EVERY_MS);
      await this.#readStatus();
    }
  }

  async #readStatus(): Promise<void> {
    const { world, topics, pattern } = this.#parts;
    const { process, sdk } = this.#monitor;
    const askedMs = world.nowMs;
    const parts = { env: process.env, intervals: this.intervals, target: sdk, topics: [pattern] };
    const rows = await readStatus(parts).catch(none);
    if (rows === undefined) return;
    this.#lastRows = rows;
    for (const row of rows) {
      this.#checkLag(row, askedMs);
      this.#checkKeys(row);
    }
    if (!topics.every((name) => rows.some(({ topic }) => topic === name))) return;
    this.#recoveryMs = Math.max(this.#recoveryMs, Math.min(...rows.map(recoveryOf)));
  }

  #checkLag({ topic, partition, copied, lagSeconds }: StatusRow, askedMs: number): void {
    const { world, source, target } = this.#parts;
    if (partition === undefined || lagSeconds === undefined) return;
    const tail = Math.max(copied ?? 0, target.partitionsOf(topic)[partition]?.tail ?? 0);
    const first = source.partitionsOf(topic)[partition]?.records.find(({ offset }) => offset >= tail);
    if (first === undefined || first.atMs >= askedMs - lagSeconds * 1_000) return;
    const what = `${topic}/${partition} is shown ${lagSeconds} s behind`;
    world.anomalies.add('stale-status', `${what}, and lacks offset ${first.offset} of ${askedMs - first.atMs} ms ago`);
  }

  /** A promotion at this moment must find every key of a compacted topic in its promised version, or in a later one. */
  #checkKeys({ topic, partition, syncedAtMs, copied }: StatusRow): void {
    const { world, source, target } = this.#parts;
    if (partition === undefined || syncedAtMs === undefined || source.topic(topic)?.compaction === undefined) return;
    const { records } = source.partitionsOf(topic)[partition]!;
    const copy = target.partitionsOf(topic)[partition];
    // The copy may have been deleted since the status was read.
    if (copy === undefined || copied === undefined || copy.tail < copied) return;
    const latest = new Map(copy.records.map(({ key, offset }) => [key, offset]));
    for (const { key, offset, value } of records) if (value === '' && offset < copy.tail) latest.set(key, copy.tail);
    const lost = records.find(({ key, offset, atMs }) => atMs < syncedAtMs && (latest.get(key) ?? -1) < offset);
    if (lost !== undefined)
      world.anomalies.add('lost-key', `the status promises ${lost.key} at ${topic}@${lost.offset}`);
  }

  async #disturb(): Promise<void> {
    const { world } = this.#parts;
    const it = this.#monitor;
    const { random } = it;
    const kinds = MIRROR_FAULTS.filter((kind) => world.plan.has(kind));
    while (kinds.length > 0) {
      await it.sleep(random.below(FAULT_EVERY_MS / kinds.length));
      if (!world.hasFaults) continue;
      const kind = random.pick(kinds);
      world.trace(() => `FAULT ${kind}`);
      world.count(kind);
      if (kind === 'mirror-cut') this.#cut();
      else if (kind === 'mirror-pause') {
        // A second mirror takes over, and the first one wakes up with what it had read.
        if (this.#processes.length === 1) this.#start();
        random.pick(this.#processes).process.pause(SESSION_MS * (0.5 + random.next()));
      } else {
        this.#killAll();
        await it.sleep(kind === 'mirror-outage' ? OUTAGE_MS * (0.5 + 0.5 * random.next()) : awhile(random));
        if (this.#processes.length === 0) this.#start();
      }
    }
  }

  /** Delays what one node sends to the mirror, so that some partitions fall behind others. */
  #cut(): void {
    const { random } = this.#monitor;
    const { cluster, nodeIds } = random.pick([this.#parts.source, this.#parts.source, this.#parts.target]);
    cluster.network.stall(random.pick(nodeIds), 'mirror', awhile(random));
  }
}

function recoveryOf({ recoveryPointMs }: StatusRow): number {
  return recoveryPointMs ?? Number.NEGATIVE_INFINITY;
}
