/** Every delivery of a job has its id, key, name and value, and the results of its steps, also after it was carried. */
import { type Run, recordKeyOf, type StoryWorld, shown } from './story.ts';

export interface Delivered {
  readonly id: string;
  readonly key: string | undefined;
  readonly name?: string | undefined;
  readonly value: string;
}

export class Contents {
  readonly #world: StoryWorld;
  readonly #steps = new Map<Run, Map<string, string>>();

  constructor(world: StoryWorld) {
    this.#world = world;
  }

  delivered(run: Run, { id, key, name, value }: Delivered): void {
    const { job } = run;
    const isSame = key === recordKeyOf(job) && name === job.request.name && value === job.request.value;
    if (isSame && id.endsWith(`-${job.partition}-${job.offset}`)) return;
    const seen = JSON.stringify({ id, key, name, value: value.slice(0, 20) });
    this.#world.report('changed-job', `${shown(run)} is delivered as ${seen}`);
  }

  stepReturned(run: Run, step: string, result: string): void {
    const steps = this.#steps.get(run) ?? new Map<string, string>();
    const first = steps.get(step) ?? result;
    this.#steps.set(run, steps.set(step, first));
    if (result !== first) this.#world.report('lost-step', `${step} of ${shown(run)} was ${first}, and is ${result}`);
  }
}
