/** A node behind real nginx, with the block of docs/http.md. */
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { connect, utf8 } from '../../src/client/index.ts';
import { eventually } from '../support/eventually.ts';
import { freePorts } from '../support/free-ports.ts';
import { TestCluster } from './support/test-cluster.ts';

test('visitors need a token, with which WebSockets work', async (context) => {
  const program = ['nginx', '/usr/sbin/nginx'].find((name) => spawnSync(name, ['-v']).status === 0);
  context.skip(program === undefined, 'nginx is not installed');
  await using cluster = await TestCluster.create({ nodes: 1 });
  const { address } = cluster.node('n1');
  await using local = await connect(address);
  await local.admin.setUser({ name: 'root', admin: true });
  const { token } = await local.admin.createToken('root');
  await local.admin.createTopic({ name: 'orders' });

  const proxy = `127.0.0.1:${(await freePorts(1))[0]}`;
  const block = /```nginx\n(.*?)```/s
    .exec(readFileSync('docs/http.md', 'utf8'))![1]!
    .replace('127.0.0.1:4437', address);
  const paths = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map((name) => `${name}_temp_path ${name};`);
  const http = `http { access_log off; ${paths.join(' ')} server { listen ${proxy}; ${block} } }`;
  writeFileSync(join(cluster.dir, 'nginx.conf'), `daemon off; master_process off; pid nginx.pid; events {} ${http}`);
  const nginx = spawn(program!, ['-p', cluster.dir, '-c', 'nginx.conf', '-e', 'stderr'], { stdio: 'inherit' });
  const exited = once(nginx, 'exit');
  try {
    await eventually(async () => (await fetch(`http://${proxy}/readyz`)).ok, { what: 'nginx' });
    expect((await fetch(`http://${proxy}/v1/topics/orders`, { method: 'DELETE' })).status).toBe(401);
    await expect(connect(proxy, { discover: false })).rejects.toMatchObject({ code: 'UNAUTHENTICATED' });
    await using visitor = await connect(proxy, { discover: false, auth: { token } });
    expect(await visitor.topic('orders', utf8).append({ value: 'a' })).toMatchObject({ offset: 0 });
  } finally {
    nginx.kill('SIGKILL');
    await exited;
  }
});
