/** Every type that a release exports is still exported by the build, with all its methods, options and fields. */
import { spawnSync } from 'node:child_process';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { hasReleased, MODULE_PATHS, Released, VERSIONS } from '../support/released.ts';
import { ReleasedTypes } from './support/interfaces.ts';

/** One line for each type, which compiles if the type has these members. */
function checksOf(released: Released): readonly string[] {
  const types = new ReleasedTypes(released);
  return released.modules.flatMap((module) =>
    types.exportedBy(`${MODULE_PATHS[module]}.ts`).map(({ name, typeParameters, members }) => {
      const parameters = typeParameters === 0 ? '' : `<${Array(typeParameters).fill('any').join(', ')}>`;
      const today = `import(${JSON.stringify(resolve('dist', `${MODULE_PATHS[module]}.js`))}).${name}${parameters}`;
      return `{ type Check = Pick<${today}, ${members.map((member) => `'${member}'`).join(' | ') || 'never'}>; }`;
    }),
  );
}

test.runIf(hasReleased)('the types of all releases exist, with their members', async () => {
  const releases = await Promise.all(VERSIONS.map((version) => Released.build(version)));
  // Below node_modules, where the compiler finds the types of Node.js.
  const dir = await mkdtemp(resolve('node_modules/.cache/released-types-'));
  onTestFinished(() => rm(dir, { recursive: true }));
  for (const released of releases) {
    const checks = checksOf(released);
    expect(checks.join('\n')).toMatch(/\.Topic<any, any.*'appendBatch'/);
    await writeFile(join(dir, `${released.version}.mts`), [...checks, 'export {};'].join('\n'));
  }
  const compilerOptions = { module: 'nodenext', strict: true, noEmit: true, skipLibCheck: true, types: ['node'] };
  const files = VERSIONS.map((version) => `${version}.mts`);
  await writeFile(join(dir, 'tsconfig.json'), JSON.stringify({ compilerOptions, files }));
  const { status, stdout } = spawnSync(resolve('node_modules/.bin/tsc'), ['-p', dir], { encoding: 'utf8' });
  expect({ status, stdout }).toEqual({ status: 0, stdout: '' });
});
