/** The client on Bun and Deno, with the permissions that docs/client-options.md names. */
import { execFile, spawnSync } from 'node:child_process';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';
import { createBroker } from '../../src/index.ts';
import { testCertificates } from '../support/certificates.ts';

const RUNTIMES = {
  node: [],
  bun: ['--no-install'],
  deno: ['run', '--no-lock', '--allow-net', '--allow-env', '--allow-read'],
};
const CASES = Object.entries(RUNTIMES).flatMap(([runtime, flags]) =>
  ['http', 'https'].map((scheme) => ({ runtime, flags, scheme })),
);

test.for(CASES)('the client works on $runtime over $scheme', async ({ runtime, flags, scheme }, context) => {
  context.skip(spawnSync(runtime, ['--version']).status !== 0, `${runtime} is not installed`);
  await using certificates = await testCertificates({ n1: '127.0.0.1' });
  const tls = { dir: certificates.dirOf('n1') };
  const broker = await createBroker({
    storage: 'memory',
    listen: '127.0.0.1:0',
    tls,
    insecure: true,
    log: { level: 'silent' },
  });
  context.onTestFinished(() => broker.stop());
  await broker.ready();
  const env = {
    PATH: process.env.PATH,
    DENO_NO_UPDATE_CHECK: '1',
    DO_NOT_TRACK: '1',
    ...(scheme === 'https' && { LOGDRIVE_CA: certificates.caFile }),
  };
  const words = [
    ...flags,
    'test/processes/support/other-runtime.mjs',
    `${scheme}://${new URL(broker.url!).host}`,
    'orders',
  ];
  const { stdout } = await promisify(execFile)(runtime, words, { env });
  const sizes = [1, 2, 300_000];
  expect(JSON.parse(stdout)).toEqual({ group: sizes, stream: sizes, jobs: sizes, error: 'TOPIC_NOT_FOUND' });
});
