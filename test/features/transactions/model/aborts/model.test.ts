/** What `kafka.afterAbort=continue` promises and risks in all orders of events, and that each rule is needed. */
// @module-tag slow
import { expect, test } from 'vitest';
import { END_EPOCH, mixed, NAMES, offsets, records, safeScenesWith, strays } from './scenes.ts';
import { type Server, search } from './search.ts';
import { CONTINUE, FAULTS, type Fault, type Rules, type Scene } from './state.ts';

const PLATFORMATIC = '@platformatic/kafka';
const ONE_BATCH = { transactions: 1, steps: 1, ignored: [FAULTS.torn] };
const THREE_BATCHES = { ...ONE_BATCH, transactions: 3 };
const COMPARED = { isCompared: true } as const;
const IDLING = { mustContinue: true, mishaps: ['idle'] } as const;
const OVERTAKING = records(PLATFORMATIC, 1, { ...COMPARED, transactions: 3, mishaps: ['pending'] });
const STRAYS = strays([0]);

test.each(safeScenesWith(0))('%s', (_title, scene, server) => {
  expect(search(scene, server)).toBeUndefined();
});

test.each(NAMES)('%s continues after an abort only with the setting, and then also after idling', (client) => {
  const scene = mixed(client, 2, { ...IDLING, transactions: 3, targets: [0], inputs: [0] });
  expect([search(scene, CONTINUE), search(scene, END_EPOCH)?.fault]).toEqual([undefined, FAULTS.refused]);
});

test('an abort that overtakes a send is never worse than on Kafka', () => {
  expect(search(OVERTAKING, CONTINUE)).toBeUndefined();
});

test('a commit gets no wrong answer if several requests of an aborted transaction are delayed', () => {
  expect(search(STRAYS, CONTINUE)).toBeUndefined();
});

test.each<[string, Scene, Fault]>([
  ...NAMES.map((client): [string, Scene, Fault] => [client, offsets(client, 1), FAULTS.offset]),
  [PLATFORMATIC, records(PLATFORMATIC, 1, { mishaps: ['timeout'] }), FAULTS.record],
  [PLATFORMATIC, records(PLATFORMATIC, 1, { mishaps: ['pending'] }), FAULTS.record],
  // The second transaction adds the partition of a delayed batch without a response, and so sends no abort.
  ['KafkaJS', records('KafkaJS', 2, { ...THREE_BATCHES, mishaps: ['timeout'] }), FAULTS.record],
  // A delayed abort makes a batch fail, whose copy is delayed too.
  [
    'aiokafka',
    records('aiokafka', 3, { ...THREE_BATCHES, targets: [0], mishaps: ['timeout', 'reconnect'] }),
    FAULTS.record,
  ],
  [PLATFORMATIC, records(PLATFORMATIC, 2, ONE_BATCH), FAULTS.undone],
])('a risk of %s remains, as on Kafka (%#)', (_client, scene, fault) => {
  const servers: Server[] = [CONTINUE, 'Kafka'];
  expect(servers.map((server) => search(scene, server)?.fault)).toEqual([fault, fault]);
});

test.each<[Fault, Scene]>([
  [FAULTS.record, records('KafkaJS', 1, { ignored: [FAULTS.torn] })],
  [FAULTS.torn, records('aiokafka', 1, { mishaps: ['reconnect'] })],
])('only on Kafka, %s', (fault, scene) => {
  expect([search(scene, 'Kafka')?.fault, search(scene, CONTINUE)]).toEqual([fault, undefined]);
});

test.each<[keyof Rules, Scene, Fault]>([
  ['needsTransaction', OVERTAKING, FAULTS.record],
  ['needsAddition', records('KafkaJS', 1, COMPARED), FAULTS.record],
  ['keepsSequences', records('aiokafka', 0, { mustContinue: true }), FAULTS.refused],
  ['comparesRepeats', records('KafkaJS', 1), FAULTS.record],
  ['lowerOffsetRefuses', offsets('KafkaJS', 2, { ...COMPARED, transactions: 3, inputs: [0] }), FAULTS.offset],
  ['provenStart', records('aiokafka', 1), FAULTS.torn],
  ['otherMayStart', records('KafkaJS', 1, IDLING), FAULTS.refused],
  ['sharedIsUnnamed', STRAYS, FAULTS.lost],
  ['failedCommitIsUnsure', strays([0, 1]), FAULTS.denied],
])('the search finds a fault without the rule %s', (rule, scene, fault) => {
  expect(search(scene, { ...CONTINUE, [rule]: false })?.fault).toBe(fault);
});
