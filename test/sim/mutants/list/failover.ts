/** Mistakes that keep a client on a node that has failed. */
import type { Mutant } from '../mutant.ts';

const alone = ['node-failure'];

export const FAILOVER_MUTANTS: readonly Mutant[] = [
  {
    id: 'reader-never-probes',
    mistake: 'An idle reader notices a hung node only by its heartbeats.',
    edits: [{ file: 'src/client/connection/heartbeat.ts', from: 'this.#host.isReading()', to: 'false' }],
    alone,
  },
  {
    id: 'cut-off-node-keeps-clients',
    mistake: 'A node that is cut off sends no GOAWAY.',
    edits: [{ file: 'src/node/outages.ts', from: 'this.#dismiss(client, at * stepMs)', to: 'void client' }],
    alone,
  },
  {
    id: 'client-replaces-unready-node-once',
    mistake: 'A client stays if a slow balancer sends it back to the node that is cut off.',
    edits: [
      {
        file: 'src/client/connection/node-pool.ts',
        from: 'while (unready.isToUnreadyNode)',
        to: 'if (unready.isToUnreadyNode)',
      },
    ],
    alone,
  },
];
