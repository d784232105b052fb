/**
 * Raises a cluster to LEVEL_MIN, whether it is new or an earlier release has stored it. Until that entry is applied, a
 * node opens only the catalog and serves no request, and the catalog's leader proposes no other command. So nothing is
 * stored that the earlier release cannot read, and a crash at any point leaves either the old level or the new one.
 *
 * A majority suffices, because a node that returns with a release below LEVEL_MIN is refused in the handshake. The
 * entry only sets a number. Leaders convert old state as they meet it.
 */
import { Background } from '../../base/background.ts';
import type { Logger } from '../../base/env.ts';
import { CATALOG_GROUP, type CatalogCommand } from '../../machines/index.ts';
import type { Host } from '../../node/index.ts';
import { LEVEL_MIN } from '../../protocol/feature-level.ts';
import { type FeatureLevelParts, obstaclesTo, startingLevel } from './feature-level.ts';

export interface LevelFloorParts extends FeatureLevelParts {
  readonly host: Pick<Host, 'catalog' | 'get'>;
  readonly logger: Logger;
  /** Whether the catalog has applied everything that was committed before this node's start. */
  isCatalogCurrent(): boolean;
  change(command: CatalogCommand): Promise<unknown>;
  /** `featureLevelMax` forbids the rise, so this node can never serve. */
  onHeld(reason: string): void;
}

export class LevelFloor {
  readonly #parts: LevelFloorParts;
  readonly #raising: Background;

  constructor(parts: LevelFloorParts) {
    this.#parts = parts;
    this.#raising = new Background(parts.logger, 'raising the feature level failed; retrying');
  }

  get isReached(): boolean {
    return this.#parts.host.catalog.level >= LEVEL_MIN;
  }

  /** A follower asks for the rise too, because a leader of the previous release waits for such a request. */
  tick(): void {
    const { host, isCatalogCurrent, change, onHeld } = this.#parts;
    if (this.isReached) return;
    // A catalog that is still being replayed may be below the cluster's level.
    if (host.get(CATALOG_GROUP)?.isReadyLeader !== true && !isCatalogCurrent()) return;
    const level = startingLevel(this.#parts);
    const { holding } = obstaclesTo(this.#parts, level);
    if (holding.length > 0) onHeld(heldMessage(host.catalog.level, holding));
    else this.#raising.run(() => change({ kind: 'raise-level', level }));
  }
}

function heldMessage(level: number, holding: readonly string[]): string {
  return (
    `featureLevelMax on ${holding.join(', ')} holds the cluster at feature level ${level}, and this release needs ` +
    `level ${LEVEL_MIN}. Remove featureLevelMax from every node, or start the earlier release again, which can still ` +
    'open the data'
  );
}
