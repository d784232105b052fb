/**
 * The server of a web application: signs a short-lived token for each visitor, and appends a price each second. Visitors
 * read the prices, and follow and write their own conversations.
 */
import { readFile } from 'node:fs/promises';
import { createServer } from 'node:http';
import { connect, json } from 'logdrive/client';
import { tokenMinter } from 'logdrive/tokens';

// logdrive issuer add web --read 'prices.*,chats' --append chats --key-out web.json
const mint = tokenMinter(JSON.parse(process.env.WEB_KEY));
const client = await connect(process.env.LOGDRIVE_SERVER ?? '127.0.0.1:4437');
await client.admin.ensureTopic({ name: 'prices.eur', retention: { maxAgeMs: 7 * 86_400_000 } });
await client.admin.ensureTopic({ name: 'chats', streams: true, retention: { maxAgeMs: 7 * 86_400_000 } });

function tokenOf(visitor) {
  const own = `chats/${visitor}~*`; // all streams whose names begin so
  return mint({ sub: visitor, read: ['prices.eur', own], append: [own], expiresIn: '15m' });
}

const fileOf = (path) => readFile(new URL(path, import.meta.url));
const answers = {
  '/': async () => ['text/html', await fileOf('./tokens.html')],
  '/client.js': async () => ['text/javascript', await fileOf('../../dist/browser/client.js')],
  // A real application first checks who is logged in: from its session cookie, for example.
  '/log-token': async () => ['text/plain', tokenOf('u42')],
};
const server = createServer(async (request, response) => {
  const answer = await answers[request.url.split('?')[0]]?.();
  if (answer === undefined) response.writeHead(404).end();
  else response.writeHead(200, { 'content-type': answer[0], 'cache-control': 'no-store' }).end(answer[1]);
});
server.listen(process.env.PORT ?? 8080, 'localhost', () => console.log(`http://localhost:${server.address().port}`));

const prices = client.topic('prices.eur', json());
const timer = setInterval(() => prices.append({ value: { price: 100 + Math.random() } }), 1_000);

process.once('SIGINT', async () => {
  clearInterval(timer);
  server.close();
  server.closeAllConnections();
  await client.drain();
});
