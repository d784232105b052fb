/** Jobs of extreme sizes are rejected. They cross every move, although their dead letters exceed the batch limit. */
import type { SimClient } from '../../clients/client-world.ts';
import type { Work } from '../../groups/members.ts';
import { appendScan, createScans, isWhole, rejectScans, SCAN_LETTERS, SCANS } from '../../workloads/extreme-sizes.ts';
import type { TopicRules } from '../lineage.ts';
import { type Application, type ApplicationContext, type NewClient, repeat, runMembers } from './application.ts';

export class Scans implements Application {
  readonly topics: readonly TopicRules[] = [{ name: SCANS }, { name: SCAN_LETTERS, isFedByNodes: true }];
  readonly #context: ApplicationContext;
  #made = 0;

  constructor(context: ApplicationContext) {
    this.#context = context;
  }

  setUp(it: SimClient): Promise<void> {
    return createScans(it);
  }

  async work(it: SimClient, newClient: NewClient): Promise<void> {
    const workOf = (client: SimClient): Work => {
      const stopping = new AbortController();
      return { run: () => rejectScans(client, stopping.signal), drain: () => stopping.abort() };
    };
    const scan = (): Promise<unknown> => appendScan(it, this.#made++);
    await Promise.all([repeat(it, 1_500, scan), runMembers({ it, slots: ['checker'], newClient, workOf })]);
  }

  remaining(): string | undefined {
    const { lineage } = this.#context;
    const letters = new Set(lineage.recordsOf(SCAN_LETTERS).map(({ key }) => key));
    const open = lineage.recordsOf(SCANS).find(({ key }) => !letters.has(key));
    return open && `the job "${open.key}" has no letter in ${SCAN_LETTERS}`;
  }

  checkAtEnd(): void {
    const { lineage, world } = this.#context;
    const cut = lineage.recordsOf(SCAN_LETTERS).find((letter) => !isWhole(letter));
    if (cut !== undefined) world.anomalies.add('lost-write', `${SCAN_LETTERS}/0@${cut.offset} lacks its value`);
  }
}
