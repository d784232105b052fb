/**
 * The script of a run with two clusters. The applications work in one region, and the operator moves them to the other
 * one as docs/losing-a-region.md and docs/backups.md say. After each move the oracles compare and continue.
 */

import { LogError } from '../../../src/protocol/index.ts';
import { restoreBackup } from '../../../src/tools/backup/restore.ts';
import { saveBackup } from '../../../src/tools/backup/save.ts';
import type { Report } from '../../../src/tools/backup/summary.ts';
import { ignoring } from '../../../src/tools/copy/refusal.ts';
import { promote } from '../../../src/tools/mirror/promotion.ts';
import { demotedIn, reinstate } from '../../../src/tools/mirror/reinstatement.ts';
import { switchOver } from '../../../src/tools/mirror/switch.ts';
import type { SimClient } from '../clients/client-world.ts';
import { retry } from '../clients/operators.ts';
import { APPLICATIONS } from './applications/all.ts';
import type { Application, Fork } from './applications/application.ts';
import { JobLedger } from './applications/job-ledger.ts';
import { checkCopiedTimes } from './copied-times.ts';
import { Deployment } from './deployment.ts';
import { Forking } from './forks/forking.ts';
import { Lineage, type TopicRules } from './lineage.ts';
import { type Restore, restoreAll } from './live-restore.ts';
import { MemoryFiles } from './memory-files.ts';
import { MirrorService } from './mirror-service.ts';
import { UNDO } from './plan.ts';
import type { Region } from './region.ts';
import { Repository } from './repository.ts';
import { overSlowLink } from './slow-link.ts';
import { Stranded } from './stranded.ts';
import { Undoing } from './undoing.ts';
import type { World } from './world.ts';

const DRILL_TOPIC = 'drill';
const MISFIT_PARTITIONS = 5;
const BACKUP = 'backup.logdrive';
/** About how long a command runs, and so the time within which it is killed. */
const COMMAND_MS = 400;
/** About how long compaction needs to overtake a slow mirror. */
const OVERTAKING_MS = 4_000;
const SWITCH_TIMEOUT_MS = 5_000;

type Recovery = Pick<Fork, 'attempts' | 'isSwitch' | 'isRestore' | 'recoveryMs' | 'warnings'>;

export class Operator {
  readonly #world: World;
  readonly #lineage: Lineage;
  readonly #jobs: JobLedger;
  readonly #repository: Repository;
  readonly #applications: ReadonlyMap<string, Application>;
  readonly #topics: readonly TopicRules[];
  /** The regions in which applications have created or used topics. */
  readonly #used = new Set<Region>();
  #active: Region;
  #standby: Region;
  #deployment: Deployment | undefined;
  #mirror: MirrorService | undefined;
  #stranded = new Stranded();

  constructor(world: World) {
    this.#world = world;
    [this.#active, this.#standby] = world.regions as [Region, Region];
    this.#lineage = new Lineage(world, this.#active);
    this.#jobs = new JobLedger(world);
    this.#repository = new Repository(world);
    const chosen = Object.entries(APPLICATIONS).filter(([name]) => world.plan.has(name));
    const shared = { world, lineage: this.#lineage, jobs: this.#jobs };
    this.#applications = new Map(
      chosen.map(([name, create]) => [name, create({ ...shared, random: world.plan.stream(name) })]),
    );
    this.#topics = [{ name: DRILL_TOPIC }, ...[...this.#applications.values()].flatMap(({ topics }) => topics)];
  }

  /** The number of records in the surviving history. */
  get records(): number {
    return this.#topics.reduce((sum, { name }) => sum + this.#lineage.recordsOf(name).length, 0);
  }

  async run(): Promise<void> {
    const world = this.#world;
    await this.#setUp(this.#active);
    if (world.plan.has('other-setup')) await this.#createMisfit();
    if (world.plan.has('same-setup')) await this.#setUp(this.#standby);
    this.#deploy();
    const isReady = (): boolean => [...this.#applications.values()].every((each) => each.isReady?.() !== false);
    await world.settle(() => (isReady() ? undefined : 'the applications have not started'));
    for (const move of world.plan.moves) {
      await this.#workAndStopMirror();
      await this.#start(this.#standby);
      this.#say(`${move} from ${this.#active.name} to ${this.#standby.name}`);
      const restore = world.plan.has('repository') ? this.#restoreFromRepository : this.#restore;
      const moves = { restore, promote: this.#promote, switch: this.#switch };
      await this.#continueInStandby(await moves[move].call(this));
      world.count(move);
    }
    await this.#workAndStopMirror();
    await this.#finish();
    if (!world.plan.has(UNDO)) return;
    await this.#start(this.#standby);
    await new Undoing(world, this.#active, this.#standby).run();
    await new Forking(world, this.#active, this.#standby).run();
  }

  async #start(region: Region): Promise<void> {
    region.start();
    await this.#world.settle(() => (region.isReady ? undefined : `${region.name} is not ready`));
  }

  async #setUp(region: Region): Promise<void> {
    this.#used.add(region);
    await this.#start(region);
    await this.#world.command(region, 'setup', async (it) => {
      await it.sdk.admin.ensureTopic({ name: DRILL_TOPIC });
      for (const application of this.#applications.values()) await application.setUp(it);
    });
  }

  /** Creates a topic in the second cluster whose settings differ from those in the first. */
  async #createMisfit(): Promise<void> {
    const { random } = this.#world;
    const spec = { name: random.pick(this.#topics).name, partitions: MISFIT_PARTITIONS, streams: random.chance(0.7) };
    this.#used.add(this.#standby);
    await this.#start(this.#standby);
    await this.#world.command(this.#standby, 'setup', ({ sdk }) => sdk.admin.ensureTopic(spec));
  }

  #deploy(): void {
    this.#deployment = new Deployment(this.#world, this.#active, this.#applications);
  }

  /** Lets the applications work under faults for a random time. */
  async #work(leastMs = 0): Promise<void> {
    const world = this.#world;
    const forMs = leastMs + world.random.below(world.plan.chaosMs);
    world.allowFaults(forMs + COMMAND_MS);
    await world.sleep(forMs);
  }

  /** The mirror of the last move may still run, with its flags, while its source returns. */
  async #workAndStopMirror(): Promise<void> {
    if (this.#mirror !== undefined) await this.#start(this.#standby);
    await this.#work();
    this.#stopMirror();
    for (const { name } of this.#topics) {
      if (this.#active.isCopy(name)) this.#world.anomalies.add('not-promoted', `${name} is a copy after the move`);
      if (this.#active.topic(name)?.demotion)
        this.#world.anomalies.add('not-promoted', `${name} is demoted while in use`);
    }
  }

  #stopMirror(): void {
    this.#mirror?.stop();
    this.#mirror = undefined;
  }

  async #restore(): Promise<Recovery> {
    const world = this.#world;
    const files = new MemoryFiles();
    const warnings: string[] = [];
    const report = this.#reportInto(warnings);
    const partsOf = ({ sdk }: SimClient) => ({ client: sdk, files, path: BACKUP, report });
    const recoveryMs = world.nowMs;
    const save = async (it: SimClient): Promise<void> => {
      const resume = await files.exists(`${BACKUP}.partial`);
      try {
        const client = overSlowLink(world, it, it.sdk);
        await saveBackup({ ...partsOf(it), client, env: it.process.env, topics: [], resume, withoutMajority: false });
      } catch (error) {
        // The partial file has no usable plan, or may lack a tombstone. The operator follows the advice of the message.
        const isStale = LogError.is(error) && error.code === 'STALE_TOKEN';
        if (!isStale && !(resume && String(error).includes('start the backup again'))) throw error;
        await files.remove(`${BACKUP}.partial`);
        if (isStale) throw error;
        await save(it);
      }
    };
    if (world.plan.has('slow-link')) world.allowFaults(world.plan.chaosMs);
    await world.command(this.#active, 'save', save, COMMAND_MS);
    await this.#work();
    await this.#loseActive();
    await this.#restoreAll((it, selection) => restoreBackup({ ...partsOf(it), ...selection }));
    return { recoveryMs, attempts: 1, isRestore: true, warnings };
  }

  async #restoreFromRepository(): Promise<Recovery> {
    const warnings: string[] = [];
    const report = this.#reportInto(warnings);
    this.#repository.start(this.#active, report);
    await this.#work(OVERTAKING_MS / 2);
    await this.#repository.untilSaved(2);
    await this.#work();
    await this.#loseActive();
    const point = await this.#repository.stop(report);
    await this.#restoreAll((it, selection) => this.#repository.restore(it, point, report, selection));
    return { recoveryMs: point.takenAtMs!, attempts: 1, isRestore: true, warnings };
  }

  #restoreAll(restore: Restore): Promise<void> {
    const names = this.#topics.map(({ name }) => name);
    return restoreAll(this.#world, this.#standby, names, restore);
  }

  #reportInto(warnings: string[]): Report {
    return { warn: (line) => void warnings.push(line), info: (line) => this.#say(line), progress: () => undefined };
  }

  #warnInto(warnings: string[]): Report['warn'] {
    return (line) => {
      warnings.push(line);
      this.#say(line);
    };
  }

  async #promote(): Promise<Recovery> {
    const mirror = await this.#protect();
    await this.#loseActive();
    const recoveryMs = await mirror.recoveryPoint();
    mirror.leave();
    let attempts = 0;
    const warnings: string[] = [];
    const run = (it: SimClient): Promise<unknown> => {
      attempts += 1;
      return promote({ env: it.process.env, target: it.sdk, topics: ['*'], warn: this.#warnInto(warnings) });
    };
    await this.#world.command(this.#standby, 'promote', run, COMMAND_MS);
    return { recoveryMs, attempts, warnings };
  }

  async #switch(): Promise<Recovery> {
    const world = this.#world;
    const mirror = await this.#protect();
    await this.#deployment!.stop();
    const recoveryMs = world.nowMs;
    const left = world.newClient(this.#active, 'forgotten');
    for (const each of this.#applications.values()) left.process.in(0, 'client', () => void each.duringSwitch?.(left));
    if (world.plan.has('forgotten')) world.allowFaults(4 * COMMAND_MS);
    let attempts = 0;
    const warnings: string[] = [];
    const run = async (it: SimClient): Promise<void> => {
      attempts += 1;
      mirror.decide();
      const say = (line: string): void => this.#say(line);
      const clients = { source: it.connect(this.#active.cluster), target: it.sdk };
      const timing = { env: it.process.env, intervals: mirror.intervals, timeoutMs: SWITCH_TIMEOUT_MS };
      if (attempts > 1 && world.random.chance(0.5)) await this.#reinstate({ ...clients, ...timing, warn: say });
      await switchOver({ ...clients, ...timing, topics: ['*'], log: say, warn: this.#warnInto(warnings) });
    };
    await world.command(this.#standby, 'switch', run, 4 * COMMAND_MS);
    mirror.leave();
    await world.sleep(world.random.below(COMMAND_MS));
    world.kill(left);
    // No warning excuses a loss in a switch.
    return {
      recoveryMs,
      attempts,
      isSwitch: true,
      warnings: warnings.filter((line) => line.includes('logdrive schedule')),
    };
  }

  /** Abandons an interrupted switch. That is refused once a promotion has begun. */
  async #reinstate(parts: Parameters<typeof reinstate>[0]): Promise<void> {
    const topics = await demotedIn(parts.source, ['*']);
    if (topics.length > 0)
      await reinstate(parts, topics).then(() => this.#world.count('reinstated'), ignoring('INVALID'));
  }

  /** Starts a mirror, which is a failback after the first move, and lets the applications work on. */
  async #protect(): Promise<MirrorService> {
    const world = this.#world;
    const topics = this.#topics.map(({ name }) => name);
    const stranded = this.#stranded;
    const regions = { source: this.#active, target: this.#standby };
    const mirror = new MirrorService({ world, ...regions, topics, pattern: '*', stranded });
    this.#mirror = mirror;
    world.allowFaults(world.plan.chaosMs / 2);
    await mirror.catchUp();
    if (world.plan.has('drill')) await this.#drill(mirror);
    if (world.plan.has('drill') || world.random.chance(0.5)) {
      await this.#work();
      await mirror.catchUp();
    }
    await this.#work(world.plan.has('slow-link') && world.plan.has('compaction') ? OVERTAKING_MS : 0);
    return mirror;
  }

  async #drill(mirror: MirrorService): Promise<void> {
    const related = this.#topics.map(({ name }) => name).filter((name) => /\.(steps|dead)$/.test(name));
    const topic = this.#world.random.pick([DRILL_TOPIC, ...related]);
    await this.#world.command(this.#standby, 'drill', async (it) => {
      await promote({ env: it.process.env, target: it.sdk, topics: [topic], warn: (line) => this.#say(line) });
    });
    await mirror.showsProblem(topic);
    await this.#deleteInStandby(topic);
    this.#world.count('drill');
  }

  #deleteInStandby(topic: string): Promise<void> {
    return this.#world.command(this.#standby, 'delete', (it) =>
      retry(it, ['TOPIC_NOT_FOUND'], () => it.sdk.admin.deleteTopic(topic)),
    );
  }

  /** The nodes fail one after the other, and then the machines of the applications. */
  async #loseActive(): Promise<void> {
    const world = this.#world;
    for (const id of this.#active.nodeIds) {
      this.#active.powerOff(id);
      await world.sleep(world.random.below(200));
    }
    this.#deployment!.kill();
    this.#say(`${this.#active.name} is lost`);
    world.allowFaults(2 * COMMAND_MS);
  }

  async #continueInStandby({ recoveryMs, ...recovery }: Recovery): Promise<void> {
    const world = this.#world;
    this.#say(`the recovery point is ${world.nowMs - recoveryMs} ms ago`);
    if (!world.plan.has('old-mirror')) this.#stopMirror();
    const isNew = this.#used.size === 1;
    this.#used.add(this.#standby);
    for (const { name } of this.#topics) checkCopiedTimes(world, this.#lineage, this.#standby, name, isNew);
    const lost = await this.#lineage.moveTo(this.#standby, this.#topics, recoveryMs);
    [this.#active, this.#standby] = [this.#standby, this.#active];
    this.#stranded = new Stranded();
    for (const [topic, records] of lost) {
      const partitions = this.#standby.partitionsOf(topic);
      // Retention removes settled records when their region returns, and they need no flag then.
      const mayExpire = this.#topics.some(({ name, removesSettled }) => name === topic && removesSettled);
      for (const record of mayExpire ? [] : records)
        if (record.offset >= partitions[record.partition]!.earliest) this.#stranded.addRecord(topic, record);
      if (records.length > 0) world.count('records lost');
    }
    world.journal.rewind(recoveryMs);
    this.#jobs.moved();
    const fork: Fork = { ...recovery, recoveryMs, stranded: this.#stranded, lost: (topic) => lost.get(topic)! };
    for (const application of this.#applications.values()) application.moved?.(fork);
    await this.#checkState();
    world.count('moved');
    this.#deploy();
  }

  async #checkState(): Promise<void> {
    for (const application of this.#applications.values())
      await this.#world.command(this.#active, 'check', async (it) => await application.check?.(it));
  }

  /** The faults end, and the applications have to finish all their work. */
  async #finish(): Promise<void> {
    const world = this.#world;
    // After a loss, the applications would wait forever.
    world.anomalies.check();
    world.allowFaults(0);
    for (const id of this.#standby.nodeIds) this.#standby.powerOff(id);
    this.#deployment!.stopProducing();
    await this.#start(this.#active);
    for (const application of this.#applications.values()) await world.settle(() => application.remaining?.());
    await this.#deployment!.stop();
    await this.#lineage.moveTo(this.#active, this.#topics, world.nowMs);
    for (const application of this.#applications.values()) application.checkAtEnd?.();
    const { archive } = this.#active;
    if (archive !== undefined) await world.command(this.#active, 'archivist', (it) => archive.conclude(it));
  }

  #say(line: string): void {
    this.#world.trace(() => `OPERATOR ${line}`);
  }
}
