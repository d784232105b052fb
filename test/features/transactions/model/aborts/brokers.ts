/** The two brokers of the model: logdrive's home, and Kafka 4.1 for a client without KIP-890. */
import { type Answer, type Broker, GROUP, type Home, type Request, type Rules, withTarget } from './state.ts';

const ERROR: Answer = { error: 'other' };

function close(broker: Broker, phase: Broker['phase']): void {
  Object.assign(broker, { phase, parts: [], rows: [0, 0], added: [] });
}

function publish(broker: Broker): Answer {
  const { parts, rows, position: before } = broker;
  broker.position = before.map((next, input) => rows[input] || next);
  close(broker, 'committed');
  return { committed: { parts, rows, before } };
}

function isUndone({ phase }: Home): boolean {
  return phase === 'undone' || phase === 'withdrawn';
}

export function atHome(home: Home, request: Request, rules: Rules): Answer {
  const { kind, target, token } = request;
  if (kind === 'abort') return abort(home, request, rules);
  if (kind === 'commit') return commit(home, request, rules);
  if (home.phase === 'aborted' || home.phase === 'refused') return ERROR;
  const isKnown = rules.otherMayStart && home.phase === 'undone';
  if (isUndone(home) && rules.provenStart && token !== home.opened && !isKnown) return ERROR;
  if (home.phase === 'idle' || (kind === 'add' && home.phase !== 'open'))
    Object.assign(home, { isFirst: home.phase === 'idle', phase: 'open', opened: home.opened + 1, isShared: false });
  else if (kind === 'add' && home.hasAborted && token !== home.opened) home.isShared = rules.sharedIsUnnamed;
  if (home.phase !== 'open') return ERROR;
  if (kind === 'add') {
    if (home.hasAborted) home.added = withTarget(home.added, target);
    return { token: home.opened };
  }
  if (home.hasAborted && rules.needsAddition && !home.added.includes(kind === 'batch' ? target : GROUP)) return ERROR;
  return kind === 'batch' ? stage(home, request, rules) : claim(home, request, rules);
}

function abort(home: Home, { token }: Request, rules: Rules): Answer {
  if (home.phase === 'committed') return ERROR;
  if (isUndone(home)) return { token: home.opened };
  const mayKeep = home.phase === 'open' || (home.phase === 'idle' && !rules.needsTransaction);
  if (!rules.keepsEpoch || !mayKeep) {
    close(home, 'aborted');
    return {};
  }
  if (!rules.keepsSequences) for (const { target } of home.parts) home.sequences[target]! -= 1;
  close(home, token === home.opened && token > 0 && !home.isShared ? 'undone' : 'withdrawn');
  home.hasAborted = true;
  home.opened += 1;
  return { token: home.opened };
}

function commit(home: Home, { token }: Request, rules: Rules): Answer {
  if (home.phase === 'open' && (home.isFirst || token === home.opened)) return publish(home);
  if (home.phase === 'open' && home.parts.length === 0 && !home.rows.some(Boolean)) {
    home.opened += 1;
    return {};
  }
  if (home.phase === 'open') close(home, 'refused');
  if (home.phase === 'committed') return {};
  return home.phase === 'refused' && !(home.hasAborted && rules.failedCommitIsUnsure) ? { error: 'denied' } : ERROR;
}

function stage(home: Home, { target, sequence, tag }: Request, rules: Rules): Answer {
  const same = home.parts.find((part) => part.target === target && part.sequence === sequence);
  if (same !== undefined) return rules.comparesRepeats && same.tag !== tag ? ERROR : {};
  return sequence === home.sequences[target] ? append(home, target, tag!) : ERROR;
}

function append(broker: Broker, target: number, tag: string): Answer {
  broker.parts.push({ target, sequence: broker.sequences[target]!, tag });
  broker.sequences[target]! += 1;
  return {};
}

function claim(home: Home, { target: input, next = 0 }: Request, rules: Rules): Answer {
  if (next < (home.rows[input] || home.position[input]!)) {
    if (home.hasAborted && rules.lowerOffsetRefuses) close(home, 'refused');
    return ERROR;
  }
  if (next > home.position[input]!) home.rows[input] = next;
  return {};
}

export function atKafka(kafka: Broker, { kind, target, sequence = 0, tag, next }: Request): Answer {
  if (kind === 'add') {
    Object.assign(kafka, { phase: 'open', added: withTarget(kafka.added, target) });
    return {};
  }
  if (kind === 'commit' && kafka.phase === 'open') return publish(kafka);
  if (kind === 'abort' && kafka.phase === 'open') close(kafka, 'aborted');
  if (kind === 'commit' || kind === 'abort')
    return kafka.phase === (kind === 'commit' ? 'committed' : 'aborted') ? {} : ERROR;
  if (!kafka.added.includes(kind === 'batch' ? target : GROUP)) return ERROR;
  if (kind === 'offsets') {
    kafka.rows[target] = next!;
    return {};
  }
  if (sequence === kafka.sequences[target]) return append(kafka, target, tag!);
  // Any batch with the number of a recent batch counts as its repeat.
  return sequence < kafka.sequences[target]! ? {} : ERROR;
}
