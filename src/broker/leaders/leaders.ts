/**
 * The frame for work that a feature does on the leader of a partition. It keeps one object for each partition that
 * this node leads, and routes the feature's calls to that object from any node.
 */
import {
  type AnyCalls,
  type CallHandlers,
  type CallOf,
  type CallResult,
  type CallServer,
  serveCalls,
} from '../../cluster/index.ts';
import { LogError } from '../../protocol/index.ts';
import { LeaderRequests, type LeaderRequestsParts } from './leader-requests.ts';

export interface Leader {
  /** Called once, when this node loses the leadership or stops. */
  end(): void;
}

/** One handler for each row of the table. It runs on the leader; `bytes` follow the head of the request. */
export type LeaderHandlers<Local, Calls extends AnyCalls> = {
  readonly [Name in keyof Calls]: (
    leader: Local,
    request: CallOf<Name, Calls>,
    bytes: Uint8Array,
  ) => CallResult<Calls[Name]>;
};

export class LocalLeaders<Local extends Leader, Calls extends AnyCalls> {
  /** The value for Feature.calls. A call for a partition that this node does not lead fails with NOT_LEADER. */
  readonly calls: CallServer;
  /** Sends a call to the leader of a Raft group, which may be this node. See LeaderRequests.send(). */
  readonly ask: LeaderRequests<Calls>['send'];
  readonly #leaders = new Map<number, Local>();

  /** @param keyOf Returns the key of the leader that a request is for, usually the id of its Raft group. */
  constructor(
    context: LeaderRequestsParts,
    calls: Calls,
    keyOf: (request: CallOf<keyof Calls, Calls>) => number,
    handlers: LeaderHandlers<Local, Calls>,
  ) {
    const routed = Object.keys(calls).map((name) => [
      name,
      (request: CallOf<string, Calls>, bytes: Uint8Array) => {
        const leader = this.#leaders.get(keyOf(request));
        if (leader === undefined) throw new LogError('NOT_LEADER');
        return handlers[name]!(leader, request, bytes);
      },
    ]);
    this.calls = serveCalls(calls, Object.fromEntries(routed) as CallHandlers<Calls>);
    const requests = new LeaderRequests(context, this.calls, calls);
    this.ask = (...parameters) => requests.send(...parameters);
  }

  /** Registers a leader. @returns the function that ends it, for InternalTopic.lead() and TopicMachine.lead(). */
  begin(key: number, leader: Local): () => void {
    this.#leaders.set(key, leader);
    return () => {
      leader.end();
      if (this.#leaders.get(key) === leader) this.#leaders.delete(key);
    };
  }

  get(key: number): Local | undefined {
    return this.#leaders.get(key);
  }

  values(): MapIterator<Local> {
    return this.#leaders.values();
  }
}
