/** A web application that runs exports as jobs. Its page gets their progress and results directly from logdrive. */
import { readFile } from 'node:fs/promises';
import { createServer } from 'node:http';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect, json } from 'logdrive/client';
import { tokenMinter } from 'logdrive/tokens';

// logdrive issuer add export --read exports --key-out export.json
const mint = tokenMinter(JSON.parse(process.env.WEB_KEY));
const client = await connect(process.env.LOGDRIVE_SERVER ?? '127.0.0.1:4437');
// With streams, a token can be limited to the jobs of one visitor: it may wait for the names that its pattern covers.
await client.admin.ensureTopic({ name: 'exports', streams: true, retention: { maxAgeMs: 86_400_000 } });
await client.admin.ensureTopic({ name: 'exports.dead', retention: { maxAgeMs: 30 * 86_400_000 } });
await client.admin.ensureQueue({ topic: 'exports', name: 'run', history: true, concurrency: 2 });
const exports = client.topic('exports', json());

/** Stands in for your file storage. A result is limited to 16 KiB, so it holds only the file's address. */
const files = new Map();

exports.queue('run').work(async (job) => {
  const { id, rows } = job.value;
  const lines = [];
  for (let row = 1; row <= rows; row++) {
    await sleep(1, undefined, { signal: job.signal }); // stands in for a query
    lines.push(`${row},9.99`);
    job.progress(row / rows); // sent at most ten times a second
  }
  files.set(job.name, lines.join('\n'));
  return { url: `/export.csv?${new URLSearchParams({ id })}`, rows };
});

/** Returns the content type and the body of the response, or undefined if there is no such resource. */
async function handle(request) {
  const visitor = 'u42'; // a real application takes this from its session cookie
  const { pathname, searchParams } = new URL(request.url, 'http://localhost');
  const id = searchParams.get('id');
  const name = `${visitor}~${id}`;
  switch (`${request.method} ${pathname}`) {
    case 'GET /':
      return ['text/html', await readFile(new URL('./export.html', import.meta.url))];
    case 'GET /client.js':
      return ['text/javascript', await readFile(new URL('../../dist/browser/client.js', import.meta.url))];
    case 'GET /log-token':
      return ['text/plain', mint({ sub: visitor, read: [`exports/${visitor}~*`], expiresIn: '15m' })];
    case 'POST /export':
      // A repeated request finds the same job, also for a day after the job has ended.
      await exports.enqueue({ name, keepNameMs: 86_400_000, value: { id, rows: 2_000 } });
      return ['text/plain', name];
    case 'GET /export.csv':
      return files.has(name) ? ['text/csv', files.get(name)] : undefined;
  }
}

const server = createServer(async (request, response) => {
  try {
    const [type, body] = (await handle(request)) ?? [];
    if (type === undefined) response.writeHead(404).end();
    else response.writeHead(200, { 'content-type': type, 'cache-control': 'no-store' }).end(body);
  } catch (error) {
    console.error(error);
    response.writeHead(500).end();
  }
});
server.listen(process.env.PORT ?? 8080, 'localhost', () => console.log(`http://localhost:${server.address().port}`));

process.once('SIGINT', async () => {
  server.close();
  server.closeAllConnections();
  await client.drain();
});
