/** The Kafka transport of NestJS, which uses KafkaJS. */
import { expect, test } from 'vitest';
import { hasTools, toolPath } from '../../support/tools.ts';
import { Program } from '../support/program.ts';
import { Guide } from './guide.ts';

const IDS = Array.from({ length: 100 }, (_, id) => String(id));

test.skipIf(!hasTools('nestjs-kafka'))(
  "NestJS delivers events and answers requests through a leader's crash",
  async () => {
    const guide = await Guide.follow('NestJS');
    const source = `const { readFileSync } = require('node:fs');\n${guide.block('js')}module.exports = options;`;
    const command = [process.execPath, 'test/kafka/programs/apps/nestjs.cjs', guide.write('options.cjs', source)];
    const app = new Program('NestJS', command, { ...guide.envOf('shop'), NODE_PATH: toolPath('nestjs-kafka') });

    app.write(IDS.slice(0, 70));
    await app.until('the first replies', () => app.events('reply').length >= 10);
    await guide.cluster.killLeader('shop.price');
    app.write(IDS.slice(70));
    await app.until('all replies', () => app.events('reply').length >= IDS.length);
    await app.until('all events', () => new Set(app.events('event')).size >= IDS.length);
    await app.finish();

    expect(app.events('reply')).toEqual(IDS.map((id) => `${id} ${Number(id) * 3}`));
    expect([...new Set(app.events('event'))]).toEqual(IDS);
  },
);
