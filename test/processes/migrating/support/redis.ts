/** A real Redis server on loopback, which stores nothing on disk. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { tmpdir } from 'node:os';
import { within } from '../../../support/eventually.ts';
import { freePorts } from '../../../support/free-ports.ts';

export interface Redis extends AsyncDisposable {
  readonly connection: { readonly host: string; readonly port: number };
}

export async function startRedis(): Promise<Redis> {
  const connection = { host: '127.0.0.1', port: (await freePorts(1))[0]! };
  const flags = ['--bind', connection.host, '--port', String(connection.port), '--save', ''];
  const server = spawn('redis-server', [...flags, '--dbfilename', `unused-${process.pid}.rdb`], { cwd: tmpdir() });
  const exited = once(server, 'exit');
  let log = '';
  const ready = new Promise<void>((resolve, reject) => {
    server.stdout.on('data', (chunk: Buffer) => {
      log += chunk;
      if (log.includes('Ready to accept connections')) resolve();
    });
    exited.then(() => reject(new Error(`Redis has ended: ${log}`)), reject);
  });
  await within(ready, { what: 'Redis' });
  return {
    connection,
    async [Symbol.asyncDispose]() {
      server.kill('SIGKILL');
      await exited;
    },
  };
}
