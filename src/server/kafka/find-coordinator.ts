/** Tells a client which broker serves its group. */
import { mapBounded } from '../../base/map-bounded.ts';
import { LogError } from '../../protocol/index.ts';
import { type Call, checked, type Handlers } from './call.ts';
import { clusterOf } from './topics/metadata.ts';
import { expectTransactionalId, TRANSACTION_ERRORS } from './transactions/refusals.ts';
import { attempt, GROUP_ERRORS, Refusal } from './wire/errors.ts';

/** From this version, FindCoordinator takes a list of keys (KIP-699). */
const MANY_COORDINATORS_VERSION = 4;
const KEY_TYPES = { group: 0, transaction: 1 } as const;

export const COORDINATOR_HANDLERS: Handlers<'FindCoordinator'> = checked({
  async FindCoordinator({ key: only, keyType, coordinatorKeys }, call) {
    const { api, version, port, options } = call;
    const isTransaction = keyType === KEY_TYPES.transaction;
    const errors = isTransaction ? TRANSACTION_ERRORS : GROUP_ERRORS;
    const { byNode } = clusterOf(api, port);
    const coordinators = await mapBounded(
      version >= MANY_COORDINATORS_VERSION ? coordinatorKeys : [only],
      async (key) => {
        const result = await attempt({ ...errors, retriable: 'COORDINATOR_NOT_AVAILABLE' }, async () => {
          if (isTransaction) expectTransactionalId(key, options);
          else if (keyType !== KEY_TYPES.group) throw new Refusal('INVALID_REQUEST', 'logdrive has no share groups.');
          expectNoStuckClient(key, call);
          const node = await (isTransaction ? api.homeOf(key) : api.coordinatorOf(key));
          const broker = byNode.get(node) ?? port.brokerFor(undefined);
          if (broker === undefined) throw new LogError('NO_LEADER', `Node ${node} is down, or has no kafka.listen.`);
          return { nodeId: broker.nodeId, host: broker.host, port: broker.port };
        });
        return { key, nodeId: -1, port: -1, ...result };
      },
    );
    if (version >= MANY_COORDINATORS_VERSION) return { coordinators };
    const { key: _key, ...coordinator } = coordinators[0]!;
    return coordinator;
  },
});

/** @throws Refusal */
function expectNoStuckClient(key: string, { api, port, software, search, env }: Call): void {
  if (port.servedBy !== 'any' || software.family !== 'librdkafka') return;
  // A client with a short coordinator.query.interval.ms asks as often as one that is stuck.
  if (api.cluster().nodes.every(({ isUp }) => isUp)) return;
  if (search.mustRefuse(key, env.clock.monotonicMs()))
    throw new Refusal('COORDINATOR_NOT_AVAILABLE', 'The address of the coordinator may have changed. Ask again.');
}
