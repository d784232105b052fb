/**
 * What only the previous region has after a move. Failback may delete it only after the operator has passed the
 * `--discard-from` that names it (P26).
 */

import type { Anomalies } from '../workloads/anomalies.ts';
import type { Committed } from './committed-records.ts';
import type { Region } from './region.ts';

export class Stranded {
  readonly #items: { readonly topic: string; readonly what: string; isNamedBy(token: string): boolean }[] = [];
  /** The ids of the topics that have prepared records without a verdict, by name. */
  readonly #prepared = new Map<string, number>();

  addRecord(topic: string, { partition, offset }: Committed): void {
    const isNamedBy = (token: string): boolean => {
      const [, place, from, to] = /^(.+):(\d+)-(\d+)/.exec(token) ?? [];
      return place === `${topic}/${partition}` && Number(from) <= offset && offset < Number(to);
    };
    this.#items.push({ topic, what: `${topic}/${partition}@${offset}`, isNamedBy });
  }

  addDelayed(topic: string, value: string): void {
    const isNamedBy = (token: string): boolean => token.startsWith(`${topic}/later:`);
    this.#items.push({ topic, what: `the delayed record "${value}"`, isNamedBy });
  }

  addPrepared(topic: string, topicId: number): void {
    this.#prepared.set(topic, topicId);
  }

  /** A topic that is gone, or has become a copy, has lost its own data. */
  check(region: Region, discarded: ReadonlySet<string>, anomalies: Anomalies): void {
    const hasFlag = (prefix: string): boolean => [...discarded].some((token) => token.startsWith(prefix));
    for (const [topic, id] of this.#prepared) {
      if (region.topic(topic)?.id === id || hasFlag(`${topic}/prepared:`)) continue;
      anomalies.add('deleted-unasked', `${topic} had a prepared record; the flags were "${[...discarded]}"`);
    }
    const unnamed = this.#items.filter(({ isNamedBy }) => ![...discarded].some(isNamedBy));
    for (const topic of new Set(unnamed.map((item) => item.topic))) {
      if (region.topic(topic)?.demotion?.reason === 'failback' && !hasFlag(`${topic}/`))
        anomalies.add('demoted-unasked', `${topic} has data of its own in ${region.name}, and no flag names it`);
      if (region.topic(topic) !== undefined && !region.isCopy(topic)) continue;
      const { what } = unnamed.find((item) => item.topic === topic)!;
      anomalies.add('deleted-unasked', `only ${region.name} had ${what}; the flags were "${[...discarded]}"`);
    }
  }
}
