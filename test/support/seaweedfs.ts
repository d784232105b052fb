/** A real S3-compatible store on loopback: SeaweedFS in a temporary folder, with one bucket and one pair of keys. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { AwsClient } from 'aws4fetch';
import { eventually } from './eventually.ts';
import { freePorts } from './free-ports.ts';

export interface Seaweed extends AsyncDisposable {
  readonly endpoint: string;
  readonly bucket: string;
  /** The AWS_* variables for the command line. */
  readonly env: Readonly<Record<string, string>>;
  /** Sends a signed request, as another program would. `path` follows the bucket's name. */
  fetch(path: string, init?: RequestInit): Promise<Response>;
  stop(): Promise<void>;
}

const KEYS = { accessKey: 'test-key', secretKey: 'test/secret+of=the-bucket' };
const BUCKET = 'backups';

/** Needs the program `weed`: call skipWithout() of tools.ts first. */
export async function startSeaweed(): Promise<Seaweed> {
  const folder = mkdtempSync(join(tmpdir(), 'logdrive-s3-'));
  const identities = [{ name: 'test', credentials: [KEYS], actions: ['Admin', 'Read', 'Write', 'List'] }];
  writeFileSync(join(folder, 's3.json'), JSON.stringify({ identities }));
  const ports = await freePorts(8);
  const flags = [
    ...['s3', 'master', 'volume', 'filer'].flatMap((part, at) => [
      `-${part}.port=${ports[2 * at]}`,
      `-${part}.port.grpc=${ports[2 * at + 1]}`,
    ]),
    ...['-ip=127.0.0.1', '-dir=.', '-s3', '-s3.config=s3.json', '-s3.port.iceberg=0', '-master.peers=none'],
    ...['-master.telemetry=false', '-master.volumeSizeLimitMB=1024', '-volume.max=50', '-volume.minFreeSpace=0'],
    ...['-filer.localSocket=filer.sock', '-s3.localSocket=s3.sock'],
  ];
  const env = { PATH: process.env.PATH, HOME: folder, TMPDIR: folder };
  const server = spawn('weed', ['server', ...flags], { cwd: folder, env, stdio: 'ignore' });
  const ended = once(server, 'exit');
  const kill = (): void => void server.kill('SIGKILL');
  process.once('exit', kill);
  const stop = async (): Promise<void> => {
    process.off('exit', kill);
    kill();
    await ended;
    rmSync(folder, { recursive: true, force: true });
  };
  const endpoint = `http://127.0.0.1:${ports[0]}`;
  const keys = { accessKeyId: KEYS.accessKey, secretAccessKey: KEYS.secretKey };
  const client = new AwsClient({ ...keys, service: 's3', region: 'us-east-1', retries: 0 });
  const fetch: Seaweed['fetch'] = (path, init) => client.fetch(`${endpoint}/${BUCKET}${path}`, init);
  const isReady = async (): Promise<boolean> => {
    await (await fetch('', { method: 'PUT' })).text();
    return (
      (await fetch('/ready', { method: 'PUT', body: 'yes' })).ok && (await fetch('/ready', { method: 'DELETE' })).ok
    );
  };
  try {
    await eventually(isReady, { what: 'SeaweedFS', timeoutMs: 120_000, pollMs: 200 });
  } catch (error) {
    await stop();
    throw error;
  }
  const variables = {
    AWS_ENDPOINT_URL: endpoint,
    AWS_ACCESS_KEY_ID: KEYS.accessKey,
    AWS_SECRET_ACCESS_KEY: KEYS.secretKey,
  };
  return { endpoint, bucket: BUCKET, env: variables, fetch, stop, [Symbol.asyncDispose]: stop };
}
