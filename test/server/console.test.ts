/** What a node serves at /console/. `npm run build` makes the files. */
import { get } from 'node:http';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { type Broker, createBroker } from '../../src/index.ts';

let broker: Broker;
let origin: string;

async function started(isEnabled: boolean): Promise<Broker> {
  const made = await createBroker({ storage: 'memory', listen: '127.0.0.1:0', console: { enabled: isEnabled } });
  await made.ready();
  return made;
}

const originOf = ({ url }: Broker): string => new URL(url!.replace('ws', 'http')).origin;

beforeAll(async () => {
  broker = await started(true);
  origin = originOf(broker);
});
afterAll(() => broker.stop());

test("a browser that opens a node's address gets the console", async () => {
  const page = await fetch(origin);
  expect([page.url, page.status]).toEqual([`${origin}/console/`, 200]);
  expect(page.headers.get('content-security-policy')).toBe(
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; " +
      "form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'",
  );
  expect(page.headers.get('referrer-policy')).toBe('no-referrer');
  expect(page.headers.get('x-content-type-options')).toBe('nosniff');
  const text = await page.text();
  const files = [...text.matchAll(/(?:src|href)="([^"]+)"/g)].map(([, file]) => file);
  expect(files).toEqual(['app.css', 'app.js']);
  for (const file of files) {
    const answer = await fetch(`${page.url}${file}`);
    expect([answer.status, answer.headers.get('content-encoding')]).toEqual([200, 'gzip']);
    expect((await answer.text()).length).toBeGreaterThan(1_000);
    const etag = answer.headers.get('etag')!;
    // A proxy that compresses makes it weak, and a cache has several.
    for (const known of [etag, `W/${etag}`, `"other", ${etag}`]) {
      const again = await fetch(`${page.url}${file}`, { headers: { 'if-none-match': known } });
      expect([known, again.status]).toEqual([known, 304]);
    }
    const plain = await fetch(`${page.url}${file}`, { headers: { 'accept-encoding': 'gzip;q=0, identity' } });
    expect(plain.headers.get('content-encoding')).toBeNull();
  }
});

test.each(['/console/../package.json', '/console/..%2findex.html', '/console/page.html', '/console/x/'])(
  '%s is no file',
  async (path) => {
    const { port } = new URL(origin);
    const status = await new Promise((resolve) => {
      // fetch() would resolve the dots itself.
      get({ host: '127.0.0.1', port, path }, (answer) => resolve(answer.resume().statusCode));
    });
    expect(status).toBe(404);
  },
);

test('other methods are refused, and a node without the console has no such address', async () => {
  expect((await fetch(`${origin}/console/`, { method: 'POST' })).status).toBe(405);
  const plain = await started(false);
  try {
    expect((await fetch(`${originOf(plain)}/`)).status).toBe(404);
    expect((await fetch(`${originOf(plain)}/console/`)).status).toBe(404);
  } finally {
    await plain.stop();
  }
});
