import { expect, test } from 'vitest';
import { HourlyWarnings } from '../../src/broker/hourly-warnings.ts';
import { type LogLine, SimTime, simEnv } from './support/sim-env.ts';

test('each subject is logged once an hour, and a hundred subjects at most', () => {
  const time = new SimTime();
  const lines: LogLine[] = [];
  const warnings = new HourlyWarnings(simEnv(time, 1, lines));
  for (const count of [1, 2]) warnings.warn({ topic: 'a' }, 'lost', { count });
  expect(lines.map(({ fields }) => fields)).toEqual([{ topic: 'a', count: 1 }]);
  for (let topic = 0; topic < 200; topic += 1) warnings.warn({ topic }, 'lost');
  expect(lines).toHaveLength(100);
  time.nowMs += 3_600_000;
  warnings.warn({ topic: 'a' }, 'lost');
  expect(lines).toHaveLength(101);
});
