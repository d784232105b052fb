/**
 * Alternates work with forks: damaged log ends, a rollback of all volumes, or a loss in the catalog. After a fork, the
 * log is often refilled to its former tail and ends with an equal record. fork-oracle.ts judges all positions.
 */
import { CATALOG_GROUP } from '../../../src/machines/index.ts';
import { orUndefined, type SimClient } from '../clients/client-world.ts';
import { type FaultWorld, jumpClock } from '../faults/fault.ts';
import { NETWORK_FAULTS } from '../faults/network-faults.ts';
import { SESSION_MS } from '../groups/members.ts';
import { Violation } from '../invariants/view.ts';
import { HOUR_MS, MINUTE_MS } from '../workloads/skip-time.ts';
import { archiveRecords, attachStore } from './archive.ts';
import { loseCatalogEnd, WITNESSED_MS } from './catalog-loss.ts';
import { Backups, type Copy, JobMirror, Mirror } from './copies.ts';
import { destroyAcceptableEnd, tearEnd } from './damage.ts';
import { HEARTBEAT, PartitionHistory } from './fork-oracle.ts';
import { JOBS, Jobs } from './jobs.ts';
import { Operator } from './operator.ts';
import { type Place, Records } from './records.ts';
import type { World } from './world.ts';

const TOPIC = 'log';
const LOCK = 'leader';
const YEAR_MS = 365 * 24 * HOUR_MS;
/** Some of these clocks are before 2020 or after 2079, where terms ignore them. */
const CLOCK_ERRORS_MS = [0, -HOUR_MS, HOUR_MS, -2 * YEAR_MS, -30 * YEAR_MS, 40 * YEAR_MS, 90 * YEAR_MS];
const COORDINATOR_GROUPS = 16;
const LINK_FAULTS = NETWORK_FAULTS.filter(({ name }) => name !== 'reset' && name !== 'client-cut');

/** How a log may have forked in an outage. */
type Fork = 'none' | 'timeline' | 'terms';

export class Forks {
  checks = 0;
  readonly #world: World;
  readonly #records: Records;
  readonly #operator: Operator;
  /** Their groups count from 1. The jobs, their dead letters and the locks follow. */
  readonly #histories: readonly PartitionHistory[];
  readonly #jobs: Jobs | undefined;
  readonly #lockOwner: SimClient | undefined;
  /** The token of the latest grant of the lock, or 0 after an exempt fault. */
  #token = 0;
  readonly #copy: Copy | undefined;
  readonly #jobMirror: JobMirror | undefined;
  /** The tails before the last fork. */
  #formerTails: readonly number[] = [];
  /** The last fork has started a timeline in the topic. */
  #hasNewTimeline = false;
  #isAttending = false;

  constructor(world: World) {
    const { plan } = world;
    const records = new Records(world);
    const partitions = plan.has('compaction') ? [0] : [0, 1];
    const histories = partitions.map((partition) => new PartitionHistory(world, { name: TOPIC, partition }));
    this.#world = world;
    this.#records = records;
    this.#operator = new Operator(world);
    this.#histories = histories;
    this.#jobs = plan.has('queues') ? new Jobs(world, records) : undefined;
    this.#lockOwner = plan.has('locks') ? world.newClient('owner') : undefined;
    const parts = { world, records, topic: TOPIC, histories };
    this.#copy = plan.has('mirror') ? new Mirror(parts) : plan.has('backups') ? new Backups(parts) : undefined;
    this.#jobMirror = plan.has('job-mirror') ? this.#jobs && new JobMirror(parts, this.#jobs) : undefined;
  }

  get acked(): number {
    return this.#records.count;
  }

  async run(): Promise<void> {
    const { cluster, plan, scheduler } = this.#world;
    const { random } = plan;
    this.#setClocks();
    if (plan.archive !== undefined) attachStore(this.#world, plan.archive);
    for (const id of plan.cluster.nodeIds) cluster.boot(id);
    const replicas = Math.min(plan.cluster.nodeIds.length, random.pick([1, 1, 1, 2, 3]));
    const compaction = plan.has('compaction') && { compaction: { tombstoneRetentionMs: HOUR_MS } };
    const archive = plan.archive && { archive: { localBytes: 1 } };
    await this.#records.create({
      name: TOPIC,
      partitions: this.#histories.length,
      replicas,
      ...compaction,
      ...archive,
    });
    await this.#jobs?.create();
    await this.#lock();
    await this.#work();
    for (let round = 1; round <= 2 || scheduler.nowMs < plan.chaosMs; round += 1) {
      if (plan.has('rollback') && random.chance(0.4)) await this.#rollBack();
      else if (plan.has('catalog-end') && random.chance(0.3))
        await this.#attended(() => loseCatalogEnd(this.#world, this.#records, round), CATALOG_GROUP);
      else await this.#loseEnds();
      await this.#work();
    }
  }

  async #work(): Promise<void> {
    const { plan } = this.#world;
    const { random } = plan;
    const hasLost = this.#histories.some(({ values }, at) => values.length < (this.#formerTails[at] ?? 0));
    this.#disturb();
    if (plan.has('moves') && random.chance(0.7))
      await this.#records.move(random.pick([random.pick(this.#places), this.#places.at(-1)!]));
    for (const [at, history] of this.#histories.entries()) await this.#fill(history, this.#formerTails[at] ?? 0);
    if (plan.archive !== undefined)
      await archiveRecords(
        this.#world,
        this.#histories.map(({ place }) => place),
      );
    await this.#checkLogs();
    await this.#copy?.check(hasLost || this.#hasNewTimeline);
    if (plan.has('trims') && random.chance(0.6)) {
      for (const [at, history] of this.#histories.entries()) await this.#trim(history, this.#formerTails[at] ?? 0);
      await this.#checkLogs();
      await this.#copy?.check(false);
    }
    this.#formerTails = [];
    this.#hasNewTimeline = false;
    for (const history of this.#histories) await history.saveCursor();
    await this.#jobs?.work();
    if (this.#jobMirror !== undefined) await this.#jobMirror.renew();
    await this.#lock();
    await this.#world.endCalls();
    if (random.chance(0.8)) await this.#world.sleep(WITNESSED_MS);
  }

  get #places(): readonly Place[] {
    return [...this.#histories.map(({ place }) => place), ...(this.#jobs === undefined ? [] : [JOBS])];
  }

  async #fill(history: PartitionHistory, formerTail: number): Promise<void> {
    const { random } = this.#world.plan;
    const { values } = history;
    const tail = formerTail > values.length && random.chance(0.7) ? formerTail : values.length + 1 + random.below(5);
    while (values.length < tail) await this.#append(history, values.length === tail - 1);
  }

  async #append({ place, values }: PartitionHistory, isHeartbeat: boolean): Promise<void> {
    const value = isHeartbeat ? HEARTBEAT : `record${this.#records.count}`;
    const offset = await this.#records.append(place, value, this.#world.plan.has('compaction'));
    if (offset !== values.length) throw new Violation(`${value} has offset ${offset}, not ${values.length}`);
    values.push(value);
  }

  /** Trims exactly to the former tail if possible. The snapshot ends a segment there, so the terms go too. */
  async #trim(history: PartitionHistory, formerTail: number): Promise<void> {
    const fields = { topic: TOPIC, partition: history.place.partition };
    const { length } = history.values;
    const before = formerTail === length ? length : this.#world.plan.random.below(length);
    await this.#world.ask('a snapshot', (api) => api.run('takeSnapshot', fields));
    await this.#append(history, false);
    await this.#world.ask('a trim', (api) => api.run('trim', { ...fields, before }));
    await this.#append(history, true);
    await this.#world.sleep(WITNESSED_MS);
  }

  async #checkLogs(): Promise<void> {
    for (const history of this.#histories) {
      const contents = await this.#records.read(history.place);
      history.expectRecords(contents, 'the source');
      await history.checkCursors(contents.earliest);
      this.checks += 1;
    }
  }

  async #lock(): Promise<void> {
    const client = this.#lockOwner?.sdk;
    if (client === undefined) return;
    const lock = await this.#world.until('the lock', () => orUndefined(client.lock(LOCK, { sessionMs: SESSION_MS })));
    if (lock.token <= this.#token) throw new Violation(`the fencing token ${lock.token} follows ${this.#token}`);
    this.#token = lock.token;
    await orUndefined(lock.release());
  }

  async #loseEnds(): Promise<void> {
    const world = this.#world;
    const { cluster, plan } = world;
    const { random } = plan;
    const { nodeIds } = plan.cluster;
    const replicas: (readonly string[])[] = [];
    for (const place of this.#places) replicas.push(await this.#records.replicasOf(place));
    const struck = plan.has('partial-outage') && random.chance(0.5) ? [random.pick(nodeIds)] : nodeIds;
    this.#copy?.beforeOutage?.();
    for (const id of struck) cluster.restart(id, 'power', random.pick([1, 100, 1_000]));
    // A log forks only if all its replicas are damaged.
    const isHit = replicas.map((ids, at) => {
      if (random.chance(0.3)) return false;
      const damaged = ids.filter((id) => struck.includes(id) && destroyAcceptableEnd(cluster.node(id), at + 1, random));
      return damaged.length === ids.length;
    });
    if (this.#lockOwner !== undefined && struck === nodeIds && random.chance(0.4)) this.#loseLocks();
    world.trace(() => `FAULT on ${struck}: logs ${isHit.flatMap((is, at) => (is ? at + 1 : []))}`);
    this.#setClocks();
    this.#disturb();
    for (const id of struck)
      if (plan.has('interrupt') && random.chance(0.5))
        cluster.node(id).crashIn = { calls: 1 + random.below(400), how: 'power', downMs: 10 };
    const forkOf = (at: number): Fork => {
      if (!isHit[at]) return 'none';
      const isAccepted = this.#operator.seen.get(`${replicas[at]![0]}/${at + 1}`)?.state === 'stopped';
      return isAccepted ? 'timeline' : 'terms';
    };
    await this.#recover(forkOf);
  }

  #loseLocks(): void {
    const { cluster, plan } = this.#world;
    const first = this.#places.length + (this.#jobs === undefined ? 1 : 2);
    for (const node of cluster.nodes.values())
      for (let log = first; log < first + COORDINATOR_GROUPS; log += 1)
        if (plan.random.chance(0.5)) destroyAcceptableEnd(node, log, plan.random);
        else tearEnd(node, log);
  }

  /** The nodes restart after the snapshots, so that the discarded history has terms which the volumes do not know. */
  async #rollBack(): Promise<void> {
    const world = this.#world;
    const { cluster, plan, scheduler } = world;
    const volumes = [...cluster.nodes.values()].map(({ id, disk }) => ({
      id,
      disk: disk.afterCrash(plan.random.below(2 ** 31)),
    }));
    const kept = world.elections.length;
    for (const { id } of volumes) cluster.restart(id, 'kill', 10);
    await this.#attended(() => this.#work());
    this.#copy?.beforeOutage?.();
    for (const { id } of volumes) cluster.end(id, 'kill');
    scheduler.skippedMs += MINUTE_MS;
    this.#setClocks();
    world.trace(() => 'FAULT rollback of all volumes');
    world.count('rollback');
    for (const { id, disk } of volumes) {
      cluster.restoreOldDisk(id, disk);
      cluster.boot(id);
    }
    this.#token = 0;
    const discarded = world.elections.slice(kept);
    await this.#recover(() => 'terms');
    const reused = discarded.filter(({ log, term }) => world.hasReusedTerm(log, term, kept + discarded.length));
    if (reused.some(({ log }) => log === this.#places.length)) this.#jobMirror?.distrust();
    if (reused.some(({ log }) => log !== CATALOG_GROUP && log <= this.#histories.length)) this.#copy?.distrust();
  }

  /** @param forkOf Tells how the log of a place has forked, once it serves again. */
  async #recover(forkOf: (at: number) => Fork): Promise<void> {
    const world = this.#world;
    this.#formerTails = this.#histories.map(({ values }) => values.length);
    await this.#attended(async () => {
      // This job races with the acceptance.
      const noteJob = await this.#jobs?.enqueue();
      for (const [at, history] of this.#histories.entries()) {
        const { tail } = await this.#records.read(history.place);
        if (forkOf(at) !== 'none') history.forked(tail, forkOf(at) === 'timeline');
        this.#hasNewTimeline ||= forkOf(at) === 'timeline';
        world.count(`fork with ${forkOf(at)}`);
      }
      const jobsFork = this.#jobs === undefined ? 'none' : forkOf(this.#histories.length);
      if (jobsFork !== 'none') this.#jobs?.forked(jobsFork === 'timeline');
      noteJob?.();
    });
  }

  /** Runs the work while the operator accepts what the nodes list, and then waits until all nodes are healthy. */
  async #attended(work: () => Promise<void>, waitingLog?: number): Promise<void> {
    const world = this.#world;
    const { nodeIds } = world.plan.cluster;
    this.#operator.reset();
    this.#isAttending = true;
    const attending = this.#attend(waitingLog).catch((error: unknown) => world.fail(error));
    await work();
    await world.until('healthy nodes', async () => {
      for (const id of nodeIds) world.cluster.node(id).crashIn = undefined;
      await world.sleep(100);
      const isReady = (id: string): boolean =>
        world.cluster
          .node(id)
          .broker?.api.readiness()
          .every(({ isOk }) => isOk) === true;
      return nodeIds.every((id) => isReady(id) && world.healthOf(id) === 'no damage known') || undefined;
    });
    this.#isAttending = false;
    await attending;
    for (const id of nodeIds) world.cluster.node(id).crashIn = undefined;
  }

  async #attend(waitingLog: number | undefined): Promise<void> {
    for (; this.#isAttending; await this.#world.sleep(100)) await this.#operator.attend(waitingLog);
  }

  #setClocks(): void {
    const { cluster, plan } = this.#world;
    if (!plan.has('wrong-clocks')) return;
    // Tokens continue at the clock after a loss.
    this.#token = 0;
    for (const node of cluster.nodes.values()) jumpClock(cluster, node, plan.random.pick(CLOCK_ERRORS_MS));
  }

  #disturb(): void {
    const world = this.#world;
    const { cluster, plan, scheduler } = world;
    const { nodeIds } = plan.cluster;
    if (!plan.has('network') || nodeIds.length === 1) return;
    const later: FaultWorld['later'] = (ms, act) => void scheduler.in(ms, 'world', undefined, act);
    const fault = plan.random.pick(LINK_FAULTS);
    later(plan.random.below(500), () => {
      // Faults of links need no more of the world than this.
      if (fault.strike({ cluster, nodeIds, later } as FaultWorld, plan.random))
        world.trace(() => `FAULT ${fault.name}`);
    });
  }
}
