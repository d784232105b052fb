/** The processes of all applications while they work in one region. */
import { type ClientWorld, SimClient } from '../clients/client-world.ts';
import type { Application, NewClient } from './applications/application.ts';
import type { Region } from './region.ts';
import type { World } from './world.ts';

export class Deployment {
  readonly #world: World;
  readonly #clientWorld: ClientWorld;
  readonly #clients: SimClient[] = [];
  readonly #running = new Set<string>();

  constructor(world: World, region: Region, applications: ReadonlyMap<string, Application>) {
    this.#world = world;
    this.#clientWorld = world.clientWorld(region);
    for (const [name, application] of applications) {
      const random = world.plan.stream(`${name} ${world.effects.moved ?? 0}`);
      const newClient: NewClient = (slot, change) => {
        const client = new SimClient(this.#clientWorld, slot, random.below(2 ** 31), change);
        this.#clients.push(client);
        return client;
      };
      const it = newClient(name);
      this.#running.add(name);
      it.process.in(0, 'client', () => void application.work(it, newClient).then(() => this.#running.delete(name)));
    }
  }

  /** Stops the producers and the disturbances. Workers and consumers continue. */
  stopProducing(): void {
    this.#clientWorld.isHealed = true;
  }

  /** Shuts all processes down gracefully. */
  async stop(): Promise<void> {
    this.stopProducing();
    this.#clientWorld.isOver = true;
    await this.#world.settle(() => (this.#running.size > 0 ? `${[...this.#running]} cannot stop` : undefined));
    this.kill();
  }

  kill(): void {
    for (const client of this.#clients) this.#world.kill(client);
  }
}
