import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { createServer } from 'node:net';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';
import { freePorts } from '../../src/tools/crash-lab/free-ports.ts';

const BUILT = new URL('../../dist/src/tools/crash-lab/free-ports.js', import.meta.url);

const portsOfClusters = async (clusters: number): Promise<number[]> =>
  (await Promise.all(Array.from({ length: clusters }, () => freePorts(6)))).flat();

test('returns no port twice, although nothing listens on the earlier ones', async () => {
  const ports = [...(await portsOfClusters(5)), ...(await portsOfClusters(5))];
  for (let cluster = 0; cluster < 50; cluster++) ports.push(...(await freePorts(6)));
  expect(new Set(ports).size).toBe(360);
});

test('gives another process other ports, and does not keep it from exiting', async () => {
  const ours = await freePorts(99);
  const program = `
    const { freePorts } = await import(${JSON.stringify(BUILT)});
    const ports = [];
    for (let block = 0; block < 10; block++) ports.push(...(await freePorts(99)));
    console.log(JSON.stringify(ports));`;
  const { stdout } = await promisify(execFile)(process.execPath, ['--input-type=module', '--eval', program]);
  expect(new Set([...ours, ...JSON.parse(stdout)]).size).toBe(11 * 99);
  await expect(once(createServer().listen(ours[0]! - 1, '127.0.0.1'), 'listening')).rejects.toThrow('EADDRINUSE');
});

test('returns consecutive ports', async () => {
  const ports = await freePorts(22);
  expect(ports).toEqual(Array.from({ length: 22 }, (_, at) => ports[0]! + at));
});
