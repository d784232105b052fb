/** The commands of docs/go-and-java.md, with the real tools, against a node whose responses have unknown fields. */
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { copyFile, mkdtemp, readFile, rm, symlink } from 'node:fs/promises';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { text } from 'node:stream/consumers';
import { promisify } from 'node:util';
import { afterEach, expect, test } from 'vitest';
import { closeAll, closeLater } from '../server/support/closing.ts';
import { call, node, startNode } from '../server/support/real-node.ts';

const JAR = process.env.OPENAPI_GENERATOR_JAR;
const LATER_FIELDS = { laterText: 'a', laterNull: null, laterList: [1], laterObject: { flag: true } };

afterEach(closeAll);

function addLaterFields(key: string, value: unknown): unknown {
  const isModel = typeof value === 'object' && value !== null && !Array.isArray(value) && key !== 'headers';
  return isModel ? { ...value, ...LATER_FIELDS } : value;
}

/** Starts a proxy that collects the request bodies, and adds fields to every object of a response. */
async function startLaterNode(bodies: string[]): Promise<string> {
  const proxy = createServer(async (request, response) => {
    const { method = '', url = '', headers } = request;
    const body = await text(request);
    bodies.push(body);
    const answer = await fetch(node.httpUrl + url, {
      method,
      headers: { accept: headers.accept ?? '*/*', 'content-type': headers['content-type'] ?? 'text/plain' },
      body: body || null,
    });
    const type = answer.headers.get('content-type')!;
    // An event stream would never end.
    const json = type.includes('json') ? await answer.text() : JSON.stringify(type);
    response.writeHead(answer.status, { 'content-type': type });
    response.end(url.startsWith('/v1/') ? JSON.stringify(JSON.parse(json, addLaterFields)) : json);
  });
  proxy.keepAliveTimeout = 0;
  await once(proxy.listen(0, '127.0.0.1'), 'listening');
  closeLater(async () => proxy.close().closeAllConnections());
  return `127.0.0.1:${(proxy.address() as AddressInfo).port}`;
}

test.for([
  ['go', 'Go', 'mails.go'],
  ['java', 'Java', 'Mails.java'],
  ['java --library native', 'Java', 'Mails.java'],
] as const)('the example works with the generator %s', async ([generator, heading, example], { skip, signal }) => {
  if (JAR === undefined) return skip('OpenAPI Generator is not installed');
  await startNode();
  const bodies: string[] = [];
  const address = await startLaterNode(bodies);
  const cwd = await mkdtemp(join(tmpdir(), 'logdrive-generator-'));
  closeLater(() => rm(cwd, { recursive: true }));
  await symlink(resolve(JAR), join(cwd, 'openapi-generator-cli.jar'));
  await copyFile(join('docs/examples', example), join(cwd, example));
  const manual = await readFile('docs/go-and-java.md', 'utf8');
  const [, commands] = /```sh\n(.*?)```/s.exec(manual.split(`\n## ${heading}\n`)[1]!)!;
  const script = commands!.replace('localhost:4437', address).replace(/-g \w+/, `-g ${generator}`);
  // Short-lived JVMs need less CPU time without the optimizing compiler.
  const env = { ...process.env, JAVA_TOOL_OPTIONS: `${process.env.JAVA_TOOL_OPTIONS ?? ''} -XX:TieredStopAtLevel=1` };

  const { stdout } = await promisify(execFile)('sh', ['-ec', script], { cwd, env, signal });

  const printed = stdout.match(/(read \d+|sent) \w+$/gm);
  expect(printed?.sort()).toEqual(['read 0 welcome', 'sent reminder', 'sent welcome']);
  expect((await call('GET /v1/topics/mails/queues/send')).json.partitions).toMatchObject([{ firstOpen: 2, dead: 0 }]);
  expect(bodies.join('\n')).toContain('"held":[{');
  expect(bodies.join('\n'), 'unset fields are not sent').not.toMatch(/null|\[\]/);
});
