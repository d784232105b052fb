/** What a kind of data gets from the matrix, and what it gives back. */
import type { Client } from '../../../src/client/index.ts';
import { VERSIONS, type Version } from '../../support/released.ts';

/** A delay that no test outlasts. */
export const WEEK_MS: number = 7 * 86_400_000;

/** A running cluster of a release. */
export interface OldCluster {
  readonly version: Version;
  /** The client of the release. It is closed before the nodes are killed. */
  readonly client: Client;
  /** The data directory of the first node. */
  readonly dataDir: string;
  /** The addresses for Kafka's clients, which today's nodes take over. */
  readonly kafkaBrokers: readonly string[];
  /** Resolves when the nodes are dead. */
  readonly killed: Promise<void>;
  /** Returns the full name for a topic, group, lock or user. Each kind is stored more than once. */
  name(name: string): string;
  /** Opens another client of the release. It stays open until the nodes are dead. */
  connect(): Promise<Client>;
  /** Runs the command line of the release, and returns its output. */
  command(...words: string[]): Promise<string>;
}

/** A cluster of today's nodes that has the data of a release. */
export interface NewCluster {
  readonly client: Client;
  readonly servers: string;
  /** Whether the data came through a restore or a promotion. */
  readonly isCopy: boolean;
}

/** Checks the data, and finishes its work. It runs once for each cluster that has the data. */
export type Finish = (cluster: NewCluster) => Promise<void>;

export interface Kind {
  readonly title: string;
  /** The first release that stores this kind. */
  readonly since: Version;
  /** The first release that no longer stores it. */
  readonly before?: Version;
  /** The first release whose backups and mirrors carry all that `Finish` checks. Default: none. */
  readonly copiedSince?: Version;
  /** True: the data has short timers, so it is stored only once, just before the kill. */
  readonly isTimed?: true;
  store(old: OldCluster): Promise<Finish>;
}

export function isSince(version: Version, first: Version | undefined): boolean {
  return first !== undefined && VERSIONS.indexOf(version) >= VERSIONS.indexOf(first);
}
