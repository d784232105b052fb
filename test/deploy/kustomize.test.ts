/** docs/deploy/kubernetes follows the chart. `UPDATE_DOCS=1` generates its files again. */
// @module-tag slow
import { readFileSync, writeFileSync } from 'node:fs';
import { isDeepStrictEqual } from 'node:util';
import { expect, test } from 'vitest';
import { stringify } from 'yaml';
import { INSECURE, Kube, type KubeObject, objectsIn } from './support/kube.ts';

const FOLDER = 'docs/deploy/kubernetes';
const HEAD = '# Generated from the chart in docs/deploy. To change it, patch it in a kustomization of your own.\n';
const TLS = ['--set', 'tls.enabled=true'];

type Fields = Readonly<Record<string, unknown>>;

/** A strategic merge patch. Lists whose items differ must be merged by `name`, and lose no item. */
function patchOf(before: unknown, after: unknown): unknown {
  if (Array.isArray(before) && Array.isArray(after)) {
    return after.flatMap((item: Fields) => {
      const old = before.find(({ name }) => name === item.name);
      return isDeepStrictEqual(old, item) ? [] : { name: item.name, ...(patchOf(old, item) as Fields) };
    });
  }
  if (typeof before !== 'object') return after;
  const changed = Object.entries(after as Fields).filter(
    ([key, value]) => !isDeepStrictEqual((before as Fields)[key], value),
  );
  return Object.fromEntries(changed.map(([key, value]) => [key, patchOf((before as Fields)[key], value)]));
}

/** Sorts what Kustomize reorders: the objects, and lists of named items. */
function sorted(objects: readonly KubeObject[]): unknown {
  const byName = (_: string, value: unknown): unknown =>
    Array.isArray(value) && value[0]?.name ? [...value].sort((a, b) => a.name.localeCompare(b.name)) : value;
  const named = Object.fromEntries(objects.map((object) => [`${object.kind} ${object.metadata.name}`, object]));
  return JSON.parse(JSON.stringify(named, byName));
}

test('the files for Kustomize are not stale', async (context) => {
  const kube = await Kube.offline(context);
  const template = async (name: string, flags: readonly string[] = []): Promise<string> => {
    const text = await kube.render(['--show-only', `templates/${name}.yaml`, ...flags]);
    return `${text
      .replace(/^# Source: .*\n/gm, '')
      .replace(/^---\n/, '')
      .replace(/\n+(?=---\n|$)/g, '\n')
      .trimEnd()}\n`;
  };
  // The chart renders no nodes that have neither TLS nor `insecure`.
  const plain = (await template('statefulset', INSECURE)).replace(/^.*LOGDRIVE_INSECURE.*\n/m, '');
  const [before] = objectsIn(plain);
  const patchFor = async (flags: readonly string[]): Promise<string> => {
    const [after] = objectsIn(await template('statefulset', flags));
    return stringify({ ...after, spec: patchOf(before!.spec, after!.spec) });
  };
  const certificates = await template('certificates', [...TLS, '--set', 'tls.certManager=true']);
  const files = {
    'base/services.yaml': await template('services', INSECURE),
    'base/statefulset.yaml': plain,
    'secure/tls.yaml': await patchFor(TLS),
    'insecure/insecure.yaml': await patchFor(INSECURE),
    'secure/certificates.yaml': `# For cert-manager. Write the namespace of the nodes in place of \`default\`.\n${certificates}`,
  };
  for (const [name, text] of Object.entries(files)) {
    const path = `${FOLDER}/${name}`;
    if (process.env.UPDATE_DOCS === '1') writeFileSync(path, HEAD + text);
    expect(readFileSync(path, 'utf8'), `${path} is stale; UPDATE_DOCS=1 updates it`).toBe(HEAD + text);
  }
});

test.for([
  ['insecure', INSECURE],
  ['secure', TLS],
] as const)('Kustomize builds the same objects from %s as Helm', async ([name, flags], context) => {
  const kube = await Kube.offline(context);
  const built = objectsIn(await kube.ok('kubectl', ['kustomize', `${FOLDER}/${name}`]));
  expect(sorted(built)).toEqual(sorted(objectsIn(await kube.render(flags))));
});
