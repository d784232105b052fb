/** How often a refused handshake is logged. */
import { expect, test } from 'vitest';
import { HandshakeLog } from '../../src/server/peers/handshake-log.ts';
import { type LogLine, SimTime, simEnv } from '../broker/support/sim-env.ts';

function refusals(): { refusals: HandshakeLog; time: SimTime; said(): unknown[] } {
  const time = new SimTime();
  const lines: LogLine[] = [];
  return {
    refusals: new HandshakeLog(simEnv(time, 1, lines)),
    time,
    said: () => lines.splice(0).map(({ fields }) => fields),
  };
}

test('a node that is refused and dials on is named at once, and then once in a while', async () => {
  const { refusals: made, time, said } = refusals();
  for (let second = 0; second < 1_199; second += 1) {
    made.add('n4 was removed');
    if (second === 700) made.add('n5 has a new disk');
    await time.advance(1_000);
  }
  expect(said()).toEqual([
    { reason: 'n4 was removed', times: 1 },
    { reason: 'n4 was removed', times: 600 },
    { reason: 'n5 has a new disk', times: 1 },
  ]);
});

test('memory stays bounded under ever new reasons: the oldest is evicted, and logged again', () => {
  const { refusals: made, said } = refusals();
  for (let n = 0; n < 65; n += 1) made.add(`stranger ${n}`);
  expect(said()).toHaveLength(65);
  made.add('stranger 64');
  made.add('stranger 0');
  expect(said()).toEqual([{ reason: 'stranger 0', times: 1 }]);
});
