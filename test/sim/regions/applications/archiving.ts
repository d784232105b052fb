/** Archives the plain topics of the other applications in the active region, and fills one of its own. */
import { type Archive, OWN_TOPIC } from '../../archive/archive.ts';
import type { SimClient } from '../../clients/client-world.ts';
import type { TopicRules } from '../lineage.ts';
import type { Application, ApplicationContext } from './application.ts';

export class Archiving implements Application {
  readonly topics: readonly TopicRules[] = [{ name: OWN_TOPIC }];
  readonly #context: ApplicationContext;

  constructor(context: ApplicationContext) {
    this.#context = context;
  }

  async setUp({ sdk }: SimClient): Promise<void> {
    await sdk.admin.ensureTopic({ name: OWN_TOPIC, partitions: 2 });
  }

  async work(it: SimClient): Promise<void> {
    const archive = this.#archiveOf(it);
    await Promise.all([archive.write(it), archive.work(it)]);
  }

  #archiveOf({ world }: SimClient): Archive {
    return this.#context.world.regions.find(({ cluster }) => cluster === world.cluster)!.archive!;
  }
}
