/** Runs a BullMQ application on a cluster. The port that it takes for that of Redis must never get a connection. */
import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { expect, onTestFinished } from 'vitest';
import { ExampleProcess } from '../../processes/support/example-process.ts';

/** @param register The module for `--import`. */
export async function startApp(
  program: string,
  servers: string,
  env: NodeJS.ProcessEnv = {},
  register = 'logdrive/bullmq/register',
): Promise<ExampleProcess> {
  let connections = 0;
  const noRedis = createServer((socket) => {
    connections += 1;
    socket.destroy();
  });
  await once(noRedis.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(({ task }) => {
    noRedis.close();
    if (task.result?.state === 'fail') console.error(`${program} printed:\n${app.output.slice(-2_000)}`);
    expect(connections, 'connections to Redis').toBe(0);
  });
  const REDIS_PORT = `${(noRedis.address() as AddressInfo).port}`;
  const app = new ExampleProcess(program, {
    ...env,
    REDIS_PORT,
    LOGDRIVE_SERVER: servers,
    NODE_OPTIONS: `--import ${register}`,
  });
  return app;
}
