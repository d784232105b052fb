/** The chart and the files for Kustomize on a real API server, whose namespaces have the level `restricted`. */
// @module-tag slow
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { commitOf, hasReleased } from '../support/released.ts';
import { CHART, INSECURE, Kube, type KubeObject, objectsIn } from './support/kube.ts';
import { blocksOf, valuesOfManual, wordsOf } from './support/manual.ts';

const KUSTOMIZE = 'docs/deploy/kubernetes';
/** The API server only warns of a template whose pods it would refuse. */
const APPLY = ['apply', '--validate=strict', '--warnings-as-errors'];
const DRY_RUN = [...APPLY, '--dry-run=server', '-f', '-'];

async function restrict(kube: Kube, name: string): Promise<void> {
  const labels = Object.fromEntries(
    ['enforce', 'warn'].map((mode) => [`pod-security.kubernetes.io/${mode}`, 'restricted']),
  );
  const namespace = { apiVersion: 'v1', kind: 'Namespace', metadata: { name, labels } };
  await kube.ok('kubectl', ['apply', '--server-side', '-f', '-'], JSON.stringify(namespace));
}

/** The objects that need no operator, and the pods that their controllers would create. */
function listOf(manifests: string): string {
  const objects = objectsIn(manifests).filter(({ apiVersion }) => !/cert-manager|coreos/.test(apiVersion));
  const pods = objects.flatMap(({ metadata, spec }): KubeObject[] => {
    const { template } = (spec ?? {}) as { template?: { spec: { volumes?: object[] } } };
    if (template === undefined) return [];
    const volumes = [...(template.spec.volumes ?? []), { name: 'data', persistentVolumeClaim: { claimName: 'data' } }];
    return [{ apiVersion: 'v1', kind: 'Pod', metadata, spec: { ...template.spec, volumes } }];
  });
  return JSON.stringify({ apiVersion: 'v1', kind: 'List', items: [...objects, ...pods] });
}

async function acceptsEveryOption(kube: Kube): Promise<void> {
  const ofPod = {
    serviceAccountName: 'shop',
    extraVolumes: [{ name: 'ca', configMap: { name: 'ca' } }],
    extraVolumeMounts: [{ name: 'ca', mountPath: '/ca' }],
  };
  const others = {
    ...ofPod,
    backup: { enabled: true, repository: 's3://backups/', ...ofPod },
    fullnameOverride: 'shop-log',
    updateStrategy: 'OnDelete',
    podLabels: { team: 'shop' },
    replicas: 5,
    image: { repository: 'registry.example:5000/team/logdrive', tag: '0.6.0', pullSecrets: ['registry'] },
    storage: { size: '1.5Ti', className: 'fast' },
    spread: { hosts: false, zones: true },
    nodeSelector: { disk: 'nvme' },
    tolerations: [{ key: 'dedicated', operator: 'Exists' }],
    podAnnotations: { team: 'shop' },
    serviceAnnotations: { team: 'shop' },
    ingress: { enabled: true, host: 'log.example.com', annotations: { team: 'shop' } },
  };
  const { backup } = valuesOfManual();
  for (const values of [{}, { replicas: 1, backup }, valuesOfManual(), { ...valuesOfManual(), ...others }]) {
    await kube.ok('kubectl', DRY_RUN, listOf(await kube.render('tls' in values ? [] : INSECURE, values)));
  }
}

async function refusesMistakes(kube: Kube): Promise<void> {
  const list = listOf(await kube.render(INSECURE));
  for (const [right, wrong, reason] of [
    [
      '"allowPrivilegeEscalation":false',
      '"allowPrivilegeEscalation":true',
      /forbidden: violates PodSecurity "restricted/,
    ],
    ['"readinessProbe"', '"readynessProbe"', /unknown field .*readynessProbe/],
  ] as const) {
    const { code, all } = await kube.run('kubectl', DRY_RUN, list.replaceAll(right, wrong));
    expect([code, all]).toEqual([1, expect.stringMatching(reason)]);
  }
}

/** Runs the manual's Helm commands, and those of its other commands that need no controller. */
async function installsAndUpgrades(kube: Kube): Promise<void> {
  const run = async (heading: string): Promise<void> => {
    for (const line of blocksOf('kubernetes', heading, 'sh').join('\n').split('\n')) {
      if (line.startsWith('helm ')) await kube.ok('helm', wordsOf(line).slice(1));
      // Orphaning pods is the work of a controller.
      if (line.startsWith('kubectl delete statefulset'))
        await kube.ok('kubectl', ['delete', 'statefulset', 'logdrive']);
    }
  };
  const state = (): Promise<string> => {
    const fields = [
      'replicas',
      'volumeClaimTemplates[0].spec.resources.requests.storage',
      'template.spec.volumes[0].name',
    ];
    return kube.ok('kubectl', [
      'get',
      'statefulset/logdrive',
      '-o',
      `jsonpath=${fields.map((each) => `{.spec.${each}}`)}`,
    ]);
  };
  await run('Kubernetes');
  expect(await state()).toBe('3,100Gi,');
  await kube.ok('helm', ['uninstall', 'logdrive']);
  await run('TLS and tokens');
  await run('From three nodes to five');
  expect(await state()).toBe('5,100Gi,tls');
  await run('From five nodes to three');
  await run('Disks');
  expect(await state()).toBe('3,200Gi,tls');
  const { backup, ingress } = valuesOfManual();
  const upgrade = ['upgrade', 'logdrive', CHART, '--reset-then-reuse-values', '--values', '-'];
  await kube.ok('helm', upgrade, JSON.stringify({ backup, ingress }));
  await kube.ok('kubectl', ['get', 'deployment/logdrive-backup', 'ingress/logdrive']);
}

/** The server has filled in defaults for rolling updates, which it refuses beside another strategy. */
async function upgradesRelease(kube: Kube, program: 'helm' | 'helm3'): Promise<void> {
  await restrict(kube, program);
  const scope = ['--namespace', program];
  const values = JSON.stringify({ backup: valuesOfManual().backup });
  await kube.ok(program, ['install', 'logdrive', kube.releasedChart(), '--values', '-', ...scope], values);
  // --reuse-values leaves out the defaults of new values.
  const upgrade = (...flags: string[]): Promise<string> =>
    kube.ok(program, ['upgrade', 'logdrive', CHART, '--reuse-values', ...scope, ...flags]);
  const strategies = (): Promise<string> =>
    kube.ok('kubectl', [
      'get',
      'deployments,statefulsets',
      ...scope,
      '-o',
      'jsonpath={..strategy.type}{..maxSurge} {..updateStrategy.type}',
    ]);
  const unchosen = await kube.run(program, ['upgrade', 'logdrive', CHART, '--reuse-values', ...scope]);
  expect([unchosen.code, unchosen.all]).toEqual([1, expect.stringContaining('settings.LOGDRIVE_INSECURE=true')]);
  expect(await upgrade(...INSECURE)).toContain('image.tag names no version');
  expect(await strategies()).toBe('RollingUpdate0 RollingUpdate');
  await upgrade();
  expect(await strategies()).toBe('Recreate RollingUpdate');
  const renamed = await kube.run(program, ['upgrade', 'logdrive', CHART, '--set', 'fullnameOverride=log', ...scope]);
  expect(renamed.all).toMatch(/set fullnameOverride=logdrive.*delete statefulset logdrive --cascade/);
  const [manual, wait] = ['One pod at a time', 'Upgrading'].map((heading) => [
    ...wordsOf(blocksOf('kubernetes', heading, 'sh')[0]!.split('\n')[0]!).slice(1),
    ...scope,
  ]);
  if (program === 'helm') {
    expect((await kube.run(program, manual!)).all).toContain('spec.updateStrategy.rollingUpdate');
    manual!.push('--server-side=false');
  }
  expect(await kube.ok(program, manual!)).not.toContain('WARNING');
  expect(await strategies()).toBe('Recreate OnDelete');
  for (const count of [2, 3]) {
    const patch = JSON.stringify({ status: { replicas: 3, readyReplicas: count, availableReplicas: count } });
    await kube.ok('kubectl', ['patch', 'statefulset/logdrive', '--subresource=status', '-p', patch, ...scope]);
    expect((await kube.run('kubectl', [...wait!, '--timeout=0'])).code).toBe(count === 3 ? 0 : 1);
  }
  await upgrade('--set', 'updateStrategy=RollingUpdate');
  expect(await strategies()).toBe('Recreate RollingUpdate');
}

async function appliesOverRelease(kube: Kube, name: string): Promise<void> {
  await restrict(kube, name);
  execFileSync('tar', ['-x', '-C', kube.dir], {
    input: execFileSync('git', ['archive', commitOf('0.5.0'), KUSTOMIZE]),
  });
  const kubectl = (...args: string[]): Promise<string> => kube.ok('kubectl', ['--namespace', name, ...args]);
  const objects = (): Promise<string> =>
    kubectl('get', 'statefulsets,services,pdb', '-o', 'jsonpath={.items[*].metadata.uid}');
  await kubectl(...APPLY, '-k', join(kube.dir, KUSTOMIZE, name === 'insecure' ? 'base' : name));
  const before = await objects();
  await kubectl(...APPLY, '-k', join(KUSTOMIZE, name));
  expect([await objects(), before.split(' ').length]).toEqual([before, 4]);

  const changed = (await kubectl('kustomize', join(KUSTOMIZE, name))).replaceAll('app: logdrive', 'app: other');
  const { code, all } = await kube.run('kubectl', ['--namespace', name, ...DRY_RUN], changed);
  expect([code, all]).toEqual([1, expect.stringContaining('updates to statefulset spec')]);
}

// One test, because the server takes longer to start than all the checks.
test('accepts the chart with every option, installs and upgrades it, and applies Kustomize over 0.5.0', async (context) => {
  context.skip(!hasReleased, 'this clone lacks the history');
  const kube = await Kube.withApiServer(context);
  await restrict(kube, 'default');
  await acceptsEveryOption(kube);
  await refusesMistakes(kube);
  await installsAndUpgrades(kube);
  for (const program of ['helm3', 'helm'] as const) await upgradesRelease(kube, program);
  for (const name of ['insecure', 'secure']) await appliesOverRelease(kube, name);
});
