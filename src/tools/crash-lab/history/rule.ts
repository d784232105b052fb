/** The interface of the checker's rules. The rules are in rules/, their list in anomalies.ts. */
import type { PartitionView } from './view.ts';

export interface Rule {
  /** The anomaly it finds. */
  readonly name: string;
  /** Describes each case with offsets and values, in linear time. */
  find(view: PartitionView): Iterable<string>;
}
