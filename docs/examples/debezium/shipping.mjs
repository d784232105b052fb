/**
 * Ships each paid order that Debezium reports, and serves a page that follows the table:
 * CREATE TABLE orders (id integer PRIMARY KEY, status text)
 */
import { readFile } from 'node:fs/promises';
import { createServer } from 'node:http';
import { connect } from 'logdrive/client';
import { tokenMinter } from 'logdrive/tokens';

const TOPIC = 'shop.public.orders';
const servers = process.env.LOGDRIVE_SERVER.split(',');
const client = await connect(servers);

// A change has the row `before` and `after` it. It can arrive twice, so real work must be idempotent.
const changes = await client.queue(TOPIC);
changes.work(({ value: { after } }) => {
  if (after?.status === 'paid') console.log(`shipping ${after.id}`);
});

const mint = tokenMinter(JSON.parse(process.env.WEB_KEY));
const fileOf = (path) => readFile(new URL(path, import.meta.url));
const answers = {
  '/': async () => ['text/html', await fileOf('./orders.html')],
  '/client.js': async () => ['text/javascript', await fileOf('../../../dist/browser/client.js')],
  '/servers': async () => ['application/json', JSON.stringify(servers)],
  // A real application first checks who is logged in.
  '/log-token': async () => ['text/plain', mint({ sub: 'u42', read: [TOPIC], expiresIn: '15m' })],
};
const site = createServer(async (request, response) => {
  const answer = await answers[request.url]?.();
  if (answer === undefined) response.writeHead(404).end();
  else response.writeHead(200, { 'content-type': answer[0], 'cache-control': 'no-store' }).end(answer[1]);
});
site.listen(process.env.PORT ?? 8080, 'localhost', () => console.log(`open http://localhost:${site.address().port}`));

process.once('SIGINT', async () => {
  site.close();
  site.closeAllConnections();
  await client.drain();
});
