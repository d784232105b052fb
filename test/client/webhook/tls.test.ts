/** A webhook whose receiver listens on a real TLS port. */
import { once } from 'node:events';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { expect, onTestFinished, test } from 'vitest';
import type { Job } from '../../../src/client/index.ts';
import { webhook } from '../../../src/client/webhook/index.ts';
import { TEST_CERTIFICATE, TEST_KEY } from '../../support/test-certificate.ts';

test('a webhook refuses a certificate that is not trusted', async () => {
  const server = createServer({ cert: TEST_CERTIFICATE, key: TEST_KEY }, (_, response) => response.end());
  onTestFinished(() => void server.close());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const url = `https://localhost:${(server.address() as AddressInfo).port}`;
  const send = webhook({ url, allow: ['localhost'], secrets: [`whsec_${Buffer.alloc(32, 1).toString('base64')}`] });
  const job = { value: 1, headers: [], id: '5-0-7', eventId: 'c1-5-0-7', signal: new AbortController().signal };
  await expect(send(job as unknown as Job<unknown, unknown>)).rejects.toMatchObject({
    name: 'Error',
    message: expect.stringContaining('self-signed certificate'),
  });
});
