/** A node behind each proxy that docs/http.md names, with the settings that it gives. */
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { connect, utf8 } from '../../src/client/index.ts';
import { parseCursor } from '../../src/protocol/index.ts';
import { eventually } from '../support/eventually.ts';
import { freePorts } from '../support/free-ports.ts';
import { HANG_MS } from '../support/real-time.ts';
import { TestCluster } from './support/test-cluster.ts';

const MANUAL = readFileSync('docs/http.md', 'utf8').split('## Behind a proxy')[1]!;
const blockOf = (language: string): string => MANUAL.split(`\`\`\`${language}\n`)[1]?.split('```')[0] ?? '';

/** Traefik needs the extension, and the others ignore it. */
const FILE = 'proxy.yml';
const PARTITIONS = 256;

type Setup = (listen: string, nodes: readonly string[]) => { readonly args: string[]; readonly config: string };

/** Each proxy compresses, takes the nodes in turn, opens only one port, and contacts nothing but the nodes. */
const PROXIES: Record<string, Setup> = {
  nginx: (listen, nodes) => ({
    args: ['-p', '.', '-c', FILE, '-e', 'stderr'],
    config: `daemon off; master_process off; pid nginx.pid; events {}
      http {
        access_log off; gzip on; gzip_types *;
        ${['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map((name) => `${name}_temp_path ${name};`).join(' ')}
        upstream nodes { ${nodes.map((node) => `server ${node} max_fails=0;`).join(' ')} }
        server { listen ${listen}; ${blockOf('nginx').replace('127.0.0.1:4437', 'nodes')} }
      }`,
  }),
  haproxy: (listen, nodes) => ({
    args: ['-db', '-f', FILE],
    config: `global
        maxconn 100
      listen logdrive
        bind ${listen}
        balance roundrobin
        compression algo gzip
        ${blockOf('haproxy')}
        ${nodes.map((node, at) => `server n${at} ${node}`).join('\n')}`,
  }),
  traefik: (listen, nodes) => ({
    args: [
      '--global.checkNewVersion=false',
      '--global.sendAnonymousUsage=false',
      `--entryPoints.web.address=${listen}`,
      `--providers.file.filename=${FILE}`,
    ],
    config: JSON.stringify({
      http: {
        routers: { all: { rule: 'PathPrefix(`/`)', service: 'nodes', middlewares: ['compress', 'retry'] } },
        middlewares: { compress: { compress: {} }, retry: { retry: { attempts: 3 } } },
        services: { nodes: { loadBalancer: { servers: nodes.map((node) => ({ url: `http://${node}` })) } } },
      },
    }),
  }),
  caddy: (listen, nodes) => ({
    args: ['run', '--adapter', 'caddyfile', '--config', FILE],
    config: `{
        admin off
        auto_https off
      }
      http://${listen} {
        bind 127.0.0.1
        encode gzip
        reverse_proxy ${nodes.join(' ')} {
          lb_policy round_robin
          ${/lb_try_duration \w+/.exec(MANUAL)![0]}
        }
      }`,
  }),
};

test.for(Object.keys(PROXIES))('%s passes tokens and long cursors, although a node is down', async (name, context) => {
  const program = [name, `/usr/sbin/${name}`].find(
    (path) => spawnSync('sh', ['-c', 'command -v "$0"', path]).status === 0,
  );
  context.skip(program === undefined, `${name} is not installed`);
  await using cluster = await TestCluster.create({ nodes: 1 });
  const { address } = cluster.node('n1');
  await using founder = await connect(address, { requestTimeoutMs: HANG_MS });
  await founder.admin.setUser({ name: 'root', admin: true });
  const { token } = await founder.admin.createToken('root');
  await using local = await connect(address, { requestTimeoutMs: HANG_MS, auth: { token } });
  await local.admin.createTopic({ name: 'orders' });

  const [listen, down] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`) as [string, string];
  const { args, config } = PROXIES[name]!(listen, [down, address]);
  writeFileSync(join(cluster.dir, FILE), `${config}\n`);
  const proxy = spawn(program!, args, { cwd: cluster.dir, env: { PATH: process.env.PATH, HOME: cluster.dir } });
  for (const output of [proxy.stdout, proxy.stderr]) output.on('data', (text) => console.log(String(text)));
  const exited = once(proxy, 'exit');
  try {
    const statusOf = async (path: string) => (await fetch(`http://${listen}${path}`)).status;
    await eventually(async () => proxy.exitCode !== null || (await statusOf('/readyz')) === 200, { what: name });
    // One of two requests goes to the stopped node first.
    expect([await statusOf('/v1/topics/orders'), await statusOf('/v1/topics/orders')]).toEqual([401, 401]);
    await expect(connect(listen, { discover: false })).rejects.toMatchObject({ code: 'UNAUTHENTICATED' });

    await using visitor = await connect(listen, { discover: false, auth: { token } });
    const events = await fetch(`http://${listen}/v1/topics/orders/records?from=earliest`, {
      headers: { authorization: `Bearer ${token}`, accept: 'text/event-stream', 'accept-encoding': 'gzip' },
    });
    expect(await visitor.topic('orders', utf8).append({ value: 'a' })).toMatchObject({ offset: 0 });
    let received = '';
    for await (const chunk of events.body!) {
      received += Buffer.from(chunk).toString();
      if (received.includes('"offset":0')) break;
    }
    expect(received).toContain('"offset":0');

    await local.admin.ensureTopic({ name: 'wide', partitions: PARTITIONS });
    let cursor = 'earliest';
    // The last request takes the whole cursor through the proxy, in both directions.
    for (let at = 0; at <= PARTITIONS; at++) {
      const query = `partition=${at % PARTITIONS}&level=linearizable&from=${cursor}`;
      const read = async () => {
        const headers = { authorization: `Bearer ${token}` };
        const response = await fetch(`http://${at < PARTITIONS ? address : listen}/v1/topics/wide/records?${query}`, {
          headers,
        });
        return !(await response.text()).includes('"retriable":true') && response;
      };
      const response = await eventually(read, { what: 'a page' });
      expect(response.status).toBe(200);
      cursor = response.headers.get('logdrive-cursor')!;
    }
    expect(parseCursor(cursor).size).toBe(PARTITIONS);
  } finally {
    proxy.kill('SIGKILL');
    await exited;
  }
});
