/** The commands of docs/kubernetes.md, on real processes that run the pods of the chart. */
import { execFileSync } from 'node:child_process';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { blocksOf, valuesOfManual, wordsOf } from '../deploy/support/manual.ts';
import { eventually } from '../support/eventually.ts';
import { HANG_MS } from '../support/real-time.ts';
import { startSeaweed } from '../support/seaweedfs.ts';
import { skipWithout } from '../support/tools.ts';
import { Operator } from './support/operator.ts';
import { Pod, type PodSpec, WAIT_MS } from './support/pod.ts';

const block = (heading: string, at = 0): string => blocksOf('kubernetes', heading, 'sh')[at]!;
const [CERTIFICATE, TOKEN, INSTALL, WRITE] = blocksOf('kubernetes', 'TLS and tokens', 'sh') as [
  string,
  string,
  string,
  string,
];
const [UP, DOWN] = [block('From three nodes to five'), block('From five nodes to three')];
/** With many restarts, the pods need not wait for a load balancer. */
const QUICK = { settings: { LOGDRIVE_SHUTDOWN__LINGER_MS: 0 } };
const EXEC = 'kubectl exec logdrive-0 -- logdrive';

async function installWithTls(operator: Operator): Promise<string> {
  operator.createToken();
  await operator.type(`${CERTIFICATE}\n${TOKEN}\n${INSTALL}`);
  return readFileSync(join(operator.dir, 'token'), 'utf8').trim();
}

/** Step 4 of the manual. */
async function writeAndRead({ pods }: Operator, token: string): Promise<void> {
  const [exported, produce, consume] = WRITE.replace('ld_...', token).split('\n').map(wordsOf) as [
    string[],
    string[],
    string[],
  ];
  const env = Object.fromEntries(exported.slice(1).map((word) => word.split('=')));
  const pod = pods.pod('logdrive-0');
  const isKnown = async (): Promise<boolean> => (await pod.exec(['user', 'whoami'], { env })).code === 0;
  await eventually(isKnown, { what: 'the token to be valid', timeoutMs: WAIT_MS });
  const produced = await pod.exec(produce.slice(4), { env, stdin: `${produce[1]}\n` });
  expect(produced.code, produced.stderr).toBe(0);
  const consumed = await pod.exec(consume.slice(1), { env });
  expect(consumed.stdout.toString(), consumed.stderr).toBe('hello\n');
}

/** Waits until exactly these nodes are members and up, and checks that each has replicas and the record is there. */
async function expectMembers(operator: Operator, ordinals: readonly string[]): Promise<void> {
  const ids = ordinals.map((each) => `logdrive-${each}`);
  const areMembers = async (): Promise<boolean> => {
    const info = await operator.type(`${EXEC} cluster info --output json`);
    const { nodes, balance } = JSON.parse(info);
    const urlOf = (id: string) => expect.stringContaining(`://${id.split('.')[0]}.logdrive.default.svc:4437/v1/ws`);
    expect(nodes, info).toMatchObject(ids.map((id) => ({ id, state: 'member', isUp: true, url: urlOf(id) })));
    expect(balance.nodes.filter(({ replicas }: { replicas: number }) => replicas > 0)).toHaveLength(ids.length);
    return true;
  };
  await eventually(areMembers, { what: `the members ${ids}`, timeoutMs: WAIT_MS, pollMs: 500 });
  expect(await operator.type(`${EXEC} consume greetings -o earliest -e --quiet`)).toBe('hello\n');
}

// Other systems have one loopback address.
describe.runIf(process.platform === 'linux')('docs/kubernetes.md', { timeout: HANG_MS }, () => {
  test('three nodes with TLS replace a lost volume, and scale to five, to three and to five', async (context) => {
    await using operator = await Operator.create(context, QUICK);
    await writeAndRead(operator, await installWithTls(operator));
    await operator.type(`${EXEC} topic create orders --partitions 4`);

    const [claim, pod, replace, rollout] = block('Disks').split('\n') as [string, string, string, string];
    await operator.type(`${claim}\n${pod}`);
    const isExplained = async (): Promise<boolean> =>
      (await operator.type(`${EXEC} cluster info`)).includes(`run \`${replace.split(' -- ')[1]}\``);
    await eventually(isExplained, { what: 'the remedy', timeoutMs: WAIT_MS, pollMs: 500 });
    await operator.type(`${replace}\n${rollout}`);
    await expectMembers(operator, ['0', '1.2', '2']);

    await operator.type(UP);
    await expectMembers(operator, ['0', '1.2', '2', '3', '4']);
    await operator.type(DOWN);
    await expectMembers(operator, ['0', '1.2', '2']);
    await operator.type(UP.replaceAll(/add logdrive-\d/g, '$&.2'));
    await expectMembers(operator, ['0', '1.2', '2', '3.2', '4.2']);
  });

  test('one node scales to three, and back', async (context) => {
    await using operator = await Operator.create(context, { ...QUICK, replicas: 1 });
    const smaller = (lines: string): string =>
      lines.replaceAll(/(?<=logdrive-|replicas=)[345]/g, (number) => String(Number(number) - 2));
    await operator.type(block('Kubernetes'));
    await operator.pods.pod('logdrive-0').exec(['produce', 'greetings', '--create'], { stdin: 'hello\n' });
    await operator.type(`${smaller(UP)}\n${EXEC} topic replicas greetings 3`);
    await expectMembers(operator, ['0', '1', '2']);
    await operator.type(smaller(DOWN));
    await expectMembers(operator, ['0']);
  });

  test('an upgrade with OnDelete keeps the majority while a pod is down', async (context) => {
    await using operator = await Operator.create(context, QUICK);
    const { pods } = operator;
    await operator.type(`${block('Kubernetes')}\n${block('Upgrading').replace('NEW_TAG', 'old')}`);
    await pods.pod('logdrive-0').delete();
    const before = pods.all.map(({ address }) => address);
    await operator.type(block('One pod at a time'));
    const produced = await pods.pod('logdrive-1').exec(['produce', 'greetings', '--create'], { stdin: 'hello\n' });
    expect([produced.code, pods.all.map(({ address }) => address)], produced.stderr).toEqual([0, before]);
    for (const shift of [0, 1, 2]) {
      await operator.type(
        block('One pod at a time', 1).replaceAll(/(?<=logdrive-)\d/g, (at) => String((Number(at) + shift) % 3)),
      );
    }
    for (const { spec } of pods.all) expect(spec.containers).toMatchObject([{ image: 'logdrive:NEW_TAG' }]);
    await expectMembers(operator, ['0', '1', '2']);
  });

  test('`secure` of Kustomize serves a first user, and a stopping pod serves until it has left its service', async (context) => {
    await using operator = await Operator.create(context);
    const output = await operator.type(`${CERTIFICATE}\n${block('Kustomize')}`);
    const [token] = /^ld_\S+$/m.exec(output)!;
    await writeAndRead(operator, token);

    const pod = operator.pods.pod('logdrive-1');
    for (const probe of ['startupProbe', 'livenessProbe'] as const) expect(await pod.answers(probe)).toBe(true);
    const deleted = operator.pods.deletePod(pod.name);
    await eventually(() => pod.log.includes('still serving clients'), { what: 'the drain', timeoutMs: WAIT_MS });
    const headers = { authorization: `Bearer ${token}` };
    const statuses = [await pod.get('readinessProbe'), await pod.get('livenessProbe', '/v1/topics', headers)];
    // After a stall of the test, the pod may be gone.
    if (!statuses.includes(0)) expect(statuses).toEqual([503, 200]);
    await deleted;
    expect(pod.exitCode, pod.log).toBe(0);
    await operator.pods.rolledOut();
    expect(operator.pods.pod(pod.name).address).not.toBe(pod.address);
  });

  test('with every option, the ingress and Prometheus are served, and the backup pod saves and restores', async (context) => {
    skipWithout(context, 'weed');
    const values = { ...valuesOfManual(), backup: { ...valuesOfManual().backup, tokenSecret: 'saver' } };
    await using operator = await Operator.create(context, { ...values, ...QUICK, replicas: 1 });
    await using bucket = await startSeaweed();
    // Within a pod, 127.0.0.1 is the pod.
    operator.pods.hosts['bucket.test'] = '127.0.0.1';
    mkdirSync(join(operator.dir, 'bucket'));
    for (const [name, value] of Object.entries(bucket.env)) {
      writeFileSync(join(operator.dir, 'bucket', name), value.replace('127.0.0.1', 'bucket.test'));
    }
    const token = await installWithTls(operator);
    await writeAndRead(operator, token);

    const node = operator.pods.pod('logdrive-0');
    const statusOf = (path: string, host: string, bearer: string): Promise<number> =>
      node.get('livenessProbe', path, { host, authorization: `Bearer ${bearer}` });
    expect(await statusOf('/v1/topics', 'log.example.com', token)).toBe(200);
    expect(await statusOf('/v1/topics', 'other.example.com', token)).toBe(403);
    const [, add, pipe] = / -- logdrive (.+?) \| (.+)/.exec(block('Monitoring'))!;
    execFileSync('sh', ['-ec', pipe!], { cwd: operator.dir, input: (await node.exec(wordsOf(add!))).stdout });
    // The Prometheus operator passes a secret on as it is, and a header cannot contain a newline.
    const monitor = readFileSync(join(operator.dir, 'monitor-token'), 'utf8');
    expect(await statusOf('/metrics', `${node.address}:4437`, monitor)).toBe(200);

    mkdirSync(join(operator.dir, 'saver'));
    writeFileSync(join(operator.dir, 'saver/token'), (await node.exec(['user', 'add', 'saver', '--admin'])).stdout);
    const own = (text: string): string => text.replace('s3://backups/', `s3://${bucket.bucket}/`);
    const deployment = operator.objects.find(({ kind }) => kind === 'Deployment')!;
    const { template }: { template: { spec: PodSpec } } = JSON.parse(own(JSON.stringify(deployment.spec)));
    const backup = new Pod('logdrive-backup', template.spec, operator.dir);
    try {
      backup.start();
      await backup.passes('livenessProbe');
      const inspect = wordsOf(own(block('Backups')).split(' -- logdrive ')[1]!);
      const isSaved = async (): Promise<boolean> => {
        const { code, stdout, stderr } = await backup.exec(inspect);
        expect([code, `${stdout}`], stderr + backup.log).toEqual([0, expect.stringMatching(/\d{4}-\d\d-\d\d/)]);
        return true;
      };
      await eventually(isSaved, { what: 'a recovery point', timeoutMs: WAIT_MS, pollMs: 500 });

      await operator.type('kubectl delete pvc data-logdrive-0 --wait=false\nkubectl delete pod logdrive-0');
      await operator.pods.rolledOut();
      const [oldId] = /\b[0-9a-f]{32}\b/.exec(`${(await backup.exec(inspect)).stdout}`)!;
      const lines = own(block('Restore into a new release')).replace('OLD_CLUSTER_ID', oldId);
      const [restore, takeOver] = lines.match(/snapshot [^'\n]+/g)!.map(wordsOf);
      const asAdmin = { env: { LOGDRIVE_TOKEN: token } };
      const isKnown = async (): Promise<boolean> => (await backup.exec(['user', 'whoami'], asAdmin)).code === 0;
      await eventually(isKnown, { what: 'the first token to be valid', timeoutMs: WAIT_MS });
      expect((await backup.exec(restore!)).stderr).toContain('UNAUTHENTICATED');
      expect(await backup.exec(restore!, asAdmin)).toMatchObject({ code: 0 });
      expect(await backup.exec(takeOver!)).toMatchObject({ code: 0 });
      await expectMembers(operator, ['0']);
      expect(await backup.delete()).toBe(0);
    } finally {
      await backup.delete('SIGKILL');
    }
  });
});
