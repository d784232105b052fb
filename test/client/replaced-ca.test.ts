// @module-tag slow
/** A running client follows its CA file, as nodes do. */
import { writeFile } from 'node:fs/promises';
import { expect, test, vi } from 'vitest';
import { connect, utf8 } from '../../src/client/index.ts';
import { type Broker, createBroker } from '../../src/index.ts';
import { type TestCertificates, testCertificates } from '../support/certificates.ts';
import { freePorts } from '../support/free-ports.ts';
import { HANG_MS } from '../support/real-time.ts';

test('each new connection uses the current file, or the last valid one', async (context) => {
  await using old = await testCertificates({ n1: '127.0.0.1' });
  await using next = await testCertificates({ n1: '127.0.0.1' });
  const [port] = await freePorts(1);
  const dataDir = old.dirOf('data');
  let broker: Broker | undefined;
  const restartWith = async (certificates: TestCertificates): Promise<void> => {
    await broker?.stop();
    const tls = { dir: certificates.dirOf('n1') };
    broker = await createBroker({
      dataDir,
      listen: `127.0.0.1:${port}`,
      tls,
      insecure: true,
      log: { level: 'silent' },
    });
    await broker.ready();
  };
  vi.stubEnv('LOGDRIVE_CA', old.caFile);
  context.onTestFinished(() => void vi.unstubAllEnvs());
  try {
    await restartWith(old);
    await using client = await connect(`https://127.0.0.1:${port}`, { requestTimeoutMs: HANG_MS });
    await client.admin.createTopic({ name: 'orders' });
    const append = async () => (await client.topic('orders', utf8).append({ value: 'a' })).offset;

    await writeFile(old.caFile, next.ca);
    await restartWith(next);
    expect(await append()).toBe(0);

    await writeFile(old.caFile, next.ca.slice(0, 100));
    await restartWith(next);
    expect(await append()).toBe(1);
  } finally {
    await broker?.stop();
  }
});
