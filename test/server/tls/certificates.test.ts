/** Which certificates a node uses, and how new files replace them. */
import { copyFile, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, beforeEach, describe, expect, test } from 'vitest';
import { ConfigError } from '../../../src/config/config.ts';
import { Certificates, type TlsPort } from '../../../src/server/tls/certificates.ts';
import { type TestCertificates, testCertificates } from '../../support/certificates.ts';
import { handWorld, type Line, type TestWorld, until } from '../support/world.ts';

const DAY_MS = 24 * 3_600_000;
const LOOK_MS = 30_000;

let made: TestCertificates;
let world: TestWorld;

beforeAll(async () => {
  made = await testCertificates({ n1: '127.0.0.1', n2: '127.0.0.1' });
});
afterAll(() => made[Symbol.asyncDispose]());
beforeEach(() => {
  world = handWorld();
  world.time.advance(Date.now() - world.time.nowMs());
});

let count = 0;
/** A folder that a test may change. */
async function folder(from = 'n1'): Promise<string> {
  const dir = await made.addNode(`copy-${++count}`, ['127.0.0.1']);
  for (const name of ['tls.crt', 'tls.key', 'ca.crt']) await copyFile(join(made.dirOf(from), name), join(dir, name));
  return dir;
}

const open = (dir: string, ports: readonly TlsPort[] = ['client', 'peer']): Promise<Certificates> =>
  Certificates.open(world.env, world.metrics, { key: 'tls.dir', dir, ports });

const linesAt = (level: Line['level']): readonly Line[] => world.logger.lines.filter((line) => line.level === level);

describe('a node does not start with', () => {
  const refused = async (dir: string, ports?: readonly TlsPort[]): Promise<string> => {
    const error = await open(dir, ports).then(
      () => undefined,
      (reason: unknown) => reason,
    );
    expect(error).toBeInstanceOf(ConfigError);
    expect((error as Error).message).toContain(`tls.dir: ${dir}: `);
    return (error as Error).message;
  };

  test('the key of another certificate', async () => {
    const dir = await folder();
    await copyFile(join(made.dirOf('n2'), 'tls.key'), join(dir, 'tls.key'));
    expect(await refused(dir)).toContain('tls.key is not the key of the first certificate in tls.crt');
  });

  test('an expired certificate, or one of tomorrow', async () => {
    const old = await made.addNode('old', ['127.0.0.1'], { validity: 'expired' });
    expect(await refused(old)).toMatch(/expired at \d{4}-/);
    const early = await made.addNode('early', ['127.0.0.1'], { validity: 'not yet valid' });
    expect(await refused(early)).toMatch(/valid from \d{4}-.*clock/);
  });

  test('a certificate of an authority that is not in ca.crt', async () => {
    const foreign = await made.addNode('foreign', ['127.0.0.1'], { isForeign: true });
    expect(await refused(foreign)).toContain('neither in tls.crt nor in ca.crt');
  });

  test('a file that is missing, cut off or something else', async () => {
    const dir = await folder();
    const [cert, key] = [join(dir, 'tls.crt'), join(dir, 'tls.key')];
    const whole = await readFile(cert, 'utf8');
    await writeFile(cert, whole.slice(0, -40));
    expect(await refused(dir)).toContain('tls.crt does not consist of whole certificates');
    await writeFile(cert, whole.replace(/\n.{8}/, '\nAAAAAAAA'));
    expect(await refused(dir)).toContain('tls.crt has a damaged certificate');
    await writeFile(cert, whole);
    await writeFile(key, 'secret');
    const message = await refused(dir);
    expect(message).toContain('tls.key is not a private key');
    expect(message).not.toContain('secret');
    await rm(key);
    expect(await refused(dir)).toContain('there is no tls.key');
  });
});

test('the peer port needs an authority, and the client port does not', async () => {
  const dir = await folder();
  // As cert-manager writes it for public certificates.
  await writeFile(join(dir, 'ca.crt'), '');
  await expect(open(dir)).rejects.toThrow('there is no ca.crt');
  const certificates = await open(dir, ['client']);
  expect(certificates.current.ca).toBeUndefined();
  certificates.close();
});

test('new files are used at the next look, once all of them fit', async () => {
  const dir = await folder();
  const certificates = await open(dir);
  const before = certificates.current.leaf.fingerprint256;
  const used: string[] = [];
  certificates.use(({ leaf }) => used.push(leaf.fingerprint256));
  await copyFile(join(made.dirOf('n2'), 'tls.crt'), join(dir, 'tls.crt'));
  world.time.advance(LOOK_MS);
  await until('the problem is logged', () => linesAt('error').length > 0);
  world.time.advance(3 * LOOK_MS);
  expect(used).toEqual([before]);
  await copyFile(join(made.dirOf('n2'), 'tls.key'), join(dir, 'tls.key'));
  world.time.advance(LOOK_MS);
  await until('the new certificate is used', () => used.length > 1);
  expect(used).toEqual([before, certificates.current.leaf.fingerprint256]);
  expect(used[1]).not.toBe(before);
  const reasons = linesAt('error').map(({ fields }) => fields.reason);
  expect(reasons.filter((reason) => String(reason).includes('not the key of'))).toHaveLength(1);
  expect(linesAt('info')).toHaveLength(1);
  certificates.close();
});

test('a reload reports the same problem again', async () => {
  const dir = await folder();
  const certificates = await open(dir);
  await rm(join(dir, 'tls.crt'));
  await certificates.reload();
  await certificates.reload();
  expect(linesAt('error').map(({ fields }) => fields.reason)).toEqual(['there is no tls.crt', 'there is no tls.crt']);
  certificates.close();
});

test('ca.crt may hold two authorities while one replaces the other', async () => {
  await using next = await testCertificates({ n1: '127.0.0.1' });
  const dir = await folder();
  // As `cat` joins files that end without a line end.
  await writeFile(join(dir, 'ca.crt'), made.ca.trimEnd() + next.ca.trimEnd());
  const certificates = await open(dir);
  expect(certificates.current.ca).toBe(made.ca + next.ca);
  for (const name of ['tls.crt', 'tls.key']) await copyFile(join(next.dirOf('n1'), name), join(dir, name));
  await certificates.reload();
  expect(linesAt('error')).toEqual([]);
  expect(certificates.current.cert).toBe(await readFile(join(next.dirOf('n1'), 'tls.crt'), 'utf8'));
  certificates.close();
});

test('the log warns once a day in the last 30 days, and a metric has the time', async () => {
  const certificates = await open(await folder());
  const { expiresMs } = certificates.current;
  for (const port of ['client', 'peer']) {
    expect(world.metrics.get('logdrive_certificate_expiry_time_seconds', { port })).toBe(expiresMs / 1_000);
  }
  const [warned, expired] = [linesAt('warn'), linesAt('error')].map((lines) => lines.length);
  const goTo = (daysLeft: number): void => world.time.stall(expiresMs - daysLeft * DAY_MS - world.time.nowMs());
  goTo(5.5);
  await until('a warning', () => linesAt('warn').length === warned! + 1);
  goTo(5.2);
  goTo(4.5);
  await until('the next one', () => linesAt('warn').length === warned! + 2);
  expect(linesAt('warn').slice(warned)).toMatchObject([{ fields: { days: 5 } }, { fields: { days: 4 } }]);
  goTo(-1);
  await until('an error', () => linesAt('error').length === expired! + 1);
  certificates.close();
});
