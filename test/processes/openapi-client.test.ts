/** The example of docs/http.md: a client that oazapfts generates from a node's document, compiled and run. */
import { execFile } from 'node:child_process';
import { mkdtemp, readFile, rm, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { afterEach, expect, test } from 'vitest';
import { closeAll, closeLater } from '../server/support/closing.ts';
import { TestCluster } from './support/test-cluster.ts';

afterEach(closeAll);

/** Runs Node.js, and returns its output. The compiler prints its errors there. */
function runNode(cwd: string, ...words: string[]): Promise<string> {
  return new Promise((resolve, reject) => {
    execFile(process.execPath, words, { cwd }, (cause, stdout) =>
      cause === null ? resolve(stdout) : reject(new Error(stdout, { cause })),
    );
  });
}

test('a generated client passes the type check, and creates, appends, reads and works', async () => {
  await using cluster = await TestCluster.create({ nodes: 1 });
  const url = `http://${cluster.nodes[0]!.address}`;
  const folder = await mkdtemp(join(tmpdir(), 'logdrive-openapi-'));
  closeLater(() => rm(folder, { recursive: true }));
  await symlink(resolve('node_modules'), join(folder, 'node_modules'));
  const [, example] = /^## OpenAPI$.*?^```ts\n(.*?)^```/ms.exec(await readFile('docs/http.md', 'utf8'))!;
  await writeFile(join(folder, 'main.ts'), example!.replace('http://localhost:4437', url));
  await writeFile(join(folder, 'package.json'), '{"type": "module"}');
  await writeFile(join(folder, 'openapi.json'), await (await fetch(`${url}/openapi.json`)).text());

  await runNode(folder, 'node_modules/oazapfts/dist/cli.js', '--optimistic', 'openapi.json', 'logdrive.ts');
  await runNode(folder, 'node_modules/.bin/tsc', '--strict', '--skipLibCheck', '--module', 'preserve', 'main.ts');
  expect(await runNode(folder, 'main.js')).toBe('read hello\nsent hello\n');
  const queue = await (await fetch(`${url}/v1/topics/mails/queues/send`)).json();
  expect(queue.partitions).toMatchObject([{ firstOpen: 1, dead: 0 }]);
});
