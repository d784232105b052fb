/** Mistakes that let a node decide with a stale catalog, or keep it from the current one. */
import type { Edit, Mutant } from '../mutant.ts';

const LAG = 'src/node/catalog-lag.ts';
const PEERS = 'src/node/catalog-peers.ts';
const CHANGES = 'src/broker/topics/topic-changes.ts';

const NO_LEARNING: Edit = { file: LAG, from: 'if (index <= this.#applied) return;', to: 'if (index >= 0) return;' };
const NO_FETCH: Edit = { file: PEERS, from: 'ahead.length === 0', to: 'ahead.length >= 0' };

export const CATALOG_MUTANTS: readonly Mutant[] = [
  {
    id: 'related-topics-deleted-later',
    mistake: 'A topic and its related topics are deleted by two entries, so a crash can leave a part.',
    edits: [
      {
        file: 'src/broker/topics/topics.ts',
        from: "const outcome = await this.change({ kind: 'delete-topic', name: topic, withRelated: true }",
        to: `await this.change({ kind: 'delete-topic', name: topic }, this.#deadline());
          const outcome = await this.change({ kind: 'delete-topic', name: topic, withRelated: true }`,
      },
    ],
  },
  {
    id: 'catalog-reports-ignored',
    mistake: "A node learns of changes only from the catalog's leader, and serves without them.",
    edits: [NO_LEARNING, NO_FETCH],
  },
  {
    id: 'catalog-change-unannounced',
    mistake: 'A change of the catalog returns before the other nodes have heard of it.',
    edits: [{ file: 'src/broker/topics/topics.ts', from: ', this.#parts.catalogPeers.announce(head.index)', to: '' }],
  },
  {
    id: 'catalog-not-fetched',
    mistake: 'A node does not fetch missing entries of the catalog from a peer.',
    edits: [NO_FETCH],
  },
  {
    id: 'catalog-calls-not-relayed',
    mistake: "A node without a link to the catalog's leader does not call it through a peer.",
    edits: [{ file: PEERS, from: 'if (relay?.report.leader !== to) return', to: 'if (to) return' }],
  },
  {
    id: 'behind-node-leads',
    mistake: 'A node whose catalog is behind keeps its leaderships.',
    edits: [
      { file: 'src/api/assemble.ts', from: 'else if (this.#lag.isBehind) this.#leadershipTransfer.attempt();', to: '' },
    ],
  },
  {
    id: 'topic-changes-unordered',
    mistake: "The catalog's leader checks a change of a topic while its deletion is in flight.",
    edits: [{ file: CHANGES, from: '(this.#last.get(family) ?? Promise.resolve())', to: 'Promise.resolve()' }],
  },
  {
    id: 'topic-id-ignored',
    mistake: 'A change applies to a topic that has replaced the one for which it was checked.',
    edits: [{ file: CHANGES, from: 'topicId !== undefined && topic?.id !== topicId', to: 'false' }],
  },
  {
    id: 'serves-before-contact',
    mistake: 'After a start or a pause, a node serves before it has heard of the other catalogs.',
    edits: [{ file: LAG, from: 'return this.#ticks < untilTick &&', to: 'return false &&' }],
  },
  {
    id: 'deleted-target-acknowledged',
    mistake: 'A node that was cut off acknowledges a delayed record for a deleted topic.',
    edits: [{ file: 'src/features/later/deleted-targets.ts', from: 'host.catalog.isDeleted(target)', to: 'false' }],
  },
];
